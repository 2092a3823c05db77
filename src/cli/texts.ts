// The events of a repair round, as text and as JSON.

import type { CommandIo } from '../env/env.ts';
import { formatTime } from '../env/format.ts';
import type { NotSubmitted, PolicySource, Submitted } from '../repair/facts.ts';
import type { PassRefusal } from '../repair/pass.ts';
import type { EndedRepair, RepairEvent } from '../repair/round.ts';
import { logEntryText, OUTCOME_TEXTS, STEP_TEXTS } from '../state/event-texts.ts';
import { failWith, formatJson, USAGE_ERROR } from './shared.ts';

/** The instance is already named in the same line, and there is only one cluster. */
export function sourceText({ object, name }: PolicySource): string {
  return object === 'group' || object === 'node' ? `${object} ${name}` : object;
}

/** Prints why nothing was done, and returns the exit code. */
export function printRefusal({ code, text, isUsageError }: PassRefusal, io: CommandIo): number {
  return failWith(io, `${code} ${text}`, isUsageError === true ? USAGE_ERROR : 1);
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
  const { kind, atMs, ...rest } = event;
  if (event.kind !== 'job')
    return formatJson({ ...('what' in event ? event.what : rest), event: kind, atMs }, 0);
  const { id, status, instances, error } = event.job;
  return formatJson({ event: kind, atMs, job: id, status, instances, error }, 0);
}
