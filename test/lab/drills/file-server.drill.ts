// Real shared storage: Gluster by FUSE, from a fourth host. The machine's kernel need not have a client for NFS.

import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { removePacemakerCluster, setupCommand } from '../configure.ts';
import type { Lab } from '../lab.ts';
import { fullName } from '../network.ts';
import { readTimeline } from '../timeline.ts';
import { assertNeverRestarted, killQemu, waitForStatus, withGuests } from './guest-drills.ts';
import { DIAGNOSE_DIR } from './node-faults.ts';
import { openOwnLab } from './open-lab.ts';
import { testInLab } from './own-lab.ts';

const NODES = ['h1', 'h2', 'h3'];
const SERVER = 'h4';
const STORAGE = '/srv/ganeti/shared-file-storage';
const AWAY_MS = 120_000;

/** The brick is the lab's usual shared folder. So the verdict reads what has really reached the server. */
async function shareStorage(lab: Lab): Promise<void> {
  await lab.exec('h1', ['gnt-node', 'remove', fullName(SERVER)], { timeoutMs: 120_000 });
  const serve = `set -e; systemctl start glusterd
    gluster --mode=script volume create guests ${fullName(SERVER)}:${STORAGE} force
    gluster --mode=script volume start guests`;
  await lab.exec(SERVER, serve, { timeoutMs: 90_000 });
  const mount = `set -e; mknod /dev/fuse c 10 229; umount ${STORAGE}
    mount -t glusterfs ${fullName(SERVER)}:guests ${STORAGE}
    mkdir -p ${DIAGNOSE_DIR}; ln -s /usr/share/ganeti-ha/node-diagnose-commands/nfs ${DIAGNOSE_DIR}/`;
  await Promise.all(NODES.map((host) => lab.exec(host, mount, { timeoutMs: 60_000 })));
}

testInLab(
  'a file server that is away for two minutes costs no node its power, and no guest its data',
  () => openOwnLab(4, { realGuests: true, packages: ['glusterfs-server', 'glusterfs-client'] }),
  async (lab, t) => {
    await removePacemakerCluster(lab);
    await shareStorage(lab);
    await lab.exec('h1', `${setupCommand(NODES)} --yes`, { timeoutMs: 400_000 });
    await withGuests(lab, t, { shop: 'second', wiki: 'third' }, async ({ client, third }) => {
      await lab.cut(SERVER);
      const away = sleep(AWAY_MS);
      // No node can start this guest while the server is away.
      await killQemu(lab, third, 'wiki');
      await away;
      t.diagnostic((await lab.exec('h1', 'gnt-ha status', { check: false })).stdout);
      await lab.heal(SERVER);
      for (const name of ['shop', 'wiki']) await client.waitUntilHeard(name, { timeoutMs: 300_000 });
      await waitForStatus(lab, /2 running; 2 protected/, 300_000);
      assertNeverRestarted(client, 'shop');
    });
    assert.deepEqual(
      readTimeline(lab).filter(({ event }) => event === 'power-off'),
      [],
    );
  },
);
