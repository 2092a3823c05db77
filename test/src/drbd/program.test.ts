// The subcommands of `ganeti-drbd`.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { readLocalDrbdState } from '../../../src/drbd/local-state.ts';
import { runGanetiDrbdSubcommand } from '../../../src/drbd/program.ts';
import { DONE, failure } from '../../../src/env/attempt.ts';
import { DRBD_LOCK_FILE } from '../../../src/env/paths.ts';
import { formatProcessIdentity } from '../../../src/env/process.ts';
import { DrbdHost, HANDLER, PEER_RECORD, recordOf, settled } from './host.ts';

it('an unknown subcommand does nothing', async () => {
  const host = new DrbdHost('primary', HANDLER);
  assert.deepEqual([(await runGanetiDrbdSubcommand(host.env, 'on')).kind, host.commands], ['failed', []]);
});

it('sync sets the guard, and answer leaves that to the monitor', async () => {
  const host = new DrbdHost('primary', HANDLER);
  assert.deepEqual([await runGanetiDrbdSubcommand(host.env, 'answer'), host.changes], [DONE, []]);
  assert.deepEqual(
    [await runGanetiDrbdSubcommand(host.env, 'sync'), host.properties.get('drbd-guard-a')],
    [DONE, 'guarded'],
  );
});

for (const task of ['sync', 'off']) {
  it(`${task} changes nothing while another process has the lock`, async () => {
    const host = await settled();
    host.disk.put(DRBD_LOCK_FILE, formatProcessIdentity(host.env));
    const { kind } = await runGanetiDrbdSubcommand(host.env, task);
    assert.deepEqual([kind, host.commands], ['failed', task === 'sync' ? ['drbdsetup show all'] : []]);
  });
}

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

describe('pacemaker-stops', () => {
  const PEER_GUARDED = { ...HANDLER, 'drbd-guard-b': 'guarded' };

  it('keeps the guards of a remaining majority', async () => {
    const host = await settled(PEER_GUARDED);
    assert.deepEqual(await runGanetiDrbdSubcommand(host.env, 'pacemaker-stops'), DONE);
    assert.deepEqual(Object.fromEntries(host.properties), PEER_GUARDED);
  });

  it('does not count on a node that is stopping too', async () => {
    const host = await settled(PEER_GUARDED);
    host.nodes.c = { shutdown: true };
    await runGanetiDrbdSubcommand(host.env, 'pacemaker-stops');
    assert.deepEqual(Object.fromEntries(host.properties), HANDLER);
  });

  for (const [what, failing] of [
    ['its own round', /drbdsetup show/],
    ['the release of the others', /drbd-guard-b/],
  ] as const) {
    it(`fails if ${what} fails`, async () => {
      const host = await settled(PEER_GUARDED);
      host.nodes.c = { shutdown: true };
      host.failing = failing;
      assert.equal((await runGanetiDrbdSubcommand(host.env, 'pacemaker-stops')).kind, 'failed');
    });
  }
});

it('off frees the node from its guard, but keeps the helper if the devices cannot be read', async () => {
  const host = await settled();
  host.failing = /drbdsetup show/;
  assert.deepEqual([(await runGanetiDrbdSubcommand(host.env, 'off')).kind, host.changes], ['failed', []]);
  assert.deepEqual(readLocalDrbdState(host.env).duty, { kind: 'none' });
});
