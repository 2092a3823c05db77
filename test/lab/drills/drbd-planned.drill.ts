// Ganeti deactivates the two ends of a mirror in the order of their creation, so after a move the secondary comes first.
// With our fencing policy DRBD then marks that copy as outdated, although the guest has stopped.

import { waitForAheadRecords } from '../storage/records.ts';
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

/** Moves db to its secondary and back, so that either order occurs. Each handshake takes 5 s instead of 0.5 s. */
async function moveThereAndBack(scene: MirrorDrillContext, commands: readonly string[][]): Promise<void> {
  const { lab, primary, secondary } = scene;
  await runOnMaster(lab, 'gnt-cluster', 'modify', '-D', 'drbd:net-custom=--socket-check-timeout=50');
  for (const host of [secondary, primary]) {
    for (const command of commands) await runOnMaster(lab, ...command);
    await waitUntilMirrored(scene, host);
  }
  await runOnMaster(lab, 'gnt-cluster', 'modify', '-D', 'drbd:net-custom=');
}

drill('a planned failover works in both directions although the mirror connects slowly', async (scene) => {
  await moveThereAndBack(scene, [FAILOVER]);
  return {};
});

drill(
  'an instance that was moved while stopped starts although the mirror connects slowly',
  async (scene) => {
    await moveThereAndBack(scene, [STOP, FAILOVER, START]);
    return {};
  },
);
