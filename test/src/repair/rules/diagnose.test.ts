// The diagnosis of an instance in special cases, and its texts.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { RepairInstance, RepairNodeState } from '../../../../src/repair/facts.ts';
import { diagnoseInstance } from '../../../../src/repair/rules/diagnose.ts';
import { FENCING_REHEARSAL_TAG } from '../../../../src/state/maintenance-tags.ts';
import { clusterOf, instance, observeAsExpected, withEvacuation } from '../small-cluster.ts';

function found(given: Partial<RepairInstance>, primary?: RepairNodeState, secondary?: RepairNodeState) {
  const node = (name: string, state: RepairNodeState | undefined) =>
    state && { name, group: 'uuid', state, because: 'so reported' };
  const web1 = instance('web1', { secondary: secondary && 'h2.lab.test', ...given });
  return diagnoseInstance(observeAsExpected(web1, primary), {
    primary: node('h1.lab.test', primary),
    secondary: node('h2.lab.test', secondary),
    hasOtherNode: true,
  });
}

function diagnoseEvacuated(given: Partial<RepairInstance>, hasOtherNode = true) {
  const primary = withEvacuation(clusterOf([])).nodes.get('h2.lab.test');
  const web1 = instance('web1', { primary: 'h2.lab.test', ...given });
  return diagnoseInstance(web1, { primary, secondary: undefined, hasOtherNode });
}

describe('the diagnosis of an instance', () => {
  it('asks for a copy of local disks only if their drained node has reported a fault', () => {
    for (const [adminState, type] of [
      ['up', 'failover'],
      ['down', 'migrate'],
    ] as const) {
      assert.equal(found({ template: 'plain', adminState }, 'drained').kind, 'healthy');
      assert.partialDeepStrictEqual(diagnoseEvacuated({ template: 'plain', adminState }), {
        step: 'move',
        type,
      });
    }
  });

  it('is "blocked" on a node in a rehearsal, unless the instance ran there', () => {
    const primary = {
      name: 'h1',
      group: 'uuid',
      state: 'dead',
      because: '',
      tags: [FENCING_REHEARSAL_TAG],
    } as const;
    const kinds = (['down', 'up'] as const).map(
      (adminState) =>
        diagnoseInstance(instance('web1', { template: 'sharedfile', adminState }), {
          primary,
          secondary: undefined,
          hasOtherNode: true,
        }).kind,
    );
    assert.deepEqual(kinds, ['blocked', 'broken']);
  });

  it('names the command to set a node online that is marked offline but running', () => {
    assert.match(JSON.stringify(found({}, 'offline-running')), /gnt-ha readmit --bring-back h1\.lab\.test"/);
    assert.match(
      JSON.stringify(found({ template: 'drbd' }, 'dead', 'offline-running')),
      /gnt-ha readmit --bring-back h2\.lab\.test"/,
    );
  });

  it('says if Ganeti does not list a node, or has no secondary for a DRBD instance', () => {
    assert.match(found({}).because, /Ganeti does not list h1\.lab\.test/);
    assert.match(found({ template: 'drbd' }, 'online').because, /Ganeti names none/);
    assert.match(
      found({ template: 'unknown', secondary: 'h2.lab.test' }, 'online').because,
      /does not list h2/,
    );
  });

  it('ignores the secondary if the disk template is not DRBD', () => {
    assert.equal(found({ template: 'rbd' }, 'online', 'unknown').kind, 'healthy');
  });

  it('depends on both nodes if the disk template is unknown', () => {
    const rule = (primary: RepairNodeState, secondary: RepairNodeState) => {
      const diagnosis = found({ template: 'unknown' }, primary, secondary);
      return diagnosis.kind === 'blocked' ? diagnosis.rule : diagnosis.kind;
    };
    assert.equal(rule('online', 'online'), 'healthy');
    assert.equal(rule('online', 'dead'), 'unknown-template');
    assert.equal(rule('drained', 'offline-running'), 'node-running');
    assert.equal(rule('unknown', 'dead'), 'node-unknown');
  });

  it('is "blocked" if the group has no other node for the only copy', () => {
    assert.deepEqual(
      ['plain', 'file'].map((template) => {
        const diagnosis = diagnoseEvacuated({ template: template as 'plain' | 'file' }, false);
        return diagnosis.kind === 'blocked' && diagnosis.rule;
      }),
      ['no-target', 'no-target'],
    );
  });
});
