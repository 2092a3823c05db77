// The automatic power-on undoes the cluster's own fencing, and nothing else.

import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { setExportSeconds, submitBackup, waitForBackupData } from '../backups.ts';
import { bootAndReadmit } from './drill-lab.ts';
import { guestDrillsOn, waitForStatus } from './guest-drills.ts';
import { readEventLogsSince } from './invariants.ts';
import { formatSwitchOff } from './node-faults.ts';

const { drill } = guestDrillsOn({ hasSlowMigrations: false });

const RETURN_MS = 420_000;

drill(
  'a node that a person switches off at its BMC stays off, although a guest needs it',
  { files: { on: 'third', isLocal: true } },
  async ({ lab, client, mark, master, third }) => {
    await lab.exec(master, formatSwitchOff(third));
    await waitForStatus(
      lab,
      /It is not switched on: its fencing is not known to have cut its power/,
      RETURN_MS,
    );

    // Two more monitors run in this time.
    await sleep(45_000);
    assert.equal(await lab.isOn(third), false);
    assert.ok(!readEventLogsSince(lab, mark).some(({ event }) => event === 'power-on-requested'));

    await bootAndReadmit(lab, third);
    await client.waitUntilHeard('files', { on: third, timeoutMs: RETURN_MS });
    return { fenced: [third], offlined: [third] };
  },
);

drill(
  'a guest with local disks returns by itself after a brief cut during a backup',
  { files: { on: 'third', isLocal: true }, shop: 'second' },
  async ({ lab, client, master, second, third, t }) => {
    await setExportSeconds(lab, second, 900);
    await submitBackup(lab, master, 'shop');
    await waitForBackupData(lab, master, 'shop');
    await setExportSeconds(lab, second, 1);

    const cutMs = Date.now();
    await lab.cut(third);
    await sleep(20_000);
    await lab.heal(third);
    await waitForStatus(lab, /GNH417 .*shop/, RETURN_MS);
    await client.waitUntilHeard('files', { on: third, timeoutMs: RETURN_MS });
    t.diagnostic(`the guest was back after ${Math.round((Date.now() - cutMs) / 1_000)} s`);

    await client.waitUntilHeard('shop', { timeoutMs: RETURN_MS });
    return { fenced: [third], offlined: [third], isLabSpent: true };
  },
);
