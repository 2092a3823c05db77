// A careful site's first weeks, with real guests: ganeti-ha only observes, a person recovers, and then it is armed.

import assert from 'node:assert/strict';
import { after, before, type TestContext } from 'node:test';
import { NOTIFICATION_SCRIPTS_DIR } from '../../../src/env/paths.ts';
import { removePacemakerCluster, setupCommand } from '../configure.ts';
import { assertNothingLost, formatVerdict, type GuestClient, listenToGuests } from '../guests/guests.ts';
import { listInstances, masterOf } from '../instances.ts';
import { type Lab, NotYet } from '../lab.ts';
import { answeringMasters } from '../luxi.ts';
import { fullName } from '../network.ts';
import { bootAndWait, setOnline, waitUntilHealthy } from './drill-lab.ts';
import { assertNeverRestarted, placeGuests, waitForStatus } from './guest-drills.ts';
import { checkHistory, checkInvariants, markNow } from './invariants.ts';
import { openOwnLab } from './open-lab.ts';
import { closeAfterTests } from './own-lab.ts';
import { createSteps } from './steps.ts';

const MESSAGES = '/var/log/messages-of-ganeti-ha';

const RECEIVER = `#!/bin/sh\nprintf '%s\\n%s\\n\\f' "$GANETI_HA_SUBJECT" "$GANETI_HA_TEXT" >>${MESSAGES}\n`;

const READY = /^instances +2 running; 2 ready for gnt-ha recover$/m;

let lab: Lab;
let client: GuestClient;

before(async () => {
  // Without the watcher each job is one of the drill, or of ganeti-ha.
  lab = await openOwnLab(3, { realGuests: true, blockStorage: true, watcher: false });
  await removePacemakerCluster(lab);
  const install = `touch ${MESSAGES}; mkdir -p ${NOTIFICATION_SCRIPTS_DIR}; cd ${NOTIFICATION_SCRIPTS_DIR}; cat >file && chmod 755 file`;
  for (const host of lab.hosts) await lab.exec(host, install, { input: RECEIVER });
});

after(() => client?.close());
closeAfterTests(() => lab);

const nextStep = createSteps();

/** Each step needs the cluster as the one before has left it. After each, no guest has lost anything. */
function step(title: string, run: (t: TestContext) => Promise<void>): void {
  nextStep(title, async (t) => {
    await run(t);
    show(t, formatVerdict(client.verdict()));
    assertNothingLost(client.verdict());
  });
}

function show(t: TestContext, text: string): string {
  for (const line of text.trim().split('\n')) t.diagnostic(line);
  return text;
}

/** `wanted`: of all that the command prints, with its exit code as the last line. Another text ends no step. */
async function run(t: TestContext, host: string, line: string, wanted: RegExp): Promise<void> {
  const { stdout } = await lab.exec(host, `${line} 2>&1; echo "exit $?"`, { timeoutMs: 200_000 });
  await t.test(`on ${host}: ${line}`, (t) => assert.match(show(t, stdout), wanted));
}

/** Waits for a message from one of these hosts. */
async function waitForMessage(t: TestContext, hosts: readonly string[], wanted: RegExp): Promise<string> {
  const find = async (): Promise<string | NotYet> => {
    const files = await Promise.all(hosts.map((host) => lab.exec(host, ['cat', MESSAGES])));
    const messages = files.flatMap(({ stdout }) => stdout.split('\f'));
    return messages.find((message) => wanted.test(message)) ?? new NotYet(messages.join('\n'));
  };
  const message = await lab.waitFor(`a message with ${wanted}`, find, 180_000, 2_000);
  for (const host of hosts) await lab.exec(host, `: >${MESSAGES}`);
  return show(t, message);
}

/** Corosync needs about 7 s, and the message has whole seconds. */
async function waitForFailure(t: TestContext, host: string, failedMs: number): Promise<void> {
  const others = lab.hosts.filter((other) => other !== host);
  const text = await waitForMessage(t, others, new RegExp(`${host}\\S* failed\\. Nothing was done`));
  await t.test('the message says when the node would have been fenced, and gives the command', () => {
    const [, time] = new RegExp(`would have fenced ${host}\\S* at (\\S+ \\S+) UTC`).exec(text) ?? [];
    const seconds = (Date.parse(`${time}Z`) - failedMs) / 1_000;
    assert.ok(seconds > 2 && seconds < 15, `${seconds} s after the failure`);
    assert.ok(text.includes(`gnt-ha recover ${fullName(host)}`));
  });
}

/** Runs the failures, during which h1 is the master and stays up. */
async function assertNothingChanges(t: TestContext, fail: () => Promise<void>): Promise<void> {
  const mark = markNow(lab);
  const jobs = await lab.gntJobs('h1');
  await fail();
  await t.test('nothing was changed', async () => {
    checkHistory(lab, mark);
    assert.deepEqual(await answeringMasters(lab), ['h1']);
    const added = (await lab.gntJobs('h1')).filter(({ id }) => !jobs.some((job) => job.id === id));
    assert.deepEqual(
      added.filter(({ summary }) => !summary.startsWith('TAGS_')),
      [],
    );
  });
}

async function waitForMembers(host: string, members: string): Promise<void> {
  const isReached = async (): Promise<boolean> => (await lab.membersOnline(host)).join(' ') === members;
  await lab.waitFor(`the members ${members}`, isReached, 60_000);
}

step('setup needs no BMC to observe, and a second run changes nothing', async (t) => {
  await Promise.all([
    run(t, 'h1', 'gnt-ha setup --mode observe --autorepair failover --yes', /Done\. .*\nexit 0\n$/),
    placeGuests(lab, { db: ['third', 'second'], shop: 'master' }),
  ]);
  client = listenToGuests(lab);
  await run(t, 'h1', 'gnt-ha setup --dry-run', /Everything is set up.*\nexit 0\n$/);
  assert.match(await waitForStatus(lab, READY, 150_000), /^mode +observe:/m);
});

step(
  'a cut of the network changes nothing, also for the master, and is listed as a false alarm',
  async (t) => {
    await assertNothingChanges(t, async () => {
      const cutMs = Date.now();
      await lab.cut('h3');
      await waitForFailure(t, 'h3', cutMs);
      await lab.heal('h3');
      await waitForMessage(t, ['h1'], /h3\S* failed\. It came back without being fenced/);
      await lab.cut('h1');
      await lab.waitFor(
        'a record',
        async () => /^h1\S* failed/.test((await lab.exec('h2', 'gnt-ha report')).stdout),
        90_000,
        3_000,
      );
      await lab.heal('h1');
      await waitUntilHealthy(lab);
    });
    for (const name of ['db', 'shop']) assertNeverRestarted(client, name);
    const list = async (): Promise<string | NotYet> => {
      const { stdout } = await lab.exec('h1', 'gnt-ha report --list');
      return /fenced h3.* came back.*\n.*fenced h1.* came back/.test(stdout) ? stdout : new NotYet(stdout);
    };
    await t.test('the list has both', async () => {
      show(t, await lab.waitFor('two false alarms', list, 60_000, 3_000));
    });
  },
);

step('recover refuses a member, and a node that has only lost its Corosync', async (t) => {
  await assertNothingChanges(t, async () => {
    await run(t, 'h2', 'gnt-ha recover --yes h3', /is up.*Nothing was changed\.\nexit 1\n$/s);
    await lab.exec('h3', 'pkill -KILL "^(corosync|pacemaker)"; systemctl stop pacemaker corosync');
    await waitForMembers('h2', 'h1 h2');
    await run(t, 'h2', 'gnt-ha recover --yes h3', /seems to be on.*mirror of db.*exit 1\n$/s);
    await lab.exec('h3', 'systemctl start corosync pacemaker');
    await waitUntilHealthy(lab);
    await waitForStatus(lab, READY, 150_000);
  });
});

step('a dead node waits for recover, which brings its guest back', async (t) => {
  await assertNothingChanges(t, async () => {
    for (const host of lab.hosts) await lab.exec(host, `: >${MESSAGES}`);
    const killedMs = Date.now();
    await lab.kill('h3');
    await waitForFailure(t, 'h3', killedMs);
    await waitForStatus(lab, /GNH303 h3\S* is gone, and nothing is done/);
  });
  // DRBD has no handler here, and the mirror broke before the fencing. Only a person knows that h3 was off by then.
  await run(t, 'h2', 'gnt-ha recover --yes h3', /db\S* needs your decision.*--accept-old-copy.*exit 1\n$/s);
  await run(t, 'h1', 'gnt-ha repair --accept-old-copy db', /exit 0\n$/);
  await client.waitUntilHeard('db', { on: 'h2' });
  await bootAndWait(lab, 'h3');
  await setOnline(lab, 'h1', 'h3');
  // The watcher would do this within five minutes.
  await run(t, 'h1', 'gnt-instance activate-disks db', /exit 0\n$/);
});

step('a dead master waits for recover, too, and another node sends the message', async (t) => {
  const killedMs = Date.now();
  await lab.kill('h1');
  await waitForFailure(t, 'h1', killedMs);
  assert.deepEqual(await answeringMasters(lab), []);
  await run(t, 'h3', 'gnt-ha recover --yes h1', /is the master now.*shop\S* runs on.*exit 0\n$/s);
  await client.waitUntilHeard('shop');
  await bootAndWait(lab, 'h1');
  await setOnline(lab, await masterOf(lab), 'h1');
  await waitForStatus(lab, /^mode +observe:/m);
});

step('armed by a second setup, the cluster needs no person for a failover', async (t) => {
  const master = await masterOf(lab);
  await run(t, master, `${setupCommand(lab.hosts)} --yes`, /Quorum is lost: .*ARM the cluster.*exit 0\n$/s);
  assert.match(await waitForStatus(lab, /^instances +2 running; 2 protected$/m, 150_000), /^mode +armed/m);
  const victim = (await listInstances(lab, master)).get('shop')?.host ?? '';
  const mark = markNow(lab);
  await lab.kill(victim);
  await client.waitUntilHeard('shop', { timeoutMs: 120_000 });
  await checkInvariants(lab, mark, { fenced: [victim], offlined: [victim], offlineNow: [victim] });
});

step('one more setup disarms it', async (t) => {
  const master = await masterOf(lab);
  await run(t, master, 'gnt-ha setup --mode observe --yes', /^Done/m);
  assert.doesNotMatch(await waitForStatus(lab, /^mode +observe:/m), /GNH210/);
  await run(t, master, 'crm_attribute --quiet --name stonith-enabled', /^false/);
});
