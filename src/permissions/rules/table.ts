// The table of permissions: what forbids each action that can harm a node, a guest or somebody's job.
// The functions in src/permissions perform these actions, and each of them asks this table itself. Planners ask it too,
// so that they can explain what will not happen. docs/reference/permissions.md is generated from this file.

import {
  type ClusterCondition,
  type Condition,
  EXCEPTIONS,
  type Exception,
  MAX_SITUATION_AGE_MS,
} from './conditions.ts';
import { isObserveOnly } from './observe-only.ts';

/** `automatic`: the agents and the maintenance daemon. `person`: a command. `rehearsal`: `gnt-ha rehearse`. */
export type Purpose = 'automatic' | 'rehearsal' | 'person';

/** The conditions that forbid an action, for each purpose. A purpose without a list is never allowed. */
export interface Permission extends Partial<Readonly<Record<Purpose, readonly Condition[]>>> {
  readonly does: string;
  /** The recovery of a node that a person has confirmed to be off needs the action, so observe-only allows that. */
  readonly isPartOfRecovery?: true;
  readonly exception?: Exception;
  /** The action is a step of the master role's start or stop. Pacemaker's timeout limits it, not the situation's age. */
  readonly hasNoAgeLimit?: true;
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
  rehearsal: [...NOT_MASTER, 'pause'],
  person: [...NOT_MASTER, 'pause'],
} as const;

const ALWAYS = { automatic: [], rehearsal: [], person: [] } as const;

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
  'continue-alone': { does: 'give one of two nodes quorum, because the other one is off', person: [] },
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
  'start-instance': { does: 'start an instance', ...REPAIR, exception: 'reboot' },
  'stop-instance': { does: 'stop an instance', ...REPAIR, exception: 'reboot' },
  'move-instance': {
    does: 'fail over, migrate or move an instance, or its mirror',
    ...REPAIR,
    exception: 'reboot',
  },
  'reinstall-instance': { does: 'reinstall an instance on empty disks', ...REPAIR },
  'connect-mirror': { does: 'connect the two copies of a disk', ...REPAIR, exception: 'reboot' },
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
    does: 'cancel, kill or postpone a job that holds up a recovery, and remove its incomplete backup',
    automatic: [...NOT_MASTER, 'pause', 'observe-only'],
    person: ATTENDED,
    isPartOfRecovery: true,
  },
  'fail-dead-job': {
    does: 'let luxid notice that the process of a job has died',
    automatic: ['newer-master', 'observe-only'],
    person: ['newer-master'],
    isPartOfRecovery: true,
  },
  'try-queue': {
    does: 'run the trial job of `gnt-ha check`',
    rehearsal: ['newer-master'],
    person: ['newer-master'],
  },

  // queue.ts
  'drain-queue': { does: 'drain the job queue before the master role moves', automatic: ['observe-only'] },
  'restore-queue': {
    does: "take back a job, a filter or a drain of ganeti-ha, or restore an administrator's drain",
    ...ALWAYS,
  },

  // master.ts and master-daemons.ts
  'take-master-role': {
    does: 'take the master role from another node, stop earlier masters, and claim the votes of offline nodes',
    automatic: ['no-quorum', 'observe-only'],
    hasNoAgeLimit: true,
    isPartOfRecovery: true,
  },
  'move-master-role': {
    does: 'ask Pacemaker to move the master role',
    automatic: UNATTENDED,
    rehearsal: ['observe-only', 'no-quorum'],
    person: ['observe-only', 'no-quorum'],
    exception: 'reboot',
  },
  'control-master-daemons': {
    does: 'start or stop the master daemons on this node',
    automatic: ['observe-only'],
    exception: 'replaced-master',
    hasNoAgeLimit: true,
    isPartOfRecovery: true,
  },
  'assert-master': {
    does: "stop another node's master daemons, activate the master IP, or distribute the configuration",
    automatic: [...NOT_MASTER, 'observe-only'],
    rehearsal: NOT_MASTER,
    person: NOT_MASTER,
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
    automatic: ['observe-only', 'newer-master'],
    rehearsal: ['maintenance-mode', 'newer-master'],
    person: ['maintenance-mode', 'newer-master'],
  },
  'go-down': {
    does: 'put this node into standby and stop its unused DRBD devices, because it is shutting down',
    automatic: ['observe-only'],
  },
  'run-on-node': {
    does: 'run the command of a rolling maintenance, such as `reboot`',
    person: ['newer-master', 'pause'],
  },
  'restart-daemon': {
    does: "restart one of Ganeti's daemons, restore a master IP that has vanished, or fail a monitor so that Pacemaker does",
    automatic: ['observe-only', 'pause'],
  },
  'end-guest': {
    does: 'kill a QEMU process, or abort or complete its migration',
    automatic: UNATTENDED,
    person: ATTENDED,
    isPartOfRecovery: true,
  },
  // A pause does not forbid this, because it only ends an outage that ganeti-ha has caused.
  'wake-guest': {
    does: 'resume a guest left paused by a migration that ganeti-ha started',
    automatic: [...NOT_MASTER, 'observe-only'],
    rehearsal: NOT_MASTER,
    person: NOT_MASTER,
  },
  'end-second-copy': { does: 'kill one copy of a guest that is running twice', person: [] },
  'choose-copy': { does: 'accept an outdated copy of a disk, or mark a replaced one as outdated', ...REPAIR },
  'remove-volume': { does: 'remove an old volume', rehearsal: ATTENDED, person: ATTENDED },
  'react-to-fault': { does: 'run the repair command of a node, or begin to empty it', automatic: UNATTENDED },

  // orders.ts
  'obey-master': {
    does: 'carry out an order on this node that has passed this table on the master',
    ...ALWAYS,
  },

  // pacemaker.ts
  'clear-failures': { does: 'make Pacemaker forget a failure, and try again', ...ALWAYS },
  'free-wait-device': { does: 'enable the device that delays fencing, or delete a ban of it', ...ALWAYS },
  'configure-pacemaker': {
    does: 'turn on maintenance mode, or remove a setting that holds Pacemaker back',
    person: [],
  },

  // drbd.ts
  'answer-drbd': {
    does: "set DRBD's fencing policy, resume a device, or end a migration whose mirror is broken",
    ...ALWAYS,
  },

  // `runSetupSteps` asks the table before each step.
  'set-up': { does: 'carry out a step of `gnt-ha setup`', person: ['newer-master'] },

  // firewall.ts
  // A node does this before it takes the master role, so it does not depend on who the master is.
  'block-dead-node': {
    does: 'reject traffic to a fenced node, and close the connections to it',
    automatic: ['no-quorum', 'observe-only'],
    hasNoAgeLimit: true,
    isPartOfRecovery: true,
  },
  'block-hung-noded': { does: 'refuse calls to a noded that hangs', automatic: UNATTENDED },
  shun: { does: 'drop the traffic of the nodes that `ganeti-shun` was told to switch off', automatic: [] },

  // Pacemaker, Ganeti and DRBD call us for these, and the function that answers asks the table: `holdFencing`;
  // `runGate` and `checkChange`; `syncDrbd` and `disconnectMirrors`.
  'fence-lost': { does: "let Pacemaker's own fencing proceed", automatic: ['timed-pause'] },
  'refuse-job': {
    does: "refuse a user's job in a hook",
    automatic: ['observe-only'],
    exception: 'replaced-master',
  },
  'control-drbd': {
    does: 'disconnect a fenced DRBD peer, or keep the writes of a guest suspended (a pause resumes them)',
    automatic: ['observe-only'],
  },
} as const satisfies Readonly<Record<string, Permission>>;

export type GuardedAction = keyof typeof TABLE;

export const PERMISSIONS: Readonly<Record<GuardedAction, Permission>> = TABLE;

type NamedIn<Row> = Row extends unknown ? Extract<Row[keyof Row], readonly Condition[]>[number] : never;

/** The conditions that the row of an action names, for any purpose. */
type ConditionOf<Action extends GuardedAction> = NamedIn<(typeof TABLE)[Action]>;

/** A situation in which everything that can forbid the action has been examined. */
export type SituationFor<Action extends GuardedAction> = Situation<ConditionOf<Action>>;

/** The actions that are allowed for every purpose and in every situation. */
export type UnconditionalAction = {
  [Action in GuardedAction]: (typeof TABLE)[Action] extends typeof ALWAYS ? Action : never;
}[GuardedAction];

/** Why an action is forbidden. `purpose`: it is never allowed for this purpose. `age`: the situation is too old. */
export interface Refusal {
  readonly kind: Condition | 'purpose' | 'age';
  /** A clause for people. No code reads it. */
  readonly text: string;
  /** The condition may hold: its source has not answered, or was not asked. */
  readonly isUnknown?: true;
}

/**
 * Who wants to act, and what holds at that moment. Plain data, made by `assessSituation`. Names are Ganeti's.
 *
 * `Examined` lists the conditions that the maker of the situation looks for. Asking for an action whose row names any
 * other condition does not compile.
 */
export interface Situation<Examined extends Condition = ClusterCondition> {
  readonly purpose: Purpose;
  /** When the observation began, by the monotonic clock. */
  readonly observedMs: number;
  /** False for a condition that could not be examined this time. It forbids an action as if it held. */
  readonly examined: Readonly<Record<Examined, boolean>>;
  /** The conditions that hold. */
  readonly conditions: readonly Refusal[];
  readonly exception?: Exception | undefined;
  /**
   * The fenced nodes. While ganeti-ha only observes, Pacemaker fences none, so these are the nodes that a person has
   * confirmed to be off. That permission needs no record of its own, and ends when the node joins again.
   */
  readonly fenced: readonly string[];
  /** The nodes whose failure is the reason for the action. */
  readonly causes?: readonly (string | undefined)[];
}

/** Returns the conditions of the row that no exception lifts. Undefined if the row does not allow the purpose. */
function listForbidding(
  situation: Situation<never>,
  action: GuardedAction,
): readonly Condition[] | undefined {
  const { purpose, fenced, causes = [] } = situation;
  const { [purpose]: forbidding, isPartOfRecovery, exception } = PERMISSIONS[action];

  // Scenario: `a-recovery-allows-nothing-for-the-next-failure`.
  const isRecovery = isPartOfRecovery === true && fenced.some((node) => causes.includes(node));
  const isExcepted = exception !== undefined && exception === situation.exception;
  const lifted: readonly (Condition | false)[] = [
    isRecovery && 'observe-only',
    isExcepted && EXCEPTIONS[exception].lifts,
  ];

  return forbidding?.filter((condition) => !lifted.includes(condition));
}

/**
 * Returns the first condition of the row that was found to hold, and ignores those that nobody has examined.
 *
 * This is for planners, which also explain the master's decisions on hosts that cannot see everything. It permits
 * nothing: the function that acts asks the table again.
 */
export function predictRefusal(situation: Situation<never>, action: GuardedAction): Refusal | undefined {
  const forbidding = listForbidding(situation, action);
  if (forbidding === undefined) {
    return { kind: 'purpose', text: `ganeti-ha may not ${PERMISSIONS[action].does} here` };
  }

  return forbidding
    .flatMap((condition) => situation.conditions.filter(({ kind }) => kind === condition))
    .at(0);
}

/** Returns a condition of the row that holds or was not examined. Undefined if the action is allowed. */
export function findRefusal<Action extends GuardedAction>(
  situation: NoInfer<SituationFor<Action>>,
  action: Action,
): Refusal | undefined {
  const holding = predictRefusal(situation, action);
  if (holding !== undefined) return holding;

  const examined: Partial<Record<Condition, boolean>> = situation.examined;
  const kind = listForbidding(situation, action)?.find((condition) => examined[condition] !== true);
  return kind && { kind, text: `the condition "${kind}" could not be examined`, isUnknown: true };
}

/** Like `findRefusal`, but also refuses a situation that is too old. `nowMs`: the monotonic clock. */
export function findRefusalAt<Action extends GuardedAction>(
  nowMs: number,
  situation: NoInfer<SituationFor<Action>>,
  action: Action,
): Refusal | undefined {
  const refusal = findRefusal(situation, action);
  if (refusal !== undefined) return refusal;

  const { [situation.purpose]: forbidding, hasNoAgeLimit } = PERMISSIONS[action];
  const canExpire = hasNoAgeLimit !== true && forbidding?.length !== 0;
  const isRecent = nowMs - situation.observedMs <= MAX_SITUATION_AGE_MS;
  if (isRecent || !canExpire) return undefined;

  return { kind: 'age', text: 'the last observation of the cluster is too old' };
}

export function isAllowed<Action extends GuardedAction>(
  situation: NoInfer<SituationFor<Action>>,
  action: Action,
): boolean {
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
export function causedBy<Given extends Situation<never>>(
  situation: Given,
  ...causes: readonly (string | undefined)[]
): Given {
  return { ...situation, causes };
}

/** For an action that serves the recovery of whichever node is fenced. */
export function forAnyRecovery<Given extends Situation<never>>(situation: Given): Given {
  return causedBy(situation, ...situation.fenced);
}

/** Notes that the circumstances of an exception are given, if `applies` is true. */
export function withException<Given extends Situation<never>>(
  situation: Given,
  exception: Exception,
  applies: boolean,
): Given {
  return applies ? { ...situation, exception } : situation;
}

/** Whether the mode of the cluster alone forbids an automatic action. For settings and hooks, which observe no more. */
export function isForbiddenByMode(clusterTags: readonly string[], action: GuardedAction): boolean {
  return isObserveOnly(clusterTags) && PERMISSIONS[action].automatic?.includes('observe-only') !== false;
}
