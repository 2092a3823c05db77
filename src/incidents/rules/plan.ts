// Decides the next step for each node that reports a fault.

import { formatTruncatedList } from '../../env/format.ts';
import { shell } from '../../env/quote.ts';
import { describeRefusedInstanceOn } from '../../ganeti/instances.ts';
import type { HandoverFacts } from '../../handover/rules/decide.ts';
import { findPermissionRefusal } from '../../permissions/rules/table.ts';
import { Reason } from '../../problems/codes.ts';
import type { Problem } from '../../problems/problem.ts';
import { advise, formatRemedy } from '../../problems/remedy.ts';
import type { InstanceRepairPlan, RepairBlockReason, RepairNode } from '../../repair/facts.ts';
import type { RepairSnapshot } from '../../repair/load.ts';
import { describeInstanceProblemCause } from '../../repair/rules/problems.ts';
import {
  describeIncidentProgress,
  type FaultReport,
  findEvacuationMode,
  findIncidentRequiringFencing,
  findObsoleteIncidentTags,
  formatEndedIncidentTag,
  formatOpenIncidentTag,
  hasLiveRepair,
  INCIDENT_ACTIONS,
  type Incident,
  type IncidentAction,
  type IncidentStatus,
  type IncidentTag,
  type OpenIncident,
  readIncidentTags,
} from '../../state/incident-tags.ts';
import type { StoredFaultReport } from '../report-store.ts';
import {
  blockEvacuationOnMajorityFault,
  type FaultHandlingBlocker,
  type FaultyNode,
  findEvacuationBlocker,
} from './evacuation.ts';
import type { NodeDiagnoses } from './faults.ts';
import { findLiveRepairBlocker } from './live-repair.ts';
import { decideSwitchover, type SwitchoverStep } from './next-master.ts';

/** The progress of a repair command on a faulty node. The same type tracks the fencing of a faulty node. */
export type RepairCommandState =
  | { readonly kind: 'running' }
  | { readonly kind: 'ended'; readonly success: boolean; readonly text: string }
  /** The node has never started the command. */
  | { readonly kind: 'unknown' };

/** The fault reports of all nodes, and the progress of the reactions to them. */
export interface IncidentFacts extends NodeDiagnoses {
  readonly master: string;
  /** The facts for a handover of the master role. They are set whenever the master reports a fault. */
  readonly switchover?: HandoverFacts | undefined;
  /** Earlier reports, which the master candidates have kept. */
  readonly kept?: readonly StoredFaultReport[];
  /** The state of each repair command or fencing operation, by `formatRepairCommandId`. */
  readonly commands: ReadonlyMap<string, RepairCommandState>;
  /** The node whose evacuation has only just begun, so that luxid does not show its incident tag yet. */
  readonly starting: string | undefined;
  /** The node whose live repair has only just begun, so that luxid does not show its incident tag yet. */
  readonly startingRepair?: string | undefined;
}

/** The next action in handling a node's faults. `text` gives the reason for the administrator. */
export type IncidentHandlingStep =
  | {
      readonly kind: 'tag';
      readonly text: string;
      readonly uuids: readonly string[];
      readonly outcome: 'started' | 'completed' | 'failed' | 'canceled' | 'forgotten';
      readonly set: readonly string[];
      readonly remove: readonly string[];
      /** The Ganeti node flag to set in the job that changes the tags. */
      readonly flag?: 'drained' | 'offline';
    }
  /** Starts the repair command on the node, or queries its progress. */
  | {
      readonly kind: 'command';
      readonly text: string;
      readonly incident: OpenIncident;
      readonly report: FaultReport | undefined;
    }
  | { readonly kind: 'fence'; readonly text: string; readonly incident: OpenIncident }
  | SwitchoverStep
  | FaultHandlingBlocker;

/** A step that starts or ends incidents with a job that changes the node's tags. */
export type IncidentTagChange = Extract<IncidentHandlingStep, { kind: 'tag' }>;

/**
 * The last job that was submitted to change each node's incident tags. The map is kept only in memory,
 * because submitting such a job again after a restart is harmless.
 */
export type LastIncidentJobByNode = Map<
  string,
  { readonly step: IncidentTagChange; readonly job: number; readonly atMs: number }
>;

/**
 * How long to wait for a job to change a node's incident tags before submitting the job again. luxid normally
 * shows the new tags much sooner.
 */
export const INCIDENT_JOB_RETRY_MS = 60_000;

/** What is known about the faults of one node, and what is done next. */
export interface IncidentDecision {
  readonly node: string;
  readonly incidents: readonly Omit<Incident, 'jobs'>[];
  readonly step: IncidentHandlingStep | undefined;
}

/**
 * Returns the ID of an incident's repair command. The ID includes the start time, so that the command runs
 * again if the same fault returns after its tag was removed.
 */
export function formatRepairCommandId({ uuid, since }: Pick<OpenIncident, 'uuid' | 'since'>): string {
  return `${uuid}.${since}`;
}

/**
 * Decides the next step for each node that reports a fault.
 *
 * No step moves instances. To evacuate a node, one step drains it and sets an incident tag. That tag allows
 * the maintenance daemon's instance repairs to empty the node. A last step marks the node offline.
 */
export function decideNextIncidentSteps(
  snapshot: RepairSnapshot,
  facts: IncidentFacts,
): readonly IncidentDecision[] {
  const nodes = [...snapshot.facts.nodes.values()];
  const mayBeEvacuating = ({ name, tags }: RepairNode): boolean =>
    findEvacuationMode(tags) !== undefined || snapshot.tagging.has(`node ${name}`);
  let emptied = nodes.find(mayBeEvacuating)?.name ?? facts.starting;
  let repaired = facts.startingRepair;

  const decisions: IncidentDecision[] = [];
  for (const node of nodes) {
    const tags = readIncidentTags(node.tags);
    const noted = listCurrentReports(node, facts).filter(
      ({ uuid }) => !tags.some((tag) => tag.uuid === uuid),
    );
    if (tags.length === 0 && noted.length === 0) continue;

    const nodeCase = { node, tags, noted, emptied, repaired, snapshot, answers: facts };
    const next = findWait(nodeCase) ?? decideStep(nodeCase);
    const incidents = listIncidents(nodeCase, next);
    decisions.push({ node: node.name, incidents, step: next.kind === 'wait' ? undefined : next });

    // Remember an evacuation or a live repair that starts now, so that no later node in this loop starts
    // another.
    const newTags = next.kind === 'tag' ? next.set : [];
    if (findEvacuationMode(newTags) !== undefined) emptied = node.name;
    if (hasLiveRepair(newTags)) repaired = node.name;
  }
  return decisions;
}

function isOffline({ state }: RepairNode): boolean {
  return state === 'dead' || state === 'offline-running';
}

/** Returns the faults that the node reports now. An offline node has none, because it is no longer polled. */
function listCurrentReports(node: RepairNode, { reports }: IncidentFacts): readonly FaultReport[] {
  if (isOffline(node)) return [];
  return reports.get(node.name) ?? [];
}

/** Returns one incident for each tag of the node, and for each of its faults that has no tag yet. */
function listIncidents(
  { node, tags, noted, answers }: NodeCase,
  next: IncidentHandlingStep,
): IncidentDecision['incidents'] {
  const reports = [...listCurrentReports(node, answers), ...(answers.kept ?? [])];

  return [...tags, ...noted].map((tagOrReport) => {
    const { uuid } = tagOrReport;
    const report = reports.find((candidate) => candidate.uuid === uuid);
    const action = report?.action ?? ('action' in tagOrReport ? tagOrReport.action : undefined);
    const status: IncidentStatus = 'status' in tagOrReport ? tagOrReport.status : 'noted';

    // For an open incident, `tag` is the tag that the node will get if the incident succeeds.
    const hasEnded = 'status' in tagOrReport && tagOrReport.status !== 'pending';
    const tag = hasEnded ? tagOrReport.tag : formatEndedIncidentTag('repairready', uuid);
    const text = hasEnded ? describeEnd(tagOrReport, node.name) : next.text;

    return {
      uuid,
      node: node.name,
      action,
      status,
      tag,
      text,
      script: report?.script,
      original: report?.original,
    };
  });
}

function wait(text: string): FaultHandlingBlocker {
  return { kind: 'wait', text };
}

/**
 * Returns why the handling of the node's faults has to wait: it is not permitted now, a job is changing the
 * node, or the node's state is unknown.
 */
function findWait({ node, snapshot, noted, tags }: NodeCase): FaultHandlingBlocker | undefined {
  const { name, state } = node;
  const refusal = findPermissionRefusal(snapshot.facts.permissionContext, 'react-to-fault');

  // Unlike a pause, repairs may stay off for good without a warning, so the fault needs a problem of its own.
  // Scenario: `with-repairs-off-a-fault-is-reported-and-moves-nothing`.
  const hasOpenFault = noted.length > 0 || tags.some(({ status }) => status === 'pending');
  if (refusal?.kind === 'repairs-off' && hasOpenFault) {
    const text = `${name} reports a fault, and nothing is done about it: ${refusal.text}`;
    const remedy = advise('Fix the fault. To empty the node first, run', shell`gnt-ha maintenance ${name}`);
    return { kind: 'blocked', code: Reason.nodeFault, text, remedy };
  }
  if (refusal !== undefined) return wait(`nothing new starts: ${refusal.text}`);

  if (snapshot.tagging.has(`node ${name}`)) return wait(`a job changes ${name}`);
  return state === 'unknown' ? wait(`the state of ${name} is not known`) : undefined;
}

function describeEnd(tag: Exclude<IncidentTag, OpenIncident>, node: string): string {
  if (tag.status === 'canceled') {
    return `the fault is ignored as long as ${node} reports it. To react to it again: ${shell`gnt-ha readmit --retry ${node}`}`;
  }

  const why = tag.status === 'failed' ? advise('To see why', shell`gnt-ha report --log ${node}`) : [];
  const remedy = [...why, ...advise(`When ${node} is healthy, run`, shell`gnt-ha readmit ${node}`)];
  return `${describeIncidentProgress(tag)}. ${formatRemedy(remedy)}`;
}

interface NodeCase extends FaultyNode {
  readonly answers: IncidentFacts;
  readonly tags: readonly IncidentTag[];
  /** The reported faults that have no incident tag yet. */
  readonly noted: readonly FaultReport[];
}

/** Returns the next step for the node, or what it waits for. */
function decideStep(nodeCase: NodeCase): IncidentHandlingStep {
  const { node, tags, noted } = nodeCase;
  const obsolete = findObsoleteIncidentTags(node.tags);
  if (obsolete.length > 0) return endIncidents(obsolete, 'forgotten', 'it was cancelled');

  // A more severe fault must not wait for the end of the reaction to a lesser one.
  const open = tags.filter((tag) => tag.status === 'pending');
  const [worst] = noted.toSorted((a, b) => severityOf(b.action) - severityOf(a.action));
  const hasWorseFault =
    worst !== undefined && open.every(({ action }) => severityOf(action) < severityOf(worst.action));
  if (hasWorseFault) return decideOnNewFault(nodeCase, worst);

  const fencing = findIncidentRequiringFencing(node.tags);
  if (fencing !== undefined && !isOffline(node)) return continueFencing(nodeCase, fencing);
  if (findEvacuationMode(node.tags) !== undefined) return continueEvacuation(nodeCase, open);

  const [liveRepair] = open;
  if (liveRepair !== undefined) return continueLiveRepair(nodeCase, liveRepair);

  return forgetCanceledFault(nodeCase) ?? wait('');
}

/** Returns the step that starts an incident for a new fault, or why the incident cannot start yet. */
function decideOnNewFault(nodeCase: NodeCase, report: FaultReport): IncidentHandlingStep {
  const { node, snapshot } = nodeCase;
  const isLiveRepair = report.action === 'live-repair';

  const commonBlock = isLiveRepair ? undefined : blockEvacuationOnMajorityFault(nodeCase);
  if (commonBlock !== undefined) return commonBlock;
  if (!report.isConfirmed) return wait(`${node.name} is asked again before anything is done`);

  const block = isLiveRepair ? findLiveRepairBlocker(nodeCase) : findObstacle(nodeCase, report);
  return block ?? startIncident(node, report, snapshot);
}

/**
 * Returns the step that removes a cancelled incident's tag from the node, once the fault is gone. The fault
 * counts as gone only if all diagnose scripts ran without errors.
 */
function forgetCanceledFault({ node, tags, answers }: NodeCase): IncidentHandlingStep | undefined {
  const reports = answers.reports.get(node.name);
  const isDiagnosisComplete = reports !== undefined && answers.problems.get(node.name)?.length === 0;
  if (!isDiagnosisComplete) return undefined;

  const gone = tags.find(
    ({ status, uuid }) => status === 'canceled' && reports.every((report) => report.uuid !== uuid),
  );
  if (gone === undefined) return undefined;

  return endIncidents([gone], 'forgotten', `${node.name} does not report this fault any more`);
}

function severityOf(action: IncidentAction): number {
  return INCIDENT_ACTIONS.indexOf(action);
}

/** Returns what has to happen before the node is emptied, if anything. */
function findObstacle(nodeCase: NodeCase, report: FaultReport): IncidentHandlingStep | undefined {
  const { master, switchover } = nodeCase.answers;
  const block = findEvacuationBlocker(nodeCase, report);
  if (block !== undefined || nodeCase.node.name !== master) return block;

  if (switchover === undefined) return wait(`${master} has not answered yet`);
  return decideSwitchover(nodeCase, switchover, report.action === 'fence');
}

/**
 * The deadline for fencing a faulty node and marking it offline, counted from the start of the incident.
 *
 * A fenced node that is still in service by then has rebooted or never lost power, so the incident fails.
 */
const FENCING_MS = 600_000;

/**
 * Returns the next step for a node whose incident tag says that it is to be fenced.
 *
 * The tag alone is not trusted, because anybody who may write node tags can forge it. The node must still
 * report the fault, and must pass the safety checks for fencing again.
 */
function continueFencing(nodeCase: NodeCase, incident: OpenIncident): IncidentHandlingStep {
  const { snapshot, answers } = nodeCase;
  const { name } = nodeCase.node;

  const fencing = answers.commands.get(formatRepairCommandId(incident));
  if (fencing?.kind === 'ended' && !fencing.success) return endIncidents([incident], 'failed', fencing.text);
  if (fencing?.kind === 'running') return wait(`Pacemaker fences ${name}`);

  const reports = answers.reports.get(name);
  if (reports === undefined || !snapshot.living.includes(name)) return wait(`${name} has not answered yet`);

  const report = reports.find(({ uuid, action }) => uuid === incident.uuid && action === 'fence');
  if (report === undefined) {
    return endIncidents([incident], 'forgotten', `${name} does not report this fault any more`);
  }

  const wasFenced = fencing !== undefined;
  if (wasFenced) {
    const ageMs = snapshot.facts.nowMs - incident.since * 1_000;
    return ageMs < FENCING_MS
      ? wait(`${name} was fenced, and is marked offline next`)
      : endIncidents([incident], 'failed', `${name} was fenced, but is still in service`);
  }

  const block = blockEvacuationOnMajorityFault(nodeCase) ?? findObstacle(nodeCase, report);
  return block ?? { kind: 'fence', incident, text: `Pacemaker fences ${name}` };
}

function startIncident(
  { name, state }: RepairNode,
  { uuid, action, command }: FaultReport,
  { facts }: RepairSnapshot,
): IncidentHandlingStep {
  const isEvacuation = action !== 'live-repair';
  if (!isEvacuation && command === undefined) {
    const text = `the report of ${name} names no repair command, so nothing was run. Correct its diagnose script`;
    return endIncidents([{ uuid }], 'failed', text);
  }

  const step: IncidentTagChange = {
    kind: 'tag',
    outcome: 'started',
    uuids: [uuid],
    remove: [],
    set: [formatOpenIncidentTag({ uuid, action, since: Math.floor(facts.nowMs / 1_000) })],
    text: isEvacuation
      ? `${name} reports a fault (${action}): its instances leave it`
      : `${name} reports a fault: the command ${command} repairs it`,
  };

  // A node that is to be fenced is not drained, because a drain would start failovers before the fencing.
  const needsDrain = isEvacuation && action !== 'fence' && state !== 'drained';
  return needsDrain ? { ...step, flag: 'drained' } : step;
}

/**
 * Returns the step that replaces the incidents' tags with tags that record the outcome. The outcome
 * `forgotten` only removes the tags.
 */
function endIncidents(
  tags: readonly { readonly uuid: string; readonly tag?: string }[],
  outcome: 'completed' | 'failed' | 'canceled' | 'forgotten',
  text: string,
): IncidentTagChange {
  const words = { completed: 'repairready', failed: 'repairfailed', canceled: 'repaircanceled' } as const;
  const uuids = tags.map(({ uuid }) => uuid);
  const set =
    outcome === 'forgotten' ? [] : uuids.map((uuid) => formatEndedIncidentTag(words[outcome], uuid));
  const remove = tags.map(({ tag }) => tag).filter((tag) => tag !== undefined);
  return { kind: 'tag', outcome, uuids, set, remove, text };
}

/**
 * Returns the next step of a running evacuation. Waits until no more instances can leave the node, and then
 * ends the node's incidents.
 */
function continueEvacuation(nodeCase: NodeCase, open: readonly OpenIncident[]): IncidentHandlingStep {
  const { name, state } = nodeCase.node;
  const { facts, plan } = nodeCase.snapshot;
  if (state === 'online' || state === 'not-vm-capable') {
    return endIncidents(open, 'canceled', `somebody undrained ${name}, so its instances stay`);
  }

  const remaining = new Set(
    facts.instances
      .filter(({ primary, secondary }) => primary === name || secondary === name)
      .map((instance) => instance.name),
  );
  if (remaining.size === 0) return finishEvacuation(nodeCase, open);

  const blocked = plan.instances.filter(({ instance }) => remaining.has(instance)).filter(isBlocked);
  if (blocked.length < remaining.size) {
    return wait(
      `instances that still have to leave ${name}: ${remaining.size} (${formatTruncatedList([...remaining])})`,
    );
  }

  const causes = blocked.map(
    (instancePlan) => `${instancePlan.instance} (${describeInstanceProblemCause(instancePlan)})`,
  );
  return endIncidents(
    open,
    'failed',
    `these instances cannot leave ${name}: ${formatTruncatedList(causes, '; ')}`,
  );
}

/**
 * Completes the incidents of a node that has no instances left in Ganeti, and marks a drained node offline.
 */
function finishEvacuation({ node, snapshot }: NodeCase, open: readonly OpenIncident[]): IncidentHandlingStep {
  const doubt = describeRefusedInstanceOn(node.name, snapshot.refused);
  if (doubt !== undefined) return wait(doubt);

  const completion = endIncidents(open, 'completed', `${node.name} is empty`);
  if (node.state !== 'drained') return completion;

  // A job that replaces a DRBD secondary locks this node until the resync ends. Do not mark the node offline
  // yet: our job would wait for that lock, and keep all other nodes locked meanwhile.
  const mirrorJob = snapshot.facts.jobs.find(
    ({ status, step }) => status === 'unfinished' && step === 'replace-secondary',
  );
  if (mirrorJob !== undefined) return wait(`job ${mirrorJob.id} still copies a new mirror`);

  return findRemainingGuest(node.name, snapshot) ?? { ...completion, flag: 'offline' };
}

/**
 * Checks that no guest still runs on an evacuated node. Otherwise returns why the node must stay online.
 *
 * Ganeti's configuration does not prove that a node is empty. Once the node is offline, no job can reach a
 * guest there.
 */
function findRemainingGuest(
  name: string,
  { instancesSnapshot }: RepairSnapshot,
): IncidentHandlingStep | undefined {
  const answer = instancesSnapshot.answers.get(name);
  if (answer?.kind === 'no-reply') return wait(`${name} does not list its instances: ${answer.message}`);

  const guests = answer?.kind === 'answered' ? [...answer.guests.keys()] : [];
  const foreign = guests.find((guest) => !instancesSnapshot.instances.has(guest));
  if (foreign !== undefined) {
    return {
      kind: 'blocked',
      text: `${name} is not marked offline: it runs ${foreign}, which Ganeti does not know`,
      code: Reason.nodeFault,
      remedy: advise(`Move or stop ${foreign} by hand.`),
    };
  }

  return guests.length === 0 ? undefined : wait(`${name} still has a process of ${guests.join(', ')}`);
}

/** The reasons for a blocked repair that clear without an administrator. */
const TEMPORARY_BLOCKS: readonly RepairBlockReason[] = [
  'node-unknown',
  'not-observed',
  'node-silent',
  'node-absent',
  'migration',
  'busy',
  'user-down',
  'resync',
];

/** Whether the instance cannot move until an administrator intervenes. */
function isBlocked({ state, diagnosis, policy }: InstanceRepairPlan): boolean {
  if (policy.kind === 'suspended') return policy.untilMs === undefined;
  if (diagnosis.kind === 'blocked') return !TEMPORARY_BLOCKS.includes(diagnosis.rule);
  return state === 'failed' || state === 'unclear' || state === 'not-allowed';
}

function continueLiveRepair({ node, answers }: NodeCase, incident: OpenIncident): IncidentHandlingStep {
  const { name } = node;
  const command = answers.commands.get(formatRepairCommandId(incident));
  if (command?.kind === 'ended') {
    return endIncidents([incident], command.success ? 'completed' : 'failed', command.text);
  }

  // Wait for the node's fault report, which a new master may not have yet. The name of the repair command is
  // only in that report, not in the incident tag.
  const reports = answers.reports.get(name);
  if (reports === undefined) return wait(`${name} has not answered yet`);

  const report = reports.find(({ uuid }) => uuid === incident.uuid);
  if (command?.kind === 'unknown' && report === undefined) {
    return endIncidents([incident], 'forgotten', `${name} does not report this fault any more`);
  }
  return { kind: 'command', incident, report, text: `the repair command runs on ${name}` };
}

/**
 * Returns a node whose incident has only just begun: the job that tags the node was submitted, but luxid does
 * not show the tag yet.
 *
 * @param isOfKind Selects either evacuations or live repairs, by their tags.
 */
export function findNodeAwaitingIncidentTag(
  { facts }: RepairSnapshot,
  submitted: LastIncidentJobByNode,
  isOfKind: (tags: readonly string[]) => boolean,
): string | undefined {
  for (const [node, { step, atMs }] of submitted) {
    const isRecent = Math.abs(facts.nowMs - atMs) < INCIDENT_JOB_RETRY_MS;
    const isShown = readIncidentTags(facts.nodes.get(node)?.tags).some(({ uuid }) =>
      step.uuids.includes(uuid),
    );
    if (isOfKind(step.set) && isRecent && !isShown) return node;
  }
  return undefined;
}

/** Returns a problem for each fault whose automatic handling is blocked or has failed, without duplicates. */
export function listIncidentProblems(decisions: readonly IncidentDecision[]): readonly Problem[] {
  const all: Problem[] = [];
  for (const { node, incidents, step } of decisions) {
    if (step?.kind === 'blocked') all.push({ code: step.code, node, text: step.text, remedy: step.remedy });
    if (incidents.some(({ status }) => status === 'failed')) {
      all.push({ code: Reason.nodeFault, node, text: `${node} reported a fault, and the reaction failed` });
    }
  }

  return [...new Map(all.map((reason) => [reason.text, reason])).values()];
}
