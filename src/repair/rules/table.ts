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

/** What the state of a node means for the instances on it. */
export type HostStatus =
  | 'stays'
  /** The node runs and its copies are good, but no instance may stay there. */
  | 'leaves'
  | 'dead'
  /** The node is offline in Ganeti but still runs, so its instances may run too. */
  | 'lives'
  | 'unknown';

export const HOST_STATUS: Readonly<Record<RepairNodeState, HostStatus>> = {
  online: 'stays',
  drained: 'leaves',
  'not-vm-capable': 'leaves',
  offline: 'dead',
  'offline-running': 'lives',
  unknown: 'unknown',
};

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

const REINSTALL = repair(
  'reinstall',
  'reinstall',
  'no copy of its data can be reached; only a reinstall, on empty disks, would start it',
);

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
  Record<Exclude<Storage, 'mirrored'>, Readonly<Record<HostStatus, TableOutcome>>>
> = {
  shared: { stays: HEALTHY, leaves: MIGRATE, dead: FAILOVER, lives: RUNS, unknown: UNKNOWN },
  local: { stays: HEALTHY, leaves: MOVE, dead: REINSTALL, lives: RUNS, unknown: UNKNOWN },
};

/** By the state of the primary, then of the secondary. */
export const MIRRORED: Readonly<Record<HostStatus, Readonly<Record<HostStatus, TableOutcome>>>> = {
  stays: { stays: HEALTHY, leaves: REPLACE, dead: REPLACE, lives: REPLACE, unknown: UNKNOWN },
  leaves: {
    stays: MIGRATE_TO_SECONDARY,
    leaves: REPLACE_THEN_MIGRATE,
    dead: REPLACE_THEN_MIGRATE,
    lives: RUNS,
    unknown: UNKNOWN,
  },
  dead: { stays: FAILOVER_TO_SECONDARY, leaves: LAST_COPY, dead: REINSTALL, lives: RUNS, unknown: UNKNOWN },
  lives: { stays: RUNS, leaves: RUNS, dead: RUNS, lives: RUNS, unknown: UNKNOWN },
  unknown: { stays: UNKNOWN, leaves: UNKNOWN, dead: UNKNOWN, lives: UNKNOWN, unknown: UNKNOWN },
};

export const UNKNOWN_TEMPLATE = block(
  'unknown-template',
  'this version of ganeti-ha does not know its disk template; it is not repaired',
);
