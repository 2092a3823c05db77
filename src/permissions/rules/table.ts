// The permissions table: what forbids each action that can harm a node, a guest or somebody's job.
// Each function in src/permissions consults this table before it acts. Planners consult it too, to explain
// what will not happen. docs/reference/permissions.md is generated from this file.

import {
  type ClusterCondition,
  type Condition,
  EXCEPTIONS,
  type Exception,
  MAX_SITUATION_AGE_MS,
} from './conditions.ts';
import { isObserveOnly } from './observe-only.ts';

/**
 * Who wants to act: the agents and the daemon (`automatic`), `gnt-ha rehearse`, or another command
 * (`person`).
 */
export type Purpose = 'automatic' | 'rehearsal' | 'person';

/** The conditions that forbid an action, for each purpose. A purpose without a list is never allowed. */
export interface Permission extends Partial<Readonly<Record<Purpose, readonly Condition[]>>> {
  /** The description of the action, as a verb phrase for messages and the reference page. */
  readonly does: string;
  /** Whether observe mode allows the action for a node that an administrator has confirmed to be off. */
  readonly isPartOfRecovery?: true;
  /** The circumstance that lifts one of the row's conditions. */
  readonly exception?: Exception;
  /** Whether an old situation is accepted, because Pacemaker's timeout for the master role is the limit. */
  readonly hasNoAgeLimit?: true;
}

/** The conditions under which another part of the cluster may have the real master. */
const NOT_MASTER = ['newer-master', 'no-quorum'] as const;

/** The conditions under which not even the tags that record a repair may change. */
const FROZEN = [...NOT_MASTER, 'queue-drained'] as const;

/** The conditions that forbid a repair which no administrator has requested. */
const UNATTENDED = [
  ...NOT_MASTER,
  'maintenance-mode',
  'pause',
  'queue-drained',
  'repairs-off',
  'observe-only',
] as const;

/** The conditions that forbid a repair even if an administrator requests it. */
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
  // A power cycle is allowed while fencing is off, because `use-powercycle` is meant for such clusters too.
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
  // Following the master is allowed in every mode, because a second master can run a guest twice.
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
  // A pause does not forbid waking a guest, which only ends an outage that ganeti-ha has caused.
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
  // A node blocks dead nodes before it takes the master role, so this row ignores who the master is.
  'block-dead-node': {
    does: 'reject traffic to a fenced node, and close the connections to it',
    automatic: ['no-quorum', 'observe-only'],
    hasNoAgeLimit: true,
    isPartOfRecovery: true,
  },
  'block-hung-noded': { does: 'refuse calls to a noded that hangs', automatic: UNATTENDED },
  shun: { does: 'drop the traffic of the nodes that `ganeti-shun` was told to switch off', automatic: [] },

  // For the remaining rows Pacemaker, Ganeti or DRBD calls us, and the function that answers consults the
  // table.
  // In the order of the rows: `holdFencing`; `runGate`, `checkChange`; `syncDrbd`, `disconnectMirrors`.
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

/** The name of an action that has a row in the permissions table. */
export type GuardedAction = keyof typeof TABLE;

/** The permissions table, with one row for each action. */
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

/** The reason why an action is forbidden. */
export interface Refusal {
  /**
   * The forbidding condition, `purpose` if the row never allows this caller, or `age` for an old situation.
   */
  readonly kind: Condition | 'purpose' | 'age';
  /** The reason as a clause for the administrator. Code must not parse it. */
  readonly text: string;
  /** Whether the condition is only assumed to hold, because its source did not answer or was not asked. */
  readonly isUnknown?: true;
}

/**
 * Who wants to act, and which forbidding conditions hold at that moment. A situation is plain data from
 * `assessSituation`, and uses Ganeti's node names.
 *
 * `Examined` lists the conditions that the situation's creator looks for. Asking for an action whose row
 * names any other condition does not compile.
 */
export interface Situation<Examined extends Condition = ClusterCondition> {
  readonly purpose: Purpose;
  /** When the reading of the cluster's state began, by the monotonic clock. */
  readonly observedMs: number;
  /** Whether each condition could be examined. An unexamined condition forbids an action as if it held. */
  readonly examined: Readonly<Record<Examined, boolean>>;
  /** The conditions that hold. */
  readonly conditions: readonly Refusal[];
  readonly exception?: Exception | undefined;
  /**
   * The fenced nodes. In observe mode Pacemaker fences none, so these are the nodes that an administrator has
   * confirmed to be off. That consent needs no record of its own, and ends when the node rejoins.
   */
  readonly fenced: readonly string[];
  /** The nodes whose failure is the reason for the action. */
  readonly causes?: readonly (string | undefined)[];
}

/** Returns an action's conditions that no exception lifts, or undefined if the purpose is never allowed. */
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
 * Returns the first condition that is known to forbid an action, ignoring the unexamined conditions.
 *
 * Planners use this function, because they also explain the master's decisions on hosts that cannot see
 * everything. Its result permits nothing: the function that acts consults the table again.
 */
export function predictRefusal(situation: Situation<never>, action: GuardedAction): Refusal | undefined {
  const forbidding = listForbidding(situation, action);
  if (forbidding === undefined) {
    return { kind: 'purpose', text: `ganeti-ha may not ${PERMISSIONS[action].does} here` };
  }

  for (const condition of forbidding) {
    const refusal = situation.conditions.find(({ kind }) => kind === condition);
    if (refusal !== undefined) return refusal;
  }
  return undefined;
}

/** Returns why an action is forbidden, counting unexamined conditions, or undefined if it is allowed. */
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

/** Returns why an action is forbidden at the monotonic time `nowMs`, also refusing an expired situation. */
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

/** Whether the permissions table allows an action, regardless of the situation's age. */
export function isAllowed<Action extends GuardedAction>(
  situation: NoInfer<SituationFor<Action>>,
  action: Action,
): boolean {
  return findRefusal(situation, action) === undefined;
}

/** Returns the refusal's kind if it is one that the caller explains itself, and `not-allowed` otherwise. */
export function narrowRefusalKind<Kind extends Condition>(
  refusal: Refusal,
  ...known: readonly Kind[]
): Kind | 'not-allowed' {
  return known.find((kind) => kind === refusal.kind) ?? 'not-allowed';
}

/** Returns the situation for an action that is due because one of the nodes in `causes` has failed. */
export function withFailedNodes<Given extends Situation<never>>(
  situation: Given,
  ...causes: readonly (string | undefined)[]
): Given {
  return { ...situation, causes };
}

/** Returns the situation for an action that serves the recovery of any fenced node. */
export function withAnyFencedNode<Given extends Situation<never>>(situation: Given): Given {
  return withFailedNodes(situation, ...situation.fenced);
}

/** Returns the situation with `exception` in force if `applies` is true, and unchanged otherwise. */
export function withException<Given extends Situation<never>>(
  situation: Given,
  exception: Exception,
  applies: boolean,
): Given {
  return applies ? { ...situation, exception } : situation;
}

/**
 * Whether observe mode forbids an automatic action. Hooks and settings use this, as they know only the tags.
 */
export function isForbiddenByMode(clusterTags: readonly string[], action: GuardedAction): boolean {
  return isObserveOnly(clusterTags) && PERMISSIONS[action].automatic?.includes('observe-only') !== false;
}
