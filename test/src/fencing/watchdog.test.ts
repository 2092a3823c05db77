// Which device files count as a watchdog.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { Env } from '../../../src/env/env.ts';
import { collectSbdReport } from '../../../src/fencing/watchdog.ts';
import { makeDisk } from '../../simulator/world/disk.ts';
import { scopedMachine } from '../ganeti/on-machine.ts';

const machine = scopedMachine();

const DEVICE = { kind: 'other', size: 0, mtimeMs: 0, uid: 0, gid: 0, mode: 0o600 } as const;

/** Returns the watchdog of a simulated host with these files, on which everything in /dev is a device. */
function findDevice(texts: Record<string, string>) {
  const disk = makeDisk(() => 0);
  for (const [path, text] of Object.entries(texts)) disk.put(path, text);

  const stat: Env['files']['stat'] = (path) => (path.startsWith('/dev/') ? DEVICE : disk.stat(path));
  return collectSbdReport({ ...machine.env, files: { ...disk, stat } }).device;
}

const MISC = { '/sys/class/misc/watchdog/dev': '10:130\n' };

it('a watchdog of the kernel core has a name and a state', () => {
  const folder = '/sys/class/watchdog/watchdog0';
  assert.deepEqual(
    findDevice({ ...MISC, [`${folder}/identity`]: 'iTCO_wdt\n', [`${folder}/state`]: 'active\n' }),
    {
      identity: 'iTCO_wdt',
      isActive: true,
    },
  );
});

it('ipmi_watchdog counts, although it registers only /dev/watchdog', () => {
  assert.equal(findDevice(MISC)?.isActive, false);
});

it('a device without a driver does not count', () => {
  assert.equal(findDevice({}), undefined);
  assert.equal(findDevice({ ...MISC, '/etc/default/sbd': 'SBD_WATCHDOG_DEV=/dev/null' }), undefined);
  assert.equal(findDevice({ ...MISC, '/etc/default/sbd': 'SBD_WATCHDOG_DEV=/dev/watchdog1' }), undefined);
});
