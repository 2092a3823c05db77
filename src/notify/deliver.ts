// Gives the messages to the executables in notify.d, and notes which of them have taken each.

import { type Attempt, DONE, failure } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { NOTIFY_DIR, NOTIFY_TIMES } from '../env/paths.ts';
import { uptimeMs } from '../env/process.ts';
import { describeOutcome } from '../env/tools.ts';
import type { OwnLogbook } from '../report/logbook.ts';
import type { FailureRecord, Logbook, Message } from '../report/records.ts';
import { makeReport } from '../report/rules/report.ts';
import { isObject, readStateFile } from '../state/state-file.ts';
import { decideMessages, NO_TIMES, type NotifyFacts, type Times } from './rules.ts';

const TIMEOUT_MS = 60_000;

const MAX_OUTPUT_BYTES = 65_536;

/** A message that nobody has taken is given up after this time. */
const MAX_AGE_MS = 3 * 86_400_000;

/** A message that a receiver has refused for so long no longer holds up those after it. */
const IN_ORDER_MS = 3_600_000;

/** What a receiver reads on its standard input. */
function toEventJson(message: Message, failures: readonly FailureRecord[]) {
  const { failure: failureId, open: _open, waitsFor: _waitsFor, ...shown } = message;
  const record = failures.find((known) => known.id === failureId);
  const report = record === undefined ? null : { ...makeReport(record, undefined), left: message.problems };
  return { ...shown, report };
}

/** Runs one receiver. It has taken the message if it ends with 0. */
export async function sendTo(
  env: Env,
  receiver: string,
  message: Message,
  failures: readonly FailureRecord[] = [],
): Promise<Attempt> {
  const outcome = await env.run({
    program: receiver,
    directory: NOTIFY_DIR,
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
  return outcome.kind === 'exited' && outcome.code === 0
    ? DONE
    : failure(describeOutcome(outcome).slice(0, 300));
}

export function listWaiting({ messages }: Logbook, receiver: string, nowMs: number): readonly Message[] {
  return messages.filter(({ waitsFor, atMs }) => waitsFor.includes(receiver) && nowMs - atMs < MAX_AGE_MS);
}

/** Sends what waits for this receiver, the oldest first. Returns its last failure, if there was one. */
export async function deliver(env: Env, logbook: OwnLogbook, receiver: string): Promise<Attempt> {
  let result: Attempt = DONE;
  for (const message of listWaiting(logbook.content, receiver, env.clock.now())) {
    const sent = await sendTo(env, receiver, message, logbook.content.failures);
    if (sent.kind === 'failed') {
      result = sent;
      if (env.clock.now() - message.atMs < IN_ORDER_MS) break;
      continue;
    }
    const messages = logbook.content.messages.map((known) =>
      known.id === message.id
        ? { ...known, waitsFor: known.waitsFor.filter((name) => name !== receiver) }
        : known,
    );
    logbook.replace({ ...logbook.content, messages });
  }
  return result;
}

/** Times that were not renewed for so long say nothing about how long a problem has lasted. */
const TIMES_VALID_MS = 300_000;

type Sender = Pick<NotifyFacts, 'cluster' | 'receivers' | 'health' | 'isMaster'>;

/** Adds the messages that are due to the logbook. The times are in a file, because cron starts a new process each time. */
export function addDueMessages(env: Env, logbook: OwnLogbook, sender: Sender): void {
  const nowMs = env.clock.now();
  const stat = env.files.stat(NOTIFY_TIMES);
  const isValid = stat.kind === 'file' && Math.abs(nowMs - stat.mtimeMs) < TIMES_VALID_MS;
  const stored = isValid
    ? readStateFile<Times>(env, NOTIFY_TIMES, { present: isObject, gone: isObject })
    : undefined;
  const facts = { ...sender, nowMs, uptimeMs: uptimeMs(env) ?? nowMs, host: env.host.nodename };
  const decided = decideMessages(logbook.content, stored ?? NO_TIMES, facts);
  logbook.replace(decided.logbook);
  if (sender.health !== undefined) env.files.write(NOTIFY_TIMES, JSON.stringify(decided.times));
}
