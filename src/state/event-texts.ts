// The entries of the event log as text, for commands and for the status page.

import { isReasonCode, REASON_CODE_DEFINITIONS } from '../problems/reasons.ts';
import type { EventFieldsByKind, LogEvent } from './event-log.ts';

/** The wording for each step of a repair. */
export const REPAIR_STEP_TEXTS = {
  'replace-secondary': 'a new secondary',
  start: 'a start',
  migrate: 'a migration',
  failover: 'a failover',
  move: 'a move with its data',
  reinstall: 'new disks and a reinstallation',
} as const;

/** The wording for each outcome of a repair. */
export const REPAIR_OUTCOME_TEXTS = {
  success: 'repaired',
  failure: 'FAILED',
  'not-allowed': 'not-allowed',
} as const;

/** The formatter for each kind of event. `addSubject` prefixes the names of the nodes or instances. */
const EVENT_TEXTS: {
  readonly [Kind in keyof EventFieldsByKind]: (fields: EventFieldsByKind[Kind]) => string;
} = {
  decided: ({ decision, text }) => `to be marked ${decision}: ${text}`,
  blocked: ({ text }) => `blocked: ${text}`,
  problem: ({ code, text }) => `${code} ${text}`,
  'mass-failure': ({ state }) =>
    state === 'on' ? 'more nodes failed than the offline limit allows' : 'the mass failure is over',
  'offline-submitted': ({ job, because }) => `job ${job} to mark it offline: ${because}`,
  'power-submitted': ({ job }) => `job ${job} to power it off`,
  'readmit-submitted': ({ job, because }) => `job ${job} to set it online: ${because}`,
  'master-ip-submitted': ({ job, text }) => `job ${job} to activate the master IP: ${text}`,
  'redist-submitted': ({ job, text }) => `job ${job} to send the configuration: ${text}`,
  'job-blocked': ({ job, blockingJob, did, text }) => {
    const cancellation = did === 'cancelled' ? ', which was cancelled' : '';
    return `job ${job} waited for job ${blockingJob}${cancellation}: ${text}`;
  },
  'job-ended': ({ job, what, outcome, text }) => {
    const detail = text && ` (${text})`;
    return `job ${job} (${what}) ended: ${outcome}${detail}`;
  },
  'fencing-requested': ({ because }) => `fencing requested: ${because}`,
  'power-on-requested': ({ because }) => `power-on requested: ${because}`,
  'powercycle-requested': ({ because }) => `power cycle requested: ${because}`,
  'powercycle-proven': ({ because }) => `counts as fenced: ${because}`,
  'traffic-blocked': () => 'traffic blocked, so that Ganeti does not wait for answers',
  'connections-closed': ({ result }) => `connections: ${result}`,
  'ceph-told': ({ result }) => `Ceph is told that it is off: ${result}`,
  'master-taken': ({ from, to, text }) => `master role from ${from} to ${to}: ${text}`,
  'master-stepped-down': ({ text }) => `this node gives up the master role: ${text}`,
  'master-handed-over': ({ text }) => text,
  'queue-drained': ({ text }) => `Ganeti's job queue is drained, and takes no new jobs: ${text}`,
  'queue-undrained': ({ text }) => `Ganeti's job queue takes jobs again: ${text}`,
  'repair-started': ({ type, text }) => `to be repaired (${type}): ${text}`,
  'repair-blocked': ({ text }) => `not repaired: ${text}`,
  'repair-submitted': (fields) => `job ${fields.job}: ${describeSubmittedStep(fields)}`,
  'repair-ended': ({ outcome, text }) => `${REPAIR_OUTCOME_TEXTS[outcome]}: ${text}`,
  'repair-cancelled': ({ job, done, text }) => `job ${job} ${done ? '' : 'could not be '}cancelled: ${text}`,
  instance: ({ job, text }) => (job === undefined ? text : `job ${job}: ${text}`),
  balanced: (fields) => `job ${fields.job}${fields.hasFailed ? ' failed' : ''}: ${describeBalancing(fields)}`,
  crashed: ({ text }) => text,
  request: ({ did, by }) => `"${did}" by ${by}`,
  incident: ({ outcome, job, text }) => `incident ${outcome}, job ${job}: ${text}`,
};

/** Describes one entry of the event log, without its time. A kind from a newer version is printed as JSON. */
export function describeLogEntry(entry: LogEvent): string {
  if (!Object.hasOwn(EVENT_TEXTS, entry.event)) return JSON.stringify(entry);
  return addSubject(entry, describeFields(entry.event, entry));
}

/** Describes what an event did to its instance, without the instance's name and without a leading job ID. */
export function describeInstanceEvent(entry: LogEvent): string {
  if (!Object.hasOwn(EVENT_TEXTS, entry.event)) return JSON.stringify(entry);

  if (entry.event === 'instance') return entry.text;
  if (entry.event === 'repair-submitted') return describeSubmittedStep(entry);
  if (entry.event === 'balanced' && !entry.hasFailed) return describeBalancing(entry);
  return describeFields(entry.event, entry);
}

function describeSubmittedStep({ step, broken }: EventFieldsByKind['repair-submitted']): string {
  const warning = broken === undefined ? '' : `; GNH460 nothing fits better, although ${broken}`;
  return `${describeStep(step)}${warning}`;
}

function describeBalancing({ from, to = 'other nodes', step }: EventFieldsByKind['balanced']): string {
  return `${describeStep(step)} from ${from} to ${to}, for balancing`;
}

function describeFields<Kind extends keyof EventFieldsByKind>(
  kind: Kind,
  fields: EventFieldsByKind[Kind],
): string {
  return EVENT_TEXTS[kind](fields);
}

function addSubject(entry: LogEvent, text: string): string {
  if ('instance' in entry) return `${entry.instance}: ${text}`;
  if ('instances' in entry) return `${describeInstances(entry)}: ${text}`;

  const nodes = listNodes(entry);
  return nodes.length === 0 ? text : `${nodes.join(', ')}: ${text}`;
}

function listNodes(entry: LogEvent): readonly string[] {
  if ('node' in entry) return [entry.node];
  if ('nodes' in entry) return entry.nodes;
  return 'blocked' in entry ? entry.blocked : [];
}

/**
 * Describes a log entry with only names, codes and numbers. The free text is left out, because it may quote a
 * script or a user and so be confidential.
 */
export function describeRedactedEntry(entry: LogEvent): string {
  if (!Object.hasOwn(EVENT_TEXTS, entry.event)) return addSubject(entry, entry.event);

  const text = findNeutralText(entry);
  const redacted = { ...entry, text, result: text, because: '', by: 'request' };
  if ('broken' in redacted) redacted.broken = 'it breaks a placement rule';

  return describeLogEntry(redacted).replace(/:? $/, '');
}

/** Returns a harmless text to show instead of an event's confidential one. Only some events need one. */
function findNeutralText(entry: LogEvent): string {
  switch (entry.event) {
    case 'problem':
      return isReasonCode(entry.code) ? REASON_CODE_DEFINITIONS[entry.code].title : '';
    case 'master-handed-over':
      return `the master role moves to ${entry.to}`;
    case 'instance':
      return entry.did.replaceAll('-', ' ');
    case 'connections-closed':
      return 'closed';
    case 'crashed':
      return `crashed on ${entry.node}`;
    default:
      return '';
  }
}

/** Returns the wording for a repair step, or its plain name if only a newer version knows it. */
function describeStep(step: string): string {
  return Object.entries(REPAIR_STEP_TEXTS).find(([known]) => known === step)?.[1] ?? step;
}

/** Lists the instances of an event, ending in "and N more" if the log has only the first names. */
function describeInstances({ instances, count }: Extract<LogEvent, { count: number }>): string {
  const names = instances.join(', ');
  const omitted = count - instances.length;
  return omitted > 0 ? `${names} and ${omitted} more` : names;
}
