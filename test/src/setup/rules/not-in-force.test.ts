// Which differences between setup.yaml and the cluster `gnt-ha check` reports.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { parseXml } from '../../../../src/pacemaker/xml.ts';
import { buildFenceDevicesXml } from '../../../../src/setup/cib.ts';
import { parseConfigFile } from '../../../../src/setup/config-file.ts';
import { listSettingsNotInForce } from '../../../../src/setup/rules/not-in-force.ts';
import {
  listClusterTagsForConfigFile,
  planClusterTagChanges,
  planSettingsImportFromTags,
} from '../../../../src/setup/rules/tags.ts';

const DEVICES = ['h1', 'h2'].map((node) => ({
  node,
  agent: 'fence_ipmilan',
  options: { lanplus: '1', username: 'admin', ip: `bmc-${node}` },
}));

const cib = await parseXml(buildFenceDevicesXml(DEVICES));

function compare(text: string, clusterTags: readonly string[] = [], more = {}): readonly string[] {
  const { entries, mistakes } = parseConfigFile(text);
  assert.deepEqual(mistakes, []);

  return listSettingsNotInForce(entries, {
    ssconf: { clusterTags, nodeList: ['h1.lab.test', 'h2.lab.test'], offlineNodes: [] },
    cib,
    corosyncConf: 'totem {\n  token: 1000\n}\n',
    copies: new Map(),
    targets: [],
    receivers: [],
    ...more,
  });
}

const device = (keys: string): string => `fencing: {devices: [{agent: ipmilan, user: admin, ${keys}}]}`;

const STAY = 'nodes: {on-shutdown: stay}';

it('"stay", for which version 0.2.0 wrote no tag, is reported until setup has written one', () => {
  assert.deepEqual(compare(STAY), ['nodes.on-shutdown is migrate instead of stay']);
  assert.deepEqual(compare(STAY, listClusterTagsForConfigFile(parseConfigFile(STAY).entries, [])), []);
});

it('a value that equals the default is stored, and is adopted from a tag', () => {
  const tags = listClusterTagsForConfigFile({ 'nodes.on-return': 'needed', devices: [] }, []);
  assert.deepEqual(
    planClusterTagChanges(tags, []).map(({ text }) => text),
    ['keep nodes.on-return at needed, also if its default changes'],
  );
  assert.deepEqual(planSettingsImportFromTags({ devices: [] }, tags), { 'nodes.on-return': 'needed' });
  assert.deepEqual(planSettingsImportFromTags({ devices: [] }, ['ocf:node-offline:on-return:neded']), {});
});

for (const [text, tags, wanted] of [
  ['nodes: {cooldown: 600}\nrepairs: {policy: none, enabled: true}', [], []],
  ['accept: [dns, harep]', ['ocf:check:accept:harep', 'ocf:check:accept:dns'], []],
  [
    'repairs: {policy: none}',
    ['ganeti:watcher:autorepair:migrate'],
    ['repairs.policy is migrate instead of unset'],
  ],
  ['repairs: {enabled: true}', ['ocf:repair:off'], ['repairs.enabled is false instead of true']],
  ['corosync: {token: 1000, qdevice: none}', [], []],
  ['corosync: {token: 5000}', [], ['corosync.token is 1000 instead of 5000']],
  ['corosync: {qdevice: third}', [], ['corosync.qdevice is none instead of third']],
  ['fencing: {watchdog: true}', [], ['fencing.watchdog is false instead of true']],
  ['fencing: {watchdog: true}', ['ocf:observe-only'], []],
  ['agents: {non-candidate: error}', [], ['agents.non-candidate is stopped instead of error']],
  [device('nodes: {h1: bmc-h1, h2: bmc-h2}'), [], []],
  [device('nodes: {h1: bmc-h1, h2: new}'), [], ['fencing.devices gives fence-h2 another value for ip']],
  [device('nodes: {h1: bmc-h1, h2: new}'), ['ocf:observe-only'], []],
] as const) {
  it(`${JSON.stringify(text)} with the tags [${tags}] has ${wanted.length} differences`, () => {
    assert.deepEqual(compare(text, tags), wanted);
  });
}

it('a receiver whose script was deleted is reported', () => {
  assert.match(compare('mode: armed', [], { targets: ['mailto:root'] }).join(), /^notifications.receivers/);
});
