// Tests that the pages on repairs agree with the code.

import assert from 'node:assert/strict';
import { describe, it, test } from 'node:test';
import { settingsFromTags } from '../../src/cluster/rules/settings.ts';
import { REPAIR_TYPES } from '../../src/repair/facts.ts';
import { DEFAULT_PRIORITY, tagWarnings } from '../../src/repair/rules/policy.ts';
import {
  AUTOREPAIR_PREFIX,
  DEFAULT_LIMITS,
  MAX_ID_LENGTH,
  OUTCOMES,
  readTag,
} from '../../src/repair/tags.ts';
import { DANGERS } from '../contract/harep-cases-danger.ts';
import { OTHERS } from '../contract/harep-cases-other.ts';
import { SAME } from '../contract/harep-cases-same.ts';
import { taggedCluster } from '../src/repair/small-cluster.ts';
import { readText } from './project.ts';

const PAGE = readText('docs/repair-tags.md');

/** Returns the rows of the table below a heading, each as a list of cells. */
function rows(heading: string): readonly (readonly string[])[] {
  const section = PAGE.split(`\n## ${heading}\n`)[1]?.split('\n## ')[0] ?? '';
  return [...section.matchAll(/^\| (`.*) \|$/gm)].map(([, row = '']) =>
    row.split(' | ').map((cell) => cell.replaceAll('`', '')),
  );
}

function first(heading: string): readonly string[] {
  return rows(heading).map(([cell = '']) => cell);
}

describe('docs/repair-tags.md', () => {
  it('lists every permission in the order of risk', () => {
    const words = first('Permission');
    assert.deepEqual(words.slice(0, REPAIR_TYPES.length), [...REPAIR_TYPES]);
    assert.deepEqual(
      words.slice(REPAIR_TYPES.length).map((word) => readTag(AUTOREPAIR_PREFIX + word)?.kind),
      ['suspend', 'suspend'],
    );
  });

  it('lists the pending tag and every outcome as the code reads them', () => {
    const [pending, ...results] = first('State of a repair').map((word) => readTag(AUTOREPAIR_PREFIX + word));
    assert.equal(pending?.kind, 'pending');
    assert.deepEqual(
      results.map((read) => read?.kind === 'result' && read.result.outcome).sort(),
      [...OUTCOMES].sort(),
    );
  });

  it('lists our own tags with exactly the objects on which they have an effect', () => {
    const heading = 'Order and limits';
    assert.equal(first(heading).length, 8);
    for (const [tag = '', objects = ''] of rows(heading)) {
      const objectKinds = objects.split(', ');
      const warned = {
        cluster: tagWarnings(taggedCluster({ cluster: [tag] })),
        group: tagWarnings(taggedCluster({ group: [tag] })),
        instance: tagWarnings(taggedCluster({ instances: { web: [tag] } })),
      };
      for (const [object, warnings] of Object.entries(warned))
        assert.equal(warnings.length, objectKinds.includes(object) ? 0 : 1, `${tag} on ${object}`);
    }
  });

  it('has the same defaults as the code', () => {
    const text = (tag: string): string =>
      rows('Order and limits').find(([cell]) => cell?.startsWith(tag))?.[2] ?? '';
    assert.match(text('ocf:repair:priority:'), new RegExp(`\\b${DEFAULT_PRIORITY} where there is none`));
    assert.match(text('ocf:repair:max:'), new RegExp(`\\b${DEFAULT_LIMITS.cluster} where there is none`));
    assert.match(text('ocf:repair:max-node:'), new RegExp(`\\b${DEFAULT_LIMITS.node} where there is none`));
    assert.ok(PAGE.includes(`up to ${MAX_ID_LENGTH} letters, digits`));
  });

  it('shows commands with tags that the code understands', () => {
    const commands = [...PAGE.matchAll(/^ {4}gnt-(\w+) add-tags (.*)$/gm)];
    assert.equal(commands.length, 4);
    for (const [, , rest = ''] of commands) {
      const tag = rest
        .slice(rest.indexOf(AUTOREPAIR_PREFIX))
        .replace(/\$\(date[^)]*\)/, '1763740800')
        .replace('$(uuidgen)', 'an-id');
      const read = readTag(tag);
      assert.ok(read !== undefined && read.kind !== 'unclear' && read.kind !== 'unreadable-suspend', tag);
    }
  });

  it('names only tags that the agents know', () => {
    const tags = [
      ...first('Order and limits'),
      ...first('Permission').map((word) => AUTOREPAIR_PREFIX + word),
    ];
    assert.deepEqual(settingsFromTags(tags, 3).warnings, []);
  });
});

const CASES = [...SAME, ...DANGERS, ...OTHERS];

test('each difference from harep has a row in the documentation, and each row has a test case', () => {
  const section = readText('docs/harep.md').split('\n## What is different\n')[1] ?? '';
  const rows = [...section.matchAll(/^\| ([A-Z].*?) \| \S.* \|$/gm)].map(([, difference]) => difference);
  const shown = new Set(CASES.flatMap(({ differs }) => differs ?? []));
  assert.deepEqual([...rows].sort(), [...shown].sort());
});

test('a test case names a difference exactly if gnt-ha must behave differently from harep', () => {
  const wrong = CASES.filter(({ ours, differs }) => (ours === 'same') !== (differs === undefined));
  assert.deepEqual(wrong, []);
});

test('a test case with a difference expects different results from gnt-ha and harep', () => {
  const sameCases = CASES.filter(({ ours, harep }) => {
    if (ours === 'same') return false;
    const keys = Object.keys(ours) as (keyof typeof ours)[];
    return keys.every((key) => JSON.stringify(ours[key]) === JSON.stringify(harep[key]));
  });
  assert.deepEqual(sameCases, []);
});
