// Real guests of a node that stays away: after a power cut of all nodes, and after a clean shutdown.

import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Lab } from '../lab.ts';
import { fullName } from '../network.ts';
import { bringBack } from './drill-lab.ts';
import { assertNeverAway, guestDrillsOn, waitForStatus, waitUntilSettled } from './guest-drills.ts';
import { loggedSince, type Mark } from './invariants.ts';

const { drill } = guestDrillsOn({ hasSlowMigrations: false });

const GUESTS = ['shop', 'wiki'];

/** After a start of the cluster, the first fencing of a missing node waits for a minute. */
const COLD_START_MS = 240_000 + 60_000;

/** After two minutes without an answer, the line also says since when. */
const SWITCHED_OFF =
  /GNH433 shop\S*( has not been seen running since .*)?: it is down, because its node \S+ is switched off/;

function listRequests(lab: Lab, mark: Mark): readonly (string | undefined)[] {
  return loggedSince(lab, mark).flatMap(({ event, node }) => (event === 'fencing-requested' ? [node] : []));
}

drill(
  'after a cold start without the old master, all guests come back',
  { shop: 'master', wiki: 'third' },
  async ({ lab, client, mark, master, second, third }) => {
    await Promise.all(lab.hosts.map((host) => lab.kill(host)));
    await Promise.all([lab.boot(second), lab.boot(third)]);
    await waitUntilSettled(lab, client, GUESTS, COLD_START_MS);
    assert.deepEqual([...new Set(listRequests(lab, mark))], [fullName(master)]);
    await bringBack(lab, master);
    return { fenced: [master], offlined: [master] };
  },
);

drill(
  'a node without its daemons is not fenced while its guest runs, but a minute after it was switched off',
  { shop: 'third', wiki: 'master' },
  async ({ lab, client, mark, master, third }) => {
    const tag = 'ocf:node-offline:fence-after-minutes:1';
    await lab.exec(master, ['gnt-cluster', 'add-tags', tag]);
    // Cron's watcher would start Ganeti's daemons again.
    await lab.exec(third, 'systemctl stop cron pacemaker corosync; systemctl stop ganeti', {
      timeoutMs: 90_000,
    });
    await waitForStatus(lab, /GNH385 \S+ is not fenced: it answers/);
    await sleep(85_000);
    assert.deepEqual(listRequests(lab, mark), []);
    assertNeverAway(client, 'shop');

    // The BMC of a lab host does not notice a shutdown by itself.
    await lab.exec(master, ['lab-bmc', 'off', third]);
    await waitForStatus(lab, SWITCHED_OFF);
    await waitUntilSettled(lab, client, GUESTS, 240_000);
    assert.deepEqual(listRequests(lab, mark), [fullName(third)]);
    assertNeverAway(client, 'wiki');
    await lab.exec(master, ['gnt-cluster', 'remove-tags', tag]);
    await bringBack(lab, third);
    return { fenced: [third], offlined: [third] };
  },
);

drill(
  'after a cold start with one node missing, all guests come back',
  { shop: 'third', wiki: 'master' },
  async ({ lab, client, mark, master, second, third }) => {
    // The first drill has waited for the default.
    await lab.exec(master, ['gnt-cluster', 'add-tags', 'ocf:node-offline:return-wait:10']);
    await Promise.all(lab.hosts.map((host) => lab.kill(host)));
    await Promise.all([lab.boot(master), lab.boot(second)]);
    await waitUntilSettled(lab, client, GUESTS, COLD_START_MS);
    assert.deepEqual([...new Set(listRequests(lab, mark))], [fullName(third)]);
    return { fenced: [third], offlined: [third], offlineNow: [third] };
  },
);
