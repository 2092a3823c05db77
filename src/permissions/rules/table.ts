// The table of permissions: what forbids each action that can harm a node, a guest or somebody's job.
// The functions in src/permissions perform these actions, and each of them asks this table itself. Planners ask it too,
// so that they can explain what will not happen. docs/reference/permissions.md is generated from this file.

import { isObserveOnly } from './observe-only.ts';

/** `automatic`: the agents and the maintenance daemon. `person`: a command. `rehearsal`: `gnt-ha rehearse`. */
export type Purpose = 'automatic' | 'rehearsal' | 'person';

/** What can forbid an action. `assessSituation` finds out which of these hold. */
export const FORBIDDING_CONDITIONS = {
  'no-quorum': 'This partition has no quorum, or Pacemaker does not answer.',
  minority: 'Like `no-quorum`, except that one of two nodes may continue alone.',
  'newer-master': 'Another master candidate has a newer configuration, with a different master.',
  'observe-only': 'The cluster has the tag `ocf:observe-only`.',
  pause: 'A pause is active, or the pauses cannot be read.',
  'timed-pause': 'A pause with an expiry time is active. Other pauses could block fencing forever.',
  'maintenance-mode': "Pacemaker's maintenance mode is on.",
  'fencing-off': 'Fencing is switched off in Pacemaker.',
  'queue-drained': "Ganeti's job queue is drained. Ganeti itself then refuses every new job.",
  'repairs-off': 'The cluster has the tag `ocf:repair:off`. Guests still migrate before a reboot.',
  'node-unknown': 'Pacemaker does not know the node.',
  'node-in-maintenance': 'The node is in maintenance, or in a rehearsal.',
  'node-in-standby': 'The node is in standby.',
  'costs-quorum': 'The node is up, and the cluster may have no quorum without it.',
} as const;

export type Condition = keyof typeof FORBIDDING_CONDITIONS;

/** The conditions that forbid an action, for each purpose. A purpose without a list is never allowed. */
export interface Permission extends Partial<Readonly<Record<Purpose, readonly Condition[]>>> {
  readonly does: string;
  /** The recovery of a node that a person has confirmed to be off needs the action, so observe-only allows that. */
  readonly isPartOfRecovery?: true;
}

/** Another part of the cluster may have the real master. */
const NOT_MASTER = ['newer-master', 'no-quorum'] as const;

/** Even the records of a repair stay as they are. */
const FROZEN = [...NOT_MASTER, 'queue-drained'] as const;

const UNATTENDED = [
  ...NOT_MASTER,
  'maintenance-mode',
  'pause',
  'queue-drained',
  'repairs-off',
  'observe-only',
] as const;

const ATTENDED = [...NOT_MASTER, 'pause', 'queue-drained'] as const;

const REPAIR = {
  automatic: UNATTENDED,
  rehearsal: ATTENDED,
  person: ATTENDED,
  isPartOfRecovery: true,
} as const;

const UNWANTED_FENCING = [
  'no-quorum',
  'node-unknown',
  'fencing-off',
  'observe-only',
  'maintenance-mode',
] as const;

const NODE_FLAGS = {
  automatic: [...NOT_MASTER, 'maintenance-mode', 'pause', 'observe-only'],
  rehearsal: ['no-quorum', 'pause'],
  person: ['no-quorum', 'pause'],
} as const;

const TABLE = {
  // power.ts
  fence: {
    does: 'cut the power of a node that reports a fault or is named in a command',
    automatic: [...UNWANTED_FENCING, 'node-in-maintenance', 'pause', 'costs-quorum'],
    rehearsal: [...UNWANTED_FENCING, 'pause', 'costs-quorum'],
    person: ['fencing-off', 'minority', 'node-unknown', 'costs-quorum'],
  },
  'fence-missing': {
    does: 'cut the power of a node that remains missing',
    automatic: [...UNWANTED_FENCING, 'node-in-maintenance', 'node-in-standby', 'pause'],
  },
  // Also while fencing is off: the tag `use-powercycle` is meant for such clusters, too.
  'power-cycle': {
    does: 'have noded reboot a node that has left Corosync, and tell Pacemaker when it has rebooted',
    automatic: [
      'no-quorum',
      'node-unknown',
      'observe-only',
      'maintenance-mode',
      'node-in-maintenance',
      'node-in-standby',
      'pause',
    ],
  },
  'confirm-off': { does: 'tell Pacemaker that a node is off', person: ['minority'] },
  'power-on': { does: 'switch a node on', rehearsal: [] },

  // jobs.ts
  'mark-offline': {
    does: 'mark a node offline',
    automatic: [...NOT_MASTER, 'pause', 'observe-only'],
    isPartOfRecovery: true,
  },
  'power-job': {
    does: 'have Ganeti switch a failed node off',
    automatic: [...NOT_MASTER, 'pause', 'observe-only'],
  },
  drain: { does: 'drain or undrain a node', ...NODE_FLAGS },
  readmit: { does: 'set a node online again', ...NODE_FLAGS },
  'start-instance': { does: 'start an instance', ...REPAIR },
  'stop-instance': { does: 'stop an instance', ...REPAIR },
  'move-instance': { does: 'fail over, migrate or move an instance, or its mirror', ...REPAIR },
  'reinstall-instance': { does: 'reinstall an instance on empty disks', ...REPAIR },
  'connect-mirror': { does: 'connect the two copies of a disk', ...REPAIR },
  balance: { does: 'let `hbal` move instances', automatic: UNATTENDED },
  'change-tags': {
    does: 'write the tags that record progress',
    automatic: FROZEN,
    rehearsal: FROZEN,
    person: FROZEN,
  },
  housekeeping: {
    does: "record a guest's own shutdown, or remove an expired suspension, before Ganeti's tools do",
    automatic: [...FROZEN, 'observe-only'],
    person: FROZEN,
  },
  'end-job': {
    does: 'cancel, kill or postpone a job that holds up a recovery',
    automatic: [...NOT_MASTER, 'pause', 'observe-only'],
    person: ATTENDED,
    isPartOfRecovery: true,
  },
  'fail-dead-job': {
    does: 'let luxid notice that the process of a job has died',
    automatic: ['observe-only'],
    person: [],
    isPartOfRecovery: true,
  },

  // master.ts and master-daemons.ts
  'take-master-role': {
    does: 'take the master role from another node',
    automatic: ['no-quorum', 'observe-only'],
    isPartOfRecovery: true,
  },
  'move-master-role': {
    does: 'ask Pacemaker to move the master role',
    automatic: UNATTENDED,
    rehearsal: ['observe-only', 'no-quorum'],
    person: ['observe-only', 'no-quorum'],
  },
  'control-master-daemons': {
    does: 'start or stop the master daemons on this node',
    automatic: ['observe-only'],
    isPartOfRecovery: true,
  },
  'assert-master': {
    does: "stop another node's master daemons, activate the master IP, or distribute the configuration",
    automatic: [...NOT_MASTER, 'observe-only'],
    rehearsal: ['no-quorum'],
    person: ['no-quorum'],
    isPartOfRecovery: true,
  },
  // In every mode, because a second master can run a guest twice.
  'follow-master': {
    does: 'on a node that has missed a change of master, record the working master and stop the master daemons',
    automatic: [],
    person: [],
  },
  'end-own-jobs': { does: 'kill the jobs of this node when its master daemons are stopped', automatic: [] },
  'give-up-configuration': {
    does: 'set a forked configuration aside, and accept the certificates of the working master',
    person: [],
  },

  // nodes.ts
  standby: {
    does: 'put a node into or out of standby, or disconnect or connect a remote node',
    automatic: ['observe-only'],
    rehearsal: ['maintenance-mode'],
    person: ['maintenance-mode'],
  },
  'run-on-node': { does: 'run the command of a rolling maintenance, such as `reboot`', person: ['pause'] },
  'restart-daemon': {
    does: "restart one of Ganeti's daemons, restore a master IP that has vanished, or fail a monitor so that Pacemaker does",
    automatic: ['observe-only', 'pause'],
  },
  'end-guest': {
    does: 'kill a QEMU process, or abort its migration',
    automatic: UNATTENDED,
    person: ATTENDED,
    isPartOfRecovery: true,
  },
  // A pause does not forbid this, because it only ends an outage that ganeti-ha has caused.
  'wake-guest': {
    does: 'resume a guest left paused by a migration that ganeti-ha started',
    automatic: [...NOT_MASTER, 'observe-only'],
    rehearsal: ['no-quorum'],
    person: ['no-quorum'],
  },
  'end-second-copy': { does: 'kill one copy of a guest that is running twice', person: [] },
  'choose-copy': { does: 'accept an outdated copy of a disk, or mark a replaced one as outdated', ...REPAIR },
  'remove-volume': { does: 'remove an old volume', rehearsal: ATTENDED, person: ATTENDED },
  'react-to-fault': { does: 'run the repair command of a node, or begin to empty it', automatic: UNATTENDED },

  // firewall.ts
  'block-dead-node': {
    does: 'reject traffic to a fenced node, and close the connections to it',
    automatic: [...NOT_MASTER, 'observe-only'],
    isPartOfRecovery: true,
  },
  'block-hung-noded': { does: 'refuse calls to a noded that hangs', automatic: UNATTENDED },
  shun: { does: 'drop the traffic of the nodes that `ganeti-shun` was told to switch off', automatic: [] },

  // Pacemaker, Ganeti and DRBD call us for these, and the function that answers asks the table: `holdFencing`;
  // `runGate` and `checkChange`; `syncDrbd` and `disconnectMirrors`.
  'fence-lost': { does: "let Pacemaker's own fencing proceed", automatic: ['timed-pause'] },
  'refuse-job': {
    does: "refuse a user's job in a hook (a replaced master refuses to start or move instances in every mode)",
    automatic: ['observe-only'],
  },
  'control-drbd': {
    does: 'disconnect a fenced DRBD peer, or keep the writes of a guest suspended (a pause resumes them)',
    automatic: ['observe-only'],
  },
} as const satisfies Readonly<Record<string, Permission>>;

export type GuardedAction = keyof typeof TABLE;

export const PERMISSIONS: Readonly<Record<GuardedAction, Permission>> = TABLE;

/** A condition that holds. `purpose`: the action is never allowed for this purpose. */
export interface Refusal {
  readonly kind: Condition | 'purpose';
  /** A clause for people. No code reads it. */
  readonly text: string;
  /** The condition may hold: what would tell has not answered. */
  readonly isUnknown?: true;
}

/** Who wants to act, and what holds at that moment. Plain data, made by `assessSituation`. Names are Ganeti's. */
export interface Situation {
  readonly purpose: Purpose;
  readonly conditions: readonly Refusal[];
  /**
   * The fenced nodes. While ganeti-ha only observes, Pacemaker fences none, so these are the nodes that a person has
   * confirmed to be off. That permission needs no record of its own, and ends when the node joins again.
   */
  readonly fenced: readonly string[];
  /** The nodes whose failure is the reason for the action. */
  readonly causes?: readonly (string | undefined)[];
}

/** Returns the first condition of the row that forbids the action, or undefined if the action is allowed. */
export function findRefusal(situation: Situation, action: GuardedAction): Refusal | undefined {
  const { purpose, conditions, fenced, causes = [] } = situation;
  const { [purpose]: forbidding, isPartOfRecovery, does } = PERMISSIONS[action];
  if (forbidding === undefined) return { kind: 'purpose', text: `ganeti-ha may not ${does} here` };
  // Scenario: `a-recovery-allows-nothing-for-the-next-failure`.
  const isRecovery = isPartOfRecovery === true && fenced.some((node) => causes.includes(node));
  return forbidding
    .filter((condition) => condition !== 'observe-only' || !isRecovery)
    .flatMap((condition) => conditions.filter(({ kind }) => kind === condition))
    .at(0);
}

export function isAllowed(situation: Situation, action: GuardedAction): boolean {
  return findRefusal(situation, action) === undefined;
}

/** For a planner that explains some conditions in its own way: the kind if it is one of these. */
export function kindAmong<Kind extends Condition>(
  refusal: Refusal,
  ...known: readonly Kind[]
): Kind | 'not-allowed' {
  return known.find((kind) => kind === refusal.kind) ?? 'not-allowed';
}

/** Narrows a situation to an action that is due because one of these nodes has failed. */
export function causedBy(situation: Situation, ...causes: readonly (string | undefined)[]): Situation {
  return { ...situation, causes };
}

/** For an action that serves the recovery of whichever node is fenced. */
export function forAnyRecovery(situation: Situation): Situation {
  return causedBy(situation, ...situation.fenced);
}

/** Whether the mode of the cluster alone forbids an automatic action. For settings and hooks, which observe no more. */
export function isForbiddenByMode(clusterTags: readonly string[], action: GuardedAction): boolean {
  return isObserveOnly(clusterTags) && PERMISSIONS[action].automatic?.includes('observe-only') !== false;
}
