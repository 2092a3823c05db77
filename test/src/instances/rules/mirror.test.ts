// The state of a mirror by the answers of its two nodes, and the tag that remembers since when it is behind.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  decideMirrorState,
  formatBehindTag,
  observeMirror,
  readBehindSince,
  readOldCopies,
  worseEnd,
} from '../../../../src/instances/rules/mirror.ts';
import { type Described, ON_DRBD, sightingOf } from '../sightings.ts';

const ENDS = [
  'in-sync',
  'sending',
  'receiving',
  'disconnected',
  'incomplete',
  'failed',
  'inactive',
  undefined,
] as const;

/** Rows: what the primary node says, on which the guest runs. Columns: what the secondary node says. */
const PAIRS = `
                in-sync  sending  receiving  disconnected  incomplete  failed   inactive  silent
  in-sync       in-sync  syncing  syncing    unknown       behind      behind   unknown   unknown
  sending       syncing  syncing  syncing    syncing       syncing     syncing  syncing   syncing
  receiving     syncing  syncing  syncing    syncing       syncing     syncing  syncing   syncing
  disconnected  behind   syncing  syncing    behind        behind      behind   behind    behind
  incomplete    behind   syncing  syncing    behind        behind      behind   behind    behind
  failed        behind   syncing  syncing    behind        behind      behind   behind    behind
  inactive      unknown  syncing  syncing    unknown       behind      behind   unknown   unknown
  silent        unknown  syncing  syncing    unknown       behind      behind   unknown   unknown
`;

const decide = (described: Described) => decideMirrorState(sightingOf({ instance: ON_DRBD, ...described }));

describe('a mirror', () => {
  it('has the state of the table for each pair of answers', () => {
    const decided = ENDS.map((a) => [a, ...ENDS.map((b) => decide({ a: 'running', drbd: { a, b } }))]);
    const rows = PAIRS.trim().split('\n');
    assert.deepEqual(
      [ENDS, ...decided].map((row) => row.map((cell) => cell ?? 'silent').join(' ')),
      rows.map((row) => row.trim().replaceAll(/ +/g, ' ')),
    );
  });

  it('is behind if its guest writes on while the secondary node is dead', () => {
    assert.equal(decide({ a: 'running', b: 'dead', drbd: { a: 'disconnected' } }), 'behind');
  });

  it('is not behind because its primary node has died, or no failover could ever start', () => {
    assert.equal(decide({ a: 'dead', drbd: { b: 'disconnected' } }), 'none');
  });

  it('counts as behind if only its secondary node has come back from a power cut', () => {
    for (const a of ['dead', 'no-reply'] as const) assert.equal(decide({ a, drbd: { b: 'lost' } }), 'behind');
    assert.equal(decide({ drbd: { a: 'lost', b: 'lost' } }), 'none');
  });

  it('is not behind because a failover has deactivated its disks', () => {
    assert.equal(decide({ a: 'dead', drbd: { b: 'inactive' } }), 'none');
    assert.equal(decide({ a: 'dead', job: 7, drbd: { b: 'lost' } }), 'none');
  });

  it('is behind if its guest has arrived on the secondary node, and writes alone there', () => {
    assert.equal(decide({ a: 'dead', b: 'running', drbd: { b: 'disconnected' } }), 'behind');
  });

  it('has a bad copy by the word of that node alone, also while a job works on the instance', () => {
    const sighting = sightingOf({ instance: ON_DRBD, a: 'dead', job: 7, drbd: { b: 'incomplete' } });
    assert.deepEqual(observeMirror(sighting).badCopies, [{ node: 'b', kind: 'incomplete' }]);
  });

  it('has no bad copy where the guest writes without a peer, although Ganeti calls that end faulty', () => {
    const observe = (b: 'in-sync' | 'disconnected') =>
      observeMirror(sightingOf({ instance: ON_DRBD, a: 'running', drbd: { a: 'failed', b } }));
    assert.deepEqual(observe('disconnected'), { mirror: 'behind' });
    assert.deepEqual(observe('in-sync').badCopies, [{ node: 'a', kind: 'failed' }]);
  });

  it('is refused by a secondary end that has given up, perhaps because of a failed migration', () => {
    const sighting = sightingOf({
      instance: ON_DRBD,
      a: 'running',
      drbd: { a: 'disconnected', b: 'failed' },
    });
    assert.equal(observeMirror(sighting).refusal, 'unexplained');
    const failedMigration = { job: 7, target: 'b' };
    assert.equal(observeMirror({ ...sighting, failedMigration }).refusal, 'after-migration');
  });

  it('is not marked for a device that a job is just putting together', () => {
    assert.equal(decide({ job: 7, drbd: { a: 'failed' } }), 'none');
  });

  it('is unknown if its primary node is dead, and the other node does not report its copy', () => {
    assert.equal(decide({ a: 'dead', drbd: {} }), 'unknown');
  });

  it('is not behind while no guest writes to it', () => {
    assert.equal(decide({ drbd: { a: 'disconnected' } }), 'none');
  });

  it('is in sync without a guest if both nodes say so', () => {
    assert.equal(decide({ drbd: { a: 'in-sync', b: 'in-sync' } }), 'in-sync');
  });

  it('does not exist on shared storage', () => {
    assert.equal(decide({ a: 'running', instance: { template: 'sharedfile' } }), 'none');
  });

  it('is only as good as its worst disk', () => {
    for (const end of ['sending', 'receiving', 'disconnected', 'incomplete', 'failed', 'inactive'] as const)
      assert.deepEqual([worseEnd('in-sync', end), worseEnd(end, 'in-sync')], [end, end]);
  });
});

describe('the time since when a copy is behind', () => {
  it('is read from the tag that was written, in whole seconds', () => {
    assert.equal(formatBehindTag(1_700_000_000_999), 'ocf:repair:mirror-behind:1700000000');
    assert.equal(readBehindSince(['production', formatBehindTag(1_700_000_000_999)]), 1_700_000_000_000);
  });

  it('belongs to the node in the tag, also after the roles have changed', () => {
    const tags = [formatBehindTag(9_000, 'b')];
    assert.deepEqual(readOldCopies({ tags, primary: 'a' }, 'b'), {
      primaryMs: undefined,
      secondaryMs: 9_000,
    });
    assert.deepEqual(readOldCopies({ tags, primary: 'b' }, 'a'), {
      primaryMs: 9_000,
      secondaryMs: undefined,
    });
  });

  it('says nothing about a new mirror if the tag names the node that it has replaced', () => {
    const tags = [formatBehindTag(9_000, 'c')];
    assert.deepEqual(readOldCopies({ tags, primary: 'a' }, 'b'), {
      primaryMs: undefined,
      secondaryMs: undefined,
    });
  });

  it('is missing without such a tag', () => assert.equal(readBehindSince(['production']), undefined));

  it('is the oldest of several tags', () => {
    assert.equal(readBehindSince([formatBehindTag(9_000), formatBehindTag(4_000)]), 4_000);
  });

  for (const text of ['', 'soon', '-5', '1e3', '9'.repeat(20)])
    it(`is the oldest possible if the tag says "${text}"`, () => {
      assert.equal(readBehindSince([`ocf:repair:mirror-behind:${text}`]), 0);
    });
});
