// Hosts lose their BMC together with their power or their network. A watchdog, a power strip or a quorum device decides.

import assert from 'node:assert/strict';
import {
  listNodesRunning,
  removePacemakerCluster,
  runSetup,
  setupCommand,
  waitForResources,
} from '../configure.ts';
import {
  addPowerStrips,
  addWatchdogs,
  makeQuorumHost,
  pullPlug,
  runSetupWithOptions,
} from '../fencing/hardware.ts';
import { addInstances } from '../instances.ts';
import type { Lab } from '../lab.ts';
import { readTimeline } from '../timeline.ts';
import { bootAndReadmit, drillsOn } from './drill-lab.ts';
import {
  assertNeverAway,
  guestDrillsOn,
  waitForStatus,
  waitUntilSettled,
  withGuests,
} from './guest-drills.ts';
import { checkHistory, markNow } from './invariants.ts';
import { openOwnLab } from './open-lab.ts';
import { testInLab } from './own-lab.ts';
import {
  ALREADY_SET_UP_PATTERN,
  killAsPredicted,
  runHaCheck,
  waitForCheckStatus,
  waitUntilMoved,
  waitUntilReady,
} from './setup-assertions.ts';

const { drill } = guestDrillsOn({ hasSlowMigrations: false });

const SETTINGS = 'cibadmin --query --scope configuration; cat /etc/default/sbd; pidof corosync';

drill(
  'a master that is cut off with its BMC resets itself before its guest starts elsewhere',
  { shop: 'master' },
  async ({ lab, client, master }) => {
    await addWatchdog(lab, master);
    assertNeverAway(client, 'shop');
    await lab.setBmcState({ dead: [master] });
    await lab.cut(master);
    await lab.waitFor(`the reset of ${master}`, async () => !(await lab.hostsOn()).includes(master), 60_000);
    await waitUntilSettled(lab, client, ['shop']);
    return { fenced: [master], offlined: [master], offlineNow: [master] };
  },
);

/** A colleague sets a pause while setup waits for its confirmation on a terminal. */
const PAUSE_DURING_QUESTION = `{
  timeout 120 sh -c 'until grep -qs "Apply these changes" /run/terminal; do sleep 1; done'
  gnt-ha pause >&2
  while echo y; do sleep 2; done
} | script --quiet --flush --command 'gnt-ha setup --set fencing.watchdog=true' /run/terminal`;

/** The same after the confirmation. Setup is stopped meanwhile, between saving its file and adding the watchdog. */
const PAUSE_DURING_STEPS = `gnt-ha setup --yes --set fencing.watchdog=true 2>&1 &
  while kill -0 $! && ! grep -qs 'watchdog: true' /etc/ganeti-ha/setup.yaml; do sleep 0.05; done
  kill -STOP $!; gnt-ha pause 2>&1; kill -CONT $!; wait`;

/** `gnt-ha check` warns of a BMC alone, and setup adds the watchdog while the guests go on. */
async function addWatchdog(lab: Lab, master: string): Promise<void> {
  const powerLine = async () => (await runHaCheck(lab)).results.find(({ id }) => id === 'fencing-power');
  assert.equal((await powerLine())?.status, 'warning');
  assert.match(
    await runSetupWithOptions(lab, '--set fencing.watchdog=true'),
    /has no watchdog device .*Nothing was changed/s,
  );
  await addWatchdogs(lab);
  const before = await lab.exec(master, SETTINGS);
  assert.match(
    await runSetupWithOptions(lab, '--set fencing.watchdog=true --dry-run'),
    /without quorum resets itself, with all its guests/,
  );
  assert.equal((await lab.exec(master, SETTINGS)).stdout, before.stdout);
  const late = await lab.exec(master, PAUSE_DURING_QUESTION, { check: false, timeoutMs: 180_000 });
  assert.match(late.stdout, /Apply these changes.*in spite of the pause .*Nothing was changed/s);
  assert.match(
    await runSetupWithOptions(lab, '--set fencing.watchdog=true'),
    /in spite of the pause .*Nothing was changed/s,
  );
  await lab.exec(master, 'gnt-ha resume');
  const added = await lab.exec(master, PAUSE_DURING_STEPS, { timeoutMs: 600_000 });
  assert.match(
    added.stdout,
    /^The watchdog now resets nodes in spite of the pause.*Running gnt-ha check.*^Done/ms,
  );
  await lab.exec(master, 'gnt-ha resume');
  await waitForResources(lab);
  assert.match((await lab.exec(master, '! gnt-ha pause 2>&1')).stdout, /^Not paused: .* has a watchdog/);
  assert.match(await runSetupWithOptions(lab, ''), ALREADY_SET_UP_PATTERN);
  await waitUntilReady(lab);
  assert.equal((await powerLine())?.text, 'no node depends on its own BMC alone');
  assert.equal(await lab.ganetiMaster(), master);
}

const { drill: layoutDrill } = drillsOn({ hosts: 3, snippet: 'setup', hasScenarios: false });

layoutDrill(
  'two power strips fence a node whose BMC is dead, and the watchdog is the third level',
  async ({ lab }) => {
    const ask = async (script: string): Promise<string> => (await lab.exec('h1', script)).stdout;
    await Promise.all([
      addWatchdogs(lab),
      addInstances(lab, [{ name: 'web', template: 'sharedfile', host: 'h2' }]),
    ]);
    assert.match(await runSetup(lab, '--set fencing.watchdog=true', await addPowerStrips(lab)), /^Done/m);
    assert.match(await runSetup(lab), ALREADY_SET_UP_PATTERN);
    assert.doesNotMatch(await ask('cibadmin --query'), /strip-secret/);
    await waitUntilReady(lab);
    await lab.setBmcState({ dead: ['h2'] });
    await failWithWeb(lab, () => lab.cut('h2'));
    const wasSwitched = readTimeline(lab).some(({ host, event }) => host === 'h2' && event === 'bmc-done');
    assert.ok(wasSwitched, 'the strips must have cut the power, and not the watchdog');
    await ask('rm /lab-pool/plug-h2.1 /lab-pool/plug-h2.2');
    await bootAndReadmit(lab, 'h2');
    await lab.exec('h2', 'systemctl is-active sbd');
    await ask(': >/lab-pool/strips-dead');
    await lab.exec('h1', 'gnt-instance failover -f -n h2 web', { timeoutMs: 90_000 });
    await failWithWeb(lab, () => pullPlug(lab, 'h2'));
    await ask('rm /lab-pool/strips-dead; crm_resource --cleanup');
    await removeThirdNode(lab);
    return { fenced: ['h2'], offlined: ['h2'], isLabSpent: true };
  },
);

/** Lets h2 fail, and waits until web runs on another host. */
async function failWithWeb(lab: Lab, fail: () => Promise<unknown>): Promise<void> {
  const sinceSeconds = Date.now() / 1_000;
  await fail();
  await waitUntilMoved(lab, 'web', 'h2', sinceSeconds);
  assert.deepEqual(await lab.hostsOn(), ['h1', 'h3']);
  await lab.setBmcState({ dead: [] });
}

/** Of three nodes with a watchdog none leaves by a hook, but `setup --set fencing.watchdog=false` removes its levels. */
async function removeThirdNode(lab: Lab): Promise<void> {
  const { stdout, stderr } = await lab.exec('h1', 'gnt-node remove h2', { timeoutMs: 120_000 });
  assert.match(stdout + stderr, /Pacemaker still has it/);
  assert.match(await runSetupWithOptions(lab, ''), /two nodes need a quorum device/);
  assert.match(await runSetupWithOptions(lab, '--set fencing.watchdog=false'), /^Done/m);
  const { stdout: configuration } = await lab.exec('h1', 'cibadmin --query --scope configuration');
  assert.doesNotMatch(configuration, /h2|watchdog-timeout|devices="watchdog"/);
  assert.match(configuration, /devices="ganeti-wait-2,fence2-h3-1,fence2-h3-2"/);
  await lab.exec('h1', '! pidof sbd');
}

testInLab(
  'a watchdog alone fences a dead node, but marks no node offline that was stopped',
  () => openOwnLab(3),
  async (lab) => {
    await Promise.all([removePacemakerCluster(lab), addWatchdogs(lab)]);
    await addInstances(lab, [{ name: 'web', template: 'sharedfile', host: 'h2' }]);
    assert.match(
      await runSetupWithOptions(lab, '--set fencing.watchdog=true --autorepair failover'),
      /^Done/m,
    );
    await waitUntilReady(lab);
    await killAsPredicted(lab, ['h2']);
    await bootAndReadmit(lab, 'h2');
    const mark = markNow(lab);
    await lab.exec('h2', 'systemctl stop pacemaker corosync', { timeoutMs: 90_000 });
    await lab.cut('h2');
    await lab.exec('h1', 'stonith_admin --fence h2', { timeoutMs: 180_000 });
    await waitForStatus(lab, /GNH309/);
    assert.match((await lab.exec('h1', 'gnt-ha why --verbose h2 || true')).stdout, /waited for a watchdog/);
    checkHistory(lab, mark);
  },
);

async function addQuorumDevice(lab: Lab): Promise<void> {
  assert.match(
    await runSetupWithOptions(lab, '--set fencing.watchdog=true'),
    /two nodes need a quorum device/,
  );
  assert.match(await runSetupWithOptions(lab, '--set corosync.qdevice=h2'), /is a part of this cluster/);
  assert.match(
    await runSetupWithOptions(lab, '--set corosync.qdevice=h3.lab.test --dry-run'),
    /tls: required/,
  );
  await lab.exec('h1', 'test ! -e /etc/corosync/qdevice/net/nssdb');
  assert.match(
    await runSetupWithOptions(lab, '--set corosync.qdevice=h3.lab.test --set fencing.watchdog=true'),
    /^Done/m,
  );
  for (const options of ['--set corosync.qdevice=h3.lab.test', '']) {
    assert.match(await runSetupWithOptions(lab, options), ALREADY_SET_UP_PATTERN);
  }
  const { stdout } = await lab.exec('h3', 'corosync-qnetd-tool -l -v');
  assert.equal(stdout.match(/TLS active:\s+Yes \(client certificate verified\)/g)?.length, 2, stdout);
}

/** systemd alone must bring both back: after a stop of Corosync, and at a boot. */
async function restartSecondNode(lab: Lab): Promise<void> {
  const ask =
    'systemctl is-active sbd && corosync-qdevice-tool -s | grep "^State:.*Connected" && crm_node -q';
  const waitUntilBack = async () => {
    await lab.waitFor('sbd and the quorum device on h2', () => lab.exec('h2', ask), 60_000, 1_000);
    const hasAgent = async () => listNodesRunning(await lab.crmMon('h1'), 'ganeti-node').includes('h2');
    await lab.waitFor('ganeti-node on h2', hasAgent, 90_000, 1_000);
  };
  await lab.exec('h2', 'systemctl stop corosync && systemctl start corosync pacemaker', {
    timeoutMs: 90_000,
  });
  await waitUntilBack();
  await lab.shutdown('h2');
  await lab.boot('h2');
  await waitUntilBack();
}

testInLab(
  'of two nodes with a quorum device one survives a cut, and has the guest',
  () => openOwnLab(3, { realGuests: true }),
  async (lab, t) => {
    await removePacemakerCluster(lab);
    await makeQuorumHost(lab, 'h3');
    await addWatchdogs(lab);
    await lab.exec('h1', `${setupCommand(['h1', 'h2'])} --yes`, { timeoutMs: 400_000 });
    await withGuests(lab, t, { shop: 'master' }, async ({ client }) => {
      await addQuorumDevice(lab);
      await restartSecondNode(lab);
      await lab.exec('h3', 'systemctl stop corosync-qnetd');
      await waitForCheckStatus(lab, 'quorum', 'critical');
      await lab.exec('h3', 'systemctl start corosync-qnetd');
      await waitUntilReady(lab);
      assertNeverAway(client, 'shop');
      await lab.cut('h1');
      await client.waitUntilHeard('shop', { on: 'h2', timeoutMs: 180_000 });
      assert.deepEqual(await lab.hostsOn(), ['h2', 'h3']);
    });
  },
);
