// The order in which a node stores records, answers DRBD, and sets or releases its guard.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { disconnectFencedPeers } from '../../../src/drbd/devices.ts';
import { runGanetiDrbdSubcommand } from '../../../src/drbd/program.ts';
import { syncNewerDataRecordsToCib } from '../../../src/drbd/sync.ts';
import {
  DRBD_CONNECTION_HISTORY_FILE,
  DRBD_HELPER_PATH,
  DRBD_STATE_FILE,
  PACEMAKER_STOPPING_FILE,
} from '../../../src/env/paths.ts';
import { formatProblem } from '../../../src/problems/problem.ts';
import { readUnexpiredProblemFiles } from '../../../src/state/problems.ts';
import { DATA } from '../ganeti/machine.ts';
import { KVM_DIR } from '../instances/qmp-server.ts';
import { VOLUME } from './devices.ts';
import {
  DrbdHost,
  GUARDED,
  HANDLER,
  KERNEL_HELPER,
  losePeer,
  OWN,
  PEER_RECORD,
  RAISE,
  recordOf,
  SET_OWN,
  settled,
} from './host.ts';

const listProblems = ({ env }: DrbdHost): readonly string[] =>
  readUnexpiredProblemFiles(env).flatMap(({ problems }) => problems.map(formatProblem));

describe('a primary that has lost its peer', () => {
  it('goes on only after its record is stored so that it wins over each minority', async () => {
    const host = await settled();
    host.afterWrite = () => assert.equal(host.verdict, 'call');
    assert.deepEqual([await losePeer(host), host.changes], ['allow', [SET_OWN, RAISE]]);
  });

  it('waits without quorum, says so, and goes on when the quorum is back', async () => {
    const host = Object.assign(await settled(), { pacemaker: 'no quorum' });
    assert.deepEqual([await losePeer(host), host.changes], ['call', []]);
    assert.match(listProblems(host).join(), /^GNH438 .*has no quorum.*drbdsetup resume-io 0$/);
    await syncNewerDataRecordsToCib(Object.assign(host, { pacemaker: 'quorum' }).env, 'handler');
    assert.deepEqual([host.verdict, listProblems(host)], ['allow', []]);
  });

  it('waits if the quorum is lost during the write, and takes its record back', async () => {
    const host = await settled();
    host.afterWrite = () => Object.assign(host, { pacemaker: 'no quorum' });
    assert.deepEqual([await losePeer(host), host.changes], ['call', [SET_OWN, `delete ${OWN}`]]);
  });

  it('waits if the CIB of another node has replaced its record', async () => {
    const host = await settled();
    host.afterWrite = () => host.properties.delete(OWN);
    assert.equal(await losePeer(host), 'call');
  });

  it('waits if its peer has stored a record at the same time', async () => {
    const host = await settled();
    host.afterWrite = () => host.properties.set(PEER_RECORD, recordOf('b'));
    assert.deepEqual([await losePeer(host), host.properties.has(OWN)], ['call', false]);
  });

  it('waits if its Pacemaker has crashed, also if the file with its guard is damaged', async () => {
    const host = Object.assign(await settled(), { pacemaker: 'stopped' });
    assert.equal(await losePeer(host), 'call');
    for (const text of ['{', '{"duty":{"kind":"later"},"unrecorded":{}}']) {
      host.disk.put(DRBD_STATE_FILE, text);
      assert.equal(await losePeer(host), 'call', text);
    }
  });

  it('goes on if Pacemaker was stopped on purpose, and stores the record before its next guard', async () => {
    const host = await settled();
    await runGanetiDrbdSubcommand(host.env, 'pacemaker-stops');
    host.pacemaker = 'stopped';
    assert.equal(await losePeer(host), 'allow');
    // The guest is stopped before Pacemaker is back, so only the node's local state knows of its writes.
    host.disk.put('/proc/drbd', '');
    host.env.files.remove(PACEMAKER_STOPPING_FILE);
    host.changes.length = 0;
    await syncNewerDataRecordsToCib(Object.assign(host, { pacemaker: 'quorum' }).env, 'all');
    assert.deepEqual(host.changes, [SET_OWN, RAISE, 'set drbd-guard-a guarded', RAISE]);
  });

  it('is resumed if its handler was killed', async () => {
    const host = await settled();
    host.setState('suspended');
    await syncNewerDataRecordsToCib(host.env, 'all');
    assert.deepEqual(host.changes, [SET_OWN, RAISE, 'resume-io 0']);
  });

  it('is not resumed if the policy and the handler belong to the site', async () => {
    const host = await settled({});
    host.setState('suspended');
    await syncNewerDataRecordsToCib(host.env, 'all');
    assert.deepEqual(host.changes, []);
  });

  it('is not advised to resume if the other copy is newer', async () => {
    const host = await settled();
    host.properties.set(PEER_RECORD, recordOf('b'));
    assert.equal(await losePeer(host), 'call');
    assert.match(listProblems(host).join(), /^GNH438 (?!.*resume-io).*newer writes.*gnt-ha fence a$/);
  });

  it('stores its record again, before its guard, if a CIB without both has replaced its own', async () => {
    const host = await settled();
    await losePeer(host);
    host.disk.put('/proc/drbd', '');
    for (const name of [OWN, 'drbd-guard-a']) host.properties.delete(name);
    host.changes.length = 0;
    await syncNewerDataRecordsToCib(host.env, 'all');
    assert.deepEqual(host.changes, [SET_OWN, RAISE, 'set drbd-guard-a guarded', RAISE]);
  });

  it('stores its record again before it ends the state "incomplete"', async () => {
    const host = await settled();
    await losePeer(host);
    host.disk.put('/proc/drbd', '');
    host.properties.delete(OWN);
    host.properties.set('drbd-guard-a', 'incomplete');
    host.changes.length = 0;

    await syncNewerDataRecordsToCib(host.env, 'all');

    assert.deepEqual(host.changes, [SET_OWN, RAISE, 'set drbd-guard-a guarded', RAISE]);
  });

  it('removes its record after the resync', async () => {
    const host = await settled();
    await losePeer(host);
    host.setState('primary');
    await syncNewerDataRecordsToCib(host.env, 'handler');
    assert.equal(host.properties.has(OWN), false);
  });
});

describe('a node whose mirror is in sync again while another node is absent', () => {
  const ABSENCE = `drbd-copy-absent-${VOLUME}-c`;

  async function resyncWithoutC(): Promise<DrbdHost> {
    const host = await settled();
    await losePeer(host);
    host.nodes = { a: {}, b: {}, c: { online: false } };
    host.setState('primary');
    host.changes.length = 0;
    return host;
  }

  /** Returns a node that has stored an absence record, after a CIB without it has replaced its own. */
  async function loseAbsenceRecord(): Promise<DrbdHost> {
    const host = await resyncWithoutC();
    await syncNewerDataRecordsToCib(host.env, 'all');
    host.properties.delete(ABSENCE);
    host.properties.set('drbd-guard-a', 'incomplete');
    host.changes.length = 0;
    return host;
  }

  it('stores an absence record before it deletes its own record', async () => {
    const host = await resyncWithoutC();
    await syncNewerDataRecordsToCib(host.env, 'all');
    assert.deepEqual(host.changes, [`set ${ABSENCE} absent`, `delete ${OWN}`]);
  });

  it('keeps its record if it cannot store the absence record', async () => {
    const host = Object.assign(await resyncWithoutC(), { failing: /--xml-pipe/ });
    const outcome = await syncNewerDataRecordsToCib(host.env, 'all');
    assert.deepEqual([outcome.kind, host.changes], ['failed', []]);
  });

  it('restores a lost absence record before it ends the state "incomplete"', async () => {
    const host = await loseAbsenceRecord();
    await syncNewerDataRecordsToCib(host.env, 'all');
    assert.deepEqual(host.changes, [`set ${ABSENCE} absent`, 'set drbd-guard-a guarded', RAISE]);
  });

  it('does not try to set its guard while it cannot restore that record', async () => {
    const host = Object.assign(await loseAbsenceRecord(), { failing: /--xml-pipe/ });
    host.commands.length = 0;

    const outcome = await syncNewerDataRecordsToCib(host.env, 'all');

    const writes = host.commands.filter((line) => line.includes('--xml-pipe'));
    assert.deepEqual([outcome.kind, writes.length], ['failed', 1]);
  });

  it('remembers a lost absence record until it has write quorum', async () => {
    const host = await loseAbsenceRecord();
    host.properties.delete('drbd-guard-a');
    await syncNewerDataRecordsToCib(Object.assign(host, { pacemaker: 'no quorum' }).env, 'all');
    await syncNewerDataRecordsToCib(Object.assign(host, { pacemaker: 'quorum' }).env, 'all');
    assert.equal(host.properties.has(ABSENCE), true);
  });

  it('does not restore an absence record that the master has deleted', async () => {
    const host = await loseAbsenceRecord();
    await syncNewerDataRecordsToCib(host.env, 'all');
    await syncNewerDataRecordsToCib(host.env, 'all');
    host.properties.delete(ABSENCE);
    await syncNewerDataRecordsToCib(host.env, 'all');
    assert.equal(host.properties.has(ABSENCE), false);
  });
});

describe('a mirror that breaks during a live migration', () => {
  const KILL = '--kill src 192.0.2.12:40000 dst 192.0.2.13:8102 at call';

  /** `status`: of its QEMU, which does not answer without it. Returns the answer to a call of that age. */
  async function migrate(host: DrbdHost, status: string | undefined, ageSeconds: number): Promise<string> {
    host.allowTwoPrimaries();
    host.sockets = [
      'ESTAB 0 0 192.0.2.12:40000 192.0.2.13:8102 users:(("qemu-system-x86",pid=500,fd=30))',
      'ESTAB 0 0 192.0.2.12:40002 192.0.2.14:8102 users:(("qemu-system-x86",pid=5001,fd=30))',
    ].join('\n');
    host.disk.put(`${KVM_DIR}/pid/web`, '500\n');
    host.disk.link('/var/run/ganeti/instance-disks/web:0', '/dev/drbd0');
    host.qemu = status;
    host.setState('suspended');
    host.call();
    host.elapsedMs += ageSeconds * 1_000;
    await syncNewerDataRecordsToCib(host.env, 'handler');
    return host.verdict;
  }

  for (const [title, status, ageSeconds] of [
    ['the end with the running guest', 'running', 0],
    ['the end with the paused guest', 'paused', 0],
    ['after 15 s an end whose QEMU does not answer', undefined, 15],
    ['after 30 s the end without the guest', 'inmigrate', 30],
  ] as const) {
    it(`${title} ends its own transfer, and only then writes alone`, async () => {
      const host = await settled();
      assert.deepEqual(
        [await migrate(host, status, ageSeconds), host.changes],
        ['allow', [SET_OWN, RAISE, KILL]],
      );
    });
  }

  for (const [status, ageSeconds] of [
    ['inmigrate', 29],
    ['postmigrate', 29],
    [undefined, 14],
  ] as const) {
    it(`an end whose QEMU is ${status ?? 'silent'} lets the other one go first for ${ageSeconds} s`, async () => {
      const host = await settled();
      assert.deepEqual([await migrate(host, status, ageSeconds), host.changes], ['call', []]);
    });
  }

  it('a target that Ganeti demotes during its call still lets the source go first', async () => {
    const host = await settled();
    host.setState('demoted');
    host.call();
    await syncNewerDataRecordsToCib(host.env, 'handler');
    assert.deepEqual([host.verdict, host.changes], ['call', []]);
    host.properties.set(PEER_RECORD, recordOf('b'));
    await syncNewerDataRecordsToCib(host.env, 'handler');
    assert.deepEqual([host.verdict, host.changes], ['refuse', []]);
  });

  it('an outdated end stops receiving the guest', async () => {
    const host = await settled();
    host.properties.set(PEER_RECORD, recordOf('b'));
    assert.deepEqual([await migrate(host, 'inmigrate', 0), host.changes], ['call', [KILL]]);
  });
});

it('an outdated copy is not promoted, and stores no record', async () => {
  const host = new DrbdHost('waiting', { ...GUARDED, [PEER_RECORD]: recordOf('b') });
  host.call();
  await syncNewerDataRecordsToCib(host.env, 'handler');
  assert.deepEqual([host.verdict, host.changes], ['refuse', []]);
});

it('an outdated copy is not promoted while Pacemaker is stopped, until it has caught up', async () => {
  const host = new DrbdHost('waiting', { ...GUARDED, [PEER_RECORD]: recordOf('b') });
  const promote = async (): Promise<string> => {
    host.setState('waiting');
    host.call();
    await syncNewerDataRecordsToCib(host.env, 'handler');
    return host.verdict;
  };
  await runGanetiDrbdSubcommand(host.env, 'pacemaker-stops');
  host.pacemaker = 'stopped';
  assert.equal(await promote(), 'refuse');
  host.setState('secondary');
  await syncNewerDataRecordsToCib(host.env, 'handler');
  assert.equal(await promote(), 'allow');
});

describe('a node that cannot read its own state', () => {
  for (const [title, state, verdict, problems] of [
    ['reports the I/O that stays suspended', 'suspended', 'call', /^GNH438 .*ssconf_node_list is missing/],
    ['refuses a promotion, which would otherwise hang', 'waiting', 'refuse', /^$/],
  ] as const) {
    it(title, async () => {
      const host = new DrbdHost(state, GUARDED);
      host.env.files.remove(`${DATA}/ssconf_node_list`);
      host.call();
      await syncNewerDataRecordsToCib(host.env, 'handler');
      assert.equal(host.verdict, verdict);
      assert.match(listProblems(host).join(), problems);
    });
  }
});

describe('the guard of a node', () => {
  it('comes after the helper, and after the policy of each device', async () => {
    const host = Object.assign(new DrbdHost('primary', HANDLER), { hasPolicy: false });
    await syncNewerDataRecordsToCib(host.env, 'all');
    const policy = 'disk-options 0 --fencing=resource-and-stonith';
    assert.deepEqual(host.changes, [`helper ${DRBD_HELPER_PATH}`, policy, 'set drbd-guard-a guarded', RAISE]);
  });

  for (const [why, release] of [
    ['during a pause', (host: DrbdHost) => host.properties.set('pause-1', 'unreadable')],
    [
      'in observe-only',
      (host: DrbdHost) => host.disk.put(`${DATA}/ssconf_cluster_tags`, 'ocf:observe-only\n'),
    ],
    ['before Pacemaker stops', (host: DrbdHost) => host.disk.put(PACEMAKER_STOPPING_FILE, '')],
  ] as const) {
    it(`is released ${why}: first the others stop relying on it, and then the node is free`, async () => {
      const host = await settled();
      release(host);
      await syncNewerDataRecordsToCib(host.env, 'all');
      assert.deepEqual(host.changes, ['set drbd-guard-a releasing', RAISE, 'delete drbd-guard-a']);
      host.pacemaker = 'no quorum';
      assert.equal(await losePeer(host), 'allow');
    });
  }

  it('is released for the remaining nodes, after its own, when its stop ends the majority', async () => {
    const host = Object.assign(await settled({ ...HANDLER, 'drbd-guard-b': 'guarded' }), {
      nodes: { a: {}, b: {}, c: { online: false } },
    });
    await runGanetiDrbdSubcommand(host.env, 'pacemaker-stops');
    const withdrawal = (node: string) => [
      `set drbd-guard-${node} releasing`,
      RAISE,
      `delete drbd-guard-${node}`,
    ];
    assert.deepEqual(host.changes, [...withdrawal('a'), ...withdrawal('b')]);
  });

  it('cannot be released without quorum', async () => {
    const host = Object.assign(await settled(), { pacemaker: 'no quorum' });
    await runGanetiDrbdSubcommand(host.env, 'pacemaker-stops');
    assert.deepEqual([await losePeer(host), host.changes], ['call', []]);
  });
});

describe('a crash between two writes', () => {
  /** Runs a round that dies after its first write to the CIB, before it has raised `admin_epoch`. */
  async function crashAfterWrite(host: DrbdHost): Promise<void> {
    host.afterWrite = () => {
      throw new Error('killed');
    };
    await assert.rejects(syncNewerDataRecordsToCib(host.env, 'all'), /killed/);
    host.afterWrite = () => {};
  }

  it('leaves a device suspended until the next round has committed its record', async () => {
    const host = await settled();
    host.setState('suspended');
    host.call();

    await crashAfterWrite(host);
    assert.deepEqual([host.verdict, host.changes], ['call', [SET_OWN]]);

    await syncNewerDataRecordsToCib(host.env, 'handler');
    assert.deepEqual([host.verdict, host.changes], ['allow', [SET_OWN, SET_OWN, RAISE]]);
  });

  it('leaves a node bound by its new guard, even without Pacemaker', async () => {
    const host = new DrbdHost('primary', HANDLER);
    await crashAfterWrite(host);
    assert.equal(host.properties.get('drbd-guard-a'), 'guarded');

    host.pacemaker = 'stopped';
    assert.equal(await losePeer(host), 'call');
  });

  it('leaves a node bound by a guard that is being released', async () => {
    const host = await settled();
    host.disk.put(PACEMAKER_STOPPING_FILE, '');
    await crashAfterWrite(host);
    assert.equal(host.properties.get('drbd-guard-a'), 'releasing');

    host.pacemaker = 'no quorum';
    assert.equal(await losePeer(host), 'call');
  });
});

describe('the removal of the handler', () => {
  it("resumes each device before it restores the site's helper, also without Pacemaker", async () => {
    const host = Object.assign(await settled({ 'drbd-handler': '/sbin/own' }), { pacemaker: 'stopped' });
    await runGanetiDrbdSubcommand(host.env, 'off');
    assert.deepEqual(host.changes, ['disk-options 0 --fencing=dont-care', 'resume-io 0', 'helper /sbin/own']);
    assert.equal(host.disk.read(DRBD_HELPER_PATH).value, undefined);
  });

  it("leaves the site's own policy alone", async () => {
    const host = new DrbdHost('primary', {});
    await syncNewerDataRecordsToCib(host.env, 'all');
    assert.deepEqual([host.changes, host.disk.read(KERNEL_HELPER).value], [[], '/bin/true\n']);
  });
});

it('a node whose Pacemaker stops marks its connections as lost', async () => {
  const host = await settled();
  const readEnd = (): unknown =>
    JSON.parse(host.disk.read(DRBD_CONNECTION_HISTORY_FILE).value ?? '').minors[0].end;
  assert.equal(readEnd(), undefined);
  await runGanetiDrbdSubcommand(host.env, 'pacemaker-stops');
  assert.equal(readEnd(), 'lost');
});

describe('after a fencing', () => {
  it('the connection to that node is ended, and its history says so', async () => {
    const host = new DrbdHost('secondary', {});
    await disconnectFencedPeers(host.env, ['192.0.2.13']);
    assert.deepEqual(host.changes, ['disconnect ipv4:192.0.2.12:11000 ipv4:192.0.2.13:11000 --force']);
    assert.match(host.disk.read(DRBD_CONNECTION_HISTORY_FILE).value ?? '', /"end":"fenced"/);
  });

  it('the connection to another node stays', async () => {
    const host = new DrbdHost('secondary', {});
    await disconnectFencedPeers(host.env, ['192.0.2.14']);
    assert.deepEqual(host.changes, []);
  });
});
