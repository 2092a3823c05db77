// A process that competes for the pass lock, for lock.test.ts.

import { appendFileSync } from 'node:fs';
import { createRealEnv } from '../../../src/env/real.ts';
import { withNodePassLock } from '../../../src/state/lock.ts';

/**
 * `holds-lock.ts TIMES HOLD_MS`: takes the pass lock several times. Writes to /diary when it gets the lock and before
 * it releases it. With HOLD_MS `for-ever` it prints `held` and waits until it is killed.
 */
const [times = '1', hold = '0'] = process.argv.slice(2);
const env = createRealEnv(process.env, () => {});
const diary = `${process.env.GANETI_HA_ROOT}/diary`;

for (let count = 0; count < Number(times); count++) {
  await withNodePassLock(env, 30_000, async () => {
    appendFileSync(diary, `${process.pid} in\n`);
    if (hold === 'for-ever') {
      process.stdout.write('held\n');
      await new Promise((resolve) => setTimeout(resolve, 600_000));
    }
    await new Promise((resolve) => setTimeout(resolve, Number(hold)));
    appendFileSync(diary, `${process.pid} out\n`);
  });
}
