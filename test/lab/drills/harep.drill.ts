// The manual's recipe for Ganeti's harep, run as printed: the agents mark a dead node offline, and harep, started
// by cron, fails over a DRBD guest. ganeti-ha only reports.

import assert from 'node:assert/strict';
import { readText } from '../../docs/project.ts';
import { setExportSeconds, submitBackup, waitForBackupData } from '../backups.ts';
import { listInstances, masterOf } from '../instances.ts';
import { type Lab, NotYet } from '../lab.ts';
import { queryLuxid } from '../luxi.ts';
import { fullName } from '../network.ts';
import { waitForAheadRecords, waitUntilListed } from '../storage/records.ts';
import { runOnMaster } from './drbd-drills.ts';
import { bootAndReadmit, drillsOn } from './drill-lab.ts';
import { waitForStatus, withGuests } from './guest-drills.ts';
import { assertTwoCopies } from './mirror-copies.ts';

/** Returns the recipe for this kind of cluster as a shell script. */
function readRecipe(snippet: 'setup' | 'pcs'): string {
  const sections = readText('docs/how-to/repair-policy.md').split(/^## /m);
  const section = sections.find((text) => text.startsWith("Use Ganeti's harep instead")) ?? '';
  const blocks = [...section.matchAll(/^```sh\n(.*?)^```$/gms)].map(([, block]) => block);
  assert.equal(blocks.length, 3, 'blocks of commands in the recipe');

  const [setup, pcs, cron] = blocks;
  return ['set -e', { setup, pcs }[snippet], cron].join('\n');
}

/** Waits until `gnt-ha status` has this exit code, and prints a match of the pattern. */
async function waitForHealth(lab: Lab, exitCode: number, wanted: RegExp): Promise<string> {
  const ask = async (): Promise<string | NotYet> => {
    const master = await lab.ganetiMaster();
    if (master === undefined) return new NotYet('no master');

    const { code, stdout } = await lab.exec(master, ['gnt-ha', 'status'], { check: false });
    return code === exitCode && wanted.test(stdout) ? stdout : new NotYet(stdout);
  };
  return await lab.waitFor(`exit code ${exitCode} and ${wanted} from gnt-ha status`, ask, 240_000, 1_000);
}

/** Waits until harep has recorded the new mirror, and that record is the only tag of db. */
async function waitForNewMirror(lab: Lab): Promise<void> {
  const ask = async (): Promise<true | NotYet> => {
    const tags = (await listInstances(lab)).get('db')?.tags.join(' ') ?? '';
    return /^ganeti:watcher:autorepair:result:fix-storage:\S+:success:\d+$/.test(tags) || new NotYet(tags);
  };
  await lab.waitFor("harep's result tag for the new mirror", ask, 360_000, 3_000);
}

/** Asserts that harep has moved db and its mirror, and that no job of ganeti-ha names db. */
async function assertOnlyHarepRepaired(lab: Lab): Promise<void> {
  type Row = readonly [readonly { readonly OP_ID: string; readonly reason: readonly string[][] }[]];
  const jobs = await queryLuxid<Row>(lab, await masterOf(lab), 'job', ['ops']);
  const opcodes = jobs.flatMap(([ops]) => ops).filter((op) => Object.values(op).includes(fullName('db')));
  const listFrom = (program: RegExp): readonly string[] =>
    opcodes
      .filter(({ reason }) => reason.some(([source = '']) => program.test(source)))
      .map((op) => op.OP_ID);

  const repairs = listFrom(/^harep$/).filter((id) => !id.startsWith('OP_TAGS_'));
  assert.deepEqual(repairs.toSorted(), ['OP_INSTANCE_FAILOVER', 'OP_INSTANCE_REPLACE_DISKS']);
  assert.deepEqual(listFrom(/gnt-ha|maintd|ocf/), []);
}

/** Asserts that `gnt-cluster verify` lists the volume that harep has left on this host, as the manual says. */
async function assertOldVolumesAreListed(lab: Lab, host: string): Promise<void> {
  const { stdout } = await lab.exec(await masterOf(lab), ['gnt-cluster', 'verify'], {
    check: false,
    timeoutMs: 180_000,
  });
  assert.match(stdout, new RegExp(`node ${fullName(host)}: volume \\S+_data is unknown`));
}

const HEALTHY = /1 running; 1 left to harep/;

const DEATHS = [
  ['pcs', 'third', 'with only the two agents, harep fails over the guest of a dead node'],
  ['setup', 'master', 'after gnt-ha setup, harep on the next master fails over the guest of a dead master'],
] as const;

for (const [snippet, role, title] of DEATHS) {
  const { drill } = drillsOn({
    hosts: 3,
    realGuests: true,
    blockStorage: true,
    snippet,
    hasScenarios: false,
  });

  drill(title, ({ lab, t }) =>
    withGuests(lab, t, { db: [role, 'second'] }, async (scene) => {
      const { client, master, second, [role]: victim } = scene;
      await Promise.all([waitUntilListed(lab), waitForAheadRecords(lab, [])]);
      await lab.exec(master, readRecipe(snippet), { timeoutMs: 300_000 });
      t.diagnostic(await waitForHealth(lab, 0, HEALTHY));

      await lab.kill(victim);
      t.diagnostic(await waitForHealth(lab, 2, /\b1 down\b/));

      await client.waitUntilHeard('db', { on: second, timeoutMs: 240_000 });
      await waitForNewMirror(lab);
      assert.match(await runOnMaster(lab, 'journalctl', '-t', 'harep'), /Instance status count/);

      await bootAndReadmit(lab, victim);
      await waitForHealth(lab, 0, HEALTHY);
      await assertTwoCopies(scene, 'db');
      await assertOnlyHarepRepaired(lab);
      await assertOldVolumesAreListed(lab, victim);
      t.diagnostic(await runOnMaster(lab, 'gnt-ha', 'report'));

      return { fenced: [victim], offlined: [victim], isLabSpent: true };
    }),
  );
}

const { drill: backupDrill } = drillsOn({
  hosts: 3,
  realGuests: true,
  blockStorage: true,
  hasScenarios: false,
});

backupDrill('a backup is ended, so that the dead node goes offline and harep can act', ({ lab, t }) =>
  withGuests(lab, t, { db: ['third', 'second'], archive: 'second' }, async (scene) => {
    const { client, master, second, third } = scene;
    await Promise.all([waitUntilListed(lab), waitForAheadRecords(lab, [])]);
    await lab.exec(master, readRecipe('pcs'), { timeoutMs: 300_000 });

    for (const host of lab.hosts) await setExportSeconds(lab, host, 900);
    await submitBackup(lab, master, 'archive');
    await waitForBackupData(lab, master, 'archive');

    await lab.kill(third);
    await waitForStatus(lab, /GNH417 .*archive/);
    await client.waitUntilHeard('archive', { on: second });
    await client.waitUntilHeard('db', { on: second, timeoutMs: 240_000 });

    return { fenced: [third], offlined: [third], offlineNow: [third], isLabSpent: true };
  }),
);
