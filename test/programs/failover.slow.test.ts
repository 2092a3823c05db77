// The start of ganeti-master with real processes and files. Its decisions are in test/src/master/rules/role.test.ts.

import assert from 'node:assert/strict';
import { describe } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { GANETI_DEFAULTS_BLOCK } from '../../src/master/defaults.ts';
import { assertExit } from './agent-run.ts';
import { inWorld } from './in-world.ts';
import { votesFor } from './monitor-states.ts';
import { fence, monitor, watchingMaster } from './watching-master.ts';
import { hangingPids, type World } from './world.ts';

/** The agents run on h2. h1 is still the master. */
const SUCCESSOR = { me: 2, master: 1 } as const;
const START = { meta: { timeout: '300000', interval: '0' } };

/** First all nodes are online. Then h1 is fenced, and the other nodes stay healthy. */
async function oldMasterDies(world: World): Promise<void> {
  for (const node of world.nodes.slice(1)) await world.confd(node);
  await world.run('ganeti-node', 'start');
  fence(world, 'h1');
}

/** Returns the arguments of each `gnt-cluster master-failover` that was run. */
function failovers(world: World): readonly (readonly string[])[] {
  return world
    .calls('gnt-cluster')
    .map(({ args }) => args)
    .filter(([command]) => command === 'master-failover');
}

describe('start of ganeti-master', { concurrency: 3 }, () => {
  inWorld('fails if master-failover exits 0 but the master role has not moved', SUCCESSOR, async (world) => {
    await oldMasterDies(world);
    world.behave('gnt-cluster', 'failover-stays-exit-0');
    const run = await world.run('ganeti-master', 'start', START);
    assertExit(run, 1, /^GNH106 nothing to do.*exit 0\); h1\.lab\.test is still master/);
    assert.equal(world.read('/run/ganeti-ha/master.started'), undefined);
    assertExit(await world.run('ganeti-master', 'monitor', { meta: { interval: '0' } }), 7);
  });

  inWorld('kills a hanging master-failover and its children in time', SUCCESSOR, async (world) => {
    await oldMasterDies(world);
    world.behave('gnt-cluster', 'hangs');
    const run = await world.run('ganeti-master', 'start', { meta: { timeout: '8000', interval: '0' } });
    assertExit(run, 1, /^GNH106 .*timed-out/);
    assert.ok(run.ms < 8000, `${run.ms} ms`);
    assert.deepEqual(hangingPids(world.root), []);
  });

  inWorld('waits for quorum and then succeeds', SUCCESSOR, async (world) => {
    world.pacemaker({});
    for (const node of ['h2', 'h3']) await world.confd(node);
    await world.luxid();
    await world.run('ganeti-node', 'start');
    world.pacemaker({ quorum: false });
    const queries = world.calls('crm_mon').length;
    const running = world.run('ganeti-master', 'start', START);
    while (world.calls('crm_mon').length === queries) await setTimeout(50);
    await setTimeout(300);
    fence(world, 'h1');
    const run = await running;
    assertExit(run, 0);
    assert.match(run.stderr, /yet: this partition has no quorum/);
  });

  inWorld('deletes the manual failover attribute on each node that has it', SUCCESSOR, async (world) => {
    await oldMasterDies(world);
    await world.luxid();
    const attributes = { 'ganeti-master-moved': 'true' };
    world.pacemaker({
      nodes: [
        { name: 'h1', online: false },
        { name: 'h3', attributes },
      ],
      fencings: [{ target: 'h1' }],
    });
    assertExit(await world.run('ganeti-master', 'start', START), 0);
    const deleted = world.calls('attrd_updater').filter(({ args }) => args.includes('--delete'));
    assert.deepEqual(
      deleted.map(({ args }) => args),
      [['--name', 'ganeti-master-moved', '--delete', '--node', 'h3']],
    );
  });

  inWorld('needs no master IP, but full mode fails if the IP is lost later', {}, async (world) => {
    await votesFor(world);
    await world.luxid();
    world.put('/var/lib/ganeti/ssconf_master_ip', '192.0.2.7\n');
    assertExit(await world.run('ganeti-master', 'start', START), 0);
    assert.equal(world.read('/run/ganeti-ha/master.starting'), undefined);
    const full = { addTags: ['ocf:ganeti-master:mode:full'] };
    assertExit(await world.run('ganeti-master', 'monitor', full), 190, /^GNH114 /);
    world.put('/var/lib/ganeti/ssconf_master_ip', '127.0.0.1\n');
    assertExit(await world.run('ganeti-master', 'monitor', full), 0);
    world.put('/var/lib/ganeti/ssconf_master_ip', '192.0.2.7\n');
    assertExit(await world.run('ganeti-master', 'monitor', full), 1);
  });

  inWorld('succeeds without a failover if this node is already the master', {}, async (world) => {
    await votesFor(world);
    await world.luxid();
    assertExit(await world.run('ganeti-master', 'start', START), 0);
    assertExit(await world.run('ganeti-master', 'start', START), 0);
    assert.deepEqual(failovers(world), []);
  });
});

/** If one of two nodes is dead, luxid and wconfd must start without Ganeti's vote until it is back. */
const PAIR = { size: 2, me: 2, master: 1 } as const;
const STOP = { meta: { interval: '0' } };
const MARKER = '/run/ganeti-ha/no-voting.sh';
const DEFAULTS = '/etc/default/ganeti';
/** The file of Debian 12, shortened. */
const OWN = 'RAPI_ARGS="-b 127.0.0.1"\nWCONFD_ARGS=""\nLUXID_ARGS=""\n';

/** Takes the master role from the dead h1 without Ganeti's vote. */
async function takenAlone(world: World): Promise<void> {
  world.put(DEFAULTS, OWN);
  await oldMasterDies(world);
  await world.luxid();
  assertExit(await world.run('ganeti-master', 'start', START), 0);
  assert.equal(isNoVoting(world), true);
}

function isNoVoting(world: World): boolean {
  const isMarked = world.read(MARKER) !== undefined;
  assert.ok(
    !isMarked || (world.read(DEFAULTS) ?? '').includes(MARKER),
    'the defaults file does not read the marker',
  );
  return isMarked;
}

describe("the setting to start daemons without Ganeti's vote", { concurrency: 3 }, () => {
  inWorld('is made before the failover, and removed if the failover fails', PAIR, async (world) => {
    world.put(DEFAULTS, OWN);
    await oldMasterDies(world);
    world.behave('gnt-cluster', 'failover-stays-exit-0');
    const run = await world.run('ganeti-master', 'start', START);
    assertExit(run, 1);
    assert.match(run.stderr, /luxid and wconfd skip it until enough nodes are back/);
    assert.equal(isNoVoting(world), false);
  });

  inWorld('is removed by the stop of ganeti-master', PAIR, async (world) => {
    await takenAlone(world);
    assertExit(await world.run('ganeti-master', 'stop', STOP), 0);
    assert.equal(isNoVoting(world), false);
  });

  for (const agent of ['ganeti-master', 'ganeti-node'] as const) {
    inWorld(`is removed by the monitor of ${agent} when the other node rejoins`, PAIR, async (world) => {
      await takenAlone(world);
      world.pacemaker({});
      await world.confd('h1', { master: 'h2.lab.test' });
      await world.run(agent, 'monitor');
      assert.equal(isNoVoting(world), false);
      assert.equal(world.read(DEFAULTS), OWN + GANETI_DEFAULTS_BLOCK);
    });
  }

  inWorld('is restored by the monitor if a package upgrade has overwritten it', PAIR, async (world) => {
    await takenAlone(world);
    world.put(DEFAULTS, OWN);
    await world.run('ganeti-master', 'monitor');
    assert.equal(isNoVoting(world), true);
  });

  inWorld('is reported if it cannot be made, but the master starts anyway', PAIR, async (world) => {
    world.put(`${DEFAULTS}/in-the-way`, '');
    await oldMasterDies(world);
    await world.luxid();
    const run = await world.run('ganeti-master', 'start', START);
    assertExit(run, 0);
    assert.match(run.stderr, /GNH365 .*EISDIR/);
    const later = await monitor(world);
    assertExit(later, 190);
    assert.match(later.stderr, /GNH365 \/etc\/default\/ganeti lacks the lines of ganeti-ha .*EISDIR/);
    assert.match(
      world.read('/run/ganeti-ha/problems/own-ganeti-node.json') ?? '',
      /1 of 2 nodes are up.*EISDIR/,
    );
  });
});

/** Every host has the address HERE. No host has the address ELSEWHERE (TEST-NET-1). */
const HERE = '127.0.0.1\n';
const ELSEWHERE = '192.0.2.7\n';
const MASTER_IP = '/var/lib/ganeti/ssconf_master_ip';
const IP_MISSING = '/run/ganeti-ha/master-ip.missing';

describe('an old master that has rebooted quickly', { concurrency: 3 }, () => {
  inWorld('removes the master IP if it is no longer master', { master: 2 }, async (world) => {
    world.put(MASTER_IP, HERE);
    world.behave('ip', 'prints-answer');
    const shown = [{ ifname: 'eth0', addr_info: [{ family: 'inet', local: '127.0.0.1', prefixlen: 24 }] }];
    world.put('/answers/ip', JSON.stringify(shown));
    await world.run('ganeti-node', 'start');
    const [show, remove] = world.calls('ip');
    assert.deepEqual(show?.args, ['-json', 'address', 'show', 'to', '127.0.0.1']);
    assert.deepEqual(remove?.args, ['address', 'del', '127.0.0.1/24', 'dev', 'eth0']);
  });
});

describe('a failover that ended without the master IP', { concurrency: 3 }, () => {
  inWorld('is reported, and only one job is submitted to activate the master IP', {}, async (world) => {
    world.put(MASTER_IP, ELSEWHERE);
    world.put(IP_MISSING, '1\n');
    const luxid = await watchingMaster(world);
    const run = await monitor(world);
    assert.match(run.reported, /^GNH114 .*192\.0\.2\.7/);
    await monitor(world);
    assert.deepEqual(
      luxid.jobs.map(({ ops }) => ops.map(({ OP_ID }) => OP_ID)),
      [['OP_CLUSTER_ACTIVATE_MASTER_IP']],
    );
  });

  inWorld('needs no job if this host already has the address', {}, async (world) => {
    world.put(MASTER_IP, HERE);
    world.put(IP_MISSING, '1\n');
    const luxid = await watchingMaster(world);
    const run = await monitor(world);
    assert.deepEqual([run.code, luxid.jobs.length], [0, 0], run.stderr);
    assert.equal(world.read(IP_MISSING), undefined);
  });
});
