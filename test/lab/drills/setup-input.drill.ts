// What setup does with a damaged file, with the first arming, and with the secret options of a fence device.

import assert from 'node:assert/strict';
import { CIB_SECRETS_DIR, SETTINGS_DIR, SETUP_YAML_FILE } from '../../../src/env/paths.ts';
import { COROSYNC_CONF_FILE } from '../../../src/pacemaker/corosync-conf.ts';
import { removePacemakerCluster } from '../configure.ts';
import { APC_PACKAGE, addApcStrip, addTokenAgent } from '../fencing/hardware.ts';
import type { Lab } from '../lab.ts';
import { waitForOffline } from '../timeline.ts';
import { openOwnLab } from './open-lab.ts';
import { testInLab } from './own-lab.ts';
import { ALREADY_SET_UP_PATTERN, FAILOVER_TAG } from './setup-assertions.ts';

/** Returns all that the line prints. */
async function run(lab: Lab, line: string, wantedCode = 0, host = 'h1'): Promise<string> {
  const { code, stdout } = await lab.exec(host, `exec 2>&1; ${line}`, { check: false, timeoutMs: 400_000 });
  assert.equal(code, wantedCode, `${line}\n${stdout}`);
  return stdout;
}

const CONFIGURATION = 'cibadmin --query --scope configuration';

const TAGS = 'cat /var/lib/ganeti/ssconf_cluster_tags';

/** Gives the fence agent a new token, and writes it into the options-file as Windows would. */
async function changeToken(lab: Lab, input: string): Promise<void> {
  await lab.exec('h1', 'cat >/lab-pool/token', { input });
  await lab.exec('h1', 'cat >/root/options', { input: `\ufeff# The strip\r\ntoken=${input}\r\n` });
}

async function armAfterObserving(lab: Lab): Promise<void> {
  await run(lab, 'gnt-ha setup --yes --mode observe');
  assert.doesNotMatch(await run(lab, TAGS), /autorepair/);

  await changeToken(lab, 'first-token');
  const arm = 'gnt-ha setup --yes --fence token --set fencing.devices.0.options-file=/root/options';
  assert.match(await run(lab, arm), /^ {2}- write "repairs.policy: failover"/m);
  assert.match(await run(lab, `cat ${SETUP_YAML_FILE}`, 0, 'h2'), /^repairs:\n {2}policy: failover$/m);
  assert.ok((await run(lab, TAGS)).includes(FAILOVER_TAG));
  assert.match(await run(lab, 'gnt-ha setup --dry-run'), ALREADY_SET_UP_PATTERN);
}

const BROKEN_CONFS = [
  ['s/version: 2/&\\n  token: 5000 # slow switch/', /"corosync -t" says: line 4: .*totem.token/],
  ['s/version: 2/&\\n  token = 5000/', /"corosync -t" says: line 4: /],
  ['0,/^}/{/^}/d}', /"corosync -t" says: .*Missing closing brace/],
  ['s/nodeid: 3/nodeid: 2/', /"corosync -t" says: .*[Nn]odeid/],
  ['/provider:/d', /would have no quorum/],
] as const;

async function breakCorosyncConf(lab: Lab): Promise<void> {
  const readOthers = () =>
    Promise.all(['h2', 'h3'].map((host) => run(lab, `cat ${COROSYNC_CONF_FILE}`, 0, host)));
  const before = await readOthers();
  await run(lab, `cp ${COROSYNC_CONF_FILE} /root/good.conf`);

  for (const [edit, reason] of BROKEN_CONFS) {
    await run(lab, `sed '${edit}' /root/good.conf >${COROSYNC_CONF_FILE}`);
    assert.match(await run(lab, 'gnt-ha setup --yes', 1), reason);
  }
  assert.deepEqual(await readOthers(), before);

  await run(lab, `sed '1i# Ticket 7' /root/good.conf >${COROSYNC_CONF_FILE}; gnt-ha setup --yes`);
  assert.deepEqual(
    await readOthers(),
    before.map((conf) => `# Ticket 7\n${conf}`),
  );
}

async function emptySetupFile(lab: Lab): Promise<void> {
  const readState = () => run(lab, `${CONFIGURATION}; ${TAGS}; cat ${SETUP_YAML_FILE}`, 0, 'h2');
  const before = await readState();

  await run(lab, `cp ${SETUP_YAML_FILE} /root/good.yaml; : >${SETUP_YAML_FILE}`);
  assert.match(await run(lab, 'gnt-ha setup --yes', 1), /has no settings.*Nothing was changed/s);
  assert.equal(await readState(), before);
  await run(lab, `cp /root/good.yaml ${SETUP_YAML_FILE}`);
}

async function tryApcStrip(lab: Lab): Promise<void> {
  const line = `gnt-ha setup --dry-run ${await addApcStrip(lab)}`;
  assert.match(await run(lab, line), /Trying 3 fence devices.*All answer/s);
  assert.match(await run(lab, line.replaceAll(':2222', ':2223'), 1), /by telnet, add: --set \S+\.ssh=0/);
}

async function hideOldSecret(lab: Lab): Promise<void> {
  await run(lab, 'crm_resource -r fence-h2 -p token -v first-token');
  assert.match(await run(lab, 'gnt-ha setup --yes'), /still have the value of token\. Change that secret/);
  assert.doesNotMatch(await run(lab, CONFIGURATION), /first-token/);
}

/** As long as setup allows, and with the characters that a shell or XML would change. */
const LAST_TOKEN = `last-token'<&$x\\=`.padEnd(254, 'x');

async function fenceWithNewSecret(lab: Lab): Promise<void> {
  const askEachFencer = () =>
    Promise.all(lab.hosts.map((host) => run(lab, 'stonith_admin --query fence-h3', 0, host)));
  await askEachFencer();
  await changeToken(lab, LAST_TOKEN);
  assert.match(await run(lab, 'gnt-ha setup --yes'), /Trying 3 fence devices/);
  await askEachFencer();

  const cutSeconds = Date.now() / 1_000;
  await lab.cut('h3');
  await waitForOffline(lab, 'h3', cutSeconds, 120_000);
  assert.deepEqual(await lab.hostsOn(), ['h1', 'h2']);

  const places = '/var/log /var/lib/pacemaker /var/lib/ganeti-ha /run/ganeti-ha';
  const search = `{ cibadmin --query; journalctl; bzcat /var/lib/pacemaker/pengine/*.bz2; } 2>&1 | grep -a last-token; grep -rl last-token ${places} | sort`;
  for (const host of ['h1', 'h2']) {
    const stored = lab.hosts.map((node) => `${CIB_SECRETS_DIR}/fence-${node}/token\n`).join('');
    assert.equal(await run(lab, search, 0, host), stored);
  }
}

/** With h3 dead, h2 has to stay in Pacemaker, because h1 would lose its quorum. */
async function removeMemberThatCannotLeave(lab: Lab): Promise<void> {
  await run(lab, 'gnt-node remove --reason=ha-force h2');

  const search = `grep -rq last-token ${SETTINGS_DIR} ${CIB_SECRETS_DIR}`;
  await run(lab, `timeout 30 sh -c 'while ${search}; do sleep 1; done'`, 0, 'h2');
  await run(lab, 'pidof pacemakerd', 0, 'h2');
  await run(lab, search, 0, 'h1');
  assert.deepEqual(await lab.hostsOn(), ['h1', 'h2']);
}

const STEPS = [
  ['the first arming sets the repair policy, also after observe mode', armAfterObserving],
  ['a broken corosync.conf is refused and reaches no node', breakCorosyncConf],
  ['an empty setup.yaml changes nothing', emptySetupFile],
  ['fence_apc logs in by ssh', tryApcStrip],
  ["a secret that an earlier version has put into Pacemaker's configuration is taken out", hideOldSecret],
  ['a changed secret option fences a node, and is neither in the CIB nor in a log', fenceWithNewSecret],
  ['a removed member that cannot leave Pacemaker deletes the secret option', removeMemberThatCannotLeave],
] as const;

testInLab(
  'setup refuses damaged files, and has safe defaults',
  () => openOwnLab(3, { packages: [APC_PACKAGE] }),
  async (lab, t) => {
    await removePacemakerCluster(lab);
    await addTokenAgent(lab);
    for (const [title, step] of STEPS) await t.test(title, () => step(lab));
  },
);
