// This host's list of shunned nodes, whose traffic the firewall drops as a substitute for powering them off.
// Each node has a copy of the list, and any two copies can be merged.

import type { Attempt } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { SHUNNED_NODES_FILE } from '../env/paths.ts';
import {
  hasFields,
  isNumber,
  isText,
  type PersistentFile,
  readPersistentFile,
  replacePersistentFile,
} from './state-file.ts';

/**
 * Whether one node is shunned, which means cut off by the firewall. After `power-on` the entry is kept with
 * the state `free`, so that merging an older list cannot shun the node again.
 */
export interface ShunEntry {
  /** Ganeti's name of the node. */
  readonly node: string;
  /**
   * The node's IP addresses. They are stored here because the firewall also needs them when Ganeti cannot
   * supply them: early at boot, and after the node was removed from the cluster.
   */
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

const FILE: PersistentFile = {
  path: SHUNNED_NODES_FILE,
  kind: 'shunned',
  rewrite: (content) => ({
    entries: listEntries(content).map(({ node, addresses, state, serial }) => ({
      node,
      addresses,
      state,
      serial,
    })),
  }),
};

/**
 * Reads this host's list of the nodes that the firewall cuts off. A missing or damaged file gives an empty
 * list, until the maintenance daemon restores the file from the other nodes' copies.
 */
export function readShunEntries(env: Pick<Env, 'files'>): readonly ShunEntry[] {
  return listEntries(readPersistentFile(env, FILE));
}

function listEntries(content: unknown): readonly ShunEntry[] {
  const isList = hasFields<{ entries: readonly unknown[] }>(content, { entries: Array.isArray });
  return isList ? content.entries.filter(isShunEntry) : [];
}

/** Replaces this host's shun list. */
export function writeShunEntries(env: Pick<Env, 'files'>, entries: readonly ShunEntry[]): Attempt {
  return replacePersistentFile(env, FILE, { entries });
}

/** Whether this host's shun list exists but cannot be read in full. */
export function isShunListDamaged(env: Pick<Env, 'files'>): boolean {
  if (env.files.read(SHUNNED_NODES_FILE).kind === 'missing') return false;

  const areValidEntries = (value: unknown): boolean => Array.isArray(value) && value.every(isShunEntry);
  return !hasFields(readPersistentFile(env, FILE), { entries: areValidEntries });
}

/**
 * Whether a node still answered when the firewall cut it off. If so, its lack of answers since then does not
 * show that it is dead.
 */
export function wasNodeUpWhenShunned(env: Pick<Env, 'files'>, node: string): boolean {
  return readShunEntries(env).some((entry) => entry.node === node && entry.state === 'shunned-up');
}
