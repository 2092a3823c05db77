// A DRBD mirror falls behind. It is reconnected as soon as possible, and no instance starts on the old copy.

import assert from 'node:assert/strict';
import { readFromDisk, writeToDisk } from '../disks.ts';
import { addInstances, instances, masterOf } from '../instances.ts';
import type { Lab } from '../lab.ts';
import { runsOn } from '../running.ts';
import { waitForAhead } from '../storage/records.ts';
import { waitForDrbd } from '../storage/storage.ts';
import { bootAndWait, bringBack, drillsOn } from './drill-lab.ts';
import { waitForStatus } from './guest-drills.ts';

const { drill } = drillsOn({ hosts: 3, blockStorage: true, snippet: 'setup', hasScenarios: false });

drill(
  'a mirror is recorded as outdated while its node is off, and is reconnected when the node is back',
  async ({ lab }) => {
    const { primary, secondary } = await hostsOf(lab);
    await addInstances(lab, [{ name: 'db', template: 'drbd', host: primary, secondary }]);
    await fallBehind(lab, 'first write');
    await bootAndWait(lab, secondary);
    await waitForAhead(lab, []);
    assert.equal(readFromDisk(lab, secondary, 'db'), 'first write');
    return undefined;
  },
);

drill('an instance waits for its primary node, and does not fail over to an old copy', async ({ lab }) => {
  const { primary, secondary } = await hostsOf(lab);
  await losePrimaryWithOldCopy(lab, 'second write');
  await bringBack(lab, primary);
  await waitForAhead(lab, []);
  assert.deepEqual(runsOn(lab, 'db'), [primary]);
  for (const host of [primary, secondary]) assert.equal(readFromDisk(lab, host, 'db'), 'second write');
  return { fenced: [primary], offlined: [primary] };
});

drill('an instance fails over to an old copy when an administrator accepts that', async ({ lab }) => {
  const { master, primary, secondary } = await hostsOf(lab);
  // Without room for a new mirror, the copy with the lost writes stays a part of db.
  await lab.exec(master, 'lvcreate --yes --extents 100%FREE --name filler xenvg');
  await losePrimaryWithOldCopy(lab, 'third write');
  await lab.exec(master, ['gnt-ha', 'repair', '--accept-old-copy', 'db'], { timeoutMs: 90_000 });
  await lab.waitFor(`db on ${secondary}`, () => runsOn(lab, 'db').includes(secondary), 60_000);
  assert.equal(readFromDisk(lab, secondary, 'db'), 'second write');
  const isTold = async () =>
    /writes since .* were given up/.test((await lab.exec(master, ['gnt-ha', 'report'])).stdout);
  await lab.waitFor('the loss in the report', isTold, 60_000, 2_000);
  // The copy with these writes remembers that its peer was outdated. It must not be promoted all the same.
  await bootAndWait(lab, primary);
  await lab.exec(master, ['gnt-ha', 'readmit', primary], { timeoutMs: 180_000 });
  await lab.exec(master, ['gnt-instance', 'activate-disks', 'db'], { timeoutMs: 90_000 });
  await waitForDrbd(lab, primary, /ro:Secondary\/Unknown ds:Outdated/);
  const promotion = await lab.exec(primary, ['drbdsetup', 'primary', '0'], { check: false });
  assert.match(promotion.stderr, /Need access to UpToDate data/);
  assert.match(readFromDisk(lab, primary, 'db') ?? '', /^third write/);
  return { fenced: [primary], offlined: [primary] };
});

async function hostsOf(lab: Lab): Promise<Readonly<Record<'master' | 'primary' | 'secondary', string>>> {
  const master = await masterOf(lab);
  const [primary = '', secondary = ''] = lab.hosts.filter((host) => host !== master);
  return { master, primary, secondary };
}

/** The secondary node is shut down cleanly, and the instance writes without it. */
async function fallBehind(lab: Lab, data: string): Promise<void> {
  const { primary, secondary } = await hostsOf(lab);
  await lab.shutdown(secondary);
  await writeToDisk(lab, primary, 'db', data);
  await waitForAhead(lab, [primary]);
}

async function losePrimaryWithOldCopy(lab: Lab, data: string): Promise<void> {
  const { master, primary, secondary } = await hostsOf(lab);
  await fallBehind(lab, data);
  // The pause keeps the mirror from being reconnected before the primary node dies.
  await lab.exec(master, ['gnt-ha', 'pause', '--for', '10m', '--reason', 'a drill']);
  await bootAndWait(lab, secondary);
  await lab.kill(primary);
  await lab.exec(master, ['gnt-ha', 'resume', '--all']);
  await waitForStatus(lab, /GNH434 .*lacks the writes since .*--accept-old-copy/);
  assert.deepEqual(runsOn(lab, 'db'), []);
  assert.equal((await instances(lab)).get('db')?.host, primary);
}
