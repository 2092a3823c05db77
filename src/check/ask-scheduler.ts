// Simulates node failures with Pacemaker's scheduler for `gnt-ha check`, using few runs in a large cluster.

import { findNode } from '../cluster/rules/node.ts';
import { keepsQuorumWithout, listNodesUnderMaintenance } from '../cluster/rules/quorum.ts';
import type { NodesSnapshot } from '../cluster/rules/snapshot.ts';
import { mapWithConcurrencyLimit } from '../env/concurrency.ts';
import type { Env } from '../env/env.ts';
import { findPacemakerMasters } from '../pacemaker/cib.ts';
import type { PacemakerNode } from '../pacemaker/crm-mon.ts';
import {
  type SchedulerPrediction,
  type SchedulerPredictionAnswer,
  simulateNodeFailures,
} from '../pacemaker/scheduler.ts';
import { type CheckFacts, listPacemakerNodes, type SimulatedFailure } from './rules/facts.ts';

type CibFacts = Pick<CheckFacts, 'snapshot' | 'votes' | 'placement'>;

/**
 * Up to this many node failures are simulated one by one. If there are more, they are simulated in groups.
 *
 * Grouping saves CPU time, because a scheduler run costs the same however many nodes fail in it: 0.07 s in a
 * cluster of 6 nodes, and 2 s in one of 32 (Pacemaker 2.1.5).
 */
const MAX_SINGLE_RUNS = 4;

/**
 * Returns what Pacemaker would do after each of the failures.
 *
 * @param failures For each failure, the Ganeti names of the nodes that fail together.
 * @param atOnce How many scheduler runs may be active at a time.
 */
export async function simulateFailures(
  env: Env,
  facts: CibFacts,
  failures: readonly (readonly string[])[],
  atOnce: number,
): Promise<readonly SimulatedFailure[]> {
  const groups = failures.length > MAX_SINGLE_RUNS ? groupPlainNodes(facts, failures.flat()) : [];
  const grouped = groups.flat();
  const singles = failures.filter((failed) => !failed.some((node) => grouped.includes(node)));

  const askAlone = async (failed: readonly string[]): Promise<SimulatedFailure> => ({
    failed,
    schedule: await runScheduler(env, facts, failed, hasQuorumWithout(facts, failed)),
  });
  const runs = [
    ...groups.map((group) => () => askTogether(env, facts, group)),
    ...singles.map((failed) => async () => [await askAlone(failed)]),
  ];
  const results = await mapWithConcurrencyLimit(runs, atOnce, (run) => run());
  const answered = new Map(results.flat().map((failure) => [failure.failed.join(), failure]));

  // Simulate a node's failure separately if simulating it together with other nodes gave no clear result.
  return await mapWithConcurrencyLimit(
    failures,
    atOnce,
    async (failed) => answered.get(failed.join()) ?? askAlone(failed),
  );
}

/**
 * Simulates the failure of a group of nodes in one scheduler run, and splits the result by node. A node is
 * left out if the run does not show what its failure alone would cause.
 */
async function askTogether(
  env: Env,
  facts: CibFacts,
  group: readonly string[],
): Promise<readonly SimulatedFailure[]> {
  const answer = await runScheduler(env, facts, group, true);

  const failures: SimulatedFailure[] = [];
  for (const node of group) {
    const schedule = selectPlainSchedule(facts, answer, node);
    if (schedule !== undefined) failures.push({ failed: [node], schedule: { kind: 'ok', value: schedule } });
  }

  return failures;
}

/**
 * Groups the nodes whose failures can be simulated in one scheduler run. The master is left out, and so is
 * any node that the cluster needs for quorum.
 *
 * Members and remote nodes form separate groups, because a member's failure also breaks its connections to
 * remote nodes.
 */
function groupPlainNodes(facts: CibFacts, nodes: readonly string[]): readonly (readonly string[])[] {
  if (facts.placement === undefined) return [];

  const masters = findPacemakerMasters(facts.placement);
  const plain = nodes.flatMap((node) =>
    findOnlineNodes(facts, [node])
      .filter(({ name }) => !masters.includes(name) && hasQuorumWithout(facts, [node]))
      .map(({ type }) => ({ node, type })),
  );

  return [...Map.groupBy(plain, ({ type }) => type).values()].map((group) => group.map(({ node }) => node));
}

/**
 * Derives Pacemaker's reaction to one node's failure from a simulation in which several nodes failed.
 *
 * Returns a result only if the node is fenced, and both ganeti-master and ganeti-node keep running on the
 * current master. Any other outcome may be due to one of the other failed nodes.
 */
function selectPlainSchedule(
  facts: CibFacts,
  answer: SchedulerPredictionAnswer,
  node: string,
): SchedulerPrediction | undefined {
  const name = findNode(facts.snapshot.cluster, node).pacemaker?.name ?? '';
  if (answer.kind === 'unknown' || facts.placement === undefined) return undefined;

  const { fenced, masters, withNodeRole } = answer.value;
  const isMasterKept =
    masters.length === 1 &&
    masters.join() === findPacemakerMasters(facts.placement).join() &&
    masters.every((master) => withNodeRole.includes(master));
  return isMasterKept && fenced.includes(name) ? { ...answer.value, fenced: [name] } : undefined;
}

function findOnlineNodes({ snapshot }: CibFacts, nodes: readonly string[]): readonly PacemakerNode[] {
  const names = nodes.map((node) => findNode(snapshot.cluster, node).pacemaker?.name);
  return listPacemakerNodes(snapshot).filter((entry) => entry.online && names.includes(entry.name));
}

function hasQuorumWithout({ snapshot, votes }: CibFacts, failed: readonly string[]): boolean {
  const gone = [...failed, ...listNodesUnderMaintenance(snapshot)];
  return votes.kind === 'ok' && keepsQuorumWithout(votes.value, snapshot.cluster, gone);
}

async function runScheduler(
  env: Env,
  facts: CibFacts,
  failed: readonly string[],
  hasQuorum: boolean,
): Promise<SchedulerPredictionAnswer> {
  const { votes, placement } = facts;
  if (votes.kind === 'unknown') return votes;
  if (placement === undefined) return { kind: 'unknown', message: 'crm_mon does not list the resources' };

  return await simulateNodeFailures(env, findOnlineNodes(facts, failed), hasQuorum, placement.instances);
}

/** Asks the scheduler what a member would do if it were cut off from all other members. */
export function simulateIsolatedMember(
  env: Env,
  snapshot: NodesSnapshot,
): Promise<SchedulerPredictionAnswer> {
  const members = listPacemakerNodes(snapshot).filter(({ type, online }) => type === 'member' && online);
  return simulateNodeFailures(env, members.slice(1), false, []);
}
