// The result of an action: OCF's exit codes, and the exit reason that Pacemaker shows.

import type { ReasonCode } from '../problems/codes.ts';
import { Reason } from '../problems/codes.ts';
import { formatFurtherCodes, formatProblem, type Problem } from '../problems/problem.ts';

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
export function notRunning(reason: Problem): ActionResult {
  return { code: ExitCode.notRunning, reason };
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

/** Whether the reason is too long for Pacemaker. The complete text then goes to the log. */
export function isReasonTooLong(reason: Problem): boolean {
  return Buffer.byteLength(formatProblem(reason)) > MAX_EXIT_REASON_BYTES;
}

/** Returns the line for standard error that Pacemaker shows as exit reason. A long text is cut, and the remedy stays. */
export function exitReasonLine(reason: Problem): string {
  return `ocf-exit-reason:${isReasonTooLong(reason) ? shortenReason(reason) : formatProblem(reason)}`;
}

/** If a remedy leaves fewer bytes for what is wrong, it is left out, because half a command is worse than none. */
const MIN_SHOWN_BYTES = 20;

/** The further codes outrank the remedy: one of them may be the only sign in Pacemaker that a recovery is stuck. */
function shortenReason(reason: Problem): string {
  const { furtherCodes = [], ...problem } = reason;
  const head = formatProblem({ ...problem, remedy: [] });
  const remedy = formatProblem(problem).slice(head.length);
  const codes = furtherCodes.length === 0 ? '' : `${formatFurtherCodes(furtherCodes)}.`;

  const subcommand = reason.instances || codes ? 'status' : `why ${reason.code}`;
  const pointer = ` See: gnt-ha ${subcommand}`;
  const roomBeside = (tail: string): number => MAX_EXIT_REASON_BYTES - Buffer.byteLength(`...${tail}`);
  const tail =
    [codes + remedy, codes + pointer].find((text) => roomBeside(text) >= MIN_SHOWN_BYTES) ?? pointer;

  return `${cut(head, roomBeside(tail))}...${tail}`.replace(/\.{4,}/, '...');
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
    Reason.ganetiNotInstalled,
    `Ganeti is not installed on this node; ${consequence}.`,
    ExitCode.installed,
  );
}
