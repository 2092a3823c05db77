// A tag that is not ASCII: `gnt-ha check` names it, and the steps of docs/compatibility.md remove it.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { configurePcs } from '../configure.ts';
import { addInstances } from '../instances.ts';
import { closeLab } from '../lab.ts';
import { openOwnLab } from './drill-lab.ts';
import { check, MAY_FAIL_OVER, waitUntilReady } from './ready.ts';

const LONG = { timeoutMs: 120_000 };

const CORRECT = `LC_ALL=C sed -i 's/"caf[^"]*"/"cafe"/' /var/lib/ganeti/config.data`;

test('a tag that is not ASCII is named, and the documented steps remove it', async () => {
  const lab = await openOwnLab(3);
  try {
    await configurePcs(lab);
    await addInstances(lab, [{ name: 'web', template: 'sharedfile', host: 'h3', tags: [MAY_FAIL_OVER] }]);
    await waitUntilReady(lab);
    await lab.exec('h1', 'gnt-instance add-tags web café', { check: false });
    const { status, results } = await check(lab);
    assert.equal(status, 'failed');
    assert.match(results.find(({ id }) => id === 'tags')?.text ?? '', /not ASCII.*caf/);
    await lab.exec('h1', 'pcs resource disable ganeti-master --wait', LONG);
    await lab.exec('h1', '/usr/lib/ganeti/daemon-util stop-master', LONG);
    await Promise.all(lab.hosts.map((host) => lab.exec(host, CORRECT)));
    await lab.exec('h1', 'pcs resource enable ganeti-master --wait', LONG);
    const master = (await lab.ganetiMaster()) ?? assert.fail('no master');
    await lab.exec(master, 'gnt-cluster redist-conf && gnt-instance remove-tags web cafe', LONG);
    await waitUntilReady(lab);
  } finally {
    await closeLab(lab);
  }
});
