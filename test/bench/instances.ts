// Measures the time from confirmed fencing until the instances run again. Compares our agents with Ganeti's own
// commands, run without a pause between them.

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { configureFencing, configurePcs } from '../lab/configure.ts';
import { addInstances } from '../lab/instances.ts';
import { closeLab, type Lab, NotYet, openLab } from '../lab/lab.ts';
import { readJobs, workingSeconds } from '../lab/queue.ts';
import { findFirstMove } from '../lab/running.ts';
import { failoverTimes } from '../lab/timeline.ts';

const COUNTS = [2, 8, 20] as const;
/**
 * Seconds from the power cut until all instances ran, when the monitors still did the repairs. Measured in December
 * 2026 on another machine with two cores, so the ratio is rough.
 */
const BEFORE: Readonly<Record<number, number>> = { 2: 24, 8: 74, 20: 195 };
const ROUNDS = 3;
const VICTIM = 'h3';
/** On a busy machine, a cluster with twenty mirrored instances needs some minutes. */
const TIMEOUT_MS = 1_200_000;

/** How the instances are recovered: by our agents, or by a person who types the commands at once. */
type Way = 'ganeti-ha' | 'by hand';

/** All times are in seconds since the fencing was confirmed. */
interface Recovery {
  readonly firstRuns: number;
  readonly allRun: number;
  /** The part of `allRun` in which Ganeti worked on the offline job or on a failover job. */
  readonly working: number;
  /** From the power cut until the fencing was confirmed. */
  readonly fencing: number;
}

/** Kills a node in each round, for each number of instances and each way. `selected` selects one number of instances. */
export async function benchInstances(selected?: string, rounds: number = ROUNDS): Promise<void> {
  const counts = selected === undefined ? COUNTS : [Number(selected)];
  for (const count of counts) {
    const taken = new Map<Way, Recovery[]>();
    for (let round = 0; round < rounds; round++) {
      for (const way of ['ganeti-ha', 'by hand'] as const) {
        const recovery = await recover(way, count);
        taken.set(way, [...(taken.get(way) ?? []), recovery]);
        const all = recovery.allRun.toFixed(1);
        const working = recovery.working.toFixed(1);
        console.log(`${count} instances, ${way}: all run after ${all} s; Ganeti's jobs took ${working} s`);
      }
    }
    for (const line of tableOf(count, taken)) console.log(line);
  }
}

function tableOf(count: number, taken: ReadonlyMap<Way, readonly Recovery[]>): readonly string[] {
  const row = (...cells: readonly string[]): string =>
    [cells[0]?.padEnd(30), ...cells.slice(1).map((cell) => cell.padStart(20))].join('');
  const line = (title: string, pick: (recovery: Recovery) => number, digits = 1): string => {
    const ours = taken.get('ganeti-ha')?.map(pick) ?? [];
    const byHand = taken.get('by hand')?.map(pick) ?? [];
    const list = (values: readonly number[]): string =>
      values.map((value) => value.toFixed(digits)).join(' ');
    return row(title, list(ours), list(byHand), (median(ours) / median(byHand)).toFixed(2));
  };
  return [
    '',
    row(`${count} instances, seconds`, 'ganeti-ha', 'by hand*', 'ratio of medians'),
    line('fencing -> the first runs', ({ firstRuns }) => firstRuns),
    line('fencing -> all run', ({ allRun }) => allRun),
    line("Ganeti's own jobs in that", ({ working }) => working),
    line("the whole / Ganeti's jobs", ({ allRun, working }) => allRun / working, 2),
    '* gnt-node modify --offline=yes, then harep again and again, without a pause',
    ...compareWithBefore(BEFORE[count], taken.get('ganeti-ha') ?? []),
  ];
}

function compareWithBefore(before: number | undefined, ours: readonly Recovery[]): readonly string[] {
  if (before === undefined) return [];
  const ourSeconds = median(ours.map(({ fencing, allRun }) => fencing + allRun));
  const ratio = (ourSeconds / before).toFixed(2);
  return [
    `power cut -> all run: ${ourSeconds.toFixed(1)} s, ${ratio} of the ${before} s recorded before the daemon, on another machine`,
  ];
}

export function median(values: readonly number[]): number {
  return values.toSorted((left, right) => left - right)[Math.floor(values.length / 2)] ?? Number.NaN;
}

async function recover(way: Way, count: number): Promise<Recovery> {
  const dir = mkdtempSync(join(tmpdir(), 'ganeti-ha-instances-'));
  const lab = await openLab({ hosts: 3, blockStorage: true, dir, tied: true });
  try {
    await (way === 'ganeti-ha' ? configurePcs(lab) : configureFencing(lab));
    const names = Array.from({ length: count }, (_, index) => `web${index + 1}`);
    // harep supports only mirrored instances.
    await addInstances(
      lab,
      names.map((name, index) => ({
        name,
        template: 'drbd',
        host: VICTIM,
        secondary: `h${1 + (index % 2)}`,
      })),
    );
    await lab.exec('h1', ['gnt-cluster', 'add-tags', 'ganeti:watcher:autorepair:failover']);
    const killed = Date.now() / 1000;
    await lab.kill(VICTIM);
    const fenced = await lab.waitFor(
      `${VICTIM} fenced`,
      () => failoverTimes(lab, VICTIM, killed).fenced,
      60_000,
      100,
    );
    const stop = way === 'by hand' ? workByHand(lab) : async () => {};
    try {
      return await follow(lab, names, killed, fenced);
    } finally {
      await stop();
    }
  } finally {
    await closeLab(lab);
    rmSync(dir, { recursive: true, force: true });
  }
}

/** Runs both commands as soon as fencing is confirmed. Returns a function that stops this. */
function workByHand(lab: Lab): () => Promise<void> {
  let isOver = false;
  const work = async (): Promise<void> => {
    await lab.exec('h1', ['gnt-node', 'modify', '--offline=yes', '--auto-promote', VICTIM], {
      timeoutMs: 120_000,
    });
    while (!isOver) await lab.exec('h1', ['harep'], { timeoutMs: 120_000, check: false });
  };
  const done = work();
  // Only printed. The wait for the instances then fails.
  done.catch((error: unknown) => console.error(String(error)));
  return async () => {
    isOver = true;
    await done.catch(() => {});
  };
}

async function follow(lab: Lab, names: readonly string[], killed: number, fenced: number): Promise<Recovery> {
  const running = await lab.waitFor(
    'every instance running elsewhere',
    () => {
      const moments = names.flatMap((name) => findFirstMove(lab, name, VICTIM, killed)?.at ?? []);
      return moments.length === names.length ? moments : new NotYet(`${moments.length} of ${names.length}`);
    },
    TIMEOUT_MS,
  );
  const last = Math.max(...running);
  const ops = (await readJobs(lab, 'h1', 'OP_NODE_SET_PARAMS', 'OP_INSTANCE_(FAILOVER|STARTUP)')).flatMap(
    (job) => job.ops,
  );
  return {
    firstRuns: Math.min(...running) - fenced,
    fencing: fenced - killed,
    allRun: last - fenced,
    working: workingSeconds(ops, fenced, last),
  };
}
