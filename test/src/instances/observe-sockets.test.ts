// Where an instance runs, by the answers of a simulated luxid and of the noded of each node.

import assert from 'node:assert/strict';
import { withLuxi } from '../../../src/ganeti/luxi.ts';
import type { ObservedInstance } from '../../../src/instances/facts.ts';
import { type ObserveInstancesRequest, observeInstances } from '../../../src/instances/observe.ts';
import { fails } from '../../luxi-cluster/queue.ts';
import type { World } from '../../programs/world.ts';
import { stateOf as nodeStateOf } from '../cluster/rules/small-snapshot.ts';
import { mortal } from '../repair/on-master.ts';
import { beforeListing, H2, H3, membershipOf, refuse, WEB, withInstance } from './on-cluster.ts';

async function observe(
  world: World,
  given: Partial<ObserveInstancesRequest> = {},
): Promise<ObservedInstance> {
  const { env } = mortal(world.root);
  const options = { connectMs: 2_000, requestMs: 5_000 };
  const request = { env, membership: membershipOf(), ...given };
  const done = await withLuxi(env, options, (call) => observeInstances(call, request));
  if (done.kind === 'failed') throw done;
  return done.value.instances.get(WEB.name) ?? assert.fail('web was not observed');
}

async function stateOf(world: World, given: Partial<ObserveInstancesRequest> = {}): Promise<string> {
  return (await observe(world, given)).state.kind;
}

const H3_FENCED = { membership: membershipOf({ [H3]: 'fenced' }) };

withInstance('an instance that is stopped while the nodes are asked is not down', async (luxid, world) => {
  beforeListing(luxid, H3, () =>
    luxid.queue.submit([{ OP_ID: 'OP_INSTANCE_SHUTDOWN', instance_name: WEB.name }]),
  );
  assert.partialDeepStrictEqual((await observe(world)).state, { kind: 'busy', job: 1 });
});

withInstance('a job that only changes tags does not hide that an instance is down', async (luxid, world) => {
  luxid.cluster.instance('web').running = false;
  beforeListing(luxid, H3, () =>
    luxid.queue.submit([{ OP_ID: 'OP_TAGS_SET', kind: 'instance', name: WEB.name, tags: ['production'] }]),
  );
  assert.equal(await stateOf(world), 'down');
});

withInstance(
  'the instance of a silent node is down only if the node is proven dead',
  async (luxid, world) => {
    const h3 = Object.assign(luxid.cluster.node(H3), { unresponsive: true });
    const stateIfH3Is = (state: 'member' | 'lost' | 'fenced') =>
      stateOf(world, { membership: membershipOf({ [H3]: state }) });
    for (const offline of [false, true]) {
      h3.offline = offline;
      const states = [await stateIfH3Is('member'), await stateIfH3Is('lost'), await stateIfH3Is('fenced')];
      assert.deepEqual(states, ['unknown', 'unknown', 'down'], `offline: ${offline}`);
    }
  },
);

withInstance('a power-cycled node is asked also if a short probe would miss it', async (luxid, world) => {
  luxid.cluster.instance('web').running = false;
  const { env } = mortal(world.root);
  const probeTcp = async () => ({ kind: 'failed', code: 'ETIMEDOUT', message: 'timed out' }) as const;
  const { states, ...membership } = membershipOf();
  const cycled = new Map([...states, [H3, nodeStateOf(H3, 'fenced power-cycled')]]);
  const given = {
    env: { ...env, net: { ...env.net, probeTcp } },
    membership: { ...membership, states: cycled },
  };
  assert.equal(await stateOf(world, given), 'down');
});

withInstance('a fenced node that answers again is believed', async (luxid, world) => {
  Object.assign(luxid.cluster.node(H3), { offline: true, runsOffline: true });
  Object.assign(luxid.cluster.instance('web'), { pnode: H2 });
  luxid.cluster.instance('web').processes.set(H3, { status: 'running', hasRuntime: true });
  const reachability = { noReply: new Map(), returned: new Set([H3]) };
  assert.equal(await stateOf(world, H3_FENCED), 'twice');
  assert.equal(await stateOf(world, { ...H3_FENCED, reachability }), 'twice');
});

withInstance('the silent target of a failed migration may run the instance', async (luxid, world) => {
  for (const node of [H2, H3]) luxid.cluster.node(node).unresponsive = true;
  assert.equal(await stateOf(world, H3_FENCED), 'down');
  luxid.queue.script = fails('OP_INSTANCE_MIGRATE', 'OP_INSTANCE_FAILOVER');
  luxid.queue.submit([{ OP_ID: 'OP_INSTANCE_MIGRATE', instance_name: 'web', target_node: 'h2' }]);
  assert.equal(await stateOf(world, H3_FENCED), 'unknown');
  luxid.queue.submit([{ OP_ID: 'OP_INSTANCE_FAILOVER', instance_name: WEB.name }]);
  assert.equal(await stateOf(world, H3_FENCED), 'unknown', 'a failed failover hides the migration');
});

withInstance('a guest does not count as running or down if the hook fails', async (luxid, world) => {
  refuse(luxid, H3, 'hooks_runner');
  assert.equal(await stateOf(world), 'unknown');
  luxid.cluster.instance('web').running = false;
  assert.equal(await stateOf(world), 'unknown');
});

withInstance('no state is known without config.data', async (_, world) => {
  world.remove('/var/lib/ganeti/config.data');
  assert.equal(await stateOf(world), 'unknown');
});

withInstance(
  'a mirror is in sync only if both nodes report it',
  async (luxid, world) => {
    assert.equal((await observe(world)).mirror, 'in-sync');
    refuse(luxid, H2, 'hooks_runner');
    assert.equal((await observe(world)).mirror, 'unknown');
    luxid.cluster.instance('web').isMirrorCut = true;
    assert.equal((await observe(world)).mirror, 'behind');
  },
  { ...WEB, template: 'drbd', snode: H2 },
);
