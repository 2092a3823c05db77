// A node that is switched off keeps no guest down because of an old job, and makes no cleanup fail.

import assert from 'node:assert/strict';
import { waitForTransfer } from '../guests/guests.ts';
import { fullName } from '../network.ts';
import { bootAndWait } from './drill-lab.ts';
import {
  assertNeverAway,
  guestDrillsOn,
  killJobs,
  killQemu,
  migrateByHand,
  waitForStatus,
  waitUntilSettled,
} from './guest-drills.ts';

const { drill } = guestDrillsOn({ hasSlowMigrations: true, watcher: false });

const SLOW = { timeoutMs: 120_000 } as const;

drill(
  'neither a refused nor a failed migration keeps a crashed guest down',
  { shop: 'master' },
  async ({ lab, client, master, third }) => {
    const assertFails = async (command: string, why: RegExp): Promise<void> => {
      const { stdout, stderr } = await lab.exec(master, command, { ...SLOW, check: false });
      assert.match(stdout + stderr, why, command);
    };
    await lab.shutdown(third);
    await assertFails(`gnt-instance migrate -f -n ${third} shop`, /prerequisites not met/);
    await killQemu(lab, master, 'shop');
    await client.waitUntilHeard('shop', { on: master, ...SLOW });
    await waitUntilSettled(lab, client, ['shop']);

    // The allocator's error does not show that the migration has not begun, and the job names no target.
    await assertFails('gnt-instance migrate -f -I hail shop', /command execution error/);
    // The pause leaves the start to a person, so the gate decides.
    await lab.exec(master, 'gnt-ha pause --for 1h --reason drill; sleep 20', SLOW);
    await killQemu(lab, master, 'shop');
    await lab.exec(master, 'sleep 15; gnt-instance startup shop', SLOW);
    await client.waitUntilHeard('shop', { on: master });
    await lab.exec(master, 'gnt-ha resume --all');
    await bootAndWait(lab, third);
    return {};
  },
);

drill(
  'the cleanup of a migration waits for a node that is not vm_capable',
  { shop: 'master' },
  async ({ lab, client, master, second, third }) => {
    await lab.exec(master, `gnt-node modify --vm-capable=no ${third}`, SLOW);
    await lab.shutdown(third);
    await migrateByHand(lab, master, 'shop', second);
    await waitForTransfer(lab, master);
    await killJobs(lab, master);
    await waitForStatus(lab, new RegExp(`GNH431 .*first ${fullName(third)} must answer`), 180_000);
    await bootAndWait(lab, third);
    await waitUntilSettled(lab, client, ['shop']);
    assertNeverAway(client, 'shop');
    await lab.exec(master, `gnt-node modify --vm-capable=yes ${third}`, SLOW);
    return {};
  },
);
