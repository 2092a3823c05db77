// When the daemon keeps a pause for `gnt-cluster upgrade`.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { PauseDuringGanetiUpgradeTask } from '../../../src/daemon/upgrade-task.ts';
import type { Env } from '../../../src/env/env.ts';
import { CIB_FILE } from '../../../src/pacemaker/cib.ts';
import { scopedMachine } from '../ganeti/on-machine.ts';
import { capture, printed } from '../pacemaker/fixtures.ts';

const machine = scopedMachine();
machine.put(CIB_FILE, capture('cib/documented.xml'));
machine.put('/var/lib/ganeti/intent-to-upgrade', '3.0.2,3.1,4711');

const UPGRADE = 'python3\0/usr/sbin/gnt-cluster\0upgrade';

/** Looks every 40 s, while the process 4711 is this program. Returns what was done with the pause each time. */
async function follow(...programs: readonly string[]): Promise<readonly string[]> {
  let nowMs = 0;
  const changes: string[] = [];
  const run: Env['run'] = async ({ args }) => {
    changes.push(args[args.indexOf('ganeti-ha-pause-upgrade') + 1] ?? '');
    return printed('');
  };
  const task = new PauseDuringGanetiUpgradeTask({
    ...machine.env,
    run,
    clock: { ...machine.env.clock, monotonic: () => nowMs },
  });
  const results: string[] = [];
  for (const program of programs) {
    machine.put('/proc/4711/cmdline', program);
    if (task.isDue()) await task.run();
    results.push(changes.splice(0).join());
    nowMs += 40_000;
  }
  return results;
}

it('the pause is renewed while an upgrade runs, and ends with it', async () =>
  assert.deepEqual(await follow(UPGRADE, UPGRADE, UPGRADE, '', ''), [
    '--update',
    '',
    '--update',
    '--delete-all',
    '',
  ]));

it('the file of an upgrade that was killed makes no pause', async () =>
  assert.deepEqual(await follow('/usr/sbin/cron'), ['']));

it('renew-crypto gets a pause in full mode only', async () => {
  const renew = 'python3\0/usr/sbin/gnt-cluster\0renew-crypto\0';
  machine.put('/var/lib/ganeti/intent-to-upgrade', '');
  machine.put('/proc/4711/status', `Uid:\t${machine.env.host.uid}\n`);
  assert.deepEqual(await follow(renew), ['']);

  machine.put('/var/lib/ganeti/ssconf_cluster_tags', 'ocf:ganeti-node:mode:full\n');
  assert.deepEqual(await follow(renew, ''), ['--update', '--delete-all']);
});
