// Tests how parameters, cluster tags and defaults give the settings.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import fc from 'fast-check';
import {
  resolveSettings,
  type Settings,
  settingsFromTags,
} from '../../../../src/cluster/rules/pass-settings.ts';
import { readParameters } from '../../../../src/ocf/call.ts';

const DEFAULTS = {
  evidence: 'fenced',
  limit: undefined,
  usePoweroff: false,
  cooldownMs: 600_000,
  drainOnLeave: false,
  onReturn: 'offline',
  readmitAfterMs: 600_000,
  warnings: [],
};

const count = (count: number) => ({ kind: 'count', count }) as const;
const THIRD = { kind: 'fraction', numerator: 1, denominator: 3 } as const;

const tagOf = (text: string): string => `ocf:node-offline:${text}`;

function resolve(tags: readonly string[], parameters = {}, nodeCount = 5): Settings {
  return resolveSettings(readParameters(parameters).parameters, tags, nodeCount);
}

/** Asserts that these tags have no effect beside the others, and that a warning names each. */
function assertUnused(unused: readonly string[], others: readonly string[] = []): void {
  for (const tag of unused) {
    const settings = settingsFromTags([tag, ...others], 5);
    assert.deepEqual({ ...settings, warnings: [] }, settingsFromTags(others, 5));
    assert.ok(settings.warnings.length === 1 && settings.warnings[0]?.includes(`tag ${tag} `), tag);
  }
}

it('the defaults apply without tags, and tags of other programs change nothing', () => {
  assert.deepEqual(resolve([]), DEFAULTS);
  const foreign = ['production', 'htools:iextags:x', 'ocf:other:mode:full'];
  assert.deepEqual(settingsFromTags(foreign, 5), settingsFromTags([], 5));
});

/** A tag, what it sets, and riskier or invalid tags that have no effect beside it. */
const TAGS: readonly [string, Partial<Settings>, string[]?][] = [
  ['use-poweroff', { usePoweroff: true }],
  ['drain-on-leave', { drainOnLeave: true }],
  ['evidence:lost', { evidence: 'lost' }],
  ['evidence:fenced', { evidence: 'fenced' }, ['evidence:lost']],
  ['max:1/3', { limit: THIRD }, ['max:2']],
  ['max:3', { limit: count(3) }, ['max:', 'max:-1', 'max:1/0', 'max:2.5']],
  ['cooldown:0', { cooldownMs: 0 }, ['cooldown:21601', 'cooldown:long', 'cooldown:-1']],
  ['cooldown:900', { cooldownMs: 900_000 }, ['cooldown:0']],
  ['on-return:readmit', { onReturn: 'readmit' }],
  ['on-return:offline', { onReturn: 'offline' }, ['on-return:readmit']],
  ['readmit-after:60', { readmitAfterMs: 60_000 }],
  ['readmit-after:86400', { readmitAfterMs: 86_400_000 }, ['readmit-after:60']],
];

for (const [tag, set, unused = []] of TAGS)
  it(`the tag ${tag} sets ${JSON.stringify(set)}`, () => {
    assert.deepEqual(resolve([tagOf(tag)]), { ...DEFAULTS, ...set });
    assertUnused(unused.map(tagOf), [tagOf(tag)]);
  });

it('each agent has a tag for its mode, and partial wins over full', () => {
  assert.equal(settingsFromTags(['ocf:ganeti-master:mode:full'], 5).masterMode, 'full');
  for (const mode of ['full', 'partial'])
    assert.equal(settingsFromTags([`ocf:ganeti-node:mode:${mode}`], 5).nodeMode, mode);
  assertUnused(['ocf:ganeti-node:mode:full'], ['ocf:ganeti-node:mode:partial']);
});

it('a misspelt or invalid tag changes nothing and causes a warning', () => {
  assertUnused(['use-powercyle', 'evidence:Lost', 'evidense:lost'].map(tagOf));
  assertUnused(['59', '86401', 'soon'].map((text) => tagOf(`readmit-after:${text}`)));
  assertUnused(['', '-1', '1.5', '99999', ' 1', '0x10', 'two'].map((text) => tagOf(`max:${text}`)));
  assertUnused(['1/0', '4/3', '1/', '/3', '1/2/3', '50%', '1:3', '½'].map((text) => tagOf(`max:${text}`)));
  assertUnused(['ocf:ganeti-node:mode:']);
});

it('a count is smaller than a fraction if there are enough nodes', () => {
  assert.deepEqual(resolve(['max:2', 'max:1/3'].map(tagOf), {}, 9).limit, count(2));
});

it('parameters override tags', () => {
  const tags = ['evidence:lost', 'max:1/3', 'on-return:readmit', 'readmit-after:900'].map(tagOf);
  const parameters = { evidence: 'fenced', max_offline: '2', on_return: 'offline', readmit_after: '60' };
  assert.deepEqual(resolve(tags, parameters), { ...DEFAULTS, limit: count(2), readmitAfterMs: 60_000 });
});

const prefix = fc.constantFrom(tagOf('max:'), tagOf('evidence:'), 'ocf:ganeti-master:mode:', 'ocf:');
const value = fc.constantFrom('1', '2', '1/3', '2/3', '0', 'fenced', 'lost', 'full', 'partial');
const ownTag = fc.tuple(prefix, fc.oneof(value, fc.string())).map((parts) => parts.join(''));
const anyTag = fc.oneof(fc.string(), ownTag);

it('the order of tags does not matter, and no tag causes an exception', () => {
  fc.assert(
    fc.property(fc.array(anyTag), fc.integer({ min: 0, max: 50 }), (tags, nodeCount) => {
      const forward = settingsFromTags(tags, nodeCount);
      const backward = settingsFromTags(tags.toReversed(), nodeCount);
      assert.deepEqual(
        { ...forward, warnings: [...forward.warnings].sort() },
        { ...backward, warnings: [...backward.warnings].sort() },
      );
    }),
  );
});

it('no other tag overrides the evidence fenced or a limit of 0', () => {
  fc.assert(
    fc.property(fc.array(anyTag), (tags) => {
      const { evidence } = settingsFromTags([...tags, 'ocf:node-offline:evidence:fenced'], 5);
      assert.equal(evidence, 'fenced');
      const { maxOffline } = settingsFromTags([...tags, 'ocf:node-offline:max:0'], 5);
      assert.ok(
        maxOffline?.kind === 'count' ? maxOffline.count === 0 : maxOffline?.numerator === 0,
        JSON.stringify(maxOffline),
      );
    }),
  );
});
