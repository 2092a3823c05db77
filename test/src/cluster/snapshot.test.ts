// Which node states an observation of the cluster finds, and how long it stays valid.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  isClusterSnapshotStillValid,
  measureForwardClockStep,
  observeClusterForAgent,
  observeClusterForCli,
  recordNodesAliveAfterFencing,
  storeNodeHealthySinceTimes,
} from '../../../src/cluster/observe.ts';
import { findNode } from '../../../src/cluster/rules/node.ts';
import { OFFLINE_LIMIT_WINDOW_MS } from '../../../src/cluster/rules/pass-settings.ts';
import { findNodeState } from '../../../src/cluster/rules/snapshot.ts';
import type { Env } from '../../../src/env/env.ts';
import {
  CLOCK_OFFSET_FILE,
  LOCAL_FENCING_HISTORY_FILE,
  LOCAL_FENCING_HISTORY_LOCK_FILE,
  NODE_HEALTHY_SINCE_FILE,
} from '../../../src/env/paths.ts';
import { formatProcessIdentity, readFileOrEmpty } from '../../../src/env/process.ts';
import { readSimulatedFaults } from '../../../src/ocf/simulation.ts';
import { CIB_FILE } from '../../../src/pacemaker/cib.ts';
import { type FenceDeviceFault, formatFenceDeviceBanId } from '../../../src/pacemaker/fence-device-bans.ts';
import { type IdleCluster, idleCluster } from '../idle-cluster.ts';
import { ssconfOf, withLog, withOutput, withoutProgram } from './envs.ts';

const H3 = 'h3.lab.test';

function asAgent(env: Env, notified?: readonly string[]) {
  return observeClusterForAgent(
    { env, simulations: readSimulatedFaults(env, 'ganeti-node') },
    ssconfOf(env),
    notified,
  );
}

function asCommand(env: Env) {
  return observeClusterForCli(env, ssconfOf(env).nodeList);
}

async function isFenced(
  cluster: IdleCluster,
  observe: typeof asCommand = asAgent,
  host = 'h1',
): Promise<boolean> {
  return findNodeState(await cluster.on(host, observe), H3) === 'fenced';
}

/** Returns a cluster in which h3 was fenced. Only h1 has observed the cluster before that. */
async function afterFencing(): Promise<IdleCluster> {
  const cluster = await idleCluster();
  await cluster.on('h1', asAgent);
  cluster.command('power-off h3');
  await cluster.pass(15);
  return cluster;
}

describe('an observation', () => {
  it('is stored once by an agent, and never by a command', async () => {
    const cluster = await idleCluster();
    await cluster.on('h1', asCommand);
    assert.deepEqual(cluster.effects('write'), []);
    await cluster.on('h1', asAgent);
    assert.deepEqual(cluster.effects('write'), [CLOCK_OFFSET_FILE, LOCAL_FENCING_HISTORY_FILE]);
  });

  it('is stored under a lock', async () => {
    const cluster = await idleCluster();
    const locks: string[] = [];
    cluster.world.onEffect = ({ host, text }) => {
      if (text === LOCAL_FENCING_HISTORY_FILE) {
        locks.push(host.disk.stat(LOCAL_FENCING_HISTORY_LOCK_FILE).kind);
      }
    };
    await cluster.on('h1', asAgent);
    assert.deepEqual(locks, ['file']);
  });

  it('causes warnings if it cannot be stored', async () => {
    const cluster = await idleCluster();
    const log: string[] = [];
    cluster.command('run-full h1');
    await cluster.on('h1', async (env) => {
      const { states } = await asAgent(withLog(env, log));
      storeNodeHealthySinceTimes(withLog(env, log), states);
    });
    assert.match(log.join(), /observations could not be saved.*healthy could not be saved/);
  });

  it('is stored even if the lock does not become free', async () => {
    const cluster = await afterFencing();
    assert.ok(
      await isFenced(cluster, (env) => {
        env.files.write(LOCAL_FENCING_HISTORY_LOCK_FILE, formatProcessIdentity(env));
        return asAgent(env);
      }),
    );
    assert.ok(cluster.effects('write').includes(LOCAL_FENCING_HISTORY_FILE));
  });

  it('asks Corosync only if a node is not fully online', async () => {
    const cluster = await idleCluster();
    await cluster.on('h1', asCommand);
    assert.ok(!cluster.effects('run').includes('crm_node --list'));
    await cluster.on('h1', (env) =>
      asCommand(withOutput(env, 'crm_mon', (xml) => xml.replace('pending="false"', 'pending="true"'))),
    );
    assert.ok(cluster.effects('run').includes('crm_node --list'));
  });

  it('knows no node without an answer of Pacemaker', async () => {
    const cluster = await afterFencing();
    const { states, notInGaneti } = await cluster.on('h1', (env) => asAgent(withoutProgram(env, 'crm_mon')));
    assert.deepEqual(
      [states.map(({ state }) => state), notInGaneti],
      [['unknown', 'unknown', 'unknown'], []],
    );
  });

  it('is valid until it is too old or the membership changes', async () => {
    const cluster = await idleCluster();
    const snapshot = await cluster.on('h1', asCommand);
    const isValidAfter = (ms: number) =>
      cluster.on('h1', (env) =>
        isClusterSnapshotStillValid(
          { ...env, clock: { ...env.clock, monotonic: () => 500 + ms } },
          { ...snapshot, observedMs: 500 },
          1_000,
        ),
      );
    assert.deepEqual([await isValidAfter(999), await isValidAfter(1_000)], [true, false]);

    cluster.command('power-off h3');
    await cluster.pass(15);
    assert.equal(await isValidAfter(0), false);
  });

  it('is never reused without a ring, or with remote nodes', async () => {
    const isValid = async (env: Env) => isClusterSnapshotStillValid(env, await asCommand(env), 60_000);
    const plain = await idleCluster();
    assert.equal(
      await plain.on('h1', (env) => isValid({ ...env, files: { ...env.files, list: () => [] } })),
      false,
    );
    const remote = await idleCluster({ remote: ['h3'], not_master_capable: ['h3'] });
    assert.equal(await remote.on('h1', isValid), false);
  });
});

describe('a fencing', () => {
  it('is proof only on a host that has seen the node before, or was notified', async () => {
    const cluster = await afterFencing();
    assert.equal(await isFenced(cluster, asCommand), true);
    assert.equal(await isFenced(cluster), true);
    assert.equal(await isFenced(cluster, asAgent, 'h2'), false);
    assert.equal(await isFenced(cluster, (env) => asAgent(env, ['H3']), 'h2'), true);
  });

  it('is no proof while Corosync still lists the node, in any spelling', async () => {
    const listH3 = (env: Env) =>
      asAgent(withOutput(env, 'crm_node', () => '1 h1 member\n2 h2 member\n3 H3 member\n'));
    assert.equal(await isFenced(await afterFencing(), listH3), false);
  });

  it('is no proof while a simulation says so', async () => {
    const cluster = await afterFencing();
    cluster.command('simulate h1 fencing-unproven');
    assert.deepEqual([await isFenced(cluster), await isFenced(cluster, asCommand)], [false, false]);
  });

  it('is no proof after the node has answered, which is stored only once', async () => {
    const cluster = await afterFencing();
    const snapshot = await cluster.on('h1', asAgent);
    const remember = (env: Env) =>
      recordNodesAliveAfterFencing(env, [findNode(snapshot, 'h9'), findNode(snapshot, H3)], env.clock.now());
    await cluster.on('h1', remember);
    assert.equal(await isFenced(cluster), false);

    for (const host of ['h1', 'h2']) {
      await cluster.on(host, remember);
      assert.deepEqual(cluster.effects('write'), []);
    }
  });

  const cases: readonly [string, FenceDeviceFault, number, boolean][] = [
    ['is proof although another device is distrusted', 'says-off', 22, true],
    ['is no proof if the watchdog would not reset the node', 'no-reset', 22, false],
    ['is no proof if the node left long before this host looked', 'says-off', 90, false],
  ];
  for (const [title, fault, unseenSeconds, isProof] of cases) {
    it(`by the watchdog ${title}`, async () => {
      const cluster = await idleCluster({ watchdog_seconds: 10 });
      const observe = (env: Env) => {
        const entry = `<nvpair id="${formatFenceDeviceBanId({ fault, node: 'h3', device: 'watchdog' })}"/>`;
        env.files.write(CIB_FILE, readFileOrEmpty(env, CIB_FILE).replace('</configuration>', `${entry}$&`));
        return asAgent(env);
      };
      await cluster.on('h1', observe);
      cluster.command('fencing-fails h3', 'power-off h3');
      await cluster.pass(unseenSeconds);
      assert.equal(await isFenced(cluster, observe), isProof);
    });
  }
});

describe('the time since which a node is healthy', () => {
  const record = async (env: Env) => storeNodeHealthySinceTimes(env, (await asCommand(env)).states);

  it('is kept from pass to pass, and only for healthy nodes', async () => {
    const cluster = await afterFencing();
    const { atMs } = await cluster.on('h1', record);
    await cluster.pass(5);
    assert.deepEqual((await cluster.on('h1', record)).nodes, { 'h1.lab.test': atMs, 'h2.lab.test': atMs });
  });

  it('starts again if any stored time is damaged', async () => {
    const cluster = await idleCluster();
    const first = await cluster.on('h1', record);
    for (const damaged of [{ ...first.nodes, other: 'x' }, null]) {
      cluster.host('h1').disk.put(NODE_HEALTHY_SINCE_FILE, JSON.stringify({ ...first, nodes: damaged }));
      await cluster.pass(5);
      const { nodes, atMs } = await cluster.on('h1', record);
      assert.equal(nodes[H3], atMs);
    }
  });
});

describe('the offset of the clock from the uptime', () => {
  /** Observes the clock at this uptime and offset. Returns the step, and the offsets that are stored then. */
  async function observeClock(offsets: unknown, upMs: number | undefined, offsetMs: number) {
    const cluster = await idleCluster();
    return await cluster.on('h1', (env) => {
      env.files.write(CLOCK_OFFSET_FILE, JSON.stringify({ offsets }));
      if (upMs !== undefined) env.files.write('/uptime', `${upMs / 1_000} 0\n`);
      const read = (path: string) => env.files.read(path.replace('/proc/', '/'));
      const clock = { ...env.clock, now: () => (upMs ?? 0) + offsetMs };

      const step = measureForwardClockStep({ ...env, clock, files: { ...env.files, read } });
      step.remember();
      return [step.ms, JSON.parse(readFileOrEmpty(env, CLOCK_OFFSET_FILE)).offsets];
    });
  }

  const FIRST = { offsetMs: 5_000, lastUpMs: 10_000 };

  it('is stored again only once a minute while the clock drifts', async () => {
    assert.deepEqual(await observeClock([FIRST], 69_000, 5_999), [999, [FIRST]]);
    assert.deepEqual(await observeClock([FIRST], 70_000, 5_999), [999, [{ ...FIRST, lastUpMs: 70_000 }]]);
  });

  it('is stored at once after a step', async () => {
    assert.deepEqual(await observeClock([FIRST], 11_000, 6_000), [
      1_000,
      [FIRST, { offsetMs: 6_000, lastUpMs: 11_000 }],
    ]);
  });

  it('counts for a minute longer than the window of the offline limit', async () => {
    assert.equal((await observeClock([FIRST], OFFLINE_LIMIT_WINDOW_MS + 69_000, 9_000))[0], 4_000);
    assert.equal((await observeClock([FIRST], OFFLINE_LIMIT_WINDOW_MS + 70_000, 9_000))[0], 0);
  });

  it('is skipped if it is damaged', async () => {
    assert.equal((await observeClock([{ lastUpMs: 10_000 }, FIRST], 11_000, 9_000))[0], 4_000);
    assert.equal((await observeClock('damaged', 11_000, 9_000))[0], 0);
  });

  it('stays as it is while the uptime is unknown', async () => {
    assert.deepEqual(await observeClock([FIRST], undefined, 9_000), [0, [FIRST]]);
  });
});
