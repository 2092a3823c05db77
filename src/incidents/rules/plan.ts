// Decides the next step for each node that reports a fault.

import { listSome } from '../../env/format.ts';
import { findRefusal } from '../../permissions/rules/table.ts';
import { Reason } from '../../problems/codes.ts';
import type { Problem } from '../../problems/problem.ts';
import { advise } from '../../problems/remedy.ts';
import type { BlockReason, InstancePlan, RepairNode } from '../../repair/facts.ts';
import type { RepairSnapshot } from '../../repair/load.ts';
import { describeCause } from '../../repair/rules/problems.ts';
import {
  describeReaction,
  type FaultReport,
  findEvacuation,
  findFencing,
  findObsoleteTags,
  formatFinalTag,
  formatOpenTag,
  hasLiveRepair,
  INCIDENT_ACTIONS,
  type Incident,
  type IncidentAction,
  type IncidentStatus,
  type IncidentTag,
  type OpenIncident,
  readIncidentTags,
} from '../../state/incident-tags.ts';
import type { KeptReport } from '../kept-reports.ts';
import type { NodeAnswers } from './common.ts';
import { type Block, type FaultyNode, findCommonBlock, findEvacuationBlock } from './evacuation.ts';
import { findLiveRepairBlock } from './live-repair.ts';
import { decideSwitchover, type SwitchoverFacts, type SwitchoverStep } from './next-master.ts';

/** The answer of a node about the repair command of an incident, or that of Pacemaker about its fencing. */
export type CommandState =
  | { readonly kind: 'running' }
  | { readonly kind: 'ended'; readonly success: boolean; readonly text: string }
  /** The node never started it. */
  | { readonly kind: 'unknown' };

/** What the nodes themselves reported. Everything else comes from the last repair pass. */
export interface IncidentFacts extends NodeAnswers {
  readonly master: string;
  /** Only if the master reports a fault, and Pacemaker manages its role. */
  readonly switchover?: SwitchoverFacts | undefined;
  /** Earlier reports, which the master candidates have kept. */
  readonly kept?: readonly KeptReport[];
  /** Key: `commandKey`. */
  readonly commands: ReadonlyMap<string, CommandState>;
  /** A node that a job has just begun to empty. Ganeti may not show its tag yet. */
  readonly starting: string | undefined;
  /** The same for a live repair. */
  readonly startingRepair?: string | undefined;
}

/** The next step for a node. `text` says why. */
export type IncidentStep =
  | {
      readonly kind: 'tag';
      readonly text: string;
      readonly uuids: readonly string[];
      readonly outcome: 'started' | 'completed' | 'failed' | 'canceled' | 'forgotten';
      readonly set: readonly string[];
      readonly remove: readonly string[];
      /** The same job changes this flag of the node. */
      readonly flag?: 'drained' | 'offline';
    }
  /** Starts the repair command on the node, or asks how far it is. */
  | {
      readonly kind: 'command';
      readonly text: string;
      readonly incident: OpenIncident;
      readonly report: FaultReport | undefined;
    }
  | { readonly kind: 'fence'; readonly text: string; readonly incident: OpenIncident }
  | SwitchoverStep
  | Block;

export type TagStep = Extract<IncidentStep, { kind: 'tag' }>;

/** The last job for each node. Only in memory: every step may be done twice. */
export type IncidentJobs = Map<
  string,
  { readonly step: TagStep; readonly job: number; readonly atMs: number }
>;

/** A job that did not help is submitted again after this time. It also covers the delay until luxid shows a change. */
export const AGAIN_MS = 60_000;

/** What is known about the faults of one node, and what is done next. */
export interface IncidentDecision {
  readonly node: string;
  readonly incidents: readonly Omit<Incident, 'jobs'>[];
  readonly step: IncidentStep | undefined;
}

/** The same fault may come back after its tag was removed. Its command must then run again. */
export function commandKey({ uuid, since }: Pick<OpenIncident, 'uuid' | 'since'>): string {
  return `${uuid}.${since}`;
}

/**
 * Decides how to react to the faults that nodes report. Pure. It only drains such a node, and decides when it is
 * done: the repair pass moves the instances, because the node's tag allows that.
 */
export function decideIncidents(snapshot: RepairSnapshot, facts: IncidentFacts): readonly IncidentDecision[] {
  const nodes = [...snapshot.facts.nodes.values()];
  let emptied =
    nodes.find(({ name, tags }) => findEvacuation(tags) !== undefined || snapshot.tagging.has(`node ${name}`))
      ?.name ?? facts.starting;
  let repaired = facts.startingRepair;
  return nodes.flatMap((node): readonly IncidentDecision[] => {
    const tags = readIncidentTags(node.tags);
    // Nobody asks an offline node any more.
    const isOffline = node.state === 'dead' || node.state === 'offline-running';
    const reports = isOffline ? [] : (facts.reports.get(node.name) ?? []);
    const noted = reports.filter(({ uuid }) => !tags.some((tag) => tag.uuid === uuid));
    if (tags.length + noted.length === 0) return [];
    const nodeCase = { node, tags, noted, emptied, repaired, snapshot, answers: facts };
    const next = findWait(nodeCase) ?? decideStep(nodeCase);
    if (next.kind === 'tag' && findEvacuation(next.set) !== undefined) emptied = node.name;
    if (next.kind === 'tag' && hasLiveRepair(next.set)) repaired = node.name;
    const known = [...reports, ...(facts.kept ?? [])];
    const incidents = [...tags, ...noted].map((found) => {
      const { uuid } = found;
      const ofTag = 'action' in found ? found.action : undefined;
      const { script, action = ofTag, original } = known.find((report) => report.uuid === uuid) ?? {};
      const status: IncidentStatus = 'status' in found ? found.status : 'noted';
      const outlook =
        'status' in found && found.status !== 'pending'
          ? { tag: found.tag, text: describeEnd(found, node.name) }
          : { tag: formatFinalTag('repairready', uuid), text: next.text };
      return { uuid, node: node.name, action, status, ...outlook, script, original };
    });
    return [{ node: node.name, incidents, step: next.kind === 'wait' ? undefined : next }];
  });
}

function wait(text: string): Block {
  return { kind: 'wait', text };
}

/** Returns why nothing can be done now for the node. */
function findWait({ node: { name, state }, snapshot }: NodeCase): Block | undefined {
  const refusal = findRefusal(snapshot.facts.situation, 'react-to-fault');
  if (refusal !== undefined) return wait(`nothing new starts: ${refusal.text}`);
  if (snapshot.tagging.has(`node ${name}`)) return wait(`a job changes ${name}`);
  return state === 'unknown' ? wait(`the state of ${name} is not known`) : undefined;
}

function describeEnd(tag: Exclude<IncidentTag, OpenIncident>, node: string): string {
  if (tag.status === 'canceled') {
    return `the fault is ignored as long as ${node} reports it. To react to it again: gnt-ha readmit --retry ${node}`;
  }
  const why = tag.status === 'failed' ? ` To see why: gnt-ha report --log ${node} #` : '';
  return `${describeReaction(tag)}.${why} When ${node} is healthy, run: gnt-ha readmit ${node}`;
}

interface NodeCase extends FaultyNode {
  readonly answers: IncidentFacts;
  readonly tags: readonly IncidentTag[];
  /** Reports without a tag. Nothing was done about them yet. */
  readonly noted: readonly FaultReport[];
}

/** Returns the next step, or what is waited for. */
function decideStep(nodeCase: NodeCase): IncidentStep {
  const { node, tags, noted, snapshot, answers } = nodeCase;
  const obsolete = findObsoleteTags(node.tags);
  if (obsolete.length > 0) return endIncidents(obsolete, 'forgotten', 'it was cancelled');
  const open = tags.filter((tag) => tag.status === 'pending');
  const [worst] = noted.toSorted((a, b) => severityOf(b.action) - severityOf(a.action));
  // A more severe fault must not wait for the end of the first reaction.
  if (worst !== undefined && open.every(({ action }) => severityOf(action) < severityOf(worst.action))) {
    const common = worst.action === 'live-repair' ? undefined : findCommonBlock(nodeCase);
    if (common !== undefined) return common;
    if (!worst.isConfirmed) return wait(`${node.name} is asked again before anything is done`);
    const block =
      worst.action === 'live-repair' ? findLiveRepairBlock(nodeCase) : findObstacle(nodeCase, worst);
    return block ?? startIncident(node, worst, snapshot);
  }
  const fencing = findFencing(node.tags);
  if (fencing !== undefined && node.state !== 'dead' && node.state !== 'offline-running') {
    return continueFencing(nodeCase, fencing);
  }
  if (findEvacuation(node.tags) !== undefined) return continueEvacuation(nodeCase, open);
  const [incident] = open;
  if (incident !== undefined) return continueLiveRepair(nodeCase, incident);
  const reports = answers.reports.get(node.name);
  const old = tags.find(
    ({ status, uuid }) => status === 'canceled' && reports?.every((report) => report.uuid !== uuid) === true,
  );
  if (old === undefined || answers.problems.get(node.name)?.length !== 0) return wait('');
  return endIncidents([old], 'forgotten', `${node.name} does not report this fault any more`);
}

function severityOf(action: IncidentAction): number {
  return INCIDENT_ACTIONS.indexOf(action);
}

/** Returns what has to happen before the node is emptied, if anything. */
function findObstacle(nodeCase: NodeCase, report: FaultReport): IncidentStep | undefined {
  const { master, switchover } = nodeCase.answers;
  const block = findEvacuationBlock(nodeCase, report);
  if (block !== undefined || nodeCase.node.name !== master) return block;
  return decideSwitchover(nodeCase, switchover, report.action === 'fence');
}

/** A node that is still in service this long after its fencing has come back, or was never off. */
const FENCING_MS = 600_000;

/** Anybody who may write tags can forge this one. So the node's own report and all rules count again. */
function continueFencing(nodeCase: NodeCase, incident: OpenIncident): IncidentStep {
  const { snapshot, answers } = nodeCase;
  const { name } = nodeCase.node;
  const fencing = answers.commands.get(commandKey(incident));
  if (fencing?.kind === 'ended' && !fencing.success) return endIncidents([incident], 'failed', fencing.text);
  if (fencing?.kind === 'running') return wait(`Pacemaker fences ${name}`);
  const reports = answers.reports.get(name);
  const report = reports?.find(({ uuid, action }) => uuid === incident.uuid && action === 'fence');
  if (reports === undefined || !snapshot.living.includes(name)) return wait(`${name} has not answered yet`);
  if (report === undefined) {
    return endIncidents([incident], 'forgotten', `${name} does not report this fault any more`);
  }
  if (fencing !== undefined) {
    return snapshot.facts.nowMs - incident.since * 1_000 < FENCING_MS
      ? wait(`${name} was fenced, and is marked offline next`)
      : endIncidents([incident], 'failed', `${name} was fenced, but is still in service`);
  }
  const block = findCommonBlock(nodeCase) ?? findObstacle(nodeCase, report);
  return block ?? { kind: 'fence', incident, text: `Pacemaker fences ${name}` };
}

function startIncident(
  { name, state }: RepairNode,
  { uuid, action, command }: FaultReport,
  { facts: { nowMs } }: RepairSnapshot,
): IncidentStep {
  const isEvacuation = action !== 'live-repair';
  if (!isEvacuation && command === undefined) {
    const text = `the report of ${name} names no repair command, so nothing was run. Correct its diagnose script`;
    return endIncidents([{ uuid }], 'failed', text);
  }
  return {
    kind: 'tag',
    outcome: 'started',
    uuids: [uuid],
    remove: [],
    set: [formatOpenTag({ uuid, action, since: Math.floor(nowMs / 1_000) })],
    text: isEvacuation
      ? `${name} reports a fault (${action}): its instances leave it`
      : `${name} reports a fault: the command ${command} repairs it`,
    // A drain would start failovers before the fencing.
    ...(isEvacuation && action !== 'fence' && state !== 'drained' ? { flag: 'drained' } : {}),
  };
}

/** Replaces the tags of incidents by their final tags. `forgotten`: without a new tag. */
function endIncidents(
  tags: readonly { readonly uuid: string; readonly tag?: string }[],
  outcome: 'completed' | 'failed' | 'canceled' | 'forgotten',
  text: string,
): TagStep {
  const words = { completed: 'repairready', failed: 'repairfailed', canceled: 'repaircanceled' } as const;
  const uuids = tags.map(({ uuid }) => uuid);
  const set = outcome === 'forgotten' ? [] : uuids.map((uuid) => formatFinalTag(words[outcome], uuid));
  return { kind: 'tag', outcome, uuids, set, remove: tags.flatMap(({ tag }) => tag ?? []), text };
}

function continueEvacuation({ node, snapshot }: NodeCase, open: readonly OpenIncident[]): IncidentStep {
  const { name, state } = node;
  const { facts, plan, isComplete } = snapshot;
  if (state === 'online' || state === 'not-vm-capable') {
    return endIncidents(open, 'canceled', `somebody undrained ${name}, so its instances stay`);
  }
  const left = new Set(
    facts.instances.flatMap(({ name: instance, primary, secondary }) =>
      primary === name || secondary === name ? [instance] : [],
    ),
  );
  if (left.size === 0 && !isComplete) {
    return wait('luxid described an instance incompletely, which may be there');
  }
  if (left.size === 0) {
    // That job keeps a lock of the node until its resync ends. An offline job behind it would lock all nodes as long.
    const copy = facts.jobs.find(
      ({ status, step }) => status === 'unfinished' && step === 'replace-secondary',
    );
    if (copy !== undefined && state === 'drained') return wait(`job ${copy.id} still copies a new mirror`);
    const step = endIncidents(open, 'completed', `${name} is empty`);
    return state === 'drained' ? (findRemainingGuest(name, snapshot) ?? { ...step, flag: 'offline' }) : step;
  }
  const lines = plan.instances.filter(({ instance }) => left.has(instance));
  const blockedLines = lines.filter(isBlocked);
  if (blockedLines.length < left.size) {
    return wait(`instances that still have to leave ${name}: ${left.size} (${listSome([...left])})`);
  }
  const why = blockedLines.map((line) => `${line.instance} (${describeCause(line)})`);
  return endIncidents(open, 'failed', `these instances cannot leave ${name}: ${listSome(why, '; ')}`);
}

/** Ganeti's configuration does not prove that a node is empty. Once it is offline, no job reaches a guest there. */
function findRemainingGuest(name: string, { observation }: RepairSnapshot): IncidentStep | undefined {
  const answer = observation.answers.get(name);
  if (answer?.kind === 'no-reply') return wait(`${name} does not list its instances: ${answer.message}`);
  const guests = answer?.kind === 'answered' ? [...answer.guests.keys()] : [];
  const foreign = guests.find((guest) => !observation.instances.has(guest));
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

/** These end without an administrator. */
const PASSING_BLOCKS: readonly BlockReason[] = [
  'node-unknown',
  'not-observed',
  'node-off',
  'migration',
  'busy',
  'user-down',
  'resync',
];

/** Nothing moves this instance until an administrator does something. */
function isBlocked({ state, diagnosis, policy }: InstancePlan): boolean {
  if (policy.kind === 'suspended') return policy.untilMs === undefined;
  if (diagnosis.kind === 'blocked') return !PASSING_BLOCKS.includes(diagnosis.rule);
  return state === 'failed' || state === 'unclear' || state === 'not-allowed';
}

function continueLiveRepair({ node: { name }, answers }: NodeCase, incident: OpenIncident): IncidentStep {
  const { reports, commands } = answers;
  const report = reports.get(name)?.find(({ uuid }) => uuid === incident.uuid);
  const command = commands.get(commandKey(incident));
  if (command?.kind === 'ended') {
    const { success, text } = command;
    return endIncidents([incident], success ? 'completed' : 'failed', text);
  }
  // Without its report, nobody knows the command. The node may not have answered this master yet.
  if (!reports.has(name)) return wait(`${name} has not answered yet`);
  if (command?.kind === 'unknown' && report === undefined) {
    return endIncidents([incident], 'forgotten', `${name} does not report this fault any more`);
  }
  return { kind: 'command', incident, report, text: `the repair command runs on ${name}` };
}

/** Finds a node that a recent job empties or repairs, but whose tag luxid does not show yet. */
export function findStarting(
  { facts: { nodes, nowMs } }: RepairSnapshot,
  submitted: IncidentJobs,
  isOfKind: (tags: readonly string[]) => boolean,
): string | undefined {
  return [...submitted].find(([node, { step, atMs }]) => {
    const isNew = isOfKind(step.set) && Math.abs(nowMs - atMs) < AGAIN_MS;
    const shown = readIncidentTags(nodes.get(node)?.tags);
    return isNew && !shown.some(({ uuid }) => step.uuids.includes(uuid));
  })?.[0];
}

/** What an administrator has to do. Everything else goes on by itself. */
export function findProblems(decisions: readonly IncidentDecision[]): readonly Problem[] {
  const all: Problem[] = [];
  for (const { node, incidents, step } of decisions) {
    if (step?.kind === 'blocked') all.push({ code: step.code, node, text: step.text, remedy: step.remedy });
    if (incidents.some(({ status }) => status === 'failed')) {
      all.push({ code: Reason.nodeFault, node, text: `${node} reported a fault, and the reaction failed` });
    }
  }
  return [...new Map(all.map((reason) => [reason.text, reason])).values()];
}
