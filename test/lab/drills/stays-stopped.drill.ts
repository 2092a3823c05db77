// What a person has stopped is not started by ganeti-ha, although its admin state is `up`.

import assert from 'node:assert/strict';
import { qemuStates, shutDownFromInside } from '../guests/guests.ts';
import { instances, masterOf } from '../instances.ts';
import { fullName } from '../network.ts';
import { waitForOffline } from '../timeline.ts';
import { bootAndWait } from './drill-lab.ts';
import { guestDrillsOn, waitForStatus } from './guest-drills.ts';

const { drill } = guestDrillsOn({ hasSlowMigrations: false });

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
      async () => (await instances(lab)).get('wiki')?.host !== master,
      90_000,
      2_000,
    );
    for (const name of ['shop', 'wiki']) assert.deepEqual(await qemuStates(lab, name), {}, name);
    await run('gnt-instance startup --force-multiple shop wiki');
    return { fenced: [master], offlined: [master], offlineNow: [master] };
  },
);
