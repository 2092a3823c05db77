// Which receivers of notifications setup writes, copies and removes.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { SetupFacts } from '../../../../src/setup/rules/facts.ts';
import { describeSetupStep } from '../../../../src/setup/rules/plan.ts';
import { findWebhookMistake, planNotificationReceivers } from '../../../../src/setup/rules/receivers.ts';

function factsWith(...lists: readonly (readonly string[])[]): SetupFacts {
  const nodes = lists.map((receivers, index) => ({ name: `h${index + 1}`, report: { receivers } }));
  return { self: 'h1', nodes } as unknown as SetupFacts;
}

const OLD = 'setup-mail-00000000';

const WEBHOOK = { target: 'https://user:SECRET@chat.example.org/hooks/SECRET', hash: 'abcdef0123' };

it('a new target replaces those of earlier runs on all nodes, and its secret is not shown', () => {
  const { steps, outline } = planNotificationReceivers(factsWith([OLD], [OLD]), [WEBHOOK]);
  assert.deepEqual(outline, [
    'notify the webhook at chat.example.org of failures, in place of 1 earlier receiver',
  ]);
  const shown = steps.map(describeSetupStep).join('\n');
  assert.doesNotMatch(shown, /SECRET/);
  assert.match(
    shown,
    /copyfile -n h2 \S+setup-webhook-abcdef01\n.*-n h1 -n h2 'rm -f \S+setup-mail-00000000'/,
  );
});

it('without --notify a new node gets the receivers of the master, and nothing is removed', () => {
  const { steps } = planNotificationReceivers(factsWith([OLD], [OLD, 'setup-mail-11111111'], []), undefined);
  assert.deepEqual(steps.map(describeSetupStep), [
    `gnt-cluster copyfile -n h3 /etc/ganeti-ha/notify.d/${OLD}`,
  ]);
});

it('a target cannot become a command or an option', () => {
  for (const target of ['mailto:root', 'mailto:ops+ha@example.org', 'http://[::1]:8065/hooks/a?b=c&d=$e']) {
    assert.equal(findWebhookMistake(target), undefined, target);
  }
  for (const target of [
    'ops@example.org',
    'mailto:-oQ/tmp',
    "https://a/';reboot;'",
    'https://a/"\nurl=b',
    'https://a\n@b/',
    'file:///etc',
  ]) {
    assert.ok(findWebhookMistake(target), target);
  }
});
