// The master dies during a live migration, and QEMU finishes alone. A second migration would make Ganeti kill the
// running guest, and wake the old copy on a disk that has moved on.

import assert from 'node:assert/strict';
import { waitForTransfer } from '../guests/guests.ts';
import { masterOf } from '../instances.ts';
import { fullName } from '../network.ts';
import { assertNeverAway, guestDrillsOn, waitUntilSettled } from './guest-drills.ts';

const { drill } = guestDrillsOn({ hasSlowMigrations: true });

drill(
  'a migration that loses its master is adopted on its target',
  { shop: 'third' },
  async ({ lab, client, master, second, third }) => {
    // So the maintenance daemon can only choose the second host.
    await lab.exec(master, ['gnt-node', 'modify', '--vm-capable=no', master]);
    await lab.exec(master, ['gnt-node', 'modify', '-f', '--drained=yes', third]);
    await waitForTransfer(lab, third);
    await lab.kill(master);

    await client.waitUntilHeard('shop', { on: second });
    await waitUntilSettled(lab, client, ['shop']);
    assertNeverAway(client, 'shop');
    const list = ['gnt-instance', 'list', '--no-headers', '--separator= ', '-o', 'pnode,status'];
    const { stdout } = await lab.exec(await masterOf(lab), list);
    assert.equal(stdout.trim(), `${fullName(second)} running`, 'Ganeti knows the guest on its target');
    return { fenced: [master], offlined: [master], offlineNow: [master] };
  },
);
