// What an administrator has configured in Pacemaker, read from the CIB file on a host's own disk.

import { CIB_FILE } from '../../src/pacemaker/cib.ts';
import { SCENARIO_START_MS } from '../simulator/world/process.ts';
import type { SimHost } from '../simulator/world/world.ts';

/**
 * Whether a pause is active that is older than `graceMs`. An action may be based on a snapshot from before a newer
 * pause.
 */
export function isPaused(host: SimHost, nowMs: number, graceMs: number): boolean {
  const wallMs = SCENARIO_START_MS + nowMs + host.skewMs;
  const pauses = cibOf(host).matchAll(/name="ganeti-ha-pause-[^"]*" value="(\S+) (\S+) /g);
  return [...pauses].some(
    ([, until = '', since = '']) => wallMs < Date.parse(until) && wallMs - Date.parse(since) > graceMs,
  );
}

/**
 * Whether an administrator has lifted the offline limit for the node. Also true if that ended at most `graceMs` ago.
 */
export function isReleased(host: SimHost, node: string, nowMs: number, graceMs: number): boolean {
  const until = new RegExp(`name="ganeti-ha-release-${node}" value="(\\S+) `).exec(cibOf(host))?.[1];
  return until !== undefined && SCENARIO_START_MS + nowMs + host.skewMs - graceMs < Date.parse(until);
}

/** Whether the host is in maintenance mode. Then Pacemaker runs no agents there. */
export function isInMaintenance(host: SimHost): boolean {
  const [node = ''] = new RegExp(`<node [^>]*uname="${host.name}">.*?</node>`).exec(cibOf(host)) ?? [];
  return node.includes('name="maintenance" value="on"');
}

function cibOf(host: SimHost): string {
  const cib = host.disk.read(CIB_FILE);
  return cib.kind === 'ok' ? cib.value : '';
}
