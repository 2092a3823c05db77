// Compares the table of all tags (packaging/docs/tags/, docs/reference/tags.md) with the code.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { TAG_GROUPS } from '../../packaging/docs/tags/page.ts';
import { readBalanceSettings } from '../../src/balancing/rules.ts';
import { resolveNodePassSettings } from '../../src/cluster/rules/pass-settings.ts';
import { listIgnoredTags } from '../../src/cluster/rules/setting-tags.ts';
import { SETTINGS as SETTING_DEFINITIONS } from '../../src/cluster/rules/settings.ts';
import { REPAIR_TYPES } from '../../src/repair/facts.ts';
import { listTagWarnings } from '../../src/repair/rules/policy.ts';
import { AUTOREPAIR_PREFIX, parseRepairTag, REPAIR_OUTCOMES } from '../../src/repair/tags.ts';
import { filesOf } from '../runner/files.ts';
import { taggedCluster } from '../src/repair/small-cluster.ts';
import { readText } from './project.ts';

/** For the placeholder VALUE, by the word before it. */
const VALUES: Readonly<Record<string, string>> = {
  max: '1/3',
  storage: 'blockdev:shared',
  allow: '192.0.2.0/24',
  address: '127.0.0.1',
  accept: 'dns',
};

/** Replaces the placeholder at the end of a setting's tag with a valid value. */
function fillPlaceholder(name: string): string {
  const setting = Object.values(SETTING_DEFINITIONS).find(({ tag }) => name === `${tag}NUMBER`);
  if (setting?.type === 'number') return `${setting.tag}${setting.max}`;

  return name.replace(/(\w+):VALUE$/, (_, word: string) => `${word}:${VALUES[word]}`);
}

const TAGS = TAG_GROUPS.flatMap(({ tags }) => tags).map((tag) => ({
  ...tag,
  name: fillPlaceholder(tag.name),
}));
const SETTINGS = TAGS.filter(({ setBy }) => setBy === 'you' || setBy === 'setup, or you');

/** A tag that is written out, up to its value. `ocf:ganeti:` and `ocf:pacemaker:` begin names of agents. */
const WHOLE_TAG =
  /(?<![\w:-])((?:ocf:(?!ganeti:|pacemaker:)|ganeti:watcher:|maintd:|htools:)[a-z:-]*[a-z:])(?![a-z:-])/g;

/** Where the code joins a prefix and a word to a tag, and how it writes the word there. */
const JOINED_TAGS: readonly (readonly [prefix: string, files: string, word: RegExp])[] = [
  [AUTOREPAIR_PREFIX, 'src/**/*.ts', /\$\{AUTOREPAIR_PREFIX\}([a-z]+)/g],
  ['ocf:node-offline:', 'src/ganeti/node-roles.ts', /\breadNewest\('(\w+)'\)/g],
  ['ocf:maintenance:', 'src/state/maintenance-tags.ts', /\$\{MAINTENANCE_TAG_PREFIX\}([a-z-]+)/g],
  [
    'ocf:maintenance:',
    'src/maintenance/**/*.ts',
    /(?:\$\{MAINTENANCE_TAG_PREFIX\}|formatRollingMaintenanceTag\(')([a-z-]+)/g,
  ],
  ['maintd:', 'src/state/incident-tags.ts', /(?:\$\{PREFIX\}|^ {2}(?=repair))([a-z]+)/gm],
  ['htools:', 'src/placement/**/*.ts', /readPrefixes\(cluster\.tags, '(\w+)'\)/g],
];

/** These alone name no tag. */
const PREFIXES = [...JOINED_TAGS.map(([prefix]) => prefix), 'ocf:web:', 'ocf:repair:'];

function findInCode(files: string, pattern: RegExp): readonly string[] {
  // The migrations name the tags of earlier versions.
  const current = filesOf(files).filter((file) => file !== 'src/env/migrations.ts');
  return current.flatMap((file) => [...readText(file).matchAll(pattern)].map(([, text = '']) => text));
}

/** Returns each tag of the code, up to its value and without a colon at its end. */
function listTagsOfCode(): readonly string[] {
  const whole = findInCode('src/**/*.ts', WHOLE_TAG).filter((tag) => !PREFIXES.includes(tag));
  const joined = JOINED_TAGS.flatMap(([prefix, files, word]) =>
    findInCode(files, word).map((found) => prefix + found),
  );
  const permissions = REPAIR_TYPES.map((type) => AUTOREPAIR_PREFIX + type);
  return [...new Set([...whole, ...joined, ...permissions].map((tag) => tag.replace(/:$/, '')))];
}

function isFormOf(name: string, tagOfCode: string): boolean {
  return `${name}:`.startsWith(`${tagOfCode}:`);
}

function defaultOf(prefix: string): number {
  return Number(TAGS.find(({ name }) => name.startsWith(prefix))?.fallback);
}

describe('the table of all tags', () => {
  const tagsOfCode = listTagsOfCode();

  it('has every tag that the code knows', () => {
    assert.deepEqual(
      tagsOfCode.filter((tag) => !TAGS.some(({ name }) => isFormOf(name, tag))),
      [],
    );
  });

  it('has no tag that the code does not know', () => {
    assert.deepEqual(
      TAGS.map(({ name }) => name).filter((name) => !tagsOfCode.some((tag) => isFormOf(name, tag))),
      [],
    );
  });

  it('suggests no number for a setting', () => {
    assert.doesNotMatch(readText('docs/reference/tags.md'), /`ocf:\S+:[\d.]+`/);
  });

  it('has only examples that the agents and the balancing accept', () => {
    for (const { name, on } of SETTINGS) {
      assert.deepEqual(on.includes('cluster') ? listIgnoredTags([name]) : [], []);
    }
  });

  it('names exactly the objects on which a tag for repairs has an effect', () => {
    const forRepairs = [
      ...TAGS.filter(({ name }) => name.startsWith('ocf:repair:')),
      ...SETTINGS.filter(({ name }) => name.startsWith(AUTOREPAIR_PREFIX)),
    ];
    for (const { name, on } of forRepairs) {
      const clusters = {
        instance: taggedCluster({ instances: { web: [name] } }),
        group: taggedCluster({ group: [name] }),
        cluster: taggedCluster({ cluster: [name] }),
      };
      const accepting = Object.entries(clusters).filter(
        ([, cluster]) => listTagWarnings(cluster).length + listIgnoredTags(cluster.clusterTags).length === 0,
      );
      assert.deepEqual(
        accepting.map(([object]) => object),
        on,
        name,
      );
    }
  });

  it('has the pending tag and every outcome of a repair as the code reads them', () => {
    const records = TAGS.filter(({ name }) => name.includes(':TYPE:')).map(({ name }) =>
      parseRepairTag(name.replace('TYPE', 'failover').replace('TIME', '1763740800').replace('JOBS', '12+15')),
    );
    assert.deepEqual(
      records.map((read) => (read?.kind === 'result' ? read.result.outcome : read?.kind)).sort(),
      ['pending', ...REPAIR_OUTCOMES].sort(),
    );
  });

  it('has the same default numbers as the code', () => {
    const { cooldownMs, readmitAfterMs } = resolveNodePassSettings([], 3);
    const settings = readBalanceSettings(['ocf:balance:on']);
    assert.equal(defaultOf('ocf:node-offline:cooldown:'), cooldownMs / 1000);
    assert.equal(defaultOf('ocf:node-offline:readmit-after:'), readmitAfterMs / 1000);
    assert.equal(defaultOf('ocf:balance:threshold:'), settings?.threshold);
    assert.equal(defaultOf('ocf:balance:interval:'), settings?.intervalSeconds);
  });
});

it('no output and no page asks for the removal of a tag with the ID of an incident or a repair', () => {
  const files = ['test/src/**/*.golden', 'docs/**/*.md'].flatMap((files) => filesOf(files));
  const needsId = /remove-tags .*(maintd:|\b(result|pending):|ocf:repair:start:|[0-9a-f]{8}-[0-9a-f]{4}-)/;
  assert.deepEqual(
    files.filter((file) => needsId.test(readText(file))),
    [],
  );
});
