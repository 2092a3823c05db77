// What the actions of src/permissions do to a simulated cluster once they are allowed.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { DONE } from '../../../src/env/attempt.ts';
import type { Env } from '../../../src/env/env.ts';
import { disconnectPeer, takeDeviceDown } from '../../../src/permissions/drbd.ts';
import { loadNftRuleset } from '../../../src/permissions/firewall.ts';
import { readPermissionContextFromTags } from '../../../src/permissions/guard.ts';
import { runHbal } from '../../../src/permissions/jobs.ts';
import {
  acceptOtherNodeAsMaster,
  startLocalMasterDaemons,
  stopMasterDaemonsOnNode,
  stopPreviousMaster,
} from '../../../src/permissions/master.ts';
import { killJobsOfStoppedMaster, stopLocalMasterDaemons } from '../../../src/permissions/master-daemons.ts';
import { callRepairHook, changeStandby } from '../../../src/permissions/nodes.ts';
import { cutPower } from '../../../src/permissions/power.ts';
import { findPermissionRefusal } from '../../../src/permissions/rules/table.ts';
import {
  endPause,
  readAdminOverrides,
  writeLiftedOfflineLimit,
  writePause,
} from '../../../src/permissions/stored-overrides.ts';
import { DATA } from '../ganeti/machine.ts';
import { type IdleCluster, idleCluster } from '../idle-cluster.ts';
import { permissionContextWith } from './contexts.ts';

const ALLOWED = permissionContextWith();
const H1_ADDRESS = '192.0.2.11';
const MASTER_IP = {
  address: '192.0.2.200',
  network: { netdev: 'eth0', netmask: 32, ip_family: 2, externalScript: false },
};
const H3 = {
  name: 'h3',
  unknown: false,
  isInMaintenance: false,
  isInStandby: false,
  costsQuorum: false,
} as const;

const COMMANDS: readonly (readonly [string, (env: Env) => Promise<unknown>, string])[] = [
  [
    'fencing for a fault',
    (env) => cutPower(env, ALLOWED, 'fence', H3),
    'stonith_admin --fence h3 --tag ganeti-ha-fault',
  ],
  [
    'fencing a missing node',
    (env) => cutPower(env, ALLOWED, 'fence-missing', H3),
    'stonith_admin --fence h3 --tag ganeti-ha-missing',
  ],
  [
    'fencing in a rehearsal',
    (env) => cutPower(env, permissionContextWith({}, { purpose: 'rehearsal' }), 'fence', H3),
    'stonith_admin --fence h3 --tag ganeti-ha-rehearsal',
  ],
  [
    'beginning a standby',
    (env) => changeStandby(env, ALLOWED, 'h3', 'standby'),
    'crm_attribute --node=h3 --name=standby --update=on',
  ],
  [
    'ending a standby',
    (env) => changeStandby(env, ALLOWED, 'h3', 'unstandby'),
    'crm_attribute --node=h3 --name=standby --delete',
  ],
  [
    'connecting a remote node',
    (env) => changeStandby(env, ALLOWED, 'h3', 'connect'),
    'crm_resource -r h3 --meta -d target-role',
  ],
  [
    'disconnecting a remote node',
    (env) => changeStandby(env, ALLOWED, 'h3', 'disconnect'),
    'crm_resource -r h3 --meta -p target-role -v Stopped',
  ],
  [
    'disconnecting a DRBD peer',
    (env) => disconnectPeer(env, ALLOWED, { local: 'here', remote: 'there' }),
    'drbdsetup disconnect here there --force',
  ],
  ['leaving a mirror', (env) => takeDeviceDown(env, ALLOWED, 4, 1_000), 'drbdsetup down resource4'],
  ['loading a ruleset', (env) => loadNftRuleset(env, ALLOWED, 'shun', 'RULES'), 'nft -f - RULES'],
  ['balancing', (env) => runHbal(env, ALLOWED, ['-L'], 1_000), 'hbal -L'],
];

for (const [title, act, command] of COMMANDS) {
  it(`${title} runs only "${command}"`, async () => {
    const cluster = await idleCluster();
    cluster.world.programs.clear();
    await cluster.on('h1', act);
    assert.deepEqual(cluster.effects('run'), [command]);
  });
}

it('the cluster tags decide whether ganeti-ha only observes', async () => {
  const cluster = await idleCluster({ tags: ['ocf:observe-only'] });
  const permissionContext = await cluster.on('h2', (env) => readPermissionContextFromTags(env));
  assert.equal(findPermissionRefusal(permissionContext, 'control-drbd')?.kind, 'observe-only');
});

it('the state of a repair command can be queried during a pause', async () => {
  const cluster = await idleCluster();
  const paused = permissionContextWith({ pause: 'paused' });
  await cluster.on('h1', (env) =>
    callRepairHook({ env, address: H1_ADDRESS }, paused, { kind: 'query-command' }),
  );
  assert.match(cluster.effects('noded').join(), /maintd-repair/);
});

function readPid(cluster: IdleCluster, daemon: string): number {
  return Number(cluster.host('h1').disk.read(`/var/run/ganeti/ganeti-${daemon}.pid`).value);
}

/** Returns the parts of the master role that h1 has. */
function listMasterParts(cluster: IdleCluster): string {
  const { pids, addresses } = cluster.host('h1');
  const parts = ['luxid', 'rapi'].filter((daemon) => pids.has(readPid(cluster, daemon)));
  if (addresses.has(MASTER_IP.address)) parts.push('ip');
  return parts.join(' ');
}

describe('on the master', () => {
  for (const [parts, left] of [
    ['all', ''],
    ['daemons', 'ip'],
    ['starting', 'luxid rapi ip'],
    ['rapi', 'luxid ip'],
    ['ip', 'luxid rapi'],
  ] as const) {
    it(`stopping "${parts}" leaves ${left || 'nothing'}`, async () => {
      const cluster = await idleCluster();
      const { kind } = await cluster.on('h1', (env) => stopLocalMasterDaemons(env, ALLOWED, parts, 20_000));
      assert.deepEqual([kind, listMasterParts(cluster)], ['done', left]);
    });
  }

  it('the wait for starting daemons leaves half of the time for the rest of the stop', async () => {
    const cluster = await idleCluster();
    cluster.command('power-off h1 h2 h3', 'power-on h1');
    await cluster.pass(5);
    const stopped = await cluster.on('h1', (env) => {
      const withoutSignals = { ...env, host: { ...env.host, signal: () => true } };
      return stopLocalMasterDaemons(withoutSignals, ALLOWED, 'starting', 2_000);
    });
    assert.match(JSON.stringify(stopped), /still starting after 1000 ms/);
  });

  for (const [which, isKept] of [
    ['all', false],
    ['missing', true],
  ] as const) {
    it(`starting ${which} daemons ${isKept ? 'keeps' : 'replaces'} a working luxid`, async () => {
      const cluster = await idleCluster();
      const before = readPid(cluster, 'luxid');
      await cluster.on('h1', (env) =>
        startLocalMasterDaemons(env, ALLOWED, which, { noVoting: false, budgetMs: 60_000 }),
      );
      assert.deepEqual(
        [listMasterParts(cluster), readPid(cluster, 'luxid') === before],
        ['luxid rapi ip', isKept],
      );
    });
  }

  it('its own jobs are killed even in observe mode', async () => {
    const cluster = await idleCluster();
    cluster.command('delay-job h2 60s');
    await cluster.pass(3);
    await cluster.on('h1', (env) =>
      killJobsOfStoppedMaster(env, permissionContextWith({ 'observe-only': 'on' })),
    );
    assert.match(cluster.effects('signal').join(), /^SIGKILL \d+$/);
  });
});

describe('a node that follows another master', () => {
  const follow = (cluster: IdleCluster, wasMaster: boolean) =>
    cluster.on('h1', (env) => acceptOtherNodeAsMaster(env, ALLOWED, 'h2.lab.test', wasMaster));

  for (const [title, wasMaster, left] of [
    ['gives up its own role', true, ''],
    ['stops nothing unless it was the master', false, 'luxid rapi ip'],
  ] as const) {
    it(`records the name, and ${title}`, async () => {
      const cluster = await idleCluster();
      assert.deepEqual([await follow(cluster, wasMaster), listMasterParts(cluster)], [DONE, left]);
      assert.equal(cluster.host('h1').disk.read(`${DATA}/ssconf_master_node`).value, 'h2.lab.test\n');
    });
  }

  it('fails if it cannot record the name, but still gives up its role', async () => {
    const cluster = await idleCluster();
    cluster.command('disk-full h1');
    assert.deepEqual([(await follow(cluster, true)).kind, listMasterParts(cluster)], ['failed', '']);
  });

  it('fails if it keeps the master IP', async () => {
    const cluster = await idleCluster();
    cluster.world.programs.delete('ip');
    assert.equal((await follow(cluster, true)).kind, 'failed');
  });
});

/** Returns an `Env` in which the calls to one function of noded time out. */
function withLostCalls(env: Env, name: string): Env {
  const httpsPost: Env['net']['httpsPost'] = async (post) =>
    post.path === `/${name}`
      ? { kind: 'failed', code: 'ETIMEDOUT', message: 'no answer' }
      : await env.net.httpsPost(post);
  return { ...env, net: { ...env.net, httpsPost } };
}

for (const [stop, title, ip, lost, expected] of [
  [stopMasterDaemonsOnNode, 'stops the daemons and removes the IP', MASTER_IP, '', ['done', '']],
  [stopMasterDaemonsOnNode, 'leaves an IP that it was not given', undefined, '', ['done', 'ip']],
  [
    stopMasterDaemonsOnNode,
    'fails if the daemons stay',
    MASTER_IP,
    'node_stop_master',
    ['failed', 'luxid rapi'],
  ],
  [
    stopMasterDaemonsOnNode,
    'fails if the IP stays',
    MASTER_IP,
    'node_deactivate_master_ip',
    ['failed', 'ip'],
  ],
  [stopPreviousMaster, 'stops the daemons and removes the IP', MASTER_IP, '', ['done', '']],
  [stopPreviousMaster, 'leaves an IP that it was not given', undefined, '', ['done', 'ip']],
  [
    stopPreviousMaster,
    'fails and leaves the IP if the daemons stay',
    MASTER_IP,
    'node_stop_master',
    ['failed', 'luxid rapi ip'],
  ],
  [
    stopPreviousMaster,
    'succeeds if only the IP stays',
    MASTER_IP,
    'node_deactivate_master_ip',
    ['done', 'ip'],
  ],
] as const) {
  it(`${stop.name} ${title}`, async () => {
    const cluster = await idleCluster();
    const { kind } = await cluster.on('h2', (env) =>
      stop({ env: withLostCalls(env, lost), address: H1_ADDRESS }, ALLOWED, ip),
    );
    await cluster.pass(5);
    assert.deepEqual([kind, listMasterParts(cluster)], expected);
  });
}

describe('the stored overrides', () => {
  it('show a pause on other nodes until it is ended', async () => {
    const cluster = await idleCluster();
    const pause = { id: 'p1', who: 'ann', why: 'new switch', untilMs: 60_000 };
    await cluster.on('h1', (env) => writePause(env, { ...pause, sinceMs: 0 }));
    assert.deepEqual(await cluster.on('h2', readAdminOverrides), {
      kind: 'ok',
      value: { pauses: [pause], liftedLimits: [] },
    });

    await cluster.on('h1', (env) => endPause(env, 'p1'));
    assert.deepEqual(await cluster.on('h2', readAdminOverrides), {
      kind: 'ok',
      value: { pauses: [], liftedLimits: [] },
    });
  });

  it('lift the offline limit of one node for ten minutes', async () => {
    const cluster = await idleCluster();
    const nowMs = await cluster.on('h1', ({ clock }) => clock.now());
    await cluster.on('h1', (env) => writeLiftedOfflineLimit(env, 'h3', 'ann'));
    const liftedLimits = [{ node: 'h3', who: 'ann', untilMs: nowMs + 600_000 }];
    assert.deepEqual(await cluster.on('h2', readAdminOverrides), {
      kind: 'ok',
      value: { pauses: [], liftedLimits },
    });
  });

  it('are unknown, and not empty, if the CIB does not answer', async () => {
    const cluster = await idleCluster();
    cluster.command('hang-cibadmin h1');
    assert.equal((await cluster.on('h1', readAdminOverrides)).kind, 'unknown');
  });
});
