// Assesses the health of the cluster. `gnt-ha status`, the web page, the metrics and the notifications all
// display this one assessment.

import {
  isMasterMissingFromCandidates,
  isSymptomOfFork,
  listConfigForkProblems,
} from '../../cluster/rules/config-forks.ts';
import { hasLostPrimaryNetwork } from '../../cluster/rules/host-fault-attributes.ts';
import { findNode, ganetiNameOf } from '../../cluster/rules/node.ts';
import { describeDrainedQueue, findFencingModeMismatch } from '../../cluster/rules/protection.ts';
import { listIgnoredTags } from '../../cluster/rules/setting-tags.ts';
import { findNodeState, findNodesWithState, hasQuorum, isFencingOn } from '../../cluster/rules/snapshot.ts';
import { formatTruncatedList } from '../../env/format.ts';
import type { ConfiguredDevice } from '../../fencing/devices.ts';
import { mayDeviceFenceNode } from '../../fencing/rules.ts';
import { isOcfAgentJobSource } from '../../ganeti/jobs.ts';
import { isSymptomOfLostNetwork, listPrimaryNetworkProblems } from '../../handover/rules/probed-faults.ts';
import { listHostFaultProblems } from '../../handover/rules/problems.ts';
import { listNodesCountedAgainstLimit } from '../../nodes/rules/offline.ts';
import type { MarkOfflineOrReadmitDecision } from '../../nodes/rules/plan.ts';
import {
  describeNoMasterSuccessor,
  describeUnresponsivePacemaker,
  listHaPauseWarnings,
  listNodeProblems,
} from '../../nodes/rules/problems.ts';
import { listNodesWithHealthyMasterRole, type ResourcePlacement } from '../../pacemaker/cib.ts';
import type { ClusterStateAnswer } from '../../pacemaker/crm-mon.ts';
import {
  describeFenceDeviceBan,
  type FenceDeviceBan,
  formatFenceDeviceBanId,
} from '../../pacemaker/fence-device-bans.ts';
import { Reason, type ReasonCode } from '../../problems/codes.ts';
import type { Problem } from '../../problems/problem.ts';
import { createReasonCodeFilter } from '../../problems/reasons.ts';
import { advise, type Remedy, RUN_ON_MASTER } from '../../problems/remedy.ts';
import { toProblemKey } from '../../state/problems.ts';
import { isRecoveryOverdue } from '../../state/repair-state.ts';
import type { SnapshotWithPlannedActions } from '../inspect.ts';
import { fitRemedyToCluster } from './advice.ts';
import {
  addFailoverProtectionStatus,
  type InstanceHealth,
  type InstanceList,
  isInstanceDown,
  type LastClusterCheckResult,
  listProblemsOfLastCheck,
} from './instances.ts';
import { listPendingFencings } from './pending-fencings.ts';
import {
  type AgentProblemReportFacts,
  dropRedundantProblems,
  listNodesWithoutHealthReport,
  listProblemsReportedByAgents,
} from './published-problems.ts';
import { addWorkInProgress, NOT_KNOWN_YET, type WorkFacts } from './work.ts';

/** The states of a monitoring plugin, in the order of their exit codes. */
export const HEALTH_STATES = ['ok', 'warning', 'critical', 'unknown'] as const;

export type HealthLevel = (typeof HEALTH_STATES)[number];

/** The overall state of the cluster, with its problems and the state of each instance. */
export interface ClusterHealth {
  readonly state: HealthLevel;
  /**
   * Whether ganeti-ha is running a Ganeti job or about to submit one. This can be true in a healthy cluster.
   */
  readonly isActing: boolean;
  /** The current problems, with causes before their consequences. The list is empty if the state is `ok`. */
  readonly problems: readonly Problem[];
  /** The recovery or planned work that is on time. Readers see it in place of the problems that it explains. */
  readonly work?: Problem;
  /**
   * The instances as the maintenance daemon last saw them. Null if unknown, as on any node but the master.
   */
  readonly instances: readonly InstanceHealth[] | null;
}

/** The input of `assessHealth`. A field is null if its value is unknown. */
export interface HealthAssessmentFacts extends WorkFacts, AgentProblemReportFacts {
  readonly isSetUp: boolean;
  /** How many more nodes may fail before quorum is lost. */
  readonly mayFail: number | null;
  /** Whether this host is a remote node of Pacemaker. */
  readonly isRemote: boolean;
  /** Where Pacemaker runs its resources, or undefined if Pacemaker did not answer. */
  readonly placement: ResourcePlacement | undefined;
  /** The fence devices that Pacemaker has stopped. */
  readonly brokenDevices: readonly Pick<ConfiguredDevice, 'id' | 'options'>[];
  /** The fence devices that ganeti-ha has banned as faulty. */
  readonly distrusted: readonly FenceDeviceBan[];
  /** The recurring monitors that Pacemaker may have stopped running. */
  readonly lostMonitors: readonly string[] | null;
  readonly instanceList: InstanceList | null;
  /** The result of the last `gnt-ha check` on this master, or null if it has expired. */
  readonly checked: LastClusterCheckResult | null;
  /** The problems that this host finds in its own files, such as a missing daemon. */
  readonly found: readonly Problem[];
  /** The command that is waiting for a healthy cluster, or undefined if the health is only displayed. */
  readonly caller: CommandAwaitingHealthyCluster | undefined;
}

/**
 * A command that waits for a healthy cluster before it takes a node out of service, such as a rolling
 * maintenance.
 *
 * The command does not wait for these two problems:
 * - automatic repairs are disabled;
 * - `node`, the node that the command is working on, is in maintenance.
 */
export interface CommandAwaitingHealthyCluster {
  readonly node?: string;
}

function publicProblem(code: ReasonCode, text: string, remedy?: Remedy): Problem {
  return { code, text, remedy, isPublic: true };
}

/** The only problem that is reported for a cluster on which ganeti-ha has not been set up. */
export const HA_NOT_SET_UP_PROBLEM = publicProblem(
  Reason.notSetUp,
  'This cluster is not highly available yet.',
);

/**
 * The warning that one more node failure would cost the quorum. It is listed last, because it results from
 * another problem, such as a node being down.
 */
const LAST_VOTE = publicProblem(
  Reason.quorumAtRisk,
  'If one more node fails, quorum is lost, and no failover is possible.',
);

const NO_LUXID = publicProblem(Reason.luxidUnusable, 'luxid does not answer on the master.');

/** Only the master knows whether a node is in maintenance. */
const PACEMAKER_STOPPED = publicProblem(
  Reason.clusterStateUnknown,
  'Pacemaker does not run on this node, which is normal only during its maintenance.',
  [
    ...advise('For the state of the cluster and of this node, run', 'gnt-ha status', RUN_ON_MASTER),
    ...advise('If it is not in maintenance, check', 'systemctl status pacemaker corosync'),
  ],
);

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
export function assessHealth(facts: HealthAssessmentFacts): ClusterHealth {
  const health = assessState(facts);
  if (health.state === 'ok' || !facts.isSetUp) return health;

  const problems = health.problems.map((problem) => fitRemedyToCluster(problem, facts));
  return addWorkInProgress({ ...health, problems }, facts);
}

function assessState(facts: HealthAssessmentFacts): ClusterHealth {
  const { snapshot, checked, caller, instanceList } = facts;
  if (!facts.isSetUp) {
    return { state: 'unknown', isActing: false, problems: [HA_NOT_SET_UP_PROBLEM], instances: null };
  }

  const current = listProblems(facts);
  const basis = fingerprintCluster(facts, current);
  const instances = instanceList && addFailoverProtectionStatus(instanceList, checked, basis);

  // A check without the primary network, or without Ganeti's daemons, blames the nodes that it cannot reach.
  const isMasterCutOff = hasLostPrimaryNetwork(
    findNode(snapshot.cluster, snapshot.ssconf.masterNode).pacemaker,
  );
  const isGanetiOut = current.some(createReasonCodeFilter('hides-others'));
  const ofCheck = isMasterCutOff || isGanetiOut ? [] : listProblemsOfLastCheck(checked, basis);
  const problems =
    caller === undefined
      ? [...current, ...ofCheck]
      : current.filter((problem) => isBlocking(problem, caller));

  const isCritical = problems.some(createReasonCodeFilter('critical'));
  if (snapshot.cluster.answer.kind === 'unavailable') {
    return { state: isCritical ? 'critical' : 'unknown', isActing: false, problems, instances };
  }

  // An instance that should run but does not is reported as a problem only after a grace period
  // (`isRecoveryOverdue`). Until then, the status says that ganeti-ha is working.
  const isWaiting = problems.length === 0 && instances?.some(({ isAbsent }) => isAbsent) === true;
  const health = { isActing: isWaiting || isActing(facts, problems), problems, instances };
  if (isCritical || instances?.some(isInstanceDown)) return { ...health, state: 'critical' };

  const isWarning = problems.length > 0 || isWaiting || facts.plan.nodes.some(isNodeStateChangePending);
  if (isWarning) return { ...health, state: 'warning' };

  const doubt = findDoubt(facts);
  return doubt === undefined
    ? { ...health, state: 'ok' }
    : { ...health, state: 'unknown', problems: [doubt] };
}

/** Whether the reader is told that work is in progress, whether ganeti-ha, Pacemaker or a command does it. */
export function isWorkInProgress({ isActing, work }: ClusterHealth): boolean {
  return isActing || work !== undefined;
}

/**
 * Whether part of the cluster's state is unknown, so that the list of problems may be incomplete.
 *
 * This can also be true in the health state `critical`, which takes precedence over `unknown`.
 */
export function isHealthPartlyUnknown({ state, problems }: ClusterHealth): boolean {
  return (
    state === 'unknown' ||
    problems.some(({ code, node }) => code === Reason.clusterStateUnknown && node === undefined)
  );
}

/**
 * Returns all problems except those that the last `gnt-ha check` found, with causes before their
 * consequences.
 */
function listProblems(facts: HealthAssessmentFacts): readonly Problem[] {
  const { snapshot, plan, repairs, found } = facts;
  const { answer } = snapshot.cluster;
  const blocked = listBlockedAgents(facts);
  const reasons = [...found, ...listProblemsReportedByAgents(facts), ...(repairs?.reasons ?? [])].filter(
    ({ code, node }) => !blocked.some((cause) => cause.code === code && cause.node === node),
  );

  // An instance that runs twice is listed first, because every second may damage its data.
  const secondCopies = reasons.filter(({ code }) => code === Reason.instanceRunsTwice);
  if (answer.kind === 'unavailable') return [...secondCopies, describeMissingPacemaker(answer, snapshot)];

  const { quorum } = answer.value;
  const isDrained = snapshot.ganeti?.queueDrained === true;
  const overdue = (repairs?.waits ?? []).filter((wait) => isRecoveryOverdue(wait, snapshot.nowMs));
  const forks = quorum ? listConfigForkProblems(snapshot, facts.me, listWorkingHolders(facts)) : [];
  // Report no node problems if this host's ssconf cannot be trusted. After a split brain, a host on the
  // losing side accepts the other master, but still has its old node flags.
  const areNodesKnown = quorum && !isMasterMissingFromCandidates(snapshot.ssconf);
  const networkFaults = listPrimaryNetworkProblems(snapshot.cluster, snapshot.ssconf);

  const all = [
    ...secondCopies,
    ...forks,
    ...networkFaults,
    // A host fault may be known both from Pacemaker and from the faulty node's own report. Prefer the node's
    // report, which contains the error message.
    ...listHostFaultProblems(snapshot, facts.successors).map(
      (sick) => reasons.find((reason) => toProblemKey(reason) === toProblemKey(sick)) ?? sick,
    ),
    ...listDistrusted(facts),
    ...listRedundancyProblems(facts),
    ...listFencingProblems(facts),
    ...findLostMonitors(facts),
    ...blocked,
    ...listUnmanagedNodes(snapshot),
    ...listHaPauseWarnings(snapshot.overrides, snapshot.nowMs),
    ...(isDrained ? [describeDrainedQueue()] : []),
    ...(areNodesKnown ? listNodeProblems(snapshot, plan) : []),
    ...reasons,
    ...listIgnoredTags(snapshot.ssconf.clusterTags, snapshot.ssconf.nodeList.length),
    ...(quorum && facts.mayFail === 0 ? [LAST_VOTE] : []),
  ];

  // A pending fencing follows the threats to the data, because it may explain the other problems.
  all.splice(secondCopies.length + forks.length, 0, ...listPendingFencings(snapshot, facts.placement, all));

  const causes = all
    .filter((problem) => !isSymptomOfFork(problem, forks))
    .filter((problem) => !isSymptomOfLostNetwork(problem, networkFaults, snapshot.ssconf.masterNode));
  return dropRedundantProblems(causes, new Set(overdue.map(({ instance }) => instance)));
}

function describeMissingPacemaker(
  { isStopped, message }: Extract<ClusterStateAnswer, { kind: 'unavailable' }>,
  { onMaster }: HealthAssessmentFacts['snapshot'],
): Problem {
  return isStopped && !onMaster ? PACEMAKER_STOPPED : describeUnresponsivePacemaker(message);
}

/** Returns Ganeti's names of the nodes on which the master role runs and has not failed. */
function listWorkingHolders({ snapshot, placement }: HealthAssessmentFacts): readonly string[] {
  return listNodesWithHealthyMasterRole(placement).map(
    (name) => ganetiNameOf(snapshot.cluster, name) ?? name,
  );
}

/**
 * Whether a problem makes a command such as a rolling maintenance wait. Harmless problems do not, so that
 * neither a wrong tag on one instance nor a broken mail server can stop the work on all nodes.
 * Scenario: `a-wrong-tag-of-one-instance-stops-no-rolling-maintenance`.
 */
function isBlocking(problem: Problem, caller: CommandAwaitingHealthyCluster): boolean {
  if (createReasonCodeFilter('chosen')(problem)) {
    return problem.node !== undefined && problem.node !== caller.node;
  }
  return !createReasonCodeFilter('harmless', 'event')(problem);
}

/**
 * Returns a fingerprint of the cluster state on which `gnt-ha check` depends.
 *
 * The check predicts which instances would fail over. Its stored predictions are used only while this
 * fingerprint stays the same.
 */
export function fingerprintCluster(
  { snapshot, plan, placement, mayFail, lostMonitors }: Omit<HealthAssessmentFacts, 'checked'>,
  problems: readonly Problem[],
): string {
  const { cluster, ssconf, peers } = snapshot;
  const { fenceEvents: _, ...pacemaker } =
    cluster.answer.kind === 'ok' ? cluster.answer.value : { fenceEvents: [] };
  const silentPeers = peers?.peerAnswers.filter(({ report }) => report.kind === 'no-reply');

  return JSON.stringify([
    pacemaker,
    placement,
    [mayFail, lostMonitors, snapshot.ganeti === undefined],
    plan.states.map(({ node, state }) => `${node} ${state}`),
    [listNodesCountedAgainstLimit(plan.input), plan.input.massFailure.kind],
    [ssconf.masterNode, ssconf.masterCandidates, ssconf.offlineNodes, ssconf.clusterTags],
    silentPeers?.map(({ peer }) => peer),
    problems
      .filter(createReasonCodeFilter('fails-check', 'stops-repairs', 'chosen', 'monitor'))
      .map(toProblemKey),
  ]);
}

/**
 * Adds the problem "the master cannot be reached" to `health`. The state `ok` becomes `unknown`, because only
 * the master knows the state of the instances.
 */
export function markMasterUnreachable(health: ClusterHealth, master: string): ClusterHealth {
  // While the master role moves, the work in progress already says why no master answers.
  if (health.work?.covers?.includes(Reason.noMaster)) return health;

  const text = `The master ${master} cannot be reached with ssh, so the instances are not known.`;
  const remedy = advise(
    'Only master candidates may log in there. If it has just failed, Pacemaker notices that within seconds. Otherwise run',
    'gnt-ha status',
    RUN_ON_MASTER,
  );
  const problem: Problem = { code: Reason.masterUnreachable, text, remedy };

  return {
    ...health,
    state: health.state === 'ok' ? 'unknown' : health.state,
    problems: [...health.problems, problem],
  };
}

/**
 * Checks whether any information is missing that is needed to call the cluster healthy. If so, returns a
 * problem that says what is missing.
 *
 * Answers are expected from:
 * - Pacemaker;
 * - Corosync, unless this host is a remote node;
 * - luxid, the maintenance daemon and the other nodes, if this host is the master.
 */
function findDoubt(facts: HealthAssessmentFacts): Problem | undefined {
  const { snapshot, mayFail, isRemote, lostMonitors, instanceList, checked, caller } = facts;
  if (snapshot.onMaster && snapshot.ganeti === undefined) return NO_LUXID;
  if (mayFail === null && !isRemote) return NO_VOTES;

  if (caller !== undefined) return undefined;
  if (lostMonitors === null) {
    return publicProblem(Reason.clusterStateUnknown, 'Pacemaker does not say which monitors run.');
  }

  if (!snapshot.onMaster) return undefined;
  const notYet = (code: ReasonCode, text: string, remedy?: Remedy): Problem => ({
    ...publicProblem(code, `${text} yet. With a new master or node, this soon clears by itself.`, remedy),
    cause: NOT_KNOWN_YET,
  });
  if (instanceList === null) return notYet(Reason.repairsUnknown, 'ganeti-maintd has not seen the instances');

  const silent = listNodesWithoutHealthReport(facts);
  if (silent.length > 0) {
    return notYet(Reason.monitorNotRunning, `The monitor on ${formatTruncatedList(silent)} has not reported`);
  }

  if (checked !== null) return undefined;
  return notYet(
    Reason.nextFailureNotHandled,
    'The first check has not ended',
    advise('Wait a minute, or run', 'gnt-ha check'),
  );
}

function findLostMonitors({ lostMonitors, caller }: HealthAssessmentFacts): readonly Problem[] {
  if (lostMonitors === null || lostMonitors.length === 0 || caller !== undefined) return [];

  const text = `Pacemaker no longer monitors ${formatTruncatedList(lostMonitors)}, so a failure may not be handled.`;
  return [publicProblem(Reason.monitorNotRunning, text)];
}

/**
 * Returns a problem for each member on which a failed stop has blocked `ganeti-node`. Only Pacemaker shows
 * this, because the blocked agent no longer runs and its last report may look healthy.
 * Scenario: `a-failed-stop-of-the-node-agent-costs-no-power`.
 */
function listBlockedAgents({ placement, snapshot }: HealthAssessmentFacts): readonly Problem[] {
  const { cluster } = snapshot;
  const agents = placement?.instances.filter(({ type, blocked }) => type === 'ganeti-node' && blocked) ?? [];
  const problems: Problem[] = [];

  for (const node of findNodesWithState(cluster, 'member')) {
    const name = findNode(cluster, node).pacemaker?.name ?? node;
    const isBlocked = agents.some(({ nodes }) => nodes.includes(name));
    if (!isBlocked) continue;

    const text = `The stop of ganeti-node has failed on ${node}, so no monitor runs there.`;
    problems.push({ ...publicProblem(Reason.monitorNotRunning, text), node, cause: 'failed-stop' });
  }

  return problems;
}

/** Returns a problem for each member that is in Pacemaker's maintenance mode. */
function listUnmanagedNodes({ cluster, ssconf }: SnapshotWithPlannedActions['snapshot']): readonly Problem[] {
  const unmanaged = ssconf.nodeList.filter((node) => {
    const { state, pacemaker } = findNode(cluster, node);
    return state === 'member' && pacemaker?.maintenance === true;
  });

  return unmanaged.map((node) => ({
    code: Reason.nodeInMaintenance,
    node,
    cause: 'unmanaged',
    text: `${node} is in the maintenance mode of Pacemaker, so its failure would not be handled.`,
    remedy: advise('When the work is done, run', 'gnt-ha resume'),
    isPublic: true,
  }));
}

/** Returns a problem for each fence device that is banned as faulty, even while the device's node is down. */
function listDistrusted({ snapshot, distrusted }: HealthAssessmentFacts): readonly Problem[] {
  if (!isFencingOn(snapshot.cluster)) return [];

  return distrusted.map((record) => ({
    ...publicProblem(
      Reason.fenceDeviceWrong,
      `Fencing may fail: ${describeFenceDeviceBan(record)}, so it does not count.`,
    ),
    topic: formatFenceDeviceBanId(record),
  }));
}

/** Returns a problem if fencing is wrongly on or off, and one if Pacemaker has stopped fence devices. */
function listFencingProblems({ snapshot, brokenDevices }: HealthAssessmentFacts): readonly Problem[] {
  const { cluster, settings, ssconf } = snapshot;
  const off = findFencingModeMismatch(cluster.answer, settings.evidence, ssconf.clusterTags).map(
    (problem): Problem => ({ ...problem, isPublic: true }),
  );

  // Report stopped fence devices only for nodes that are cluster members. For a node that is down, a stopped
  // device is expected, because its BMC may have lost power too.
  const listBroken = (node: string): HealthAssessmentFacts['brokenDevices'] =>
    brokenDevices.filter((device) =>
      mayDeviceFenceNode(device, findNode(cluster, node).pacemaker?.name ?? node),
    );
  const nodes = [...findNodesWithState(cluster, 'member')].filter((node) => listBroken(node).length > 0);
  if (nodes.length === 0 || !isFencingOn(cluster)) return off;

  const devices = [...new Set(nodes.flatMap(listBroken).map(({ id }) => id))];
  const text = `Pacemaker has stopped ${formatTruncatedList(devices)}, so the fencing of ${formatTruncatedList(nodes)} may fail.`;

  return [...off, publicProblem(Reason.fenceDeviceStopped, text)];
}

/**
 * Returns the problems with quorum and with the master role. If quorum is lost, only that is returned,
 * because the other problems follow from it.
 */
function listRedundancyProblems(facts: HealthAssessmentFacts): readonly Problem[] {
  const { snapshot, plan, mastersAgree, roleHolders, successors } = facts;
  const { masterNode } = snapshot.ssconf;

  if (!hasQuorum(snapshot.cluster)) {
    const gone = plan.states.filter(({ state }) => state !== 'member').map(({ node }) => node);
    const remedy =
      gone.length === 0
        ? advise('See', 'systemctl status corosync')
        : advise(`Boot ${formatTruncatedList(gone)}, or fix the network between the nodes.`);
    return [
      publicProblem(Reason.noQuorum, 'This partition has no quorum, so no node is marked offline.', remedy),
    ];
  }

  const isMasterLost = findNodeState(snapshot.cluster, masterNode) === 'lost';
  const noSuccessor = successors?.able.length === 0 ? [describeNoMasterSuccessor(successors)] : [];
  if (mastersAgree !== false && !isMasterLost) return noSuccessor;

  const hasNoMaster = roleHolders?.length === 0 || isMasterLost;
  return [hasNoMaster ? NO_MASTER : DIFFERENT_MASTERS, ...noSuccessor];
}

/**
 * Whether ganeti-ha is making progress on a node change or a repair. Returns false for work that is stuck or
 * overdue.
 */
function isActing(
  { plan, snapshot, repairs, lostMonitors }: HealthAssessmentFacts,
  problems: readonly Problem[],
): boolean {
  // A cancelled recurring monitor also stops progress, because the resource agents mark nodes offline or
  // online during their monitor action.
  const isStuck = problems.some(createReasonCodeFilter('stalls')) || (lostMonitors ?? []).length > 0;
  if (isStuck) return false;

  const hasJob = snapshot.ganeti?.jobs.some(({ source }) => isOcfAgentJobSource(source)) === true;
  // During `gnt-ha pause`, a node that is about to be marked offline does not count as progress. It must be
  // fenced first, and the pause delays the fencing.
  const isPaused = problems.some(({ code }) => code === Reason.paused);
  if (hasJob || (!isPaused && plan.nodes.some(isNodeStateChangePending))) return true;

  const isOfflineBlocked = plan.offline.some(({ kind }) => kind === 'blocked');
  if (repairs?.open !== true || isOfflineBlocked) return false;

  const isLate =
    repairs.waits.length > 0 && repairs.waits.every((wait) => isRecoveryOverdue(wait, snapshot.nowMs));
  return !isLate && !problems.some(createReasonCodeFilter('stops-repairs'));
}

/**
 * Whether the resource agents are about to change a node's state in Ganeti, for example to offline. This
 * includes the time in which they wait for the node to be fenced.
 */
export function isNodeStateChangePending(decision: MarkOfflineOrReadmitDecision): boolean {
  if (decision.kind === 'nothing') return decision.rule === 'job-pending';
  return decision.kind === 'blocked' ? decision.rule === 'fencing' : decision.kind !== 'wait';
}
