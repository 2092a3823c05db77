// A node whose noded hangs, or whose QEMU is stopped, does not keep the guests of a dead node down.

import assert from 'node:assert/strict';
import { MAINTD_LOG } from '../../../src/env/paths.ts';
import { fullName } from '../network.ts';
import { guestDrillsOn, waitForStatus } from './guest-drills.ts';

const { drill } = guestDrillsOn({ hasSlowMigrations: false });

drill(
  'a noded that hangs and a stopped QEMU hold up no failover of another guest',
  { shop: 'third', wiki: 'master' },
  async ({ lab, client, master, second, third }) => {
    const signal = async (name: string): Promise<void> => {
      await lab.exec(second, ['pkill', `-${name}`, '-F', '/run/ganeti/ganeti-noded.pid']);
      await lab.exec(master, [
        'pkill',
        `-${name}`,
        '-F',
        `/run/ganeti/kvm-hypervisor/pid/${fullName('wiki')}`,
      ]);
    };
    await signal('STOP');
    await waitForStatus(lab, new RegExp(`GNH201 ganeti-noded on ${second}`));
    await lab.kill(third);
    await client.waitUntilHeard('shop', { on: master, timeoutMs: 150_000 });
    assert.match(
      (await lab.exec(master, ['cat', MAINTD_LOG])).stdout,
      /hangs during a recovery: calls to it are refused/,
    );
    await signal('CONT');
    return { fenced: [third], offlined: [third], offlineNow: [third] };
  },
);
