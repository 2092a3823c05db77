// When a change of the list counts as committed.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { EMPTY_LIST } from '../../../src/drbd/rules/list.ts';
import type { ListChange } from '../../../src/drbd/rules/properties.ts';
import { checkQuorumForCibWrite, commitListChange, queryCopyList } from '../../../src/drbd/store.ts';
import { failure } from '../../../src/env/attempt.ts';
import type { Env } from '../../../src/env/env.ts';
import { CIB_FILE } from '../../../src/pacemaker/cib.ts';
import { DrbdHost, LISTED, OWN, OWN_LIST, RAISE, recordOf, SET_OWN } from './host.ts';

const RECORD = [`ganeti-ha-${OWN}`, recordOf('a')] as const;

const commit = (env: Env, set: ListChange['set'], list = EMPTY_LIST) =>
  commitListChange(env, list, { set, remove: [] });

for (const command of ['crm_node -q', 'crm_node --list', 'crm_mon']) {
  it(`a node has no write quorum if ${command} fails`, async () => {
    const host = new DrbdHost('primary');
    host.failing = new RegExp(command);
    assert.deepEqual(await checkQuorumForCibWrite(host.env), {
      ...failure('Pacemaker does not answer on this node'),
      remedy: [{ text: 'If it is stopped, run', command: 'systemctl start pacemaker' }],
    });
  });
}

describe('a commit', () => {
  for (const [step, failing] of [
    ['the write', /--xml-pipe/],
    ['reading it back', /--query .*crm_config/],
    ['raising admin_epoch', /--xml-text/],
  ] as const) {
    it(`fails if ${step} fails, even if the local CIB has the record`, async () => {
      const host = new DrbdHost('primary', { [OWN]: recordOf('a') });
      host.failing = failing;
      assert.equal((await commit(host.env, [RECORD])).kind, 'failed');
      assert.ok(!host.changes.includes(RAISE));
    });
  }

  it('fails if only one of its properties has been replaced', async () => {
    const host = new DrbdHost('primary');
    host.afterWrite = () => host.properties.delete(OWN);
    assert.equal((await commit(host.env, [RECORD, ['ganeti-ha-other', 'value']])).kind, 'failed');
  });

  it('ends only when Pacemaker has saved the record and the new admin_epoch', async () => {
    const { env } = new DrbdHost('primary');
    const versions = [
      '<cib admin_epoch="0" epoch="7"/>',
      '<cib admin_epoch="999" epoch="6"/>',
      '<cib admin_epoch="999" epoch="7"/>',
    ];
    const sleep = async (): Promise<void> => void env.files.write(CIB_FILE, versions.shift() ?? '');
    await sleep();

    const committed = await commit({ ...env, clock: { ...env.clock, monotonic: () => 0, sleep } }, [RECORD]);
    assert.deepEqual([committed.kind, versions], ['ok', []]);
  });

  it('without a majority deletes the mirror records before its CIB wins', async () => {
    const host = Object.assign(new DrbdHost('waiting', LISTED), { nodes: { a: {}, b: { online: false } } });
    await commit(host.env, [RECORD], await queryCopyList(host.env, undefined));
    assert.deepEqual(host.changes, [SET_OWN, `delete ${OWN_LIST}`, RAISE]);
  });

  it('fails if the majority has ended since the list was read', async () => {
    const host = Object.assign(new DrbdHost('waiting', LISTED), { nodes: { a: {}, b: { online: false } } });
    assert.deepEqual(await commit(host.env, [RECORD]), failure('the majority has just ended'));
    assert.deepEqual(host.changes, [SET_OWN]);
  });
});
