// What a node knows about its DRBD copies even while Pacemaker does not answer.

import * as v from 'valibot';
import { type Attempt, DONE } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { formatStored } from '../env/formats.ts';
import { DRBD_FREE_DIR, DRBD_STATE_FILE } from '../env/paths.ts';
import { type PersistentFile, readPersistentFile, replacePersistentFile } from '../state/state-file.ts';
import type { DrbdMemory } from './rules/node.ts';

const STATE = v.object({ ahead: v.fallback(v.record(v.string(), v.number()), {}) });

/** Returns the memory in the content of a node's DRBD state file. Damaged content has none. */
export function parseMemory(content: unknown): DrbdMemory {
  return v.parse(STATE, Object(content)).ahead;
}

const FILE: PersistentFile = {
  path: DRBD_STATE_FILE,
  kind: 'drbd',
  rewrite: (content) => ({ ahead: parseMemory(content) }),
};

export function readMemory(env: Env): DrbdMemory {
  return parseMemory(readPersistentFile(env, FILE));
}

/** Saves the memory, unless the file already has that content in the current format. */
export function saveMemory(env: Env, ahead: DrbdMemory): Attempt {
  const stored = env.files.read(DRBD_STATE_FILE).value?.trim() ?? formatStored('drbd', { ahead: {} });
  return stored === formatStored('drbd', { ahead }) ? DONE : replacePersistentFile(env, FILE, { ahead });
}

/** Returns the file that exists while a device is `free`. agents/drbd/drbdsetup-84 deletes it at each `connect`. */
export function toFreeFile({ minor }: { readonly minor: number }): string {
  return `${DRBD_FREE_DIR}/resource${minor}`;
}
