// npm run chaos -- MINUTES [SEED] [--debian 12|13]: random faults on a real cluster, while real guests write.

import { randomInt } from 'node:crypto';
import { copyFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { makePackage } from '../../../packaging/deb/package.ts';
import { messageOf } from '../../../src/env/format.ts';
import { configureBySetup } from '../configure.ts';
import { waitUntilHealthy } from '../drills/drill-lab.ts';
import { watchStorage, watchUplinks } from '../drills/faults.ts';
import {
  addGuests,
  assertNothingLost,
  formatVerdict,
  listenToGuests,
  slowMigrations,
} from '../guests/guests.ts';
import { reportsFile } from '../guests/records.ts';
import { closeLab, type Lab, labAt, openLab } from '../lab.ts';
import { ownRoot, RELEASES } from '../layer/own-root.ts';
import { labPaths } from '../paths.ts';
import { runRound } from './round.ts';
import { type FaultKind, listRounds } from './schedule.ts';

const USAGE = `usage, as root: npm run chaos -- MINUTES [SEED] [--debian 12|13]

No round begins after MINUTES. A seed repeats the faults and their times, but not what the cluster does meanwhile.`;

const GUESTS = [
  { name: 'shop', host: 'h1' },
  { name: 'wiki', host: 'h2' },
  { name: 'mail', host: 'h3' },
];

async function main(argv: readonly string[]): Promise<number> {
  const options = { debian: { type: 'string' } } as const;
  const { values, positionals } = parseArgs({ args: [...argv], allowPositionals: true, options });
  const [minutes = 0, seed = randomInt(2 ** 31)] = positionals.map(Number);
  const release = RELEASES[values.debian ?? '12'];
  if (!(minutes > 0) || !Number.isInteger(seed) || release === undefined || process.getuid?.() !== 0) {
    console.error(USAGE);
    return 2;
  }
  console.log(`seed ${seed}`);
  await makePackage();
  if (values.debian !== undefined) process.env.LAB_BASE = await ownRoot(release);
  const dir = join(labPaths().dir, `chaos-${seed}`);
  // A killed run may have left disks, and the new lab would use them.
  await closeLab(labAt(dir));
  const lab = await openLab({ hosts: 3, realGuests: true, dir, tied: true });
  try {
    await configureBySetup(lab);
    await slowMigrations(lab);
    await addGuests(lab, GUESTS);
    await watchUplinks(lab);
    await watchStorage(lab);
    await waitUntilHealthy(lab);
    return await runRounds(lab, minutes, seed);
  } finally {
    await closeLab(lab);
  }
}

/** Returns the exit code. */
async function runRounds(lab: Lab, minutes: number, seed: number): Promise<number> {
  const beganMs = performance.now();
  const lines: string[] = [];
  const report = (line: string): void => {
    lines.push(`${((performance.now() - beganMs) / 1000).toFixed(0).padStart(5)} s  ${line}`);
    console.log(lines.at(-1));
  };
  const faults: FaultKind[] = [];
  const client = listenToGuests(lab);
  const guests = GUESTS.map(({ name }) => name);
  const chaos = { lab, client, guests, report, count: (kind: FaultKind) => void faults.push(kind) };
  try {
    for (const round of listRounds(seed)) {
      if (performance.now() - beganMs > minutes * 60_000) break;
      await runRound(chaos, round);
      assertNothingLost(client.verdict());
      report('all is well again\n');
    }
    return 0;
  } catch (error) {
    report(`FAILED: ${messageOf(error)}`);
    const folder = await lab.collect(`chaos-${seed}`);
    writeFileSync(join(folder, 'chaos.txt'), `seed ${seed}\n${lines.join('\n')}\n`);
    copyFileSync(reportsFile(lab.paths), join(folder, 'guest-reports'));
    console.log(`The evidence is in ${folder}. The same faults again: npm run chaos -- ${minutes} ${seed}`);
    return 1;
  } finally {
    const verdict = client.verdict();
    const absences = [...verdict.guests.values()].flatMap((guest) => guest.absences);
    for (const [kind, same] of Map.groupBy(faults.toSorted(), String))
      console.log(`${String(same.length).padStart(4)}  ${kind}`);
    console.log(`${String(faults.length).padStart(4)}  faults in all, with the seed ${seed}`);
    console.log(`longest absence: ${Math.max(0, ...absences.map(({ seconds }) => seconds)).toFixed(1)} s`);
    console.log(formatVerdict(verdict).split('\n').at(-1));
    client.close();
  }
}

process.exitCode = await main(process.argv.slice(2));
