// What a monitor may cost, and which of these limits a measurement misses.

import type { Case } from './cases.ts';
import type { Figures } from './measure.ts';

export type Row = Case & Figures;

/**
 * Limits for a monitor that finds no change, with warm caches. CPU time is a ratio within one run, because
 * milliseconds differ between machines. Memory is what the process has when it ends. An empty program on this Node
 * has 3.7 MiB then, and 7.9 MiB at its peak.
 */
export const BUDGET = { anonMiB: 6, timesUpstream: 3 } as const;

/**
 * Returns the CPU time of upstream's agent on the same host, divided by that of this row. undefined: not compared.
 */
export function timesCheaper(row: Row, rows: readonly Row[]): number | undefined {
  const { budget } = row;
  if (budget.kind === 'none') return undefined;
  const upstream = rows.find(({ host, title }) => host === row.host && title === budget.upstream);
  return upstream === undefined ? undefined : upstream.cpuMs / row.cpuMs;
}

/** Returns one sentence for each budget that the row misses. A missing figure also misses its budget. */
export function missed(row: Row, rows: readonly Row[]): readonly string[] {
  if (row.budget.kind !== 'kept') return [];
  const times = timesCheaper(row, rows) ?? 0;
  const problems: string[] = [];
  if (!(row.anonMiB <= BUDGET.anonMiB)) {
    problems.push(
      `${row.title}: ${row.anonMiB.toFixed(1)} MiB of anonymous memory, at most ${BUDGET.anonMiB} are allowed`,
    );
  }
  if (!(times >= BUDGET.timesUpstream)) {
    problems.push(
      `${row.title}: upstream needs ${times.toFixed(1)} times its CPU, at least ${BUDGET.timesUpstream} are asked for`,
    );
  }
  return problems;
}
