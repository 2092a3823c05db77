// Writes are given up only with consent, whatever a plan says.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { EVENT_LOG_FILE } from '../../../src/env/paths.ts';
import { makeOutdatedDrbdCopiesPromotable } from '../../../src/repair/outdated-drbd-copies.ts';
import { readUnexpiredProblemFiles } from '../../../src/state/problems.ts';
import { scopedMachine } from '../ganeti/on-machine.ts';
import { clusterOf, INSTANCE_STATES, instance, NOW, P, passOf, withObserved } from './small-cluster.ts';

const SECONDARY = 'h3.lab.test';

function deadPrimaryWithOldCopy() {
  const tags = [`${P}pending:failover:id-1:${NOW}:`];
  const db = instance('db', { template: 'drbd', secondary: SECONDARY, mayUseOldCopy: true, tags });
  return withObserved(clusterOf([db], { clusterTags: [`${P}failover`] }), {
    state: INSTANCE_STATES.down,
    mirror: 'behind',
    badCopies: [{ node: SECONDARY, kind: 'outdated', sinceMs: 0 }],
  });
}

for (const [title, hasConsent] of [
  ['a planned failover to an old copy is dropped without consent, and DRBD is not touched', false],
  ['a failover to an old copy is dropped and reported if its writes cannot be given up', true],
] as const) {
  it(title, async () => {
    const { env } = scopedMachine();
    const pass = passOf(deadPrimaryWithOldCopy());
    const instances = pass.plan.instances.map((instancePlan) => ({
      ...instancePlan,
      subject: { ...instancePlan.subject, mayUseOldCopy: hasConsent },
    }));
    const snapshot = { ...pass, plan: { ...pass.plan, instances } };
    assert.equal(snapshot.plan.instances[0]?.action.kind, 'repair');
    const { plan } = await makeOutdatedDrbdCopiesPromotable({ env, trigger: 'maintd' }, snapshot);
    assert.equal(env.files.read(EVENT_LOG_FILE).value?.includes('writes-given-up') ?? false, false);
    const codes = readUnexpiredProblemFiles(env).flatMap(({ problems }) => problems.map(({ code }) => code));
    assert.deepEqual([plan.instances, codes], [[], hasConsent ? ['GNH406'] : []]);
  });
}
