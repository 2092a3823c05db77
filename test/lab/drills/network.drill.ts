// The network of a cluster that `gnt-ha setup` has made: names that are only in DNS, and Corosync's timeouts and links.

import assert from 'node:assert/strict';
import { runSetup, setupCommand } from '../configure.ts';
import { addInstances, masterOf } from '../instances.ts';
import { type Lab, NotYet } from '../lab.ts';
import { addSecondNetwork } from '../links.ts';
import { BARE_HOSTS, listUnansweredNames, moveNamesToDns, setNameServer } from '../name-server.ts';
import { replicationAddress } from '../network.ts';
import { waitForOffline } from '../timeline.ts';
import { drillsOn } from './drill-lab.ts';
import { ALREADY_SET_UP_PATTERN, runHaCheck, waitUntilMoved } from './setup-assertions.ts';

const { drill } = drillsOn({ hosts: 3, snippet: 'setup', hasScenarios: false });

const WEBHOOK_HOST = 'chat.example.test';

async function askAboutDns(lab: Lab) {
  return (await runHaCheck(lab)).results.find(({ id }) => id === 'dns') ?? assert.fail('no line dns');
}

async function readHostsFiles(lab: Lab): Promise<readonly string[]> {
  const hosts = await lab.hostsOn();
  return await Promise.all(hosts.map(async (host) => (await lab.exec(host, 'cat /etc/hosts')).stdout));
}

/** Returns what setup prints. Without a terminal each question gets a no. */
async function setUpAgain(lab: Lab, ...words: readonly string[]): Promise<string> {
  return (await lab.exec(await masterOf(lab), ['gnt-ha', 'setup', ...words], { timeoutMs: 180_000 })).stdout;
}

async function warnAndMend(lab: Lab): Promise<void> {
  const before = await askAboutDns(lab);
  assert.equal(before.status, 'warning');
  assert.match(before.text, /name server, which is asked for h1, h1\.lab\.test, .* on h1\.lab\.test, h2/);
  assert.match(await setUpAgain(lab), /^ {2}192\.0\.2\.12 h2\.lab\.test h2$/m);
  assert.deepEqual(await readHostsFiles(lab), [BARE_HOSTS, BARE_HOSTS, BARE_HOSTS], 'nobody has said yes');
  await setUpAgain(lab, '--yes', '--notify', `https://${WEBHOOK_HOST}/hook`);
  assert.equal((await askAboutDns(lab)).status, 'ok');
  assert.equal(new Set(await readHostsFiles(lab)).size, 1, 'gnt-cluster verify may compare the files');
  assert.match(await setUpAgain(lab, '--dry-run'), ALREADY_SET_UP_PATTERN);
}

drill(
  'with the remedy of setup, the master dies and nothing waits for a silent name server',
  async ({ lab, t }) => {
    await addInstances(lab, [{ name: 'web', template: 'sharedfile', host: 'h1' }]);
    await moveNamesToDns(lab);
    await warnAndMend(lab);
    await setNameServer(lab, 'silent');
    const sinceSeconds = Date.now() / 1_000;
    await lab.kill('h1');
    await waitUntilMoved(lab, 'web', 'h1', sinceSeconds);
    t.diagnostic(`web runs ${(Date.now() / 1_000 - sinceSeconds).toFixed(0)} s after the power cut`);
    await waitForOffline(lab, 'h1', sinceSeconds, 30_000);
    const triesWebhook = async (): Promise<true | NotYet> =>
      (await listUnansweredNames(lab)).includes(WEBHOOK_HOST) || new NotYet('no such question');
    await lab.waitFor('a notification that waits for the name server', triesWebhook, 60_000);
    // A limit in seconds would depend on the load. Who asks no question waits for no answer.
    const others = (await listUnansweredNames(lab)).filter((name) => !name.startsWith(WEBHOOK_HOST));
    assert.deepEqual(others, []);
    await removeAndUndo(lab);
    return { fenced: ['h1'], offlined: ['h1'], isUndone: true };
  },
);

/** The lines follow `gnt-node remove`, and `setup --undo` leaves /etc/hosts as it was. */
async function removeAndUndo(lab: Lab): Promise<void> {
  await setNameServer(lab, 'answers');
  await lab.exec(await masterOf(lab), 'gnt-node remove h1', { timeoutMs: 120_000 });
  const hasFollowed = async (): Promise<true | NotYet> => {
    const files = await readHostsFiles(lab);
    return files.every((text) => !text.includes('h1') && text.includes('h2')) || new NotYet(files.join());
  };
  await lab.waitFor('no line for h1', hasFollowed, 60_000);
  assert.match(await setUpAgain(lab, '--undo', '--yes'), /added to \/etc\/hosts are removed/);
  assert.deepEqual(await readHostsFiles(lab), [BARE_HOSTS, BARE_HOSTS]);
}

const CONF = '/etc/corosync/corosync.conf';

/** `wanted`: a pattern for the lines `detection` and `links`, each with its status. */
async function waitForLines(lab: Lab, wanted: RegExp): Promise<void> {
  const compare = async (): Promise<true | NotYet> => {
    const lines = (await runHaCheck(lab)).results.filter(({ id }) => id === 'detection' || id === 'links');
    const found = lines.map(({ status, text }) => `${status}: ${text}`).join('. ');
    return wanted.test(found) || new NotYet(found);
  };
  await lab.waitFor(String(wanted), compare, 60_000, 500);
}

drill(
  'setup shortens the time until a dead node is noticed, and keeps what a person has set',
  async ({ lab, t }) => {
    await t.test('with one link check warns, and a short token timeout is refused', async () => {
      await waitForLines(lab, /^ok: .* after 6\.9 s\. warning: Corosync has a single link/);
      const refused = await lab.exec('h1', `${setupCommand(lab.hosts)} --yes --set corosync.token=1000`, {
        check: false,
        timeoutMs: 120_000,
      });
      assert.match(refused.stderr, /needs two links.*Nothing was changed/s);
    });
    await t.test('a running cluster gets a second link and a short token timeout', async () => {
      await addSecondNetwork(lab);
      await runSetup(lab, '--set', 'corosync.token=1000');
      await waitForLines(lab, /^ok: .* after 2\.5 s\. ok: .* over 2 links$/);
    });
    await t.test('a value that a person has set reaches all nodes, and stays', async () => {
      await lab.exec('h1', `sed -i 's/token_coefficient: .*/token_coefficient: 2000/' ${CONF}`);
      await runSetup(lab);
      await waitForLines(lab, /after 6\.6 s/);
      assert.match(await runSetup(lab), ALREADY_SET_UP_PATTERN);
      assert.match((await lab.exec('h3', `cat ${CONF}`)).stdout, /token_coefficient: 2000\n.*token: 1000\n/);
    });
    await t.test('check warns of a link that is down, and nobody is fenced for it', async () => {
      await lab.exec('h2', `ip route add blackhole ${replicationAddress('h1')}/32`);
      await waitForLines(lab, /warning: a link of Corosync to h2 is down/);
      assert.deepEqual(await lab.hostsOn(), lab.hosts);
    });
    await t.test('a dead node is still marked offline', async () => {
      const killed = Date.now() / 1000;
      await lab.kill('h3');
      await waitForOffline(lab, 'h3', killed, 120_000);
    });
    return { fenced: ['h3'], offlined: ['h3'], offlineNow: ['h3'] };
  },
);
