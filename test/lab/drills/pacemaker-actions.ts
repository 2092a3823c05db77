// Reads what Pacemaker did with our resources, from the pacemaker.log of a drill or from the log of a scenario.

import type { LogLine } from '../../simulator/world/world.ts';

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

/** Fencing has cut the power of a host. */
export interface PowerCut {
  readonly at: number;
  readonly host: string;
}

/** Success, promoted, and both in their degraded form, which is a success with a reason. */
const FINE: readonly (number | undefined)[] = [0, 8, 190, 191];

export function isFine({ action, code }: Pick<Action, 'action' | 'code'>): boolean {
  return FINE.includes(code) || (action === 'probe' && code === 7);
}

const LOGGED =
  /^(\w+ +\d+ [\d:.]+) .*\t(\w+): Result of (\w+) operation for (ganeti-\w+)(?::\d+)? on (\S+): (.*)/;

/**
 * Reads the results of our resources in a pacemaker.log. It uses exit codes, because each Pacemaker version has other
 * words for the results. The log has local time without a year, so the year comes from `sinceMs`.
 */
export function resultsInLog(lines: readonly string[], sinceMs: number): readonly Action[] {
  return lines.flatMap((line) => {
    const [, stamp = '', level, action = '', resource = '', host = '', result = ''] = LOGGED.exec(line) ?? [];
    // Pacemaker logs only one result with level `info`: a recurring monitor that was cancelled, as before each stop.
    if (resource === '' || level === 'info') return [];
    const code = / rc=(\d+)$/.exec(result)?.[1];
    const at = timestampOf(stamp, sinceMs);
    return [
      { at, host, resource, action, code: code === undefined ? code : Number(code), reason: gnh(result) },
    ];
  });
}

/** Returns only actions that a scenario logs, too. It logs no probes and no notifications. */
export function actionsInLog(lines: readonly string[], sinceMs: number): readonly Action[] {
  const compared = ['start', 'stop', 'promote', 'demote', 'monitor'];
  return resultsInLog(lines, sinceMs).filter(({ action }) => compared.includes(action));
}

function timestampOf(stamp: string, sinceMs: number): number {
  const [month = '', day = '', time = ''] = stamp.split(/ +/);
  const inYear = (year: number): number => Date.parse(`${day} ${month} ${year} ${time}`);
  const year = new Date(sinceMs).getUTCFullYear();
  const atMs = inYear(year);
  // The log lines are from after the start of the drill. If a time seems to be much older, a new year has begun.
  return atMs < sinceMs - 86_400_000 ? inYear(year + 1) : atMs;
}

const SUCCESS_LINE = /^pacemaker: (ganeti-\w+) (started|stopped|promoted|demoted)$/;
const DEGRADED = /^pacemaker: (ganeti-\w+) degraded: (.*)/;
const FAILED = /^pacemaker: (ganeti-\w+) (start|stop|promote|demote|monitor) failed: (\d+)(.*)/;
const ENDED: Readonly<Record<string, string>> = {
  started: 'start',
  stopped: 'stop',
  promoted: 'promote',
  demoted: 'demote',
};

/**
 * Reads the log of a scenario from the time when the cluster was up. The simulator does not log successful monitors.
 */
export function actionsInScenario(lines: readonly LogLine[]): readonly Action[] {
  return lines.flatMap(({ ms: at, host = '', text }) => {
    const [, resource, ended = ''] = SUCCESS_LINE.exec(text) ?? [];
    const action = ENDED[ended];
    if (resource !== undefined && action !== undefined) {
      return [{ at, host, resource, action, code: 0, reason: undefined }];
    }
    const [, sick, degradedReason = ''] = DEGRADED.exec(text) ?? [];
    if (sick !== undefined) {
      return [{ at, host, resource: sick, action: 'monitor', code: 190, reason: gnh(degradedReason) }];
    }
    const [, broken, failedAction = '', code, reason = ''] = FAILED.exec(text) ?? [];
    if (broken === undefined) return [];
    return [{ at, host, resource: broken, action: failedAction, code: Number(code), reason: gnh(reason) }];
  });
}

export function powerCutsInScenario(lines: readonly LogLine[]): readonly PowerCut[] {
  return lines.flatMap(({ ms: at, text }) => {
    const host = /^fencing: (?:off|reboot) (\S+) done$/.exec(text)?.[1];
    return host === undefined ? [] : [{ at, host }];
  });
}

function gnh(text: string): string | undefined {
  return /\bGNH\d{3}\b/.exec(text)?.[0];
}
