// A cluster of Ganeti alone becomes highly available with one command.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { runSetup, waitForResources } from '../configure.ts';
import { addInstances } from '../instances.ts';
import { closeLab, labAt, openLab } from '../lab.ts';
import { waitForOffline } from '../timeline.ts';
import { ownFolder } from './drill-lab.ts';
import { MAY_FAIL_OVER, waitUntilMoved, waitUntilReady } from './ready.ts';

/** As if only the packages were installed: Debian has not started any cluster. */
const FORGET = `svc stop pacemaker; svc stop corosync
rm -rf /etc/corosync/corosync.conf /etc/corosync/authkey /var/lib/pacemaker/cib/* /var/lib/corosync/*`;

test('gnt-ha setup makes a Ganeti cluster highly available, and undoes it', async () => {
  const dir = ownFolder();
  await closeLab(labAt(dir));
  const lab = await openLab({ hosts: 3, dir, tied: true });
  const setup = (...more: readonly string[]) => runSetup(lab, ...more);
  try {
    await Promise.all(lab.hosts.map((host) => lab.exec(host, FORGET)));
    await addInstances(lab, [{ name: 'web1', template: 'sharedfile', host: 'h3', tags: [MAY_FAIL_OVER] }]);
    assert.match(await setup(), /^Done/m);
    assert.match(await setup(), /Nothing was changed/, 'the second call finds nothing to do');
    await waitForResources(lab);
    await waitUntilReady(lab);

    const killed = Date.now() / 1000;
    await lab.kill('h3');
    await waitForOffline(lab, 'h3', killed, 90_000);
    await waitUntilMoved(lab, 'web1', 'h3', killed);
    assert.match(await setup(), /Nothing was changed/, 'an offline node stays in the cluster');

    assert.match(await setup('--undo'), /^Done/m);
    const { stdout } = await lab.exec('h1', 'pidof corosync pacemakerd; gnt-cluster getmaster');
    assert.equal(stdout, 'h1.lab.test\n', 'only Ganeti is left');
  } finally {
    await closeLab(lab);
  }
});
