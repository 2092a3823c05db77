// What the plan of `gnt-ha setup` says about the nodes that gain root on all nodes.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { describeNewRootAccess } from '../../../src/cli/setup-plan.ts';
import { planCorosyncConf } from '../../../src/setup/rules/corosync.ts';
import { planClusterMembership } from '../../../src/setup/rules/plan.ts';
import { facts } from '../setup/rules/hosts.ts';

const MEMBER = { corosyncConf: planCorosyncConf(facts({ h1: {}, h2: {}, h3: {} })) };

const FOREIGN = { resources: 1, members: ['h1', 'h2', 'h3'] };

// Only h1 and h2 are master candidates.
for (const [title, reports, wanted] of [
  ['names each other node of a new cluster', { h1: {}, h2: {}, h3: {}, h4: {} }, 'h3.lab.test, h4.lab.test'],
  ['names only the node that joins', { h1: MEMBER, h2: MEMBER, h3: MEMBER, h4: {} }, 'h4.lab.test'],
  ['is silent if all nodes are master candidates', { h1: {}, h2: {} }, undefined],
  ['is silent if the nodes are in one cluster already', { h1: FOREIGN, h2: FOREIGN, h3: FOREIGN }, undefined],
] as const) {
  it(`the plan ${title}`, () => {
    const observed = facts(reports);
    const plan = planClusterMembership(observed);
    const text = describeNewRootAccess(
      observed,
      plan.kind === 'planned' ? plan.steps : assert.fail(plan.text),
    );
    assert.equal(/^let root on (.*) become root on ALL nodes/.exec(text)?.[1], wanted);
  });
}
