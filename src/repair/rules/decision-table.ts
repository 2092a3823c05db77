// The decision table: from the storage of an instance and the states of its nodes to a repair step.

import type { RepairNodeState, RepairStepKind, RepairType } from '../facts.ts';

/** Where the data of an instance is, which decides how the instance can be repaired. */
export type StorageKind =
  /** The data is on both of the instance's nodes (DRBD). */
  | 'mirrored'
  /** The data is on storage that all nodes can use, or the instance has no disk. */
  | 'shared'
  /** The data is only on the primary node. */
  | 'local';

/** The node states that have rows and columns in the decision table. */
export type DecisionTableNodeState = Exclude<RepairNodeState, 'not-vm-capable'>;

/**
 * Maps a node state to its row or column in the repair decision table. A node that is not vm_capable is
 * treated as drained, because it too is up and has valid disks, but must be emptied.
 */
export function toDecisionTableNodeState(state: RepairNodeState): DecisionTableNodeState {
  return state === 'not-vm-capable' ? 'drained' : state;
}

/**
 * A cell of the repair decision table. `step` is the next repair step. If more steps have to follow, `type`
 * is the repair type of the riskiest of them all.
 */
export type DecisionTableOutcome =
  | { readonly kind: 'healthy' }
  | { readonly kind: 'broken'; readonly step: RepairStepKind; readonly type: RepairType }
  | { readonly kind: 'blocked'; readonly rule: 'node-unknown' | 'node-running' | 'last-copy' };

const HEALTHY: DecisionTableOutcome = { kind: 'healthy' };

const UNKNOWN: DecisionTableOutcome = { kind: 'blocked', rule: 'node-unknown' };

/** The outcome if an offline node is up, so that it may still run the instance or have its newest data. */
const RUNS: DecisionTableOutcome = { kind: 'blocked', rule: 'node-running' };

/** The outcome if the only good copy is on a drained secondary node, to which Ganeti refuses a failover. */
const LAST_COPY: DecisionTableOutcome = { kind: 'blocked', rule: 'last-copy' };

const REPLACE: DecisionTableOutcome = { kind: 'broken', step: 'replace-secondary', type: 'fix-storage' };

/** The outcome if the instance cannot move to its secondary node, and needs a new one first. */
const REPLACE_THEN_MIGRATE: DecisionTableOutcome = {
  kind: 'broken',
  step: 'replace-secondary',
  type: 'migrate',
};

const MIGRATE: DecisionTableOutcome = { kind: 'broken', step: 'migrate', type: 'migrate' };

const FAILOVER: DecisionTableOutcome = { kind: 'broken', step: 'failover', type: 'failover' };

/**
 * The outcome for local disks on a node that is evacuated for a fault. The instance is stopped while they are
 * copied, which a mere drain does not justify.
 * Scenario: `a-drain-does-not-stop-a-guest-with-local-disks`.
 */
export const COPY_LOCAL_DISKS: DecisionTableOutcome = { kind: 'broken', step: 'move', type: 'failover' };

/** The outcome if no copy of the data can be reached. */
const REINSTALL: DecisionTableOutcome = { kind: 'broken', step: 'reinstall', type: 'reinstall' };

/** The decision table for local and shared storage, by the state of the primary node. */
export const NON_DRBD_REPAIR_DECISIONS: Readonly<
  Record<Exclude<StorageKind, 'mirrored'>, Readonly<Record<DecisionTableNodeState, DecisionTableOutcome>>>
> = {
  shared: { online: HEALTHY, drained: MIGRATE, dead: FAILOVER, 'offline-running': RUNS, unknown: UNKNOWN },
  local: { online: HEALTHY, drained: HEALTHY, dead: REINSTALL, 'offline-running': RUNS, unknown: UNKNOWN },
};

/** The decision table for DRBD, by the state of the primary node and then of the secondary node. */
export const DRBD_REPAIR_DECISIONS: Readonly<
  Record<DecisionTableNodeState, Readonly<Record<DecisionTableNodeState, DecisionTableOutcome>>>
> = {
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
