// The result of an action: OCF's exit codes, and the exit reason that Pacemaker shows.

import type { ReasonCode } from '../problems/codes.ts';
import { Reason } from '../problems/codes.ts';
import { formatAdditionalReasonCodes, formatProblem, type Problem } from '../problems/problem.ts';

/** Exit codes of the OCF resource agent API 1.1 ("Exit status codes"). The agents return no other codes. */
export const ExitCode = {
  success: 0,
  /** Soft error: Pacemaker recovers the resource, usually on this node. Also used if the state is unknown. */
  generic: 1,
  /** Hard error: Pacemaker does not run the resource on this node any more. */
  args: 2,
  unimplemented: 3,
  permission: 4,
  /** Hard error: something is not installed. After a probe, Pacemaker keeps the resource off this node. */
  installed: 5,
  /** Fatal error: a parameter is wrong on every node, so Pacemaker stops the resource everywhere. */
  configured: 6,
  /** The resource is certainly not running on this node. Only `monitor` returns this code. */
  notRunning: 7,
  /** This node has the promoted role. Only `monitor` of a promotable resource returns this code. */
  runningPromoted: 8,
  /** The resource is promoted on this node, but has failed. */
  failedPromoted: 9,
  /** The resource works, but an administrator should check something. Pacemaker shows this and does nothing. */
  degraded: 190,
  /** The promoted instance of a resource works, but an administrator should check something. */
  degradedPromoted: 191,
} as const;

export type ExitCode = (typeof ExitCode)[keyof typeof ExitCode];

/** The result of an action. Every failure has a reason. */
export type ActionResult = (
  | { readonly code: 0 | 7 | 8; readonly reason?: Problem }
  | { readonly code: Exclude<ExitCode, 0 | 7 | 8>; readonly reason: Problem }
) & {
  /** All problems that a `monitor` has found. It can be omitted if `reason` is the only one. */
  readonly found?: readonly Problem[];
};

export const SUCCESS: ActionResult = { code: ExitCode.success };

export const NOT_RUNNING: ActionResult = { code: ExitCode.notRunning };

/** Returns "not running" with a reason, which Pacemaker shows if the resource should be running. */
export function notRunningResult(reason: Problem): ActionResult {
  return { code: ExitCode.notRunning, reason };
}

/**
 * Returns a failed result. The exit code defaults to OCF_ERR_GENERIC; pass another only if Pacemaker must
 * recover in a different way.
 */
export function actionFailure(
  code: ReasonCode,
  text: string,
  exit: Exclude<ExitCode, 0 | 7 | 8> = ExitCode.generic,
): ActionResult {
  return { code: exit, reason: { code, text } };
}

/** Returns a generic failure with the problem as its exit reason. */
export function toActionFailure(reason: Problem): ActionResult {
  return { code: ExitCode.generic, reason };
}

/** Returns a success with a problem that Pacemaker shows but does not act on. */
export function degradedResult(reason: Problem): ActionResult {
  return { code: ExitCode.degraded, reason };
}

const NON_FAILURE_CODES: readonly ExitCode[] = [
  ExitCode.success,
  ExitCode.notRunning,
  ExitCode.runningPromoted,
  ExitCode.degraded,
  ExitCode.degradedPromoted,
];

/**
 * Whether the result is an error. "Not running" is not an error, because the resource may be meant to be
 * stopped.
 */
export function isFailure(
  result: ActionResult,
): result is Extract<ActionResult, { readonly reason: Problem }> {
  return !NON_FAILURE_CODES.includes(result.code);
}

/** The length at which Pacemaker truncates an exit reason (observed with Pacemaker 2.1.5). */
export const MAX_EXIT_REASON_BYTES = 128;

/** Whether the reason is too long for Pacemaker. The complete text then goes to the log. */
export function isExitReasonTooLong(reason: Problem): boolean {
  return Buffer.byteLength(formatProblem(reason)) > MAX_EXIT_REASON_BYTES;
}

/** Returns the line for standard error that Pacemaker shows as the exit reason, shortened if necessary. */
export function formatExitReason(reason: Problem): string {
  const text = isExitReasonTooLong(reason) ? shortenReason(reason) : formatProblem(reason);
  return `ocf-exit-reason:${text}`;
}

/**
 * The minimum number of bytes that a shortened exit reason keeps for the reason code and the problem's
 * description.
 */
const MIN_SHOWN_BYTES = 20;

/**
 * Shortens a problem to fit Pacemaker's exit reason.
 *
 * The description is truncated first. If that is not enough, the remedy is replaced by `See: gnt-ha …`,
 * because half a command is worse than none.
 *
 * The suffix `(also: GNH…)` is dropped last. It may be the only sign in Pacemaker that a recovery is stuck.
 */
function shortenReason(reason: Problem): string {
  const { furtherCodes = [], ...problem } = reason;
  const head = formatProblem({ ...problem, remedy: [] });
  const remedy = formatProblem(problem).slice(head.length);
  const codes = furtherCodes.length === 0 ? '' : `${formatAdditionalReasonCodes(furtherCodes)}.`;

  const subcommand = reason.instances || codes ? 'status' : `why ${reason.code}`;
  const pointer = ` See: gnt-ha ${subcommand}`;
  const roomBeside = (tail: string): number => MAX_EXIT_REASON_BYTES - Buffer.byteLength(`...${tail}`);
  const tail =
    [codes + remedy, codes + pointer].find((text) => roomBeside(text) >= MIN_SHOWN_BYTES) ?? pointer;

  return `${truncate(head, roomBeside(tail))}...${tail}`.replace(/\.{4,}/, '...');
}

/** Truncates a text to a number of UTF-8 bytes, without leaving part of a character at its end. */
function truncate(text: string, bytes: number): string {
  return Buffer.from(text)
    .subarray(0, bytes)
    .toString('utf8')
    .replace(/\uFFFD+$/, '')
    .trimEnd();
}

/**
 * Returns the failure of an action on a node without Ganeti.
 *
 * @param consequence What was not done, for example `the role was not started`.
 */
export function failForMissingGaneti(consequence: string): ActionResult {
  return actionFailure(
    Reason.ganetiNotInstalled,
    `Ganeti is not installed on this node; ${consequence}.`,
    ExitCode.installed,
  );
}
