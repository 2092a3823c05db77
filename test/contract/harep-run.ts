// Lists all comparisons with harep, runs one of them, and checks its outcome.

import assert from 'node:assert/strict';
import type { LuxiCluster } from '../luxi-cluster/server.ts';
import type { HarepCase } from './harep-case.ts';
import { DANGERS } from './harep-cases-danger.ts';
import { OTHERS } from './harep-cases-other.ts';
import { SAME } from './harep-cases-same.ts';
import { type Outcome, outcomeOf } from './harep-outcome.ts';

export const CASES: readonly HarepCase[] = [...SAME, ...DANGERS, ...OTHERS];

const RUNS = 3;

/** Runs harep or gnt-ha once and returns the exit code. */
export type Run = (luxid: LuxiCluster) => Promise<number | undefined>;

/** `luxid` has the cluster of the case. */
export async function runCase(harepCase: HarepCase, luxid: LuxiCluster, run: Run): Promise<Outcome> {
  for (const node of harepCase.alive ?? []) luxid.cluster.node(node).runsOffline = true;
  harepCase.prepare?.(luxid);
  const exits: (number | undefined)[] = [];
  for (let number = 1; number <= (harepCase.runs ?? RUNS); number++) {
    if (number > 1) harepCase.between?.(luxid, number);
    const parallelRuns = Array.from({ length: harepCase.together ?? 1 }, () => run(luxid));
    exits.push(...(await Promise.all(parallelRuns)).sort());
  }
  return outcomeOf(luxid, exits);
}

/** Compares only the fields in `expected`. Without `exits`, every run must end with 0. */
export function assertOutcome(found: Outcome, expected: Partial<Outcome>): void {
  const all: Partial<Outcome> = { exits: found.exits.map(() => 0), ...expected };
  const compared = Object.fromEntries(Object.entries(found).filter(([key]) => key in all));
  assert.deepEqual(compared, all);
}
