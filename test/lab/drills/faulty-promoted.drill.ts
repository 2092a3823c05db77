// In the promotable form, the master reports a fault.

import assert from 'node:assert/strict';
import { JOB_MARK } from '../../../src/balancing/rules.ts';
import { addInstances, instances, masterOf } from '../instances.ts';
import { drillsOn } from './drill-lab.ts';
import { assertFilterHolds, readConfiguration, report, waitForNextMaster, waitForTag } from './faults.ts';

const { drill } = drillsOn({ hosts: 3, snippet: 'pcs-promotable', hasScenarios: false });

drill('a promoted master that reports a fault hands its role over, and is emptied', async ({ lab }) => {
  const master = await masterOf(lab);
  const configuration = await readConfiguration(lab, master);
  await report(lab, master, { status: 'evacuate', details: 'sdb' });
  await addInstances(
    lab,
    ['web1', 'web2', 'web3'].map((name) => ({ name, template: 'sharedfile', host: master })),
  );
  // The daemon balances only after ten minutes, so this gives hbal the same reason by hand.
  const hbal = `timeout -s KILL 8 hbal -L -X -l 1 --reason ${JOB_MARK}`;
  await assertFilterHolds(lab, master, () => lab.exec(master, hbal, { check: false }));

  const next = await waitForNextMaster(lab, master);
  await waitForTag(lab, next, master, 'maintd:repairready:');
  for (const { name, host } of (await instances(lab, next)).values()) assert.notEqual(host, master, name);
  assert.equal(await readConfiguration(lab, next), configuration);
  const score = ['crm_attribute', '--promotion=ganeti-master', `--node=${next}`, '--query', '--quiet'];
  assert.equal((await lab.exec(next, score)).stdout.trim(), '1000');
  return { emptied: [master], offlineNow: [master] };
});
