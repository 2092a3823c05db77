// Failovers side by side with real guests: their order, an interruption, and the hook that guards them.

import assert from 'node:assert/strict';
import { CONDITIONS } from '../../../src/ganeti/conditions.ts';
import { instances } from '../instances.ts';
import { type Lab, NotYet } from '../lab.ts';
import { bringBack } from './drill-lab.ts';
import { guestDrillsOn, killJobs, waitUntilSettled } from './guest-drills.ts';

const { drill } = guestDrillsOn({ hasSlowMigrations: false });

const WEBS = ['web1', 'web2', 'web3', 'web4'];

drill(
  'guests fail over side by side after the most important one, and killed jobs leave none stopped',
  { db: 'third', web1: 'third', web2: 'third', web3: 'third', web4: 'third' },
  async ({ lab, client, master, third }) => {
    await lab.exec(master, ['gnt-instance', 'add-tags', 'db', 'ocf:repair:priority:80']);
    await lab.kill(third);
    await waitForNewPrimary(lab, master, third);
    await killJobs(lab, master);
    await waitUntilSettled(lab, client, ['db', ...WEBS], 300_000);
    const jobs = await lab.gntJobs(master);
    const [first, ...later] = jobs.filter(({ summary }) => /INSTANCE_(FAILOVER|SET_PARAMS)/.test(summary));
    assert.match(first?.summary ?? '', /FAILOVER\(db/);
    for (const { id, started = Number.POSITIVE_INFINITY } of later)
      assert.ok(started >= (first?.ended ?? Number.NaN), `job ${id} began before db ran`);
    const isKilled = jobs.some(
      ({ status, summary }) => status === 'error' && /SET_PARAMS\(web/.test(summary),
    );
    assert.ok(isKilled, 'no failover side by side was interrupted');
    await bringBack(lab, third);
    return { fenced: [third], offlined: [third] };
  },
);

drill('a job of ganeti-ha gives no instance of an online node a new primary node', {}, async (scene) => {
  const { lab, master, third } = scene;
  await lab.exec(master, ['gnt-instance', 'shutdown', '--timeout=0', 'db'], { timeoutMs: 90_000 });
  const modify = ['gnt-instance', 'modify', `--new-primary=${third}`];
  const ours = [...modify, `--reason=${CONDITIONS.isPrimaryOffline}`, 'db'];
  assert.match((await lab.exec(master, ours, { check: false })).stderr, /is not offline, so it stays there/);
  await lab.exec(master, [...modify, 'db']);
  assert.equal((await instances(lab, master)).get('db')?.host, third);
  return {};
});

/** Waits until the second of the web servers has left. The first one takes the plain way. */
async function waitForNewPrimary(lab: Lab, master: string, dead: string): Promise<void> {
  const hasLeft = async (): Promise<true | NotYet> => {
    const configured = await instances(lab, master);
    const moved = WEBS.filter((name) => configured.get(name)?.host !== dead);
    return moved.length > 1 || new NotYet(`moved: ${moved.join(' ')}`);
  };
  await lab.waitFor('a new primary node for a second web server', hasLeft, 240_000);
}
