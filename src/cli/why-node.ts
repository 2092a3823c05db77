// `gnt-ha why NODE`: the state of a node, how it came about, and the evidence.

import { describeProofOfPowerOff } from '../cluster/rules/dead.ts';
import { type ClusterNode, findNode } from '../cluster/rules/node.ts';
import type { NodeStateName } from '../cluster/rules/node-state.ts';
import type { GanetiSnapshot, NodesSnapshot } from '../cluster/rules/snapshot.ts';
import { describeVotesForOtherMaster } from '../cluster/rules/votes.ts';
import { formatTable, formatTime, formatTruncatedList } from '../env/format.ts';
import { shell } from '../env/quote.ts';
import type { GanetiNode } from '../ganeti/queries.ts';
import { predictMasterRoleStart } from '../health/inspect.ts';
import { isInstanceUnavailable } from '../health/rules/instances.ts';
import { isMissingFactRequest, type MasterStatus, type OwnNodeIdentity } from '../master/rules/role.ts';
import type { StartAction } from '../master/rules/start.ts';
import type { MarkOfflineOrReadmitDecision, NodePassPlan } from '../nodes/rules/plan.ts';
import { findLastFencing } from '../pacemaker/fencing.ts';
import { Reason } from '../problems/codes.ts';
import { advise, formatWithRemedy } from '../problems/remedy.ts';
import type { NodeStateEvidence } from '../state/event-log.ts';
import { formatSection } from './shared.ts';
import { type Explanation, findProblemBlockingRecovery, type WhyCommandFacts } from './why-facts.ts';

/** The wording of each node state, as the rest of a sentence that begins with the node's name. */
const NODE_STATE_TEXTS: Readonly<Record<Exclude<NodeStateName, 'fenced'>, string>> = {
  member: 'is a member of the cluster',
  left: 'has left the cluster with a clean shutdown',
  lost: 'is lost, and may still be running',
  unknown: 'is in an unknown state',
};

/** Describes the state of a node. The result completes the node's name. */
export function describeNodeState(node: ClusterNode): string {
  return node.state === 'fenced' ? describeProofOfPowerOff(node) : NODE_STATE_TEXTS[node.state];
}

/**
 * Explains the state of a node. The advice comes from the health assessment, so that `gnt-ha status` and
 * `gnt-ha why` never disagree.
 */
export function explainNode(node: string, facts: WhyCommandFacts): Explanation {
  const { snapshot, plan, health } = facts;
  const { state } = findNode(plan, node);
  const role = findGanetiRole(node, snapshot);

  // Show the node's own problems, not those of its instances. Suspended DRBD I/O is the exception: it names
  // instances, but is caused and fixed on the node.
  const own = health.problems.filter(
    (problem) => problem.node === node && (!problem.instances || problem.code === Reason.ioSuspended),
  );
  const obstacle = state === 'member' ? undefined : findProblemBlockingRecovery(health);

  // Show the node's Ganeti role only if this host is the current master. Any other host may have an outdated
  // ssconf, because Ganeti does not update the files of offline nodes.
  const successor = plan.master.isReplaced ? plan.master.newer[0]?.master : undefined;
  const inGaneti =
    snapshot.onMaster && successor === undefined
      ? `In Ganeti it is ${ROLES[role]}`
      : `For its state in Ganeti, run this on the master, ${successor ?? snapshot.ssconf.masterNode}`;
  const doProblemsShowState = own.length > 0 && (state !== 'member' || role === 'offline');

  return {
    name: node,
    lead: doProblemsShowState ? [] : [`${node} ${describeNodeState(findNode(plan, node))}. ${inGaneti}`],
    problems: own.length === 0 && obstacle !== undefined ? [obstacle] : own,
    notes: [...describeFailureOf(node, facts), ...describeIncidentsAndInstances(node, facts)],
    ...collectDetails(node, facts),
  };
}

function describeIncidentsAndInstances(
  node: string,
  { incidents, health }: WhyCommandFacts,
): readonly string[] {
  const notes = incidents
    .filter((incident) => incident.node === node)
    .map(({ status, text }) => `Its incident is ${status}: ${text}`);

  const notRunning = (health.instances ?? [])
    .filter((entry) => entry.node === node && isInstanceUnavailable(entry))
    .map(({ instance }) => instance);
  if (notRunning.length > 0) {
    notes.push(
      formatWithRemedy(
        `Not seen running there: ${formatTruncatedList(notRunning)}`,
        advise('See', shell`gnt-ha why ${notRunning[0]}`),
      ),
    );
  }
  return notes;
}

/** Describes who fenced the node and who marked it offline, as far as there are records of it. */
function describeFailureOf(node: string, { plan, events }: WhyCommandFacts): readonly string[] {
  const state = findNode(plan, node);
  const completedMs = state.state === 'fenced' ? findLastFencing(state.fencings)?.completedMs : undefined;
  if (completedMs === undefined) return [];

  const ended = events
    .filter((entry) => entry.event === 'offline-submitted' || entry.event === 'job-ended')
    .findLast(
      (entry) =>
        entry.node === node && entry.at >= completedMs && (!('what' in entry) || entry.what === 'offline'),
    );
  const hasFailed = ended?.event === 'job-ended' && ended.outcome !== 'success';
  const isMarked = ended !== undefined && !hasFailed && plan.input.offlineInGaneti.includes(node);
  const marked = isMarked ? `, and ganeti-ha marked it offline (job ${ended.job})` : '';
  return [`It ${describeProofOfPowerOff(state)} at ${formatTime(completedMs)}${marked}.`];
}

function collectDetails(node: string, facts: WhyCommandFacts): Pick<Explanation, 'evidence' | 'json'> {
  const { state, reasons } = findNode(facts.plan, node);
  const decision = findPlannedNodeAction(facts.plan, node);
  const evidence = evidenceAbout(node, facts.snapshot);
  const role = describeRole(node, facts);

  const rows = evidence.map(({ atMs, source, what }) => [formatTime(atMs), source, what]);
  const lines = [
    ...formatSection('evidence, oldest first', formatTable(rows)),
    '',
    `state: ${state}`,
    ...reasons.map(({ text }) => `  ${text}`),
    `next action: ${decision.kind}`,
    `  ${decision.text}${'rule' in decision ? ` (rule ${decision.rule})` : ''}`,
    ...(role ? [`master role: ${role.status}`, `  ${role.text}`, `  a start here would ${role.start}`] : []),
  ];
  return { evidence: lines, json: { kind: 'node', state, reasons, evidence, decision, masterRole: role } };
}

type WithoutNode<Decision> = Decision extends unknown ? Omit<Decision, 'node'> : never;

/** The action that ganeti-ha plans for a node, as the JSON output shows it, without the node's name. */
export type PlannedNodeActionView = WithoutNode<MarkOfflineOrReadmitDecision>;

/**
 * Returns what ganeti-ha will do next with a node, such as marking it offline. Throws for a node that is not
 * in the plan.
 */
export function findPlannedNodeAction(plan: NodePassPlan, node: string): PlannedNodeActionView {
  const found = plan.nodes.find((entry) => entry.node === node);
  if (found === undefined) throw new Error(`no decision about ${node}`);
  const { node: _node, ...decision } = found;

  return decision;
}

interface MasterRoleView {
  readonly status: MasterStatus['kind'];
  readonly text: string;
  /** A description of what starting the master role on this node would do. */
  readonly start: string;
}

/**
 * Describes whether `node` is the master, and what starting the master role there would do. Returns undefined
 * if the facts were collected on another node.
 */
function describeRole(node: string, { role }: WhyCommandFacts): MasterRoleView | undefined {
  const decision = role && predictMasterRoleStart(role);
  if (decision === undefined || isMissingFactRequest(decision)) return undefined;

  const { master, actions, refusal, warning } = decision;
  if (!('me' in master) || master.me !== node) return undefined;

  const shown = actions.map((action) => START_STEPS[action.do]).filter((text) => text !== undefined);
  const steps = shown.join(', ') || 'change nothing';
  const start = refusal === undefined ? steps : `fail: ${refusal.code} ${refusal.text}`;
  return {
    status: master.kind,
    text: describeStatus(master),
    start: warning === undefined ? start : `${start} (${warning})`,
  };
}

/**
 * The texts that `gnt-ha why` shows for the steps of starting the master role. Steps that only prepare a
 * master failover are not shown.
 */
const START_STEPS: { readonly [Kind in StartAction['do']]?: string } = {
  'skip-vote': "skip Ganeti's vote",
  'take-master-role': 'take the role',
  'start-master-daemons': 'start the missing parts of the role',
};

function describeStatus(master: MasterStatus & OwnNodeIdentity): string {
  switch (master.kind) {
    case 'confirmed':
      return 'this node is the master';
    case 'other':
      return `ssconf here names ${master.ssconf.masterNode} as master`;
    case 'stale':
      return `ssconf here names this node, but ${describeVotesForOtherMaster(master)} as master`;
    case 'doubtful':
      return `ssconf here names this node, but nothing confirms it: ${master.message}`;
  }
}

/**
 * Returns the evidence that `gnt-ha why --verbose` lists for a node: what the cluster stack reports, the
 * node's role and jobs in Ganeti, and the results of network probes.
 */
function evidenceAbout(node: string, snapshot: NodesSnapshot): readonly NodeStateEvidence[] {
  const { cluster, ganeti, network, nowMs } = snapshot;
  const role = `${node} is ${ROLES[findGanetiRole(node, snapshot)]}`;
  const texts =
    ganeti === undefined ? [`${role}, according to this host's ssconf`] : [role, ...listJobs(node, ganeti)];

  return [
    ...(cluster.evidence.get(node) ?? []),
    ...texts.map((what): NodeStateEvidence => ({ source: 'ganeti', what, atMs: nowMs })),
    ...network
      .filter((answer) => answer.node === node)
      .map(({ what, atMs }): NodeStateEvidence => ({ source: 'network', what, atMs })),
  ];
}

function listJobs(node: string, { jobs, queueDrained }: GanetiSnapshot): readonly string[] {
  const lines = jobs
    .filter((job) => [...job.about, ...job.offlines, ...job.powers].includes(node))
    .map(
      ({ id, status, summary, source }) =>
        `job ${id} is ${status}: ${summary.join(', ')}${source ? `, by ${source}` : ''}`,
    );
  return queueDrained ? [...lines, 'the job queue is drained: it accepts no new jobs'] : lines;
}

const ROLES: Readonly<Record<GanetiNode['role'] | 'online', string>> = {
  master: 'the master',
  candidate: 'a master candidate',
  regular: 'online, but not a master candidate',
  drained: 'drained',
  offline: 'offline',
  online: 'neither offline nor a master candidate',
};

/** Returns the role of a node in Ganeti. Without luxid a drained node is just `online`, because ssconf lacks that flag. */
export function findGanetiRole(
  node: string,
  { ganeti, ssconf }: NodesSnapshot,
): GanetiNode['role'] | 'online' {
  const role = ganeti?.nodes.find(({ name }) => name === node)?.role;
  if (role !== undefined) return role;

  if (ssconf.offlineNodes.includes(node)) return 'offline';
  if (ssconf.masterNode === node) return 'master';
  return ssconf.masterCandidates.includes(node) ? 'candidate' : 'online';
}
