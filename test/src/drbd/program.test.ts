// The subcommands of `ganeti-drbd`.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { runGanetiDrbdSubcommand } from '../../../src/drbd/program.ts';
import { DONE, failure } from '../../../src/env/attempt.ts';
import { DRBD_LOCK_FILE } from '../../../src/env/paths.ts';
import { formatProcessIdentity } from '../../../src/env/process.ts';
import { DrbdHost, HANDLER, OWN_LIST, PEER_RECORD, recordOf, settled } from './host.ts';

it('an unknown subcommand does nothing', async () => {
  const host = new DrbdHost('primary', HANDLER);
  assert.deepEqual([(await runGanetiDrbdSubcommand(host.env, 'on')).kind, host.commands], ['failed', []]);
});

it('sync lists a mirror, and answer leaves that to the monitor', async () => {
  const host = new DrbdHost('primary', HANDLER);
  assert.deepEqual([await runGanetiDrbdSubcommand(host.env, 'answer'), host.changes], [DONE, []]);
  assert.deepEqual(
    [await runGanetiDrbdSubcommand(host.env, 'sync'), host.properties.has(OWN_LIST)],
    [DONE, true],
  );
});

it('sync changes nothing while another process has the lock', async () => {
  const host = await settled();
  host.disk.put(DRBD_LOCK_FILE, formatProcessIdentity(host.env));
  const { kind } = await runGanetiDrbdSubcommand(host.env, 'sync');
  assert.deepEqual([kind, host.commands], ['failed', ['drbdsetup show all']]);
});

describe('answer', () => {
  it('tries each second until the quorum is back', async () => {
    const host = await settled();
    host.setState('suspended');
    host.call();
    host.beforeCommand = () => {
      host.pacemaker = host.elapsedMs < 3_000 ? 'no quorum' : 'quorum';
    };
    assert.deepEqual(
      [await runGanetiDrbdSubcommand(host.env, 'answer'), host.verdict, host.elapsedMs],
      [DONE, 'allow', 3_000],
    );
  });

  it('ends as soon as one of two calls is answered', async () => {
    const host = await settled();
    host.properties.set(PEER_RECORD, recordOf('b'));
    host.setState('suspended', 'suspended');
    host.call(0);
    host.call(1);
    assert.deepEqual(
      await runGanetiDrbdSubcommand(host.env, 'answer'),
      failure('a device still waits for its peer'),
    );
    assert.equal(host.verdict, 'call,allow');
  });
});

it('off keeps the helper if the devices cannot be read', async () => {
  const host = await settled();
  host.failing = /drbdsetup show/;
  assert.deepEqual([(await runGanetiDrbdSubcommand(host.env, 'off')).kind, host.changes], ['failed', []]);
});
