// `npm run bench -- failover token [RUNS]`: how Corosync's timeouts change the time for which a guest is away.

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { configureBySetup, runSetup } from '../lab/configure.ts';
import { bootAndReadmit, waitUntilHealthy } from '../lab/drills/drill-lab.ts';
import { runHaCheck } from '../lab/drills/setup-assertions.ts';
import { addGuests, assertNothingLost, listenToGuests } from '../lab/guests/guests.ts';
import { closeLab, type Lab, openLab } from '../lab/lab.ts';
import { addSecondNetwork } from '../lab/links.ts';
import { formatMedian, median } from './measure.ts';

/** `noticedS`: what `gnt-ha check` must read from the running Corosync, so that a row measures what its title says. */
const SETTINGS = [
  { title: "Corosync's defaults", coefficient: 650, token: '', noticedS: 8 },
  { title: 'gnt-ha setup', coefficient: undefined, token: '', noticedS: 6.9 },
  {
    title: 'gnt-ha setup --set corosync.token=1000',
    coefficient: undefined,
    token: '1000',
    noticedS: 2.5,
  },
] as const;

/** The last setting may take this part of the time of the first one. */
const MAX_RATIO = 0.8;

/** Returns whether the ratio is within its limit. Throws if a run loses a record. */
export async function benchToken(runs: number): Promise<boolean> {
  const rows = SETTINGS.map((setting) => ({ ...setting, seconds: [] as number[] }));
  const dir = mkdtempSync(join(tmpdir(), 'ganeti-ha-token-'));
  const lab = await openLab({ hosts: 3, realGuests: true, dir, tied: true });
  try {
    await addSecondNetwork(lab);
    await Promise.all([configureBySetup(lab), addGuests(lab, [{ name: 'shop', host: 'h3' }])]);
    for (let run = 1; run <= runs; run++) {
      for (const row of rows) {
        await apply(lab, row);
        row.seconds.push(await measureAbsence(lab));
        console.log(`run ${run}, ${row.title}: ${row.seconds.at(-1)?.toFixed(1)} s`);
        await bootAndReadmit(lab, 'h3');
        await lab.exec('h1', 'gnt-instance migrate --force --target-node h3 shop', { timeoutMs: 120_000 });
      }
    }
  } finally {
    await closeLab(lab);
    rmSync(dir, { recursive: true, force: true });
  }
  console.log(`\npower cut -> first acknowledged write, in seconds: median and range of ${runs} runs`);
  for (const { title, seconds } of rows) console.log(`  ${title.padEnd(28)}${formatMedian(seconds)}`);
  const ratio = median(rows.at(-1)?.seconds ?? []) / median(rows[0]?.seconds ?? []);
  console.log(`the last takes ${ratio.toFixed(2)} of the first; the limit is ${MAX_RATIO}`);
  return ratio <= MAX_RATIO;
}

/** Removes the timeouts from the master's corosync.conf. Setup then writes its own, or keeps the coefficient. */
async function apply(lab: Lab, { coefficient, token, noticedS }: (typeof SETTINGS)[number]): Promise<void> {
  const edit =
    coefficient === undefined ? '/token_coefficient:/d' : `s/\\(token_coefficient:\\).*/\\1 ${coefficient}/`;
  await lab.exec('h1', ['sed', '-i', '-e', '/token:/d', '-e', edit, '/etc/corosync/corosync.conf']);
  // An empty value removes the token of the previous row from the configuration file.
  await runSetup(lab, '--set', `corosync.token=${token}`);
  await waitUntilHealthy(lab);
  const { text } = (await runHaCheck(lab)).results.find(({ id }) => id === 'detection') ?? {};
  assert.match(text ?? '', new RegExp(` after ${noticedS.toFixed(1)} s`));
}

async function measureAbsence(lab: Lab): Promise<number> {
  const client = listenToGuests(lab);
  try {
    await client.waitUntilHeard('shop', { on: 'h3' });
    const killedMs = performance.now();
    await lab.kill('h3');
    await client.waitUntilHeard('shop');
    const seconds = (performance.now() - killedMs) / 1000;
    assertNothingLost(client.verdict());
    return seconds;
  } finally {
    client.close();
  }
}
