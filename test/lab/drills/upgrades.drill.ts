// An administrator upgrades from the last release, restarts services, upgrades other packages and removes
// ganeti-ha. No real guest may notice, and what the release has stored must still protect the guests.

import assert from 'node:assert/strict';
import { copyFileSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import {
  DRBD_STATE_FILE,
  LAST_APPLIED_SETUP_FILE,
  MAINTD_PID_FILE,
  SETUP_YAML_FILE,
} from '../../../src/env/paths.ts';
import type { FailureReport } from '../../../src/report/rules/report.ts';
import { listNodesRunning } from '../configure.ts';
import {
  addGuests,
  assertNothingLost,
  formatVerdict,
  type GuestClient,
  listenToGuests,
  qemuStates,
} from '../guests/guests.ts';
import { addInstances, listInstances, masterOf } from '../instances.ts';
import type { Lab } from '../lab.ts';
import { builtPackage, downloadedPackage } from '../layer/build.ts';
import { clusterAddress } from '../network.ts';
import { listMirrors, waitForAheadRecords } from '../storage/records.ts';
import { cutMirrors } from '../storage/storage.ts';
import { OLD_COPY_PATTERN, waitUntilWritesAlone } from './drbd-drills.ts';
import { bootAndReadmit, bootAndWait, WAIT_UNTIL_IDLE, waitUntilHealthy } from './drill-lab.ts';
import { assertNeverAway, placeGuests, waitForStatus } from './guest-drills.ts';
import { checkHistory, type ExpectedOutcome, markNow, readEventLogsSince } from './invariants.ts';
import { assertTwoCopies } from './mirror-copies.ts';
import { packNewer } from './newer-package.ts';
import { openCluster } from './open-lab.ts';
import { closeAfterTests } from './own-lab.ts';
import { prepareReleasedPackage, RELEASED_VERSION } from './released-package.ts';
import { ALREADY_SET_UP_PATTERN, runHaCheck, waitForCheckStatus } from './setup-assertions.ts';
import { createSteps, waitUntilSucceeds } from './steps.ts';

const DEBIANS = ['ganeti', 'corosync', 'pacemaker'];

/** `stay` is the default of the release, which stores no tag for it. The other values get tags. */
const SETTINGS = [
  'nodes.on-shutdown=stay',
  'nodes.on-return=offline',
  'nodes.cooldown=900',
  'repairs.mirror-wait=7200',
];

const STAY_TAG = 'ocf:node-offline:on-shutdown:stay';

const ADD_RECEIVER = `cd /etc/ganeti-ha/notify.d
printf '#!/bin/sh\\necho $GANETI_HA_EVENT >>/lab/events\\n' >note && chmod 755 note`;

/** The time within which each agent has run a monitor. */
const MONITOR_ROUND_MS = 21_000;

let lab: Lab;

/** Hears the guests from their first start to the end of the drill. */
let witness: GuestClient | undefined;

/** What the release has stored, as the release itself shows it. */
let stored: { readonly failures: readonly { readonly id: string }[]; readonly settings: readonly string[] };

before(async () => {
  const folder = mkdtempSync(join(tmpdir(), 'upgrades-'));
  try {
    const debs = new Map([
      ['current', builtPackage() ?? assert.fail('no package')],
      ['newer', packNewer(folder)],
    ]);
    for (const name of DEBIANS) debs.set(name, await downloadedPackage(name));

    const deb = await prepareReleasedPackage();
    lab = await openCluster({ hosts: 4, snippet: 'setup', realGuests: true, blockStorage: true, deb });
    for (const host of lab.hosts) {
      for (const [name, file] of debs) copyFileSync(file, join(lab.paths.shared, host, `${name}.deb`));
    }
  } finally {
    rmSync(folder, { recursive: true });
  }

  witness = listenToGuests(lab);
});

after(() => witness?.close());
closeAfterTests(() => lab);

async function run(host: string, script: string): Promise<string> {
  const env = { DEBIAN_FRONTEND: 'noninteractive' };
  return (await lab.exec(host, script, { env, timeoutMs: 180_000 })).stdout;
}

const runOnAll = (script: string) => Promise.all(lab.hosts.map((host) => run(host, script)));

const onMaster = async (script: string) => await run(await masterOf(lab), script);

const orderedStep = createSteps();

/** No write may be lost. Unless `act` returns that, nothing may be fenced or marked offline, or fail. */
function step(title: string, act: (client: GuestClient) => Promise<ExpectedOutcome | undefined>): void {
  orderedStep(title, async (t) => {
    const client = listenToGuests(lab);
    const mark = markNow(lab);
    try {
      const expected = await act(client);
      assertNothingLost(witness?.verdict() ?? assert.fail('no lab'));
      checkHistory(lab, mark, expected);
    } finally {
      for (const line of formatVerdict(client.verdict()).split('\n')) t.diagnostic(line);
      client.close();
    }
  });
}

/** Like `step`, and each guest must go on writing on the same node. */
function unnoticedStep(title: string, act: () => Promise<ExpectedOutcome | undefined>): void {
  step(title, async (client) => {
    const guests = [...(await listInstances(lab)).values()].filter(({ admin }) => admin === 'up');
    const expected = await act();

    for (const { name, host } of guests) {
      await client.waitUntilHeard(name, { on: host, timeoutMs: 10_000 });
      assertNeverAway(client, name);
    }
    return expected;
  });
}

async function settle(): Promise<void> {
  await waitUntilHealthy(lab);
  await onMaster(WAIT_UNTIL_IDLE);
}

async function installOn(host: string, ...names: readonly string[]): Promise<void> {
  const debs = names.map((name) => `/lab/${name}.deb`).join(' ');
  assert.match(await run(host, `apt-get -qy install --reinstall ${debs}`), /^Setting up/m);
  await settle();
}

/** One node after the other, and the master last. */
async function install(...names: readonly string[]): Promise<void> {
  const master = await masterOf(lab);
  for (const host of [...lab.hosts.filter((other) => other !== master), master]) {
    await installOn(host, ...names);
  }
}

/** Runs `upgrade`, and waits until the master has another maintenance daemon. */
async function replaceDaemon(upgrade: () => Promise<void>): Promise<void> {
  const master = await masterOf(lab);
  const old = await run(master, `cat ${MAINTD_PID_FILE}`);
  await upgrade();

  const isReplaced = async () => (await run(master, `cat ${MAINTD_PID_FILE}`)) !== old;
  await lab.waitFor('a new maintenance daemon', isReplaced, 60_000, 1_000);
  assert.equal(await masterOf(lab), master);
}

/** Runs setup, and returns its output. Its exit code is that of its final check, which a broken mirror fails. */
const runSetupAgain = (options = '') => onMaster(`gnt-ha setup --yes ${options} 2>&1 || true`);

const listClusterTags = async () => (await onMaster('gnt-cluster list-tags')).split('\n');

const listFailures = async (): Promise<readonly FailureReport[]> =>
  JSON.parse(await onMaster('gnt-ha report --list -o json'));

async function waitUntilFailureIsOver(host: string): Promise<void> {
  const isOver = async () =>
    (await listFailures()).some((failure) => failure.isOver && failure.nodes.join().includes(host));
  await lab.waitFor(`the end of the failure of ${host}`, isOver, 180_000, 2_000);
}

async function readStoredData(): Promise<typeof stored> {
  const failures = (await listFailures()).map(({ id, nodes, steps, result }) => ({
    id,
    nodes,
    steps,
    result,
  }));
  const settings = [await onMaster(`cat ${SETUP_YAML_FILE}`), ...(await listClusterTags())];
  return { failures, settings };
}

async function assertStoredDataAreKept(): Promise<void> {
  const { failures, settings } = await readStoredData();
  assert.deepEqual(
    failures.filter(({ id }) => stored.failures.some((old) => old.id === id)),
    stored.failures,
  );

  const lost = stored.settings.filter((setting) => !settings.includes(setting));
  assert.deepEqual(lost, [], 'the configuration file and the tags');

  await waitForStoppedInstance();
}

async function waitForStoppedInstance(): Promise<void> {
  const isStopped = async () => {
    const { instances } = JSON.parse(await onMaster('gnt-ha status --all -o json || true'));
    return instances.some(({ state }: { readonly state: string }) => state === 'stopped');
  };
  await lab.waitFor('idle among the stopped instances', isStopped, 60_000, 1_000);
}

/** Waits until the host's CIB and the master's status say that only h3 has all writes of db. */
async function waitForOutdatedCopy(host: string): Promise<void> {
  await waitForAheadRecords(lab, ['h3'], host);
  await waitForStatus(lab, /GNH435 .*\bdb\b/);
}

const INSTALL = 'apt-get -qy install --reinstall /lab/current.deb';

/** Upgrades one host from the release, and lets each agent run in the mixed cluster. */
async function upgradeFromRelease(host: string): Promise<void> {
  assert.match(await run(host, INSTALL), /^Setting up/m);
  const binary = 'usr/lib/ganeti-ha/ganeti-ha';
  await run(host, `dpkg-deb --fsys-tarfile /lab/current.deb | tar -xO ./${binary} | cmp - /${binary}`);

  await sleep(MONITOR_ROUND_MS);
  await waitUntilSucceeds(lab, 'h1', `test -s ${MAINTD_PID_FILE}`);
}

/** Checks that db stays down, although a failover is asked for, and that a failover would have lost records. */
async function assertOldCopyIsRefused(client: GuestClient): Promise<void> {
  await waitForStatus(lab, RegExp(`GNH434 .*${OLD_COPY_PATTERN}`));
  assert.match(await onMaster('gnt-ha repair db 2>&1; gnt-ha why db || true'), /--accept-old-copy/);
  assert.equal((await listInstances(lab)).get('db')?.host, 'h3');
  assert.deepEqual(await qemuStates(lab, 'db'), {});

  const { lost = 0 } = client.verdictOnCopy('h2', 'db').guests.get('db') ?? {};
  assert.ok(lost > 0, 'a failover would have lost records');
}

step(
  `${RELEASED_VERSION} stores settings, a failure, a stopped instance and an outdated copy`,
  async (client) => {
    const versions = await runOnAll(`dpkg-query --show --showformat='\${Version}' ganeti-ha`);
    assert.deepEqual(new Set(versions), new Set([RELEASED_VERSION]));

    await runOnAll(ADD_RECEIVER);
    await onMaster(`gnt-ha setup --yes ${SETTINGS.map((setting) => `--set ${setting}`).join(' ')}`);
    assert.ok(!(await listClusterTags()).includes(STAY_TAG));

    await addGuests(lab, [{ name: 'shop', host: 'h4' }]);
    await addInstances(lab, [{ name: 'idle', template: 'drbd', host: 'h1', secondary: 'h2', up: false }]);
    await addGuests(lab, [{ name: 'db', host: 'h3', secondary: 'h2' }]);
    await Promise.all([client.waitUntilHeard('shop'), waitForStoppedInstance()]);
    await waitUntilSucceeds(lab, 'h1', 'test $(cibadmin --query | grep -c \'value="guarded"\') = 4');

    await cutMirrors(lab, 'h3');
    await waitUntilWritesAlone({ lab, client, primary: 'h3' });
    await waitForOutdatedCopy('h1');

    // h4 is off during the next steps, with the handler and the guard of the release.
    await lab.kill('h4');
    await waitUntilFailureIsOver('h4');

    stored = await readStoredData();
    return { fenced: ['h4'], offlined: ['h4'] };
  },
);

unnoticedStep('the package leaves the release working on an armed node, and prints the steps', async () => {
  assert.match(await run('h2', `! ${INSTALL} 2>&1`), /was not upgraded.*--mode observe.*--mode armed/s);
  assert.match(await run('h2', 'dpkg --audit; gnt-ha --version'), RegExp(`^ganeti-ha ${RELEASED_VERSION}\n`));
});

unnoticedStep('the cluster is disarmed and paused, and the first upgraded node ends that pause', async () => {
  assert.match(await runSetupAgain('--mode observe'), /^Done/m);
  await onMaster('gnt-ha pause --for 1h --reason upgrade');

  await upgradeFromRelease('h2');
  assert.match(await run('h2', 'gnt-ha resume --yes'), /pause .*upgrade/);
  await waitForOutdatedCopy('h2');
});

step('the primary node dies between two steps, and nothing is lost', async (client) => {
  await replaceDaemon(() => upgradeFromRelease('h1'));
  await client.waitUntilHeard('db');
  await lab.kill('h3');

  // Two of four nodes have no quorum, so the node that was off returns with the old version.
  await lab.boot('h4');

  // The BMC of a crashed host still says "on", so the administrator switches it off first.
  await run('h1', '/usr/local/sbin/lab-bmc off h3');
  await waitUntilSucceeds(lab, 'h1', 'gnt-ha recover --ignore-limit h3 && gnt-ha recover --dry-run h3');

  // Pacemaker stopped the master role with the quorum, and starts it again only now.
  const hasRole = async () => listNodesRunning(await lab.crmMon('h1'), 'ganeti-master').includes('h1');
  await lab.waitFor('the master role on h1', hasRole, 90_000);
  assert.match(await run('h1', '! gnt-ha recover --yes h3 2>&1'), /db\S* needs your decision/);
  await assertOldCopyIsRefused(client);
  return { offlined: ['h3'], fenced: ['h3'], confirmed: ['h3'], offlineNow: ['h4'] };
});

step('neither readmit nor setup accepts a node with the old version', async (client) => {
  await bootAndWait(lab, 'h3');
  assert.match(await onMaster('! gnt-ha readmit h3 2>&1'), /version of ganeti-ha on h3\S* is older/);

  await upgradeFromRelease('h3');
  await onMaster('gnt-ha readmit h3 && gnt-instance startup db');
  await client.waitUntilHeard('db', { on: 'h3' });
  await cutMirrors(lab, 'h3');
  await waitForOutdatedCopy('h1');

  assert.match(await runSetupAgain('--mode armed'), /version of ganeti-ha on h4\S* is older or unknown/);
  assert.match(await onMaster('! gnt-ha readmit h4 2>&1'), /version of ganeti-ha on h4\S* is older/);

  await upgradeFromRelease('h4');
  await onMaster('gnt-ha readmit h4');
  return { offlineNow: ['h3', 'h4'] };
});

unnoticedStep(
  'setup arms the cluster, and only the outdated copy is left of the old DRBD records',
  async () => {
    const { results } = await runHaCheck(lab);
    const tags = results.find(({ id }) => id === 'tags');
    assert.equal(tags?.status, 'warning', tags?.text);
    assert.match(tags.text, /configuration file/);
    assert.match(tags.text, /nodes\.on-shutdown/);

    assert.match(await runSetupAgain('--mode armed'), /^Done/m);
    assert.ok((await listClusterTags()).includes(STAY_TAG));
    await waitForCheckStatus(lab, 'tags', 'ok');
    await waitForCheckStatus(lab, 'versions', 'ok');
    assert.match(await runSetupAgain(), ALREADY_SET_UP_PATTERN);

    await assertStoredDataAreKept();
    await waitForOutdatedCopy('h1');
    assert.doesNotMatch(await onMaster('cibadmin --query'), /ganeti-ha-drbd-(guard|stopped|copy|exempt)/);
    assert.doesNotMatch((await runOnAll(`cat ${DRBD_STATE_FILE} || true`)).join(), /duty|sealed/);

    await onMaster('gnt-instance activate-disks idle');
    await lab.waitFor(
      'idle in the list',
      async () => (await listMirrors(lab)).includes('current h1 h2'),
      90_000,
    );
    await onMaster('gnt-instance deactivate-disks idle');
  },
);

unnoticedStep('the stored data now have a format, and the status server has its own user', async () => {
  assert.match(await onMaster('crm_attribute --name ganeti-ha-format --query --quiet'), /^\d+\n$/);
  for (const text of await runOnAll(`cat ${LAST_APPLIED_SETUP_FILE}`)) {
    assert.ok(Number.isInteger(JSON.parse(text).format), text);
  }

  assert.equal(await onMaster('ps -o user:20= $(pgrep -f "ganeti-ha-htt[p] ")'), 'ganeti-ha-http\n');
  await onMaster(`curl --noproxy '*' -sSm 10 http://${clusterAddress}:1816/metrics | grep ^ganeti_ha`);
});

step(
  'the copy that became outdated before the upgrade is refused when its primary node dies',
  async (client) => {
    const mark = markNow(lab);
    await run('h1', ': >/lab/events');
    await client.waitUntilHeard('db');
    await lab.kill('h3');
    await waitUntilFailureIsOver('h3');
    await waitUntilSucceeds(lab, 'h1', 'test -s /lab/events');

    await assertOldCopyIsRefused(client);
    assert.match(await onMaster('! gnt-instance failover --force db 2>&1'), RegExp(OLD_COPY_PATTERN));

    // Without `on-return: offline`, h3 would be switched on for db within about 20 seconds.
    await sleep(MONITOR_ROUND_MS);
    const powerOns = readEventLogsSince(lab, mark).filter(({ event }) => event === 'power-on-requested');
    assert.deepEqual(powerOns, []);

    await bootAndReadmit(lab, 'h3');
    await client.waitUntilHeard('db', { on: 'h3' });
    return { fenced: ['h3'], offlined: ['h3'] };
  },
);

// With `stay`, the later steps could not show that a restart of a service is mistaken for a shutdown.
step('the mirror recovers, and the cluster returns to the default for a shutdown', async (client) => {
  await placeGuests(lab, { shop: 'master', db: ['third', 'second'] });
  await assertTwoCopies({ lab, client }, 'db');

  await onMaster(`sed -i /on-shutdown:/d ${SETUP_YAML_FILE}`);
  assert.match(await runSetupAgain(), /^Done/m);
  assert.ok(!(await listClusterTags()).includes(STAY_TAG));
  await settle();
});

for (const service of ['ganeti', 'pacemaker', 'corosync']) {
  unnoticedStep(`systemctl restart ${service} on the master leaves a working master`, async () => {
    await onMaster(`systemctl restart ${service}`);
    await settle();
  });
}

unnoticedStep(
  'a newer ganeti-ha is installed on one node after the other, and its daemon takes over',
  async () => {
    await replaceDaemon(() => install('newer'));
    await runOnAll('systemctl is-active ganeti-shutdown');
  },
);

unnoticedStep('Ganeti, Corosync and Pacemaker are installed again on one node after the other', async () => {
  await onMaster('gnt-ha pause');
  await install(...DEBIANS);
  await onMaster('gnt-ha resume --yes');
});

unnoticedStep('the cluster is stopped on all nodes at once, as documented', async () => {
  const master = await masterOf(lab);
  // The end of the last pause has made Pacemaker think, and the command refuses meanwhile.
  await settle();
  await run(master, 'gnt-ha pause --maintenance-mode');
  await runOnAll('systemctl stop pacemaker');
  await runOnAll('systemctl stop corosync');
  await runOnAll('systemctl start corosync pacemaker');
  const isWhole = async () => (await lab.membersOnline()).length === lab.hosts.length;
  await lab.waitFor('all nodes online', isWhole, 90_000, 1_000);
  await run(master, 'gnt-ha resume --yes');
  await settle();
  assert.equal(await masterOf(lab), master);
});

unnoticedStep(
  'the package refuses its removal while it is used, and leaves no unit after a purge',
  async () => {
    const master = await masterOf(lab);
    assert.match(await run(master, '! apt-get -qy remove ganeti-ha 2>&1'), /Pacemaker still uses it/);
    await run(master, 'systemctl is-active ganeti-shutdown && gnt-ha setup --undo --yes');
    await runOnAll('apt-get -qy remove ganeti-ha && apt-get -qy purge ganeti-ha');
    const left = `systemctl list-units --all --plain --no-legend 'ganeti-*'; systemctl cat corosync ganeti | grep ganeti-ha
    pgrep -af '[/]usr/lib/ganeti-ha'; ls -d /etc/ganeti-h? /{run,var/lib}/ganeti-h? 2>/dev/null; true`;
    assert.deepEqual(await runOnAll(left), ['', '', '', '']);
    await run(master, 'gnt-cluster redist-conf');
    return { isUndone: true };
  },
);
