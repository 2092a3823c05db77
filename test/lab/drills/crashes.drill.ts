// Real guests that stop on a node that runs: starts fail, the node reboots, a user shuts a guest down.

import assert from 'node:assert/strict';
import { qemuStates, shutDownFromInside } from '../guests/guests.ts';
import { instances } from '../instances.ts';
import { type Lab, NotYet } from '../lab.ts';
import { bootAndWait, waitUntilHealthy } from './drill-lab.ts';
import {
  allowStarts,
  assertNeverAway,
  breakStarts,
  guestDrillsOn,
  killQemu,
  maintain,
  runWatcher,
} from './guest-drills.ts';
import { holdJobs, releaseWithoutDaemon } from './held-jobs.ts';

const { drill } = guestDrillsOn({ hasSlowMigrations: false });

drill(
  'a guest that does not start on its node moves after three starts',
  { shop: 'third', wiki: 'second' },
  async ({ lab, client, second }) => {
    await breakStarts(lab, second);
    await killQemu(lab, second, 'wiki');
    assert.notEqual(await client.waitUntilHeard('wiki', { timeoutMs: 180_000 }), second);
    const steps = (await lab.gntJobs()).flatMap(
      ({ summary }) => /INSTANCE_(STARTUP|FAILOVER)\(wiki/.exec(summary)?.[1] ?? [],
    );
    assert.deepEqual(steps, ['STARTUP', 'STARTUP', 'STARTUP', 'FAILOVER']);
    await allowStarts(lab, second);
    assertNeverAway(client, 'shop');
    return {};
  },
);

drill(
  'a start that has waited does not undo a shutdown',
  { shop: 'third' },
  async ({ lab, master, third }) => {
    const held = await holdJobs(lab, master, 'OP_INSTANCE_STARTUP');
    await killQemu(lab, third, 'shop');
    const result = await releaseWithoutDaemon(held, ['gnt-instance', 'shutdown', '--timeout=0', 'shop']);
    assert.match(result, /somebody has stopped it meanwhile/);
    assert.deepEqual(await qemuStates(lab, 'shop'), {});
    assert.equal((await instances(lab)).get('shop')?.admin, 'down');
    await lab.exec(master, ['gnt-instance', 'startup', 'shop'], { timeoutMs: 90_000 });
    return {};
  },
);

drill(
  'after a reboot of their node the guests run again, but not one that its user has shut down',
  { shop: 'third', wiki: 'third' },
  async ({ lab, client, master, third }) => {
    await detectShutdownsOfShop(lab, master, third);
    await client.waitUntilHeard('shop');
    await shutDownFromInside(lab, 'shop');
    const isRecorded = async (): Promise<true | NotYet> =>
      (await instances(lab)).get('shop')?.admin === 'down' || new NotYet('its admin state is up');
    await lab.waitFor('the shutdown recorded in Ganeti', isRecorded, 60_000, 1_000);
    await lab.shutdown(third);
    await bootAndWait(lab, third);
    await client.waitUntilHeard('wiki', { on: third });
    await waitUntilHealthy(lab);
    assert.deepEqual(await qemuStates(lab, 'shop'), {});
    await runWatcher(lab, third);
    await lab.exec(master, ['gnt-instance', 'startup', 'shop'], { timeoutMs: 90_000 });
    return {};
  },
);

drill(
  'a guest that its user has shut down is not started, and does not hold up a maintenance',
  { shop: 'third', wiki: 'third' },
  async ({ lab, client, master, third }) => {
    await shutDownFromInside(lab, 'shop');
    await maintain(lab, master, third, 'on');
    await maintain(lab, master, third, 'off');
    assert.deepEqual(await qemuStates(lab, 'shop'), {});
    assert.equal((await instances(lab)).get('shop')?.host, third);
    await lab.exec(master, ['gnt-instance', 'startup', 'shop'], { timeoutMs: 90_000 });
    assertNeverAway(client, 'wiki');
    return {};
  },
);

/** QEMU gets the socket for ganeti-kvmd only at its start. The watcher starts that daemon. */
async function detectShutdownsOfShop(lab: Lab, master: string, host: string): Promise<void> {
  const enable = ['gnt-cluster', 'modify', '--user-shutdown=true', '-H', 'kvm:user_shutdown=true'];
  await lab.exec(master, enable, { timeoutMs: 60_000 });
  await runWatcher(lab, host);
  await lab.exec(master, ['gnt-instance', 'reboot', '--shutdown-timeout=0', 'shop'], { timeoutMs: 90_000 });
}
