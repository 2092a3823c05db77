// `gnt-ha check --fail` in a cluster with instances of each kind, compared with what then happens.

import assert from 'node:assert/strict';
import { addInstances, type NewInstance } from '../instances.ts';
import { NotYet } from '../lab.ts';
import { clusterAddress, shortName } from '../network.ts';
import { drillsOn } from './drill-lab.ts';
import { check, killAsPredicted, MAY_FAIL_OVER } from './ready.ts';

const { drill } = drillsOn({ hosts: 3, blockStorage: true, hasScenarios: false });

const tags = [MAY_FAIL_OVER];

drill('the prediction for the master names each instance, and comes true', async ({ lab }) => {
  const free = await lab.exec('h1', 'gnt-node list --no-headers --units=m -o mfree h1.lab.test');
  const memory = Math.floor(Number(free.stdout) * 0.6);
  const big = lab.hosts.map(
    (host): NewInstance => ({ name: `big-${host}`, template: 'diskless', host, memory, tags }),
  );
  await addInstances(lab, [
    ...big,
    { name: 'shared', template: 'sharedfile', host: 'h1', tags },
    { name: 'mirrored', template: 'drbd', host: 'h1', secondary: 'h3', tags },
    { name: 'local', template: 'file', host: 'h1', tags },
    { name: 'untagged', template: 'sharedfile', host: 'h1' },
  ]);
  const { prediction, results } = await check(lab, '--fail', 'h1');
  const reasons = prediction?.instances?.map(({ instance, because }) => [shortName(instance), because]);
  assert.deepEqual(Object.fromEntries(reasons ?? []), {
    'big-h1': 'no other node has room for it',
    local: 'its disks are only on its node',
    mirrored: '',
    shared: '',
    untagged: 'no tag allows its failover',
  });
  assert.equal(results.find(({ id }) => id === 'instances')?.status, 'warning');
  const ofTwo = await check(lab, '--fail', 'h2', 'h3');
  assert.deepEqual(
    [ofTwo.status, ofTwo.prediction?.master],
    ['failed', null],
    'two of three nodes are no quorum',
  );
  const forwarded = await lab.exec('h2', 'gnt-ha check --fail h1', { check: false, timeoutMs: 90_000 });
  assert.match(forwarded.stdout, /^instance +mirrored\.lab\.test +starts on h3\.lab\.test$/m);
  await lab.waitFor(
    'the metric of the daemon',
    async () => {
      const { stdout } = await lab.exec('h2', ['curl', '-s', `http://${clusterAddress}:1816/metrics`]);
      return (
        /^ganeti_ha_instance_unprotected\{.*name="local\.lab\.test",reason="local-disks"\} 1$/m.test(
          stdout,
        ) || new NotYet(stdout)
      );
    },
    30_000,
    2_000,
  );
  await killAsPredicted(lab, ['h1']);
  return { fenced: ['h1'], offlined: ['h1'], offlineNow: ['h1'] };
});
