// `gnt-ha check --fail` with the promotable master role, for which Pacemaker's scheduler answers in other words.

import { addInstances } from '../instances.ts';
import { drillsOn } from './drill-lab.ts';
import { killAsPredicted, MAY_FAIL_OVER, waitUntilReady } from './ready.ts';

const { drill } = drillsOn({ hosts: 3, snippet: 'pcs-promotable', hasScenarios: false });

drill('the prediction names the node that is promoted next', async ({ lab }) => {
  await addInstances(lab, [{ name: 'web', template: 'sharedfile', host: 'h1', tags: [MAY_FAIL_OVER] }]);
  await waitUntilReady(lab);
  await killAsPredicted(lab, ['h1']);
  return { fenced: ['h1'], offlined: ['h1'], offlineNow: ['h1'] };
});
