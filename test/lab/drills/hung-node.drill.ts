// A node whose noded hangs, or whose QEMU is stopped, does not keep the guests of a dead node down.

import assert from 'node:assert/strict';
import { MAINTD_LOG } from '../../../src/env/paths.ts';
import { fullName } from '../network.ts';
import { bringBack } from './drill-lab.ts';
import { guestDrillsOn, killQemu, waitForStatus } from './guest-drills.ts';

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
    await bringBack(lab, third);
    return { fenced: [third], offlined: [third] };
  },
);

const POST_HOOKS = '/etc/ganeti/hooks/instance-failover-post.d';

drill(
  'neither a job that waits nor a slow post hook keeps a guest down',
  { shop: 'third', wiki: 'third' },
  async ({ lab, client, master, second, third }) => {
    const run = async (command: string): Promise<string> => (await lab.exec(master, command)).stdout.trim();
    const submit = async (command: string): Promise<string> =>
      /JobID: (\d+)/.exec(await run(`${command} 2>&1`))?.[1] ?? assert.fail(`no job: ${command}`);
    const statusOf = (job: string): Promise<string> => run(`gnt-job list --no-headers -o status ${job}`);
    const delay = await submit(`gnt-debug delay --submit --no-master -n ${second} 600`);
    await lab.waitFor('the lock', async () => (await statusOf(delay)) === 'running', 30_000, 500);
    const migration = await submit(`gnt-instance migrate -f --submit -n ${second} shop`);
    const change = await submit(`gnt-instance failover -f --submit -n ${second} wiki`);
    for (const name of ['shop', 'wiki']) await killQemu(lab, third, name);
    for (const name of ['shop', 'wiki']) await client.waitUntilHeard(name, { on: third, timeoutMs: 120_000 });
    assert.deepEqual([await statusOf(migration), await statusOf(change)], ['error', 'waiting']);
    for (const job of [change, delay]) await run(`gnt-job cancel --kill --yes-do-it ${job}`);

    await run(
      `mkdir -p ${POST_HOOKS}; printf '#!/bin/sh\\nsleep 600\\n' >${POST_HOOKS}/slow; chmod +x ${POST_HOOKS}/slow`,
    );
    await lab.kill(third);
    for (const name of ['shop', 'wiki'])
      assert.notEqual(await client.waitUntilHeard(name, { timeoutMs: 120_000 }), third);
    assert.match(await run('gnt-ha history'), /Its hooks go on/);
    await run(`rm ${POST_HOOKS}/slow; pkill -xf 'sleep 600'`);
    return { fenced: [third], offlined: [third], offlineNow: [third] };
  },
);
