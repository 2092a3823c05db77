// gnt-ha maintenance: all nodes are emptied, rebooted and used again. No instance stops.

import assert from 'node:assert/strict';
import { before, test } from 'node:test';
import { addInstances, listInstances, masterOf, type NewInstance } from '../instances.ts';
import { type Lab, NotYet } from '../lab.ts';
import { domain } from '../network.ts';
import { runsOn } from '../running.ts';
import { readTimeline } from '../timeline.ts';
import { waitUntilHealthy } from './drill-lab.ts';
import { openCluster } from './open-lab.ts';
import { closeAfterTests } from './own-lab.ts';

const CAST: readonly NewInstance[] = [
  { name: 'web1', template: 'drbd', host: 'h1', secondary: 'h2' },
  { name: 'cache', template: 'sharedfile', host: 'h3' },
];

/** A watcher of the lab sees a live migration as a gap, of 1.3 s on a busy machine. */
const MAX_GAP_SECONDS = 3;

let lab: Lab;

before(async () => {
  lab = await openCluster({ hosts: 3, blockStorage: true });
  // With repairs on, a drained node would get new mirrors elsewhere.
  await lab.exec('h1', ['gnt-cluster', 'add-tags', 'ganeti:watcher:autorepair:failover']);
  await addInstances(lab, CAST);
  await waitUntilHealthy(lab);
});

closeAfterTests(() => lab);

test('all nodes are rebooted, one after the other', async () => {
  const master = await masterOf(lab);
  const sinceSeconds = Date.now() / 1000;
  await keepRunning(async () => {
    const now = 'systemctl reboot';
    // h3 announces its reboot and returns at once, as `shutdown -r` does.
    const later = `touch /run/shutdown.pid; setsid -f bash -c 'sleep 45; ${now}' >/dev/null 2>&1 </dev/null`;
    const reboot = `if [ $(hostname) = h3 ]; then ${later}; else ${now}; fi`;
    const words = ['gnt-ha', 'maintenance', '--rolling', '--', 'bash', '-c', reboot];
    const { stdout } = await lab.exec(master, words, { timeoutMs: 900_000 });
    assert.match(stdout, /tail -f/, 'the next master does the last node');
    await lab.waitFor(
      'the end of the rolling maintenance',
      async () => {
        const log = await lab.exec(await masterOf(lab), ['cat', '/var/log/ganeti-ha/rolling.log'], {
          check: false,
        });
        return log.stdout.includes('All nodes are done') || new NotYet(log.stdout.slice(-500));
      },
      600_000,
      1_000,
    );
  });
  const boots = readTimeline(lab).filter(({ t, event }) => t > sinceSeconds && event === 'boot');
  assert.deepEqual(boots.map(({ host }) => host).toSorted(), lab.hosts, 'each host booted once');
});

/** Runs the steps. At the end all is as before, no host was fenced, and no instance has stopped meanwhile. */
async function keepRunning(steps: () => Promise<void>): Promise<void> {
  const sinceSeconds = Date.now() / 1000;
  await steps();
  await waitUntilHealthy(lab);
  for (const { name, host, secondary } of CAST) {
    const now = (await listInstances(lab)).get(name);
    assert.deepEqual([now?.host, now?.secondary, now?.tags], [host, secondary, []], name);
    assert.deepEqual(runsOn(lab, name), [host], `${name} runs there and nowhere else`);
    const gap = longestGap(`${name}.${domain}`, sinceSeconds);
    assert.ok(gap <= MAX_GAP_SECONDS, `${name} did not run for ${gap.toFixed(1)} s`);
  }
  const fenced = readTimeline(lab).filter(({ t, event }) => t > sinceSeconds && event === 'fenced');
  assert.deepEqual(fenced, [], 'fenced hosts');
}

/** Returns for how many seconds at most no host ran the instance. */
function longestGap(name: string, sinceSeconds: number): number {
  const running = new Map<string, boolean>();
  let stopped: number | undefined;
  let longest = 0;
  for (const { t, host, event, value } of readTimeline(lab)) {
    if (event === 'instances') {
      running.set(host, (value ?? '').split(' ').includes(name));
    } else if (event === 'power-off') {
      running.set(host, false);
    } else {
      continue;
    }
    if ([...running.values()].includes(true)) {
      if (stopped !== undefined && t > sinceSeconds) longest = Math.max(longest, t - stopped);
      stopped = undefined;
    } else {
      stopped ??= t;
    }
  }
  return longest;
}
