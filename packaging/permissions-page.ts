// Generates docs/reference/permissions.md from the table of permissions.

import { type Condition, FORBIDDING_CONDITIONS, PERMISSIONS } from '../src/permissions/rules/table.ts';

const HEAD = `# Permissions: what blocks an action

ganeti-ha checks this table immediately before each action that can harm a node, a guest or another job.
\`gnt-ha why\`, \`gnt-ha status --all\` and \`gnt-ha check\` use the same table.
Being permitted is not enough to trigger an action. For example, a node is marked offline only when it is also proven dead.

Each cell lists the conditions that forbid the action:

- **automatic**: when the resource agents or the maintenance daemon act, including when a node reboots
- **rehearsal**: in \`gnt-ha rehearse\`
- **person**: in any other command

An asterisk marks the exception for [gnt-ha recover](../how-to/recover.md): the action is allowed in observe mode if it is part of recovering a node that you have confirmed to be off. In observe mode, a [replaced master](reasons/GNH109.md) also stops its own daemons if the new master has marked it offline.
`;

function formatCell(conditions: readonly Condition[] | undefined, isPartOfRecovery: boolean): string {
  if (conditions === undefined) return 'never done';
  const names = conditions.map((name) => (name === 'observe-only' && isPartOfRecovery ? `${name}\\*` : name));
  return names.join(', ') || 'always allowed';
}

export function permissionsPage(): string {
  const rows = Object.values(PERMISSIONS).map(({ does, automatic, rehearsal, person, isPartOfRecovery }) => {
    const cells = [automatic, rehearsal, person].map((cell) => formatCell(cell, isPartOfRecovery === true));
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
  ].join('\n');
}
