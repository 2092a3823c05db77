// `gnt-ha check` in a real cluster: all is well as documented, and each fault is found, with a status of its own.

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { type Change, FAULTS, runOn } from '../../src/check/lab-faults.ts';
import { configurePcs } from '../configure.ts';
import { closeLab, openLab } from '../lab.ts';
import { waitForLine, waitUntilReady } from './ready.ts';

test('gnt-ha check finds nothing wrong in the documented cluster, and then each fault', async (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'ganeti-ha-check-'));
  const lab = await openLab({ hosts: 3, blockStorage: true, watcher: false, dir, tied: true });
  const apply = (change: Change): Promise<unknown> =>
    typeof change === 'string' ? runOn('h1', change)(lab) : change(lab);
  try {
    await configurePcs(lab);
    await waitUntilReady(lab);
    for (const { id, status, make, mend } of FAULTS)
      await t.test(`${id}: ${status}`, async () => {
        await apply(make);
        await waitForLine(lab, id, status);
        await apply(mend);
        await waitForLine(lab, id, 'ok');
      });
    await waitUntilReady(lab);
  } finally {
    await closeLab(lab);
    rmSync(dir, { recursive: true, force: true });
  }
});
