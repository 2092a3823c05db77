// What users without root, and mistakes of an administrator, can do to a cluster that `gnt-ha setup` has made.

import assert from 'node:assert/strict';
import { MAINTD_PID_FILE } from '../../../src/env/paths.ts';
import { flood, readDaemonMemory } from '../flood.ts';
import { addInstances, masterOf } from '../instances.ts';
import { type Lab, NotYet } from '../lab.ts';
import { bootAndReadmit, drillsOn } from './drill-lab.ts';
import { waitForStatus } from './guest-drills.ts';
import { FAILOVER_TAG, runHaCheck, waitUntilMoved, waitUntilReady } from './setup-assertions.ts';

const { drill } = drillsOn({ hosts: 3, snippet: 'setup', hasScenarios: false });

const DAEMON = `$(cut -d ' ' -f 1 ${MAINTD_PID_FILE})`;

async function readDaemonPid(lab: Lab): Promise<string> {
  return (await lab.exec('h1', `echo ${DAEMON}`)).stdout.trim();
}

/** ipmitool is replaced by a script that records its arguments. A loop over /proc could miss them. */
const RECORD_ARGUMENTS = `mv /usr/bin/ipmitool /usr/bin/ipmitool.real
printf '#!/bin/sh\\necho "$*" >>/root/arguments\\nexec /usr/bin/ipmitool.real "$@"\\n' >/usr/bin/ipmitool
chmod 755 /usr/bin/ipmitool`;

drill('the password of the BMC is in no argument list, and not in the configuration', async ({ lab }) => {
  await lab.exec('h2', RECORD_ARGUMENTS);
  await waitUntilReady(lab);
  await lab.exec(
    'h1',
    'pcs stonith disable fence-h3 --wait; crm_resource --move -r fence-h3 -N h2; pcs stonith enable fence-h3 --wait',
    {
      timeoutMs: 60_000,
    },
  );
  const { stdout } = await lab.exec('h2', 'cat /root/arguments');
  assert.match(stdout, /^-E .*chassis power status/m);
  assert.doesNotMatch(stdout, /-P| p /);
  assert.doesNotMatch((await lab.exec('h1', 'cibadmin --query')).stdout, /name="passw/);
  const read = await lab.exec('h2', 'setpriv --reuid=65534 /usr/share/ganeti-ha/bmc-password', {
    check: false,
  });
  assert.deepEqual([read.code === 0, read.stdout], [false, '']);
  return undefined;
});

drill('a daemon that is stopped is a problem, and the monitor replaces it', async ({ lab }) => {
  const stopped = await readDaemonPid(lab);
  const { stdout } = await lab.exec('h1', `kill -STOP ${stopped}; gnt-ha status`, { check: false });
  const isReplaced = async (): Promise<boolean> => ![stopped, ''].includes(await readDaemonPid(lab));
  assert.ok(/GNH40[89]/.test(stdout) || (await isReplaced()), stdout);
  await lab.waitFor('another daemon', isReplaced, 60_000);
  await waitUntilReady(lab);
  return undefined;
});

const MANY_TAGS = `for id in $(seq 4000); do
  echo "ganeti:watcher:autorepair:pending:migrate:id$id:1:$(seq -s + $((id * 11 + 100000)) $((id * 11 + 100010)) | cut -c 1-69)"
done >/root/tags
gnt-instance add-tags --from /root/tags noisy`;

drill(
  'neither a flood of port 1816 nor 4,000 tags of another instance stop a failover',
  async ({ lab, mark }) => {
    await addInstances(lab, [
      { name: 'web', template: 'sharedfile', host: 'h3' },
      { name: 'noisy', template: 'sharedfile', host: 'h2' },
    ]);
    await lab.exec('h1', MANY_TAGS, { timeoutMs: 120_000 });
    const flooding = flood(lab, 'h2', 40);
    await lab.kill('h3');
    await waitUntilMoved(lab, 'web', 'h3', mark.since);
    assert.ok((await flooding) > 1e6, 'the flood has reached the port');
    const { daemon, http, httpUid } = await readDaemonMemory(lab, 'h1');
    assert.ok(daemon < 150 && http < 150, `${daemon} MB and ${http} MB`);
    assert.notEqual(httpUid, 0);
    await waitForStatus(lab, /GNH405 .* of instance noisy/);
    await lab.exec('h1', 'gnt-instance remove -f noisy', { timeoutMs: 60_000 });
    await bootAndReadmit(lab, 'h3');
    return { fenced: ['h3'], offlined: ['h3'] };
  },
);

drill('the page follows a new master IP', async ({ lab }) => {
  const rename = async (name: string, address: string): Promise<void> => {
    await lab.exec('h1', ['gnt-cluster', 'rename', '-f', name], { timeoutMs: 90_000 });
    const ask = async (): Promise<true | NotYet> => {
      const { stdout } = await lab.exec('h2', ['curl', '-sm', '3', `http://${address}:1816/`], {
        check: false,
      });
      return stdout === '[1]\n' || new NotYet(stdout);
    };
    await lab.waitFor(`an answer at ${address}`, ask, 60_000, 1_000);
  };
  await Promise.all(
    lab.hosts.map((host) => lab.exec(host, 'echo "192.0.2.101 newname.lab.test" >>/etc/hosts')),
  );
  await rename('newname.lab.test', '192.0.2.101');
  await rename('gcluster.lab.test', '192.0.2.100');
  return undefined;
});

const LONG = { timeoutMs: 120_000 };
const CORRECT = `LC_ALL=C sed -i 's/"caf[^"]*"/"cafe"/' /var/lib/ganeti/config.data`;

drill('a tag that is not ASCII is named, and the documented steps remove it', async ({ lab }) => {
  await addInstances(lab, [{ name: 'menu', template: 'sharedfile', host: 'h3', tags: [FAILOVER_TAG] }]);
  await waitUntilReady(lab);
  await lab.exec('h1', 'gnt-instance add-tags menu café', { check: false });
  const { status, results } = await runHaCheck(lab);
  assert.equal(status, 'critical');
  assert.match(results.find(({ id }) => id === 'tags')?.text ?? '', /non-ASCII.*caf/);
  await lab.exec('h1', 'pcs resource disable ganeti-master --wait', LONG);
  await lab.exec('h1', '/usr/lib/ganeti/daemon-util stop-master', LONG);
  await Promise.all(lab.hosts.map((host) => lab.exec(host, CORRECT)));
  await lab.exec('h1', 'pcs resource enable ganeti-master --wait', LONG);
  const master = await masterOf(lab);
  await lab.exec(master, 'gnt-cluster redist-conf && gnt-instance remove-tags menu cafe', LONG);
  await waitUntilReady(lab);
  return { isLabSpent: true };
});
