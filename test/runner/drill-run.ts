// Runs drill files in one or two labs, and decides which files are continued or repeated.

import type { DrillAttempt, DrillJournal } from './drill-journal.ts';
import { createDrillQueue, type TimedDrill } from './drill-parts.ts';
import { listFailedFiles, listRepeatableFiles, type TestResult } from './results.ts';

/** The options of `runDrills`. */
export interface DrillRunOptions {
  readonly journal: DrillJournal;
  readonly labs: readonly (0 | 1)[];
  /** Whether files that already have a result in the journal keep it, even if they have failed. */
  readonly continues: boolean;
  readonly repeatsTimeouts: boolean;
  /** Returns the absolute path of the named drill file. */
  readonly pathOf: (name: string) => string;
  readonly runFile: (name: string) => Promise<readonly TestResult[]>;
  readonly print: (line: string) => void;
}

/** The last attempt at a drill file, which is the one that counts. */
export type FinishedDrill = TimedDrill & DrillAttempt;

/** Whether no drill of the attempt has failed. */
export function hasPassed({ results }: DrillAttempt): boolean {
  return listFailedFiles(results).length === 0;
}

/** Runs the files, repeats once those that only ran out of time, and returns the last attempt at each. */
export async function runDrills(
  drills: readonly TimedDrill[],
  options: DrillRunOptions,
): Promise<readonly FinishedDrill[]> {
  const { journal, labs, continues, repeatsTimeouts, pathOf, print } = options;
  const attemptsAt = ({ name }: TimedDrill) => journal.read(pathOf(name));

  const unfinished = drills.filter((drill) => attemptsAt(drill).length === 0);
  if (continues) {
    print(
      `${drills.length - unfinished.length} of ${drills.length} files have already run with this package`,
    );
  }
  await runInLabs(continues ? unfinished : drills, labs, options);

  // Repeats run one at a time, so that each lab has the machine to itself.
  const timedOut = drills.filter((drill) => isRepeatDue(attemptsAt(drill)));
  if (repeatsTimeouts && timedOut.length > 0) {
    print(`\nrepeating: ${timedOut.map(({ name }) => name).join(' ')}`);
    await runInLabs(timedOut, [0], options);
  }

  for (const { name } of drills.filter((drill) => isUnstable(attemptsAt(drill)))) {
    print(`UNSTABLE: ${name} has failed with this package, and passed when repeated`);
  }

  return drills.flatMap((drill) => {
    const last = attemptsAt(drill).at(-1);
    return last === undefined ? [] : [{ name: drill.name, ...last }];
  });
}

/** Whether the last attempt has only run out of time, and was not itself the repeat of a failure. */
function isRepeatDue(attempts: readonly DrillAttempt[]): boolean {
  const [last, previous] = attempts.toReversed();
  const wasRepeat = previous !== undefined && !hasPassed(previous);

  return last !== undefined && !wasRepeat && listRepeatableFiles(last.results).length > 0;
}

function isUnstable(attempts: readonly DrillAttempt[]): boolean {
  const last = attempts.at(-1);
  return last !== undefined && hasPassed(last) && !attempts.every(hasPassed);
}

async function runInLabs(
  drills: readonly TimedDrill[],
  labs: DrillRunOptions['labs'],
  { journal, pathOf, runFile }: DrillRunOptions,
): Promise<void> {
  const takeNext = createDrillQueue(drills);

  const runInLab = async (lab: 0 | 1): Promise<void> => {
    for (let drill = takeNext(lab); drill !== undefined; drill = takeNext(lab)) {
      const startedMs = performance.now();
      const results = await runFile(drill.name);
      const seconds = Math.round((performance.now() - startedMs) / 1000);
      journal.append(pathOf(drill.name), { seconds, results });
    }
  };

  await Promise.all(labs.map(runInLab));
}
