// When an instance returns to its node, and when its old volumes are removed.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { type FailbackInstance, planInstanceFailbacks } from '../../../src/maintenance/rules/failback.ts';
import {
  KEEP_VOLUMES_TAG,
  listTagsObsoleteOnReturnToNode,
  planFormerNodeTags,
} from '../../../src/state/former-node-tags.ts';

const FROM = 'ocf:repair:from:1:h3';
const REPLACED = 'ocf:repair:replaced:h3';

const DB: FailbackInstance = {
  name: 'db',
  storage: 'mirrored',
  primary: 'h1',
  secondary: 'h2',
  state: { kind: 'running', hasRuntime: true },
  shouldRun: true,
  memory: 128,
  tags: [FROM, REPLACED],
  mirror: 'in-sync',
  isInGroup: true,
  oldVolumes: ['xenvg/old'],
};

function stepsOf(change: Partial<FailbackInstance>, removesVolumes = true): readonly string[] {
  const instances = [{ ...DB, ...change }];
  const plans = planInstanceFailbacks({
    node: 'h3',
    instances,
    places: { targets: [] },
    bringsBack: true,
    removesVolumes,
  });
  return plans.flatMap(({ steps }) => steps.map(({ kind }) => kind)).filter((kind) => kind !== 'untag');
}

describe('a mirrored instance that a failure took away', () => {
  it('loses its old volumes, gets a new mirror, and migrates', () => {
    assert.deepEqual(stepsOf({}), ['remove-volumes', 'mirror', 'migrate']);
  });

  it('keeps its old volumes without the option', () => {
    assert.deepEqual(stepsOf({}, false), []);
  });

  it('names the command that removes doubtful old volumes, if they are in the way', () => {
    const instances = [{ ...DB, tags: [FROM] }];
    const facts = { node: 'h3', instances, places: { targets: [] }, bringsBack: true, removesVolumes: false };
    const [plan] = planInstanceFailbacks(facts);
    assert.match(
      plan?.left.join() ?? '',
      /in the way .* If you do not need them: ssh h3 lvremove -f xenvg\/old$/,
    );
  });

  const doubts: Readonly<Record<string, Partial<FailbackInstance>>> = {
    'the node does not list its volumes': { oldVolumes: undefined },
    'a repair has given up data': { tags: [...DB.tags, KEEP_VOLUMES_TAG] },
    'no repair has replaced that copy': { tags: [FROM] },
    'it does not run': { state: { kind: 'stopped' } },
    'its mirror is not known': { mirror: 'unknown' },
    'its mirror is resyncing': { mirror: 'syncing' },
    'its mirror is behind': { mirror: 'behind' },
    'only the node has the writes that were given up': {
      secondary: 'h3',
      mirror: 'behind',
      oldVolumes: [],
      givenUp: { node: 'h3', sinceMs: 1 },
    },
  };
  for (const [doubt, change] of Object.entries(doubts)) {
    it(`is not touched if ${doubt}`, () => assert.deepEqual(stepsOf(change), []));
  }

  it('does not migrate first if its copy on the node may be old', () => {
    assert.equal(stepsOf({ secondary: 'h3', oldVolumes: [], mirror: 'unknown' })[0], 'connect');
  });
});

it('an instance that has returned to its first node does not return to the nodes of later failures', () => {
  const tags = [FROM, ...planFormerNodeTags([FROM], 'h1').set];
  assert.deepEqual(listTagsObsoleteOnReturnToNode(tags, 'h1'), ['ocf:repair:from:2:h1']);
  assert.deepEqual(listTagsObsoleteOnReturnToNode(tags, 'h3'), tags);
});
