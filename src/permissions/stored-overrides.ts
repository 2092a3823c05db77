// Reads and writes pauses and lifted limits, which are stored as cluster properties of Pacemaker.

import type { Attempt } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { deleteProperty, setProperty } from '../pacemaker/changes/properties.ts';
import { readProperties } from '../pacemaker/cib.ts';
import {
  formatOverride,
  LIFTED_LIMIT_MS,
  liftedLimitProperty,
  type Override,
  type Overrides,
  type Pause,
  parseLiftedLimit,
  parsePause,
  pauseProperty,
} from './rules/overrides.ts';

const READ_TIMEOUT_MS = 5_000;

/**
 * Reads all pauses and lifted limits, with one process. Never throws. If they cannot be read, the result is
 * `unknown`, because there may be a pause.
 */
export async function readOverrides(env: Env): Promise<Overrides> {
  const read = await readProperties(env, READ_TIMEOUT_MS);
  return read.kind === 'failed' ? { kind: 'unknown', message: read.message } : toOverrides(read.value);
}

/** `properties`: the cluster properties of Pacemaker. */
export function toOverrides(properties: Readonly<Record<string, string>>): Overrides {
  const entries = Object.entries(properties);
  return {
    kind: 'known',
    pauses: entries.flatMap(([name, value]) => parsePause(name, value) ?? []),
    releases: entries.flatMap(([name, value]) => parseLiftedLimit(name, value) ?? []),
  };
}

export const WRITE_TIMEOUT_MS = 10_000;

/** Both times are by the master's clock, because the master checks whether the pause is active. */
export async function writePause(env: Env, { id, ...order }: Override & Pick<Pause, 'id'>): Promise<Attempt> {
  return await setProperty(env, pauseProperty(id), formatOverride(order), WRITE_TIMEOUT_MS);
}

export async function endPause(env: Env, id: string): Promise<Attempt> {
  return await deleteProperty(env, pauseProperty(id), WRITE_TIMEOUT_MS);
}

export async function writeLiftedLimit(env: Env, node: string, who: string): Promise<Attempt> {
  const sinceMs = env.clock.now();
  const value = formatOverride({ untilMs: sinceMs + LIFTED_LIMIT_MS, sinceMs, who, why: '' });
  return await setProperty(env, liftedLimitProperty(node), value, WRITE_TIMEOUT_MS);
}
