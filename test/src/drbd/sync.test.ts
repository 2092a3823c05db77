// The order in which a node commits its entries and answers DRBD.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { disconnectFencedPeers } from '../../../src/drbd/devices.ts';
import { runGanetiDrbdSubcommand } from '../../../src/drbd/program.ts';
import { answerFencePeerCalls, syncDrbd } from '../../../src/drbd/sync.ts';
import { DRBD_FREE_DIR, DRBD_HELPER_PATH, PACEMAKER_STOPPING_FILE } from '../../../src/env/paths.ts';
import { formatProblem } from '../../../src/problems/problem.ts';
import { readUnexpiredProblemFiles } from '../../../src/state/problems.ts';
import { DATA } from '../ganeti/machine.ts';
import { KVM_DIR } from '../instances/qmp-server.ts';
import { formatSettings, VOLUME } from './devices.ts';
import {
  DrbdHost,
  HANDLER,
  KERNEL_HELPER,
  LISTED,
  losePeer,
  OWN,
  OWN_LIST,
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
    await answerFencePeerCalls(Object.assign(host, { pacemaker: 'quorum' }).env);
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

  it('waits if its Pacemaker has crashed', async () => {
    const host = Object.assign(await settled(), { pacemaker: 'stopped' });
    assert.equal(await losePeer(host), 'call');
  });

  it('goes on if Pacemaker was stopped on purpose, and commits its entry when Pacemaker is back', async () => {
    const host = await settled();
    await runGanetiDrbdSubcommand(host.env, 'pacemaker-stops');
    host.pacemaker = 'stopped';
    assert.equal(await losePeer(host), 'allow');
    // The guest is stopped before Pacemaker is back, so only the node's memory knows of its writes.
    host.disk.put('/proc/drbd', '');
    host.env.files.remove(PACEMAKER_STOPPING_FILE);
    host.changes.length = 0;
    await syncDrbd(Object.assign(host, { pacemaker: 'quorum' }).env);
    assert.deepEqual(host.changes, [SET_OWN, RAISE]);
  });

  it('is resumed if its handler was killed', async () => {
    const host = await settled();
    host.setState('suspended');
    await syncDrbd(host.env);
    assert.deepEqual(host.changes, [SET_OWN, RAISE, 'resume-io 0']);
  });

  it('is not resumed while its handler is about to pass on the answer', async () => {
    const host = await settled();
    assert.equal(await losePeer(host), 'allow');
    await syncDrbd(host.env);
    assert.deepEqual(host.changes, [SET_OWN, RAISE]);
  });

  it('is not resumed if the policy and the handler belong to the site', async () => {
    const host = await settled({});
    host.setState('suspended');
    await syncDrbd(host.env);
    assert.deepEqual(host.changes, []);
  });

  it('is not advised to resume if the other copy is newer', async () => {
    const host = await settled();
    host.properties.set(PEER_RECORD, recordOf('b'));
    assert.equal(await losePeer(host), 'call');
    assert.match(listProblems(host).join(), /^GNH438 (?!.*resume-io).*newer writes.*gnt-ha fence a$/);
  });

  it('commits its entry again if a CIB without it has replaced its own', async () => {
    const host = await settled();
    await losePeer(host);
    host.disk.put('/proc/drbd', '');
    host.properties.delete(OWN);
    host.changes.length = 0;
    await syncDrbd(host.env);
    assert.deepEqual(host.changes, [SET_OWN, RAISE]);
  });

  it('lists its new mirror before it deletes its entry', async () => {
    const host = await settled();
    await losePeer(host);
    host.setState('primary');
    host.settings = formatSettings(0, VOLUME, true, '192.0.2.14');
    host.changes.length = 0;
    await syncDrbd(host.env);
    assert.deepEqual(host.changes, [`set ${OWN_LIST} current`, `delete ${OWN}`, RAISE]);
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
    await answerFencePeerCalls(host.env);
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
    await answerFencePeerCalls(host.env);
    assert.deepEqual([host.verdict, host.changes], ['call', []]);
    host.properties.set(PEER_RECORD, recordOf('b'));
    await answerFencePeerCalls(host.env);
    assert.deepEqual([host.verdict, host.changes], ['refuse', []]);
  });

  it('an outdated end stops receiving the guest', async () => {
    const host = await settled();
    host.properties.set(PEER_RECORD, recordOf('b'));
    assert.deepEqual([await migrate(host, 'inmigrate', 0), host.changes], ['call', [KILL]]);
  });
});

it('an outdated copy is not promoted, and stores no record', async () => {
  const host = new DrbdHost('waiting', { ...LISTED, [PEER_RECORD]: recordOf('b') });
  host.call();
  await answerFencePeerCalls(host.env);
  assert.deepEqual([host.verdict, host.changes], ['refuse', []]);
});

it('no copy is promoted alone while Pacemaker is stopped', async () => {
  const host = await settled();
  await runGanetiDrbdSubcommand(host.env, 'pacemaker-stops');
  host.pacemaker = 'stopped';
  host.setState('waiting');
  host.call();
  await answerFencePeerCalls(host.env);
  assert.equal(host.verdict, 'refuse');
});

describe('a node that cannot read its own state', () => {
  for (const [title, state, verdict, problems] of [
    ['reports the I/O that stays suspended', 'suspended', 'call', /^GNH438 .*ssconf_node_list is missing/],
    ['refuses a promotion, which would otherwise hang', 'waiting', 'refuse', /^$/],
  ] as const) {
    it(title, async () => {
      const host = new DrbdHost(state, LISTED);
      host.env.files.remove(`${DATA}/ssconf_node_list`);
      host.call();
      await answerFencePeerCalls(host.env);
      assert.equal(host.verdict, verdict);
      assert.match(listProblems(host).join(), problems);
    });
  }
});

describe('a running guest', () => {
  const FREE = [`set ${OWN_LIST} free`, RAISE];
  const FREE_FILE = `${DRBD_FREE_DIR}/resource0`;

  it('is current only after the helper and the policy are installed', async () => {
    const host = Object.assign(new DrbdHost('primary', HANDLER), { hasPolicy: false });
    host.beforeCommand = (line) =>
      Object.assign(host, { hasPolicy: host.hasPolicy || line.includes('--fencing') });
    await syncDrbd(host.env);

    const installed = [`helper ${DRBD_HELPER_PATH}`, 'disk-options 0 --fencing=resource-and-stonith'];
    assert.deepEqual(host.changes, [...FREE, ...installed, `set ${OWN_LIST} current`, RAISE]);
  });

  for (const [why, change] of [
    ['before Pacemaker stops', (host: DrbdHost) => host.disk.put(PACEMAKER_STOPPING_FILE, '')],
    [
      'in observe mode',
      (host: DrbdHost) => host.disk.put(`${DATA}/ssconf_cluster_tags`, 'ocf:observe-only\n'),
    ],
    ['without fencing', (host: DrbdHost) => Object.assign(host, { hasFencing: false })],
  ] as const) {
    it(`is freed ${why}, but only after the commit`, async () => {
      const host = await settled();
      change(host);
      host.afterWrite = () => assert.equal(host.disk.stat(FREE_FILE).kind, 'missing');
      await syncDrbd(host.env);
      assert.deepEqual(host.changes, FREE);

      host.pacemaker = 'no quorum';
      assert.equal(await losePeer(host), 'allow');
    });
  }

  it('is not freed without quorum', async () => {
    const host = Object.assign(await settled(), { pacemaker: 'no quorum' });
    await runGanetiDrbdSubcommand(host.env, 'pacemaker-stops');
    assert.deepEqual([host.changes, await losePeer(host)], [[], 'call']);
  });

  it('asks again before the list calls it current', async () => {
    const host = await settled();
    await runGanetiDrbdSubcommand(host.env, 'pacemaker-stops');
    host.disk.remove(PACEMAKER_STOPPING_FILE);
    host.afterWrite = () => assert.equal(host.disk.stat(FREE_FILE).kind, 'missing');
    await syncDrbd(host.env);
    assert.match(host.properties.get(OWN_LIST) ?? '', /^current/);
  });

  it('is not listed until the records have the current format', async () => {
    const host = await settled({ 'drbd-handler': '/bin/true' });
    assert.equal(host.properties.has(OWN_LIST), false);
  });
});

it('one of two nodes notes that it has been in a majority, and one of three does not', async () => {
  const pair = Object.assign(new DrbdHost('secondary', HANDLER), { nodes: { a: {}, b: {} } });
  const three = new DrbdHost('secondary', HANDLER);
  for (const host of [pair, three]) await syncDrbd(host.env);

  assert.match(pair.changes.join(), /ganeti-seen-majority/);
  assert.doesNotMatch(three.changes.join(), /ganeti-seen-majority/);
});

describe('a crash between two writes', () => {
  /** Runs a round that dies after its first write to the CIB, before it has raised `admin_epoch`. */
  async function crashAfterWrite(host: DrbdHost): Promise<void> {
    host.afterWrite = () => {
      throw new Error('killed');
    };
    await assert.rejects(syncDrbd(host.env), /killed/);
    host.afterWrite = () => {};
  }

  it('leaves a device suspended until the next round has committed its record', async () => {
    const host = await settled();
    host.setState('suspended');
    host.call();

    await crashAfterWrite(host);
    assert.deepEqual([host.verdict, host.changes], ['call', [SET_OWN]]);

    await answerFencePeerCalls(host.env);
    assert.deepEqual([host.verdict, host.changes], ['allow', [SET_OWN, SET_OWN, RAISE]]);
  });

  it('leaves a guest bound that was about to be freed', async () => {
    const host = await settled();
    host.disk.put(PACEMAKER_STOPPING_FILE, '');
    await crashAfterWrite(host);
    assert.match(host.properties.get(OWN_LIST) ?? '', /^free/);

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

  it('leaves a device to DRBD if its handler is about to pass on the answer', async () => {
    const host = await settled();
    assert.equal(await losePeer(host), 'allow');
    host.changes.length = 0;
    await runGanetiDrbdSubcommand(Object.assign(host, { pacemaker: 'stopped' }).env, 'off');
    assert.deepEqual(host.changes, ['disk-options 0 --fencing=dont-care', 'helper /bin/true']);
  });

  it('empties the list first', async () => {
    const host = await settled();
    host.properties.delete('drbd-handler');
    await syncDrbd(host.env);
    assert.deepEqual(host.changes.slice(0, 3), [
      `delete ${OWN_LIST}`,
      RAISE,
      'disk-options 0 --fencing=dont-care',
    ]);
  });

  it("leaves the site's own policy alone", async () => {
    const host = new DrbdHost('primary', {});
    await syncDrbd(host.env);
    assert.deepEqual([host.changes, host.disk.read(KERNEL_HELPER).value], [[], '/bin/true\n']);
  });
});

describe('after a fencing', () => {
  it('the connection to that node is ended', async () => {
    const host = new DrbdHost('secondary', {});
    await disconnectFencedPeers(host.env, ['192.0.2.13']);
    assert.deepEqual(host.changes, ['disconnect ipv4:192.0.2.12:11000 ipv4:192.0.2.13:11000 --force']);
  });

  it('the connection to another node stays', async () => {
    const host = new DrbdHost('secondary', {});
    await disconnectFencedPeers(host.env, ['192.0.2.14']);
    assert.deepEqual(host.changes, []);
  });
});
