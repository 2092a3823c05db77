// Generates docs/reference/repair-decisions.md: how an instance is repaired, by disk template and node states.

import {
  KNOWN_DISK_TEMPLATES,
  type KnownDiskTemplate,
  type RepairBlockReason,
  type RepairInstance,
  type RepairNodeState,
  type RepairStepKind,
} from '../../../src/repair/facts.ts';
import type { DecisionTableNodeState, StorageKind } from '../../../src/repair/rules/decision-table.ts';
import { diagnoseInstance, getStorageKind } from '../../../src/repair/rules/diagnose.ts';

const HEAD = `# Repair decisions by disk template

The tables show the first step of each repair and, in parentheses, the [repair policy](../how-to/repair-policy.md) that the whole repair requires.
After each step ganeti-ha checks the instance again, so a failover of a DRBD instance is followed by rebuilding its mirror.

| state of a node | meaning |
| --- | --- |
| online | a healthy node |
| drained | you have drained it, or it has \`vm_capable=no\`; its disks are good |
| offline | it is offline in Ganeti and does not answer |
| offline, but up | it is offline in Ganeti, but it answers |
| unknown | it may be up or down |
`;

const TITLES: Readonly<Record<StorageKind, string>> = {
  mirrored: 'Disks on two nodes',
  shared: 'Shared storage, or no disk',
  local: 'Disks on one node',
};

/** Without `not-vm-capable`, because such a node is treated like a drained one. */
const STATES = {
  online: 'online',
  drained: 'drained',
  dead: 'offline',
  'offline-running': 'offline, but up',
  unknown: 'unknown',
} as const satisfies Record<DecisionTableNodeState, string>;

type Shown = keyof typeof STATES;

const STEPS: Readonly<Record<RepairStepKind, string>> = {
  start: 'start',
  'replace-secondary': 'new mirror',
  migrate: 'live migration',
  failover: 'start on another node',
  move: 'copy to another node',
  reinstall: 'reinstall on empty disks',
};

/** The tables show an instance that runs where Ganeti expects it, with a mirror in sync. So no other reason occurs. */
const BLOCK_TEXTS: Readonly<Partial<Record<RepairBlockReason, string>>> = {
  'node-unknown': 'wait',
  'node-running': 'nothing: it may be running',
  'last-copy': 'nothing: undrain the secondary',
  'admin-offline': 'nothing',
  rehearsal: 'nothing',
  'unknown-template': 'nothing',
  'no-target': 'wait',
};

const END = `## Exceptions

- An instance whose admin state is \`offline\` is never repaired.
- An instance that you have stopped stays stopped.
- An instance that should be running but is down is started. Every repair policy allows this.
- [What the nodes report](../explanation/data-safety.md) about an instance can block any step, and so can an [outdated DRBD copy](../how-to/drbd.md).
- Local disks are copied to another node only after a [hardware fault](../how-to/hardware-faults.md) or repeated failed starts, because Ganeti stops the instance meanwhile.
- "It may be running" means that the instance may still be running on the offline node. Fence that node, or set it online with \`gnt-ha readmit NODE\`.
- "Undrain the secondary" means that only the secondary node has a good copy, and Ganeti starts nothing on a drained node.
`;

export function repairPage(): string {
  const kinds: readonly StorageKind[] = ['mirrored', 'shared', 'local'];
  return [HEAD, ...kinds.map(storageSection), END].join('\n');
}

function storageSection(storage: StorageKind): string {
  const templates = KNOWN_DISK_TEMPLATES.filter((template) => getStorageKind({ template }) === storage);
  const [template] = templates;
  if (template === undefined) return '';
  const states = Object.keys(STATES) as Shown[];
  const secondaries = storage === 'mirrored' ? states : [undefined];
  const columns = secondaries.map((state) =>
    state === undefined ? 'what is done' : `secondary ${STATES[state]}`,
  );
  const rows = states.map((primary) => [
    STATES[primary],
    ...secondaries.map((secondary) => cell(template, primary, secondary)),
  ]);
  const names = templates.map((name) => `\`${name}\``).join(', ');
  const table = [['primary', ...columns], ['primary', ...columns].map(() => '---'), ...rows];
  return `## ${TITLES[storage]}\n\nFor ${names}:\n\n${table.map((cells) => `| ${cells.join(' | ')} |\n`).join('')}`;
}

function cell(template: KnownDiskTemplate, primary: Shown, secondary: Shown | undefined): string {
  const node = (name: string, state: RepairNodeState) => ({ name, group: 'uuid', state });
  const instance: RepairInstance = {
    name: 'web1',
    template,
    adminState: 'up',
    primary: 'primary',
    secondary: secondary && 'secondary',
    tags: [],
    memory: 0,
    disk: 0,
    observed: {
      state: primary === 'dead' ? { kind: 'down' } : { kind: 'running', hasRuntime: true },
      mirror: 'in-sync',
    },
  };
  const diagnosis = diagnoseInstance(instance, {
    primary: node('primary', primary),
    secondary: secondary && node('secondary', secondary),
    hasOtherNode: true,
  });
  switch (diagnosis.kind) {
    case 'healthy':
      return 'healthy';
    case 'broken':
      return `${STEPS[diagnosis.step]} (\`${diagnosis.type}\`)`;
    case 'blocked':
      return BLOCK_TEXTS[diagnosis.rule] ?? diagnosis.rule;
    default:
      return diagnosis satisfies never;
  }
}
