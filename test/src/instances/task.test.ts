// The daemon's rounds over all nodes, on a clock that the test sets.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { setImmediate as settle } from 'node:timers/promises';
import { TaskRunner } from '../../../src/daemon/task-runner.ts';
import type { Env } from '../../../src/env/env.ts';
import { readInstancePlacementConfig } from '../../../src/ganeti/guest-config.ts';
import { askNodeForGuestsAndMirrors } from '../../../src/instances/ask-nodes.ts';
import { InstancePollTask } from '../../../src/instances/task.ts';
import { isAnswering, makeCluster } from '../../luxi-cluster/cluster.ts';
import { formatConfigData } from '../../luxi-cluster/config-data.ts';
import type { ClusterDescription } from '../../luxi-cluster/description.ts';
import { answerOnNode } from '../../luxi-cluster/noded.ts';
import { DATA } from '../ganeti/machine.ts';
import { scopedMachine } from '../ganeti/on-machine.ts';

const CLUSTER: ClusterDescription = {
  hypervisor: 'kvm',
  nodes: [{ name: 'h1' }, { name: 'h2' }, { name: 'h3', offline: true }],
  instances: [{ name: 'web', template: 'drbd', pnode: 'h1', snode: 'h2' }],
};

const RING_FILE = '/var/lib/corosync/ringid_1';

/** The nodes answer at once, without a socket. Their names are their addresses. Calls of `hanging` nodes never end. */
function makeMaster(description: ClusterDescription) {
  const machine = scopedMachine();
  const cluster = makeCluster(description);
  const state = { nowMs: 0, hanging: new Set<string>(), dead: new Set<string>(), calls: [] as string[] };
  /** Each may change the cluster before a call, or give another answer. */
  const meddlers: ((call: string) => unknown)[] = [];
  machine.put(`${DATA}/config.data`, formatConfigData(cluster, String));
  for (const path of [`${DATA}/server.pem`, RING_FILE]) machine.put(path, 'first');
  const httpsPost: Env['net']['httpsPost'] = async ({ host, path, body }) => {
    const call = `${host}/${/(?:take|report)-(fingerprint|mirrors)/.exec(body)?.[1] ?? path.slice(1)}`;
    state.calls.push(call);
    if (state.hanging.has(host)) await new Promise(() => {});
    const node = cluster.node(host);
    if (!isAnswering(node) || state.dead.has(host)) {
      return { kind: 'failed', code: 'ETIMEDOUT', message: 'timed out' };
    }
    const answer = meddlers[0]?.(call) ?? answerOnNode(cluster, node, path.slice(1), JSON.parse(body));
    return { kind: 'ok', value: { status: 200, body: JSON.stringify(answer) } };
  };
  const { clock, net } = machine.env;
  const env = {
    ...machine.env,
    clock: { ...clock, monotonic: () => state.nowMs },
    net: { ...net, httpsPost },
  };
  return Object.assign(state, { machine, cluster, env, meddlers });
}

/** Returns a watch after a pass and its first round. `tick` lets seconds pass, and returns the calls of that time. */
async function watching(description = CLUSTER) {
  const master = makeMaster(description);
  const { env } = master;
  const read = readInstancePlacementConfig(env);
  assert.ok(read.kind === 'ok');
  const config = read.value;
  const access = { env, config };
  const asked = [...config.nodes].map(
    async ([name, node]) => [name, await askNodeForGuestsAndMirrors(access, node, 'inspect')] as const,
  );
  const watch = new InstancePollTask(env);
  const runner = new TaskRunner(env, [watch]);
  watch.follow({
    kind: 'ok',
    value: { instancesSnapshot: { access, answers: new Map(await Promise.all(asked)) } },
  });
  const tick = async (seconds: number): Promise<readonly string[]> => {
    for (let second = 0; second < seconds; second++) {
      master.nowMs += 1_000;
      runner.startDue();
      await settle();
    }
    return master.calls.splice(0);
  };
  await tick(1);
  return { ...master, watch, tick, access, h1: config.nodes.get('h1') ?? assert.fail() };
}

/** Returns a watch after the rounds that confirm the fingerprints. */
async function watchingQuietly(description = CLUSTER) {
  const watched = await watching(description);
  await watched.tick(16);
  return watched;
}

const QUIET_ROUND = ['h1/fingerprint', 'h2/fingerprint', 'h3/instance_list'];

const ROUND = ['h1/instance_list', 'h2/instance_list', 'h3/instance_list', 'h1/mirrors', 'h2/mirrors'];

describe('the watch over the instances', () => {
  it('makes one connection to each node in 10 s while nothing changes, also to the offline one', async () => {
    const { tick } = await watchingQuietly();
    for (let round = 0; round < 3; round++) assert.deepEqual(await tick(10), QUIET_ROUND);
  });

  it('starts no program on a node without mirrors', async () => {
    const instances = [{ name: 'web', template: 'sharedfile', pnode: 'h1' }] as const;
    const { tick } = await watchingQuietly({ ...CLUSTER, instances });
    assert.deepEqual(await tick(10), ROUND.slice(0, 3));
  });

  it('asks for guests and mirrors in each round if the hook does not know the hypervisor', async () => {
    const { tick } = await watchingQuietly({ ...CLUSTER, hypervisor: 'fake' });
    assert.deepEqual(await tick(10), ROUND);
  });

  for (const [title, answer] of [
    ['is missing', [true, []]],
    ['fails', [true, [['maintd-guests-post.d/ganeti-ha', 1, 'killed']]]],
    ['is not complete', [true, [['maintd-guests-post.d/ganeti-ha', 2, 'web 7 kvm']]]],
  ] as const) {
    it(`misses no change on a node whose fingerprint ${title}, and does not call that node silent`, async () => {
      const { tick, watch, cluster, meddlers } = await watching();
      meddlers.push((call) => (call.endsWith('/fingerprint') ? answer : undefined));
      await tick(30);
      assert.deepEqual([watch.changes, [...watch.noReply.keys()]], [0, ['h3']]);
      cluster.instance('web').isMirrorCut = true;
      await tick(10);
      assert.ok(watch.changes > 0);
    });
  }

  it('notices a cut mirror that was connected just while noded was asked', async () => {
    const { tick, watch, cluster, meddlers } = await watchingQuietly();
    const web = cluster.instance('web');
    web.isMirrorCut = true;
    meddlers.push((call) => {
      if (call.endsWith('/mirrors')) web.isMirrorCut = false;
    });
    await tick(8);
    assert.equal(watch.changes, 0);
    meddlers.pop();
    web.isMirrorCut = true;
    await tick(8);
    assert.ok(watch.changes > 0);
  });

  it('notices the end of a fault that only a pass has seen', async () => {
    const { tick, watch, cluster, access, h1 } = await watchingQuietly();
    cluster.instance('web').isMirrorCut = true;
    const answers = new Map([['h1', await askNodeForGuestsAndMirrors(access, h1, 'inspect')]]);
    watch.follow({ kind: 'ok', value: { instancesSnapshot: { access, answers } } });
    cluster.instance('web').isMirrorCut = false;
    await tick(10);
    assert.equal(watch.changes, 1);
  });

  it('asks again for mirrors that noded could not describe', async () => {
    const { tick, watch, meddlers } = await watching();
    meddlers.push((call) => (call.endsWith('/mirrors') ? [false, 'no answer'] : undefined));
    await tick(30);
    const { changes } = watch;
    meddlers.pop();
    await tick(10);
    assert.ok(watch.changes > changes);
  });

  it('waits only once for a node that has died', async () => {
    const { tick, watch, dead } = await watchingQuietly();
    dead.add('h1');
    assert.deepEqual(await tick(10), QUIET_ROUND);
    assert.deepEqual([watch.changes, watch.noReply.has('h1')], [1, true]);
  });

  it('notices a noded that answers only with errors', async () => {
    const { tick, watch, meddlers } = await watchingQuietly();
    meddlers.push((call) => (call.startsWith('h1/') ? [false, 'broken'] : undefined));
    await tick(10);
    assert.deepEqual([watch.changes, watch.noReply.has('h1')], [1, true]);
  });

  it('asks for guests and mirrors at once after a change of the membership', async () => {
    const { tick, machine } = await watchingQuietly();
    assert.deepEqual(await tick(1), []);
    machine.put(RING_FILE, 'second');
    assert.deepEqual(await tick(1), ROUND);
    assert.deepEqual(await tick(1), []);
  });

  it('starts no pass while the nodes answer as they did in the last one', async () => {
    const { tick, watch } = await watching();
    await tick(30);
    assert.equal(watch.changes, 0);
  });

  it('notices a guest that has died, once', async () => {
    const { tick, watch, cluster } = await watchingQuietly();
    cluster.instance('web').running = false;
    await tick(10);
    const { changes } = watch;
    await tick(20);
    assert.deepEqual([changes > 0, watch.changes], [true, changes]);
  });

  it('notices a mirror that has lost its connection', async () => {
    const { tick, watch, cluster } = await watchingQuietly();
    cluster.instance('web').isMirrorCut = true;
    await tick(10);
    assert.ok(watch.changes > 0);
  });

  it('notices an offline node that answers again, and when it is silent again', async () => {
    const { tick, watch, cluster } = await watching();
    const known = () => [watch.changes, [...watch.noReply.keys()], [...watch.returned]];
    assert.deepEqual(known(), [0, ['h3'], []]);
    cluster.node('h3').runsOffline = true;
    await tick(10);
    assert.deepEqual(known(), [1, [], ['h3']]);
    cluster.node('h3').runsOffline = false;
    await tick(10);
    assert.deepEqual(known(), [2, ['h3'], []]);
  });

  it('goes on with the other nodes while one hangs, and piles up no calls there', async () => {
    const { tick, hanging } = await watching();
    hanging.add('h1');
    const calls = await tick(30);
    const count = (node: string) => calls.filter((call) => call === `${node}/fingerprint`).length;
    assert.deepEqual([count('h1'), count('h2')], [1, 3]);
  });
});
