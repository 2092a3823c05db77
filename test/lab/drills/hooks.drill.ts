// Ganeti's hooks, and planned work, whose jobs pass through them. The tests build on each other.

import assert from 'node:assert/strict';
import { before, test } from 'node:test';
import {
  failOverByChangingPrimary,
  failOverIfPrimaryUnchanged,
} from '../../../src/ganeti/job-preconditions.ts';
import { addInstances, listInstances } from '../instances.ts';
import { type Lab, NotYet } from '../lab.ts';
import { fullName } from '../network.ts';
import { runsOn } from '../running.ts';
import { readTimeline } from '../timeline.ts';
import { waitUntilHealthy } from './drill-lab.ts';
import { openCluster } from './open-lab.ts';
import { closeAfterTests } from './own-lab.ts';

let lab: Lab;

before(async () => {
  lab = await openCluster({ hosts: 3, blockStorage: true });
  await run('gnt-cluster add-tags ganeti:watcher:autorepair:failover');
  await addInstances(lab, [{ name: 'web', template: 'drbd', host: 'h2', secondary: 'h1' }]);
  await waitUntilHealthy(lab);
  // No rehearsal begins before the maintenance daemon has seen the new instance run.
  const hasSeenIt = async (): Promise<true | NotYet> => {
    const { stdout } = await lab.exec('h1', 'gnt-ha status', { check: false, timeoutMs: 60_000 });
    return (
      (/^instances +1 running/m.test(stdout) && !/work in progress$/m.test(stdout)) || new NotYet(stdout)
    );
  };
  await lab.waitFor('a cluster at rest', hasSeenIt, 60_000, 1_000);
});

closeAfterTests(() => lab);

/** Runs a command on the master, and returns all its output. */
async function run(command: string, expected = 0): Promise<string> {
  const { code, stdout, stderr } = await lab.exec('h1', command, { check: false, timeoutMs: 600_000 });
  assert.equal(code, expected, `${command}: ${stdout}${stderr}`);
  return stdout + stderr;
}

async function assertCandidate(host: string, shouldBeCandidate: boolean): Promise<void> {
  const answer = await run(`attrd_updater --query --name ganeti-master-candidate --node ${host}`);
  assert.match(answer, new RegExp(`value="${shouldBeCandidate}"`));
}

test('a rehearsal does not fence a node on which an unknown instance runs', async () => {
  const leftover = '/run/ganeti/fake-hypervisor/leftover';
  await lab.exec('h3', `mkdir -p $(dirname ${leftover}); printf '0\\n128\\n1\\n' >${leftover}`);
  const refusal = await run('timeout 500 gnt-ha rehearse --yes h3', 1);
  assert.match(refusal, /leftover runs on h3\.lab\.test, but Ganeti does not know it/);
  assert.deepEqual(await lab.hostsOn(), lab.hosts);
  await lab.exec('h3', ['rm', leftover]);
  assert.doesNotMatch(await run('gnt-node list-tags h3'), /ocf:maintenance:/, 'nothing was begun');
  await waitUntilHealthy(lab);
});

test('a rehearsal fences a node and brings it back, and no hook starts the binary for it', async (t) => {
  await run("sed -i '/^timeout /i touch /root/hook-asked' /usr/share/ganeti-ha/ganeti-hook");
  // What a repair command that has succeeded leaves behind.
  await run('gnt-node add-tags h2 maintd:repairready:05435cb3-1111-8222-b333-444455556666');
  const sinceSeconds = Date.now() / 1000;
  t.diagnostic(await run('SUDO_USER=alice timeout 500 gnt-ha rehearse --yes h2'));
  const power = readTimeline(lab).filter(
    (entry) => entry.t > sinceSeconds && ['power-off', 'boot'].includes(entry.event),
  );
  assert.deepEqual(
    power.map(({ host, event }) => `${host} ${event}`),
    ['h2 power-off', 'h2 boot'],
  );
  const web = (await listInstances(lab)).get('web');
  assert.deepEqual([runsOn(lab, 'web'), web?.secondary, web?.tags], [['h2'], 'h1', []]);
  assert.match(await run('cat /var/lib/ganeti-ha/rehearsals.log'), /^mark offline +\d+\.\d s$/m);
  await run('test ! -e /root/hook-asked');
  assert.match(await run('gnt-ha report --log h2'), /"rehearse" by alice@h1/);
  await run('gnt-ha readmit h2');
  await waitUntilHealthy(lab);
});

/** Ganeti's commands would replace the reason. */
const RUN_OPCODE = `
import json, sys
sys.path.insert(0, '/usr/share/ganeti/default')
from ganeti import cli, opcodes
cli.SubmitOpCode(opcodes.OpCode.LoadOpCode(json.loads(sys.argv[1])))
`;

test('a condition refuses an outdated job of ganeti-ha, and no job of a person', async () => {
  const web = fullName('web');
  const why = { source: 'gnt-ha', text: 'drill', nowMs: Date.now() };
  const submit = async (op: unknown): Promise<string> => {
    const words = ['python3', '-c', RUN_OPCODE, JSON.stringify(op)];
    return (await lab.exec('h1', words, { check: false, timeoutMs: 60_000 })).stderr;
  };
  const [moved] = failOverIfPrimaryUnchanged(web, fullName('h3'), { kind: 'secondary' }, why);
  assert.match(await submit(moved), /somebody has moved it to h2\.lab\.test meanwhile/);
  await run('gnt-instance shutdown --timeout=0 web');
  const [setPrimary, start] = failOverByChangingPrimary(web, fullName('h1'), why);
  assert.match(await submit(setPrimary), /is not offline, so it stays there/);
  assert.match(await submit(start), /somebody has stopped it meanwhile/);
  await run('gnt-instance startup --reason=only-if:instance-up web');
  await waitUntilHealthy(lab);
});

test('a member is set offline only by force, and Pacemaker knows it at once', async () => {
  assert.match(await run('gnt-node modify -O yes h2', 1), /h2\.lab\.test is up/);
  await run('test -e /root/hook-asked');
  await run('gnt-node modify -O yes --reason=ha-force h2');
  await assertCandidate('h2', false);
});

test('the only other candidate is not drained, switched off or removed', async () => {
  for (const words of ['modify -D yes', 'power -f off', 'remove']) {
    assert.match(await run(`gnt-node ${words} h3`, 1), /only h3\.lab\.test could take the master role/);
  }
});

test('nothing is refused while Pacemaker hangs', async () => {
  await run("printf '#!/bin/sh\\nexec sleep 60\\n' >/root/hangs; chmod +x /root/hangs");
  await run('mount --bind /root/hangs /usr/sbin/crm_mon');
  await run('timeout 25 gnt-node modify -D yes h3').finally(() => run('umount --lazy /usr/sbin/crm_mon'));
  await run('gnt-node modify -D no h3');
  await assertCandidate('h3', true);
});

test('Pacemaker knows at once that a node was removed', async () => {
  assert.match(await run('gnt-node remove --reason=ha-force h3'), /Pacemaker still has it/);
  await assertCandidate('h3', false);
});

test('Pacemaker knows at once that a node was added', async () => {
  await lab.exec('h3', 'cat >>/root/.ssh/authorized_keys', { input: await run('cat /root/.ssh/id_rsa.pub') });
  assert.doesNotMatch(await run('gnt-node add --no-ssh-key-check h3.lab.test'), /ganeti-ha/);
  await assertCandidate('h3', true);
});
