// An administrator changes DRBD's options in an armed cluster. No device runs without the fencing policy.

import assert from 'node:assert/strict';
import type { Lab } from '../lab.ts';
import { cutCorosync } from '../links.ts';
import { waitForAheadRecords } from '../storage/records.ts';
import { cutMirrors, waitForDrbd } from '../storage/storage.ts';
import { assertSuspended, drbdDrillsOn, runOnMaster } from './drbd-drills.ts';
import { bootAndReadmit } from './drill-lab.ts';

const drill = drbdDrillsOn();

const POLICY = /fencing\s+resource-and-stonith/;

async function readOptions(lab: Lab, host: string): Promise<string> {
  return (await lab.exec(host, 'drbdsetup show all | grep -E "fencing|al-extents"', { check: false })).stdout;
}

drill('neither disk parameters nor drbdsetup let a guest write alone without a record', async (scene) => {
  const { lab, client, primary, secondary } = scene;
  const restartAndExpect = async (option: RegExp): Promise<void> => {
    await runOnMaster(lab, 'gnt-instance', 'reboot', '--type=full', '--shutdown-timeout=0', 'db');
    for (const host of [primary, secondary]) {
      const options = await readOptions(lab, host);
      assert.match(options, option);
      assert.match(options, POLICY);
    }
  };

  // Without monitors, no node agent can add a missing policy before the drill looks.
  await runOnMaster(lab, 'crm_attribute', '--name=maintenance-mode', '--update=true');
  await runOnMaster(lab, 'gnt-cluster', 'modify', '-D', 'drbd:disk-custom=--al-extents=1031');
  await restartAndExpect(/al-extents\s+1031/);
  await runOnMaster(
    lab,
    'gnt-group',
    'modify',
    '-D',
    'drbd:disk-custom=--al-extents=1033 --fencing=dont-care',
    'default',
  );
  await restartAndExpect(/al-extents\s+1033/);
  await runOnMaster(lab, 'crm_attribute', '--name=maintenance-mode', '--delete');
  await client.waitUntilHeard('db', { on: primary });
  await waitForDrbd(lab, primary, /cs:Connected .* ds:UpToDate\/UpToDate/);
  await waitForAheadRecords(lab, []);

  for (const option of ['--set-defaults', '--fencing=dont-care']) {
    await lab.exec(primary, ['drbdsetup', 'disk-options', '0', option]);
    assert.match(await readOptions(lab, primary), POLICY);
  }

  await Promise.all([cutCorosync(lab, primary), cutMirrors(lab, primary)]);
  await assertSuspended(scene);
  await client.waitUntilHeard('db', { on: secondary, timeoutMs: 240_000 });
  await bootAndReadmit(lab, primary);
  return { fenced: [primary], offlined: [primary], isLabSpent: true };
});
