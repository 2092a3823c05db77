// Predicts the recovery from one failure: fencing, the next master, marking offline, and where instances
// start.

import { checkForNewerMaster } from '../../cluster/rules/newer-master.ts';
import { copyNodeWithSimulatedState, findNode, ganetiNameOf } from '../../cluster/rules/node.ts';
import { areRepairsLeftToHarep } from '../../cluster/rules/protection.ts';
import { keepsQuorumWithout, listNodesUnderMaintenance } from '../../cluster/rules/quorum.ts';
import { findNodeState, type NodesSnapshot } from '../../cluster/rules/snapshot.ts';
import { describeSuccessorObstacles, findMasterSuccessors } from '../../cluster/rules/successors.ts';
import { explainSilentConfd, listOtherOnlineCandidates } from '../../cluster/rules/votes.ts';
import { formatTruncatedList } from '../../env/format.ts';
import { shell } from '../../env/quote.ts';
import {
  findUnmetRequirement,
  type NodeRequirements,
  type UnmetRequirementsReport,
} from '../../ganeti/node-requirements.ts';
import {
  ALL_FAILOVER_RISK_TEXTS,
  type FailoverProtectionStatus,
  type NoFailoverReason,
} from '../../health/rules/instances.ts';
import {
  decideNoVoting,
  finalizeNoVotingDecision,
  type NoVotingDecision,
} from '../../master/rules/no-voting.ts';
import { buildMarkOfflineFacts, decideWhetherToMarkOffline } from '../../nodes/rules/offline.ts';
import type { SchedulerPrediction } from '../../pacemaker/scheduler.ts';
import { isForbiddenByObserveMode } from '../../permissions/rules/table.ts';
import { createReasonCodeFilter } from '../../problems/reasons.ts';
import { advise, type Remedy } from '../../problems/remedy.ts';
import type { RepairFacts } from '../../repair/facts.ts';
import {
  createUnprotectedTagMatcher,
  type InstanceFailoverPrediction,
  predictInstanceFailovers,
} from '../../repair/rules/prediction.ts';
import { adviseOnUnresponsiveNodes } from './advice.ts';
import { GANETI_CONFIG_UNREADABLE_FINDING, splitNodesByResponsiveness } from './check-function.ts';
import {
  type CheckFacts,
  type CheckFactsOnMaster,
  MASTER_OCF_AGENT_PATHS,
  type MasterOnlyFacts,
  type SimulatedFailure,
} from './facts.ts';
import { collectFencingFacts, predictNodeFencing } from './fencing-plan.ts';
import { critical, type Finding, mergeWorstFindings, unknown, warning } from './finding.ts';
import { findTakeoverObstacle, type NodeStorage } from './takeover.ts';

/** The predicted handling of a failure, up to marking the nodes offline. All node names are Ganeti's. */
export interface FailureHandlingPrediction {
  readonly nodes: readonly NodePrediction[];
  /** The master after the failure, or null if there would be none or it is unknown. */
  readonly master: string | null;
  /** What would go wrong in Pacemaker or with the master role. */
  readonly problem: Finding | undefined;
  /** Whether Pacemaker and the nodes answered all queries. If not, the prediction may be too pessimistic. */
  readonly isCertain: boolean;
  /** The first step of the recovery that would fail, or undefined if the nodes would be marked offline. */
  readonly risk: NoFailoverReason | undefined;
}

interface NodePrediction {
  readonly node: string;
  /** The members that could fence the node. Empty if the node would not be fenced. */
  readonly fencedBy: readonly string[];
  readonly devices: readonly string[];
  readonly isMarkedOffline: boolean;
  /** Why ganeti-ha would not mark the node offline, although it would be fenced. */
  readonly blocked: string | undefined;
}

const SEE_SETTINGS = advise('To list manual changes in Pacemaker, run', 'gnt-ha resume --dry-run');

/**
 * Predicts whether the failed nodes would be fenced and marked offline, and which node would be the master.
 */
export function predictNodeFailureHandling(
  facts: CheckFactsOnMaster,
  { failed, schedule }: SimulatedFailure,
): FailureHandlingPrediction {
  if (schedule.kind === 'unknown') {
    return predictNothing(failed, unknown(schedule.message, SEE_SETTINGS), 'unknown');
  }

  const { snapshot, votes } = facts;
  const gone = [...failed, ...listNodesUnderMaintenance(snapshot)];
  if (votes.kind === 'ok' && !keepsQuorumWithout(votes.value, snapshot.cluster, gone)) {
    const problem = critical(
      `without ${failed.join(', ')} there is no quorum`,
      advise('See the check "quorum"'),
    );
    const cause = { key: 'no-quorum', subject: failed.join(', ') };
    return predictNothing(failed, { ...problem, cause }, 'no-quorum');
  }

  const fenced = failed.map((node) => predictFencing(facts, { failed, schedule: schedule.value }, node));
  const after = assumeFailed(snapshot, fenced);
  const next = predictMaster(facts, after, schedule.value, failed);
  const nodes = predictOffline(after, fenced, next.master);

  const fencingProblems = fenced.map(({ problem }) => problem);
  const problems = [...fencingProblems, next.problem];

  // Marking a node offline is reliable only while Pacemaker runs all recurring monitors. The first attempt
  // can fail, and only a monitor operation retries it.
  const isOfflineAssured = nodes.every((node) => node.isMarkedOffline) && facts.lostMonitors?.length === 0;
  const offlineRisk = isOfflineAssured ? undefined : 'not-offline';

  return {
    nodes,
    master: next.master,
    problem: mergeWorstFindings(problems),
    isCertain: problems.every((problem) => problem?.status !== 'unknown'),
    risk:
      toRisk(mergeWorstFindings(fencingProblems), 'no-fencing') ??
      toRisk(next.problem, 'no-master') ??
      offlineRisk,
  };
}

/** Predicts which of the failed nodes ganeti-ha would mark offline in Ganeti. */
function predictOffline(
  after: NodesSnapshot,
  fenced: readonly NodeFencingPrediction[],
  master: string | null,
): readonly NodePrediction[] {
  const decisions = decideWhetherToMarkOffline({
    ...buildMarkOfflineFacts(after, after.cluster.states),
    master: master ?? undefined,
  });

  return fenced.map(({ node, fencedBy, devices, problem }) => {
    const decision = decisions.find((entry) => entry.node === node);
    const isMarkedOffline = decision?.kind === 'offline';
    const isBlocked = decision?.kind === 'blocked' && problem === undefined && master !== null;
    return { node, fencedBy, devices, isMarkedOffline, blocked: isBlocked ? decision.text : undefined };
  });
}

function toRisk(problem: Finding | undefined, risk: NoFailoverReason): NoFailoverReason | undefined {
  return problem && (problem.status === 'unknown' ? 'unknown' : risk);
}

function predictNothing(
  failed: readonly string[],
  problem: Finding,
  risk: NoFailoverReason,
): FailureHandlingPrediction {
  const nothing = { fencedBy: [], devices: [], isMarkedOffline: false, blocked: undefined };
  const nodes = failed.map((node) => ({ node, ...nothing }));
  return { nodes, master: null, problem, isCertain: problem.status !== 'unknown', risk };
}

interface NodeFencingPrediction extends Pick<NodePrediction, 'node' | 'fencedBy' | 'devices'> {
  readonly problem: Finding | undefined;
}

function predictFencing(
  facts: CheckFactsOnMaster,
  { failed, schedule }: { readonly failed: readonly string[]; readonly schedule: SchedulerPrediction },
  node: string,
): NodeFencingPrediction {
  const { snapshot, setup } = facts;
  const { cluster } = snapshot;
  const { answer } = cluster;
  const unfenced = (problem?: Finding): NodeFencingPrediction => ({
    node,
    fencedBy: [],
    devices: [],
    problem,
  });

  const { state, pacemaker: target } = findNode(cluster, node);
  if (target?.online !== true || target.pending || state !== 'member') {
    const toFinding = listNodesUnderMaintenance(snapshot).includes(node) ? warning : critical;
    const text = `Pacemaker does not run on ${node}, so it would not notice a failure there`;
    return unfenced(toFinding(text, advise('See', shell`gnt-ha why ${node}`)));
  }

  // Observe mode never fences, so an unfenced node is not a problem. Assume that an administrator runs
  // `gnt-ha recover` to declare that the node is powered off.
  if (isForbiddenByObserveMode(snapshot.ssconf.clusterTags, 'fence')) return unfenced();

  const isFencingOff = answer.kind === 'ok' && !answer.value.stonithEnabled;
  if (isFencingOff && snapshot.settings.evidence === 'lost') return unfenced();

  if (!schedule.fenced.includes(target.name) || target.maintenance || setup === undefined) {
    return unfenced(critical(`Pacemaker would not fence ${node}`, SEE_SETTINGS));
  }

  const failing = failed
    .map((name) => findNode(cluster, name).pacemaker?.name)
    .filter((name) => name !== undefined);
  const plan = predictNodeFencing(collectFencingFacts(facts, setup), target, failing);
  const worst = mergeWorstFindings([plan.deviceProblem, plan.answerProblem]);
  if (worst !== undefined && worst.status !== 'warning') {
    const verb = worst.status === 'critical' ? 'would' : 'may';
    return unfenced({ ...worst, text: `the fencing of ${node} ${verb} fail: ${worst.text}` });
  }

  const fencedBy = plan.by.map((name) => ganetiNameOf(cluster, name) ?? name);
  return { node, fencedBy, devices: plan.devices, problem: undefined };
}

/** Returns a copy of the snapshot in which the failed nodes have their predicted states, such as fenced. */
function assumeFailed(snapshot: NodesSnapshot, failed: readonly NodeFencingPrediction[]): NodesSnapshot {
  const states = snapshot.cluster.states.map((state) => {
    const prediction = failed.find((entry) => entry.node === state.node);
    if (prediction === undefined) return state;

    const { node, fencedBy, problem } = prediction;
    const isConfirmed =
      problem === undefined && isForbiddenByObserveMode(snapshot.ssconf.clusterTags, 'fence');
    if (fencedBy.length > 0 || isConfirmed) {
      return copyNodeWithSimulatedState(state, 'fenced', `${node} would be fenced`);
    }

    return copyNodeWithSimulatedState(
      state,
      problem === undefined ? 'lost' : 'unknown',
      `${node} would be lost`,
    );
  });

  return { ...snapshot, cluster: { ...snapshot.cluster, states } };
}

/** Lists the Pacemaker names of the nodes that would have the master role after the failure. */
function listNextMasters(
  { placement }: CheckFacts,
  { ssconf, cluster }: NodesSnapshot,
  { masters }: SchedulerPrediction,
  failed: readonly string[],
): readonly string[] {
  if (
    !isForbiddenByObserveMode(ssconf.clusterTags, 'take-master-role') ||
    !failed.includes(ssconf.masterNode)
  ) {
    return masters;
  }

  // In observe mode, the simulation shows no new master, because the role moves only after `gnt-ha recover`.
  // Assume that the first eligible surviving node takes over.
  const next = findMasterSuccessors(ssconf, cluster, placement)?.able.find((node) => !failed.includes(node));
  const name = findNode(cluster, next ?? '').pacemaker?.name;
  return name === undefined ? [] : [name];
}

type MasterPrediction = Pick<FailureHandlingPrediction, 'master' | 'problem'>;

function predictMaster(
  facts: CheckFactsOnMaster,
  after: NodesSnapshot,
  schedule: SchedulerPrediction,
  failed: readonly string[],
): MasterPrediction {
  const { cluster, ssconf } = after;
  const [name, ...more] = listNextMasters(facts, after, schedule, failed);
  const next = ganetiNameOf(after.cluster, name);
  const none = (why: string, remedy: Remedy): MasterPrediction => ({
    master: null,
    problem: critical(`without ${failed.join(', ')} there would be no master: ${why}`, remedy),
  });

  if (next === undefined || failed.includes(next) || more.length > 0) {
    const successors = findMasterSuccessors(ssconf, cluster, facts.placement);
    return successors?.able.every((node) => failed.includes(node)) === true
      ? none(describeSuccessorObstacles(successors), successors.remedy ?? SEE_SETTINGS)
      : none('Pacemaker would start the role on no node', SEE_SETTINGS);
  }

  // If a failed node cannot be fenced, no new master starts, because Pacemaker keeps waiting for the fencing.
  const isWaiting = failed.some((node) => findNodeState(cluster, node) === 'unknown');
  if (next !== ssconf.masterNode && isWaiting) return { master: null, problem: undefined };

  if (!schedule.withNodeRole.includes(name ?? '')) {
    const text = `ganeti-node would not run on the master ${next}, so no node would be marked offline`;
    return { master: next, problem: critical(text, SEE_SETTINGS) };
  }
  if (next === ssconf.masterNode) return { master: next, problem: undefined };

  const unfit = assessMasterCandidate(facts, next);
  if (unfit?.status === 'critical') {
    return none(`Pacemaker would choose ${next}, but ${unfit.text}`, unfit.remedy);
  }

  const vote = predictVote(facts, after, next);
  if (vote.kind === 'refused') {
    return none(vote.reason.text, vote.reason.remedy ?? advise('See', 'gnt-ha status'));
  }

  return { master: next, problem: unfit };
}

/**
 * Predicts whether ganeti-ha would let a candidate run `gnt-cluster master-failover --no-voting`.
 *
 * That depends on what the non-voting nodes answer. The candidate has queried them earlier in this check.
 */
function predictVote(
  { master }: CheckFactsOnMaster,
  { cluster, ssconf }: NodesSnapshot,
  candidate: string,
): NoVotingDecision {
  const proposal = decideNoVoting(cluster, ssconf, candidate);
  const readiness = master.readiness.get(candidate);
  // If the candidate has not answered, skip the rest. `assessMasterCandidate` already reports that problem.
  if (readiness?.kind !== 'ok') {
    return proposal;
  }

  const { serial, voters } = readiness.value;
  return finalizeNoVotingDecision(
    proposal,
    { mySerial: serial, peerAnswers: voters?.peerAnswers ?? [], noded: new Map(voters?.noded) },
    { me: candidate, ssconf },
  );
}

const REDISTRIBUTE = advise('Run', 'gnt-cluster redist-conf');

const HEAR_ALL_CANDIDATES = advise(
  'First make sure that all master candidates answer, and name this master. See',
  'gnt-ha status',
);

/**
 * Whether `gnt-cluster redist-conf` is safe to advise. That command overwrites the configuration of all
 * candidates, and a candidate that has not answered may have the newest one.
 */
function maySendConfiguration({ ssconf, peers }: NodesSnapshot): boolean {
  const hasAnswered = (candidate: string): boolean =>
    peers?.peerAnswers.some(({ peer, report }) => peer === candidate && report.kind !== 'no-reply') === true;

  const hasHeardAll = listOtherOnlineCandidates(ssconf).every(hasAnswered);
  return hasHeardAll && checkForNewerMaster(ssconf.masterNode, peers)['newer-master'] === false;
}

/** Returns why a node could not take the master role, judging by its own report, or undefined if it could. */
export function assessMasterCandidate(
  { snapshot, master }: CheckFactsOnMaster,
  node: string,
): Finding | undefined {
  const { readiness, needs } = master;
  if (!snapshot.ssconf.masterCandidates.includes(node)) {
    return critical(`${node} is not a master candidate`, advise('See the check "constraints"'));
  }

  const answer = readiness.get(node) ?? { kind: 'unknown', message: 'it was not asked' };
  if (answer.kind === 'unknown') {
    return unknown(`${node}: ${answer.message}`, adviseOnUnresponsiveNodes([answer]));
  }
  if (needs === undefined) return GANETI_CONFIG_UNREADABLE_FINDING;

  const redistribute = maySendConfiguration(snapshot) ? REDISTRIBUTE : HEAR_ALL_CANDIDATES;
  const answers = snapshot.peers?.peerAnswers ?? [];
  const lacksConfig = answers.some(({ peer, report }) => peer === node && report.kind === 'no-config');
  if (lacksConfig) return critical(`${node} cannot read its copy of Ganeti's configuration`, redistribute);

  const { obstacles, missing, serial } = answer.value;
  const lacking = missing.filter(
    (path) => MASTER_OCF_AGENT_PATHS.includes(path) || needs.ofMaster.includes(path),
  );
  const [obstacle] = [...obstacles, ...lacking.map((path) => `has no ${path}`)];
  if (obstacle !== undefined) {
    return {
      ...critical(`${node} ${obstacle}`, advise(`Fix this on ${node}. Then run`, 'gnt-cluster verify')),
      cause: { key: obstacle, subject: node },
    };
  }

  if (serial !== undefined && serial < needs.serial) {
    const finding = critical(`${node} has an old copy of Ganeti's configuration`, redistribute);
    return maySendConfiguration(snapshot) ? { ...finding, fix: ['gnt-cluster', 'redist-conf'] } : finding;
  }

  const { doubts, dissenters = [] } = answer.value;
  if (dissenters.length > 0) return describeDissent(snapshot, node, dissenters);
  if (doubts.length > 0) {
    return unknown(`${node} ${doubts.join(', and ')}`, advise('Check its load and its firewall'));
  }

  return findSilentCandidates(snapshot, node);
}

/**
 * Reports nodes that disagree about which node is the master.
 *
 * If no candidate knows of a newer master than this host, some node has merely missed a master failover. The
 * advice is then `gnt-cluster redist-conf`.
 * Scenario: `in-observe-mode-the-advice-updates-a-node-that-missed-a-failover`.
 */
function describeDissent(snapshot: NodesSnapshot, node: string, dissenters: readonly string[]): Finding {
  return critical(
    `${node} disagrees with ${formatTruncatedList(dissenters)} about which node is the master`,
    maySendConfiguration(snapshot) ? REDISTRIBUTE : advise('See', 'gnt-ha why GNH109'),
  );
}

/**
 * Reports the master candidates whose ConfD does not answer. A new master must compare its configuration's
 * serial number with theirs, and refuses to start if it cannot (error GNH104).
 */
function findSilentCandidates(snapshot: NodesSnapshot, node: string): Finding | undefined {
  const answers = snapshot.peers?.peerAnswers ?? [];
  const silent = answers.filter(({ peer, report }) => {
    if (report.kind !== 'no-reply' || findNodeState(snapshot.cluster, peer) !== 'member') return false;

    // The new master needs no answer from its own ConfD. A silent ConfD there matters only if the cause is a
    // wrong clock, because the other candidates would then ignore that node's queries.
    return peer !== node || (report.clockMs !== undefined && answers.length > 1);
  });
  if (silent.length === 0 || node === snapshot.ssconf.masterNode) return undefined;

  const { cause, remedy } = explainSilentConfd(silent);
  const names = formatTruncatedList(silent.map(({ peer }) => peer));
  const detail = cause === undefined ? ` on ${names}` : `, because ${cause}`;
  return critical(`${node} would get no answer from ConfD${detail}`, remedy);
}

/**
 * The cached results of `predictInstanceRepairs`, for each run of the check and each simulated failure. Three callers
 * need the same results, and computing them once for 32 nodes takes 0.5 s.
 */
const repairCache = new WeakMap<MasterOnlyFacts, Map<string, readonly InstanceFailoverPrediction[]>>();

/**
 * Predicts the repairs of the instances once the failed nodes are offline. Returns undefined if facts are
 * missing.
 */
export function predictInstanceRepairs(
  { master }: CheckFactsOnMaster,
  failed: readonly string[],
): readonly InstanceFailoverPrediction[] | undefined {
  const { repairs, readiness, needs } = master;
  if (repairs.kind === 'unknown' || needs === undefined) return undefined;

  const key = failed.join();
  const cached = repairCache.get(master) ?? new Map();
  if (cached.has(key)) return cached.get(key);

  const answers = new Map(splitNodesByResponsiveness(readiness).known.map((answer) => [answer.node, answer]));
  const repairFacts = { ...repairs.value, survey: { needs, answers } };
  const predictions = predictInstanceFailovers(repairFacts, failed).map((prediction) =>
    applyTakeoverObstacle(prediction, repairFacts, failed),
  );

  cached.set(key, predictions);
  repairCache.set(master, cached);
  return predictions;
}

/** The repair planner's input, with what the nodes have told `gnt-ha check` about their storage. */
interface RepairFactsWithStorage extends RepairFacts {
  readonly survey: {
    readonly needs: NodeRequirements;
    readonly answers: ReadonlyMap<string, NodeStorage & UnmetRequirementsReport>;
  };
}

/**
 * Turns a predicted failover into an outage if a possible target could not take over the disks. The repair
 * planner never sees this result, so a real failover is tried in any case.
 */
function applyTakeoverObstacle(
  prediction: InstanceFailoverPrediction,
  { nodes, survey }: RepairFactsWithStorage,
  failed: readonly string[],
): InstanceFailoverPrediction {
  if (prediction.kind !== 'fails-over') return prediction;

  const { instance, from, to } = prediction;
  const disks = survey.needs.sharedDisks.byInstance.get(instance) ?? [];
  const isAlternative = (name: string): boolean => {
    const node = nodes.get(name);
    const isAvailable =
      node?.state === 'online' && node.group === nodes.get(from)?.group && !failed.includes(name);
    return isAvailable && findUnmetRequirement(survey, instance, name, false) === undefined;
  };

  const obstacle = findTakeoverObstacle({
    disks,
    needs: survey.needs.ofInstances.get(instance) ?? [],
    source: survey.answers.get(from) ?? { node: from },
    targets: [...survey.answers.values()].filter(
      ({ node }) => node === to || (disks.length > 0 && isAlternative(node)),
    ),
  });
  return obstacle === undefined ? prediction : { instance, from, kind: 'stays-down', ...obstacle };
}

/** The predicted course of a whole recovery. All node names are Ganeti's. */
interface RecoveryPrediction extends Pick<FailureHandlingPrediction, 'master' | 'isCertain'> {
  readonly nodes: readonly Omit<NodePrediction, 'blocked'>[];
  /** What would become of each affected instance, or null if that is unknown. */
  readonly instances: readonly InstanceRecovery[] | null;
}

/** Predicts the whole recovery from a failure: fencing, the master role, marking offline, and the repairs. */
export function predictRecovery(facts: CheckFactsOnMaster, failure: SimulatedFailure): RecoveryPrediction {
  const { repairs } = facts.master;
  const { nodes, master: next, isCertain, risk } = predictNodeFailureHandling(facts, failure);
  const sharedRisk =
    risk ?? (facts.problems.some(createReasonCodeFilter('stops-repairs')) ? 'repairs-stopped' : undefined);
  const isAccepted = repairs.kind === 'ok' ? createUnprotectedTagMatcher(repairs.value) : () => false;

  const atBest = areRepairsLeftToHarep(facts.snapshot.ssconf.clusterTags) ? 'left-to-harep' : 'protected';

  const instances = predictInstanceRepairs(facts, failure.failed)?.map((prediction): InstanceRecovery => {
    const { instance, from } = prediction;

    // A DRBD guest needs a consent whenever no failover could follow, so name the cause of that instead.
    const isSymptom = prediction.kind === 'stays-down' && prediction.risk === 'needs-consent';
    if (sharedRisk !== undefined && (prediction.kind === 'fails-over' || isSymptom)) {
      return {
        instance,
        from,
        to: null,
        because: ALL_FAILOVER_RISK_TEXTS[sharedRisk],
        protection: sharedRisk,
      };
    }
    if (prediction.kind === 'stays-down') {
      const protection = isAccepted(prediction) ? 'accepted' : prediction.risk;
      return { instance, from, to: null, because: prediction.because, protection };
    }

    return { instance, from, to: prediction.to, because: prediction.broken, protection: atBest };
  });

  return {
    nodes: nodes.map(({ blocked: _, ...node }) => node),
    master: next,
    instances: instances ?? null,
    isCertain,
  };
}

interface InstanceRecovery {
  readonly instance: string;
  readonly from: string;
  /** The node on which the instance would start, or null if it would stay down. */
  readonly to: string | null;
  /** Why the instance would stay down. If it would start: the placement rules that its new node violates. */
  readonly because: string;
  readonly protection: FailoverProtectionStatus;
}
