// Placement rules after a failover, and `gnt-ha readmit --bring-back`, with real guests.

import assert from 'node:assert/strict';
import { MAINTD_LOG } from '../../../src/env/paths.ts';
import { instances } from '../instances.ts';
import { fullName } from '../network.ts';
import { bootAndWait } from './drill-lab.ts';
import { assertNeverAway, guestDrillsOn, waitUntilSettled } from './guest-drills.ts';
import { check } from './ready.ts';

const { drill } = guestDrillsOn({ hasSlowMigrations: false });

drill(
  'guests with one exclusion tag stay apart after a failover, and come back with their node',
  { dns1: 'third', dns2: 'second', shop: 'master', wiki: 'master' },
  async ({ lab, client, master, second, third }) => {
    const predict = async () =>
      (await check(lab, '--fail', third)).prediction?.instances?.map(({ to }) => to);
    assert.deepEqual(await predict(), [fullName(second)], 'without the rule the balance decides');
    await lab.exec(master, ['gnt-cluster', 'add-tags', 'htools:iextags:svc']);
    for (const name of ['dns1', 'dns2'])
      await lab.exec(master, ['gnt-instance', 'add-tags', name, 'svc:dns']);
    // Ganeti refuses to move an instance that does not fit the instance policy, unless it is told otherwise.
    await lab.exec(master, ['gnt-cluster', 'modify', '--ipolicy-disk-templates=file'], { timeoutMs: 60_000 });
    assert.deepEqual(await predict(), [fullName(master)]);
    await lab.kill(third);
    await client.waitUntilHeard('dns1', { on: master, timeoutMs: 120_000 });
    await waitUntilSettled(lab, client, ['dns1']);
    const history = await lab.exec(master, ['gnt-ha', 'history']);
    assert.match(
      history.stdout,
      /dns1\S*: .*GNH460 .*the instance policy of its group does not allow its disk template/,
    );
    const log = await lab.exec(master, ['cat', MAINTD_LOG]);
    assert.match(log.stdout, /GNH460/);
    assert.doesNotMatch(log.stdout, /GNH461/, 'hail has answered');
    await bootAndWait(lab, third);
    const { stdout } = await lab.exec(master, ['gnt-ha', 'readmit', '--bring-back', third], {
      timeoutMs: 240_000,
    });
    assert.match(stdout, /^dns1\S* migrates back to /m);
    await client.waitUntilHeard('dns1', { on: third });
    const { runs = [] } = client.verdict().guests.get('dns1') ?? {};
    assert.equal(new Set(runs.map(({ boot }) => boot)).size, 2, 'only the failure has restarted it');
    assert.deepEqual(
      (await instances(lab)).get('dns1')?.tags.filter((tag) => tag.startsWith('ocf:')),
      [],
    );
    assertNeverAway(client, 'dns2');
    return { fenced: [third], offlined: [third] };
  },
);
