// Runs the cases of the benchmark on a host of the lab, and computes their figures.

import { cpSync } from 'node:fs';
import { join } from 'node:path';
import type { Lab } from '../lab/lab.ts';
import { type Case, dummy } from './cases.ts';

/** The result of one case. All values except the peak are medians of its runs. */
export interface Figures {
  readonly cpuMs: number;
  readonly wallMs: number;
  /** Anonymous memory of the process when it ends. */
  readonly anonMiB: number;
  /** The highest memory use of the process and its children, at any time in any run. */
  readonly peakMiB: number;
}

/** A run ended with an unexpected exit code. So it did not measure what its title says. */
class OtherOutcome extends Error {
  readonly title: string;
  readonly code: number;
  readonly said: string;

  constructor(title: string, code: number, output: string) {
    super(`${title}: exit code ${code}, so something else was measured; it said: ${output.trim()}`);
    this.name = 'OtherOutcome';
    this.title = title;
    this.code = code;
    this.said = output;
  }
}

const TIMED_ROUNDS = 31;
const SAMPLED_ROUNDS = 7;

interface Measured {
  readonly runs: readonly {
    readonly cpuMs: number;
    readonly wallMs: number;
    readonly code: number;
    readonly said: string;
  }[];
  readonly samples: readonly { readonly peakMiB: number; readonly lastMiB: number }[];
}

/** Copies the measuring program and the commands of upstream's agents to the hosts, and starts the Dummy agent. */
export async function prepare(lab: Lab, hosts: readonly string[]): Promise<void> {
  for (const host of hosts) {
    for (const file of ['meter.py', 'upstream-role']) {
      cpSync(join(import.meta.dirname, file), join(lab.paths.shared, host, file));
    }
    const { argv, env } = dummy(host, 'start');
    await lab.exec(host, argv, { env });
  }
}

/** Measures the cases of one host in turns, so that a busy machine affects all of them. Throws OtherOutcome. */
export async function measure(
  lab: Lab,
  host: string,
  cases: readonly Case[],
): Promise<readonly (Case & Figures)[]> {
  const job = { cases, timedRounds: TIMED_ROUNDS, sampledRounds: SAMPLED_ROUNDS };
  const { stdout } = await lab.exec(host, ['python3', '-IS', '/lab/meter.py'], {
    input: JSON.stringify(job),
    timeoutMs: 300_000,
  });
  const measured = JSON.parse(stdout) as readonly Measured[];
  return cases.map((benchCase, index) => ({ ...benchCase, ...figuresOf(benchCase, measured[index]) }));
}

function figuresOf(benchCase: Case, measured: Measured | undefined): Figures {
  if (measured === undefined) throw new Error(`${benchCase.title} was not measured`);
  const { runs, samples } = measured;
  const unexpected = runs.find(({ code }) => code !== benchCase.code);
  if (unexpected !== undefined) throw new OtherOutcome(benchCase.title, unexpected.code, unexpected.said);
  return {
    cpuMs: median(runs.map(({ cpuMs }) => cpuMs)),
    wallMs: median(runs.map(({ wallMs }) => wallMs)),
    anonMiB: median(samples.map(({ lastMiB }) => lastMiB)),
    peakMiB: Math.max(...samples.map(({ peakMiB }) => peakMiB)),
  };
}

export function median(values: readonly number[]): number {
  const sorted = [...values].sort((a, b) => a - b);
  return sorted[Math.floor(sorted.length / 2)] ?? Number.NaN;
}

/** Such as `7.1 (6.8 to 7.9)`. */
export function formatMedian(values: readonly number[]): string {
  return `${median(values).toFixed(1)} (${Math.min(...values).toFixed(1)} to ${Math.max(...values).toFixed(1)})`;
}
