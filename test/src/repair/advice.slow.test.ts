// No advice may cost an instance its data, whatever its disk template, its policy and the states of its nodes.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { formatRemedy } from '../../../src/problems/remedy.ts';
import { adviseOnUnhealthyInstance } from '../../../src/repair/rules/advice.ts';
import { describeInstanceProblemCause } from '../../../src/repair/rules/problems.ts';
import { everyCase } from './every-case.ts';

const AWAY: readonly unknown[] = ['dead', 'unknown', 'offline-running'];

/** Each distinct answer of the decision table, with the facts that make advice dangerous. */
const answers = new Map<string, { cause: string; remedy: string; isDataAway: boolean; isErased: boolean }>();
for (const { placed, cases } of everyCase()) {
  const { template, primary, secondary = primary } = placed;
  const isDataAway =
    ['plain', 'file', 'drbd'].includes(template) && AWAY.includes(primary) && AWAY.includes(secondary);
  for (const { plan, nodes } of cases) {
    if (plan === undefined || plan.state === 'healthy') continue;
    const cause = describeInstanceProblemCause(plan).replaceAll(plan.instance, 'db');
    const remedy = formatRemedy(adviseOnUnhealthyInstance(plan, nodes, undefined)).replaceAll(
      plan.instance,
      'db',
    );
    const isErased = plan.action.kind === 'repair' && plan.action.step === 'reinstall';
    answers.set([cause, remedy, isDataAway, isErased].join(), { cause, remedy, isDataAway, isErased });
  }
}
const all = [...answers.values()];

function assertAll(selected: typeof all, remedy: RegExp): void {
  assert.notEqual(selected.length, 0);
  for (const answer of selected) assert.match(answer.remedy, remedy, `${answer.cause}: ${answer.remedy}`);
}

it('no cause contains a command, and neither a cause nor a remedy names the policy reinstall', () => {
  for (const { cause, remedy } of all) {
    assert.doesNotMatch(cause, /gnt-|\breinstall\b|enoperm|\n/);
    assert.doesNotMatch(remedy, /reinstall|recreate-disks|gnt-(node|instance) remove |\n/);
  }
});

it('while all copies are on nodes that are away, the advice is to return the node, and nothing that frees the repair', () => {
  const away = all.filter(({ isDataAway }) => isDataAway);
  assertAll(away, /gnt-ha readmit --bring-back P-/);
  assertAll(away, /^(?!.*(gnt-ha (fence|recover|repair|resume|setup)|remove-tags|modify|shutdown))/);
});

it('before disks are erased, the advice begins with how to prevent that', () => {
  assertAll(
    all.filter(({ isErased }) => isErased),
    /^A repair may erase its disks\. .*add-tags db \S+:suspend # /,
  );
});

it('an old copy is offered only after the safe remedy, and with its cost', () => {
  assertAll(
    all.filter(({ remedy }) => remedy.includes('--accept-old-copy')),
    /^Boot .* lost for good, this gives up the newer writes/,
  );
});
