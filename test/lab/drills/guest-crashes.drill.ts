// Real guests that stop on a node that runs. What has crashed is started again, and what a person has stopped is not.

import assert from 'node:assert/strict';
import { NOTIFICATION_SCRIPTS_DIR } from '../../../src/env/paths.ts';
import { qemuStates, shutDownFromInside } from '../guests/guests.ts';
import { listInstances, masterOf } from '../instances.ts';
import type { Lab } from '../lab.ts';
import { fullName } from '../network.ts';
import { waitForOffline } from '../timeline.ts';
import { bootAndWait } from './drill-lab.ts';
import { guestDrillsOn, killQemu, runWatcher, waitForStatus } from './guest-drills.ts';
import { holdJobs, releaseWithoutDaemon, withoutDaemon } from './held-jobs.ts';

const RECEIVER = `${NOTIFICATION_SCRIPTS_DIR}/drill`;

const MESSAGES = '/run/messages';

// These drills count starts, and run the watcher themselves.
const { drill } = guestDrillsOn({ hasSlowMigrations: false, watcher: false });

// This comes first, because a crash of an earlier drill would count, too.
drill(
  'the first restart of a guest is told, and its second crash is a problem, although the watcher has started it',
  { shop: 'third' },
  async ({ lab, client, master, third }) => {
    const receiver = `#!/bin/sh\necho "$GANETI_HA_EVENT $GANETI_HA_SUBJECT" >>${MESSAGES}\n`;
    await lab.exec(master, `mkdir -p ${NOTIFICATION_SCRIPTS_DIR}; cat >${RECEIVER}; chmod 755 ${RECEIVER}`, {
      input: receiver,
    });
    await waitForStatus(lab, /1 protected/);
    await lab.exec(master, ['gnt-instance', 'reboot', '--shutdown-timeout=0', 'shop'], { timeoutMs: 90_000 });
    await client.waitUntilHeard('shop');
    await passOnce(lab, master);
    await killQemu(lab, third, 'shop');
    await lab.waitFor('the message', () => lab.exec(master, ['test', '-s', MESSAGES]), 120_000, 2_000);
    await waitForStatus(lab, /^OK: (?!.*in progress)/);
    await withoutDaemon(lab, master, async () => {
      await killQemu(lab, third, 'shop');
      await runWatcher(lab, master);
    });
    await passOnce(lab, master);
    await waitForStatus(lab, /(?=.*1 protected)GNH437 shop\S+ keeps crashing: 2 times/s);
    const history = await lab.exec(master, ['gnt-ha', 'report', '--log', '--all']);
    assert.match(history.stdout, /has crashed on \S+; ganeti-watcher/);
    const messages = await lab.exec(master, `cat ${MESSAGES}; rm ${RECEIVER}`);
    assert.equal(messages.stdout.match(/^restarted .*after a crash: shop/gm)?.length, 1);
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
    assert.equal((await listInstances(lab)).get('shop')?.admin, 'down');
    await lab.exec(master, ['gnt-instance', 'startup', 'shop'], { timeoutMs: 90_000 });
    return {};
  },
);

/** A change of Ganeti's configuration starts a pass. Otherwise the daemon may see a new process only after five minutes. */
async function passOnce(lab: Lab, master: string): Promise<void> {
  await lab.exec(master, 'gnt-cluster add-tags drill && gnt-cluster remove-tags drill', {
    timeoutMs: 60_000,
  });
}

const KVM = '/run/ganeti/kvm-hypervisor';

drill(
  'a guest that got the power button waits for the reboot of its node, unlike one that a signal has ended',
  { shop: 'third', wiki: 'second' },
  async ({ lab, client, second, third }) => {
    await lab.exec(
      third,
      `echo system_powerdown | socat - UNIX-CONNECT:${KVM}/ctrl/${fullName('shop')}.monitor`,
    );
    await lab.exec(second, ['pkill', '-TERM', '-F', `${KVM}/pid/${fullName('wiki')}`]);
    await waitForStatus(lab, /GNH433 shop.*it was powered off/);
    await client.waitUntilHeard('wiki', { on: second });
    assert.deepEqual(await qemuStates(lab, 'shop'), {});
    await lab.shutdown(third);
    await bootAndWait(lab, third);
    return {};
  },
);

drill(
  'the next master keeps an emergency power-off, and a shutdown from inside while the watcher was paused',
  { shop: 'third', wiki: 'master' },
  async ({ lab, client, master, third }) => {
    const run = async (command: string) => lab.exec(await masterOf(lab), command, { timeoutMs: 120_000 });
    await run('gnt-cluster modify --user-shutdown=true -H kvm:user_shutdown=true');
    for (const host of [master, third]) await runWatcher(lab, host);
    await run('gnt-instance reboot --shutdown-timeout=0 wiki');
    await client.waitUntilHeard('wiki');
    // ganeti-kvmd misses the socket, as it does when it comes before QEMU listens.
    const socket = `${KVM}/ctrl/${fullName('wiki')}.kvmd`;
    const restart = ['stop', 'start'].map((action) => `/usr/lib/ganeti/daemon-util ${action} ganeti-kvmd`);
    await run(`mv ${socket} ${KVM}/away; ${restart.join('; ')}; sleep 2; mv ${KVM}/away ${socket}`);
    await run('gnt-cluster watcher pause 1h');
    await run(`gnt-cluster epo -f --shutdown-timeout=20 ${fullName(third)}`);
    await shutDownFromInside(lab, 'wiki');
    await waitForStatus(lab, /^wiki\S+ +\S+ +stopped/m);
    await run('gnt-cluster watcher continue');

    await lab.kill(master);
    await waitForOffline(lab, master, Date.now() / 1_000, 150_000);
    await waitForStatus(lab, /^shop\S+ +\S+ +user-down/m);
    await lab.waitFor(
      'wiki moved',
      async () => (await listInstances(lab)).get('wiki')?.host !== master,
      90_000,
      2_000,
    );
    for (const name of ['shop', 'wiki']) assert.deepEqual(await qemuStates(lab, name), {}, name);
    await run('gnt-instance startup --force-multiple shop wiki');
    return { fenced: [master], offlined: [master], offlineNow: [master] };
  },
);
