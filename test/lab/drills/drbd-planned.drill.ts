// Ganeti deactivates the two ends of a mirror in the order of their creation, so after a move the secondary comes first.
// With our fencing policy DRBD then marks that copy as outdated, although the guest has stopped.

import { listHostsAhead, waitForAheadRecords } from '../storage/records.ts';
import { waitForDrbd } from '../storage/storage.ts';
import { drbdDrillsOn, type MirrorDrillContext, runOnMaster } from './drbd-drills.ts';

const drill = drbdDrillsOn();

const FAILOVER = ['gnt-instance', 'failover', '-f', '--shutdown-timeout=0', 'db'];

const STOP = ['gnt-instance', 'stop', '--timeout=0', 'db'];

const START = ['gnt-instance', 'start', 'db'];

async function waitUntilMirrored({ lab, client }: MirrorDrillContext, host: string): Promise<void> {
  await client.waitUntilHeard('db', { on: host });
  await waitForDrbd(lab, host, /cs:Connected ro:Primary\/Secondary ds:UpToDate\/UpToDate/);
  await waitForAheadRecords(lab, []);
}

/**
 * Stops db. A monitor that runs between the two deactivations lists the primary copy as ahead, so that the gate
 * refuses a failover (docs/explanation/limits.md). The stop is then repeated, at most twice.
 */
async function stopWithEqualCopies(scene: MirrorDrillContext, host: string): Promise<void> {
  const { lab } = scene;
  await runOnMaster(lab, ...STOP);

  for (let repeats = 0; repeats < 2 && (await listHostsAhead(lab)).length > 0; repeats++) {
    await runOnMaster(lab, ...START);
    await waitUntilMirrored(scene, host);
    await runOnMaster(lab, ...STOP);
  }
}

/** Moves db to its secondary and back, so that either order occurs. Each handshake takes 5 s instead of 0.5 s. */
async function moveThereAndBack(
  scene: MirrorDrillContext,
  move: (from: string) => Promise<unknown>,
): Promise<void> {
  const { lab, primary, secondary } = scene;
  await runOnMaster(lab, 'gnt-cluster', 'modify', '-D', 'drbd:net-custom=--socket-check-timeout=50');
  await move(primary);
  await waitUntilMirrored(scene, secondary);
  await move(secondary);
  await waitUntilMirrored(scene, primary);
  await runOnMaster(lab, 'gnt-cluster', 'modify', '-D', 'drbd:net-custom=');
}

drill('a planned failover works in both directions although the mirror connects slowly', async (scene) => {
  await moveThereAndBack(scene, () => runOnMaster(scene.lab, ...FAILOVER));
  return {};
});

drill(
  'an instance that was moved while stopped starts although the mirror connects slowly',
  async (scene) => {
    await moveThereAndBack(scene, async (from) => {
      await stopWithEqualCopies(scene, from);
      await runOnMaster(scene.lab, ...FAILOVER);
      await runOnMaster(scene.lab, ...START);
    });
    return {};
  },
);
