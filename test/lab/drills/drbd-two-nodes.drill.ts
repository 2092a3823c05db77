// Two nodes with DRBD. Both halves of a split have quorum, so only the one that has fenced the other may write alone.

import { cutCorosync, healCorosync } from '../links.ts';
import { waitForAhead } from '../storage/records.ts';
import { cutMirrors, healMirrors } from '../storage/storage.ts';
import { assertSuspended, drbdDrillsOn, waitForLocalStatus, waitUntilWritesAlone } from './drbd-drills.ts';
import { bringBack } from './drill-lab.ts';

const drill = drbdDrillsOn({ hosts: 2 });

drill('a guest writes on when only its mirror is cut', async (scene) => {
  const { lab, primary, secondary } = scene;
  await cutMirrors(lab, secondary);
  await waitUntilWritesAlone(scene);
  await waitForAhead(lab, [primary], secondary);
  await healMirrors(lab, secondary);
  await waitForAhead(lab, []);
  return {};
});

for (const place of ['other', 'master'] as const)
  drill(
    `two nodes lose each other, and the fencing decides, with the guest on the ${place} host`,
    async (scene) => {
      const { lab, client, primary, secondary } = scene;
      // noded still answers, so the fencing waits for longer than DRBD's timeout.
      await Promise.all([cutCorosync(lab, primary), cutMirrors(lab, primary)]);
      await assertSuspended(scene);
      await waitForLocalStatus(lab, primary, /GNH438 .*is not fenced yet/);
      const findLoser = async () => {
        const on = await lab.hostsOn();
        return on.length === 1 && lab.hosts.find((host) => !on.includes(host));
      };
      const loser = await lab.waitFor('one host off', findLoser, 180_000);
      const winner = loser === primary ? secondary : primary;
      await client.waitUntilHeard('db', { on: winner, timeoutMs: 180_000 });
      await Promise.all([healCorosync(lab, winner), healMirrors(lab, winner)]);
      await bringBack(lab, loser);
      await waitForAhead(lab, []);
      return { fenced: [loser], offlined: [loser] };
    },
    place,
  );
