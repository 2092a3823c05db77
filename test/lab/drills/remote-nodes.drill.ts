// Three members and three Pacemaker Remote nodes, from `gnt-ha setup` to `--undo`.

import assert from 'node:assert/strict';
import { copyFileSync } from 'node:fs';
import { join } from 'node:path';
import * as v from 'valibot';
import { STATUS_SHAPE } from '../../src/cli/json-shapes.ts';
import { listNodesRunning, removePacemakerCluster, setupCommand } from '../configure.ts';
import { addInstances, masterOf } from '../instances.ts';
import { type Lab, NotYet } from '../lab.ts';
import { downloadedPackage } from '../layer/build.ts';
import { fullName, hostNames } from '../network.ts';
import { failoverTimes } from '../timeline.ts';
import { WAIT_UNTIL_IDLE } from './drill-lab.ts';
import { fencingsSince, markNow } from './invariants.ts';
import { openOwnLab } from './open-lab.ts';
import { testInLab } from './own-lab.ts';
import { runHaCheck, waitUntilMoved, waitUntilReady } from './setup-assertions.ts';

const REMOTE = ['h4', 'h5', 'h6'];

/** Debian's package gives each real host a key of its own. */
const NEW_KEY = 'head -c 4096 /dev/urandom >/etc/pacemaker/authkey';

const H4_ON_H1 = '<rsc_location id="h4-on-h1" rsc="h4" node="h1" score="100"/>';

const SETUP = `${setupCommand(hostNames(6))} --set corosync.members=3`;

async function run(lab: Lab, host: string, script: string): Promise<string> {
  return (await lab.exec(host, script, { timeoutMs: 300_000 })).stdout;
}

async function status(lab: Lab): Promise<v.InferOutput<typeof STATUS_SHAPE>> {
  const { stdout } = await lab.exec('h1', 'gnt-ha status -o json', { check: false });
  return v.parse(STATUS_SHAPE, JSON.parse(stdout));
}

async function stateOf(lab: Lab, host: string): Promise<string | undefined> {
  return (await status(lab)).nodes.find(({ node }) => node === fullName(host))?.state;
}

async function waitForState(lab: Lab, host: string, wanted: string): Promise<void> {
  const isThere = async (): Promise<true | NotYet> => {
    const state = await stateOf(lab, host);
    return state === wanted || new NotYet(String(state));
  };
  await lab.waitFor(`${host} ${wanted}`, isThere, 180_000, 1_000);
}

/** The node must have been fenced first. */
async function waitForOffline(
  lab: Lab,
  host: string,
  sinceSeconds: number,
  timeoutMs: number,
): Promise<void> {
  const markedAt = (): number | undefined => failoverTimes(lab, host, sinceSeconds).marked;
  const marked = await lab.waitFor(`${host} marked offline`, markedAt, timeoutMs);
  assert.ok((failoverTimes(lab, host, sinceSeconds).fenced ?? marked) < marked);
}

async function prepare(lab: Lab): Promise<void> {
  const deb = await downloadedPackage('pacemaker-remote');
  await removePacemakerCluster(lab);
  await Promise.all(lab.hosts.map((host) => run(lab, host, NEW_KEY)));
  await run(lab, 'h1', 'gnt-cluster modify --candidate-pool-size 3');
  for (const host of REMOTE) {
    await run(lab, 'h1', `gnt-node modify -C no ${host}`);
    copyFileSync(deb, join(lab.paths.shared, host, 'remote.deb'));
  }
  await Promise.all(REMOTE.map((host) => run(lab, host, 'apt-get -qy install /lab/remote.deb')));
  await addInstances(lab, [{ name: 'web1', template: 'sharedfile', host: 'h6' }]);
}

async function setUp(lab: Lab): Promise<void> {
  // Debian has started the daemon at its installation, with the key of that host.
  const daemon = await run(lab, 'h6', 'pidof pacemaker-remoted');
  assert.match(await run(lab, 'h1', `${SETUP} --dry-run`), /<primitive id="h6" .* type="remote"/);
  assert.equal(await run(lab, 'h6', 'pidof pacemaker-remoted'), daemon, 'a dry run restarts nothing');
  assert.match(await run(lab, 'h1', `${SETUP} --yes`), /^Done/m);
  assert.match(await run(lab, 'h1', `${setupCommand(lab.hosts)} --yes`), /Nothing was changed/);
  await waitUntilReady(lab);
  const { health, isActing, mayFail, nodes, successors } = await status(lab);
  assert.deepEqual(
    [health, isActing, mayFail, successors?.able],
    ['ok', false, 1, ['h2', 'h3'].map(fullName)],
  );
  const remote = nodes.filter(({ pacemaker }) => pacemaker === 'online remote').map(({ node }) => node);
  assert.deepEqual(remote, REMOTE.map(fullName));
  assert.match(await findingOf(lab, 'clone-notify'), /"ok".*no failover waits/);
  const files = await run(lab, 'h4', 'ls /run/ganeti-ha');
  assert.doesNotMatch(files, /observations/, 'the agent knows that it runs on a remote node');
}

async function findingOf(lab: Lab, question: string): Promise<string> {
  return JSON.stringify((await runHaCheck(lab)).results.find(({ id }) => id === question));
}

async function makeCandidate(lab: Lab): Promise<void> {
  await run(lab, 'h1', 'gnt-node modify --master-capable=yes h5 && gnt-node modify -C yes h5');
  assert.match(await findingOf(lab, 'successor'), /"warning".*remote nodes are master candidates.*h5/);
  await run(lab, 'h1', 'gnt-node modify --master-capable=no --auto-promote h5');
}

/** Pacemaker 2.1.5 fences a connected node when its daemon stops, as it does in each reboot. */
async function maintain(lab: Lab): Promise<void> {
  assert.match(await run(lab, 'h1', 'gnt-ha maintenance h4'), /You may switch it off/);
  await run(lab, 'h4', 'systemctl stop pacemaker_remote');
  assert.match(await findingOf(lab, 'failover'), /"warning".*Pacemaker does not run on h4/);
  assert.match(await run(lab, 'h1', 'gnt-ha readmit --dry-run h4'), /waiting: pacemaker_remote/);
  await run(lab, 'h4', 'systemctl start pacemaker_remote');
  assert.match(await run(lab, 'h1', 'gnt-ha readmit h4'), /in service again/);
  await waitUntilReady(lab);
  assert.deepEqual(await lab.hostsOn(), lab.hosts);
}

async function killRemoteNode(lab: Lab): Promise<void> {
  const killed = Date.now() / 1000;
  await lab.kill('h6');
  await waitForOffline(lab, 'h6', killed, 120_000);
  await waitUntilMoved(lab, 'web1', 'h6', killed);
  assert.equal(await stateOf(lab, 'h6'), 'fenced');
}

async function bringBack(lab: Lab): Promise<void> {
  await lab.boot('h6');
  await run(lab, 'h6', 'systemctl is-system-running --wait; systemctl is-active pacemaker_remote');
  await run(lab, 'h1', 'crm_resource --cleanup --resource h6');
  await waitForState(lab, 'h6', 'member');
  await run(lab, 'h1', `${WAIT_UNTIL_IDLE}; gnt-ha readmit h6`);
}

/** Neither the old fencing nor the lost connection proves anything. */
async function cutWithoutFencing(lab: Lab): Promise<void> {
  await lab.setBmcState({ fail: true });
  await lab.cut('h6');
  await waitForState(lab, 'h6', 'lost');
  const hasReported = async (): Promise<boolean> =>
    /blocked.*h6|h6.*blocked/.test(await run(lab, 'h1', 'gnt-ha report --log | tail -n 2'));
  await lab.waitFor('a pass of the master', hasReported, 60_000, 1_000);
  assert.equal(await run(lab, 'h1', 'gnt-node list --no-headers -o offline h6'), 'N\n');
  const mended = Date.now() / 1000;
  await lab.setBmcState({ fail: false });
  // Pacemaker may merge the request with an attempt of its own, which the BMC has refused already.
  await lab.waitFor('a fencing of h6', () => run(lab, 'h1', 'gnt-ha fence --yes h6'), 60_000);
  await waitForOffline(lab, 'h6', mended, 90_000);
}

/** The worst moment: the master holds the connection to h4, and a member is trying to connect to the dead h6. */
async function killMaster(lab: Lab): Promise<void> {
  await run(lab, 'h1', `cibadmin --create -o constraints --xml-text '${H4_ON_H1}' && crm_resource --wait`);
  assert.match(await run(lab, 'h1', 'crm_resource --locate --resource h4'), /running on: h1/);
  await run(lab, 'h1', `${WAIT_UNTIL_IDLE}; crm_resource --cleanup --resource h6`);
  const isTrying = async (): Promise<boolean> =>
    /<resource id="h6" [^>]*"Starting"/.test(await lab.crmMon('h1'));
  await lab.waitFor('an attempt to connect to h6', isTrying, 30_000);
  assert.equal(await stateOf(lab, 'h6'), 'fenced');
  const killed = Date.now() / 1000;
  await lab.kill('h1');
  await waitForOffline(lab, 'h1', killed, 100_000);
  assert.match(await masterOf(lab), /^h[23]$/);
  await run(lab, 'h2', 'crm_resource --wait');
  await run(lab, 'h2', `cibadmin --delete --xml-text '${H4_ON_H1}'`);
  assert.deepEqual(await lab.hostsOn(), ['h2', 'h3', 'h4', 'h5'], 'no living node was fenced');
}

/** The standby of the shutdown must not outlast the boot. For Pacemaker 2.1.5 see `maintain`. */
async function reboot(lab: Lab): Promise<void> {
  if ((await run(lab, 'h2', 'crm_mon --version')).includes(' 2.1.5')) return;
  const mark = markNow(lab);
  await lab.shutdown('h5');
  await lab.boot('h5');
  const isBack = async (): Promise<true | NotYet> => {
    const nodes = listNodesRunning(await lab.crmMon('h2'), 'ganeti-node');
    return nodes.includes('h5') || new NotYet(`ganeti-node on ${nodes.join(' ')}`);
  };
  await lab.waitFor('ganeti-node on h5 again', isBack, 240_000, 1_000);
  assert.deepEqual(fencingsSince(lab, mark), []);
}

async function removeAndUndo(lab: Lab): Promise<void> {
  const master = await masterOf(lab);
  await run(lab, master, 'gnt-node remove h6');
  const refusal = 'grep "h1.lab.test is offline" /var/log/ganeti-ha/setup.log';
  await lab.waitFor('the refusal of the hook', () => lab.exec(master, refusal), 60_000);
  const plan = await run(lab, master, 'gnt-ha setup --dry-run');
  assert.match(plan, /crm_node --force --remove h6/);
  assert.doesNotMatch(plan, /--allow-create/, 'nothing is configured again');
  // With a member offline the check at the end is CRITICAL.
  await run(lab, master, 'gnt-ha setup --yes; [ $? = 1 ]');
  assert.doesNotMatch(await lab.crmMon(master), /<node name="h6"|fence-h6/);
  assert.match(await run(lab, master, 'gnt-ha setup --undo --yes'), /^Done/m);
  for (const host of ['h2', 'h3', 'h4', 'h5']) {
    assert.equal(await run(lab, host, 'pidof corosync pacemakerd pacemaker-remoted || true'), '');
  }
  assert.match(
    await run(lab, master, 'gnt-node list --no-headers -o master_capable,tags h4 h5'),
    /^Y\s+Y\s+$/,
  );
}

testInLab(
  'remote nodes are set up, fenced and treated like members, and never become master',
  () => openOwnLab(6, { watcher: true }),
  async (lab, t) => {
    for (const step of [
      prepare,
      setUp,
      makeCandidate,
      maintain,
      killRemoteNode,
      bringBack,
      cutWithoutFencing,
      killMaster,
      reboot,
      removeAndUndo,
    ]) {
      const beganMs = Date.now();
      await step(lab);
      t.diagnostic(`${step.name}: ${Math.round((Date.now() - beganMs) / 1000)} s`);
    }
  },
);
