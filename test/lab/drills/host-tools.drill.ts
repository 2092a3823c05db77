// Routine changes of a host and its BMC: a new host name, a library update, a restored file, a new password.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { SETUP_YAML_FILE } from '../../../src/env/paths.ts';
import { listNodesRunning, removePacemakerCluster, waitForResources } from '../configure.ts';
import { addRedfish, addWatchdogs, REDFISH_PACKAGE, redfishAddress } from '../fencing/hardware.ts';
import { type Lab, NotYet } from '../lab.ts';
import { downloadedPackage } from '../layer/build.ts';
import { openOwnLab } from './open-lab.ts';
import { testInLab } from './own-lab.ts';
import { ALREADY_SET_UP_PATTERN } from './setup-assertions.ts';

/** Returns all that the line prints, whatever its exit code. */
async function run(lab: Lab, line: string, host = 'h1'): Promise<string> {
  const { stdout } = await lab.exec(host, `exec 2>&1; ${line}`, { check: false, timeoutMs: 400_000 });
  return stdout;
}

async function waitForOutput(lab: Lab, host: string, line: string, wanted: RegExp): Promise<void> {
  const isThere = async () => {
    const output = await run(lab, line, host);
    return wanted.test(output) || new NotYet(output);
  };
  await lab.waitFor(`${wanted} from ${line}`, isThere, 180_000, 3_000);
}

/** Forms a cluster with Redfish and watchdogs, in which only h2 has its full name. */
async function setUp(lab: Lab): Promise<void> {
  await removePacemakerCluster(lab);
  await addWatchdogs(lab);
  await addRedfish(lab, { h1: 'u:old', h2: 'u:old', h3: 'u:old' });
  await lab.exec('h2', 'hostname h2.lab.test');

  const bmcs = lab.hosts.map((host) => `${host}=${redfishAddress(host)}`).join();
  const options = '--set fencing.devices.0.options.ssl_insecure=1 --set fencing.watchdog=true';
  const line = `gnt-ha setup --yes --fence redfish --bmc ${bmcs} --user u --password-file /root/bmc ${options}`;
  assert.match(await run(lab, `echo old >/root/bmc; ${line}`), /^Done/m);
}

async function changeHostNames(lab: Lab): Promise<void> {
  const namesBefore = await run(lab, 'crm_node --list | sort');
  await lab.exec('h1', 'hostname h1.lab.test');
  await lab.exec('h2', 'hostname h2');
  assert.match(await run(lab, 'gnt-ha setup --dry-run'), ALREADY_SET_UP_PATTERN);

  // The daemons read the host name when they start, as after a reboot.
  await run(lab, 'systemctl stop pacemaker corosync; systemctl start pacemaker', 'h2');
  const sbdLog = 'journalctl _SYSTEMD_INVOCATION_ID=$(systemctl show --value -p InvocationID sbd)';
  await waitForOutput(lab, 'h2', sbdLog, /Servant pcmk is healthy/);
  await waitForResources(lab);

  assert.match(await run(lab, 'gnt-ha setup --yes --set repairs.mirror-wait=1200'), /^Done/m);
  assert.equal(await run(lab, 'crm_node --list | sort'), namesBefore);
}

async function updateLibrary(lab: Lab): Promise<void> {
  // The layer with our package hides the folder /etc/needrestart of the layer below it.
  const input = readFileSync(await downloadedPackage('needrestart'), 'base64');
  const unpack =
    'base64 -d >/root/n.deb && dpkg-deb -x /root/n.deb /root/n && cp -a /root/n/etc/needrestart /etc';
  await lab.exec('h1', unpack, { input });

  const processes = 'pidof corosync pacemakerd sbd';
  const before = await run(lab, processes);
  const replace =
    'for f in $(readlink -f /usr/lib/*/libqb.so.100); do cp $f $f.new; mv $f.new $f; done; sleep 8';

  const output = await run(lab, `${replace}; needrestart -r a -l`);
  assert.match(output, /being deferred.*corosync\.service.*pacemaker\.service/s);
  assert.equal(await run(lab, processes), before);
}

async function lockAccount(lab: Lab): Promise<void> {
  await lab.exec('h1', 'cd /root; touch redfish-h3.failures; echo u:new >redfish-h3; echo new >bmc-h3');

  // The check stands for a monitoring system, which must not keep the account locked either.
  const hasLockExpired = async () => {
    await run(lab, 'gnt-ha check');
    const failures = (await run(lab, 'cat /root/redfish-h3.failures')).trim().split('\n');
    const quietSeconds = Date.now() / 1_000 - Number.parseFloat(failures.at(-1) ?? '');
    return (failures.length >= 5 && quietSeconds > 300) || new NotYet(failures.join('\n'));
  };
  await lab.waitFor('the end of the lockout', hasLockExpired, 1_200_000, 30_000);
  console.log(`Failed logins:\n${await run(lab, 'cat /root/redfish-h3.failures')}`);
  assert.match(await run(lab, 'gnt-ha status'), /GNH379/);

  const line = 'gnt-ha setup --yes --set fencing.devices.0.node-password-files.h3=/root/bmc-h3';
  assert.match(await run(lab, line), /^Done/m);
  const isStarted = async () => listNodesRunning(await lab.crmMon(), 'fence-h3').length === 1;
  await lab.waitFor('the start of fence-h3', isStarted, 120_000, 2_000);
}

async function restoreFile(lab: Lab): Promise<void> {
  const fencing = 'crm_attribute --quiet --name stonith-enabled';
  await lab.exec('h1', `cp ${SETUP_YAML_FILE} /root/managed.yaml; ${fencing} --update false`);
  assert.match(await run(lab, 'gnt-ha setup --yes'), /Fencing was switched off.*Nothing was changed/s);

  assert.match(await run(lab, 'gnt-ha setup --yes --mode observe'), /^Done/m);
  const output = await run(lab, `cp /root/managed.yaml ${SETUP_YAML_FILE}; gnt-ha setup --yes`);
  assert.match(output, /stays in observe mode/);
  assert.equal(await run(lab, `${fencing}; pidof sbd`), 'false\n');
  assert.match(await run(lab, 'gnt-ha setup --dry-run'), ALREADY_SET_UP_PATTERN);
  assert.match(await run(lab, 'gnt-ha setup --dry-run --mode armed'), /ARM the cluster.*enable sbd/s);

  assert.match(await run(lab, 'gnt-ha setup --yes --undo'), /^Done/m);
  assert.match(await run(lab, 'gnt-ha setup --yes'), /was undone.*Nothing was changed/s);
}

const STEPS = [
  ['nodes keep their names in Pacemaker and sbd when their host names change', changeHostNames],
  ['needrestart restarts no cluster service', updateLibrary],
  ['the lock of a BMC account expires, and setup accepts the new password', lockAccount],
  ['a restored configuration file does not arm the cluster again', restoreFile],
] as const;

testInLab(
  'routine changes of the hosts do not disturb the cluster',
  () => openOwnLab(3, { packages: ['needrestart', REDFISH_PACKAGE] }),
  async (lab, t) => {
    await setUp(lab);
    for (const [title, step] of STEPS) await t.test(title, () => step(lab));
    assert.deepEqual(await lab.hostsOn(), lab.hosts);
  },
);
