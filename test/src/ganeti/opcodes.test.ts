// Tests the opcodes that ganeti-ha builds.
// jobs.test.ts compares the opcodes for dead nodes with requests that a real luxid has accepted.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { failOverByChangingPrimary } from '../../../src/ganeti/job-preconditions.ts';
import {
  delay,
  failover,
  InvalidNameInOpcodeError,
  type JobReason,
  migrate,
  move,
  type Opcode,
  offlineNode,
  powerOffNode,
  reinstall,
  removeTags,
  replaceSecondary,
  setNodeFlags,
  setTags,
} from '../../../src/ganeti/opcodes.ts';
import { checkParameters } from '../../luxi-cluster/opcode-parameters.ts';

const WHY: JobReason = { source: 'ocf:ganeti:ganeti-node', text: 'h3 was fenced', nowMs: 1_753_000_000_123 };

for (const name of ['', ' ', '\t', 'h3 h2', 'h3\n', '-f', '--force', 'h3;reboot', '.', 'ａ']) {
  it(`no opcode is built for the invalid node name ${JSON.stringify(name)}`, () => {
    const refused = (error: unknown): boolean =>
      error instanceof InvalidNameInOpcodeError && error.message.includes(JSON.stringify(name));
    assert.throws(() => offlineNode(name, { autoPromote: false }, WHY), refused);
    assert.throws(() => powerOffNode(name, WHY), refused);
  });
}

it('a reason is sent in ASCII, because a luxid in the C locale refuses other characters', () => {
  const op = offlineNode('h3', { autoPromote: false }, { ...WHY, text: 'h3’s BMC: „später“\n😀' });
  assert.deepEqual(op.reason, [
    ['ocf:ganeti:ganeti-node', 'h3?s BMC: ?sp?ter???', 1_753_000_000_123_000_000],
  ]);
});

it('a node is drained or set online without force, and others are promoted only on request', () => {
  const { offline, drained, force, auto_promote } = setNodeFlags('h3.lab.test', { drained: true }, WHY);
  assert.deepEqual([offline, drained, force, auto_promote], [undefined, true, false, false]);
  const promoting = setNodeFlags('h3.lab.test', { drained: true, auto_promote: true }, WHY);
  assert.equal(promoting.auto_promote, true);
  const setOnline = setNodeFlags('h3.lab.test', { offline: false, powered: true }, WHY);
  assert.deepEqual([setOnline.offline, setOnline.powered, setOnline.force], [false, true, false]);
});

it('tags and flags are changed on exactly one node', () => {
  for (const make of [setTags, removeTags]) {
    const { kind, name, tags } = make({ kind: 'node', name: 'h3.lab.test' }, ['a:b'], WHY);
    assert.deepEqual([kind, name, tags], ['node', 'h3.lab.test', ['a:b']]);
    assert.throws(() => make({ kind: 'node', name: '' }, ['a:b'], WHY), InvalidNameInOpcodeError);
  }
  assert.throws(() => setNodeFlags('h3 h4', { offline: false }, WHY), InvalidNameInOpcodeError);
});

it('a node group may have any name, but not none', () => {
  assert.equal(removeTags({ kind: 'nodegroup', name: 'dc1/rack 2' }, ['a'], WHY).name, 'dc1/rack 2');
  assert.throws(() => removeTags({ kind: 'nodegroup', name: '' }, ['a'], WHY), InvalidNameInOpcodeError);
});

const HAIL = { kind: 'allocated', by: 'hail' } as const;
const SECONDARY = { kind: 'secondary' } as const;

/** Functions that build the opcodes of one repair step, for the instance with this name. */
const MADE: Readonly<Record<string, (name: string) => readonly Opcode[]>> = {
  'a new secondary': (name) => [replaceSecondary(name, { kind: 'allocated', by: 'hail' }, WHY)],
  'a migration': (name) => [migrate(name, HAIL, { allowFailover: true }, WHY)],
  'a failover': (name) => [failover(name, SECONDARY, WHY)],
  'a move': (name) => [move(name, 'h2.lab.test', WHY)],
  'a reinstallation': (name) => reinstall(name, { on: 'hail', isUp: true, start: true }, WHY),
  tags: (name) => [
    setTags({ kind: 'instance', name }, ['a'], WHY),
    removeTags({ kind: 'nodegroup', name }, ['a'], WHY),
  ],
  'a failover side by side': (name) => failOverByChangingPrimary(name, 'h2', WHY),
};

describe('an opcode of a repair', () => {
  for (const [title, make] of Object.entries(MADE)) {
    it(`for ${title} has all parameters that Ganeti requires and no unknown ones`, () => {
      for (const op of [...make('web.lab.test'), delay(1.5, WHY)]) {
        assert.deepEqual(checkParameters(op), { kind: 'done' });
      }
    });

    it(`for ${title} is not built for an invalid name`, () => {
      for (const name of ['', '..', 'a/b', 'a\0b', '\ud800', 'x'.repeat(256)]) {
        assert.throws(() => make(name), InvalidNameInOpcodeError);
      }
    });
  }

  it('is built for any name that Ganeti may be able to run', () => {
    for (const name of ['-x.example.org', 'web db', '*', '__proto__', 'a\nb', 'größe', 'x'.repeat(255)]) {
      assert.equal(failover(name, SECONDARY, WHY).instance_name, name);
      assert.equal(setTags({ kind: 'instance', name }, ['a'], WHY).name, name);
    }
  });

  it('has its reason in ASCII', () => {
    const why = { ...WHY, source: 'gnt-ha:repair:id', text: 'h3 is offline – dead' } as const;
    const [[source, text] = []] = failover('web', SECONDARY, why).reason as readonly (readonly unknown[])[];
    assert.deepEqual([source, text], ['gnt-ha:repair:id', 'h3 is offline ? dead']);
  });

  it('has normal priority, but an opcode for tags has high priority', () => {
    assert.equal(failover('web', HAIL, WHY).priority, 0);
    assert.equal(setTags({ kind: 'cluster' }, ['a'], WHY).priority, -10);
  });

  it('names an allocator only when Ganeti chooses the node, so not for a DRBD failover', () => {
    assert.equal('iallocator' in failover('web', SECONDARY, WHY), false);
    assert.equal(migrate('web', HAIL, { allowFailover: false }, WHY).iallocator, 'hail');
  });

  it('for a failover respects disk consistency and the policy of the node group', () => {
    const op = failover('web', SECONDARY, WHY);
    assert.deepEqual([op.ignore_consistency, op.ignore_ipolicy], [false, false]);
  });
});

describe('a reinstallation', () => {
  it('starts with a dry run while the instance is up', () => {
    const ops = reinstall('web', { on: 'hail', isUp: true, start: true }, WHY);
    assert.deepEqual(
      ops.map(({ dry_run: dry }) => dry),
      [true, undefined, undefined, undefined, undefined],
    );
  });

  it('starts an instance that was up before the first attempt', () => {
    const ids = reinstall('web', { on: 'hail', isUp: false, start: true }, WHY).map((op) => op.OP_ID);
    assert.deepEqual(ids, ['OP_INSTANCE_RECREATE_DISKS', 'OP_INSTANCE_REINSTALL', 'OP_INSTANCE_STARTUP']);
  });
});

it('tags of the cluster are set without a name', () => {
  const { kind, tags, name } = setTags({ kind: 'cluster' }, ['a:b'], WHY);
  assert.deepEqual([kind, tags, name], ['cluster', ['a:b'], undefined]);
});
