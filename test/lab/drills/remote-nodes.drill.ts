// Three members with Pacemaker Remote nodes, from `gnt-ha setup` to `--undo`.

import assert from 'node:assert/strict';
import { copyFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import * as v from 'valibot';
import { FENCING_DELAY_PER_ATTEMPT_MS } from '../../../src/pacemaker/fencing-delays.ts';
import { STATUS_SHAPE } from '../../src/cli/json-shapes.ts';
import { listNodesRunning, removePacemakerCluster, setupCommand } from '../configure.ts';
import { addInstances, masterOf, removeInstances } from '../instances.ts';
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

const LIST_KEYS = 'ls /etc/pacemaker/authkey /etc/corosync/authkey 2>/dev/null; true';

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
  const remote = lab.hosts.filter((host) => REMOTE.includes(host));
  for (const host of remote) {
    await run(lab, 'h1', `gnt-node modify -C no ${host}`);
    copyFileSync(deb, join(lab.paths.shared, host, 'remote.deb'));
  }
  await Promise.all(remote.map((host) => run(lab, host, 'apt-get -qy install /lab/remote.deb')));
  await addInstances(lab, [{ name: 'web1', template: 'sharedfile', host: remote.at(-1) ?? '' }]);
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

async function removeAndUndo(lab: Lab): Promise<void> {
  const master = await masterOf(lab);
  assert.match(await run(lab, master, 'gnt-node remove h6 2>&1'), /it still has keys and passwords/);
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
    assert.equal(await run(lab, host, LIST_KEYS), '');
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
      removeAndUndo,
    ]) {
      const beganMs = Date.now();
      await step(lab);
      t.diagnostic(`${step.name}: ${Math.round((Date.now() - beganMs) / 1000)} s`);
    }
  },
);

/** Waits until h4 is connected, and runs its agent. A standby or maintenance mode of its stop must have ended. */
async function waitUntilInService(lab: Lab): Promise<void> {
  const isBack = async (): Promise<true | NotYet> => {
    const xml = await lab.crmMon('h1');
    const [node = ''] = /<node name="h4"[^>]*>/.exec(xml) ?? [];
    const isUsable = /online="true" standby="false".* maintenance="false".* unclean="false"/.test(node);
    return (isUsable && listNodesRunning(xml, 'ganeti-node').includes('h4')) || new NotYet(node);
  };
  await lab.waitFor('ganeti-node on h4', isBack, 240_000, 1_000);
}

async function waitForHold(lab: Lab, reason: string): Promise<void> {
  const isHeld = (): Promise<string> =>
    run(lab, 'h1', `cibadmin --query --scope crm_config | grep "ganeti-ha-hold-h4.*held ${reason}"`);
  await lab.waitFor('the delay of the fencing', isHeld, 60_000, 1_000);
}

async function cutUntilLost(lab: Lab): Promise<void> {
  await lab.cut('h4');
  const isLost = async (): Promise<boolean> =>
    /<node name="h4"[^>]* online="false"/.test(await lab.crmMon('h1'));
  await lab.waitFor('the loss of the connection to h4', isLost, 90_000, 1_000);
}

/** What may happen to the healthy remote node h4. */
const EVENTS: Readonly<Record<string, (lab: Lab) => Promise<unknown>>> = {
  'a restart of its daemon, as in an upgrade': (lab) => run(lab, 'h4', 'systemctl restart pacemaker_remote'),

  'a crash of its daemon': async (lab) => {
    await run(lab, 'h4', 'kill -KILL $(pidof pacemaker-remoted)');
    await waitForHold(lab, 'answers');
  },

  'a lost network during a pause': async (lab) => {
    await run(lab, 'h1', 'gnt-ha pause --for 1h');
    await cutUntilLost(lab);
    await lab.heal('h4');
    await waitUntilInService(lab);
    await run(lab, 'h1', 'gnt-ha resume --yes');

    // An outage that follows at once would count as the same one, whose `nodes.return-wait` is used up.
    await sleep(FENCING_DELAY_PER_ATTEMPT_MS);
  },

  'a lost network in observe mode, just before the cluster is armed again': async (lab) => {
    await run(lab, 'h1', 'gnt-ha setup --mode observe --yes; true');
    await cutUntilLost(lab);
    await lab.heal('h4');
    await run(lab, 'h1', 'gnt-ha setup --mode armed --yes; true');
    assert.equal(await run(lab, 'h1', 'crm_attribute --query --quiet --name stonith-enabled'), 'true\n');
  },

  "a restart of its daemon in Pacemaker's maintenance mode": async (lab) => {
    await run(lab, 'h1', `gnt-ha pause --maintenance-mode && ${WAIT_UNTIL_IDLE}`);
    await run(lab, 'h4', 'systemctl restart pacemaker_remote');
    await run(lab, 'h1', 'gnt-ha resume --yes');
  },

  'a shutdown, after the key was replaced': async (lab) => {
    await run(lab, 'h1', `${NEW_KEY}; gnt-ha setup --yes; true`);
    assert.equal(await run(lab, 'h4', KEY_HASH), await run(lab, 'h1', KEY_HASH));
    await lab.shutdown('h4');

    // A real server boots for longer than Pacemaker tries to connect.
    await waitForHold(lab, 'boot');
    await lab.boot('h4');
  },
};

const KEY_HASH = 'sha256sum /etc/pacemaker/authkey';

async function removeRunningNode(lab: Lab): Promise<void> {
  await removeInstances(lab, ['web1']);
  assert.doesNotMatch(await run(lab, 'h1', 'gnt-node remove h4 2>&1'), /still has keys/);

  const leftovers = `${LIST_KEYS}; pidof pacemaker-remoted; ls /etc/ganeti-ha/setup.yaml 2>/dev/null; true`;
  const isClean = async (): Promise<true | NotYet> => {
    const found = await run(lab, 'h4', leftovers);
    const isKnown = /<node name="h4"|fence-h4/.test(await lab.crmMon('h1'));
    return (found === '' && !isKnown) || new NotYet(`${found} known to Pacemaker: ${isKnown}`);
  };
  await lab.waitFor('h4 without its key', isClean, 120_000, 1_000);
}

testInLab(
  'a healthy remote node keeps its power, and a removed one keeps no key',
  () => openOwnLab(4, { watcher: true }),
  async (lab, t) => {
    await prepare(lab);
    await run(lab, 'h1', `${setupCommand(lab.hosts)} --set corosync.members=3 --yes`);
    const mark = markNow(lab);

    for (const [title, cause] of Object.entries(EVENTS)) {
      await t.test(`it is in service again after ${title}`, async () => {
        await cause(lab);
        await waitUntilInService(lab);
        await run(lab, 'h1', WAIT_UNTIL_IDLE);
        assert.deepEqual(fencingsSince(lab, mark), []);
      });
      assert.deepEqual(await lab.hostsOn(), lab.hosts);
    }

    await t.test('it deletes its key when it is removed', () => removeRunningNode(lab));
    assert.deepEqual(fencingsSince(lab, mark), []);
  },
);
