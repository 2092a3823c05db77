// What a round does when one of its steps fails, or when the cluster changes between two steps.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { saveMemory } from '../../../src/drbd/memory.ts';
import { runGanetiDrbdSubcommand } from '../../../src/drbd/program.ts';
import { answerFencePeerCalls, syncDrbd } from '../../../src/drbd/sync.ts';
import { DRBD_LOCK_FILE, DRBD_POLICY_LOCK_FILE, DRBD_STATE_FILE } from '../../../src/env/paths.ts';
import { formatProcessIdentity } from '../../../src/env/process.ts';
import { readUnexpiredProblemFiles } from '../../../src/state/problems.ts';
import { DATA } from '../ganeti/machine.ts';
import { VOLUME } from './devices.ts';
import { DrbdHost, HANDLER, losePeer, OWN, PEER_RECORD, RAISE, recordOf, SET_OWN, settled } from './host.ts';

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
    await answerFencePeerCalls(host.env);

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
    await syncDrbd(host.env);
    assert.deepEqual(host.changes, []);
  });

  it('is not removed without quorum', async () => {
    const host = new DrbdHost('primary', { [OWN]: recordOf('a') });
    host.pacemaker = 'no quorum';
    assert.deepEqual([(await syncDrbd(host.env)).kind, host.changes], ['failed', []]);
  });

  it('is not restored after a consent', async () => {
    const host = await settled();
    await losePeer(host);
    host.setState('waiting');
    host.properties.delete(OWN);
    host.properties.set(PEER_RECORD, `${recordOf('b')} accepted`);
    await syncDrbd(host.env);
    assert.ok(!host.properties.has(OWN));
  });
});

describe('a call', () => {
  it('is refused if its device has reconnected', async () => {
    const host = await settled();
    host.setState('primary', 'suspended');
    host.call(0);
    host.call(1);
    await answerFencePeerCalls(host.env);
    assert.equal(host.verdict, 'refuse,allow');
  });

  it('neither records nor resumes another device', async () => {
    const host = await settled();
    host.setState('suspended', 'suspended');
    host.call(0);
    await answerFencePeerCalls(host.env);
    assert.deepEqual(host.changes, [SET_OWN, RAISE]);
  });

  it('that is refused is logged with the reason', async () => {
    const host = new DrbdHost('waiting', { [PEER_RECORD]: recordOf('b') });
    host.call();
    await answerFencePeerCalls(host.env);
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
  assert.deepEqual([(await syncDrbd(env)).kind, readUnexpiredProblemFiles(env)], ['failed', []]);
});

it('the memory is written only when it changes', () => {
  const { disk, env } = new DrbdHost('primary');
  saveMemory(env, {});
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
});
