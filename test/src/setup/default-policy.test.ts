// The repair policy that the first arming writes.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { LAST_APPLIED_SETUP_FILE, SETUP_YAML_FILE } from '../../../src/env/paths.ts';
import { readText } from '../../docs/project.ts';
import { SBD } from './rules/hosts.ts';
import { FIRST_LINE, Site } from './sites.ts';

const POLICY = 'ganeti:watcher:autorepair:';

/** Runs setup, applies its tags, and returns the cluster's policy. */
async function setUp(site: Site, line: string): Promise<string | undefined> {
  site.tags = (await site.setUp(line)).record?.tags ?? [];
  return site.tags.find((tag) => tag.startsWith(POLICY))?.slice(POLICY.length);
}

/** Removes from the record on each node what version 0.2.0 did not write. */
function forgetArming(site: Site): void {
  const {
    wasArmed: _,
    hasDefaultPolicy: __,
    ...old
  } = JSON.parse(site.read('h1', LAST_APPLIED_SETUP_FILE) ?? '');
  for (const host of ['h1', 'h2', 'h3']) site.write(host, LAST_APPLIED_SETUP_FILE, JSON.stringify(old));
}

describe('the first arming writes the policy failover', () => {
  it('into the file on all nodes, says so, and does that once', async (t) => {
    const site = new Site(t);
    const { addsDefaultPolicy, record } = await site.setUp(FIRST_LINE);
    assert.ok(addsDefaultPolicy && record?.tags.includes(`${POLICY}failover`));
    assert.match(site.read('h3', SETUP_YAML_FILE) ?? '', /^repairs:\n {2}policy: failover$/m);

    site.tags = record?.tags ?? [];
    const again = await site.setUp();
    assert.deepEqual([again.addsDefaultPolicy, again.steps], [false, []]);
  });

  it('and so the tags with which the scenario of a cluster with the defaults fails over', async (t) => {
    const scenario = readText(
      'test/scenarios/repair/a-cluster-that-was-armed-with-the-defaults-fails-over.txt',
    );
    const { record } = await new Site(t).setUp(FIRST_LINE);
    assert.ok(scenario.includes(`"tags": ${JSON.stringify(record?.tags)}`));
  });

  for (const [title, prepare] of [
    ['after observe mode', () => {}],
    ['after observe mode with version 0.2.0', forgetArming],
    [
      'if harep is commented out',
      (site: Site) => site.write('h1', '/etc/cron.d/harep', '# * * * * * root harep\n'),
    ],
    [
      'if an instance is only suspended',
      (site: Site) => Object.assign(site, { outputs: { 'gnt-instance': `${POLICY}suspend` } }),
    ],
  ] as const) {
    it(title, async (t) => {
      const site = new Site(t);
      assert.equal(await setUp(site, '--mode observe'), undefined);
      prepare(site);
      assert.equal(await setUp(site, FIRST_LINE), 'failover');
    });
  }
});

describe("the first arming keeps the administrator's choice:", () => {
  for (const [option, wanted] of [
    ['--autorepair migrate', 'migrate'],
    ['--autorepair none', undefined],
    ['--set repairs.policy=', undefined],
    ['--set repairs.enabled=false', undefined],
    ['--set accept+=harep', undefined],
  ] as const) {
    it(option, async (t) => {
      const site = new Site(t);
      assert.equal(await setUp(site, `${FIRST_LINE} ${option}`), wanted);
      assert.equal(await setUp(site, '--yes'), wanted);
    });
  }

  it('none, since observe mode', async (t) => {
    const site = new Site(t);
    await setUp(site, '--mode observe --autorepair none');
    assert.equal(await setUp(site, FIRST_LINE), undefined);
  });

  it('a cluster tag that was added in observe mode', async (t) => {
    const site = new Site(t);
    await setUp(site, '--mode observe');
    site.tags = [...site.tags, `${POLICY}migrate`];
    assert.equal(await setUp(site, FIRST_LINE), 'migrate');
  });

  for (const program of ['gnt-group', 'gnt-instance']) {
    it(`a policy that ${program} shows`, async (t) => {
      const site = new Site(t);
      site.outputs = { [program]: `\nweb,${POLICY}fix-storage\n` };
      assert.equal(await setUp(site, FIRST_LINE), undefined);
    });
  }

  it('a cron job with harep', async (t) => {
    const site = new Site(t);
    site.write('h1', '/etc/cron.d/repairs', '* * * * * root /usr/bin/harep\n');
    assert.equal(await setUp(site, FIRST_LINE), undefined);
  });
});

describe('the policy does not come back', () => {
  it('after an option has removed it, also at a second arming', async (t) => {
    const site = new Site(t);
    await setUp(site, FIRST_LINE);
    for (const line of ['--set repairs.policy=', '--yes', '--mode observe', '--mode armed']) {
      assert.equal(await setUp(site, line), undefined, line);
    }
  });

  for (const [title, option, report] of [
    ['fence devices', FIRST_LINE, { hasOwnFenceDevices: true }],
    ['a watchdog', '--set fencing.watchdog=true', { sbd: { ...SBD, hasNodeName: true } }],
  ] as const) {
    it(`when a cluster with ${title} is armed again after the upgrade from 0.2.0`, async (t) => {
      const site = new Site(t);
      await setUp(site, `${option} --set repairs.policy=`);
      await setUp(site, '--mode observe');
      forgetArming(site);
      site.report = report;
      assert.equal(await setUp(site, '--mode armed'), undefined);
    });
  }

  it('at the first setup of a cluster that was armed with pcs', async (t) => {
    const site = new Site(t);
    site.report = { hasAgents: true };
    assert.equal(await setUp(site, FIRST_LINE), undefined);
  });
});

it('a tool that restores its file without the policy does not end failovers, but a person can', async (t) => {
  const site = new Site(t);
  const restore = () => site.write('h1', SETUP_YAML_FILE, 'fencing:\n  watchdog: false\n');
  restore();
  assert.equal(await setUp(site, '--yes'), 'failover');

  restore();
  assert.equal(await setUp(site, '--yes'), 'failover');
  const { steps, notes } = await site.setUp('--yes');
  assert.deepEqual(steps, []);
  assert.match(notes.join(), /repairs.policy stays failover.*--autorepair none/s);

  assert.equal(await setUp(site, ''), undefined);
  assert.equal(await setUp(site, '--yes'), undefined);
});
