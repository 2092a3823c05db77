// Asks Pacemaker's scheduler about each failure of `gnt-ha check`, with few runs in a large cluster.

import { findNode } from '../cluster/rules/node.ts';
import { keepsQuorumWithout, listMayBeOff } from '../cluster/rules/quorum.ts';
import type { NodesSnapshot } from '../cluster/rules/snapshot.ts';
import { mapLimited } from '../env/concurrency.ts';
import type { Env } from '../env/env.ts';
import { findPacemakerMasters } from '../pacemaker/cib.ts';
import type { PacemakerNode } from '../pacemaker/crm-mon.ts';
import { querySchedule, type Schedule, type ScheduleAnswer } from '../pacemaker/scheduler.ts';
import { type CheckFacts, listPacemakerNodes, type SimulatedFailure } from './rules/facts.ts';

type CibFacts = Pick<CheckFacts, 'snapshot' | 'votes' | 'placement'>;

/**
 * Up to this many failures, each has a run of its own. A run takes a core for 0.07 s with 6 nodes, and for 2 s with 32,
 * however many of them fail (run, 2.1.5).
 */
const MAX_SINGLE_RUNS = 4;

/** `failures`: for each one, Ganeti's names of the nodes that fail together. `atOnce`: how many runs at a time. */
export async function askScheduler(
  env: Env,
  cluster: CibFacts,
  failures: readonly (readonly string[])[],
  atOnce: number,
): Promise<readonly SimulatedFailure[]> {
  const groups = failures.length > MAX_SINGLE_RUNS ? groupPlainNodes(cluster, failures.flat()) : [];
  const grouped = groups.flat();
  const singles = failures.filter((failed) => !failed.some((node) => grouped.includes(node)));
  const askAlone = async (failed: readonly string[]): Promise<SimulatedFailure> => ({
    failed,
    schedule: await runScheduler(env, cluster, failed, hasQuorumWithout(cluster, failed)),
  });
  const askTogether = async (group: readonly string[]): Promise<readonly SimulatedFailure[]> => {
    const answer = await runScheduler(env, cluster, group, true);
    return group.flatMap((node) => {
      const schedule = selectPlainSchedule(cluster, answer, node);
      return schedule === undefined ? [] : [{ failed: [node], schedule }];
    });
  };
  const runs = [
    ...groups.map((group) => () => askTogether(group)),
    ...singles.map((failed) => async () => [await askAlone(failed)]),
  ];
  const first = (await mapLimited(runs, atOnce, (run) => run())).flat();
  const answered = new Map(first.map((failure) => [failure.failed.join(), failure]));
  return await mapLimited(
    failures,
    atOnce,
    async (failed) => answered.get(failed.join()) ?? askAlone(failed),
  );
}

/**
 * Returns the nodes whose failure should change nothing but their own state: the members, and the remote nodes. These
 * two do not fail in one run, because a remote node loses its connection with a member.
 */
function groupPlainNodes(cluster: CibFacts, nodes: readonly string[]): readonly (readonly string[])[] {
  if (cluster.placement === undefined) return [];
  const masters = findPacemakerMasters(cluster.placement);
  const plain = nodes.flatMap((node) =>
    findOnlineNodes(cluster, [node])
      .filter(({ name }) => !masters.includes(name) && hasQuorumWithout(cluster, [node]))
      .map(({ type }) => ({ node, type })),
  );
  return [...Map.groupBy(plain, ({ type }) => type).values()].map((group) => group.map(({ node }) => node));
}

/**
 * Returns the schedule for one node from that of its whole group. Undefined unless the node is fenced, and the master
 * keeps both its roles. Any other answer may be caused by another node of the group.
 */
function selectPlainSchedule(cluster: CibFacts, answer: ScheduleAnswer, node: string): Schedule | undefined {
  const name = findNode(cluster.snapshot.cluster, node).pacemaker?.name ?? '';
  if (answer.kind === 'unknown' || cluster.placement === undefined) return undefined;
  const { fenced, masters, withNodeRole } = answer;
  const isMasterKept =
    masters.length === 1 &&
    masters.join() === findPacemakerMasters(cluster.placement).join() &&
    masters.every((master) => withNodeRole.includes(master));
  return isMasterKept && fenced.includes(name) ? { ...answer, fenced: [name] } : undefined;
}

function findOnlineNodes({ snapshot }: CibFacts, nodes: readonly string[]): readonly PacemakerNode[] {
  const names = nodes.map((node) => findNode(snapshot.cluster, node).pacemaker?.name);
  return listPacemakerNodes(snapshot).filter((entry) => entry.online && names.includes(entry.name));
}

function hasQuorumWithout({ snapshot, votes }: CibFacts, failed: readonly string[]): boolean {
  const gone = [...failed, ...listMayBeOff(snapshot)];
  return votes.kind === 'known' && keepsQuorumWithout(votes, snapshot.cluster, gone);
}

async function runScheduler(
  env: Env,
  cluster: CibFacts,
  failed: readonly string[],
  hasQuorum: boolean,
): Promise<ScheduleAnswer> {
  const { votes, placement } = cluster;
  if (votes.kind === 'unknown') return votes;
  if (placement === undefined) return { kind: 'unknown', message: 'crm_mon does not list the resources' };
  return await querySchedule(env, findOnlineNodes(cluster, failed), hasQuorum, placement.instances);
}

/** What one member would do if it lost its network. */
export function askAboutIsolation(env: Env, snapshot: NodesSnapshot): Promise<ScheduleAnswer> {
  const members = listPacemakerNodes(snapshot).filter(({ type, online }) => type === 'member' && online);
  return querySchedule(env, members.slice(1), false, []);
}
