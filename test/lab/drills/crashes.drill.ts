// Real guests that stop on a node that runs: starts fail, the node reboots, a user shuts a guest down.

import assert from 'node:assert/strict';
import { NOTIFY_DIR } from '../../../src/env/paths.ts';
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
  waitForStatus,
  waitUntilSettled,
} from './guest-drills.ts';
import { holdJobs, releaseWithoutDaemon, withoutDaemon } from './held-jobs.ts';

const RECEIVER = `${NOTIFY_DIR}/drill`;

const MESSAGES = '/run/messages';

// These drills count starts, and run the watcher themselves.
const { drill } = guestDrillsOn({ hasSlowMigrations: false, watcher: false });

// This comes first: a crash of an earlier drill would count, too.
drill(
  'the first restart of a guest is told, and its second crash is a problem, although the watcher has started it',
  { shop: 'third' },
  async ({ lab, client, master, third }) => {
    const receiver = `#!/bin/sh\necho "$GANETI_HA_EVENT $GANETI_HA_SUBJECT" >>${MESSAGES}\n`;
    await lab.exec(master, `mkdir -p ${NOTIFY_DIR}; cat >${RECEIVER}; chmod 755 ${RECEIVER}`, {
      input: receiver,
    });
    await waitForStatus(lab, /1 protected/);
    await lab.exec(master, ['gnt-instance', 'reboot', '--shutdown-timeout=0', 'shop'], { timeoutMs: 90_000 });
    await client.waitUntilHeard('shop');
    await passOnce(lab, master);
    await killQemu(lab, third, 'shop');
    await lab.waitFor('the message', () => lab.exec(master, ['test', '-s', MESSAGES]), 120_000, 2_000);
    await waitForStatus(lab, /^cluster +healthy/m);
    await withoutDaemon(lab, master, async () => {
      await killQemu(lab, third, 'shop');
      await runWatcher(lab, master);
    });
    await passOnce(lab, master);
    await waitForStatus(lab, /1 protected.*GNH437 shop\S+ keeps crashing: 2 times/s);
    const history = await lab.exec(master, ['gnt-ha', 'history']);
    assert.match(history.stdout, /has crashed on \S+; ganeti-watcher/);
    const messages = await lab.exec(master, `cat ${MESSAGES}; rm ${RECEIVER}`);
    assert.equal(messages.stdout.match(/^restarted .*after a crash: shop/gm)?.length, 1);
    return {};
  },
);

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

drill(
  'a guest that starts nowhere for a while is started afterwards, and still fails over',
  { shop: 'third', wiki: 'master' },
  async ({ lab, client, master, second, third }) => {
    for (const host of lab.hosts) await breakStarts(lab, host);
    await killQemu(lab, third, 'shop');
    await waitForStatus(lab, /GNH401 shop/, 180_000);
    for (const host of lab.hosts) await allowStarts(lab, host);
    await client.waitUntilHeard('shop', { timeoutMs: 150_000 });
    // The daemon would ask the nodes for the kernel again only after up to four minutes.
    await lab.exec(master, ['gnt-ha', 'check'], { check: false, timeoutMs: 90_000 });
    assert.doesNotMatch(await waitForStatus(lab, /^shop\S+ +\S+ +running +protected/m), /GNH401/);
    const host = (await instances(lab)).get('shop')?.host ?? second;
    await lab.kill(host);
    assert.notEqual(await client.waitUntilHeard('shop', { timeoutMs: 150_000 }), host);
    await waitUntilSettled(lab, client, ['shop', 'wiki']);
    return { fenced: [host], offlined: [host], offlineNow: [host] };
  },
);

/** A change of Ganeti's configuration starts a pass. Otherwise the daemon may see a new process only after five minutes. */
async function passOnce(lab: Lab, master: string): Promise<void> {
  await lab.exec(master, 'gnt-cluster add-tags drill && gnt-cluster remove-tags drill', {
    timeoutMs: 60_000,
  });
}

/** QEMU gets the socket for ganeti-kvmd only at its start. The watcher starts that daemon. */
async function detectShutdownsOfShop(lab: Lab, master: string, host: string): Promise<void> {
  const enable = ['gnt-cluster', 'modify', '--user-shutdown=true', '-H', 'kvm:user_shutdown=true'];
  await lab.exec(master, enable, { timeoutMs: 60_000 });
  await runWatcher(lab, host);
  await lab.exec(master, ['gnt-instance', 'reboot', '--shutdown-timeout=0', 'shop'], { timeoutMs: 90_000 });
}
