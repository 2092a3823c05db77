// A cluster whose names are only in DNS: `gnt-ha check` warns, setup mends it, and then a failure needs no name server.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { addInstances, masterOf } from '../instances.ts';
import { type Lab, labAt, NotYet } from '../lab.ts';
import { BARE_HOSTS, listUnanswered, moveNamesToDns, setNameServer } from '../name-server.ts';
import { waitForOffline } from '../timeline.ts';
import { drillsOn, ownFolder } from './drill-lab.ts';
import { check, waitUntilMoved } from './ready.ts';

const { drill } = drillsOn({ hosts: 3, snippet: 'setup', hasScenarios: false });

const WEBHOOK_HOST = 'chat.example.test';

async function askAboutDns(lab: Lab) {
  return (await check(lab)).results.find(({ id }) => id === 'dns') ?? assert.fail('no line dns');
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
  assert.match(await setUpAgain(lab, '--dry-run'), /Everything is set up/);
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
      (await listUnanswered(lab)).includes(WEBHOOK_HOST) || new NotYet('no such question');
    await lab.waitFor('a notification that waits for the name server', triesWebhook, 60_000);
    // A limit in seconds would depend on the load. Who asks no question waits for no answer.
    const others = (await listUnanswered(lab)).filter((name) => !name.startsWith(WEBHOOK_HOST));
    assert.deepEqual(others, []);
    return { fenced: ['h1'], offlined: ['h1'], offlineNow: ['h1'] };
  },
);

test('the lines follow gnt-node remove, and setup --undo leaves /etc/hosts as it was', async () => {
  const lab = labAt(ownFolder());
  assert.ok(!(await readHostsFiles(lab)).includes(BARE_HOSTS), 'the drill before has added lines');
  await setNameServer(lab, 'answers');
  await lab.exec(await masterOf(lab), 'gnt-node remove h1', { timeoutMs: 120_000 });
  const hasFollowed = async (): Promise<true | NotYet> => {
    const files = await readHostsFiles(lab);
    return files.every((text) => !text.includes('h1') && text.includes('h2')) || new NotYet(files.join());
  };
  await lab.waitFor('no line for h1', hasFollowed, 60_000);
  assert.match(await setUpAgain(lab, '--undo', '--yes'), /added to \/etc\/hosts are removed/);
  assert.deepEqual(await readHostsFiles(lab), [BARE_HOSTS, BARE_HOSTS]);
});
