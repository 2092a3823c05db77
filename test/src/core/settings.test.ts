import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import fc from 'fast-check';
import { parseLimit, resolveSettings, settingsFromTags } from '../../../src/core/settings.ts';
import { readParameters } from '../../../src/ocf/call.ts';

const TAGS = [
  'ocf:node-offline:evidence:lost',
  'ocf:node-offline:max:1/3',
  'ocf:node-offline:use-poweroff',
  'unrelated',
];

const DEFAULTS = {
  evidence: 'fenced',
  limit: undefined,
  usePowercycle: false,
  usePoweroff: false,
  cooldownMs: 600_000,
  drainOnLeave: false,
  onReturn: 'offline',
  readmitAfterMs: 600_000,
  warnings: [],
};

it('by default only fenced nodes are marked offline, with the default limit', () => {
  assert.deepEqual(resolveSettings(readParameters({}).parameters, [], 3), DEFAULTS);
});

it('tags override the defaults', () => {
  assert.deepEqual(resolveSettings(readParameters({}).parameters, TAGS, 3), {
    ...DEFAULTS,
    evidence: 'lost',
    limit: { kind: 'fraction', numerator: 1, denominator: 3 },
    usePoweroff: true,
  });
});

it('parameters override tags', () => {
  const { parameters } = readParameters({ evidence: 'fenced', max_offline: '2' });
  const settings = resolveSettings(parameters, TAGS, 3);
  assert.equal(settings.evidence, 'fenced');
  assert.deepEqual(settings.limit, { kind: 'count', count: 2 });
});

it('the parameters for rejoined nodes override the tags', () => {
  const tags = ['ocf:node-offline:on-return:readmit', 'ocf:node-offline:readmit-after:900'];
  const tagged = resolveSettings(readParameters({}).parameters, tags, 3);
  assert.deepEqual([tagged.onReturn, tagged.readmitAfterMs], ['readmit', 900_000]);
  const { parameters } = readParameters({ on_return: 'offline', readmit_after: '60' });
  const settings = resolveSettings(parameters, tags, 3);
  assert.deepEqual([settings.onReturn, settings.readmitAfterMs], ['offline', 60_000]);
});

it('an unknown tag with the prefix of ganeti-ha causes a warning', () => {
  assert.equal(
    resolveSettings(readParameters({}).parameters, ['ocf:node-offline:evidense:lost'], 3).warnings.length,
    1,
  );
});

const NOTHING = {
  masterMode: undefined,
  nodeMode: undefined,
  usePowercycle: false,
  usePoweroff: false,
  evidence: undefined,
  maxOffline: undefined,
  cooldown: undefined,
  drainOnLeave: false,
  onReturn: undefined,
  readmitAfter: undefined,
  warnings: [],
};

it('tags of other programs set nothing and cause no warning', () => {
  assert.deepEqual(settingsFromTags(['production', 'htools:iextags:x', 'ocf:other:mode:full'], 5), NOTHING);
});

it('every supported tag is read', () => {
  const tags = [
    'ocf:ganeti-master:mode:full',
    'ocf:ganeti-node:mode:full',
    'ocf:node-offline:use-powercycle',
    'ocf:node-offline:use-poweroff',
    'ocf:node-offline:evidence:lost',
    'ocf:node-offline:max:1/3',
    'ocf:node-offline:cooldown:1800',
    'ocf:node-offline:drain-on-leave',
    'ocf:node-offline:on-return:readmit',
    'ocf:node-offline:readmit-after:900',
  ];
  assert.deepEqual(settingsFromTags(tags, 5), {
    masterMode: 'full',
    nodeMode: 'full',
    usePowercycle: true,
    usePoweroff: true,
    evidence: 'lost',
    maxOffline: { kind: 'fraction', numerator: 1, denominator: 3 },
    cooldown: 1800,
    drainOnLeave: true,
    onReturn: 'readmit',
    readmitAfter: 900,
    warnings: [],
  });
});

it('fenced wins over lost, partial wins over full, and both conflicts cause a warning', () => {
  const settings = settingsFromTags(
    [
      'ocf:node-offline:evidence:lost',
      'ocf:node-offline:evidence:fenced',
      'ocf:ganeti-node:mode:full',
      'ocf:ganeti-node:mode:partial',
    ],
    5,
  );
  assert.equal(settings.evidence, 'fenced');
  assert.equal(settings.nodeMode, 'partial');
  assert.equal(settings.warnings.length, 2);
});

it('the smaller of two limits wins, which may depend on the number of nodes', () => {
  const limit = (nodeCount: number): unknown =>
    settingsFromTags(['ocf:node-offline:max:2', 'ocf:node-offline:max:1/3'], nodeCount).maxOffline;
  assert.deepEqual(limit(5), { kind: 'fraction', numerator: 1, denominator: 3 });
  assert.deepEqual(limit(9), { kind: 'count', count: 2 });
});

it('a malformed tag has no effect on a valid one, and a warning names it', () => {
  for (const value of ['', '-1', '1/0', '4/3', '1/3/5', 'two', '2.5', '99999', '1:3', '½']) {
    const tags = [`ocf:node-offline:max:${value}`, 'ocf:node-offline:max:3'];
    const { maxOffline, warnings } = settingsFromTags(tags, 5);
    assert.deepEqual(maxOffline, { kind: 'count', count: 3 });
    assert.ok(warnings.length === 1 && warnings[0]?.includes(`ocf:node-offline:max:${value} `), value);
  }
});

it('a misspelt tag changes nothing and causes a warning', () => {
  for (const tag of [
    'ocf:node-offline:use-powercyle',
    'ocf:node-offline:evidence:Lost',
    'ocf:ganeti-node:mode:',
  ]) {
    const settings = settingsFromTags([tag], 5);
    assert.deepEqual({ ...settings, warnings: [] }, NOTHING);
    assert.ok(settings.warnings.length === 1 && settings.warnings[0]?.includes(tag), tag);
  }
});

const anyTag = fc.oneof(
  fc.string(),
  fc
    .tuple(
      fc.constantFrom(
        'ocf:node-offline:max:',
        'ocf:node-offline:evidence:',
        'ocf:ganeti-master:mode:',
        'ocf:',
      ),
      fc.oneof(
        fc.constantFrom('1', '2', '1/3', '2/3', '0', 'fenced', 'lost', 'full', 'partial'),
        fc.string(),
      ),
    )
    .map(([prefix, value]) => prefix + value),
);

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

it('offline wins over readmit, the longer wait wins, and invalid waits cause a warning', () => {
  const after = 'ocf:node-offline:readmit-after:';
  const settings = settingsFromTags(
    [
      'ocf:node-offline:on-return:readmit',
      'ocf:node-offline:on-return:offline',
      `${after}60`,
      `${after}86400`,
      `${after}59`,
      `${after}86401`,
      `${after}soon`,
    ],
    5,
  );
  assert.deepEqual([settings.onReturn, settings.readmitAfter], ['offline', 86_400]);
  assert.equal(settings.warnings.length, 5);
});

it('the longer of two cooldowns wins, and the maximum is six hours', () => {
  const tags = ['0', '900', '21601', 'long', '-1'].map((value) => `ocf:node-offline:cooldown:${value}`);
  const { cooldown, warnings } = settingsFromTags(tags, 5);
  assert.equal(cooldown, 900);
  assert.equal(warnings.length, 4);
  assert.equal(settingsFromTags(['ocf:node-offline:cooldown:0'], 5).cooldown, 0);
});

describe('an offline limit', () => {
  it('is a count or a fraction', () => {
    assert.deepEqual(parseLimit('2'), { kind: 'count', count: 2 });
    assert.deepEqual(parseLimit('1/3'), { kind: 'fraction', numerator: 1, denominator: 3 });
  });

  const invalid = ['', '-1', '1.5', '1/0', '4/3', '1/', '/3', '50%', 'two', '1/2/3', '0x10', '99999', ' 1'];
  for (const text of invalid)
    it(`is not read from "${text}"`, () => assert.equal(parseLimit(text), undefined));
});
