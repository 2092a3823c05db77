// `npm run bench -- failover token [RUNS]`: how Corosync's timeouts change the time for which a guest is away.

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { configureBySetup, runSetup } from '../lab/configure.ts';
import { waitUntilHealthy } from '../lab/drills/drill-lab.ts';
import { addGuests, assertNothingLost, listenToGuests } from '../lab/guests/guests.ts';
import { closeLab, type Lab, openLab } from '../lab/lab.ts';
import { addSecondNetwork } from '../lab/links.ts';
import { formatMedian, median } from './measure.ts';

/** Each one changes the cluster that `gnt-ha setup` has made. */
const SETTINGS: readonly { readonly title: string; readonly apply: (lab: Lab) => Promise<unknown> }[] = [
  {
    title: "Corosync's defaults",
    apply: async (lab) => {
      await lab.exec(
        'h1',
        "sed -i 's/token_coefficient: .*/token_coefficient: 650/' /etc/corosync/corosync.conf",
      );
      await runSetup(lab);
    },
  },
  { title: 'gnt-ha setup', apply: async () => {} },
  { title: 'gnt-ha setup --token 1000', apply: (lab) => runSetup(lab, '--token', '1000') },
];

/** The last setting may take this part of the time of the first one. */
const MAX_RATIO = 0.8;

/** Returns whether the ratio is within its limit. Throws if a run loses a record. */
export async function benchToken(runs = 5): Promise<boolean> {
  const rows = SETTINGS.map((setting) => ({ ...setting, seconds: [] as number[] }));
  for (let run = 1; run <= runs; run++)
    for (const { title, apply, seconds } of rows) {
      seconds.push(await measureAbsence(apply));
      console.log(`run ${run}, ${title}: ${seconds.at(-1)?.toFixed(1)} s`);
    }
  console.log(`\npower cut -> first acknowledged write, in seconds: median and range of ${runs} runs`);
  for (const { title, seconds } of rows) console.log(`  ${title.padEnd(28)}${formatMedian(seconds)}`);
  const ratio = median(rows.at(-1)?.seconds ?? []) / median(rows[0]?.seconds ?? []);
  console.log(`the last takes ${ratio.toFixed(2)} of the first; the limit is ${MAX_RATIO}`);
  return ratio <= MAX_RATIO;
}

async function measureAbsence(apply: (lab: Lab) => Promise<unknown>): Promise<number> {
  const dir = mkdtempSync(join(tmpdir(), 'ganeti-ha-token-'));
  const lab = await openLab({ hosts: 3, realGuests: true, dir, tied: true });
  try {
    await addSecondNetwork(lab);
    await Promise.all([configureBySetup(lab), addGuests(lab, [{ name: 'shop', host: 'h3' }])]);
    await apply(lab);
    await waitUntilHealthy(lab);
    const client = listenToGuests(lab);
    try {
      await client.waitUntilHeard('shop');
      const killedMs = performance.now();
      await lab.kill('h3');
      await client.waitUntilHeard('shop');
      const seconds = (performance.now() - killedMs) / 1000;
      assertNothingLost(client.verdict());
      return seconds;
    } finally {
      client.close();
    }
  } finally {
    await closeLab(lab);
    rmSync(dir, { recursive: true, force: true });
  }
}
