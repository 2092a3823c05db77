// Generates docs/reference/permissions.md from the table of permissions.

import {
  FORBIDDING_CONDITIONS,
  type ForbiddingCondition,
  MAX_PERMISSION_CONTEXT_AGE_MS,
  PERMISSION_EXCEPTIONS,
} from '../../../src/permissions/rules/conditions.ts';
import { PERMISSIONS, type Permission } from '../../../src/permissions/rules/table.ts';

const HEAD = `# Permissions: what blocks an action

ganeti-ha checks this table before each action that can harm a node, a guest or another job.
\`gnt-ha why\`, \`gnt-ha status --all\` and \`gnt-ha check\` use the same table.
Being permitted is not enough to trigger an action. For example, a node is marked offline only when it is also proven dead.

A condition that could not be examined forbids an action as if it held. A master candidate that does not answer, however, does not count as a newer master, because a dead node would then block its own recovery.

Planned work observes the cluster again before each step. A repair pass observes it at its start, and again before it acts if its planning was slow. An observation that is older than ${MAX_PERMISSION_CONTEXT_AGE_MS / 60_000} minutes permits nothing, except for the steps that start and stop the master role, which Pacemaker's timeouts limit.

Each cell lists the conditions that forbid the action:

- **automatic**: when the resource agents or the maintenance daemon act, including when a node reboots
- **rehearsal**: in \`gnt-ha rehearse\`
- **person**: in any other command

An asterisk marks the exception for [gnt-ha recover](../how-to/recover.md): the action is allowed in observe mode if it is part of recovering a node that you have confirmed to be off. The [other exceptions](#the-exceptions) are named in parentheses.
`;

function formatCell(
  conditions: readonly ForbiddingCondition[] | undefined,
  { isPartOfRecovery, exception }: Permission,
): string {
  if (conditions === undefined) return 'never done';
  const names = conditions.map((name) => {
    const marked = name === 'observe-only' && isPartOfRecovery ? `${name}\\*` : name;
    return exception && PERMISSION_EXCEPTIONS[exception].lifts === name
      ? `${marked} (except ${exception})`
      : marked;
  });
  return names.join(', ') || 'always allowed';
}

export function permissionsPage(): string {
  const rows = Object.values(PERMISSIONS).map((row) => {
    const { does, automatic, rehearsal, person } = row;
    const cells = [automatic, rehearsal, person].map((cell) => formatCell(cell, row));
    return `| ${[does, ...cells].join(' | ')} |`;
  });
  return [
    HEAD,
    '| action | automatic | rehearsal | person |',
    '| --- | --- | --- | --- |',
    ...rows,
    '',
    '## The conditions',
    '',
    '| condition | meaning |',
    '| --- | --- |',
    ...Object.entries(FORBIDDING_CONDITIONS).map(([name, meaning]) => `| ${name} | ${meaning} |`),
    '',
    '## The exceptions',
    '',
    '| exception | when it applies |',
    '| --- | --- |',
    ...Object.entries(PERMISSION_EXCEPTIONS).map(([name, { when }]) => `| ${name} | ${when} |`),
    '',
  ].join('\n');
}
