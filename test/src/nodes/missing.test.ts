// When the watch over missing nodes has one fenced or power-cycled, and what it remembers between its passes.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { observeCluster } from '../../../src/cluster/observe.ts';
import type { Env } from '../../../src/env/env.ts';
import { NODE_MISSING_SINCE_FILE } from '../../../src/env/paths.ts';
import { readSsconf } from '../../../src/ganeti/ssconf.ts';
import { probeAndFenceMissingNodes } from '../../../src/nodes/missing.ts';
import { CIB_FILE } from '../../../src/pacemaker/cib.ts';
import {
  formatPowerCyclePropertyName,
  readBootIdsBeforePowerCycle,
} from '../../../src/pacemaker/power-cycles.ts';
import { setProperty } from '../../../src/permissions/records.ts';
import { Reason } from '../../../src/problems/codes.ts';
import { openEventLog } from '../../../src/state/event-log.ts';
import { FENCING_REHEARSAL_TAG, MAINTENANCE_TAG } from '../../../src/state/maintenance-tags.ts';
import { type IdleCluster, idleCluster } from '../idle-cluster.ts';

type Description = Parameters<typeof idleCluster>[0];

const FAILOVER = ['ocf:node-offline:on-shutdown:failover', 'ocf:node-offline:shutdown-timeout:60'];
const POWER_CYCLE = ['ocf:node-offline:use-powercycle', 'ocf:node-offline:return-wait:40'];
const CONFIG_FILE = '/var/lib/ganeti/config.data';
const H3 = 'h3.lab.test';

const guestOn = (primary: string) => ({ name: `web-${primary}`, template: 'sharedfile', primary }) as const;

interface WatchOptions {
  readonly host?: string;
  /** Returns the parts of the environment to replace. */
  readonly faults?: (env: Env) => Partial<Env>;
  /** What happens between the first decision of the pass and its second snapshot. */
  readonly meanwhile?: readonly string[];
}

/** Lets some seconds pass, and runs one pass. `orders` lists its requests to cut or to confirm power. */
async function watch(
  cluster: IdleCluster,
  seconds: number,
  { host = 'h1', faults, meanwhile }: WatchOptions = {},
) {
  await cluster.pass(seconds);
  let snapshots = 0;
  const warnings: string[] = [];
  const result = await cluster.on(host, async (real) => {
    const env: Env = {
      ...real,
      log: (level, text) => void warnings.push(`${level}: ${text}`),
      ...faults?.(real),
    };
    const ssconf = readSsconf(env.files).value ?? assert.fail('no ssconf');
    const observe = async () => {
      snapshots++;
      if (snapshots === 2 && meanwhile !== undefined) {
        cluster.command(...meanwhile);
        await env.clock.sleep(50_000);
      }
      return await observeCluster(real, {
        ganetiNodes: ssconf.nodeList,
        notifiedFenced: [],
        simulatedUnproven: false,
        remember: true,
      });
    };
    return await probeAndFenceMissingNodes(
      { env, ssconf, me: `${host}.lab.test`, trigger: 'monitor', observe },
      await observe(),
    );
  });

  const orders = [
    ...(cluster
      .effects('run', 'noded')
      .join('\n')
      .match(/--(fence|confirm) \S+|node_powercycle/g) ?? []),
  ];
  const text = result.reasons.map((reason) => reason.text).join(' ');
  return { ...result, text, orders, snapshots, log: warnings.join('\n') };
}

/** Returns a cluster in which these commands have taken effect, and h1 has begun to watch. */
async function watching(description: Description, ...commands: string[]): Promise<IdleCluster> {
  const cluster = await idleCluster({ instances: [guestOn('h3')], ...description });
  await watch(cluster, 0);
  cluster.command(...commands);
  await watch(cluster, 15);
  return cluster;
}

const shutDown = (description: Description = {}) =>
  watching({ tags: FAILOVER, ...description }, 'shutdown h3');
const lost = (description: Description = {}) =>
  watching({ tags: POWER_CYCLE, stonith_enabled: false, ...description }, 'break-cluster h3');

const listEvents = (cluster: IdleCluster) =>
  cluster.on('h1', (env) =>
    openEventLog(env, 'test')
      .entries()
      .map(({ event }) => event)
      .filter((event) => event !== 'problem'),
  );
const listCycled = (cluster: IdleCluster) =>
  cluster.on('h1', (env) => [...readBootIdsBeforePowerCycle(env).keys()]);

/** Returns the fault that the program is not found. */
function without(program: string): WatchOptions {
  return {
    faults: (env) => ({
      run: async (command) =>
        command.program === program ? { kind: 'not-found', program } : await env.run(command),
    }),
  };
}

describe('the watch over missing nodes', () => {
  it('runs and writes nothing while all nodes are members', async () => {
    const faults = ({ files }: Env) => ({
      run: () => assert.fail('run'),
      files: { ...files, write: () => assert.fail('write'), remove: () => assert.fail('remove') },
    });
    const { reasons, needsRecheck } = await watch(await idleCluster({ tags: FAILOVER }), 0, { faults });
    assert.deepEqual([reasons, needsRecheck], [[], false]);
  });

  it('is left to the master', async () => {
    const { reasons, needsRecheck } = await watch(await shutDown(), 0, { host: 'h2' });
    assert.deepEqual([reasons, needsRecheck], [[], false]);
  });

  it('forgets a node that has rejoined', async () => {
    const cluster = await shutDown();
    cluster.command('power-on h3');
    await watch(cluster, 60);
    assert.equal(cluster.host('h1').disk.stat(NODE_MISSING_SINCE_FILE).kind, 'missing');
  });

  it('has a separate delay for each node', async () => {
    const cluster = await shutDown({ hosts: 5, instances: [guestOn('h2'), guestOn('h3')] });
    cluster.command('shutdown h2');
    await watch(cluster, 40);
    assert.deepEqual((await watch(cluster, 25)).orders, ['--fence h3']);
    assert.deepEqual((await watch(cluster, 40)).orders, ['--fence h2']);
  });

  it('starts again if its file is damaged', async () => {
    const cluster = await shutDown();
    cluster.host('h1').disk.put(NODE_MISSING_SINCE_FILE, '{"nodes": 1}');
    assert.match((await watch(cluster, 60)).text, /is fenced after a minute/);
  });
});

describe('a node that was shut down', () => {
  it('is only reported during its delay', async () => {
    const { orders, reasons, needsRecheck, snapshots } = await watch(await shutDown(), 30);
    assert.deepEqual([orders, needsRecheck, snapshots], [[], true, 1]);
    assert.deepEqual(
      reasons.map(({ code, node }) => [code, node]),
      [[Reason.nodeNotReturned, H3]],
    );
  });

  it('is fenced after its delay, with a new snapshot before and after that', async () => {
    const cluster = await shutDown();
    const { orders, snapshots } = await watch(cluster, 60);
    assert.deepEqual([orders, snapshots], [['--fence h3'], 3]);
    assert.deepEqual(await listEvents(cluster), ['fencing-requested']);
  });

  it('is not fenced if it rejoins while its fence device is asked', async () => {
    const { orders, reasons } = await watch(await shutDown(), 60, { meanwhile: ['power-on h3'] });
    assert.deepEqual([orders, reasons], [[], []]);
  });

  it('keeps its delay if Pacemaker misses only the second snapshot', async () => {
    const cluster = await shutDown();
    assert.deepEqual((await watch(cluster, 60, { meanwhile: ['hang-pacemaker h1'] })).orders, []);
    cluster.command('wake-pacemaker h1');
    assert.deepEqual((await watch(cluster, 0)).orders, ['--fence h3']);
  });

  it('is not fenced while it answers, even if its fence device says that it is off', async () => {
    const cluster = await watching({ tags: FAILOVER }, 'stop-cluster h3', 'fencing-lies h3');
    const { orders, text } = await watch(cluster, 60);
    assert.deepEqual(orders, []);
    assert.match(text, /it answers/);
  });

  for (const tag of [MAINTENANCE_TAG, FENCING_REHEARSAL_TAG, 'rack:b']) {
    const isFenced = tag === 'rack:b';
    it(`is ${isFenced ? 'fenced' : 'not fenced'} with the tag ${tag}`, async () => {
      const { orders } = await watch(await shutDown({ node_tags: { h3: ['room:a', tag] } }), 60);
      assert.deepEqual(orders, isFenced ? ['--fence h3'] : []);
    });
  }

  it('is watched after it was marked offline only if it is known to have instances', async () => {
    assert.equal((await watch(await shutDown({ offline: ['h3'], instances: [] }), 0)).needsRecheck, false);

    const cluster = await shutDown({ offline: ['h3'] });
    assert.equal((await watch(cluster, 0)).needsRecheck, true);
    cluster.host('h1').disk.remove(CONFIG_FILE);
    assert.equal((await watch(cluster, 0)).needsRecheck, false);
  });

  it('is not fenced if the request cannot be counted', async () => {
    const cluster = await shutDown();
    cluster.command('run-full h1');
    assert.deepEqual((await watch(cluster, 60)).orders, []);
  });

  it('gets a new delay after three minutes in which nobody has watched it', async () => {
    const cluster = await shutDown();
    assert.deepEqual((await watch(cluster, 181)).orders, []);
    assert.deepEqual((await watch(cluster, 170)).orders, ['--fence h3']);
  });

  it('gets a new delay after a pass in which Pacemaker did not answer', async () => {
    const cluster = await shutDown();
    cluster.command('hang-pacemaker h1');
    assert.equal((await watch(cluster, 60)).needsRecheck, false);
    cluster.command('wake-pacemaker h1');
    assert.deepEqual((await watch(cluster, 0)).orders, []);
  });

  it('stays reported between two questions to a fence device that fails', async () => {
    const cluster = await shutDown();
    cluster.command('fencing-fails h3');
    for (const seconds of [60, 10]) {
      const { reasons } = await watch(cluster, seconds);
      assert.deepEqual(
        reasons.map(({ code }) => code),
        [Reason.missingNodeNotProvenOff],
      );
    }
  });
});

describe('a node that was fenced before this host began to observe', () => {
  it('is fenced again, and has one entry in the file', async () => {
    const cluster = await idleCluster({ instances: [guestOn('h3')] });
    cluster.command('power-off h3');
    await cluster.pass(30);
    cluster.command('fencing-fails h3');
    await watch(cluster, 0);
    await watch(cluster, 10);
    assert.equal(
      JSON.parse(cluster.host('h1').disk.read(NODE_MISSING_SINCE_FILE).value ?? '').nodes.length,
      1,
    );

    cluster.command('fencing-works h3');
    assert.deepEqual((await watch(cluster, 60)).orders, ['--fence h3']);
  });
});

describe('a lost node whose noded answers', () => {
  it('is power-cycled after its delay, and confirmed as off after its reboot', async () => {
    const cluster = await lost();
    assert.deepEqual((await watch(cluster, 20)).orders, []);
    assert.deepEqual((await watch(cluster, 20)).orders, ['node_powercycle']);
    assert.deepEqual((await watch(cluster, 90)).orders, []);
    assert.deepEqual((await watch(cluster, 30)).orders, ['--confirm h3']);
    assert.deepEqual(await listEvents(cluster), ['powercycle-requested', 'powercycle-proven']);
  });

  it('is not power-cycled without the tag, or if it is marked offline', async () => {
    for (const description of [{ tags: [] }, { offline: ['h3'] }]) {
      const { orders, reasons } = await watch(await lost(description), 170);
      assert.deepEqual([orders, reasons], [[], []]);
    }
  });

  it('is not power-cycled if it rejoins at the last moment, while another node is still missing', async () => {
    const cluster = await watching(
      { hosts: 5, tags: POWER_CYCLE, stonith_enabled: false },
      'kill-cluster h3',
      'power-off h4',
    );
    const { orders, snapshots } = await watch(cluster, 40, { meanwhile: ['start-cluster h3'] });
    assert.deepEqual([orders, snapshots], [[], 2]);
  });

  it('is not confirmed as off if the second snapshot no longer shows it as lost', async () => {
    const cluster = await lost();
    await watch(cluster, 40);
    await watch(cluster, 90);
    const { orders, snapshots } = await watch(cluster, 30, { meanwhile: ['hang-pacemaker h1'] });
    assert.deepEqual([orders, snapshots], [[], 2]);
  });

  it('is not asked again too early because Pacemaker was silent for a pass', async () => {
    const cluster = await lost();
    cluster.command('ignore-powercycle h3');
    await watch(cluster, 40);
    cluster.command('hang-pacemaker h1');
    await watch(cluster, 0);
    cluster.command('wake-pacemaker h1');
    assert.match((await watch(cluster, 0)).text, /has not rebooted yet/);
  });

  it('keeps its requests while its state is unknown and another node is missing', async () => {
    const cluster = await lost({ hosts: 5 });
    cluster.command('ignore-powercycle h3', 'power-off h4');
    await watch(cluster, 40);
    cluster.command('maintenance h3');
    await watch(cluster, 5);
    cluster.command('unmaintenance h3');
    assert.match((await watch(cluster, 5)).text, /has not rebooted yet/);
  });

  it('is asked three times if it does not reboot', async () => {
    const cluster = await lost();
    cluster.command('ignore-powercycle h3');
    for (let pass = 0; pass < 8; pass++) await watch(cluster, 100);
    assert.deepEqual(await listEvents(cluster), Array(3).fill('powercycle-requested'));
  });

  it('is not power-cycled if Pacemaker does not take its boot ID', async () => {
    const { orders, log } = await watch(await lost(), 40, without('crm_attribute'));
    assert.deepEqual(orders, []);
    assert.match(log, /warning: .*crm_attribute/);
  });

  it('is not power-cycled if its boot ID does not reach the CIB file', async () => {
    const cluster = await lost();
    const faults = ({ files }: Env): Partial<Env> => {
      const cib = files.read(CIB_FILE);
      return { files: { ...files, read: (path) => (path === CIB_FILE ? cib : files.read(path)) } };
    };
    const { orders, log } = await watch(cluster, 40, { faults });
    assert.deepEqual(orders, []);
    assert.match(log, /Pacemaker does not write/);
    // The signal makes Pacemaker write its file again after a full disk.
    assert.equal(cluster.effects('run').filter((line) => line.includes('-PIPE')).length, 1);
  });

  it('is not power-cycled without the configuration of Ganeti', async () => {
    const cluster = await lost();
    cluster.host('h1').disk.remove(CONFIG_FILE);
    assert.deepEqual((await watch(cluster, 40)).orders, []);
  });

  it('is not probed without an address, because the probe would reach this host', async () => {
    const cluster = await lost();
    const { disk } = cluster.host('h1');
    const file = '/var/lib/ganeti/ssconf_node_primary_ips';
    disk.put(file, (disk.read(file).value ?? '').replace(/^h3.*\n?/m, ''));
    const faults = ({ net }: Env) => ({ net: { ...net, probeTcp: () => assert.fail('probed') } });
    assert.deepEqual((await watch(cluster, 40, { faults })).orders, []);
  });

  it('is no longer called or reported once it is off', async () => {
    const cluster = await lost();
    cluster.command('power-off h3');
    assert.deepEqual((await watch(cluster, 40)).reasons, []);
    assert.deepEqual(cluster.effects('noded'), []);
  });
});

describe('the record of a power cycle', () => {
  async function record(cluster: IdleCluster, ...nodes: string[]): Promise<void> {
    for (const node of nodes) {
      await cluster.on('h1', (env) => setProperty(env, formatPowerCyclePropertyName(node), 'boot', 5_000));
    }
  }

  it('is removed for a member and for a removed node, but not for a lost one', async () => {
    const cluster = await lost();
    await record(cluster, 'h2.lab.test', H3, 'removed');
    await watch(cluster, 1);
    assert.deepEqual(await listCycled(cluster), [H3]);
  });

  it('is removed only by the master, which then checks again', async () => {
    const cluster = await idleCluster();
    await record(cluster, H3);
    assert.equal((await watch(cluster, 1, { host: 'h2' })).needsRecheck, false);
    assert.equal((await watch(cluster, 1)).needsRecheck, true);
  });
});
