// For how long `gnt-ha resume --accept-old-config` counts.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { allowMasterWithOutdatedConfig, isOutdatedConfigAllowed } from '../../../src/state/run-state.ts';
import { scopedMachine } from '../ganeti/on-machine.ts';

const { env } = scopedMachine();

it('an old configuration is accepted only after the command, and only for ten minutes', () => {
  const isAcceptedAfter = (minutes: number): boolean =>
    isOutdatedConfigAllowed({ ...env, clock: { ...env.clock, now: () => Date.now() + minutes * 60_000 } });
  assert.equal(isAcceptedAfter(0), false);
  allowMasterWithOutdatedConfig(env);
  assert.deepEqual([0, 9, 11].map(isAcceptedAfter), [true, true, false]);
});
