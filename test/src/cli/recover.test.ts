// Tests `gnt-ha recover` where no scenario can: signs of life that only one node or a guest gives, and an interruption.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { findOfflineNodeBlockingFencing } from '../../../src/cli/setup.ts';
import { USAGE_ERROR } from '../../../src/cli/shared.ts';
import { CIB_FILE } from '../../../src/pacemaker/cib.ts';
import { OBSERVE_ONLY_TAG } from '../../../src/permissions/rules/observe-only.ts';
import { exited } from '../../simulator/pacemaker/crm-tools.ts';
import { parseCluster, parseHostArgument, type SimCluster } from '../../simulator/scenario/cluster.ts';
import { startCluster } from '../../simulator/scenario/scenario.ts';
import { type Call, runOnH2 } from './interactive-command.ts';

const CLUSTER = {
  hosts: 3,
  stonith_enabled: false,
  tags: [OBSERVE_ONLY_TAG, 'ganeti:watcher:autorepair:failover'],
  instances: [{ name: 'web', template: 'sharedfile', primary: 'h3' }],
};

/** h3 has left Corosync half a minute ago. `fail`: how. */
async function afterLoss(fail: (cluster: SimCluster) => void, changes: object = {}): Promise<SimCluster> {
  const cluster = await startCluster(
    parseCluster(JSON.stringify({ ...CLUSTER, ...changes }), 'cluster.json'),
  );
  fail(cluster);
  await cluster.world.runUntil(cluster.world.clock.now() + 30_000);
  return cluster;
}

function powerOff({ world }: SimCluster): void {
  world.powerOff(parseHostArgument(world, 'h3'));
}

function cutOff({ world }: SimCluster): void {
  world.cut([parseHostArgument(world, 'h3')]);
}

/** The fence devices stay in Pacemaker when a cluster is disarmed. */
const WITH_BMC = { fence_devices: true };

/** Replaces the agent of the fence device with one that says "on" after `delayMs`, unless its time runs out. */
function replaceFenceAgent({ world }: SimCluster, agent: string, delayMs = 0): void {
  for (const { disk } of world.hosts) {
    disk.write(CIB_FILE, (disk.read(CIB_FILE).value ?? '').replace('"fence_bmc"', `"${agent}"`));
  }
  world.programs.set(agent, async () => {
    await world.clock.sleep(delayMs);
    return exited(0, '');
  });
}

/** h2 no longer knows h3 as a node of Ganeti. */
function forget({ world }: SimCluster): void {
  parseHostArgument(world, 'h2').disk.write('/var/lib/ganeti/ssconf_node_list', 'h1.lab.test\nh2.lab.test\n');
}

type RecoverCall = Call & { readonly words?: readonly string[] };

function recover(cluster: SimCluster, { words = ['--yes', 'h3'], ...call }: RecoverCall = {}) {
  return runOnH2(cluster, ['recover', ...words], call);
}

function count({ world }: SimCluster, text: string): number {
  return world.lines.filter((line) => line.text.includes(text)).length;
}

async function assertRefused(cluster: SimCluster, why: RegExp, call?: RecoverCall): Promise<void> {
  const { code, text } = await recover(cluster, call);
  assert.match(text, why);
  assert.deepEqual([code, count(cluster, 'confirmed by an administrator')], [1, 0]);
}

describe('gnt-ha recover refuses', () => {
  it('a node that only another node reaches', async () => {
    const cluster = await afterLoss(({ pacemaker }) => pacemaker.killWithCorosync('h3'), { master: 'h2' });
    const { connected } = cluster.world;
    const isCut = (...names: readonly string[]): boolean => names.toSorted().join() === 'h2,h3';
    Object.assign(cluster.world, {
      connected: ((from, to) => !isCut(from.name, to.name) && connected(from, to)) satisfies typeof connected,
    });
    await assertRefused(cluster, /seems to be on:\n {2}seen from h1.lab.test, it answers at [\d.]+\nCut/);
  });

  it('a node whose guest answers on a network of its own', async () => {
    const cluster = await afterLoss(cutOff);
    parseHostArgument(cluster.world, 'h1').addresses.add('web.lab.test');
    await assertRefused(cluster, /its instance web.lab.test answers on the network/);
  });

  it('a silent node whose BMC says "on", also in observe mode, and names the override', async () => {
    const cluster = await afterLoss(cutOff, WITH_BMC);
    await assertRefused(
      cluster,
      /on:\n {2}the fence device bmc says that its power is on\n.*--ignore-fence-device/,
    );
  });

  it('a node that Ganeti has removed, and whose BMC says "on"', async () => {
    const cluster = await afterLoss(cutOff, WITH_BMC);
    forget(cluster);
    await assertRefused(cluster, /h3 seems to be on:\n {2}the fence device bmc says/);
  });

  it('a node that answers, even with --ignore-fence-device', async () => {
    const cluster = await afterLoss(({ pacemaker }) => pacemaker.killWithCorosync('h3'), WITH_BMC);
    await assertRefused(cluster, /seems to be on/, { words: ['--yes', '--ignore-fence-device', 'h3'] });
  });

  it('a node whose guest answers, although another instance is ignored', async () => {
    const instances = ['web', 'db'].map((name) => ({ ...CLUSTER.instances[0], name }));
    const cluster = await afterLoss(powerOff, { instances });
    parseHostArgument(cluster.world, 'h1').addresses.add('web.lab.test').add('db.lab.test');
    const why = /on:\n {2}its instance db.lab.test answers on the network\n.*--ignore-instance INSTANCE/;
    await assertRefused(cluster, why, { words: ['--yes', '--ignore-instance', 'web', 'h3'] });
  });

  it('a node that has booted while the person thought about the question', async () => {
    const cluster = await afterLoss(powerOff);
    const confirm = (): boolean => {
      cluster.world.powerOn(parseHostArgument(cluster.world, 'h3'));
      return true;
    };
    await assertRefused(cluster, /seems to be on/, { words: ['h3'], confirm });
  });

  it('a node that Ganeti has removed, and that has joined while the person thought', async () => {
    const cluster = await afterLoss(powerOff);
    forget(cluster);
    const confirm = (): boolean => {
      cluster.world.powerOn(parseHostArgument(cluster.world, 'h3'));
      return true;
    };
    await assertRefused(cluster, /h3 is up/, { words: ['h3'], confirm, answerMs: 60_000 });
  });

  it('a node that the offline limit would keep online, and names the command that lifts it', async () => {
    const cluster = await afterLoss(powerOff, { tags: [...CLUSTER.tags, 'ocf:node-offline:max:0'] });
    await assertRefused(cluster, /gnt-ha recover --ignore-limit h3.lab.test/);
  });

  it('while repairs are switched off', async () => {
    const cluster = await afterLoss(powerOff, { tags: [...CLUSTER.tags, 'ocf:repair:off'] });
    await assertRefused(cluster, /gnt-ha setup --set repairs.enabled=true/);
  });

  it('a master that no other node could replace', async () => {
    const cluster = await afterLoss(powerOff, { master: 'h3', candidates: ['h3'], candidate_pool_size: 1 });
    await assertRefused(cluster, /No other node can take the master role/);
  });
});

describe('gnt-ha recover', () => {
  it('passes a BMC that is wrong only with --ignore-fence-device, which also reaches the master', async () => {
    const cluster = await afterLoss(powerOff, WITH_BMC);
    replaceFenceAgent(cluster, 'fence_ipmilan');
    await assertRefused(cluster, /says that its power is on/);

    const { code } = await recover(cluster, { words: ['--ignore-fence-device', 'h3'], confirm: () => true });
    assert.deepEqual([code, count(cluster, 'confirmed by an administrator')], [0, 1]);
  });

  it('does not take the live outlet of a power strip for a sign of life', async () => {
    const cluster = await afterLoss(powerOff, WITH_BMC);
    replaceFenceAgent(cluster, 'fence_apc_snmp');
    const { code, text } = await recover(cluster);
    assert.match(text, /Not checked: Pacemaker has no fence device that could say whether h3 is on/);
    assert.equal(code, 0);
  });

  it('waits ten seconds for a BMC that hangs, and says that it was not checked', async () => {
    const cluster = await afterLoss(powerOff, { ...WITH_BMC, master: 'h2' });
    replaceFenceAgent(cluster, 'fence_ipmilan', 600_000);
    const beganMs = cluster.world.clock.now();
    const { code, text } = await recover(cluster, { words: ['--dry-run', 'h3'] });
    assert.match(text, /Not checked: the fence device bmc did not say whether h3 is on/);
    assert.equal(code, 0);
    assert.ok(cluster.world.clock.now() - beganMs < 20_000);
  });

  it('changes nothing with --dry-run', async () => {
    const cluster = await afterLoss(powerOff);
    const { code, text } = await recover(cluster, { words: ['--dry-run', 'h3'] });
    assert.match(text, /h3.lab.test can be recovered/);
    assert.deepEqual([code, count(cluster, 'confirmed by an administrator')], [0, 0]);
  });

  it('goes on if the instances are ignored whose names lead to another machine', async () => {
    const instances = ['web', 'db'].map((name) => ({ ...CLUSTER.instances[0], name }));
    const cluster = await afterLoss(powerOff, { instances });
    parseHostArgument(cluster.world, 'h1').addresses.add('web.lab.test').add('db.lab.test');
    const words = ['--ignore-instance', 'web', '--ignore-instance', 'db', 'h3'];
    const { code, text } = await recover(cluster, { words, confirm: () => true });
    assert.deepEqual([code, count(cluster, 'submitted: INSTANCE_SET_PARAMS')], [0, 2], text);
  });

  it('does not accept the name of an instance that does not exist', async () => {
    const { code, text } = await recover(await afterLoss(powerOff), {
      words: ['--ignore-instance', 'wbe', 'h3'],
    });
    assert.deepEqual(
      [code, text],
      [USAGE_ERROR, 'The instance name "wbe" is unknown or ambiguous. Nothing was changed.\n'],
    );
  });

  it('takes the word for a node that Ganeti has removed, but not while that node is a member', async () => {
    await assertRefused(await afterLoss(forget), /h3 is up/);
    const cluster = await afterLoss(powerOff);
    forget(cluster);
    const { code, text } = await recover(cluster);
    assert.deepEqual([code, text], [0, 'h3 now counts as fenced.\n']);
  });

  it('does not call it a success on a node that cannot see the instances', async () => {
    const cluster = await afterLoss(powerOff, { candidates: ['h1', 'h3'], not_master_capable: ['h2'] });
    const { code, text } = await recover(cluster);
    assert.match(
      text,
      /h3.lab.test is offline in Ganeti.\nTo see the instances come back, run on h1.lab.test/,
    );
    assert.equal(code, 1);
  });

  it('can be killed at any moment, and the same command then starts the guest once', async () => {
    const confirmations = new Set<number>();
    for (let dieAtStep = 5; ; dieAtStep += 6) {
      const cluster = await afterLoss(powerOff, { master: 'h3' });
      const first = await recover(cluster, { dieAtStep });
      if (first.code !== undefined || first.text.includes('is the master now')) break;
      confirmations.add(count(cluster, 'confirmed by an administrator'));
      const { code, text } = await recover(cluster);
      assert.deepEqual([code, count(cluster, 'submitted: INSTANCE_SET_PARAMS')], [0, 1], text);
      if (confirmations.has(1)) break;
    }
    assert.deepEqual([...confirmations], [0, 1], 'it was killed before and after the confirmation');
  });
});

it('setup does not arm the cluster while a node answers that a person has confirmed as off', async () => {
  const cluster = await afterLoss(({ world }) => world.cut([parseHostArgument(world, 'h3')]), {
    instances: [],
  });
  const { world, pacemaker } = cluster;
  const findObstacle = async (): Promise<string | undefined> => {
    let found: string | undefined = 'no result';
    const nodes = ['h1.lab.test', 'h2.lab.test', 'h3.lab.test'];
    world.start(parseHostArgument(world, 'h1'), {
      vars: {},
      timeoutMs: 10_000,
      run: async (env) => {
        found = await findOfflineNodeBlockingFencing(env, nodes, ['h3.lab.test']);
      },
    });
    await world.runUntil(world.clock.now() + 10_000);
    return found;
  };
  await recover(cluster);
  assert.equal(await findObstacle(), undefined);
  pacemaker.killWithCorosync('h3');
  world.heal([parseHostArgument(world, 'h3')]);
  assert.match((await findObstacle()) ?? '', /may at once cut the power of h3/);
});
