// Reads what Pacemaker did with our resources, from the pacemaker.log of a drill or from the log of a
// scenario.

import type { LogLine } from '../../simulator/world/world.ts';

/** The result of one action of a resource agent. */
export interface Action {
  readonly at: number;
  readonly host: string;
  readonly resource: string;
  readonly action: string;
  /** Exit code of the agent (OCF). Undefined if the agent timed out or could not be run. */
  readonly code: number | undefined;
  /** The code in the exit reason, for example `GNH201`. */
  readonly reason: string | undefined;
}

/** A power cut caused by fencing. */
export interface PowerCut {
  readonly at: number;
  readonly host: string;
}

/** The successful OCF exit codes: success, promoted, and the degraded form of each. */
const SUCCESS_CODES: readonly (number | undefined)[] = [0, 8, 190, 191];

/** Whether an action succeeded. A probe may also report "not running" (7). */
export function isSuccessful({ action, code }: Pick<Action, 'action' | 'code'>): boolean {
  return SUCCESS_CODES.includes(code) || (action === 'probe' && code === 7);
}

const RESULT_LINE =
  /^(\w+ +\d+ [\d:.]+) .*\t(\w+): Result of (\w+) operation for (ganeti-\w+)(?::\d+)? on (\S+): (.*)/;

/**
 * Reads the results of our resources in a pacemaker.log. It uses exit codes, because each Pacemaker version
 * has other words for the results. The log has local time without a year, so the year comes from `sinceMs`.
 */
export function resultsInLog(lines: readonly string[], sinceMs: number): readonly Action[] {
  const results: Action[] = [];
  for (const line of lines) {
    const [, stamp = '', level, action = '', resource = '', host = '', result = ''] =
      RESULT_LINE.exec(line) ?? [];
    // The only result at level `info` is the cancellation of a recurring monitor, as before each stop.
    if (resource === '' || level === 'info') continue;

    const digits = / rc=(\d+)$/.exec(result)?.[1];
    const code = digits === undefined ? undefined : Number(digits);
    results.push({
      at: parseTimestamp(stamp, sinceMs),
      host,
      resource,
      action,
      code,
      reason: findReasonCode(result),
    });
  }
  return results;
}

/**
 * Returns the actions in a pacemaker.log that a scenario also logs, which excludes probes and notifications.
 */
export function actionsInLog(lines: readonly string[], sinceMs: number): readonly Action[] {
  const compared = ['start', 'stop', 'promote', 'demote', 'monitor'];
  return resultsInLog(lines, sinceMs).filter(({ action }) => compared.includes(action));
}

function parseTimestamp(stamp: string, sinceMs: number): number {
  const [month = '', day = '', time = ''] = stamp.split(/ +/);
  const inYear = (year: number): number => Date.parse(`${day} ${month} ${year} ${time}`);
  const year = new Date(sinceMs).getUTCFullYear();
  const atMs = inYear(year);

  // The log lines are from after the start of the drill. If a time seems to be much older, a new year has
  // begun.
  return atMs < sinceMs - 86_400_000 ? inYear(year + 1) : atMs;
}

const SUCCESS_LINE = /^pacemaker: (ganeti-\w+) (started|stopped|promoted|demoted)$/;
const DEGRADED_LINE = /^pacemaker: (ganeti-\w+) degraded: (.*)/;
const FAILURE_LINE = /^pacemaker: (ganeti-\w+) (start|stop|promote|demote|monitor) failed: (\d+)(.*)/;
const ACTION_BY_RESULT: Readonly<Record<string, string>> = {
  started: 'start',
  stopped: 'stop',
  promoted: 'promote',
  demoted: 'demote',
};

/**
 * Reads the log of a scenario from the time when the cluster was up. The simulator does not log successful
 * monitors.
 */
export function actionsInScenario(lines: readonly LogLine[]): readonly Action[] {
  return lines.map(parseScenarioAction).filter((action) => action !== undefined);
}

function parseScenarioAction({ ms: at, host = '', text }: LogLine): Action | undefined {
  const [, resource, ended = ''] = SUCCESS_LINE.exec(text) ?? [];
  const action = ACTION_BY_RESULT[ended];
  if (resource !== undefined && action !== undefined) {
    return { at, host, resource, action, code: 0, reason: undefined };
  }

  const [, degraded, degradedReason = ''] = DEGRADED_LINE.exec(text) ?? [];
  if (degraded !== undefined) {
    return {
      at,
      host,
      resource: degraded,
      action: 'monitor',
      code: 190,
      reason: findReasonCode(degradedReason),
    };
  }

  const [, failed, failedAction = '', code, reason = ''] = FAILURE_LINE.exec(text) ?? [];
  if (failed === undefined) return undefined;
  return {
    at,
    host,
    resource: failed,
    action: failedAction,
    code: Number(code),
    reason: findReasonCode(reason),
  };
}

export function powerCutsInScenario(lines: readonly LogLine[]): readonly PowerCut[] {
  const cuts: PowerCut[] = [];
  for (const { ms: at, text } of lines) {
    const host = /^fencing: (?:off|reboot) (\S+) done$/.exec(text)?.[1];
    if (host !== undefined) cuts.push({ at, host });
  }
  return cuts;
}

function findReasonCode(text: string): string | undefined {
  return /\bGNH\d{3}\b/.exec(text)?.[0];
}
