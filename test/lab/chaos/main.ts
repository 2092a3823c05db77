// npm run chaos -- MINUTES [SEED] [--no-faults]: ordinary life and random faults on a cluster whose real guests write.

import { randomInt } from 'node:crypto';
import { copyFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { errorMessageOf } from '../../../src/env/format.ts';
import { configureBySetup } from '../configure.ts';
import { waitUntilHealthy } from '../drills/drill-lab.ts';
import { markNow } from '../drills/invariants.ts';
import { watchStorage, watchUplinks } from '../drills/node-faults.ts';
import {
  addGuests,
  assertNothingLost,
  formatVerdict,
  listenToGuests,
  type NewGuest,
  slowMigrations,
} from '../guests/guests.ts';
import { reportsFile } from '../guests/records.ts';
import { closeLab, type Lab, labAt, openLab } from '../lab.ts';
import { buildDebianRoot, DEBIAN_RELEASES } from '../layer/own-root.ts';
import { findLabObstacle } from '../needs.ts';
import { preparePackage } from '../package.ts';
import { labPaths } from '../paths.ts';
import { Administrator } from './administrator.ts';
import { slowBackups } from './chores.ts';
import type { Chaos } from './context.ts';
import { describeAutomaticReturns, enablePowerOnOfAllNodes, forgetPowerOns } from './power-on.ts';
import { runQuietRound, runRound } from './round.ts';
import { listChores, listRounds } from './schedule.ts';

const USAGE = `usage, as root: npm run chaos -- MINUTES [SEED] [--no-faults] [--no-drbd] [--debian 12|13]

No round begins after MINUTES. A seed repeats the faults and their times, but not what the cluster does meanwhile.
--no-faults: only ordinary life. Then no node may lose its power, and no guest may be away unless somebody asked for that.
--no-drbd: all guests are on shared storage. Otherwise two of the three are on DRBD.`;

const GUESTS: readonly NewGuest[] = [
  { name: 'shop', host: 'h1', secondary: 'h2' },
  { name: 'wiki', host: 'h2' },
  { name: 'mail', host: 'h3', secondary: 'h1' },
];

async function main(argv: readonly string[]): Promise<number> {
  const options = {
    debian: { type: 'string' },
    'no-faults': { type: 'boolean' },
    'no-drbd': { type: 'boolean' },
  } as const;
  const { values, positionals } = parseArgs({ args: [...argv], allowPositionals: true, options });
  const [minutes = 0, seed = randomInt(2 ** 31)] = positionals.map(Number);
  const release = DEBIAN_RELEASES[values.debian ?? '12'];
  if (!(minutes > 0) || !Number.isInteger(seed) || release === undefined || findLabObstacle() !== undefined) {
    console.error(USAGE);
    return 2;
  }
  console.log(`seed ${seed}`);
  await preparePackage();
  if (values.debian !== undefined) process.env.LAB_BASE = await buildDebianRoot(release);
  const dir = join(labPaths().dir, `chaos-${seed}`);
  // A killed run may have left disks, and the new lab would use them.
  await closeLab(labAt(dir));
  const blockStorage = values['no-drbd'] !== true;
  const lab = await openLab({ hosts: 3, realGuests: true, blockStorage, dir, tied: true });
  try {
    await configureBySetup(lab);
    await enablePowerOnOfAllNodes(lab);
    await slowMigrations(lab);
    await slowBackups(lab);
    await addGuests(lab, blockStorage ? GUESTS : GUESTS.map(({ name, host }) => ({ name, host })));
    await watchUplinks(lab);
    await watchStorage(lab);
    await waitUntilHealthy(lab);
    return await runAndReport(lab, { minutes, seed, hasFaults: values['no-faults'] !== true });
  } finally {
    await closeLab(lab);
  }
}

interface Plan {
  readonly minutes: number;
  readonly seed: number;
  readonly hasFaults: boolean;
}

async function runRounds(chaos: Chaos, { minutes, seed, hasFaults }: Plan): Promise<void> {
  const untilMs = performance.now() + minutes * 60_000;
  const rounds = listRounds(seed);
  const chores = listChores(seed);
  const admin = new Administrator(chaos);
  while (performance.now() < untilMs) {
    if (hasFaults) {
      await runRound(chaos, rounds.next().value, chores);
      await forgetPowerOns(chaos.lab);
    } else {
      await runQuietRound(admin, chores.next().value);
    }
    assertNothingLost(chaos.client.verdict());
    chaos.report('all is well again\n');
  }
  if (admin.failedCommands.length > 0) {
    throw new Error(
      `no harm was done, but commands failed without a fault: ${admin.failedCommands.join('; ')}`,
    );
  }
}

/** Returns the exit code. */
async function runAndReport(lab: Lab, plan: Plan): Promise<number> {
  const { minutes, seed, hasFaults } = plan;
  const beganMs = performance.now();
  const lines: string[] = [];
  const report = (line: string): void => {
    lines.push(`${((performance.now() - beganMs) / 1000).toFixed(0).padStart(5)} s  ${line}`);
    console.log(lines.at(-1));
  };
  const mark = markNow(lab);
  const events: string[] = [];
  const client = listenToGuests(lab);
  const guests = GUESTS.map(({ name }) => name);
  try {
    await runRounds({ lab, client, guests, report, count: (kind) => void events.push(kind) }, plan);
    return 0;
  } catch (error) {
    report(`FAILED: ${errorMessageOf(error)}`);
    const folder = await lab.collectEvidence(`chaos-${seed}`);
    writeFileSync(join(folder, 'chaos.txt'), `seed ${seed}\n${lines.join('\n')}\n`);
    copyFileSync(reportsFile(lab.paths), join(folder, 'guest-reports'));
    const words = `${minutes} ${seed}${hasFaults ? '' : ' --no-faults'}${lab.hasBlockStorage ? '' : ' --no-drbd'}`;
    console.log(`The evidence is in ${folder}. The same again: npm run chaos -- ${words}`);
    return 1;
  } finally {
    const verdict = client.verdict();
    const absences = [...verdict.guests.values()].flatMap((guest) => guest.absences);
    for (const [kind, same] of Map.groupBy(events.toSorted(), String)) {
      console.log(`${String(same.length).padStart(4)}  ${kind}`);
    }
    console.log(`${String(events.length).padStart(4)}  in all, with the seed ${seed}`);
    console.log(describeAutomaticReturns(lab, mark));
    console.log(`longest absence: ${Math.max(0, ...absences.map(({ seconds }) => seconds)).toFixed(1)} s`);
    console.log(formatVerdict(verdict).split('\n').at(-1));
    client.close();
  }
}

process.exitCode = await main(process.argv.slice(2));
