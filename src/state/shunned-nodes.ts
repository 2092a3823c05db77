// This host's list of shunned nodes. Each node has a copy, and any two copies can be merged.

import type { Attempt } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { SHUNNED_NODES_FILE } from '../env/paths.ts';
import { hasFields, isNumber, isText, readStateFile, replacePersistentFile } from './state-file.ts';

/** Whether one node is shunned. The entry outlives `power-on`, so that an older list cannot shun it again. */
export interface ShunEntry {
  /** Ganeti's name of the node. */
  readonly node: string;
  /** The node's IP addresses, which the firewall needs before Ganeti starts and after the node is removed. */
  readonly addresses: readonly string[];
  /** The node's state. `shunned-up` means that it still answered when shunned, so its guests probably run. */
  readonly state: 'shunned' | 'shunned-up' | 'free';
  /** The entry's version. When two lists are merged, the higher serial wins. */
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

/**
 * Reads this host's shun list. The list is empty if the file is missing or damaged, until the maintenance
 * daemon sends the other nodes' list.
 */
export function readShunEntries(env: Pick<Env, 'files'>): readonly ShunEntry[] {
  return listEntries(readStateFile(env, SHUNNED_NODES_FILE, {}));
}

function listEntries(content: unknown): readonly ShunEntry[] {
  const isList = hasFields<{ entries: readonly unknown[] }>(content, { entries: Array.isArray });
  return isList ? content.entries.filter(isShunEntry) : [];
}

/** Replaces this host's shun list. */
export function writeShunEntries(env: Pick<Env, 'files'>, entries: readonly ShunEntry[]): Attempt {
  const rewrite = (content: unknown): { entries: ShunEntry[] } => ({
    entries: listEntries(content).map(({ node, addresses, state, serial }) => ({
      node,
      addresses,
      state,
      serial,
    })),
  });

  return replacePersistentFile(
    env,
    { path: SHUNNED_NODES_FILE, rewrite },
    `${JSON.stringify({ entries })}\n`,
  );
}

/** Whether this host's shun list exists but cannot be read in full. */
export function isShunListDamaged(env: Pick<Env, 'files'>): boolean {
  if (env.files.read(SHUNNED_NODES_FILE).kind === 'missing') return false;

  const areValidEntries = (value: unknown): boolean => Array.isArray(value) && value.every(isShunEntry);
  return readStateFile(env, SHUNNED_NODES_FILE, { entries: areValidEntries }) === undefined;
}

/** Whether a node was still up when it was shunned. Its silence is then no sign that it is dead. */
export function isShunnedWhileUp(env: Pick<Env, 'files'>, node: string): boolean {
  return readShunEntries(env).some((entry) => entry.node === node && entry.state === 'shunned-up');
}
