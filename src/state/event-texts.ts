// The entries of the event log as text, for commands and for the status page.

import { isReasonCode, REASONS } from '../problems/reasons.ts';
import type { EventFields, LogEvent } from './event-log.ts';

/** The steps of a repair. */
export const STEP_TEXTS = {
  'replace-secondary': 'a new secondary',
  start: 'a start',
  migrate: 'a migration',
  failover: 'a failover',
  move: 'a move with its data',
  reinstall: 'new disks and a reinstallation',
} as const;

/** How a repair has ended. */
export const OUTCOME_TEXTS = {
  success: 'repaired',
  failure: 'FAILED',
  'not-allowed': 'not-allowed',
} as const;

/** What has happened. The names of the nodes or instances are put in front of it. */
const EVENT_TEXTS: { readonly [Kind in keyof EventFields]: (fields: EventFields[Kind]) => string } = {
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
  'job-blocked': ({ job, blockingJob, did, text }) =>
    `job ${job} waited for job ${blockingJob}${did === 'cancelled' ? ', which was cancelled' : ''}: ${text}`,
  'job-ended': ({ job, what, outcome, text }) =>
    `job ${job} (${what}) ended: ${outcome}${text && ` (${text})`}`,
  'fencing-requested': ({ because }) => `fencing requested: ${because}`,
  'powercycle-requested': ({ because }) => `power cycle requested: ${because}`,
  'powercycle-proven': ({ because }) => `counts as fenced: ${because}`,
  'traffic-blocked': () => 'traffic blocked, so that Ganeti does not wait for answers',
  'connections-closed': ({ result }) => `connections: ${result}`,
  'master-taken': ({ from, to, text }) => `master role from ${from} to ${to}: ${text}`,
  'master-stepped-down': ({ text }) => `this node gives up the master role: ${text}`,
  'master-handed-over': ({ text }) => text,
  'queue-drained': ({ text }) => `Ganeti's job queue is drained, and takes no new jobs: ${text}`,
  'queue-undrained': ({ text }) => `Ganeti's job queue takes jobs again: ${text}`,
  'repair-started': ({ type, text }) => `to be repaired (${type}): ${text}`,
  'repair-blocked': ({ text }) => `not repaired: ${text}`,
  'repair-submitted': ({ job, step, broken }) =>
    `job ${job}: ${stepText(step)}${broken === undefined ? '' : `; GNH460 nothing fits better, although ${broken}`}`,
  'repair-ended': ({ outcome, text }) => `${OUTCOME_TEXTS[outcome]}: ${text}`,
  'repair-cancelled': ({ job, done, text }) => `job ${job} ${done ? '' : 'could not be '}cancelled: ${text}`,
  instance: ({ job, text }) => (job === undefined ? text : `job ${job}: ${text}`),
  balanced: ({ job, from, to = 'other nodes', step, hasFailed }) =>
    `job ${job}${hasFailed ? ' failed' : ''}: ${stepText(step)} from ${from} to ${to}, for balancing`,
  crashed: ({ text }) => text,
  request: ({ did, by }) => `"${did}" by ${by}`,
  incident: ({ outcome, job, text }) => `incident ${outcome}, job ${job}: ${text}`,
};

/** Describes one entry of the event log, without its time. A newer version may have logged other kinds. */
export function logEntryText(entry: LogEvent): string {
  if (!Object.hasOwn(EVENT_TEXTS, entry.event)) return JSON.stringify(entry);
  return addSubject(entry, describeFields(entry.event, entry));
}

function describeFields<Kind extends keyof EventFields>(kind: Kind, fields: EventFields[Kind]): string {
  return EVENT_TEXTS[kind](fields);
}

function addSubject(entry: LogEvent, text: string): string {
  if ('instance' in entry) return `${entry.instance}: ${text}`;
  if ('instances' in entry) return `${instancesText(entry)}: ${text}`;
  if ('node' in entry) return `${entry.node}: ${text}`;
  const nodes = 'nodes' in entry ? entry.nodes : 'blocked' in entry ? entry.blocked : [];
  return nodes.length === 0 ? text : `${nodes.join(', ')}: ${text}`;
}

/** Describes an entry with names, codes and numbers only. Its texts may quote a script or a person. */
export function outlineEntry(entry: LogEvent): string {
  if (!Object.hasOwn(EVENT_TEXTS, entry.event)) return addSubject(entry, entry.event);
  const hidden = { text: outlineText(entry), because: '', result: 'closed', by: 'request' };
  const shown = { ...entry, ...hidden, ...('broken' in entry && { broken: 'it breaks a placement rule' }) };
  return logEntryText(shown).replace(/:? $/, '');
}

/** For the events that say nothing without their text. */
function outlineText(entry: LogEvent): string {
  if (entry.event === 'problem') return isReasonCode(entry.code) ? REASONS[entry.code].title : '';
  if (entry.event === 'master-handed-over') return `the master role moves to ${entry.to}`;
  if (entry.event === 'instance') return entry.did.replaceAll('-', ' ');
  return entry.event === 'crashed' ? `crashed on ${entry.node}` : '';
}

/** A newer version may have logged a step that this version does not know. Its name is then printed unchanged. */
function stepText(step: string): string {
  return Object.entries(STEP_TEXTS).find(([known]) => known === step)?.[1] ?? step;
}

/** If there are many instances, the event log contains only the first names and the total number. */
function instancesText({ instances, count }: Extract<LogEvent, { count: number }>): string {
  const more = count - instances.length;
  return `${instances.join(', ')}${more > 0 ? ` and ${more} more` : ''}`;
}
