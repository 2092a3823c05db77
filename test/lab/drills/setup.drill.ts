// A cluster of Ganeti alone becomes highly available with one command.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { forgetPacemaker, runSetup, setupCommand, waitForResources } from '../configure.ts';
import { addInstances } from '../instances.ts';
import { closeLab, type Lab, labAt, NotYet, openLab } from '../lab.ts';
import { readTimeline, waitForOffline } from '../timeline.ts';
import { bringBack, ownFolder } from './drill-lab.ts';
import { waitUntilMoved, waitUntilReady } from './ready.ts';

const COROSYNC_FILES = 'cat /etc/corosync/corosync.conf; md5sum /etc/corosync/authkey';

test('gnt-ha setup makes a Ganeti cluster highly available, also over the boot of a node, and undoes it', async () => {
  const dir = ownFolder();
  await closeLab(labAt(dir));
  const lab = await openLab({ hosts: 3, watcher: false, dir, tied: true });
  const setup = () => runSetup(lab);
  try {
    await forgetPacemaker(lab);
    await addInstances(lab, [{ name: 'web1', template: 'sharedfile', host: 'h3' }]);
    assert.match(await setup(), /^Done/m);
    assert.match(await setup(), /Nothing was changed/, 'the second call finds nothing to do');
    await waitForResources(lab);
    await waitUntilReady(lab);

    const killed = Date.now() / 1000;
    await lab.kill('h3');
    await waitForOffline(lab, 'h3', killed, 90_000);
    await waitUntilMoved(lab, 'web1', 'h3', killed);
    const again = await lab.exec('h1', `${setupCommand(lab.hosts)} --yes`, {
      check: false,
      timeoutMs: 400_000,
    });
    assert.match(again.stdout, /Nothing was changed/, 'an offline node stays in the cluster');
    assert.equal(again.code, 2, 'the check has FAILED, because no further node may fail');

    await bringBack(lab, 'h3');
    const filesOn = async (host: string) => (await lab.exec(host, COROSYNC_FILES)).stdout;
    assert.equal(await filesOn('h3'), await filesOn('h1'), 'the node has booted with the files of setup');
    await waitUntilReady(lab);

    const undone = await lab.exec('h1', 'gnt-ha setup --undo --yes', { timeoutMs: 400_000 });
    assert.match(undone.stdout, /^Done/m);
    const { stdout } = await lab.exec('h1', 'pidof corosync pacemakerd; gnt-cluster getmaster');
    assert.equal(stdout, 'h1.lab.test\n', 'only Ganeti is left');
  } finally {
    await closeLab(lab);
  }
});

const LOG = '/var/log/ganeti-ha/setup.log';

/** Runs a command of Ganeti, and waits for the setup that its hook starts. Returns the nodes and fence devices then. */
async function changeNodes(lab: Lab, command: string): Promise<string> {
  const { stdout } = await lab.exec('h1', `rm -f ${LOG}; ${command} 2>&1`, { timeoutMs: 120_000 });
  assert.match(stdout, /Pacemaker follows/);
  const isDone = async (): Promise<true | NotYet> => {
    const log = (await lab.exec('h1', ['cat', LOG])).stdout;
    return /^Done/m.test(log) || new NotYet(log);
  };
  await lab.waitFor('the setup of the hook', isDone, 150_000, 1_000);
  const configuration = (await lab.exec('h1', 'cibadmin --query --scope configuration')).stdout;
  return (configuration.match(/(?<=uname=")h\d|(?<=id=")fence-h\d(?=")/g) ?? []).toSorted().join(' ');
}

test('Pacemaker follows gnt-node remove and gnt-node add by itself, and fences no healthy node', async (t) => {
  const lab = await openLab({ hosts: 3, watcher: false, dir: ownFolder(), tied: true });
  const run = async (host: string, line: string) =>
    (await lab.exec(host, line, { timeoutMs: 400_000 })).stdout;
  try {
    await forgetPacemaker(lab);
    await run('h1', 'gnt-cluster modify --node-parameters oob_program=/etc/ganeti/oob-lab');
    await run('h1', 'gnt-ha setup --yes --fence ganeti-oob');
    await run('h1', 'crm_resource -r ganeti-master --meta -p migration-threshold -v 7');

    assert.equal(await changeNodes(lab, 'gnt-node remove h3'), 'fence-h1 fence-h2 h1 h2');
    assert.equal(await run('h3', 'pidof corosync pacemakerd || true'), '');
    assert.match(await run('h2', 'corosync-quorumtool'), /Flags: +2Node Quorate/);

    await lab.exec('h3', 'cat >>/root/.ssh/authorized_keys', {
      input: await run('h1', 'cat /root/.ssh/id_rsa.pub'),
    });
    const all = await changeNodes(lab, 'gnt-node add --no-ssh-key-check h3.lab.test');
    assert.equal(all, 'fence-h1 fence-h2 fence-h3 h1 h2 h3');
    assert.match(await run('h2', 'corosync-quorumtool'), /Quorum: +2\b/);
    assert.equal(await run('h1', 'crm_resource -r ganeti-master --meta -g migration-threshold'), '7\n');
    assert.deepEqual(
      readTimeline(lab).filter(({ event }) => /^(power-off|fenc)/.test(event)),
      [],
    );

    // `gnt-node add` starts no ConfD, and this lab has no watcher. So our hook has started it.
    await run('h3', '/usr/lib/ganeti/daemon-util check ganeti-confd');
    await waitUntilReady(lab);
    const killed = Date.now() / 1000;
    await lab.kill('h3');
    await waitForOffline(lab, 'h3', killed, 90_000);
    assert.equal(await changeNodes(lab, 'gnt-node remove h3'), 'fence-h1 fence-h2 h1 h2');
  } catch (error) {
    t.diagnostic(`logs: ${await lab.collect('nodes')}`);
    throw error;
  } finally {
    await closeLab(lab);
  }
});
