// The master is up, but sick: its /run is full, its address vanishes, or a hook of the site is slow.

import assert from 'node:assert/strict';
import { CIB_FILE } from '../../../src/pacemaker/cib.ts';
import { addInstances, masterOf } from '../instances.ts';
import { type Lab, NotYet } from '../lab.ts';
import { clusterAddress, clusterDevice } from '../network.ts';
import { runsOn } from '../running.ts';
import { bootAndReadmit, DAEMON_UTIL, drillsOn, hasJournalLine } from './drill-lab.ts';
import { FILL_RUN, putScript } from './node-faults.ts';

const { drill } = drillsOn({ hosts: 3, hasScenarios: false });

const TIMEOUT_MS = 300_000;

drill(
  'a master with a full /run hands its role over, and the instance of a dead node runs',
  async ({ lab, t }) => {
    const { master, other, victim } = await addInstance(lab, 'web1');
    await lab.exec(master, FILL_RUN);
    await waitForStatus(lab, master, /GNH371 .*below \/run/);
    const killedMs = Date.now();
    await lab.kill(victim);
    await waitForRecovery(lab, 'web1', victim);
    t.diagnostic(`it ran after ${Math.round((Date.now() - killedMs) / 1000)} s`);
    assert.equal(await lab.ganetiMaster(), other);
    await waitForStatus(lab, other, new RegExp(`GNH371 ${master}\\S* .*below /run`));
    await lab.exec(master, ['rm', '/tmp/filling']);
    await bootAndReadmit(lab, victim);
    assert.equal(await lab.ganetiMaster(), other, 'the role has not moved back');
    return { fenced: [victim], offlined: [victim] };
  },
);

const STATE_FOLDERS = '/var/lib/ganeti /var/lib/ganeti-ha';

drill('a master with a read-only disk hands its role over, and its successor dies', async ({ lab }) => {
  const sick = await masterOf(lab);
  await lab.exec(sick, `for dir in ${STATE_FOLDERS}; do mount --bind -o ro $dir $dir || exit; done`);
  const waitForOtherMaster = (old: readonly string[]): Promise<string> => {
    const ask = async (): Promise<string | NotYet> => {
      const master = await lab.ganetiMaster();
      return master === undefined || old.includes(master) ? new NotYet(`the master is ${master}`) : master;
    };
    return lab.waitFor('another master', ask, TIMEOUT_MS, 2_000);
  };
  const successor = await waitForOtherMaster([sick]);
  await waitForStatus(lab, successor, /the role could move to/);
  await lab.kill(successor);
  const last = await waitForOtherMaster([sick, successor]);
  await lab.exec(sick, `umount --lazy ${STATE_FOLDERS}`);
  await waitForStatus(lab, last, new RegExp(`GNH376 ${successor}`));
  await bootAndReadmit(lab, successor);
  // The sick node still names itself as master. If Pacemaker tries the role there first, that start is refused.
  const refusal = { resource: 'ganeti-master', action: 'start', reason: 'GNH109' } as const;
  return { fenced: [successor], offlined: [successor], failures: [refusal], isLabSpent: true };
});

drill('a disk without inodes and a read-only disk are named', async ({ lab }) => {
  const master = await masterOf(lab);
  const faults = [
    ['nr_inodes=1', 'ENOSPC'],
    ['ro', 'EROFS'],
  ];
  const others = lab.hosts.filter((host) => host !== master);
  await Promise.all(
    others.map(async (host, index) => {
      const [option = '', error] = faults[index] ?? [];
      await lab.exec(host, ['mount', '-t', 'tmpfs', '-o', option, 'tmpfs', '/var/lib/ganeti-ha']);
      await waitForStatus(lab, master, new RegExp(`GNH371 ${host}\\S* .*below /var/lib \\(${error}`));
      await lab.exec(host, ['umount', '/var/lib/ganeti-ha']);
    }),
  );
  return undefined;
});

drill('Pacemaker stores its configuration again after a read-only disk is repaired', async ({ lab }) => {
  const master = await masterOf(lab);
  const host = lab.hosts.find((other) => other !== master) ?? '';
  const folders = '/var/lib/ganeti-ha /var/lib/pacemaker';
  await lab.exec(host, `for dir in ${folders}; do mount --bind -o ro $dir $dir || exit; done`);
  await lab.exec(master, 'crm_attribute --name written-later --update yes');
  await waitForStatus(lab, master, /GNH347 If the master fails/);
  await lab.exec(host, 'grep -q "Disabling CIB disk writes" /var/log/pacemaker/pacemaker.log');
  await lab.exec(host, `umount --lazy ${folders}`);
  const isStored = async (): Promise<true | NotYet> =>
    (await lab.exec(host, ['cat', CIB_FILE])).stdout.includes('written-later') || new NotYet('it is old');
  await lab.waitFor(`a current ${CIB_FILE}`, isStored, TIMEOUT_MS, 2_000);
  return undefined;
});

drill('a master IP that vanishes is activated again, and rapi follows it', async ({ lab, mark }) => {
  const master = await masterOf(lab);
  await lab.exec(
    master,
    `set -e
    echo 'RAPI_ARGS="-b ${clusterAddress} --require-authentication"' >>/etc/default/ganeti
    ${DAEMON_UTIL} stop ganeti-rapi
    ip addr del ${clusterAddress}/32 dev ${clusterDevice}`,
  );
  const isListening = async (): Promise<true | NotYet> => {
    const { stdout } = await lab.exec(master, ['ss', '-Hltn', 'sport', '=', ':5080']);
    return stdout.includes(clusterAddress) || new NotYet(stdout);
  };
  await lab.waitFor('rapi on the master IP', isListening, TIMEOUT_MS, 2_000);
  assert.ok(await hasJournalLine(lab, mark, master, 'GNH114'));
  return undefined;
});

drill('a slow hook after the offline job is named and awaited', async ({ lab }) => {
  const { master, victim } = await addInstance(lab, 'web2');
  const hook = '/etc/ganeti/hooks/node-modify-post.d/slow';
  await putScript(lab, master, hook, '#!/bin/sh\nsleep 3600\n');
  await lab.kill(victim);
  await waitForStatus(lab, master, new RegExp(`GNH346 .*${hook}`));
  await lab.exec(master, `rm ${hook}; pkill -xf 'sleep 3600'`);
  await waitForRecovery(lab, 'web2', victim);
  return { fenced: [victim], offlined: [victim], offlineNow: [victim] };
});

const { drill: drillAfterSetup } = drillsOn({ hosts: 3, snippet: 'setup', hasScenarios: false });

drillAfterSetup('a node with a read-only disk does not keep the cluster armed', async ({ lab }) => {
  await lab.exec('h3', 'mount --bind -o ro /var/lib/ganeti-ha /var/lib/ganeti-ha');
  const setup = await lab.exec('h1', 'gnt-ha setup --mode observe --yes', {
    check: false,
    timeoutMs: TIMEOUT_MS,
  });
  assert.match(setup.stderr, /Read-only file system/);
  assert.match(await lab.crmMon(), /stonith-enabled="false"/);
  return { isLabSpent: true };
});

/** Adds a protected instance on `victim`. Returns the three hosts. */
async function addInstance(lab: Lab, name: string) {
  const master = await masterOf(lab);
  const [other = '', victim = ''] = lab.hosts.filter((host) => host !== master);
  await lab.exec(master, ['gnt-cluster', 'add-tags', 'ganeti:watcher:autorepair:failover']);
  await addInstances(lab, [{ name, template: 'sharedfile', host: victim }]);
  return { master, other, victim };
}

async function waitForRecovery(lab: Lab, name: string, victim: string): Promise<void> {
  const ask = () => runsOn(lab, name).some((host) => host !== victim) || new NotYet('it runs nowhere else');
  await lab.waitFor(`${name} running on another host than ${victim}`, ask, TIMEOUT_MS, 1_000);
}

async function waitForStatus(lab: Lab, host: string, pattern: RegExp): Promise<void> {
  const ask = async (): Promise<true | NotYet> => {
    const { stdout } = await lab.exec(host, ['gnt-ha', 'status'], { check: false });
    return pattern.test(stdout) || new NotYet(stdout);
  };
  await lab.waitFor(`${pattern} in the status on ${host}`, ask, 120_000, 4_000);
}
