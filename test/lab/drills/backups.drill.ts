// A backup locks all nodes for hours. A crashed guest and the guests of a dead node come back all the same.

import assert from 'node:assert/strict';
import { setExportSeconds } from '../backups.ts';
import { type Lab, NotYet } from '../lab.ts';
import { fullName } from '../network.ts';
import { listVolumes } from '../storage/volumes.ts';
import { bringBack } from './drill-lab.ts';
import { guestDrillsOn, killQemu, waitForStatus, waitUntilSettled } from './guest-drills.ts';

const { drill } = guestDrillsOn({ hasSlowMigrations: false, blockStorage: true });

const EXPORTS = '/var/lib/ganeti/export';

async function submitBackup(lab: Lab, master: string, name: string): Promise<void> {
  await lab.exec(master, `gnt-backup export --submit --long-sleep -n ${master} ${name}`);
}

async function waitForBackups(lab: Lab, host: string, wanted: readonly string[]): Promise<void> {
  const ask = async (): Promise<true | NotYet> => {
    const { stdout } = await lab.exec(host, ['ls', EXPORTS]);
    return stdout.trim() === wanted.join('\n') || new NotYet(stdout);
  };
  await lab.waitFor(`the backups ${wanted.join(' ')}`, ask, 180_000, 1_000);
}

const [ARCHIVE, SHOP] = [fullName('archive'), fullName('shop')];

drill(
  'a backup holds up neither a crashed guest nor a failover',
  { shop: 'third', archive: ['second', 'master'] },
  async ({ lab, client, master, second, third }) => {
    for (const host of lab.hosts) await setExportSeconds(lab, host, 1);
    await submitBackup(lab, master, 'archive');
    await waitForBackups(lab, master, [ARCHIVE]);
    const readBackup = async () => (await lab.exec(master, `sha1sum ${EXPORTS}/${ARCHIVE}/*`)).stdout;
    const older = await readBackup();
    await client.waitUntilHeard('archive');
    await setExportSeconds(lab, second, 900);
    await submitBackup(lab, master, 'archive');
    await waitForBackups(lab, master, [ARCHIVE, `${ARCHIVE}.new`]);
    const hasSnapshot = () => [...listVolumes(lab, second).keys()].some((name) => name.endsWith('.snap'));
    assert.ok(hasSnapshot());
    await submitBackup(lab, master, 'shop');

    await lab.exec(master, 'gnt-cluster add-tags ocf:repair:keep-exports');
    await waitForStatus(lab, /^shop.*not protected: a backup locks all nodes/m);
    await lab.exec(master, 'gnt-cluster remove-tags ocf:repair:keep-exports');

    await killQemu(lab, third, 'shop');
    await client.waitUntilHeard('shop', { on: third });
    assert.match((await lab.exec(master, 'gnt-job list --running')).stdout, /BACKUP_EXPORT\(archive/);

    await setExportSeconds(lab, second, 1);
    await lab.kill(third);
    await waitForStatus(lab, /GNH417 .*archive/);
    await client.waitUntilHeard('archive', { on: second });
    await waitForBackups(lab, master, [ARCHIVE, SHOP]);
    assert.equal(await readBackup(), older);
    assert.ok(!hasSnapshot());
    assert.equal((await lab.exec(master, 'gnt-filter list --no-headers')).stdout.trim(), '');
    await waitUntilSettled(lab, client, ['shop', 'archive']);
    await bringBack(lab, third);
    return { fenced: [third], offlined: [third] };
  },
);

drill(
  'a guest whose node dies during its backup fails over',
  { shop: 'third' },
  async ({ lab, client, master, third }) => {
    await setExportSeconds(lab, third, 900);
    await submitBackup(lab, master, 'shop');
    // Before its transfer has begun, Ganeti gives the export up by itself.
    const findData = () => lab.exec(master, `find ${EXPORTS}/${SHOP}.new -type f -size +0`, { check: false });
    await lab.waitFor('data in the new backup', async () => (await findData()).stdout !== '', 120_000, 1_000);
    await lab.kill(third);
    assert.notEqual(await client.waitUntilHeard('shop'), third);
    await waitForBackups(lab, master, [ARCHIVE, SHOP]);
    return { fenced: [third], offlined: [third], offlineNow: [third] };
  },
);
