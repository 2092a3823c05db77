// How setup stores settings as cluster tags, adopts tags that were set by hand, and finds drift.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { findSettingsDrift } from '../../../../src/cluster/rules/setting-tags.ts';
import { formatRemedy } from '../../../../src/problems/remedy.ts';
import { describeSetupStep } from '../../../../src/setup/rules/plan.ts';
import { listClusterTagsForConfigFile, planClusterTagChanges } from '../../../../src/setup/rules/tags.ts';
import { Site } from '../sites.ts';

const MIGRATE = 'ganeti:watcher:autorepair:migrate';
const FAILOVER = 'ganeti:watcher:autorepair:failover';

const WITHOUT_KEY = [
  'ganeti:watcher:autorepair:suspend',
  'ocf:node-offline:evidence:lost',
  'htools:iextags:a',
];

it('an explicit value gets a tag even if it is the default, except for a flag', () => {
  const values = {
    'repairs.enabled': 'false',
    'balance.enabled': 'false',
    'nodes.cooldown': '600',
    'web.port': '0',
  };
  assert.deepEqual(listClusterTagsForConfigFile({ ...values, devices: [] }, []), [
    'ocf:node-offline:cooldown:600',
    'ocf:repair:off',
    'ocf:web:port:0',
  ]);
});

it('a new tag is added before the old one is removed', () => {
  assert.deepEqual(planClusterTagChanges([FAILOVER], [MIGRATE]).map(describeSetupStep), [
    `gnt-cluster add-tags ${FAILOVER}`,
    `gnt-cluster remove-tags ${MIGRATE}`,
  ]);
  assert.deepEqual(planClusterTagChanges([FAILOVER], [FAILOVER]), []);
});

it('the plan says what a removed setting means, and which value destroys data', () => {
  assert.equal(
    planClusterTagChanges([], [FAILOVER])[0]?.text,
    'change repairs.policy from failover to unset (no repairs)',
  );
  assert.match(
    planClusterTagChanges(['ganeti:watcher:autorepair:reinstall'], [])[0]?.text ?? '',
    /LOSES ALL ITS DATA/,
  );
});

it('a second tag for the policy is drift, although the first one still counts', () => {
  assert.match(
    findSettingsDrift([MIGRATE], [MIGRATE, FAILOVER])?.text ?? '',
    /is migrate and failover instead of migrate$/,
  );
});

it('tags that are no setting stay and are no drift, and the mode has steps of its own', () => {
  assert.deepEqual(planClusterTagChanges([], [...WITHOUT_KEY, 'ocf:observe-only']), []);
  assert.equal(findSettingsDrift([], WITHOUT_KEY), undefined);
});

it('the first setup adopts the tags of keys that it is not given, and a later one does not', async (t) => {
  const site = new Site(t);
  site.tags = [MIGRATE, 'ocf:balance:on', 'ocf:check:accept:dns', ...WITHOUT_KEY];
  const { adopted, record } = await site.setUp('--autorepair failover');
  assert.deepEqual(adopted, ['balance.enabled', 'accept']);
  assert.deepEqual(record?.tags, [FAILOVER, 'ocf:balance:on', 'ocf:check:accept:dns']);
  [site.tags, site.master] = [['ocf:repair:off'], 'h2'];
  for (const line of ['--nodes-only', '']) assert.deepEqual((await site.setUp(line)).record, record);
});

it('a changed, an added and a removed tag are drift, and the advised command keeps them', async (t) => {
  const site = new Site(t);
  const { record } = await site.setUp('--autorepair failover --set web.port=0');
  site.tags = [MIGRATE, 'ocf:balance:on'];
  const { text, remedy } = findSettingsDrift(record?.tags ?? [], site.tags) ?? assert.fail();
  assert.match(
    text,
    /policy is migrate instead of failover; .*true instead of false; web.port is unset instead of 0$/,
  );
  assert.deepEqual(
    (await site.setUp(formatRemedy(remedy).replace(/.*gnt-ha setup /, ''))).record?.tags,
    site.tags,
  );
});
