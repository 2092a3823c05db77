// The decision table: from the storage of an instance and the states of its nodes to a repair step.

import type { BlockReason, RepairNodeState, RepairType, StepKind } from '../facts.ts';

/** Where the data of an instance is. This decides how the instance can be repaired. */
export type Storage =
  /** On both of its nodes (DRBD). */
  | 'mirrored'
  /** On storage that all nodes can use, or there is no disk. */
  | 'shared'
  /** Only on its primary node. */
  | 'local';

/** The states that have rows and columns in the table. */
export type TableState = Exclude<RepairNodeState, 'not-vm-capable'>;

/** A node that is not vm_capable is like a drained one: it runs and its copies are good, but no instance may stay. */
export function toTableState(state: RepairNodeState): TableState {
  return state === 'not-vm-capable' ? 'drained' : state;
}

/** A cell of the decision table. The sentence is printed after the node states and names the consequence. */
export type TableOutcome =
  | { readonly kind: 'healthy' }
  | {
      readonly kind: 'broken';
      readonly step: StepKind;
      readonly type: RepairType;
      readonly sentence: string;
    }
  | { readonly kind: 'blocked'; readonly rule: BlockReason; readonly sentence: string };

function repair(step: StepKind, type: RepairType, sentence: string): TableOutcome {
  return { kind: 'broken', step, type, sentence };
}

function block(rule: BlockReason, sentence: string): TableOutcome {
  return { kind: 'blocked', rule, sentence };
}

const HEALTHY: TableOutcome = { kind: 'healthy' };

const UNKNOWN = block('node-unknown', 'it is not repaired until it is known whether that node is up');

const RUNS = block(
  'node-running',
  'it may still run on a node that is up, or its newest data may be there; it is not repaired',
);

const REPLACE = repair(
  'replace-secondary',
  'fix-storage',
  'its primary node has a good copy; a new secondary is created from that copy',
);

const REPLACE_THEN_MIGRATE = repair(
  'replace-secondary',
  'migrate',
  'it cannot move to its secondary node; first a new secondary is created from the good copy on its primary node',
);

const MIGRATE_TO_SECONDARY = repair(
  'migrate',
  'migrate',
  'it migrates to its secondary node; after that it needs a new secondary',
);

const FAILOVER_TO_SECONDARY = repair(
  'failover',
  'failover',
  'it fails over to its secondary node, which has a good copy; after that it needs a new secondary',
);

const LAST_COPY = block(
  'last-copy',
  'its only good copy is on its secondary node, and Ganeti refuses a failover to that node',
);

const REINSTALL = repair('reinstall', 'reinstall', 'no copy of its data can be reached');

const MIGRATE = repair('migrate', 'migrate', 'none of its data is on that node; it migrates to another node');

const FAILOVER = repair(
  'failover',
  'failover',
  'none of its data is on that node; it fails over to another node',
);

const MOVE = repair(
  'move',
  'failover',
  'its only good copy is on that node; the instance is stopped and copied to another node',
);

/** By the state of the primary. For instances with their data on one node, or on shared storage. */
export const ON_ONE_NODE: Readonly<
  Record<Exclude<Storage, 'mirrored'>, Readonly<Record<TableState, TableOutcome>>>
> = {
  shared: { online: HEALTHY, drained: MIGRATE, dead: FAILOVER, 'offline-running': RUNS, unknown: UNKNOWN },
  local: { online: HEALTHY, drained: MOVE, dead: REINSTALL, 'offline-running': RUNS, unknown: UNKNOWN },
};

/** By the state of the primary, then of the secondary. */
export const MIRRORED: Readonly<Record<TableState, Readonly<Record<TableState, TableOutcome>>>> = {
  online: { online: HEALTHY, drained: REPLACE, dead: REPLACE, 'offline-running': REPLACE, unknown: UNKNOWN },
  drained: {
    online: MIGRATE_TO_SECONDARY,
    drained: REPLACE_THEN_MIGRATE,
    dead: REPLACE_THEN_MIGRATE,
    'offline-running': RUNS,
    unknown: UNKNOWN,
  },
  dead: {
    online: FAILOVER_TO_SECONDARY,
    drained: LAST_COPY,
    dead: REINSTALL,
    'offline-running': RUNS,
    unknown: UNKNOWN,
  },
  'offline-running': { online: RUNS, drained: RUNS, dead: RUNS, 'offline-running': RUNS, unknown: UNKNOWN },
  unknown: { online: UNKNOWN, drained: UNKNOWN, dead: UNKNOWN, 'offline-running': UNKNOWN, unknown: UNKNOWN },
};

export const UNKNOWN_TEMPLATE = block(
  'unknown-template',
  'this version of ganeti-ha does not know its disk template; it is not repaired',
);
