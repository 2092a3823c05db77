// Real guests of hosts that die: their order, and what must not delay them.

import assert from 'node:assert/strict';
import { MAINTD_LOG_FILE } from '../../../src/env/paths.ts';
import { listInstances } from '../instances.ts';
import { type Lab, NotYet } from '../lab.ts';
import { fullName } from '../network.ts';
import { bootAndReadmit } from './drill-lab.ts';
import { guestDrillsOn, killJobs, killQemu, waitForStatus, waitUntilSettled } from './guest-drills.ts';

const { drill } = guestDrillsOn({ hasSlowMigrations: false });

const WEBS = ['web1', 'web2', 'web3', 'web4'];

drill(
  'guests fail over side by side, the most important one first, and killed jobs leave none stopped',
  { db: 'third', web1: 'third', web2: 'third', web3: 'third', web4: 'third' },
  async ({ lab, client, master, third }) => {
    await lab.exec(master, ['gnt-instance', 'add-tags', 'db', 'ocf:repair:priority:80']);
    await lab.kill(third);
    await waitForNewPrimary(lab, master, third);
    await killJobs(lab, master);
    await waitUntilSettled(lab, client, ['db', ...WEBS], 300_000);
    const jobs = await lab.gntJobs(master);
    const [first, ...later] = jobs.filter(({ summary }) => /INSTANCE_(FAILOVER|SET_PARAMS)/.test(summary));
    assert.match(first?.summary ?? '', /SET_PARAMS\(db/);
    for (const { id, started = Number.POSITIVE_INFINITY } of later) {
      assert.ok(started >= (first?.started ?? Number.NaN), `job ${id} began before that of db`);
    }
    const isKilled = jobs.some(
      ({ status, summary }) => status === 'error' && /SET_PARAMS\(web/.test(summary),
    );
    assert.ok(isKilled, 'no failover side by side was interrupted');
    return { fenced: [third], offlined: [third], offlineNow: [third] };
  },
);

/** Waits until one of the web servers has a new primary node. */
async function waitForNewPrimary(lab: Lab, master: string, dead: string): Promise<void> {
  const hasLeft = async (): Promise<true | NotYet> => {
    const configured = await listInstances(lab, master);
    const moved = WEBS.filter((name) => configured.get(name)?.host !== dead);
    return moved.length > 0 || new NotYet(`moved: ${moved.join(' ')}`);
  };
  await lab.waitFor('a new primary node for a web server', hasLeft, 240_000);
}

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
      (await lab.exec(master, ['cat', MAINTD_LOG_FILE])).stdout,
      /hangs during a recovery: calls to it are refused/,
    );
    await signal('CONT');
    await bootAndReadmit(lab, third);
    return { fenced: [third], offlined: [third] };
  },
);

const POST_HOOKS = '/etc/ganeti/hooks/instance-failover-post.d';

drill(
  'a job that waits keeps no guest down, and a slow post hook is named and awaited',
  { shop: 'third', wiki: 'third' },
  async ({ lab, client, master, second, third }) => {
    const run = async (command: string): Promise<string> => (await lab.exec(master, command)).stdout.trim();
    const submit = async (command: string): Promise<string> =>
      /JobID: (\d+)/.exec(await run(`${command} 2>&1`))?.[1] ?? assert.fail(`no job: ${command}`);
    const statusOf = (job: string): Promise<string> => run(`gnt-job list --no-headers -o status ${job}`);

    // The watcher must not start the guests before ganeti-ha does.
    await run('systemctl stop cron');
    const delay = await submit(`gnt-debug delay --submit --no-master -n ${second} 600`);
    await lab.waitFor('the lock', async () => (await statusOf(delay)) === 'running', 30_000, 500);
    const migration = await submit(`gnt-instance migrate -f --submit -n ${second} shop`);
    const change = await submit(`gnt-instance failover -f --submit -n ${second} wiki`);
    for (const name of ['shop', 'wiki']) await killQemu(lab, third, name);
    for (const name of ['shop', 'wiki']) await client.waitUntilHeard(name, { on: third, timeoutMs: 120_000 });
    assert.deepEqual([await statusOf(migration), await statusOf(change)], ['error', 'waiting']);
    for (const job of [change, delay]) await run(`gnt-job cancel --kill --yes-do-it ${job}`);
    await run('systemctl start cron');

    await run(
      `mkdir -p ${POST_HOOKS}; printf '#!/bin/sh\\nsleep 600\\n' >${POST_HOOKS}/slow; chmod +x ${POST_HOOKS}/slow`,
    );
    await lab.kill(third);
    await waitForStatus(lab, new RegExp(`GNH346 .*${POST_HOOKS}/slow`));
    await run(`rm ${POST_HOOKS}/slow; pkill -xf 'sleep 600'`);
    for (const name of ['shop', 'wiki']) {
      assert.notEqual(await client.waitUntilHeard(name, { timeoutMs: 120_000 }), third);
    }
    return { fenced: [third], offlined: [third], offlineNow: [third] };
  },
);
