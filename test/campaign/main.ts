// `npm run campaign -- RUNS SEED SUBJECT` runs random schedules on all cores. The default is 100,000 runs with a
// random seed. SUBJECT is one of `SUBJECTS` in campaign.ts. Without it, the blocks are a mix of all.

import { availableParallelism } from 'node:os';
import type { Attempt } from '../../src/env/attempt.ts';
import { isSubject } from './campaign.ts';
import { runOnAllCores } from './on-all-cores.ts';

const REPORT_EVERY = 5_000;
/** The campaign continues after a failure, because the next one may have another cause. It stops after this many. */
const ENOUGH = 10;

const [runs = '100000', seed = String(Math.floor(Math.random() * 2 ** 31)), subject = ''] =
  process.argv.slice(2);
const subjects = isSubject(subject) ? subject : 'mixed';
const threads = availableParallelism();
const startedMs = performance.now();
const seconds = (): string => ((performance.now() - startedMs) / 1000).toFixed(0);
console.log(`${runs} random schedules on ${threads} cores, seed ${seed}`);
const report = (count: number, result: Attempt): void => {
  if (result.kind === 'failed') console.log(result.message);
  if (count % REPORT_EVERY === 0) console.log(`${count} in ${seconds()} s`);
};
const { finished, bySubject, failures } = await runOnAllCores(
  Number(runs),
  Number(seed),
  threads,
  subjects,
  ENOUGH,
  report,
);
const found =
  failures.length === 0 ? 'no invariant was broken' : `invariants were broken in ${failures.length} blocks`;
console.log(
  `${finished} of ${runs} schedules (${finished - bySubject.hosts} with instances) in ${seconds()} s: ${found}`,
);
process.exitCode = failures.length === 0 ? 0 : 1;
