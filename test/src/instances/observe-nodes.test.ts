// Tests which nodes a snapshot of the instances asks, and what it concludes from their silence.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { MAX_FENCING_TO_OFFLINE_MS } from '../../../src/cluster/rules/dead.ts';
import { EMPTY_LIST } from '../../../src/drbd/rules/list.ts';
import type { NodeGuestsReport } from '../../../src/instances/facts.ts';
import {
  observeInstances,
  type PacemakerMembership,
  toPacemakerMembership,
} from '../../../src/instances/observe.ts';
import type { NodeReachability } from '../../../src/instances/task.ts';
import { OBSERVE_ONLY_TAG } from '../../../src/permissions/rules/observe-only.ts';
import { writeShunEntries } from '../../../src/state/shunned-nodes.ts';
import { clusterOf, type StateText } from '../cluster/rules/small-snapshot.ts';
import {
  BYSTANDER,
  FENCED,
  LOST,
  MIRRORED,
  membershipWith,
  opcode,
  type ScriptedCluster,
  SHARED,
  scriptedCluster,
  submittedBy,
} from './scripted-cluster.ts';

const NO_PACEMAKER = toPacemakerMembership(undefined, []);
const EVIDENCE_LOST = 'ocf:node-offline:evidence:lost';
const POLLED: NodeReachability = { noReply: new Map(), returned: new Set() };
const SILENT = { kind: 'no-reply', message: 'instance_list: no luck' } as const;
const OLD_PROOF = 'lost fencing-not-observed';
const LEFT = 'left clean-stop';

async function askH3(
  cluster: ScriptedCluster,
  given: StateText | PacemakerMembership,
  reachability?: NodeReachability,
): Promise<NodeGuestsReport> {
  const membership = typeof given === 'string' ? membershipWith({ h3: given }) : given;
  const { answers } = await cluster.observe({ membership, reachability });
  return answers.get('h3') ?? assert.fail('h3 has no answer');
}

it('only fencing proves a death if Pacemaker may fence, or in observe mode', () => {
  const unfenced = clusterOf([], { stonithEnabled: false });
  const cases = [
    [clusterOf([]), [], true],
    [clusterOf([], 'silent'), [], true],
    [unfenced, [OBSERVE_ONLY_TAG], true],
    [unfenced, [], false],
    [clusterOf([]), [EVIDENCE_LOST], false],
    [undefined, [OBSERVE_ONLY_TAG], false],
  ] as const;
  for (const [index, [cluster, tags, expected]] of cases.entries()) {
    assert.equal(toPacemakerMembership(cluster, tags).needsFencingProof, expected, `case ${index}`);
  }
});

it('without instances the nodes are asked only on request', async () => {
  const cluster = await scriptedCluster({ instances: [] });
  assert.equal((await cluster.observe()).answers.size, 0);
  assert.equal((await cluster.observe({ needsAnswers: true })).answers.size, 3);
});

it('without config.data no node counts as dead, and the DRBD records are still read', async () => {
  const cluster = await scriptedCluster();
  cluster.hideConfig();
  cluster.addJob(opcode('INSTANCE_MIGRATE'), 'error');
  cluster.addJob(opcode('INSTANCE_MIGRATE', { instance_name: 'db' }), 'running');

  const { access, answers, instances, list } = await cluster.observe({
    membership: membershipWith({ h3: FENCED }),
  });
  assert.deepEqual(
    [access, answers.get('h3')?.kind, instances.get('web')?.state.kind],
    [undefined, 'no-reply', 'unknown'],
  );
  assert.notEqual(list, EMPTY_LIST);
});

it('the DRBD records are read if DRBD is enabled or in use, but not without Pacemaker', async () => {
  for (const instance of [SHARED, MIRRORED]) {
    const cluster = await scriptedCluster({ instances: [BYSTANDER, instance] });
    cluster.setConfigField('enabled_disk_templates', ['sharedfile']);
    assert.equal((await cluster.observe()).list === EMPTY_LIST, instance === SHARED);

    cluster.setConfigField('enabled_disk_templates', ['drbd']);
    assert.notEqual((await cluster.observe()).list, EMPTY_LIST);
    assert.equal((await cluster.observe({ membership: NO_PACEMAKER })).list, EMPTY_LIST);
  }
});

it('the waiting time is that for the membership plus that for the nodes', async () => {
  const cluster = await scriptedCluster();
  const { waitedMs } = await cluster.run(async (env, call) => {
    await env.clock.sleep(1_000);
    cluster.before.set('h3 instance_list', () => env.clock.sleep(2_000));
    return await observeInstances(call, {
      env,
      membership: env.clock.sleep(1_000).then(() => membershipWith()),
    });
  });
  assert.equal(Math.round(waitedMs / 1_000), 3);
});

it('a fenced node is dead only if it is silent, and a silent node only if it is fenced', async () => {
  const cluster = await scriptedCluster();
  assert.equal((await askH3(cluster, FENCED)).kind, 'answered');

  cluster.silence('h3');
  assert.deepEqual(await askH3(cluster, FENCED), { kind: 'dead' });
  for (const state of ['member online', LOST, LEFT, 'fenced power-cycled', NO_PACEMAKER] as const) {
    assert.deepEqual(await askH3(cluster, state), SILENT);
  }
});

it('the offline flag proves a death only without fencing, and never for a member or a shunned node', async () => {
  const cluster = await scriptedCluster({ offline: ['h3'] });
  cluster.silence('h3');
  assert.equal((await askH3(cluster, NO_PACEMAKER)).kind, 'dead');
  assert.equal((await askH3(cluster, LOST)).kind, 'no-reply');
  assert.deepEqual(await askH3(cluster, membershipWith({}, [EVIDENCE_LOST])), SILENT);

  writeShunEntries({ files: cluster.disk }, [{ node: 'h3', addresses: [], state: 'shunned-up', serial: 1 }]);
  assert.deepEqual(await askH3(cluster, NO_PACEMAKER), SILENT);
});

it("an old proof of fencing holds only if our agent's job was the last change of the node", async () => {
  const cluster = await scriptedCluster({ offline: ['h2', 'h3'] });
  cluster.silence('h3');
  const membership = membershipWith({ h2: OLD_PROOF, h3: OLD_PROOF });
  const snapshot = await cluster.observe({ membership });
  assert.equal(snapshot.answers.get('h3')?.kind, 'no-reply');

  const changedMs = snapshot.cluster.nodes.at(-1)?.changedMs ?? 0;
  const agent = 'ocf:ganeti:ganeti-node';
  const jobs = [
    ['h2', agent, 0, 'no-reply'],
    ['h3', agent, MAX_FENCING_TO_OFFLINE_MS - 1, 'dead'],
    ['h3', 'gnt:user', 0, 'no-reply'],
    ['h3', agent, MAX_FENCING_TO_OFFLINE_MS, 'no-reply'],
    ['h3', agent, 0, 'dead'],
  ] as const;
  for (const [node, source, earlierMs, expected] of jobs) {
    const op = { OP_ID: 'OP_NODE_SET_PARAMS', node_name: node, offline: true, ...submittedBy(source) };
    cluster.addJob(op, 'success', { atMs: changedMs - earlierMs });
    assert.equal((await askH3(cluster, membership)).kind, expected, `${node} ${source} ${earlierMs}`);
  }

  assert.equal((await askH3(cluster, LOST)).kind, 'no-reply');
  assert.doesNotMatch(cluster.jobQueries.join(), /NODE_SET_PARAMS/);
});

it('a node without a sign of life is only silent, even if it has left cleanly', async () => {
  const cluster = await scriptedCluster();
  cluster.sim.command('power-off h3');
  cluster.silence('h3');
  assert.deepEqual(await askH3(cluster, LEFT), SILENT);
  assert.deepEqual(await askH3(cluster, 'member online'), SILENT);
  assert.deepEqual(await askH3(cluster, LOST), { kind: 'no-reply', message: 'it has left the cluster' });
});

it('the daemon does not wait for a lost or silent node, unless that node may answer', async () => {
  const cluster = await scriptedCluster();
  const observing = (h3: StateText) => membershipWith({ h3 }, [OBSERVE_ONLY_TAG]);
  const cases = [
    [LOST, POLLED, 'no-reply'],
    [FENCED, POLLED, 'dead'],
    [FENCED, { ...POLLED, returned: new Set(['h3']) }, 'answered'],
    ['fenced power-cycled', POLLED, 'answered'],
    ['member online', { ...POLLED, noReply: new Map([['h3', SILENT]]) }, 'no-reply'],
    [observing(LOST), POLLED, 'answered'],
    [observing(FENCED), POLLED, 'dead'],
    [toPacemakerMembership(clusterOf([]), [OBSERVE_ONLY_TAG]), POLLED, 'answered'],
  ] as const;
  for (const [index, [state, reachability, expected]] of cases.entries()) {
    assert.equal((await askH3(cluster, state, reachability)).kind, expected, `case ${index}`);
  }
});

it('only the daemon hurries the other nodes, and only just after the loss of a node', async () => {
  const cluster = await scriptedCluster();
  const findTimeoutMs = async (state: StateText, reachability?: NodeReachability) => {
    await askH3(cluster, state, reachability);
    return cluster.findCall('h1 report-guests')?.timeoutMs;
  };
  assert.equal(await findTimeoutMs(LOST, POLLED), 2_000);
  assert.equal(await findTimeoutMs(LOST), 15_000);
  assert.equal(await findTimeoutMs('member online', POLLED), 15_000);

  await cluster.sim.pass(30);
  assert.equal(await findTimeoutMs(LOST, POLLED), 15_000);
});

it('an offline member that rejects the master may serve another one, unless unchanged since its fencing', async () => {
  const cluster = await scriptedCluster();
  cluster.sim.command('set-offline h3');
  await cluster.sim.pass(5);
  cluster.sim.command('kill-daemon h3 confd', 'miss-new-certificates h3');
  const changedMs = (await cluster.observe()).cluster.nodes.at(-1)?.changedMs ?? 0;
  const mayServe = async (membership: PacemakerMembership) =>
    'servesOtherMaster' in (await askH3(cluster, membership));

  assert.equal(await mayServe(withFencingAt(changedMs - MAX_FENCING_TO_OFFLINE_MS)), true);
  assert.equal(await mayServe(withFencingAt(changedMs)), false);
  assert.deepEqual(await askH3(cluster, NO_PACEMAKER), { kind: 'dead' });

  cluster.silence('h3');
  assert.equal(await mayServe(membershipWith()), false);
});

/** Returns a membership in which each node has returned after a fencing. */
function withFencingAt(completedMs: number): PacemakerMembership {
  const membership = membershipWith();
  const request = { id: '1', target: 'h3', action: 'off', origin: 'h1', client: 'pacemaker-controld' };
  const fencings = [{ ...request, status: 'success', completedMs }] as const;
  const states = [...membership.states].map(([name, node]) => [name, { ...node, fencings }] as const);
  return { ...membership, states: new Map(states) };
}

it('a node that rejects the master and has it offline may run any missing guest', async () => {
  const cluster = await scriptedCluster();
  cluster.sim.command('kill-guest web', 'miss-new-certificates h2');
  assert.equal((await cluster.observeWeb()).state.kind, 'down');

  cluster.forkConfig('h2', { isH1Offline: true });
  assert.partialDeepStrictEqual(await cluster.observeWeb(), {
    state: { kind: 'unknown', rejectedBy: 'h2' },
    unseenOn: ['h2'],
    mayRunOnSilentNode: true,
  });

  cluster.sim.command('remove-ssconf h1 master_node');
  assert.equal((await cluster.observe()).answers.get('h2')?.kind, 'no-reply');
});
