// The result of an action: OCF's exit codes, and the exit reason that Pacemaker shows.

import type { ReasonCode } from './reasons.ts';
import { REMEDIES } from './remedies.ts';

/** Exit codes of the OCF resource agent API 1.1 ("Exit status codes"). The agents return no other codes. */
export const ExitCode = {
  success: 0,
  /** Soft error: Pacemaker recovers the resource, usually on this node. Also used if the state is unknown. */
  generic: 1,
  /** Hard error: Pacemaker does not run the resource on this node any more. */
  args: 2,
  unimplemented: 3,
  permission: 4,
  /** Hard error. From a probe it means that the resource cannot run on this node. */
  installed: 5,
  /** Fatal error: Pacemaker stops the resource on all nodes. Only for parameters that are wrong on every node. */
  configured: 6,
  /** Only from `monitor`, and only if this node certainly does not have the role. */
  notRunning: 7,
  /** From `monitor` of a promotable resource: this node has the role. */
  runningPromoted: 8,
  /** This node has the role, but the role does not work. */
  failedPromoted: 9,
  /** The resource works, but an administrator should check something. Pacemaker shows this and does nothing. */
  degraded: 190,
  /** Like `degraded`, for the promoted instance of a promotable resource. */
  degradedPromoted: 191,
} as const;

export type ExitCode = (typeof ExitCode)[keyof typeof ExitCode];

/**
 * Something that is wrong. No code reads its texts: it tests the code and the subject.
 * Without a subject the problem is about the whole cluster, or about the node whose agent has found it.
 */
export interface Problem {
  readonly code: ReasonCode;
  /** One line on what is wrong. */
  readonly text: string;
  /** One line on what to do, with the safe remedy first. Read it with `remedyOf`, which knows the code's default. */
  readonly remedy?: string | undefined;
  /** Ganeti's name of the node that it is about. */
  readonly node?: string | undefined;
  /** The instances that it is about. The text may name only the first. */
  readonly instances?: readonly string[] | undefined;
  /** The job that it is about. */
  readonly job?: number | undefined;
  /** Any other subject, such as a tag, a receiver of notifications, or a line of `gnt-ha check`. */
  readonly topic?: string | undefined;
  /** Since when its finder has found it, in milliseconds since the epoch. Missing if it follows from one snapshot. */
  readonly sinceMs?: number | undefined;
  /** Its text quotes no person and no script. So it may be shown without a login. */
  readonly isPublic?: true;
  /** A simulation file has caused it. */
  readonly isSimulated?: true | undefined;
}

/** Returns one line on what to do about the problem. */
export function remedyOf({ code, remedy, node, instances, job }: Omit<Problem, 'text'>): string {
  const subjects: Record<string, unknown> = { NODE: node, INSTANCE: instances?.[0], JOB: job };
  return remedy ?? REMEDIES[code].replaceAll(/NODE|INSTANCE|JOB/g, (word) => String(subjects[word] ?? word));
}

/** The result of an action. Every failure has a reason. */
export type ActionResult = (
  | { readonly code: 0 | 7 | 8; readonly reason?: Problem }
  | { readonly code: Exclude<ExitCode, 0 | 7 | 8>; readonly reason: Problem }
) & {
  /** All that a monitor has found itself, if that is not just `reason`. */
  readonly found?: readonly Problem[];
};

export const SUCCESS: ActionResult = { code: ExitCode.success };

export const NOT_RUNNING: ActionResult = { code: ExitCode.notRunning };

/** Not running, with a message for the administrator. Pacemaker shows it if the resource should be running. */
export function notRunning(code: ReasonCode, text: string): ActionResult {
  return { code: ExitCode.notRunning, reason: { code, text } };
}

/** A failure. Use another code than `generic` only if Pacemaker must recover in another way. */
export function actionFailure(
  code: ReasonCode,
  text: string,
  exit: Exclude<ExitCode, 0 | 7 | 8> = ExitCode.generic,
): ActionResult {
  return { code: exit, reason: { code, text } };
}

export function failureFor(reason: Problem): ActionResult {
  return { code: ExitCode.generic, reason };
}

/** Success, with a problem that Pacemaker shows but does not act on. */
export function degraded(reason: Problem): ActionResult {
  return { code: ExitCode.degraded, reason };
}

/** Whether Pacemaker takes the result for a failure. `notRunning` is one only if the resource should run. */
export function isFailure(
  result: ActionResult,
): result is Extract<ActionResult, { readonly reason: Problem }> {
  const { success, notRunning, runningPromoted, degraded, degradedPromoted } = ExitCode;
  return ![success, notRunning, runningPromoted, degraded, degradedPromoted].some(
    (code) => code === result.code,
  );
}

/** Pacemaker keeps only this many bytes of an exit reason (2.1.5, measured). */
export const MAX_EXIT_REASON_BYTES = 128;

/**
 * Returns the line for standard error that Pacemaker shows as exit reason. A long text is cut before its last
 * sentence, which says what to do. The complete text goes to the log.
 */
export function exitReasonLine(reason: Problem): string {
  return `ocf-exit-reason:${shortenReason(formatReason(reason))}`;
}

/** Returns code and text on one line. A simulated failure starts with `SIMULATED`. */
export function formatReason({ code, text, isSimulated }: Problem): string {
  const line = text.replace(/\s+/g, ' ').trim();
  return isSimulated === true ? `SIMULATED ${code} ${line.replace(/^SIMULATED\s*/, '')}` : `${code} ${line}`;
}

/** Whether the reason is too long for Pacemaker. */
export function isReasonTooLong(reason: Problem): boolean {
  return Buffer.byteLength(formatReason(reason)) > MAX_EXIT_REASON_BYTES;
}

/**
 * Adds the codes of further problems in front of the last sentence. That sentence ends with a command. Codes after it
 * would be copied into the shell with the command.
 */
export function addFurtherCodes(text: string, codes: readonly string[]): string {
  if (codes.length === 0) return text;
  const also = `(also: ${codes.join(', ')})`;
  const line = text.trim();
  const start = findLastSentence(line);
  if (start === 0) return `${also} ${line}`;
  return `${line.slice(0, start).replace(/\.\s*$/, '')} ${also}. ${line.slice(start)}`;
}

function shortenReason(line: string): string {
  if (Buffer.byteLength(line) <= MAX_EXIT_REASON_BYTES) return line;
  const start = findLastSentence(line);
  const also = / \(also: [A-Z0-9, ]+\)\. $/.exec(line.slice(0, start))?.index ?? start;
  for (const from of [also, start]) {
    const tail = line.slice(from).trim();
    const freeBytes = MAX_EXIT_REASON_BYTES - Buffer.byteLength(tail) - 4;
    if (freeBytes >= MIN_SHOWN_BYTES)
      return `${cut(line.slice(0, from), freeBytes)}... ${tail}`.replace(/\.{4,}/, '...');
  }
  return cut(line, MAX_EXIT_REASON_BYTES);
}

/**
 * The text before the last sentence keeps at least this many bytes. If less would be left, the end of the line is cut
 * instead.
 */
const MIN_SHOWN_BYTES = 20;

/** Returns where the last sentence starts. It says what to do, and may itself contain `;`. */
function findLastSentence(line: string): number {
  const start = line.lastIndexOf('. ', line.length - 2);
  return start < 0 ? 0 : start + 2;
}

function cut(text: string, bytes: number): string {
  return Buffer.from(text)
    .subarray(0, bytes)
    .toString('utf8')
    .replace(/\uFFFD+$/, '')
    .trimEnd();
}

/** The failure of any action on a node without Ganeti. `consequence`: for example `the role was not started`. */
export function notInstalled(consequence: string): ActionResult {
  return actionFailure(
    'GNH004',
    `Ganeti is not installed on this node; ${consequence}. Install Ganeti, or keep the resource off this node.`,
    ExitCode.installed,
  );
}
