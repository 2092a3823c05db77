// The tag `use-powercycle`: Corosync breaks for good on a node with real guests, and no BMC can switch that node off.

import assert from 'node:assert/strict';
import { masterOf } from '../instances.ts';
import type { Lab } from '../lab.ts';
import { bootAndReadmit } from './drill-lab.ts';
import { type GuestDrillContext, guestDrillsOn } from './guest-drills.ts';
import { type ExpectedOutcome, type HistoryMark, readEventLogsSince } from './invariants.ts';
import { assertTwoCopies } from './mirror-copies.ts';

// ganeti-watcher could start the guests on the rebooted node, and then nothing would fail over.
const { drill } = guestDrillsOn({ hasSlowMigrations: false, blockStorage: true, watcher: false });

const RESET = '/run/reset-requested';

/**
 * noded writes to /proc/sysrq-trigger, or runs `reboot` if there is no such file. A host shares its kernel with the
 * machine, so both only write a file here. The drill then does what the kernel would do.
 */
const CATCH_RESET = `set -e
  : >${RESET}
  if [ -e /proc/sysrq-trigger ]; then mount --bind ${RESET} /proc/sysrq-trigger; fi
  printf '#!/bin/sh\\necho b >${RESET}\\n' >/run/reboot
  chmod 755 /run/reboot
  ln -sf /run/reboot /usr/sbin/reboot
  [ "$(realpath "$(command -v reboot)")" = /run/reboot ]`;

async function resetWhenAsked(lab: Lab, host: string): Promise<void> {
  await lab.waitFor(`a reset of ${host}`, () => lab.exec(host, ['test', '-s', RESET]), 240_000, 1_000);
  await lab.kill(host);
  await lab.boot(host);
}

async function recoverFrom(
  scene: GuestDrillContext & { readonly mark: HistoryMark },
  victim: string,
): Promise<ExpectedOutcome> {
  const { lab, client, mark, master, second } = scene;
  await lab.exec(master, ['gnt-cluster', 'add-tags', 'ocf:node-offline:use-powercycle']);
  await lab.exec(victim, CATCH_RESET);
  await lab.setBmcState({ fail: true });
  await lab.exec(victim, 'systemctl mask corosync && pkill -KILL -x corosync');
  await resetWhenAsked(lab, victim);
  await client.waitUntilHeard('db', { on: second, timeoutMs: 300_000 });
  await client.waitUntilHeard('shop');
  const steps = readEventLogsSince(lab, mark).filter(({ event }) =>
    /^(powercycle-|offline-submitted)/.test(event),
  );
  assert.deepEqual(
    steps.map(({ event }) => event),
    ['powercycle-requested', 'powercycle-proven', 'offline-submitted'],
  );
  const report = await lab.exec(await masterOf(lab), ['gnt-ha', 'report'], { check: false });
  assert.match(report.stdout, /because nodes\.use-powercycle is set/);

  await lab.setBmcState({ fail: false });
  await lab.exec(victim, 'systemctl unmask corosync && systemctl start corosync pacemaker');
  await bootAndReadmit(lab, victim);
  await assertTwoCopies(scene, 'db');
  return { powerCycled: [victim], offlined: [victim] };
}

drill(
  'a power cycle recovers the guests of a node whose BMC fails',
  { db: ['third', 'second'], shop: 'third' },
  (scene) => recoverFrom(scene, scene.third),
);

drill(
  'a power cycle recovers the role and the guests of a master whose BMC fails',
  { db: ['master', 'second'], shop: 'master' },
  (scene) => recoverFrom(scene, scene.master),
);
