// Writes to the event log what a repair pass has done, and which repairs are blocked.

import type { Env } from '../env/env.ts';
import { describeBrokenRules } from '../placement/rules/broken-rules.ts';
import { Reason } from '../problems/codes.ts';
import {
  appendEvents,
  describeLogWriteFailure,
  type LogEntry,
  type LogEvent,
  readEntriesSince,
} from '../state/event-log.ts';
import { logAndStoreOneTimeProblem } from '../state/problems.ts';
import type {
  InstanceRepairPlan,
  RepairBlockReason,
  RepairPlan,
  RepairType,
  RepairWaitReason,
} from './facts.ts';
import { isBlockedByGuestState } from './rules/guest-diagnosis.ts';
import {
  describeInstanceProblemCause,
  findRepairObstacle,
  isInLongRetryBackoff,
  isRepairRequested,
} from './rules/problems.ts';
import type { SubmissionResult } from './submit.ts';
import { parseRepairTag } from './tags.ts';

/** The time after which a repair that is still blocked for the same reason is logged again. */
const LOG_AGAIN_MS = 6 * 3_600_000;

/** A repair that waits for one of these reasons is not logged as blocked. Such waits end by themselves. */
const SHORT_WAITS = ['jobs-running', 'retry-later', 'limit-cluster', 'limit-node'];

/** The most instances that one event names, so that a power failure of the cluster does not fill the log. */
const MAX_NAMED_INSTANCES = 20;

/**
 * Logs the jobs that a repair pass has submitted, and the repairs that are newly blocked.
 *
 * A job is logged even if luxid did not answer its submission. It may exist, and no later pass would log it.
 *
 * @param canceled The events for the jobs that the pass has ended or canceled.
 */
export function logRepairPass(
  env: Env,
  trigger: string,
  plan: RepairPlan,
  results: readonly SubmissionResult[],
  canceled: readonly LogEvent[] = [],
): void {
  const submitted = listSubmittedPlans(plan, results);
  const jobEvents = submitted
    .toSorted((left, right) => (left.job ?? Infinity) - (right.job ?? Infinity))
    .map(toJobEvent)
    .filter((event) => event !== undefined);

  const blocked = listBlockedEvents(plan);
  const sinceMs = env.clock.now() - LOG_AGAIN_MS;
  const logged = blocked.length === 0 ? [] : readEntriesSince(env, sinceMs);
  const newlyBlocked = blocked.filter((event) => !logged.some((entry) => isSameBlock(entry, event)));

  logEvents(env, trigger, [...canceled, ...listStartedEvents(submitted), ...jobEvents, ...newlyBlocked]);

  for (const event of jobEvents) {
    if (event.event !== 'repair-submitted' || event.broken === undefined) continue;
    const text = `${event.instance}: nothing fits better, although ${event.broken}`;
    logAndStoreOneTimeProblem(env, { code: Reason.placementRuleBroken, instances: [event.instance], text });
  }
}

/** Appends events to the event log, and reports a problem if that fails. */
export function logEvents(env: Env, trigger: string, events: readonly LogEvent[]): void {
  const written = appendEvents(env, trigger, events);
  if (written.kind === 'failed') logAndStoreOneTimeProblem(env, describeLogWriteFailure(written.message));
}

/** The plan for an instance whose job was submitted, or may have been. */
interface SubmittedPlan extends InstanceRepairPlan {
  /** A warning to append to the log message if luxid did not answer the submission. Otherwise it is empty. */
  readonly caveat: string;
  /** The ID of the job. It is undefined if luxid returned none, or if the job only changes tags. */
  readonly job: number | undefined;
}

function listSubmittedPlans(
  plan: RepairPlan,
  results: readonly SubmissionResult[],
): readonly SubmittedPlan[] {
  const notRejected = results.filter((result) => 'job' in result || !result.known);
  const byName = new Map(notRejected.map((result) => [result.on.name, result]));

  const submitted: SubmittedPlan[] = [];
  for (const instancePlan of plan.instances) {
    const result = byName.get(instancePlan.instance);
    if (result === undefined) continue;

    if ('job' in result) {
      submitted.push({ ...instancePlan, caveat: '', job: result.step ? result.job : undefined });
    } else {
      const caveat = `; it is not known whether Ganeti accepted it: ${result.text}`;
      submitted.push({ ...instancePlan, caveat, job: undefined });
    }
  }
  return submitted;
}

/** Returns the `repair-started` events. A repair is new if its `pending` tag lists no job IDs yet. */
function listStartedEvents(submitted: readonly SubmittedPlan[]): readonly LogEvent[] {
  const messages: InstanceMessage<RepairType>[] = [];

  for (const { instance, action, diagnosis, caveat, tags } of submitted) {
    const change = action.kind === 'tag' ? action : tags;
    if (diagnosis.kind !== 'broken' || change === undefined) continue;

    const pending = change.set.map(parseRepairTag).find((tag) => tag?.kind === 'pending')?.pending;
    if (pending?.jobs.length === 0) {
      messages.push({ instance, category: pending.type, text: diagnosis.because + caveat });
    }
  }

  return groupByText(messages, (type, named, text) => ({ event: 'repair-started', ...named, type, text }));
}

/** Returns the event for a job that ends a repair or carries out a step. */
function toJobEvent({ instance, action, ended, because, caveat, job }: SubmittedPlan): LogEvent | undefined {
  if (ended !== undefined) return { event: 'repair-ended', instance, outcome: ended, text: because + caveat };
  if (action.kind !== 'repair' || job === undefined) return undefined;

  const { step, pending, broken } = action;
  const event = { event: 'repair-submitted', instance, step, job, repair: pending.id } as const;
  return broken ? { ...event, broken: describeBrokenRules(broken) } : event;
}

type BlockedEvent = Extract<LogEvent, { event: 'repair-blocked' }>;

function listBlockedEvents({ instances }: RepairPlan): readonly BlockedEvent[] {
  const messages: InstanceMessage<RepairBlockReason | RepairWaitReason | 'unclear'>[] = [];

  for (const plan of instances) {
    const rule = plan.state === 'unclear' ? plan.state : findRepairObstacle(plan);
    if (rule === undefined || !isRepairRequested(plan)) continue;

    // Two causes are not logged. A node in an unknown state is soon fenced or answers again, and a lasting
    // fault of the guest or its mirror is reported as a separate problem.
    if (rule === 'node-unknown' || isBlockedByGuestState(plan.diagnosis)) continue;

    const isShort = SHORT_WAITS.includes(rule) && !isInLongRetryBackoff(plan);
    if (!isShort) {
      messages.push({ instance: plan.instance, category: rule, text: describeInstanceProblemCause(plan) });
    }
  }

  return groupByText(messages, (rule, named, text) => ({ event: 'repair-blocked', rule, ...named, text }));
}

interface InstanceMessage<Category> {
  readonly instance: string;
  readonly category: Category;
  readonly text: string;
}

/** Makes one event for all instances with the same message. */
function groupByText<Category extends string, Event>(
  messages: readonly InstanceMessage<Category>[],
  toEvent: (category: Category, named: Pick<BlockedEvent, 'instances' | 'count'>, text: string) => Event,
): readonly Event[] {
  const events: Event[] = [];

  for (const group of Map.groupBy(messages, ({ category, text }) => `${category} ${text}`).values()) {
    const [first] = group;
    if (first === undefined) continue;

    const instances = group.slice(0, MAX_NAMED_INSTANCES).map(({ instance }) => instance);
    events.push(toEvent(first.category, { instances, count: group.length }, first.text));
  }
  return events;
}

function isSameBlock(entry: LogEntry, { rule, instances, count }: BlockedEvent): boolean {
  return (
    entry.event === 'repair-blocked' &&
    entry.rule === rule &&
    entry.count === count &&
    entry.instances.join() === instances.join()
  );
}
