// A fence device is known to be wrong when its node fails. It must not count, so that another device or a person decides.

import assert from 'node:assert/strict';
import { waitForResources } from '../configure.ts';
import { addPowerStrips, addWatchdogs, pullPlug, runSetupWithOptions } from '../fencing/hardware.ts';
import { qemuStates } from '../guests/guests.ts';
import type { Lab } from '../lab.ts';
import { readTimeline } from '../timeline.ts';
import { waitForLocalStatus } from './drbd-drills.ts';
import { bootAndReadmit, waitUntilHealthy } from './drill-lab.ts';
import { type GuestDrillContext, guestDrillsOn, readStatusText, waitForStatus } from './guest-drills.ts';

const { drill } = guestDrillsOn({ hasSlowMigrations: false });

const MAY_FAIL = { check: false, timeoutMs: 240_000 } as const;

/** Runs checks until status reports the device. The daemon's own check would come only after four minutes. */
async function waitUntilDistrusted(lab: Lab, master: string, device: string): Promise<void> {
  const isReported = async (): Promise<boolean> => {
    await lab.exec(master, ['gnt-ha', 'check'], MAY_FAIL);
    return new RegExp(`^CRITICAL[^]*GNH389 .*device ${device} `).test(await readStatusText(lab, master));
  };
  await lab.waitFor(`GNH389 for ${device}`, isReported, 180_000);
}

async function letBmcSayOff(lab: Lab, master: string, host: string): Promise<void> {
  await lab.setBmcState({ saysOff: [host] });
  await waitUntilDistrusted(lab, master, `fence-${host}`);
}

drill(
  'a master whose BMC says "off" keeps its role and its guest until the BMC is right again',
  { shop: 'master' },
  async ({ lab, client, master, second }) => {
    await letBmcSayOff(lab, master, master);
    await lab.cut(master);
    await waitForLocalStatus(lab, second, /GNH389 .*its fencing has failed/s, 180_000);

    const { stderr } = await lab.exec(second, ['gnt-ha', 'fence', '--yes', master], MAY_FAIL);
    assert.match(stderr, /is not known to be off/);
    assert.deepEqual(await qemuStates(lab, 'shop'), { [master]: 'running' });
    assert.match((await lab.exec(second, ['gnt-cluster', 'getmaster'])).stdout, new RegExp(`^${master}`));

    await lab.setBmcState({ saysOff: [] });
    await lab.exec(second, ['gnt-ha', 'fence', '--yes', master], { timeoutMs: 240_000 });
    assert.ok(!(await lab.hostsOn()).includes(master));
    await client.waitUntilHeard('shop', { timeoutMs: 300_000 });
    await bootAndReadmit(lab, master);
    return { fenced: [master], offlined: [master] };
  },
);

/** Sees that status does not call the node off, and that `recover --yes` refuses on the master and elsewhere. */
async function assertOnlySilent({ lab, master, second, third }: GuestDrillContext): Promise<void> {
  const status = await waitForStatus(lab, /CRITICAL GNH402 shop\S* it may run on/, 120_000);
  assert.doesNotMatch(status, /is powered off|switched off|is down/);

  for (const host of [master, second]) {
    const { code, stderr } = await lab.exec(host, ['gnt-ha', 'recover', '--yes', third], MAY_FAIL);
    assert.match(stderr, new RegExp(`fence-${third} says that its power is on.*Nothing was changed`, 's'));
    assert.equal(code, 1);
  }
  assert.deepEqual(await qemuStates(lab, 'shop'), { [third]: 'running' });
}

drill(
  'recover refuses a silent node whose BMC says "on", armed and in observe mode',
  { shop: 'third' },
  async (scene) => {
    const { lab, client, master, third } = scene;
    const silence = async (): Promise<void> => {
      await lab.exec(third, 'systemctl stop pacemaker corosync', { timeoutMs: 120_000 });
      await lab.cut(third);
    };
    const bringBack = async (): Promise<void> => {
      await lab.heal(third);
      await lab.exec(third, 'systemctl start corosync pacemaker');
      await waitUntilHealthy(lab);
    };

    await silence();
    await assertOnlySilent(scene);
    await bringBack();

    await lab.exec(master, 'gnt-ha setup --mode observe --yes', MAY_FAIL);
    await silence();
    await assertOnlySilent(scene);

    // A BMC that has lost its power together with the node delays the recovery only briefly.
    await pullPlug(lab, third);
    const { stderr } = await lab.exec(master, ['gnt-ha', 'recover', '--yes', third], { timeoutMs: 120_000 });
    assert.match(stderr, new RegExp(`Not checked: the fence device fence-${third} did not say`));
    await client.waitUntilHeard('shop');
    return { fenced: [third], confirmed: [third], offlined: [third], offlineNow: [third], isLabSpent: true };
  },
);

drill(
  'a master whose BMC only presses the power button is fenced',
  { shop: 'master' },
  async ({ lab, client, master, second }) => {
    const countRequests = () => readTimeline(lab).filter(({ event }) => event === 'bmc-asked').length;
    const earlierRequests = countRequests();
    const pressButton = async (): Promise<void> => {
      await lab.waitFor('the request to the BMC', async () => countRequests() > earlierRequests, 120_000);
      await lab.shutdown(master);
    };

    await lab.setBmcState({ isOffSoft: true });
    await Promise.all([
      lab.exec(second, ['gnt-ha', 'fence', '--yes', master], { timeoutMs: 240_000 }),
      pressButton(),
    ]);
    await lab.setBmcState({ isOffSoft: false });
    await client.waitUntilHeard('shop', { timeoutMs: 300_000 });

    await bootAndReadmit(lab, master);
    const { stdout: log } = await lab.exec(master, 'journalctl --identifier ganeti-shutdown -o short-unix');
    assert.match(log, /this node goes down: it is being fenced/);
    assert.doesNotMatch(log, /may outlast/);

    // systemd acts a moment after the request, so the program may still log its next step.
    const request = /^([\d.]+) .*this node switches itself off/m.exec(log) ?? assert.fail(log);
    assert.doesNotMatch(log.slice(0, request.index), /the shutdown waits/);
    const off = readTimeline(lab).findLast(({ host, event }) => host === master && event === 'power-off');
    assert.ok(Math.abs((off?.t ?? 0) - Number(request[1])) < 5, 'the host is off right after its request');
    return { fenced: [master], offlined: [master] };
  },
);

drill(
  'the power strips fence a node whose BMC says "off"',
  { shop: 'third' },
  async ({ lab, client, master, third }) => {
    const strips = await addPowerStrips(lab);
    await lab.exec(master, 'echo strip-secret >/root/strip');
    assert.match(await runSetupWithOptions(lab, strips, master), /^Done/m);
    await letBmcSayOff(lab, master, third);

    await lab.cut(third);
    await lab.waitFor(
      `the power cut of ${third}`,
      async () => !(await lab.hostsOn()).includes(third),
      180_000,
    );
    await client.waitUntilHeard('shop', { timeoutMs: 300_000 });
    return { fenced: [third], offlined: [third], offlineNow: [third], isLabSpent: true };
  },
);

drill(
  'a person decides if the BMC says "off" and sbd has no watchdog',
  { shop: 'third' },
  async ({ lab, client, master, third }) => {
    await addWatchdogs(lab);
    assert.match(await runSetupWithOptions(lab, '--set fencing.watchdog=true', master), /^Done/m);
    await waitForResources(lab);
    await lab.exec(third, 'echo SBD_WATCHDOG_DEV=/dev/null >>/etc/default/sbd');
    await letBmcSayOff(lab, master, third);
    await waitUntilDistrusted(lab, master, 'watchdog');

    await lab.freeze(third);
    await lab.cut(third);
    await waitForStatus(lab, /GNH386/, 240_000);
    assert.match(
      (await lab.exec(master, ['gnt-ha', 'why', '--verbose', third], MAY_FAIL)).stdout,
      /its watchdog does not work/,
    );
    assert.equal((await lab.exec(master, ['cat', '/var/lib/ganeti/ssconf_offline_nodes'])).stdout.trim(), '');

    await pullPlug(lab, third);
    await lab.exec(master, ['gnt-ha', 'recover', '--yes', third], { timeoutMs: 300_000 });
    await client.waitUntilHeard('shop');
    return { fenced: [third], confirmed: [third], offlined: [third], offlineNow: [third], isLabSpent: true };
  },
);
