// A guest on DRBD has one disk in Ganeti's volume group, and one in another group.

import { assertNothingLost, listenToGuests } from '../guests/guests.ts';
import { kernelArguments } from '../guests/hypervisor.ts';
import type { Lab } from '../lab.ts';
import { waitUntilListed } from '../storage/records.ts';
import { waitForDrbd } from '../storage/storage.ts';
import { bootAndWait, readmit } from './drill-lab.ts';
import { openCluster } from './open-lab.ts';
import { testInLab } from './own-lab.ts';

/** The storage kernel has one disk, so the second group is on a file. A boot forgets the loop device. */
const SECOND_GROUP = `set -e; until lab-storage true; do sleep 1; done
sed -i 's#global_filter = .#&"a|^/dev/loop0$|", #' /usr/lib/lab-storage/lvm.conf
truncate -s 1G /var/lib/lab-storage/disk2
lab-storage sh -ec 'modprobe loop; losetup /dev/loop0 /var/lib/lab-storage/disk2; vgchange -ay fast || vgcreate fast /dev/loop0'`;

const LONG = { timeoutMs: 300_000 };

async function addGuest(lab: Lab): Promise<void> {
  const disks = '-t drbd --disk 0:size=32M --disk 1:size=32M,vg=fast,metavg=xenvg -n h3.lab.test:h2.lab.test';
  const kernel = `-H 'kvm:kernel_args=${kernelArguments('db').replaceAll(',', '\\,')}'`;
  const rest = '-o noop+default -B memory=128 --no-name-check --no-ip-check';
  await lab.exec('h1', `gnt-instance add ${disks} ${kernel} ${rest} db.lab.test`, LONG);
}

testInLab(
  'a guest with disks in two volume groups survives its node, and both mirrors catch up',
  () => openCluster({ hosts: 3, snippet: 'setup', realGuests: true, blockStorage: true }),
  async (lab) => {
    await Promise.all(lab.hosts.map((host) => lab.exec(host, SECOND_GROUP, LONG)));
    await addGuest(lab);
    const client = listenToGuests(lab);
    try {
      await client.waitUntilHeard('db', { on: 'h3' });
      await waitUntilListed(lab);
      await lab.kill('h3');
      await client.waitUntilHeard('db', { on: 'h2', timeoutMs: 240_000 });
      await bootAndWait(lab, 'h3');
      await lab.exec('h3', SECOND_GROUP, LONG);
      await readmit(lab, 'h3');
      await waitForDrbd(lab, 'h3', /(Connected \S+ ds:UpToDate\/UpToDate.*){2}/s, 180_000);
      assertNothingLost(client.verdict());
    } finally {
      client.close();
    }
  },
);
