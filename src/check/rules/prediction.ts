// The prediction for one failure: who fences, where the master role goes, what is marked offline, where instances start.

import { examineMaster } from '../../cluster/rules/newer-master.ts';
import { assumeState, findNode, ganetiNameOf } from '../../cluster/rules/node.ts';
import { keepsQuorumWithout, listMayBeOff } from '../../cluster/rules/quorum.ts';
import { findNodeState, type NodesSnapshot } from '../../cluster/rules/snapshot.ts';
import { obstaclesText, successorsOf } from '../../cluster/rules/successors.ts';
import { explainSilence, listReports, otherOnlineCandidates } from '../../cluster/rules/votes.ts';
import { listSome } from '../../env/format.ts';
import { ALL_RISKS, type AtRisk, type Protection } from '../../health/rules/instances.ts';
import { checkExcludedVoters, decideNoVoting, type NoVoting } from '../../master/rules/no-voting.ts';
import { buildOfflineInput, decideOffline } from '../../nodes/rules/offline.ts';
import type { Schedule } from '../../pacemaker/scheduler.ts';
import { withConditions } from '../../permissions/rules/situation.ts';
import { isForbiddenByMode } from '../../permissions/rules/table.ts';
import { Reason } from '../../problems/codes.ts';
import { is } from '../../problems/reasons.ts';
import { advise, type Remedy } from '../../problems/remedy.ts';
import { type InstancePrediction, isRiskAccepted, predictInstances } from '../../repair/rules/prediction.ts';
import { adviseSilent } from './advice.ts';
import {
  type CheckFacts,
  type FactsOnMaster,
  MASTER_AGENTS,
  type MasterFacts,
  type SimulatedFailure,
} from './facts.ts';
import { collectFencingFacts, planFencing } from './fencing-plan.ts';
import { critical, type Finding, findWorst, unknown, warning } from './finding.ts';
import { GANETI_UNREADABLE, hasCode, splitAnswers } from './question.ts';

/** Names are Ganeti's. */
export interface Prediction {
  readonly nodes: readonly NodePrediction[];
  /** The master after the failure. Null: there would be none, or it is not known. */
  readonly master: string | null;
  /** What would go wrong in Pacemaker or with the master role. */
  readonly problem: Finding | undefined;
  /** False if Pacemaker or a node has not answered: then a step that is missing here may still happen. */
  readonly isCertain: boolean;
  /** The first step of the recovery that would fail. Undefined if the nodes would be marked offline. */
  readonly risk: AtRisk | undefined;
}

interface NodePrediction {
  readonly node: string;
  /** Pacemaker chooses one of these members. Empty if the node would not be fenced. */
  readonly fencedBy: readonly string[];
  readonly devices: readonly string[];
  readonly isMarkedOffline: boolean;
  /** Why our own rules would not mark it offline, although it is fenced. */
  readonly blocked: string | undefined;
}

const SEE_SETTINGS = advise('To list manual changes in Pacemaker, run', 'gnt-ha resume --dry-run');

export function predictFailure(facts: FactsOnMaster, { failed, schedule }: SimulatedFailure): Prediction {
  if (schedule.kind === 'unknown') {
    return predictNothing(failed, unknown(schedule.message, SEE_SETTINGS), 'unknown');
  }
  const { snapshot, votes } = facts;
  const gone = [...failed, ...listMayBeOff(snapshot)];
  if (votes.kind === 'known' && !keepsQuorumWithout(votes, snapshot.cluster, gone)) {
    const problem = critical(
      `without ${failed.join(', ')} there is no quorum`,
      advise('See the check "quorum"'),
    );
    const cause = { key: 'no-quorum', subject: failed.join(', ') };
    return predictNothing(failed, { ...problem, cause }, 'no-quorum');
  }
  const fenced = failed.map((node) => predictFencing(facts, { failed, schedule }, node));
  const after = assumeFailed(snapshot, fenced);
  const next = predictMaster(facts, after, schedule, failed);
  const decisions = decideOffline({
    ...buildOfflineInput(after, after.cluster.states),
    master: next.master ?? undefined,
  });
  const nodes = fenced.map(({ problem, ...node }) => {
    const decision = decisions.find((entry) => entry.node === node.node);
    const isBlocked = decision?.kind === 'blocked' && problem === undefined && next.master !== null;
    return {
      ...node,
      isMarkedOffline: decision?.kind === 'offline',
      blocked: isBlocked ? decision.text : undefined,
    };
  });
  const problems = [...fenced.map(({ problem }) => problem), next.problem];
  return {
    nodes,
    master: next.master,
    problem: findWorst(problems),
    isCertain: problems.every((problem) => problem?.status !== 'unknown'),
    risk:
      toRisk(findWorst(fenced.map(({ problem }) => problem)), 'no-fencing') ??
      toRisk(next.problem, 'no-master') ??
      // Only a monitor tries again what a notification has not done.
      (nodes.every((node) => node.isMarkedOffline) && facts.lostMonitors?.length === 0
        ? undefined
        : 'not-offline'),
  };
}

function toRisk(problem: Finding | undefined, risk: AtRisk): AtRisk | undefined {
  return problem && (problem.status === 'unknown' ? 'unknown' : risk);
}

function predictNothing(failed: readonly string[], problem: Finding, risk: AtRisk): Prediction {
  const nothing = { fencedBy: [], devices: [], isMarkedOffline: false, blocked: undefined };
  const nodes = failed.map((node) => ({ node, ...nothing }));
  return { nodes, master: null, problem, isCertain: problem.status !== 'unknown', risk };
}

interface Fenced extends Pick<NodePrediction, 'node' | 'fencedBy' | 'devices'> {
  readonly problem: Finding | undefined;
}

function predictFencing(
  facts: FactsOnMaster,
  { failed, schedule }: { readonly failed: readonly string[]; readonly schedule: Schedule },
  node: string,
): Fenced {
  const { snapshot, setup } = facts;
  const { cluster } = snapshot;
  const { answer } = cluster;
  const unfenced = (problem: Finding | undefined): Fenced => ({ node, fencedBy: [], devices: [], problem });
  const { state, pacemaker: target } = findNode(cluster, node);
  if (target?.online !== true || target.pending || state !== 'member') {
    const report = listMayBeOff(snapshot).includes(node) ? warning : critical;
    return unfenced(
      report(
        `Pacemaker does not run on ${node}, so it would not notice a failure there`,
        advise('See', `gnt-ha why ${node}`),
      ),
    );
  }
  // The prediction then is that for `gnt-ha recover`.
  if (isForbiddenByMode(snapshot.ssconf.clusterTags, 'fence')) return unfenced(undefined);
  if (answer.kind === 'ok' && !answer.state.stonithEnabled && snapshot.settings.evidence === 'lost') {
    return unfenced(undefined);
  }
  if (!schedule.fenced.includes(target.name) || target.maintenance || setup === undefined) {
    return unfenced(critical(`Pacemaker would not fence ${node}`, SEE_SETTINGS));
  }
  const failing = failed.flatMap((name) => findNode(cluster, name).pacemaker?.name ?? []);
  const { by, devices, deviceProblem, answerProblem } = planFencing(
    collectFencingFacts(facts, setup),
    target,
    failing,
  );
  const worst = findWorst([deviceProblem, answerProblem]);
  if (worst !== undefined && worst.status !== 'warning') {
    return unfenced({
      ...worst,
      text: `the fencing of ${node} ${worst.status === 'critical' ? 'would' : 'may'} fail: ${worst.text}`,
    });
  }
  const fencedBy = by.map((name) => ganetiNameOf(cluster, name) ?? name);
  return { node, fencedBy, devices, problem: undefined };
}

/** The snapshot that a pass would have after the failure. */
function assumeFailed(snapshot: NodesSnapshot, failed: readonly Fenced[]): NodesSnapshot {
  const states = snapshot.cluster.states.map((state) => {
    const { node, fencedBy, problem } = failed.find((entry) => entry.node === state.node) ?? {};
    if (node === undefined) return state;
    const isConfirmed = problem === undefined && isForbiddenByMode(snapshot.ssconf.clusterTags, 'fence');
    return fencedBy?.length !== 0 || isConfirmed
      ? assumeState(state, 'fenced', `${node} would be fenced`)
      : assumeState(state, problem === undefined ? 'lost' : 'unknown', `${node} would be lost`);
  });
  return { ...snapshot, cluster: { ...snapshot.cluster, states } };
}

/** Pacemaker's names. While ganeti-ha only observes, the scheduler learns of the successors only by `gnt-ha recover`. */
function listNextMasters(
  { placement }: CheckFacts,
  { ssconf, cluster }: NodesSnapshot,
  { masters }: Schedule,
  failed: readonly string[],
): readonly string[] {
  if (!isForbiddenByMode(ssconf.clusterTags, 'take-master-role') || !failed.includes(ssconf.masterNode)) {
    return masters;
  }
  const next = successorsOf(ssconf, cluster, placement)?.able.find((node) => !failed.includes(node));
  return [findNode(cluster, next ?? '').pacemaker?.name ?? []].flat();
}

function predictMaster(
  facts: FactsOnMaster,
  after: NodesSnapshot,
  schedule: Schedule,
  failed: readonly string[],
): Pick<Prediction, 'master' | 'problem'> {
  const { cluster, ssconf } = after;
  const [name, ...more] = listNextMasters(facts, after, schedule, failed);
  const next = ganetiNameOf(after.cluster, name);
  const none = (why: string, remedy: Remedy) => ({
    master: null,
    problem: critical(`without ${failed.join(', ')} there would be no master: ${why}`, remedy),
  });
  if (next === undefined || failed.includes(next) || more.length > 0) {
    const successors = successorsOf(ssconf, cluster, facts.placement);
    return successors?.able.every((node) => failed.includes(node)) === true
      ? none(obstaclesText(successors), successors.remedy ?? SEE_SETTINGS)
      : none('Pacemaker would start the role on no node', SEE_SETTINGS);
  }
  // Pacemaker starts nothing while it waits for a fencing.
  const isWaiting = failed.some((node) => findNodeState(cluster, node) === 'unknown');
  if (next !== ssconf.masterNode && isWaiting) return { master: null, problem: undefined };
  if (!schedule.withNodeRole.includes(name ?? '')) {
    return {
      master: next,
      problem: critical(
        `ganeti-node would not run on the master ${next}, so no node would be marked offline`,
        SEE_SETTINGS,
      ),
    };
  }
  if (next === ssconf.masterNode) return { master: next, problem: undefined };
  const unfit = assessCandidate(facts, next);
  if (unfit?.status === 'critical') {
    return none(`Pacemaker would choose ${next}, but ${unfit.text}`, unfit.remedy);
  }
  const vote = predictVote(facts, after, next);
  if (vote.kind === 'refused') {
    return none(vote.reason.text, vote.reason.remedy ?? advise('See', 'gnt-ha status'));
  }
  return { master: next, problem: unfit };
}

/** Applies the rule of a start to the answers that the candidate itself has got from the nodes without a vote. */
function predictVote(
  { master }: FactsOnMaster,
  { cluster, ssconf }: NodesSnapshot,
  candidate: string,
): NoVoting {
  const proposal = decideNoVoting(cluster, ssconf, candidate);
  const readiness = master.readiness.get(candidate);
  // `assessCandidate` reports a candidate that has not answered.
  if (readiness?.kind !== 'known') {
    return proposal;
  }

  const { serial: mySerial, voters: { peerAnswers = [], noded = [] } = {} } = readiness.value;
  return checkExcludedVoters(
    proposal,
    { mySerial, peerAnswers, noded: new Map(noded) },
    { me: candidate, ssconf },
  );
}

/** Compares what a master candidate says about itself with what the role needs. Undefined if it could take the role. */
export function assessCandidate({ snapshot, master }: FactsOnMaster, node: string): Finding | undefined {
  const { readiness, needs } = master;
  if (!snapshot.ssconf.masterCandidates.includes(node)) {
    return critical(`${node} is not a master candidate`, advise('See the check "constraints"'));
  }
  const answer = readiness.get(node) ?? { kind: 'unknown', message: 'it was not asked' };
  if (answer.kind === 'unknown') return unknown(`${node}: ${answer.message}`, adviseSilent([answer]));
  if (needs === undefined) return GANETI_UNREADABLE;
  const { obstacles, doubts, dissenters = [], missing: lacking, serial = needs.serial } = answer.value;
  const missing = lacking.filter((path) => MASTER_AGENTS.includes(path) || needs.ofMaster.includes(path));
  const [obstacle] = [...obstacles, ...missing.map((path) => `has no ${path}`)];
  const answers = snapshot.peers?.peerAnswers ?? [];
  if (answers.some(({ peer, report }) => peer === node && report.kind === 'no-config')) {
    return critical(
      `${node} cannot read its copy of Ganeti's configuration`,
      advise('Run', 'gnt-cluster redist-conf'),
    );
  }
  if (obstacle !== undefined) {
    return {
      ...critical(`${node} ${obstacle}`, advise(`Fix this on ${node}. Then run`, 'gnt-cluster verify')),
      cause: { key: obstacle, subject: node },
    };
  }
  if (serial < needs.serial) {
    return {
      ...critical(
        `${node} has an old copy of Ganeti's configuration`,
        advise('Run', 'gnt-cluster redist-conf'),
      ),
      fix: ['gnt-cluster', 'redist-conf'],
    };
  }
  if (dissenters.length > 0) return describeDissent(snapshot, node, dissenters);
  if (doubts.length > 0) {
    return unknown(`${node} ${doubts.join(', and ')}`, advise('Check its load and its firewall'));
  }
  return findSilentCandidates(snapshot, node);
}

/**
 * Describes nodes that disagree about the master. Unless this master has been replaced, one of them has missed a failover.
 * Scenario: `in-observe-mode-the-advice-updates-a-node-that-missed-a-failover`.
 */
function describeDissent(
  { ssconf, peers }: NodesSnapshot,
  node: string,
  dissenters: readonly string[],
): Finding {
  // `redist-conf` overwrites the configuration of every candidate, and that of a silent one may be the newest.
  const answered = listReports(peers?.peerAnswers ?? []).map(({ peer }) => peer);
  const hasHeardAll = otherOnlineCandidates(ssconf).every((candidate) => answered.includes(candidate));
  const isRightfulMaster = hasHeardAll && examineMaster(ssconf.masterNode, peers)['newer-master'] === false;

  return critical(
    `${node} disagrees with ${listSome(dissenters)} about which node is the master`,
    isRightfulMaster ? advise('Run', 'gnt-cluster redist-conf') : advise('See', 'gnt-ha why GNH109'),
  );
}

/** A new master asks all other candidates for their serial, and does not start without it (GNH104). */
function findSilentCandidates(snapshot: NodesSnapshot, node: string): Finding | undefined {
  const answers = snapshot.peers?.peerAnswers ?? [];
  const silent = answers.filter(
    ({ peer, report }) =>
      report.kind === 'no-reply' &&
      // With a wrong clock of its own, the candidate gets no answer from the others either.
      (peer !== node || (report.clockMs !== undefined && answers.length > 1)) &&
      findNodeState(snapshot.cluster, peer) === 'member',
  );
  if (silent.length === 0 || node === snapshot.ssconf.masterNode) return undefined;
  const { cause, remedy } = explainSilence(silent);
  const detail =
    cause === undefined ? ` on ${listSome(silent.map(({ peer }) => peer))}` : `, because ${cause}`;
  return critical(`${node} would get no answer from ConfD${detail}`, remedy);
}

/** Three answers need the plan for each failure, and all plans of 32 nodes take half a second. Inner key: the failure. */
const planned = new WeakMap<MasterFacts, Map<string, readonly InstancePrediction[]>>();

/** What becomes of the instances once the nodes are offline. Undefined if that is not known. */
export function predictRepairs(
  { problems, master }: FactsOnMaster,
  failed: readonly string[],
): readonly InstancePrediction[] | undefined {
  const { repairs, readiness, needs } = master;
  if (repairs.kind === 'unknown' || needs === undefined) return undefined;
  const isOff = problems.some(hasCode(Reason.repairsOff));
  const key = [isOff, ...failed].join();
  const known = planned.get(master) ?? new Map();
  if (known.has(key)) return known.get(key);
  const situation = withConditions(repairs.value.situation, {
    'repairs-off': isOff && 'repairs are switched off',
  });
  const answers = new Map(splitAnswers(readiness).known.map((answer) => [answer.node, answer]));
  const predictions = predictInstances({ ...repairs.value, situation, survey: { needs, answers } }, failed);
  planned.set(master, known.set(key, predictions));
  return predictions;
}

/**
 * The whole recovery from the failure of these nodes: fencing, the master role, marking offline, and the repairs. Names
 * are Ganeti's. `instances` is null if it is not known.
 */
export function predictRecovery(facts: FactsOnMaster, failure: SimulatedFailure) {
  const { repairs } = facts.master;
  const { nodes, master: next, isCertain, risk } = predictFailure(facts, failure);
  const common = risk ?? (facts.problems.some(is('stops-repairs')) ? 'repairs-stopped' : undefined);
  const isAccepted = repairs.kind === 'known' ? isRiskAccepted(repairs.value) : () => false;
  const instances = predictRepairs(facts, failure.failed)?.map((prediction): InstanceRecovery => {
    const about = { instance: prediction.instance, from: prediction.from, to: null };
    if (prediction.kind === 'stays-down') {
      return {
        ...about,
        because: prediction.because,
        protection: isAccepted(prediction) ? 'accepted' : prediction.risk,
      };
    }
    return common === undefined
      ? { ...about, to: prediction.to, because: prediction.broken, protection: 'protected' }
      : { ...about, because: ALL_RISKS[common], protection: common };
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
  /** Null if it stays down. Then `because` says why; otherwise it has the placement rules that it breaks there. */
  readonly to: string | null;
  readonly because: string;
  readonly protection: Protection;
}
