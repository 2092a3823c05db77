// `gnt-ha check` in a real cluster: it finds each fault, and when it says OK a failure is handled as it has predicted.

import assert from 'node:assert/strict';
import { before, test } from 'node:test';
import { addInstances } from '../instances.ts';
import type { Lab } from '../lab.ts';
import { type ClusterChange, FAULTS, runOn } from './check-faults.ts';
import { openCluster } from './open-lab.ts';
import { closeAfterTests } from './own-lab.ts';
import {
  FAILOVER_TAG,
  killAsPredicted,
  readStatus,
  waitForCheckStatus,
  waitUntilReady,
} from './setup-assertions.ts';

let lab: Lab;
/** The lines that were OK in the last check. Only for these is a finding certain to come from the next fault. */
let fine: readonly string[] = [];

before(async () => {
  lab = await openCluster({ hosts: 3, blockStorage: true });
  await lab.exec('h1', ['gnt-cluster', 'add-tags', FAILOVER_TAG]);
  await addInstances(lab, [{ name: 'web', template: 'sharedfile', host: 'h3' }]);
  await waitUntilReady(lab);
});
closeAfterTests(() => lab);

function apply(change: ClusterChange): Promise<unknown> {
  return typeof change === 'string' ? runOn('h1', change)(lab) : change(lab);
}

for (const { id, status, title = 'its fault', inject, undo } of FAULTS) {
  test(`the line ${id} says ${status} for ${title}`, async () => {
    if (!fine.includes(id)) await waitForCheckStatus(lab, id, 'ok');
    fine = [];
    try {
      await apply(inject);
      const { results } = await waitForCheckStatus(lab, id, status);
      fine = results.flatMap((result) => (result.status === 'ok' ? [result.id] : []));
      if (status === 'critical') assert.notEqual((await readStatus(lab)).health, 'ok');
    } finally {
      await apply(undo);
    }
  });
}

test('changes that only look alarming are OK, and the master dies as predicted', async () => {
  const filter = '["opcode", ["=", "OP_ID", "OP_INSTANCE_REMOVE"]]';
  await apply(`pcs stonith level add 1 h1 fence-h1; pcs constraint location fence-h1 avoids h1 h3
    pcs resource ban ganeti-master h2; gnt-filter add --action=REJECT '--predicates=[${filter}]'
    gnt-instance failover -f -n h1 web`);
  await waitUntilReady(lab);
  await killAsPredicted(lab, ['h1']);
});
