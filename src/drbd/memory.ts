// What this node must know about DRBD while its Pacemaker does not answer, also after a boot.

import * as v from 'valibot';
import { type Attempt, DONE } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { DRBD_STATE } from '../env/paths.ts';
import { parseJson } from '../ganeti/json.ts';
import { replaceLastingFile } from '../state/state-file.ts';
import type { Duty, Unrecorded } from './rules/node.ts';
import { type AheadRecord, type DrbdRecords, findRecord } from './rules/records.ts';

interface DrbdMemory {
  readonly duty: Duty;
  readonly unrecorded: Unrecorded;
  /** The records of this node, as the CIB last had them. */
  readonly recorded: Unrecorded;
  /** See `listLastingRivals`. */
  readonly rivals: readonly AheadRecord[];
}

/** With a duty that this version cannot read, the node may have promised everything. */
const MEMORY = v.object({
  duty: v.fallback(
    v.variant('kind', [
      v.object({ kind: v.literal('none') }),
      v.object({ kind: v.literal('all'), except: v.array(v.string()) }),
    ]),
    { kind: 'all', except: [] },
  ),
  unrecorded: v.fallback(v.record(v.string(), v.number()), {}),
  recorded: v.fallback(v.record(v.string(), v.number()), {}),
  rivals: v.fallback(
    v.array(v.object({ volume: v.string(), node: v.string(), sinceMs: v.number(), isGivenUp: v.boolean() })),
    [],
  ),
});

function parseMemory(content: unknown): DrbdMemory {
  return v.parse(MEMORY, Object(content));
}

/** A node without the file has never promised anything. With a damaged one, it may have. */
export function readMemory({ files }: Env): DrbdMemory {
  const read = files.read(DRBD_STATE);
  if (read.kind === 'missing') return { duty: { kind: 'none' }, unrecorded: {}, recorded: {}, rivals: [] };
  return parseMemory(read.kind === 'text' ? parseJson(read.text) : undefined);
}

/** A CIB without the promise of this node may also lack its records: see `distrustAbsentNodes`. `duty`: as it is now. */
export function recallUnrecorded(
  memory: DrbdMemory,
  records: DrbdRecords,
  duty: Duty,
  me: string,
): Unrecorded {
  const former = memory.duty.kind === 'all' && duty.kind === 'none' ? Object.entries(memory.recorded) : [];
  const lost = former.filter(([volume]) => findRecord(records, volume, me) === undefined);
  return { ...Object.fromEntries(lost), ...memory.unrecorded };
}

export function remember(env: Env, change: Partial<DrbdMemory>): Attempt {
  const before = readMemory(env);
  const text = JSON.stringify({ ...before, ...change });
  return text === JSON.stringify(before)
    ? DONE
    : replaceLastingFile(env, { path: DRBD_STATE, rewrite: parseMemory }, text);
}
