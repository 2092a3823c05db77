// The unfinished jobs with their opcodes, and which of them waits for which.

import * as v from 'valibot';
import { UNFINISHED_FILTER } from './jobs.ts';
import type { LuxiCall } from './luxi.ts';
import { queryTable } from './luxi-table.ts';
import type { Opcode } from './opcodes.ts';
import type { GanetiLock } from './queries.ts';

export interface OpenJob {
  readonly id: number;
  /** `queued`: it has no process and no lock. `waiting`: it waits for a lock, and may hold others. */
  readonly status: string;
  /** As they were submitted, so names can be short. */
  readonly ops: readonly Opcode[];
  /** The opcode that runs now. */
  readonly running: Opcode | undefined;
}

const OPCODES = v.array(v.looseObject({ OP_ID: v.string() }));

/** Leaves out jobs in an unknown form. Throws LuxiError. */
export async function queryOpenJobs(call: LuxiCall): Promise<readonly OpenJob[]> {
  const rows = await queryTable(call, 'job', ['id', 'status', 'ops', 'opstatus'], UNFINISHED_FILTER);
  return rows.flatMap((row) => {
    const { success, output: ops } = v.safeParse(OPCODES, row.value('ops'));
    if (!success) return [];
    const running = ops[row.list('opstatus').indexOf('running')];
    return { id: row.number('id'), status: row.text('status'), ops, running };
  });
}

/** The ids of the jobs that must end before this one starts. */
export function listDependencies({ ops }: OpenJob): readonly number[] {
  return ops
    .flatMap(({ depends }) => (Array.isArray(depends) ? depends : []))
    .map((entry) => Number(entry?.[0]));
}

/** `node/[lockset]` stands for the locks of all nodes, and so on each level (Locking/Locks.hs). */
export function isSameLock(left: string, right: string): boolean {
  const covers = (set: string, lock: string): boolean => set === `${lock.split('/')[0]}/[lockset]`;
  return left === right || covers(left, right) || covers(right, left);
}

/** Returns the jobs that own a lock for which this job waits, with the names of their locks. */
export function findBlockers(
  job: number,
  locks: readonly GanetiLock[],
): ReadonlyMap<number, readonly string[]> {
  const wanted = locks.filter(({ waiting }) => waiting.includes(job));
  const blockers = new Map<number, readonly string[]>();
  for (const { name, owners } of locks) {
    if (!wanted.some((lock) => isSameLock(lock.name, name))) continue;
    for (const owner of owners)
      if (owner !== job) blockers.set(owner, [...(blockers.get(owner) ?? []), name]);
  }
  return blockers;
}
