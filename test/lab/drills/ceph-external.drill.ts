// Guests on a Ceph cluster that has no daemon on the failed node. The daemons on h1 stand for an external cluster.

import assert from 'node:assert/strict';
import { listOsdStarts, waitUntilClientsListed } from '../storage/ceph/ceph.ts';
import { assertUndisturbed, bothCephGuestsOn, expectShortcut } from './ceph-drills.ts';
import { guestDrillsOn, waitUntilSettled } from './guest-drills.ts';

const { drill } = guestDrillsOn({ hasSlowMigrations: false, storage: 'ceph-on-h1' });

drill(
  'only the clients of a dead node are named to an external Ceph cluster',
  { ...bothCephGuestsOn('third'), side: 'second' },
  async (scene) => {
    const { lab, client, second, third } = scene;
    const before = await listOsdStarts(lab);

    await expectShortcut(lab, third, await waitUntilClientsListed(lab, third, 2), async () => {
      await lab.kill(third);
      await waitUntilSettled(lab, client, ['kernel', 'user']);
    });

    await assertUndisturbed(scene, 'side', second);
    assert.deepEqual(await listOsdStarts(lab), before, 'the OSD has stayed up');
    return { fenced: [third], offlined: [third], offlineNow: [third] };
  },
);
