// This host's list of shunned nodes. Each node has a copy, and any two copies can be merged.

import type { Attempt } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { SHUNNED_FILE } from '../env/paths.ts';
import { hasFields, isNumber, isText, readStateFile, replaceLastingFile } from './state-file.ts';

/** The last order about one node. It stays after `power-on`, so that an older copy does not shun the node again. */
export interface ShunEntry {
  /** Ganeti's name. */
  readonly node: string;
  /** Kept here, because the rules are needed before Ganeti starts, and after the node was removed. */
  readonly addresses: readonly string[];
  /** `shunned-up`: the node still answered when it was shunned. So its instances probably run. */
  readonly state: 'shunned' | 'shunned-up' | 'free';
  /** The higher one counts. */
  readonly serial: number;
}

export function isShunEntry(value: unknown): value is ShunEntry {
  return hasFields<ShunEntry>(value, {
    node: isText,
    addresses: (addresses) => Array.isArray(addresses) && addresses.every(isText),
    state: (state) => state === 'shunned' || state === 'shunned-up' || state === 'free',
    serial: isNumber,
  });
}

/** Empty if the file is missing or damaged. The maintenance daemon then sends the list of the other nodes. */
export function readShunEntries(env: Pick<Env, 'files'>): readonly ShunEntry[] {
  return listEntries(readStateFile(env, SHUNNED_FILE, {}));
}

function listEntries(content: unknown): readonly ShunEntry[] {
  const isList = hasFields<{ entries: readonly unknown[] }>(content, { entries: Array.isArray });
  return isList ? content.entries.filter(isShunEntry) : [];
}

export function writeShunEntries(env: Pick<Env, 'files'>, entries: readonly ShunEntry[]): Attempt {
  const rewrite = (content: unknown) => ({
    entries: listEntries(content).map(({ node, addresses, state, serial }) => ({
      node,
      addresses,
      state,
      serial,
    })),
  });
  return replaceLastingFile(env, { path: SHUNNED_FILE, rewrite }, `${JSON.stringify({ entries })}\n`);
}

/** Whether this host has a list, but cannot tell from it which nodes are shunned. */
export function isShunListDamaged(env: Pick<Env, 'files'>): boolean {
  const entries = (value: unknown): boolean => Array.isArray(value) && value.every(isShunEntry);
  return env.files.read(SHUNNED_FILE).kind !== 'missing' && !readStateFile(env, SHUNNED_FILE, { entries });
}

/** Such a node gives no answer only because its traffic is dropped. That must never count as a sign of its death. */
export function isShunnedWhileUp(env: Pick<Env, 'files'>, node: string): boolean {
  return readShunEntries(env).some((entry) => entry.node === node && entry.state === 'shunned-up');
}
