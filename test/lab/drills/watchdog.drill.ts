// Hosts lose their BMC together with their power or their network. A watchdog stands behind the BMC. Guests are real.

import assert from 'node:assert/strict';
import { waitForResources } from '../configure.ts';
import { addWatchdogs, pullPlug, setUp } from '../fencing/hardware.ts';
import { bringBack } from './drill-lab.ts';
import { assertNeverAway, guestDrillsOn, waitUntilSettled } from './guest-drills.ts';
import { check, waitUntilReady } from './ready.ts';

const { drill } = guestDrillsOn({ hasSlowMigrations: false });

const SETTINGS = 'cibadmin --query --scope configuration; cat /etc/default/sbd; pidof corosync';

drill(
  'check warns of a BMC alone, and setup adds the watchdog while the guests go on',
  { shop: 'third' },
  async ({ lab, client, master }) => {
    const powerLine = async () => (await check(lab)).results.find(({ id }) => id === 'fencing-power');
    assert.equal((await powerLine())?.status, 'warning');
    assert.match(await setUp(lab, '--watchdog'), /has no watchdog device .*Nothing was changed/);
    await addWatchdogs(lab);
    const before = await lab.exec(master, SETTINGS);
    assert.match(
      await setUp(lab, '--watchdog --dry-run'),
      /without quorum resets itself, with all its guests/,
    );
    assert.equal((await lab.exec(master, SETTINGS)).stdout, before.stdout);
    assert.match(await setUp(lab, '--watchdog'), /^Done/m);
    await waitForResources(lab);
    assert.match(await setUp(lab, ''), /Everything is set up/);
    await waitUntilReady(lab);
    assert.equal((await powerLine())?.text, 'no node depends on its own BMC alone');
    assert.equal(await lab.ganetiMaster(), master);
    assertNeverAway(client, 'shop');
    return {};
  },
);

drill(
  'the guest of a node comes back when its BMC has died with it',
  { shop: 'third' },
  async ({ lab, client, third }) => {
    await pullPlug(lab, third);
    await waitUntilSettled(lab, client, ['shop']);
    await lab.bmc({ dead: [] });
    await bringBack(lab, third);
    await lab.exec(third, 'systemctl is-active sbd');
    return { fenced: [third], offlined: [third] };
  },
);

drill(
  'a master that is cut off with its BMC resets itself before its guest starts elsewhere',
  { shop: 'master' },
  async ({ lab, client, master }) => {
    await lab.bmc({ dead: [master] });
    await lab.cut(master);
    await lab.waitFor(`the reset of ${master}`, async () => !(await lab.hostsOn()).includes(master), 60_000);
    await waitUntilSettled(lab, client, ['shop']);
    return { fenced: [master], offlined: [master], offlineNow: [master] };
  },
);
