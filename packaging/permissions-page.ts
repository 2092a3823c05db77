// Generates docs/reference/permissions.md from the table of permissions.

import { type Condition, FORBIDDING_CONDITIONS, PERMISSIONS } from '../src/permissions/rules/table.ts';

const HEAD = `# Permissions: what blocks an action

ganeti-ha checks this table immediately before each action that can harm a node, a guest or somebody's job.
\`gnt-ha why\`, \`gnt-ha status --all\` and \`gnt-ha check\` use the same table.
An action also needs its own reason. For example, a node is only marked offline when it is proven dead.

Each cell lists the conditions that forbid the action:

- **automatic**: when the resource agents or the maintenance daemon act, also for a node that reboots
- **rehearsal**: in \`gnt-ha rehearse\`
- **person**: in any other command

An asterisk marks the exception for [gnt-ha recover](../how-to/recover.md): observe-only allows the action if it is due to a node that you have confirmed to be off.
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
