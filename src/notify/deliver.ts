// Passes notifications to the executables in notify.d, and records which of them have accepted each one.

import { type Attempt, DONE, failure } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { NOTIFICATION_SCRIPTS_DIR, PROBLEM_TIMESTAMPS_FILE } from '../env/paths.ts';
import { readUptimeMs } from '../env/process.ts';
import { describeCommandFailure } from '../env/tools.ts';
import type { LocalLogbook } from '../report/logbook.ts';
import type { FailureRecord, Logbook, NotificationRecord } from '../report/records.ts';
import { buildFailureReport } from '../report/rules/report.ts';
import { isObject, readStateFile } from '../state/state-file.ts';
import {
  decideDueNotifications,
  EMPTY_PROBLEM_TIMESTAMPS,
  type NotificationDecisionFacts,
  type ProblemStartAndEndTimes,
} from './rules.ts';

const TIMEOUT_MS = 60_000;

const MAX_OUTPUT_BYTES = 65_536;

/** The age at which an undelivered message is given up. */
const MAX_AGE_MS = 3 * 86_400_000;

/** How long later messages wait behind one that a receiver keeps refusing. After that, they overtake it. */
const IN_ORDER_MS = 3_600_000;

/** Returns the object that a receiver reads as JSON on its standard input. */
function toEventJson(message: NotificationRecord, failures: readonly FailureRecord[]): object {
  const { failure: failureId, open: _open, waitsFor: _waitsFor, ...shown } = message;
  const record = failures.find((known) => known.id === failureId);
  const report =
    record === undefined ? null : { ...buildFailureReport(record, undefined), left: message.problems };

  return { ...shown, report };
}

/**
 * Runs a receiver, which is an executable in notify.d, with one message. The message counts as delivered if
 * the receiver exits with 0.
 */
export async function sendToReceiver(
  env: Env,
  receiver: string,
  message: NotificationRecord,
  failures: readonly FailureRecord[] = [],
): Promise<Attempt> {
  const outcome = await env.run({
    program: receiver,
    directory: NOTIFICATION_SCRIPTS_DIR,
    args: [],
    input: `${JSON.stringify(toEventJson(message, failures))}\n`,
    env: {
      GANETI_HA_EVENT: message.event,
      GANETI_HA_SEVERITY: message.severity,
      GANETI_HA_REMEDY: message.remedy ?? '',
      GANETI_HA_SUBJECT: message.subject,
      GANETI_HA_TEXT: message.text,
    },
    timeoutMs: TIMEOUT_MS,
    maxOutputBytes: MAX_OUTPUT_BYTES,
  });

  const isDelivered = outcome.kind === 'exited' && outcome.code === 0;
  return isDelivered ? DONE : failure(describeCommandFailure(outcome).slice(0, 300));
}

/** Returns the messages that still have to be delivered to a receiver, oldest first. */
export function listUndeliveredMessages(
  { messages }: Logbook,
  receiver: string,
  nowMs: number,
): readonly NotificationRecord[] {
  return messages.filter(({ waitsFor, atMs }) => waitsFor.includes(receiver) && nowMs - atMs < MAX_AGE_MS);
}

/** Sends all waiting messages to a receiver, oldest first. Returns the last failure, if there was one. */
export async function deliverWaitingMessages(
  env: Env,
  logbook: LocalLogbook,
  receiver: string,
): Promise<Attempt> {
  let result: Attempt = DONE;

  for (const message of listUndeliveredMessages(logbook.content, receiver, env.clock.now())) {
    const sent = await sendToReceiver(env, receiver, message, logbook.content.failures);
    if (sent.kind === 'done') {
      markDelivered(logbook, message.id, receiver);
      continue;
    }

    result = sent;
    const mustKeepOrder = env.clock.now() - message.atMs < IN_ORDER_MS;
    if (mustKeepOrder) break;
  }

  return result;
}

function markDelivered(logbook: LocalLogbook, id: string, receiver: string): void {
  const messages = logbook.content.messages.map((message) => {
    if (message.id !== id) return message;
    return { ...message, waitsFor: message.waitsFor.filter((name) => name !== receiver) };
  });

  logbook.replace({ ...logbook.content, messages });
}

/**
 * The maximum age of the file that records when each problem began and ended. An older file is ignored,
 * because a problem may have ended and returned since it was written.
 */
const TIMES_VALID_MS = 300_000;

/** Reads how long each problem has lasted. The times are in a file, since each run from cron is a new process. */
function readTimes(env: Env, nowMs: number): ProblemStartAndEndTimes {
  const stat = env.files.stat(PROBLEM_TIMESTAMPS_FILE);
  const isValid = stat.kind === 'file' && Math.abs(nowMs - stat.mtimeMs) < TIMES_VALID_MS;
  if (!isValid) return EMPTY_PROBLEM_TIMESTAMPS;

  return (
    readStateFile<ProblemStartAndEndTimes>(env, PROBLEM_TIMESTAMPS_FILE, {
      present: isObject,
      gone: isObject,
    }) ?? EMPTY_PROBLEM_TIMESTAMPS
  );
}

type Sender = Pick<NotificationDecisionFacts, 'cluster' | 'receivers' | 'health' | 'isMaster'>;

/**
 * Adds the due notifications to the logbook, the file of node failures and messages. It does not send them.
 */
export function queueDueNotifications(env: Env, logbook: LocalLogbook, sender: Sender): void {
  const nowMs = env.clock.now();
  const times = readTimes(env, nowMs);
  const facts = { ...sender, nowMs, uptimeMs: readUptimeMs(env) ?? nowMs, host: env.host.nodename };
  const decision = decideDueNotifications(logbook.content, times, facts);

  logbook.replace(decision.logbook);
  if (sender.health !== undefined) env.files.write(PROBLEM_TIMESTAMPS_FILE, JSON.stringify(decision.times));
}
