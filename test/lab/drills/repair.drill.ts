// A host dies with instances of each kind. They are repaired as their tags allow, and they return with their node.
// No data may be lost, unless a tag allows it.

import assert from 'node:assert/strict';
import { listDiskMarks, readFromDisk, writeToDisk } from '../disks.ts';
import { addInstances, type LabInstance, listInstances, masterOf, type NewInstance } from '../instances.ts';
import { type Lab, NotYet } from '../lab.ts';
import { listDoubleRuns, runsOn } from '../running.ts';
import { waitForAheadRecords } from '../storage/records.ts';
import { waitForOffline } from '../timeline.ts';
import { bootAndReadmit, bootAndWait, drillsOn } from './drill-lab.ts';

const { drill } = drillsOn({ hosts: 4, blockStorage: true });

const PREFIX = 'ganeti:watcher:autorepair:';

/** Longer than all repairs take. */
const TIMEOUT_MS = 300_000;

drill('instances of a fenced node are repaired only as their tags allow', async (scene) => {
  const { lab, mark, check, t } = scene;
  const master = await masterOf(lab);
  const [otherHost = '', third = '', victim = ''] = lab.hosts.filter((host) => host !== master);
  const created = instancesOn(victim, otherHost, third);
  await addInstances(lab, created);
  for (const instance of created.filter(hasData)) {
    await writeToDisk(lab, instance.host, instance.name, dataOf(instance.name));
  }
  await lab.exec(master, [
    'gnt-cluster',
    'add-tags',
    `${PREFIX}failover`,
    'ocf:repair:mirror-wait:0',
    'ocf:node-offline:on-return:offline',
  ]);
  const before = await listInstances(lab);

  const killed = Date.now() / 1000;
  await lab.kill(victim);
  await waitForOffline(lab, victim, mark.since, 90_000);
  // Ganeti's allocator refuses a reinstallation while a mirror has no secondary, and the next try is minutes later.
  await waitForResults(
    lab,
    REPAIRED.filter((name) => name !== 'scratch'),
  );
  await lab.exec(master, ['gnt-instance', 'remove-tags', 'scratch', `${PREFIX}suspend`]);
  const now = await waitForResults(lab, REPAIRED);
  await check({ fenced: [victim], offlined: [victim], offlineNow: [victim] });

  for (const name of ['shared', 'bare', 'mirror', 'scratch']) {
    assert.notEqual(now.get(name)?.host, victim, `${name} has another primary`);
    assert.deepEqual(runsOn(lab, name), [now.get(name)?.host], `${name} runs there and nowhere else`);
  }
  assert.notEqual(now.get('stopped')?.host, victim);
  assert.deepEqual(runsOn(lab, 'stopped'), [], 'what was stopped has moved and stays stopped');
  assert.deepEqual(runsOn(lab, 'second'), [otherHost], 'what only lost its mirror was not moved');
  for (const name of ['mirror', 'second']) {
    const { secondary } = now.get(name) ?? assert.fail(name);
    assert.ok(secondary !== undefined && secondary !== victim, `${name} has a new secondary`);
    assert.equal(readFromDisk(lab, secondary, name), dataOf(name), `${name} is mirrored there`);
  }
  for (const [name, type] of Object.entries(DONE)) {
    assert.match(resultsOf(now.get(name)).join(), new RegExp(`^${type}:[^:]+:\\d+:success:[\\d+]+$`), name);
  }

  for (const name of ['shared', 'stopped', 'mirror', 'second']) {
    const { host = '' } = now.get(name) ?? {};
    assert.equal(readFromDisk(lab, host, name), dataOf(name), `${name} has its data`);
  }
  const { host: anew = '' } = now.get('scratch') ?? {};
  assert.equal(readFromDisk(lab, anew, 'scratch'), '', 'scratch begins with an empty disk');

  for (const [name, type] of Object.entries(NOT_ALLOWED)) {
    assert.match(resultsOf(now.get(name)).join(), new RegExp(`^${type}:[^:]+:\\d+:enoperm:$`), name);
    assert.equal(now.get(name)?.host, victim, `${name} was left where it was`);
  }
  for (const name of ['suspended', 'elsewhere']) {
    assert.deepEqual(now.get(name), before.get(name), `${name} is as it was, its tags too`);
  }
  for (const name of ['local', 'scratch']) {
    assert.ok(listDiskMarks(lab, victim).includes(dataOf(name)), `the data of ${name} lie on the dead host`);
  }

  const later = await listInstances(lab, master);
  assert.deepEqual(tagsOf(later, 'local'), tagsOf(now, 'local'), 'enoperm is noted once');
  t.diagnostic(`${(await lab.gntJobs(master)).length} jobs in the queue`);
  await bootAndReadmit(lab, victim);
  await lab.waitFor(
    `the instances that stayed on ${victim} started there again`,
    async () => {
      const all = await listInstances(lab, master);
      const isStarted = (name: string) =>
        resultsOf(all.get(name)).some((result) => result.includes(':success:'));
      return Object.keys(NOT_ALLOWED).every(isStarted);
    },
    90_000,
    1_000,
  );
  for (const name of Object.keys(NOT_ALLOWED)) assert.deepEqual(runsOn(lab, name), [victim], name);
  assert.deepEqual(runsOn(lab, 'suspended'), [], 'a suspended instance is not started');
  assert.equal(readFromDisk(lab, victim, 'local'), dataOf('local'), 'local has its data again');
  assert.deepEqual(listDoubleRuns(lab, killed), [], 'instances that ran on two hosts at once');
  return { fenced: [victim], offlined: [victim] };
});

function waitForResults(lab: Lab, names: readonly string[]): Promise<ReadonlyMap<string, LabInstance>> {
  const ask = async () => {
    const all = await listInstances(lab);
    const open = names.filter((name) => resultsOf(all.get(name)).length === 0);
    return open.length === 0 ? all : new NotYet(open.map((name) => formatInstance(all.get(name))).join('; '));
  };
  return lab.waitFor('every repair to have its result', ask, TIMEOUT_MS, 1_000);
}

/** The repair that each instance needed. */
const DONE = {
  shared: 'failover',
  stopped: 'failover',
  bare: 'failover',
  mirror: 'failover',
  second: 'fix-storage',
  scratch: 'reinstall',
};

/** The repair that each instance would need, but that no tag allows. */
const NOT_ALLOWED = { local: 'reinstall', timid: 'failover' };

const REPAIRED = [...Object.keys(DONE), ...Object.keys(NOT_ALLOWED)];

function instancesOn(victim: string, otherHost: string, third: string): readonly NewInstance[] {
  return [
    { name: 'shared', template: 'sharedfile', host: victim },
    { name: 'stopped', template: 'sharedfile', host: victim, up: false },
    { name: 'bare', template: 'diskless', host: victim },
    { name: 'mirror', template: 'drbd', host: victim, secondary: otherHost },
    { name: 'second', template: 'drbd', host: otherHost, secondary: victim },
    { name: 'scratch', template: 'file', host: victim, tags: [`${PREFIX}reinstall`, `${PREFIX}suspend`] },
    { name: 'local', template: 'plain', host: victim },
    { name: 'timid', template: 'sharedfile', host: victim, tags: [`${PREFIX}fix-storage`] },
    { name: 'suspended', template: 'diskless', host: victim, tags: [`${PREFIX}suspend`] },
    { name: 'elsewhere', template: 'file', host: third },
  ];
}

function hasData({ template, up = true }: NewInstance): boolean {
  return template !== 'diskless' && (up || template === 'sharedfile');
}

function dataOf(name: string): string {
  return `data of ${name}`;
}

function tagsOf(all: ReadonlyMap<string, LabInstance>, name: string): readonly string[] {
  return all.get(name)?.tags ?? [];
}

/**
 * Returns the result tags without their prefix: type, id, time, outcome and jobs. Empty while a repair is pending.
 */
function resultsOf(instance: LabInstance | undefined): readonly string[] {
  const tags = (instance?.tags ?? [])
    .filter((tag) => tag.startsWith(PREFIX))
    .map((tag) => tag.slice(PREFIX.length));
  if (tags.some((tag) => tag.startsWith('pending:'))) return [];
  return tags.filter((tag) => tag.startsWith('result:')).map((tag) => tag.slice('result:'.length));
}

function formatInstance(instance: LabInstance | undefined): string {
  return `${instance?.name} on ${instance?.host}: ${instance?.tags.join(' ')}`;
}

const { drill: setupDrill } = drillsOn({
  hosts: 3,
  blockStorage: true,
  snippet: 'setup',
  hasScenarios: false,
});

setupDrill(
  'a mirrored instance returns to its node with its newest data, and its old volumes are removed',
  async ({ lab }) => {
    const master = await masterOf(lab);
    const [secondary = '', home = ''] = lab.hosts.filter((host) => host !== master);
    await lab.exec(master, ['gnt-cluster', 'add-tags', `ocf:repair:mirror-wait:0`]);
    await addInstances(lab, [{ name: 'db', template: 'drbd', host: home, secondary }]);
    await writeToDisk(lab, home, 'db', 'first write');
    await lab.kill(home);
    const isRepaired = async (): Promise<true | NotYet> => {
      const { tags = [] } = (await listInstances(lab, master)).get('db') ?? {};
      return tags.some((tag) => /:result:.*:success:/.test(tag)) || new NotYet(tags.join(' '));
    };
    await lab.waitFor('db with a new mirror', isRepaired, 240_000, 2_000);
    await writeToDisk(lab, secondary, 'db', 'later write');
    await bootAndWait(lab, home);
    const readmit = (...flags: readonly string[]) =>
      lab.exec(master, ['gnt-ha', 'readmit', '--bring-back', ...flags, home], {
        check: false,
        timeoutMs: 300_000,
      });
    const listVolumes = async (): Promise<string> => (await lab.exec(home, 'lvs -o lv_name')).stdout;
    const old = await listVolumes();
    assert.match(
      (await readmit('--dry-run', '--remove-old-volumes')).stdout,
      /^db\S* loses its old volumes on /m,
    );
    const refused = await readmit();
    assert.match(refused.stderr, /^db\S* stays on .* Add: --remove-old-volumes$/m);
    assert.deepEqual([refused.code, await listVolumes()], [1, old]);
    const done = await readmit('--remove-old-volumes');
    assert.equal(done.code, 0, done.stdout + done.stderr);
    const db = (await listInstances(lab, master)).get('db');
    assert.deepEqual([db?.host, db?.secondary, runsOn(lab, 'db')], [home, secondary, [home]]);
    assert.deepEqual(
      db?.tags.filter((tag) => tag.startsWith('ocf:')),
      [],
    );
    await waitForAheadRecords(lab, []);
    for (const host of [home, secondary]) assert.equal(readFromDisk(lab, host, 'db'), 'later write');
    return { fenced: [home], offlined: [home], isLabSpent: true };
  },
);
