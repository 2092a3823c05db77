// Measures failovers side by side against Ganeti's plain ones, with instances whose start takes five seconds.

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { configurePcs } from '../lab/configure.ts';
import { addInstances } from '../lab/instances.ts';
import { closeLab, type Lab, NotYet, openLab } from '../lab/lab.ts';
import { movedAt, ranTwice } from '../lab/running.ts';
import { slowStarts } from '../lab/slow-starts.ts';
import { failoverTimes } from '../lab/timeline.ts';
import { median } from './instances.ts';

const START_SECONDS = 5;
const VICTIM = 'h3';

/** For the last of 20 instances, compared with plain failovers. */
const MAX_RATIO = 0.6;

/** The first instance takes the same way in both cases. Two runs of that differ by up to this much. */
const NOISE_SECONDS = 1;

const WAYS = ['side by side', 'plain'] as const;

type Way = (typeof WAYS)[number];

/** Seconds since the fencing was confirmed. */
interface Recovery {
  readonly first: number;
  readonly last: number;
}

/** `npm run bench -- failover side-by-side [COUNT [ROUNDS]]`. Returns whether the goal is reached. */
export async function benchSideBySide(count: number, rounds: number): Promise<boolean> {
  const taken: Record<Way, Recovery[]> = { 'side by side': [], plain: [] };
  console.log(
    `\n${count} instances on shared storage, ${START_SECONDS} s for each start; seconds from fencing`,
  );
  for (let round = 0; round < rounds; round++) {
    for (const way of WAYS) {
      const { first, last } = await recover(way, count);
      taken[way].push({ first, last });
      console.log(`  ${way.padEnd(13)} the first runs ${first.toFixed(1)}, the last ${last.toFixed(1)}`);
    }
  }
  const medianOf = (way: Way, which: keyof Recovery): number => median(taken[way].map((run) => run[which]));
  const ratio = medianOf('side by side', 'last') / medianOf('plain', 'last');
  const later = medianOf('side by side', 'first') - medianOf('plain', 'first');
  const isReached = ratio <= MAX_RATIO && later <= NOISE_SECONDS;
  console.log(
    `  the last: ${ratio.toFixed(2)} of plain; the first: ${Math.abs(later).toFixed(1)} s ${later > 0 ? 'later' : 'sooner'}`,
  );
  console.log(
    `  ${isReached ? 'within' : 'NOT within'} the goal: at most ${MAX_RATIO}, and the first no later (noise: ${NOISE_SECONDS} s)`,
  );
  return isReached;
}

async function recover(way: Way, count: number): Promise<Recovery> {
  const dir = mkdtempSync(join(tmpdir(), 'ganeti-ha-side-by-side-'));
  const lab = await openLab({ hosts: 3, dir, tied: true });
  try {
    const names = Array.from({ length: count }, (_, index) => `web${index + 1}`);
    await addInstances(
      lab,
      names.map((name) => ({ name, template: 'sharedfile', host: VICTIM })),
    );
    await slowStarts(lab, START_SECONDS);
    // With a hook for failovers ganeti-ha takes the plain way. Ganeti does not run a file that is not executable.
    if (way === 'plain')
      await lab.exec('h1', [
        'install',
        '-Dm644',
        '/dev/null',
        '/etc/ganeti/hooks/instance-failover-pre.d/plain',
      ]);
    await configurePcs(lab);
    await lab.exec('h1', ['gnt-cluster', 'add-tags', 'ganeti:watcher:autorepair:failover']);
    return await killAndFollow(lab, names);
  } finally {
    await closeLab(lab);
    rmSync(dir, { recursive: true, force: true });
  }
}

async function killAndFollow(lab: Lab, names: readonly string[]): Promise<Recovery> {
  const killed = Date.now() / 1000;
  await lab.kill(VICTIM);
  const fenced = await lab.waitFor('the fencing', () => failoverTimes(lab, VICTIM, killed).fenced, 60_000);
  const listStarts = (): readonly number[] | NotYet => {
    const moments = names.flatMap((name) => movedAt(lab, name, VICTIM, killed)?.at ?? []);
    return moments.length === names.length ? moments : new NotYet(`${moments.length} of ${names.length}`);
  };
  const starts = await lab.waitFor('all instances running', listStarts, names.length * 30_000, 2_000);
  const twice = ranTwice(lab, killed);
  if (twice.length > 0) throw new Error(`instances ran twice: ${twice.join(', ')}`);
  return { first: Math.min(...starts) - fenced, last: Math.max(...starts) - fenced };
}
