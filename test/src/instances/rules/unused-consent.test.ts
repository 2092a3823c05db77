// When the writes that an administrator has given up count again.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { type DrbdCibState, EMPTY_DRBD_CIB_STATE } from '../../../../src/drbd/rules/newer-data-records.ts';
import { type CopyInService, listLapsedConsents } from '../../../../src/instances/rules/unused-consent.ts';

const GIVEN_UP = { volume: 'disk', node: 'a', sinceMs: 1_000, isGivenUp: true };
const RECORDS: DrbdCibState = { ...EMPTY_DRBD_CIB_STATE, siteHelper: '/bin/true', ahead: [GIVEN_UP] };
const RETURNED: CopyInService = { volume: 'disk', node: 'a', state: 'stopped' };

describe('a consent', () => {
  for (const state of ['stopped', 'down', 'user-down'] as const) {
    it(`lapses when the lost node is back and the guest is ${state}`, () => {
      assert.deepEqual(listLapsedConsents(RECORDS, [{ ...RETURNED, state }]), [GIVEN_UP]);
    });
  }

  it('stays while only other copies are in service', () => {
    const others = [
      { ...RETURNED, node: 'b' },
      { ...RETURNED, volume: 'other' },
    ];
    assert.deepEqual(listLapsedConsents(RECORDS, others), []);
  });

  it('stays while a job may be about to use it', () => {
    assert.deepEqual(listLapsedConsents(RECORDS, [{ ...RETURNED, state: 'busy' }]), []);
  });

  it('is final once the accepted copy has been used', () => {
    const ahead = [GIVEN_UP, { ...GIVEN_UP, node: 'b', isGivenUp: false }];
    assert.deepEqual(listLapsedConsents({ ...RECORDS, ahead }, [RETURNED]), []);
  });

  it('stays without the handler, which would have recorded the use of the accepted copy', () => {
    assert.deepEqual(listLapsedConsents({ ...RECORDS, siteHelper: undefined }, [RETURNED]), []);
  });

  it('does not lapse twice', () => {
    const ahead = [{ ...GIVEN_UP, isGivenUp: false }];
    assert.deepEqual(listLapsedConsents({ ...RECORDS, ahead }, [RETURNED]), []);
  });
});
