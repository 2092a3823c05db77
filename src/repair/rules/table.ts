// The decision table: from the storage of an instance and the states of its nodes to a repair step.

import type { RepairNodeState, RepairType, StepKind } from '../facts.ts';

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

/** A cell of the decision table. `type`: the riskiest kind of repair that is needed until the instance is healthy. */
export type TableOutcome =
  | { readonly kind: 'healthy' }
  | { readonly kind: 'broken'; readonly step: StepKind; readonly type: RepairType }
  | { readonly kind: 'blocked'; readonly rule: 'node-unknown' | 'node-running' | 'last-copy' };

const HEALTHY: TableOutcome = { kind: 'healthy' };

const UNKNOWN: TableOutcome = { kind: 'blocked', rule: 'node-unknown' };

/** The instance may still run on a node that is up, or its newest data may be there. */
const RUNS: TableOutcome = { kind: 'blocked', rule: 'node-running' };

/** The only good copy is on the secondary node, and Ganeti refuses a failover to that node. */
const LAST_COPY: TableOutcome = { kind: 'blocked', rule: 'last-copy' };

const REPLACE: TableOutcome = { kind: 'broken', step: 'replace-secondary', type: 'fix-storage' };

/** The instance cannot move to its secondary node, so it first gets a new one. */
const REPLACE_THEN_MIGRATE: TableOutcome = { kind: 'broken', step: 'replace-secondary', type: 'migrate' };

const MIGRATE: TableOutcome = { kind: 'broken', step: 'migrate', type: 'migrate' };

const FAILOVER: TableOutcome = { kind: 'broken', step: 'failover', type: 'failover' };

/** The instance is stopped while its disks are copied. */
const MOVE: TableOutcome = { kind: 'broken', step: 'move', type: 'failover' };

/** No copy of the data can be reached. */
const REINSTALL: TableOutcome = { kind: 'broken', step: 'reinstall', type: 'reinstall' };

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
    online: MIGRATE,
    drained: REPLACE_THEN_MIGRATE,
    dead: REPLACE_THEN_MIGRATE,
    'offline-running': RUNS,
    unknown: UNKNOWN,
  },
  dead: { online: FAILOVER, drained: LAST_COPY, dead: REINSTALL, 'offline-running': RUNS, unknown: UNKNOWN },
  'offline-running': { online: RUNS, drained: RUNS, dead: RUNS, 'offline-running': RUNS, unknown: UNKNOWN },
  unknown: { online: UNKNOWN, drained: UNKNOWN, dead: UNKNOWN, 'offline-running': UNKNOWN, unknown: UNKNOWN },
};
