// Reads and writes the administrator's overrides in Pacemaker's cluster properties: pauses of ganeti-ha, and
// permissions to exceed the limit on offline nodes.

import type { Attempt } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { deleteProperties, setProperty } from '../pacemaker/changes/properties.ts';
import { queryGanetiHaProperties } from '../pacemaker/cib.ts';
import {
  type AdminOverrides,
  formatOverride,
  OFFLINE_LIMIT_LIFT_DURATION_MS,
  type Pause,
  parseLiftedOfflineLimit,
  parsePause,
  type StoredAdminOverride,
  toOfflineLimitLiftPropertyName,
  toPausePropertyName,
} from './rules/overrides.ts';

const READ_TIMEOUT_MS = 5_000;

/**
 * Reads all pauses, and all permissions to exceed the limit on offline nodes, with one CIB query. Never
 * throws. If the query fails, the result is `unknown` instead of empty, because a pause may be active.
 */
export async function readAdminOverrides(env: Env): Promise<AdminOverrides> {
  const read = await queryGanetiHaProperties(env, READ_TIMEOUT_MS);
  return read.kind === 'failed'
    ? { kind: 'unknown', message: read.message }
    : parseOverridesFromProperties(read.value);
}

/**
 * Extracts the pauses, and the permissions to exceed the limit on offline nodes, from the cluster properties.
 */
export function parseOverridesFromProperties(properties: Readonly<Record<string, string>>): AdminOverrides {
  const entries = Object.entries(properties);
  const pauses = entries.map(([name, value]) => parsePause(name, value));
  const limits = entries.map(([name, value]) => parseLiftedOfflineLimit(name, value));

  return {
    kind: 'ok',
    value: {
      pauses: pauses.filter((pause) => pause !== undefined),
      liftedLimits: limits.filter((limit) => limit !== undefined),
    },
  };
}

/** The timeout for setting or deleting a cluster property. */
export const PROPERTY_WRITE_TIMEOUT_MS = 10_000;

/**
 * Stores a pause. Its times must come from the master's clock, because the master decides when it expires.
 */
export async function writePause(env: Env, pause: StoredAdminOverride & Pick<Pause, 'id'>): Promise<Attempt> {
  return await setProperty(
    env,
    toPausePropertyName(pause.id),
    formatOverride(pause),
    PROPERTY_WRITE_TIMEOUT_MS,
  );
}

export async function endPause(env: Env, id: string): Promise<Attempt> {
  return await deleteProperties(env, [toPausePropertyName(id)], PROPERTY_WRITE_TIMEOUT_MS);
}

/**
 * Allows one node to be marked offline beyond the limit on offline nodes. The permission lasts for
 * `OFFLINE_LIMIT_LIFT_DURATION_MS`, and names the administrator `who`.
 */
export async function writeLiftedOfflineLimit(env: Env, node: string, who: string): Promise<Attempt> {
  const sinceMs = env.clock.now();
  const value = formatOverride({ untilMs: sinceMs + OFFLINE_LIMIT_LIFT_DURATION_MS, sinceMs, who, why: '' });
  return await setProperty(env, toOfflineLimitLiftPropertyName(node), value, PROPERTY_WRITE_TIMEOUT_MS);
}
