// The examples about the configuration file, as the pages have them: the firewall, Ansible, passwords and Redfish.

import assert from 'node:assert/strict';
import { LAST_APPLIED_SETUP_FILE, SETUP_YAML_FILE } from '../../../src/env/paths.ts';
import { readText } from '../../docs/project.ts';
import { filesOf } from '../../runner/files.ts';
import { listNodesRunning, removePacemakerCluster } from '../configure.ts';
import {
  addBmcInterfaces,
  addPowerStrips,
  addRedfish,
  REDFISH_PACKAGE,
  redfishAddress,
} from '../fencing/hardware.ts';
import type { Lab } from '../lab.ts';
import { bmcAddress, bmcLogin, bmcPort, fullName } from '../network.ts';
import { documentedSnippet, type SnippetName } from '../snippet.ts';
import { readTimeline, waitForOffline } from '../timeline.ts';
import { bootAndReadmit } from './drill-lab.ts';
import { openOwnLab } from './open-lab.ts';
import { testInLab } from './own-lab.ts';
import { ALREADY_SET_UP_PATTERN, FAILOVER_TAG, waitUntilReady } from './setup-assertions.ts';
import { changeNodes } from './without-pcs.ts';

const ipmiAddress = (host: string): string => `${bmcAddress}:${bmcPort(host)}`;

/** The example, with the names, addresses and user of the lab. */
function example(name: SnippetName, addressOf = ipmiAddress): string {
  return (documentedSnippet(name) ?? assert.fail(`no example ${name}`))
    .replaceAll(/node(\d)/g, 'h$1')
    .replaceAll(/10\.0\.9\.(\d)/g, (_, number) => addressOf(`h${number}`))
    .replace(/(?<=user:? )admin/, bmcLogin.user)
    .trimEnd();
}

/** Returns all that the line prints. */
async function run(lab: Lab, line: string, wantedCode = 0, host = 'h1'): Promise<string> {
  const { code, stdout } = await lab.exec(host, `exec 2>&1; ${line}`, { check: false, timeoutMs: 400_000 });
  assert.equal(code, wantedCode, `${line}\n${stdout}`);
  return stdout;
}

async function write(lab: Lab, path: string, input: string, host = 'h1'): Promise<void> {
  await lab.exec(host, ['tee', path], { input: `${input}\n` });
}

const CONFIGURATION = 'cibadmin --query --scope configuration';

async function runPlay(lab: Lab): Promise<void> {
  for (const host of lab.hosts) await lab.exec(host, 'nft -f -', { input: `${example('firewall')}\n` });
  await write(lab, '/root/setup.yaml', example('setup-file'));
  await write(lab, '/root/play.yaml', example('ansible'));
  await write(lab, '/root/inventory', ['[ganeti]', ...lab.hosts.map(fullName)].join('\n'));
  const variables = 'LC_ALL=C.UTF-8 ANSIBLE_HOST_KEY_CHECKING=False ANSIBLE_PIPELINING=True';
  const play = `${variables} ansible-playbook -i /root/inventory -e bmc_password=${bmcLogin.password} /root/play.yaml`;
  const countChanges = async () =>
    (await run(lab, `set -o pipefail; : | ${play} 2>&1 | cat`)).match(/changed=\d+/g);
  assert.deepEqual(await countChanges(), ['changed=4', 'changed=2', 'changed=2']);
  assert.deepEqual(await countChanges(), ['changed=0', 'changed=0', 'changed=0']);
  assert.equal(listNodesRunning(await lab.crmMon(), 'ganeti-node').length, 3);
}

async function makeMistakes(lab: Lab): Promise<void> {
  const before = await run(lab, CONFIGURATION);
  for (const [right, wrong, message] of [
    ['user:', 'usr:', /setup.yaml, line 4: .*usr: unknown key \(did you mean .*user/],
    [ipmiAddress('h3'), ipmiAddress('h2'), /setup.yaml, line 9: .* h2 and h3 have the same fence device/],
  ] as const) {
    await write(lab, SETUP_YAML_FILE, example('setup-file').replace(right, wrong));
    assert.match(await run(lab, 'gnt-ha setup --yes', 1), message);
    await run(lab, `cmp ${SETUP_YAML_FILE} -  <<END\n${example('setup-file')}\nEND`, 0, 'h2');
  }
  await write(lab, SETUP_YAML_FILE, example('setup-file'));
  assert.equal(await run(lab, CONFIGURATION), before);
}

function askBmc(lab: Lab, host: string, password: string, words: string): Promise<string> {
  const login = `-H ${bmcAddress} -p ${bmcPort(host)} -U ${bmcLogin.user} -P ${password}`;
  return run(lab, `ipmitool -I lanplus -C 3 ${login} ${words}`);
}

async function changePassword(lab: Lab): Promise<void> {
  await write(lab, '/root/bmc', 'new-secret');
  assert.match(
    await run(lab, `${example('new-password')} --yes`, 1),
    /does not answer.*Nothing was changed/s,
  );
  for (const host of lab.hosts) await askBmc(lab, host, bmcLogin.password, 'user set password 2 new-secret');
  // The restart only saves the wait for the next monitor.
  const setRole = 'crm_resource -r fence-h2 --meta -p target-role -v';
  await run(lab, `${setRole} Stopped; crm_resource --wait; ${setRole} Started; crm_resource --wait`);
  assert.deepEqual(listNodesRunning(await lab.crmMon(), 'fence-h2'), [], 'Pacemaker has given the device up');
  await run(lab, `${example('new-password')} --yes`);
  for (const host of lab.hosts) {
    assert.equal(listNodesRunning(await lab.crmMon(), `fence-${host}`).length, 1, host);
  }
  await run(lab, `${CONFIGURATION} | cat - ${SETUP_YAML_FILE} | grep new-secret`, 1);
}

async function giveOwnLogin(lab: Lab): Promise<void> {
  await askBmc(lab, 'h2', 'new-secret', 'user set password 2 own-secret');
  await askBmc(lab, 'h2', 'own-secret', 'user set name 2 root');
  await write(lab, '/root/bmc-h2', 'own-secret');
  assert.match(await run(lab, `${example('own-login')} --yes`), /Trying 1 fence device /);
}

async function addAndEnd(lab: Lab): Promise<void> {
  await run(lab, `gnt-ha setup --yes ${await addPowerStrips(lab)} --autorepair reinstall`);
  assert.match(await run(lab, CONFIGURATION), /fence2-h3-2/);
  assert.match(await run(lab, 'gnt-ha setup --dry-run'), ALREADY_SET_UP_PATTERN);
  await run(lab, 'gnt-ha setup --yes --set fencing.devices.1= --autorepair failover');
  assert.doesNotMatch(await run(lab, CONFIGURATION), /fence2-/);
  assert.equal(await run(lab, 'gnt-cluster list-tags | grep autorepair'), `${FAILOVER_TAG}\n`);
}

async function loseFile(lab: Lab): Promise<void> {
  const before = await run(lab, CONFIGURATION);
  const file = await run(lab, `cat ${SETUP_YAML_FILE}; rm ${SETUP_YAML_FILE} ${LAST_APPLIED_SETUP_FILE}`);
  assert.match(await run(lab, 'gnt-ha setup --yes'), /take the settings of h2/);
  assert.equal(await run(lab, CONFIGURATION), before);
  assert.equal(await run(lab, `cat ${SETUP_YAML_FILE}`), file);
  assert.match(await run(lab, 'gnt-ha setup --dry-run'), ALREADY_SET_UP_PATTERN);
}

async function useRedfish(lab: Lab): Promise<void> {
  await run(lab, 'nft insert rule inet node input tcp dport 8441-8443 accept');
  await addRedfish(lab, { h1: 'u:new-secret', h2: 'u:new-secret', h3: 'u:own-secret' });
  const logins =
    '--set fencing.devices.0.node-users= --set fencing.devices.0.node-password-files.h2= --set fencing.devices.0.node-password-files.h3=/root/bmc-h2';
  const line = `${example('redfish', redfishAddress)} ${logins} --yes`;
  assert.match(await run(lab, line, 1), /line \d+: \S+ fence_redfish does not know the option cipher/);
  await run(lab, `${line} --set fencing.devices.0.options.cipher=`);
  assert.doesNotMatch(await run(lab, CONFIGURATION), /ipmi|lanplus|cipher/);
  const cutSeconds = Date.now() / 1_000;
  await lab.cut('h3');
  await waitForOffline(lab, 'h3', cutSeconds, 120_000);
  assert.deepEqual(await lab.hostsOn(), ['h1', 'h2']);
}

async function missSetup(lab: Lab): Promise<void> {
  await run(lab, 'echo u:last-secret | tee /root/redfish-h1 >/root/redfish-h2; echo last-secret >/root/bmc');
  // With a member offline the check at the end is CRITICAL.
  assert.match(await run(lab, 'gnt-ha setup --yes --notify=', 1), /Offline nodes were not updated: h3/);
  const file = await run(lab, `cat ${SETUP_YAML_FILE}`);
  await bootAndReadmit(lab, 'h3');
  await run(lab, 'gnt-cluster master-failover || true', 0, 'h3');
  const isMoved = async () => listNodesRunning(await lab.crmMon(), 'ganeti-master').join() === 'h3';
  await lab.waitFor('the master role on h3', isMoved, 120_000, 1_000);
  // Ansible has put the first password there.
  assert.match(await run(lab, 'gnt-ha setup --yes', 1, 'h3'), /\/root\/bmc differs from the secret in use/);
  assert.match(await run(lab, 'rm /root/bmc; gnt-ha setup --yes', 0, 'h3'), /take the settings of h1/);
  assert.equal(
    await run(lab, `cat ${SETUP_YAML_FILE} /etc/ganeti-ha/bmc-password`, 0, 'h3'),
    `${file}last-secret\n`,
  );
}

async function undoAndRepeat(lab: Lab): Promise<void> {
  await run(lab, 'gnt-ha setup --undo --yes', 0, 'h3');
  await run(lab, 'gnt-ha setup --yes --mode armed', 0, 'h3');
  assert.equal((await run(lab, CONFIGURATION)).match(/type="fence_redfish"/g)?.length, 3);
}

const STEPS = [
  ['behind the firewall the play sets the cluster up, and its second run changes nothing', runPlay],
  ['a mistake in the file names its line, and changes nothing', makeMistakes],
  ['a new password alone is used, and the stopped device starts again', changePassword],
  ['one BMC gets a user and a password of its own', giveOwnLogin],
  ['second devices come and go, and autorepair replaces its tag', addAndEnd],
  ['a master that has lost the file gets it back', loseFile],
  ['fence_redfish takes over, and fences a node that is cut off', useRedfish],
  ['a master that has missed a setup does not undo it', missSetup],
  ['after an undo --mode armed makes the cluster again from the file', undoAndRepeat],
] as const;

testInLab(
  'the examples about the configuration file work as they are written',
  () => openOwnLab(3, { packages: ['ansible-core', REDFISH_PACKAGE] }),
  async (lab, t) => {
    await removePacemakerCluster(lab);
    for (const [title, step] of STEPS) await t.test(title, () => step(lab));
    const switched = readTimeline(lab).filter(({ event }) => event === 'bmc-done');
    assert.deepEqual([...new Set(switched.map(({ host }) => host))], ['h3']);
  },
);

async function observeAndAdopt(lab: Lab): Promise<void> {
  await run(lab, 'gnt-node remove h3 && gnt-cluster add-tags ocf:node-offline:cooldown:900');
  const output = await run(lab, 'gnt-ha setup --mode observe --set agents.non-candidate=stopped --yes');
  assert.match(output, /adopted from the cluster's tags: nodes.cooldown$/m);
  assert.match(await run(lab, `cat ${SETUP_YAML_FILE}`, 0, 'h2'), /^nodes:\n {2}cooldown: 900$/m);
  assert.equal(await run(lab, 'crm_resource -r ganeti-master -g non_candidate'), 'stopped\n');
}

async function armWithoutAddresses(lab: Lab): Promise<void> {
  await write(lab, '/root/bmc', bmcLogin.password);
  const arm = `gnt-ha setup --fence ipmilan --user ${bmcLogin.user} --password-file /root/bmc`;
  assert.match(await run(lab, `${arm} --dry-run`), /h2.lab.test +10.0.9.2\n.*ARM the cluster/s);
  assert.match(await run(lab, `${arm} --yes`, 1), /not confirmed.* --bmc 10.0.9.0\/24/);
  await run(lab, 'test ! -e /run/lab-bmc-logins');
  const onTerminal = `while echo y; do sleep 2; done | script --quiet --return --command '${arm}' /dev/null`;
  assert.match(await run(lab, onTerminal), /Are they correct\?.*Trying 2 fence devices/s);
  await run(lab, 'test -e /run/lab-bmc-logins');
  assert.match(await run(lab, 'gnt-ha setup --dry-run'), ALREADY_SET_UP_PATTERN);
}

async function addNodeBesideDrift(lab: Lab): Promise<void> {
  await run(lab, 'gnt-cluster add-tags ocf:repair:keep-exports');
  await lab.exec('h3', 'cat >>/root/.ssh/authorized_keys', {
    input: await run(lab, 'cat /root/.ssh/id_rsa.pub'),
  });
  await changeNodes(lab, 'h1', 'gnt-node add --no-ssh-key-check h3.lab.test');
  assert.equal(await run(lab, 'crm_resource -r fence-h3 -g ip'), '10.0.9.3\n');
  for (const command of ['gnt-ha check || true', 'gnt-ha setup --dry-run']) {
    assert.match(await run(lab, command), /repairs.keep-exports is true instead of false/);
  }
  await run(lab, 'gnt-ha setup --yes');
  assert.equal(await run(lab, 'gnt-cluster list-tags | grep ^ocf:'), 'ocf:node-offline:cooldown:900\n');
}

testInLab(
  'setup proposes the BMC addresses, so that arming and adding a node are one command each',
  () => openOwnLab(3),
  async (lab) => {
    await removePacemakerCluster(lab);
    await addBmcInterfaces(lab);
    await observeAndAdopt(lab);
    await armWithoutAddresses(lab);
    await addNodeBesideDrift(lab);
    await waitUntilReady(lab);
    const cutSeconds = Date.now() / 1_000;
    await lab.cut('h3');
    await waitForOffline(lab, 'h3', cutSeconds, 120_000);
    assert.deepEqual(await lab.hostsOn(), ['h1', 'h2']);
  },
);

/** The examples for Corosync and fencing need hardware or a restart, and run in other drills. */
function listSettingExamples(): readonly string[] {
  return filesOf('docs/how-to/*.md')
    .flatMap((page) => readText(page).match(/(?<=`|gnt-ha setup )--set (?!corosync|fencing)[^`\n]+/g) ?? [])
    .map((options) => `gnt-ha setup ${options.replace('PROVIDER', 'san')}`);
}

const TAGS_OF_EXAMPLES = [
  FAILOVER_TAG,
  'ocf:balance:on',
  'ocf:check:accept:bmc-only',
  'ocf:check:accept:dns',
  'ocf:check:accept:no-notifications',
  'ocf:node-offline:on-return:readmit',
  'ocf:node-offline:on-shutdown:stay',
  'ocf:node-offline:shutdown-timeout:900',
  'ocf:node-offline:use-poweroff',
  'ocf:repair:storage:san:shared',
  'ocf:web:allow:192.0.2.0/24',
  'ocf:web:allow:192.0.2.20',
  'ocf:web:port:0',
];

testInLab(
  'each setting that the guides change with --set reaches the other nodes',
  () => openOwnLab(3),
  async (lab) => {
    await removePacemakerCluster(lab);
    await write(lab, '/root/bmc', bmcLogin.password);
    await write(lab, SETUP_YAML_FILE, example('setup-file'));
    await run(lab, 'gnt-ha setup --yes --notify= --set repairs.policy=');
    await run(lab, 'gnt-cluster modify --node-parameters oob_program=/usr/lib/ganeti-ha/ganeti-shun');
    for (const line of listSettingExamples()) await run(lab, `${line} --yes`);
    const tags = await run(lab, 'cat /var/lib/ganeti/ssconf_cluster_tags', 0, 'h2');
    assert.deepEqual(tags.trim().split('\n').sort(), TAGS_OF_EXAMPLES);
    assert.match(await run(lab, 'gnt-ha setup --dry-run'), ALREADY_SET_UP_PATTERN);
  },
);
