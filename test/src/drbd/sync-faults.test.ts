// What a round does when one of its steps fails, or when the cluster changes between two steps.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { updateLocalDrbdState } from '../../../src/drbd/local-state.ts';
import { runGanetiDrbdSubcommand } from '../../../src/drbd/program.ts';
import { syncNewerDataRecordsToCib } from '../../../src/drbd/sync.ts';
import { DONE } from '../../../src/env/attempt.ts';
import {
  DRBD_HELPER_PATH,
  DRBD_LOCK_FILE,
  DRBD_POLICY_LOCK_FILE,
  DRBD_STATE_FILE,
} from '../../../src/env/paths.ts';
import { formatProcessIdentity } from '../../../src/env/process.ts';
import { readUnexpiredProblemFiles } from '../../../src/state/problems.ts';
import { DATA } from '../ganeti/machine.ts';
import { VOLUME } from './devices.ts';
import { DrbdHost, HANDLER, losePeer, OWN, PEER_RECORD, RAISE, recordOf, SET_OWN, settled } from './host.ts';

describe('a node sets no guard', () => {
  /** Runs a node's first round. `change` happens after the node has observed, while it installs the helper. */
  async function assertNoGuardAfter(change: (host: DrbdHost) => unknown): Promise<void> {
    const host = new DrbdHost('primary', HANDLER);
    host.beforeCommand = (line) => {
      if (line.startsWith('sh')) change(host);
    };
    assert.deepEqual(
      [(await syncNewerDataRecordsToCib(host.env, 'all')).kind, host.changes],
      ['failed', [`helper ${DRBD_HELPER_PATH}`]],
    );
  }

  it('if a device has just begun to write alone', () => assertNoGuardAfter((host) => host.setState('alone')));

  it('if it can no longer read its state', () =>
    assertNoGuardAfter((host) => host.disk.remove(`${DATA}/ssconf_node_list`)));

  it('if it cannot read the policy of its devices', async () => {
    const host = Object.assign(new DrbdHost('primary', HANDLER), { failing: /drbdsetup show/ });
    assert.deepEqual([(await syncNewerDataRecordsToCib(host.env, 'all')).kind, host.changes], ['failed', []]);
  });

  it('if it has just lost the quorum', () =>
    assertNoGuardAfter((host) => Object.assign(host, { pacemaker: 'no quorum' })));

  it('if it cannot save the guard on its own disk', () =>
    assertNoGuardAfter((host) => Object.assign(host.disk, { fault: 'full' })));

  it('if the CIB rejects the write', () =>
    assertNoGuardAfter((host) => Object.assign(host, { failing: /--xml-pipe/ })));

  for (const [when, difference] of [
    ['without fencing', { hasFencing: false }],
    ['while most nodes are stopping', { nodes: { a: {}, b: { shutdown: true }, c: { shutdown: true } } }],
  ] as const) {
    it(when, async () => {
      const host = new DrbdHost('primary', HANDLER);
      Object.assign(host, difference);
      assert.deepEqual(
        [await syncNewerDataRecordsToCib(host.env, 'all'), host.properties.has('drbd-guard-a')],
        [DONE, false],
      );
    });
  }
});

describe('while Pacemaker does not answer', () => {
  it('a node that never had a guard writes alone', async () => {
    const host = new DrbdHost('primary');
    host.pacemaker = 'stopped';
    assert.equal(await losePeer(host), 'allow');
  });

  it('an exempt volume writes alone', async () => {
    const host = await settled({ ...HANDLER, 'drbd-exempt': VOLUME });
    host.pacemaker = 'stopped';
    assert.equal(await losePeer(host), 'allow');
  });

  it('a node obeys a guard whose release was cut short', async () => {
    const host = await settled();
    host.afterWrite = () => Object.assign(host, { pacemaker: 'stopped' });
    assert.equal((await runGanetiDrbdSubcommand(host.env, 'pacemaker-stops')).kind, 'failed');
    assert.equal(await losePeer(host), 'call');
  });

  it('a node remembers its records, in case it returns to a CIB without them', async () => {
    const host = await settled();
    await losePeer(host);
    host.setState();
    host.pacemaker = 'stopped';
    await syncNewerDataRecordsToCib(host.env, 'all');

    host.pacemaker = 'quorum';
    for (const name of [OWN, 'drbd-guard-a']) host.properties.delete(name);
    await syncNewerDataRecordsToCib(host.env, 'all');
    assert.ok(host.properties.has(OWN));
  });
});

describe('a record', () => {
  it('of earlier writes stays when a later commit fails', async () => {
    const host = await settled();
    await losePeer(host);
    host.failing = /--xml-text/;
    assert.deepEqual([await losePeer(host), host.properties.has(OWN)], ['call', true]);
  });

  it('of unrecorded writes stays although the device is now outdated', async () => {
    const host = new DrbdHost('alone', HANDLER);
    host.pacemaker = 'stopped';
    await syncNewerDataRecordsToCib(host.env, 'handler');

    host.pacemaker = 'quorum';
    host.afterWrite = () => host.properties.set(PEER_RECORD, recordOf('b'));
    assert.deepEqual([await losePeer(host), host.properties.has(OWN)], ['call', true]);
  });

  it('is not stored later for a device that was never allowed to write', async () => {
    const host = await settled();
    host.pacemaker = 'no quorum';
    await losePeer(host);
    assert.doesNotMatch(host.commands.join(), /--modify|--delete/);

    host.setState();
    host.pacemaker = 'quorum';
    await syncNewerDataRecordsToCib(host.env, 'all');
    assert.deepEqual(host.changes, []);
  });

  it('is not removed without quorum', async () => {
    const host = new DrbdHost('primary', { [OWN]: recordOf('a') });
    host.pacemaker = 'no quorum';
    assert.deepEqual(
      [(await syncNewerDataRecordsToCib(host.env, 'handler')).kind, host.changes],
      ['failed', []],
    );
  });

  for (const [kind, properties] of [
    ['guarded', HANDLER],
    ['unguarded', {}],
  ] as const) {
    it(`that was removed on purpose is not restored by its ${kind} node`, async () => {
      const host = await settled(properties);
      await losePeer(host);
      host.setState();
      host.properties.delete(OWN);
      await syncNewerDataRecordsToCib(host.env, 'all');
      assert.ok(!host.properties.has(OWN));
    });
  }

  it('that was given up is not renewed when only the guard is lost', async () => {
    const host = await settled();
    await losePeer(host);
    host.setState('waiting');
    host.properties.set(OWN, recordOf('a').replace('ahead', 'given-up'));
    host.properties.delete('drbd-guard-a');
    await syncNewerDataRecordsToCib(host.env, 'all');
    assert.match(host.properties.get(OWN) ?? '', /^given-up/);
  });
});

describe('a call', () => {
  it('is refused if its device has reconnected', async () => {
    const host = await settled();
    host.setState('primary', 'suspended');
    host.call(0);
    host.call(1);
    await syncNewerDataRecordsToCib(host.env, 'handler');
    assert.equal(host.verdict, 'refuse,allow');
  });

  it('neither records nor resumes another device', async () => {
    const host = await settled();
    host.setState('suspended', 'suspended');
    host.call(0);
    await syncNewerDataRecordsToCib(host.env, 'handler');
    assert.deepEqual(host.changes, [SET_OWN, RAISE]);
  });

  it('that is refused is logged with the reason', async () => {
    const host = new DrbdHost('waiting', { [PEER_RECORD]: recordOf('b') });
    host.call();
    await syncNewerDataRecordsToCib(host.env, 'handler');
    assert.deepEqual(host.log, [
      `warning: drbd0 (${VOLUME}) is not promoted: the copy on b has newer writes`,
    ]);
  });

  it('waits if the node does not know its own name', async () => {
    const host = await settled();
    Object.assign(host.env.host, { nodename: 'stranger' });
    assert.deepEqual([await losePeer(host), host.changes], ['call', []]);
  });

  it('waits if the CIB cannot be read, although the node has quorum', async () => {
    const host = await settled();
    host.failing = /--query/;
    assert.deepEqual([await losePeer(host), host.changes], ['call', []]);
  });
});

it('a round fails without an error on a host that has neither Ganeti nor DRBD', async () => {
  const { disk, env } = new DrbdHost('primary');
  for (const file of ['/proc/drbd', `${DATA}/ssconf_node_list`]) disk.remove(file);
  assert.deepEqual(
    [(await syncNewerDataRecordsToCib(env, 'all')).kind, readUnexpiredProblemFiles(env)],
    ['failed', []],
  );
});

it('the local state is written only when it changes', () => {
  const { disk, env } = new DrbdHost('primary');
  updateLocalDrbdState(env, { unrecorded: {}, rivals: [] });
  assert.equal(disk.stat(DRBD_STATE_FILE).kind, 'missing');
});

describe('while drbdsetup hangs', () => {
  it('the handler asks only Pacemaker, and does not wait for the process that hangs', async () => {
    const host = await settled();
    host.disk.put(DRBD_POLICY_LOCK_FILE, formatProcessIdentity(host.env));
    assert.deepEqual([await losePeer(host), host.elapsedMs], ['allow', 0]);
    assert.deepEqual(
      host.commands.filter((line) => !/^(crm_|cibadmin)/.test(line)),
      [],
    );
  });

  for (const task of ['sync', 'off', 'pacemaker-stops']) {
    it(`${task} does not hold the lock of the handler`, async () => {
      const host = Object.assign(await settled(), { hasPolicy: task === 'off' });
      host.beforeCommand = (line) => {
        if (line.startsWith('drbdsetup')) assert.equal(host.disk.stat(DRBD_LOCK_FILE).kind, 'missing', line);
      };
      await runGanetiDrbdSubcommand(host.env, task);
      assert.match(host.changes.join(), /disk-options/);
    });
  }

  it('a node keeps its guard, and can still release it', async () => {
    const host = Object.assign(await settled(), { failing: /drbdsetup/ });
    await runGanetiDrbdSubcommand(host.env, 'sync');
    assert.equal(host.properties.get('drbd-guard-a'), 'guarded');
    await runGanetiDrbdSubcommand(host.env, 'pacemaker-stops');
    assert.equal(host.properties.has('drbd-guard-a'), false);
  });
});

describe('a node whose loss would end the quorum', () => {
  async function relax(failing?: RegExp): Promise<DrbdHost> {
    const votes = 'Total votes: 2\nQuorum: 2\n 1 1 a\n 2 1 b\n';
    const host = Object.assign(await settled(), {
      nodes: { a: {}, b: {}, c: { online: false } },
      votes,
      failing,
    });
    await syncNewerDataRecordsToCib(host.env, 'all');
    return host;
  }

  async function losePeerAndPacemaker(host: DrbdHost): Promise<string> {
    host.pacemaker = 'stopped';
    await losePeer(host);
    host.elapsedMs += 15_000;
    await syncNewerDataRecordsToCib(host.env, 'handler');
    return host.verdict;
  }

  it('relaxes its guard after the others have stopped relying on it', async () => {
    const host = await relax();
    assert.deepEqual(host.changes, ['set drbd-guard-a releasing', RAISE, 'set drbd-guard-a relaxed']);
    assert.equal(await losePeerAndPacemaker(host), 'allow');
  });

  it('stays bound if it could not tell the others', async () =>
    assert.equal(await losePeerAndPacemaker(await relax(/--xml-text/)), 'call'));

  it('does not write alone if it cannot note that on its disk', async () => {
    const host = await relax();
    host.disk.fault = 'full';
    assert.equal(await losePeerAndPacemaker(host), 'call');
  });
});
