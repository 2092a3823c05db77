// The one answer about the cluster. Status, the page, the metrics and the notifications show it, and decide nothing.

import { followsFromFork, listForks, rejectsOwnMaster } from '../../cluster/rules/forks.ts';
import { findNode, ganetiNameOf } from '../../cluster/rules/node.ts';
import { describeDrainedQueue, findFencingOff } from '../../cluster/rules/protection.ts';
import { listIgnoredTags } from '../../cluster/rules/setting-tags.ts';
import { findNodeState, hasQuorum, isFencingOn, nodesWithState } from '../../cluster/rules/snapshot.ts';
import type { Successors } from '../../cluster/rules/successors.ts';
import { listSome } from '../../env/format.ts';
import type { ConfiguredDevice } from '../../fencing/devices.ts';
import { maySwitchNode } from '../../fencing/rules.ts';
import { isAgentSource } from '../../ganeti/jobs.ts';
import { listSicknesses } from '../../master/rules/handover.ts';
import { takenSlots } from '../../nodes/rules/offline.ts';
import type { NodeDecision } from '../../nodes/rules/plan.ts';
import {
  describeNoSuccessor,
  describeSilentPacemaker,
  listNodeProblems,
  listPauses,
} from '../../nodes/rules/problems.ts';
import { findWorkingMasters, type ResourcePlacement } from '../../pacemaker/cib.ts';
import { type Distrust, describeDistrust, distrustId } from '../../pacemaker/distrust.ts';
import { Reason, type ReasonCode } from '../../problems/codes.ts';
import type { Problem } from '../../problems/problem.ts';
import { is } from '../../problems/reasons.ts';
import { advise, type Remedy } from '../../problems/remedy.ts';
import { keyOf } from '../../state/problems.ts';
import { isOverdue, type RepairState } from '../../state/repair-state.ts';
import type { Inspection } from '../inspect.ts';
import {
  addProtections,
  type CheckVerdict,
  type InstanceHealth,
  type InstanceList,
  isInstanceDown,
} from './instances.ts';
import { dropRepetitions, listPublished, listSilent, type PublishedFacts } from './published.ts';

/** The states of a monitoring plugin, in the order of their exit codes. */
export const HEALTH_STATES = ['ok', 'warning', 'critical', 'unknown'] as const;

export type Health = (typeof HEALTH_STATES)[number];

export interface ClusterHealth {
  readonly state: Health;
  /** A job of ganeti-ha is unfinished, or is about to be submitted. That alone is no problem. */
  readonly isActing: boolean;
  /** Causes come before what follows from them. Empty if the state is `ok`. */
  readonly problems: readonly Problem[];
  /** Null where no maintenance daemon has asked the nodes, so on each node but the master. */
  readonly instances: readonly InstanceHealth[] | null;
}

/** All that the health follows from. Null means unknown. */
export interface HealthFacts extends Pick<Inspection, 'snapshot' | 'plan'>, PublishedFacts {
  readonly isSetUp: boolean;
  /** Pacemaker's names of the nodes with the master role. */
  readonly roleHolders: readonly string[] | null;
  readonly successors: Successors | null;
  /** How many more nodes may fail before quorum is lost. */
  readonly mayFail: number | null;
  /** Whether this host is a remote node of Pacemaker. */
  readonly isRemote: boolean;
  /** Undefined if Pacemaker did not answer. */
  readonly placement: ResourcePlacement | undefined;
  /** The fence devices that Pacemaker has stopped. */
  readonly brokenDevices: readonly Pick<ConfiguredDevice, 'id' | 'options'>[];
  /** The fence devices that are known to be wrong. */
  readonly distrusted: readonly Distrust[];
  /** Monitors that may no longer run. */
  readonly lostMonitors: readonly string[] | null;
  readonly repairs: Pick<RepairState, 'open' | 'reasons' | 'waits'> | undefined;
  readonly instanceList: InstanceList | null;
  /** The last check on this master, if it is not too old. */
  readonly checked: CheckVerdict | null;
  /** What this host finds in its own files, such as a missing daemon. */
  readonly found: readonly Problem[];
  /** Undefined if a person looks. */
  readonly caller: WaitingCommand | undefined;
}

/**
 * A command that waits for a healthy cluster, and lowers the protection itself. It goes on although repairs are off, or
 * its own node is in maintenance.
 */
export interface WaitingCommand {
  readonly node?: string;
}

function publicProblem(code: ReasonCode, text: string, remedy?: Remedy): Problem {
  return { code, text, remedy, isPublic: true };
}

export const NOT_SET_UP = publicProblem(Reason.notSetUp, 'This cluster is not highly available yet.');

/** It follows from another problem, so it is named last. */
const LAST_VOTE = publicProblem(
  Reason.quorumAtRisk,
  'If one more node fails, quorum is lost, and no failover is possible.',
);

const NO_LUXID = publicProblem(Reason.luxidUnusable, 'luxid does not answer on the master.');

const NO_VOTES = publicProblem(Reason.clusterStateUnknown, 'Corosync does not report its votes.');
const NO_MASTER = publicProblem(
  Reason.noMaster,
  'Pacemaker runs the master role on no node that is up, so no instance is repaired.',
);
const DIFFERENT_MASTERS = publicProblem(
  Reason.masterDisputed,
  'Pacemaker and Ganeti name different masters.',
);

/** Returns the health of the cluster, its problems, and the state and the protection of each instance. */
export function assessHealth(facts: HealthFacts): ClusterHealth {
  const { snapshot, checked, caller, instanceList } = facts;
  if (!facts.isSetUp) return { state: 'unknown', isActing: false, problems: [NOT_SET_UP], instances: null };
  const named = listProblems(facts);
  const instances = instanceList && addProtections(instanceList, checked, describeClusterBasis(facts, named));
  const problems =
    caller === undefined ? [...named, ...(checked?.problems ?? [])] : named.filter(holdsUp(caller));
  const isCritical = problems.some(is('critical'));
  if (snapshot.cluster.answer.kind === 'unavailable') {
    return { state: isCritical ? 'critical' : 'unknown', isActing: false, problems, instances };
  }
  // An absent instance without a problem is within its time: see `isOverdue`.
  const isWaiting = problems.length === 0 && instances?.some(({ isAbsent }) => isAbsent) === true;
  const health = { isActing: isWaiting || isActing(facts, problems), problems, instances };
  if (isCritical || instances?.some(isInstanceDown)) return { ...health, state: 'critical' };
  if (problems.length > 0 || isWaiting || facts.plan.nodes.some(isNodeChanging)) {
    return { ...health, state: 'warning' };
  }
  const doubt = findDoubt(facts);
  return doubt === undefined
    ? { ...health, state: 'ok' }
    : { ...health, state: 'unknown', problems: [doubt] };
}

/** Whether there may be problems that the health does not list. A critical problem can hide that in `state`. */
export function isIncomplete({ state, problems }: ClusterHealth): boolean {
  return (
    state === 'unknown' ||
    problems.some(({ code, node }) => code === Reason.clusterStateUnknown && node === undefined)
  );
}

/** All but those of the last check. Causes come before what follows from them. */
function listProblems(facts: HealthFacts): readonly Problem[] {
  const { snapshot, plan, repairs, found } = facts;
  const { answer } = snapshot.cluster;
  const blocked = listBlockedAgents(facts);
  const reasons = [...found, ...listPublished(facts), ...(repairs?.reasons ?? [])].filter(
    ({ code, node }) => !blocked.some((cause) => cause.code === code && cause.node === node),
  );
  // Each second of it may damage data.
  const secondCopies = reasons.filter(({ code }) => code === Reason.instanceRunsTwice);
  if (answer.kind === 'unavailable') return [...secondCopies, describeSilentPacemaker(answer.message)];
  const { quorum } = answer.state;
  const isDrained = snapshot.ganeti?.queueDrained === true;
  const overdue = (repairs?.waits ?? []).filter((wait) => isOverdue(wait, snapshot.nowMs));
  const forks = quorum ? listForks(snapshot, facts.me, listWorkingHolders(facts)) : [];
  // After this node has given way, its ssconf still has the node flags of the other history.
  const areNodesKnown = quorum && !rejectsOwnMaster(snapshot.ssconf);
  const all = [
    ...secondCopies,
    ...forks,
    // The node's own text has the error, if it could be published.
    ...listSicknesses(snapshot, facts.successors).map(
      (sick) => reasons.find((reason) => keyOf(reason) === keyOf(sick)) ?? sick,
    ),
    ...listDistrusted(facts),
    ...listRedundancyProblems(facts),
    ...listFencingProblems(facts),
    ...findLostMonitors(facts),
    ...blocked,
    ...snapshot.ssconf.nodeList.flatMap((node) => findUnmanaged(snapshot, node) ?? []),
    ...listPauses(snapshot.overrides, snapshot.nowMs),
    ...(isDrained ? [describeDrainedQueue()] : []),
    ...(areNodesKnown ? listNodeProblems(snapshot, plan) : []),
    ...reasons,
    ...listIgnoredTags(snapshot.ssconf.clusterTags, snapshot.ssconf.nodeList.length),
    ...(quorum && facts.mayFail === 0 ? [LAST_VOTE] : []),
  ];
  const causes = all.filter((problem) => !followsFromFork(problem, forks));
  return dropRepetitions(causes, new Set(overdue.map(({ instance }) => instance)));
}

/** Returns Ganeti's names of the nodes on which the master role runs and has not failed. */
function listWorkingHolders({ snapshot, placement }: HealthFacts): readonly string[] {
  return findWorkingMasters(placement).map((name) => ganetiNameOf(snapshot.cluster, name) ?? name);
}

/**
 * Whoever may tag one instance must not stop a caller's work on all nodes. Neither must a broken mail server.
 * Scenario: `a-wrong-tag-of-one-instance-stops-no-rolling-maintenance`.
 */
function holdsUp(caller: WaitingCommand): (problem: Problem) => boolean {
  return (problem) =>
    is('chosen')(problem)
      ? problem.node !== undefined && problem.node !== caller.node
      : !is('harmless', 'event')(problem);
}

/**
 * Changes with all that a check rests on, as far as a view of the cluster shows it. After a change the protections of
 * the last check no longer count. So no list here has to say which changes would matter.
 */
export function describeClusterBasis(
  { snapshot, plan, placement, mayFail, lostMonitors }: Omit<HealthFacts, 'checked'>,
  problems: readonly Problem[],
): string {
  const { cluster, ssconf, peers } = snapshot;
  const { fenceEvents: _, ...pacemaker } =
    cluster.answer.kind === 'ok' ? cluster.answer.state : { fenceEvents: [] };
  return JSON.stringify([
    pacemaker,
    placement,
    [mayFail, lostMonitors, snapshot.ganeti === undefined],
    plan.states.map(({ node, state }) => `${node} ${state}`),
    [takenSlots(plan.input), plan.input.massFailure.kind],
    [ssconf.masterNode, ssconf.masterCandidates, ssconf.offlineNodes, ssconf.clusterTags],
    peers?.peerAnswers.flatMap(({ peer, report }) => (report.kind === 'no-reply' ? [peer] : [])),
    problems.filter(is('fails-check', 'stops-repairs', 'chosen', 'monitor')).map(keyOf),
  ]);
}

/** For a node that has asked the master in vain. It sees no instances, so it cannot say that all is well. */
export function withoutMaster(health: ClusterHealth, master: string): ClusterHealth {
  const text = `The master ${master} cannot be reached with ssh, so the instances are not known.`;
  return {
    ...health,
    state: health.state === 'ok' ? 'unknown' : health.state,
    problems: [...health.problems, { code: Reason.masterUnreachable, text }],
  };
}

/**
 * "Healthy" needs an answer from all that could object. A remote node has no Corosync to ask. Only the master has a
 * luxid, and a maintenance daemon that asks the nodes.
 */
function findDoubt(facts: HealthFacts): Problem | undefined {
  const { snapshot, mayFail, isRemote, lostMonitors, instanceList, checked, caller } = facts;
  if (snapshot.onMaster && snapshot.ganeti === undefined) return NO_LUXID;
  if (mayFail === null && !isRemote) return NO_VOTES;
  if (caller !== undefined) return undefined;
  if (lostMonitors === null) {
    return publicProblem(Reason.clusterStateUnknown, 'Pacemaker does not say which monitors run.');
  }
  if (!snapshot.onMaster) return undefined;
  const notYet = (code: ReasonCode, text: string, remedy?: Remedy): Problem =>
    publicProblem(code, `${text} yet. With a new master or node, this soon clears by itself.`, remedy);
  if (instanceList === null) return notYet(Reason.repairsUnknown, 'ganeti-maintd has not seen the instances');
  const silent = listSilent(facts);
  if (silent.length > 0) {
    return notYet(Reason.monitorNotRunning, `The monitor on ${listSome(silent)} has not reported`);
  }
  if (checked !== null) return undefined;
  return notYet(
    Reason.nextFailureNotHandled,
    'The first check has not ended',
    advise('Wait a minute, or run', 'gnt-ha check'),
  );
}

function findLostMonitors({ lostMonitors, caller }: HealthFacts): readonly Problem[] {
  if (lostMonitors === null || lostMonitors.length === 0 || caller !== undefined) return [];
  const text = `Pacemaker no longer monitors ${listSome(lostMonitors)}, so a failure may not be handled.`;
  return [publicProblem(Reason.monitorNotRunning, text)];
}

/** Its last report may still look well. Scenario: `a-failed-stop-of-the-node-agent-costs-no-power`. */
function listBlockedAgents({ placement, snapshot: { cluster } }: HealthFacts): readonly Problem[] {
  const agents = placement?.instances.filter(({ type, blocked }) => type === 'ganeti-node' && blocked) ?? [];
  return [...nodesWithState(cluster, 'member')].flatMap((node) => {
    const name = findNode(cluster, node).pacemaker?.name ?? node;
    const text = `The stop of ganeti-node has failed on ${node}, so no monitor runs there.`;
    return agents.some(({ nodes }) => nodes.includes(name))
      ? [{ ...publicProblem(Reason.monitorNotRunning, text), node }]
      : [];
  });
}

/** Returns a problem if this node is in the maintenance mode of Pacemaker. */
function findUnmanaged({ cluster }: Inspection['snapshot'], node: string): Problem | undefined {
  const { state, pacemaker } = findNode(cluster, node);
  if (state !== 'member' || pacemaker?.maintenance !== true) return undefined;
  const text = `${node} is in the maintenance mode of Pacemaker, so its failure would not be handled.`;
  return {
    code: Reason.nodeInMaintenance,
    node,
    text,
    remedy: advise('When the work is done, run', 'gnt-ha resume'),
    isPublic: true,
  };
}

/** Reports each wrong fence device for as long as its record lasts, also while its node is away. */
function listDistrusted({ snapshot, distrusted }: HealthFacts): readonly Problem[] {
  if (!isFencingOn(snapshot.cluster)) return [];

  return distrusted.map((record) => ({
    ...publicProblem(
      Reason.fenceDeviceWrong,
      `Fencing may fail: ${describeDistrust(record)}, so it does not count.`,
    ),
    topic: distrustId(record),
  }));
}

/** The BMC of a node that is down may have no power either. That is no second problem. */
function listFencingProblems({ snapshot, brokenDevices }: HealthFacts): readonly Problem[] {
  const { cluster, settings, ssconf } = snapshot;
  const listBroken = (node: string) =>
    brokenDevices.filter((device) => maySwitchNode(device, findNode(cluster, node).pacemaker?.name ?? node));
  const nodes = [...nodesWithState(cluster, 'member')].filter((node) => listBroken(node).length > 0);
  const devices = [...new Set(nodes.flatMap(listBroken).map(({ id }) => id))];
  const text = `Pacemaker has stopped ${listSome(devices)}, so the fencing of ${listSome(nodes)} may fail.`;
  const off = findFencingOff(cluster.answer, settings.evidence, ssconf.clusterTags).map((problem) => ({
    ...problem,
    isPublic: true as const,
  }));
  return nodes.length === 0 || !isFencingOn(cluster)
    ? off
    : [...off, publicProblem(Reason.fenceDeviceStopped, text)];
}

/** Without quorum that is the one cause of all these problems. */
function listRedundancyProblems(facts: HealthFacts): readonly Problem[] {
  const { snapshot, plan, mastersAgree, roleHolders, successors } = facts;
  const { masterNode } = snapshot.ssconf;
  const gone = plan.states.flatMap(({ node, state }) => (state === 'member' ? [] : [node]));
  if (!hasQuorum(snapshot.cluster)) {
    const remedy =
      gone.length === 0
        ? advise('See', 'systemctl status corosync')
        : advise(`Boot ${listSome(gone)}, or fix the network between the nodes.`);
    return [
      publicProblem(Reason.noQuorum, 'This partition has no quorum, so no node is marked offline.', remedy),
    ];
  }
  const isMasterLost = findNodeState(snapshot.cluster, masterNode) === 'lost';
  const noSuccessor = successors?.able.length === 0 ? [describeNoSuccessor(successors)] : [];
  if (mastersAgree !== false && !isMasterLost) return noSuccessor;
  return [roleHolders?.length === 0 || isMasterLost ? NO_MASTER : DIFFERENT_MASTERS, ...noSuccessor];
}

/** Work that cannot go on is not under way, and neither is a wait that has passed its limit. */
function isActing(
  { plan, snapshot, repairs, lostMonitors }: HealthFacts,
  problems: readonly Problem[],
): boolean {
  // Without its monitor no agent may ever carry out the plan.
  if (problems.some(is('stalls')) || (lostMonitors ?? []).length > 0) return false;
  const hasJob = snapshot.ganeti?.jobs.some(({ source }) => isAgentSource(source)) === true;
  // A pause holds back the fencing that a changing node waits for.
  const isPaused = problems.some(({ code }) => code === Reason.paused);
  if (hasJob || (!isPaused && plan.nodes.some(isNodeChanging))) return true;
  if (repairs?.open !== true || plan.offline.some(({ kind }) => kind === 'blocked')) return false;
  const isLate = repairs.waits.length > 0 && repairs.waits.every((wait) => isOverdue(wait, snapshot.nowMs));
  return !isLate && !problems.some(is('stops-repairs'));
}

/** Whether the agents are about to change this node, or wait for its fencing. */
export function isNodeChanging(decision: NodeDecision): boolean {
  if (decision.kind === 'nothing') return decision.rule === 'job-pending';
  return decision.kind === 'blocked' ? decision.rule === 'fencing' : decision.kind !== 'wait';
}
