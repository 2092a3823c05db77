// Texts that several commands print: entries of the event log, repair policies, and the events of a repair round.

import type { CommandIo } from '../env/env.ts';
import { formatTime } from '../env/format.ts';
import type { NotSubmitted, Policy, PolicySource, Submitted } from '../repair/facts.ts';
import type { PassRefusal } from '../repair/pass.ts';
import type { EndedRepair, RepairEvent } from '../repair/round.ts';
import type { InstanceEvent, LogEntry } from '../state/event-log.ts';
import { logEntryText, OUTCOME_TEXTS, STEP_TEXTS } from '../state/event-texts.ts';
import { formatJson } from './json.ts';
import { failWith } from './shared.ts';

/** Whether the event log entry concerns this node or this instance. */
export function isAbout(entry: LogEntry, node: string): boolean {
  if ('node' in entry) return entry.node === node;
  if ('nodes' in entry) return entry.nodes.includes(node);
  switch (entry.event) {
    case 'mass-failure':
      return entry.blocked.includes(node);
    case 'master-taken':
      return entry.from === node || entry.to === node;
    case 'master-handed-over':
      return entry.to === node;
    case 'balanced':
      return [entry.instance, entry.from, entry.to].includes(node);
    case 'repair-started':
    case 'repair-blocked':
      return entry.instances.includes(node) || entry.text.includes(node);
    case 'repair-submitted':
    case 'request':
      return entry.instance === node;
    case 'repair-ended':
    case 'repair-cancelled':
    case 'instance':
      return entry.instance === node || entry.text.includes(node);
    case 'problem':
      return entry.about?.includes(node) === true;
    default:
      return false;
  }
}

export function policyText(policy: Policy): string {
  switch (policy.kind) {
    case 'none':
      return 'none';
    case 'allowed':
      return `${policy.type} (${sourceText(policy.from)})`;
    case 'suspended': {
      const until = policy.untilMs === undefined ? '' : ` until ${formatTime(policy.untilMs)}`;
      return `suspended${until} (${sourceText(policy.from)})`;
    }
    case 'unclear':
      return `unclear (${sourceText(policy.from)})`;
    default:
      return policy satisfies never;
  }
}

/** The instance is already named in the same line, and there is only one cluster. */
export function sourceText({ object, name }: PolicySource): string {
  return object === 'group' || object === 'node' ? `${object} ${name}` : object;
}

/** Formats one entry of the event log: time, event, and what triggered the pass. */
export function entryText(entry: LogEntry): string {
  return `${formatTime(entry.at)}  ${logEntryText(entry)}  [${entry.trigger}]`;
}

/** Not 64: cron jobs that were written for harep only know the exit codes 0, 1 and 2. */
export const REPAIR_USAGE_ERROR = 2;

/** Prints why nothing was done, and returns the exit code. */
export function printRefusal({ code, text, isUsageError }: PassRefusal, io: CommandIo): number {
  return failWith(io, `${code} ${text}`, isUsageError === true ? REPAIR_USAGE_ERROR : 1);
}

/** One line for a user who watches a round. Undefined for jobs that only write tags. */
export function eventText(event: RepairEvent): string | undefined {
  const text = describeEvent(event);
  return text === undefined ? undefined : `${formatTime(event.atMs)}  ${text}`;
}

function describeEvent(event: RepairEvent): string | undefined {
  switch (event.kind) {
    case 'submitted':
      return submittedText(event.what);
    case 'not-submitted':
      return notSubmittedText(event.what);
    case 'job': {
      const { id, status, tagsOnly, error } = event.job;
      if (tagsOnly) return undefined;
      const why = error === undefined ? '' : ` (${error})`;
      const how = status === 'unfinished' ? 'is under way' : `ended: ${status}${why}`;
      return `${event.job.instances.join(', ')}: job ${id} ${how}`;
    }
    case 'care':
      return logEntryText(event.what);
    case 'ended':
      return endedText(event);
    default:
      return event satisfies never;
  }
}

/** Undefined for jobs that only write tags. */
export function submittedText({ on, job, step }: Submitted): string | undefined {
  return step === undefined ? undefined : `${on.name}: job ${job}: ${STEP_TEXTS[step]}`;
}

export function notSubmittedText({ on, what, text, known }: NotSubmitted): string {
  const name = on.object === 'instance' ? on.name : sourceText(on);
  const thing = what === 'step' ? 'its repair was' : 'its tags were';
  return known
    ? `${name}: ${thing} not submitted: ${text}`
    : `${name}: it is not known whether ${thing} submitted (${text}); the next pass checks that`;
}

export function endedText({ instance, outcome, because }: EndedRepair): string {
  return `${instance}: ${OUTCOME_TEXTS[outcome]}: ${because}`;
}

/** The same event as one line of JSON. */
export function eventJson(event: RepairEvent): string {
  return formatJson('repair --watch', toEventJson(event), 0);
}

export function toInstanceEventJson({ instance, did, job, text }: InstanceEvent) {
  return { instance, did, job, text };
}

function toEventJson(event: RepairEvent) {
  const { atMs } = event;
  switch (event.kind) {
    case 'submitted':
      return { event: event.kind, atMs, ...event.what };
    case 'not-submitted':
      return { event: event.kind, atMs, ...event.what };
    case 'job': {
      const { id, status, instances, error } = event.job;
      return { event: event.kind, atMs, job: id, status, instances, error };
    }
    case 'care':
      return { event: event.kind, atMs, ...toInstanceEventJson(event.what) };
    case 'ended': {
      const { instance, outcome, because } = event;
      return { event: event.kind, atMs, instance, outcome, because };
    }
    default:
      return event satisfies never;
  }
}
