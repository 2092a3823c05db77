// `npm run bench -- demo [RUNS]`: the first table of docs/explanation/benchmarks.md, from several demos.

import {
  type DemoOutput,
  type FailureTimes,
  INTERVALS,
  type Interval,
  measureInterval,
} from '../lab/demo/figures.ts';
import { type GuestDemoResult, prepareGuestDemo, runGuestDemo } from '../lab/demo/guests.ts';
import { assertNothingLost, formatVerdict } from '../lab/guests/guests.ts';
import { formatMedian } from './measure.ts';

const SILENT: DemoOutput = { step: () => undefined, quote: () => undefined };

/** Prints a table in Markdown. Throws if a run loses a record. LAB_BASE chooses the Debian. */
export async function benchDemo(runsText = '5'): Promise<number> {
  if (!/^[1-9]\d*$/.test(runsText)) {
    console.error('usage: npm run bench -- demo [RUNS]');
    return 2;
  }
  await prepareGuestDemo(SILENT);
  const results: GuestDemoResult[] = [];
  while (results.length < Number(runsText)) {
    const result = await runGuestDemo(SILENT);
    results.push(result);
    console.log(`run ${results.length}\n${formatVerdict(result.verdict)}\n`);
    assertNothingLost(result.verdict);
  }
  console.log(
    `| seconds: median and range of ${results.length} runs | a plain node dies | the master dies |`,
  );
  console.log('| --- | --- | --- |');
  const columns = [results.map(({ plain }) => plain), results.map(({ master }) => master)];
  for (const interval of INTERVALS) {
    console.log(`| ${interval.title} | ${columns.map((runs) => formatCell(runs, interval)).join(' | ')} |`);
  }
  return 0;
}

function formatCell(runs: readonly FailureTimes[], interval: Interval): string {
  const values = runs.flatMap((times) => measureInterval(times, interval) ?? []);
  return values.length === 0 ? '-' : formatMedian(values);
}
