// The one table of all reason codes: the title of each, where it comes from, and what it means for other parts.

import { Reason, type ReasonCode } from './codes.ts';

/**
 * How a problem with this code gets into the health, which status, the page, the metrics and the messages show.
 * - `view`: it follows from a fresh snapshot. A monitor that says the same is older, so its word is not published.
 * - `monitor`: the monitor of some node publishes it, for as long as it finds it.
 * - `daemon`: the maintenance daemon publishes it, for as long as it finds it.
 * - `action`: an action of an agent has failed with it. It is published until an action succeeds on that node.
 * - `event`: it has happened once. It is published for some minutes, so that a message is sent.
 * - `command`: it only answers a command, so the person who typed that command has it already.
 */
export type Origin = 'view' | 'monitor' | 'daemon' | 'action' | 'event' | 'command';

export type Trait =
  /** No instance is repaired while it lasts. */
  | 'stops-repairs'
  /** Passes of the daemon do not end, or cannot submit their jobs. The next pass that ends replaces it. */
  | 'of-passes'
  /** What ganeti-ha has begun does not go on, so the cluster is not called `acting`. */
  | 'stalls'
  /** It comes from what the nodes say about an instance. The health shows it at once, in spite of `afterMs`. */
  | 'of-guests'
  /** One stage of a node or an instance that is away. It is announced once, not at each stage. */
  | 'absence'
  /** An administrator has begun planned work, and knows of it. */
  | 'planned'
  /** Planned work brings it about. */
  | 'follows-plan'
  /** An administrator has lowered the protection. */
  | 'chosen'
  /** It makes lines of `gnt-ha check` fail, so these lines are not shown as a second problem. */
  | 'fails-check'
  /** It holds up no rehearsal and no rolling maintenance. Neither does any `event`. */
  | 'harmless';

/**
 * - `critical`: an instance is down or its data is in danger, a recovery is stuck, or no failure would be handled.
 * - `warning`: everything else, such as lost redundancy or planned work. It can wait until the morning.
 */
export type Severity = 'warning' | 'critical';

interface Meaning {
  readonly severity: Severity;
  readonly title: string;
  readonly origin: Origin;
  readonly is?: readonly Trait[];
  /**
   * How long the maintenance daemon must have found it before it is shown. luxid may be busy or restarting, a node that
   * is gone is fenced within seconds, and a guest is started or adopted as quickly.
   */
  readonly afterMs?: number;
}

/**
 * The meaning of a code never changes. `docs/reference/reasons/CODE.md` explains what happened, what was not done and what to do.
 * A test compares these pages with this table.
 */
export const REASONS: Readonly<Record<ReasonCode, Meaning>> = {
  [Reason.unknownAction]: { severity: 'warning', title: 'unknown action', origin: 'command' },
  [Reason.invalidParameter]: { severity: 'critical', title: 'invalid parameter', origin: 'action' },
  [Reason.notRoot]: { severity: 'warning', title: 'not root', origin: 'command' },
  [Reason.ganetiNotInstalled]: { severity: 'warning', title: 'Ganeti is not installed', origin: 'action' },
  [Reason.noCluster]: {
    severity: 'warning',
    title: 'this node belongs to no Ganeti cluster',
    origin: 'monitor',
    is: ['fails-check'],
  },
  [Reason.ssconfUnreadable]: {
    severity: 'warning',
    title: 'ssconf cannot be read',
    origin: 'monitor',
    is: ['fails-check'],
  },
  [Reason.ownNameUnknown]: {
    severity: 'warning',
    title: "this node's name in Ganeti is unknown",
    origin: 'monitor',
  },
  [Reason.runStateUnwritable]: {
    severity: 'warning',
    title: 'run state cannot be written',
    origin: 'action',
  },
  [Reason.simulated]: {
    severity: 'warning',
    title: 'simulated condition',
    origin: 'monitor',
    is: ['fails-check'],
  },
  [Reason.simulationFileRefused]: {
    severity: 'warning',
    title: 'simulation file refused',
    origin: 'monitor',
    is: ['harmless'],
  },
  [Reason.internalError]: {
    severity: 'warning',
    title: 'internal error',
    origin: 'monitor',
    is: ['stops-repairs', 'of-passes'],
  },

  [Reason.notCandidate]: { severity: 'warning', title: 'not a master candidate', origin: 'action' },
  [Reason.noQuorum]: { severity: 'critical', title: 'no quorum', origin: 'view', is: ['fails-check'] },
  [Reason.newerConfiguration]: {
    severity: 'warning',
    title: 'newer configuration on another node',
    origin: 'action',
  },
  [Reason.candidateConfigurationUnknown]: {
    severity: 'warning',
    title: 'configuration of another candidate unknown',
    origin: 'action',
  },
  [Reason.oldMasterMayRun]: { severity: 'warning', title: 'old master may still be up', origin: 'action' },
  [Reason.masterFailoverFailed]: { severity: 'warning', title: 'master failover failed', origin: 'action' },
  [Reason.masterDaemonsNotStarted]: {
    severity: 'warning',
    title: 'master daemons did not start',
    origin: 'action',
  },
  [Reason.manualFailover]: {
    severity: 'warning',
    title: 'master role moved by a manual failover',
    origin: 'command',
  },
  [Reason.masterDisputed]: {
    severity: 'critical',
    title: 'nodes disagree about the master',
    origin: 'monitor',
    is: ['fails-check'],
  },
  [Reason.masterUnconfirmed]: { severity: 'warning', title: 'no node confirms the master', origin: 'action' },
  [Reason.masterDaemonSilent]: {
    severity: 'critical',
    title: 'luxid or wconfd does not answer',
    origin: 'action',
  },
  [Reason.optionalDaemonSilent]: {
    severity: 'warning',
    title: 'an optional daemon does not answer',
    origin: 'monitor',
    is: ['harmless'],
  },
  [Reason.masterIpMissing]: { severity: 'warning', title: 'master IP missing', origin: 'monitor' },
  [Reason.queueDrained]: {
    severity: 'warning',
    title: 'job queue drained',
    origin: 'view',
    is: ['stalls', 'fails-check'],
  },
  [Reason.masterDaemonsNotStopped]: {
    severity: 'critical',
    title: 'master daemons could not be stopped',
    origin: 'event',
  },

  [Reason.nodedSilent]: {
    severity: 'warning',
    title: 'noded does not answer',
    origin: 'monitor',
    is: ['fails-check'],
  },
  [Reason.confdSilent]: {
    severity: 'warning',
    title: 'confd does not answer',
    origin: 'monitor',
    is: ['fails-check'],
  },
  [Reason.cloneWithoutNotify]: {
    severity: 'warning',
    title: 'clone without notify',
    origin: 'monitor',
    is: ['harmless'],
  },
  [Reason.fencingOff]: { severity: 'critical', title: 'fencing is off', origin: 'view', is: ['fails-check'] },
  [Reason.nodeDaemonBusy]: { severity: 'warning', title: 'noded or confd is busy', origin: 'monitor' },
  [Reason.addressTaken]: {
    severity: 'warning',
    title: "another machine has a node's address",
    origin: 'monitor',
  },
  [Reason.fencingOnInObserveMode]: {
    severity: 'warning',
    title: 'fencing is on in observe mode',
    origin: 'view',
    is: ['fails-check'],
  },

  [Reason.clusterStateUnknown]: {
    severity: 'warning',
    title: 'cluster state unknown',
    origin: 'monitor',
    is: ['fails-check'],
  },
  [Reason.luxidUnusable]: {
    severity: 'critical',
    title: 'luxid does not work',
    origin: 'monitor',
    is: ['fails-check'],
  },
  [Reason.nodeNotFenced]: {
    severity: 'critical',
    title: 'node lost but not fenced',
    origin: 'view',
    is: ['absence', 'fails-check'],
  },
  [Reason.offlineLimitReached]: {
    severity: 'critical',
    title: 'too many nodes failed at once',
    origin: 'view',
    is: ['absence', 'fails-check'],
  },
  [Reason.nodeNotInPacemaker]: {
    severity: 'warning',
    title: 'node missing in Pacemaker, or its name is ambiguous',
    origin: 'view',
    is: ['absence', 'fails-check'],
  },
  [Reason.offlineJobFailed]: {
    severity: 'critical',
    title: 'offline job failed',
    origin: 'monitor',
    is: ['stalls'],
  },
  [Reason.powerJobFailed]: { severity: 'warning', title: 'power job failed', origin: 'event' },
  [Reason.nodeStateUnknown]: {
    severity: 'critical',
    title: 'state of a node unknown',
    origin: 'view',
    is: ['absence', 'fails-check'],
  },
  [Reason.nodeBackBeforeOffline]: {
    severity: 'warning',
    title: 'node came back before it was marked offline',
    origin: 'event',
  },
  [Reason.invalidClusterTag]: {
    severity: 'warning',
    title: 'cluster tag not understood',
    origin: 'view',
    is: ['harmless'],
  },
  [Reason.trafficNotBlocked]: {
    severity: 'warning',
    title: 'traffic to a fenced node not blocked',
    origin: 'monitor',
    is: ['harmless'],
  },
  [Reason.eventLogUnwritable]: {
    severity: 'warning',
    title: 'event log cannot be written',
    origin: 'monitor',
  },
  [Reason.nodeBackWithOldConfiguration]: {
    severity: 'warning',
    title: 'node is back with an old configuration',
    origin: 'monitor',
  },

  [Reason.paused]: { severity: 'warning', title: 'paused', origin: 'view', is: ['planned', 'fails-check'] },
  [Reason.pausesUnreadable]: {
    severity: 'warning',
    title: 'pauses cannot be read',
    origin: 'view',
    is: ['fails-check'],
  },
  [Reason.oneCandidateAtATime]: {
    severity: 'critical',
    title: 'only one master candidate is marked offline at a time',
    origin: 'view',
    is: ['absence', 'fails-check'],
  },

  [Reason.nodeBackButOffline]: {
    severity: 'warning',
    title: 'node is back, and stays offline',
    origin: 'view',
    is: ['fails-check', 'absence', 'follows-plan'],
  },
  [Reason.readmissionBlocked]: {
    severity: 'warning',
    title: 'node is back, and cannot be set online',
    origin: 'monitor',
    is: ['fails-check', 'absence'],
  },
  [Reason.readmissionFailed]: {
    severity: 'warning',
    title: 'job to set a node online failed',
    origin: 'event',
  },
  [Reason.nodeInMaintenance]: {
    severity: 'warning',
    title: 'a node is in maintenance',
    origin: 'view',
    is: ['planned', 'chosen', 'fails-check'],
  },

  [Reason.failedNodeAnswers]: {
    severity: 'critical',
    title: 'failed node still answers',
    origin: 'view',
    is: ['absence', 'fails-check'],
  },
  [Reason.recoveryWaitsForJob]: {
    severity: 'critical',
    title: 'a recovery waits for another job',
    origin: 'monitor',
    is: ['stalls'],
  },
  [Reason.noSuccessor]: {
    severity: 'warning',
    title: 'no node can take the master role',
    origin: 'view',
    is: ['follows-plan', 'fails-check'],
  },
  [Reason.noJobSlot]: {
    severity: 'critical',
    title: 'no job slot for an offline job',
    origin: 'monitor',
    is: ['stalls'],
  },
  [Reason.offlineJobFiltered]: {
    severity: 'critical',
    title: 'a job filter blocks an offline job',
    origin: 'monitor',
    is: ['stalls'],
  },

  [Reason.switchoverLeftJobs]: {
    severity: 'warning',
    title: 'the switchover did not wait for all jobs',
    origin: 'event',
  },
  [Reason.promotionScoreNotSet]: {
    severity: 'warning',
    title: 'promotion score not changed',
    origin: 'event',
  },

  [Reason.daemonSettingsUnwritable]: {
    severity: 'warning',
    title: "Ganeti's daemon settings cannot be changed",
    origin: 'monitor',
  },
  [Reason.confdOutdated]: {
    severity: 'warning',
    title: 'confd serves an old configuration',
    origin: 'monitor',
    is: ['fails-check'],
  },
  [Reason.kvmdStopped]: { severity: 'warning', title: 'kvmd is not running', origin: 'monitor' },
  [Reason.checksOutOfTime]: {
    severity: 'warning',
    title: 'not enough time for all checks',
    origin: 'monitor',
  },
  [Reason.diskUnwritable]: {
    severity: 'warning',
    title: 'disk full or read-only',
    origin: 'monitor',
    is: ['fails-check'],
  },

  [Reason.quorumAtRisk]: {
    severity: 'warning',
    title: 'the next failure would cause a loss of quorum',
    origin: 'view',
    is: ['follows-plan', 'fails-check'],
  },
  [Reason.nodeDown]: {
    severity: 'warning',
    title: 'a node is down',
    origin: 'view',
    is: ['absence', 'follows-plan', 'fails-check'],
  },
  [Reason.notSetUp]: { severity: 'warning', title: 'not set up', origin: 'view' },
  [Reason.noMaster]: { severity: 'critical', title: 'no master', origin: 'view', is: ['fails-check'] },
  [Reason.fenceDeviceStopped]: {
    severity: 'warning',
    title: 'a fence device is stopped',
    origin: 'view',
    is: ['fails-check'],
  },
  [Reason.masterUnreachable]: { severity: 'warning', title: 'the master cannot be reached', origin: 'view' },
  [Reason.monitorNotRunning]: {
    severity: 'warning',
    title: 'a monitor is not running',
    origin: 'daemon',
    is: ['follows-plan'],
  },
  [Reason.nextFailureNotHandled]: {
    severity: 'warning',
    title: 'the next failure may not be handled',
    origin: 'daemon',
  },

  [Reason.nodeNotReturned]: {
    severity: 'warning',
    title: 'a node has not returned',
    origin: 'monitor',
    is: ['absence'],
  },
  [Reason.missingNodeNotProvenOff]: {
    severity: 'critical',
    title: 'a missing node is not known to be off',
    origin: 'monitor',
    is: ['absence'],
  },
  [Reason.nodeShunned]: { severity: 'warning', title: 'a node is shunned', origin: 'daemon' },
  [Reason.shunningIncomplete]: {
    severity: 'warning',
    title: 'a node might not be blocking a shunned node',
    origin: 'daemon',
  },
  [Reason.fenceDeviceWrong]: {
    severity: 'critical',
    title: 'a fence device is known to be wrong',
    origin: 'view',
    is: ['fails-check'],
  },

  [Reason.repairsUnknown]: {
    severity: 'critical',
    title: 'repairs cannot be checked',
    origin: 'daemon',
    is: ['stops-repairs', 'of-passes'],
    afterMs: 60_000,
  },
  [Reason.repairFailed]: { severity: 'warning', title: 'repair failed', origin: 'daemon' },
  [Reason.repairNodeMayBeUp]: {
    severity: 'critical',
    title: 'no repair: the node may be up',
    origin: 'daemon',
    is: ['absence'],
    afterMs: 30_000,
  },
  [Reason.lastGoodCopy]: { severity: 'critical', title: 'no repair: last good copy', origin: 'daemon' },
  [Reason.noResources]: { severity: 'warning', title: 'repair waits for free resources', origin: 'daemon' },
  [Reason.invalidRepairTag]: {
    severity: 'warning',
    title: 'repair tag not understood',
    origin: 'daemon',
    is: ['harmless'],
  },
  [Reason.repairNotSubmitted]: {
    severity: 'critical',
    title: 'repair not submitted',
    origin: 'daemon',
    is: ['stops-repairs', 'of-passes'],
    afterMs: 60_000,
  },
  [Reason.repairsStopped]: { severity: 'warning', title: 'repairs stopped', origin: 'daemon' },
  [Reason.maintdNotRunning]: {
    severity: 'critical',
    title: 'maintenance daemon is not running',
    origin: 'view',
    is: ['stops-repairs'],
  },
  [Reason.maintdStuck]: {
    severity: 'critical',
    title: 'maintenance daemon is stuck or keeps restarting',
    origin: 'view',
    is: ['stops-repairs'],
  },
  [Reason.notMaster]: { severity: 'warning', title: 'not the master', origin: 'command' },
  [Reason.repairsAlreadyRunning]: {
    severity: 'warning',
    title: 'repairs are already running',
    origin: 'daemon',
    is: ['stops-repairs', 'of-passes'],
    afterMs: 60_000,
  },
  [Reason.instanceNameUnknown]: {
    severity: 'warning',
    title: 'instance name unknown or ambiguous',
    origin: 'command',
  },
  [Reason.jobNotStarting]: {
    severity: 'critical',
    title: 'a job does not start',
    origin: 'daemon',
    is: ['stops-repairs'],
  },
  [Reason.repairsOff]: {
    severity: 'warning',
    title: 'repairs are switched off',
    origin: 'view',
    is: ['chosen'],
  },
  [Reason.repairTooSlow]: { severity: 'warning', title: 'a repair is taking too long', origin: 'daemon' },
  [Reason.jobAborted]: { severity: 'warning', title: 'a job was aborted for a recovery', origin: 'event' },
  [Reason.nodeFault]: { severity: 'warning', title: 'a node reports a fault', origin: 'daemon' },
  [Reason.diagnosisFailed]: { severity: 'warning', title: 'a node cannot diagnose itself', origin: 'daemon' },
  [Reason.instanceRunsTwice]: {
    severity: 'critical',
    title: 'an instance runs twice',
    origin: 'daemon',
    is: ['of-guests', 'fails-check'],
  },
  [Reason.migrationInterrupted]: {
    severity: 'warning',
    title: 'a migration was interrupted',
    origin: 'daemon',
    is: ['of-guests'],
    afterMs: 30_000,
  },
  [Reason.instanceLocationUnknown]: {
    severity: 'warning',
    title: 'location of an instance unknown',
    origin: 'daemon',
    is: ['of-guests', 'absence'],
    afterMs: 30_000,
  },
  [Reason.instanceDown]: {
    severity: 'critical',
    title: 'an instance is not running',
    origin: 'daemon',
    is: ['of-guests', 'absence'],
    afterMs: 30_000,
  },
  [Reason.otherCopyUnusable]: {
    severity: 'critical',
    title: 'no failover: the other copy is old or incomplete',
    origin: 'daemon',
    is: ['of-guests'],
  },
  [Reason.mirrorBehind]: {
    severity: 'warning',
    title: 'a mirror is behind',
    origin: 'daemon',
    is: ['of-guests', 'follows-plan'],
    afterMs: 60_000,
  },
  [Reason.runtimeFileMissing]: {
    severity: 'warning',
    title: 'Ganeti has no runtime file for a guest',
    origin: 'daemon',
    is: ['of-guests'],
    afterMs: 30_000,
  },
  [Reason.instanceKeepsCrashing]: {
    severity: 'warning',
    title: 'an instance keeps crashing',
    origin: 'daemon',
    is: ['harmless'],
  },
  [Reason.ioSuspended]: {
    severity: 'critical',
    title: 'DRBD has suspended the I/O of a guest',
    origin: 'monitor',
  },
  [Reason.commonFault]: { severity: 'warning', title: 'most nodes report the same fault', origin: 'daemon' },
  [Reason.masterFault]: {
    severity: 'warning',
    title: 'the master reports a fault, and keeps its role',
    origin: 'daemon',
  },
  [Reason.storageLost]: {
    severity: 'critical',
    title: 'a node has lost its storage, and is not fenced',
    origin: 'daemon',
  },

  [Reason.placementRuleBroken]: { severity: 'warning', title: 'a placement rule is broken', origin: 'event' },
  [Reason.hailFailed]: { severity: 'warning', title: 'hail gives no advice', origin: 'event' },

  [Reason.notificationNotDelivered]: {
    severity: 'warning',
    title: 'a notification is not delivered',
    origin: 'daemon',
    is: ['harmless'],
  },
};

export function isReasonCode(text: string): text is ReasonCode {
  return Object.hasOwn(REASONS, text);
}

/** Returns a test for problems whose code has one of these traits, origins or severities. */
export function is(
  ...wanted: readonly (Trait | Origin | Severity)[]
): (problem: { readonly code: ReasonCode }) => boolean {
  return ({ code }) => {
    const { severity, origin, is: traits = [] } = REASONS[code];
    return [severity, origin, ...traits].some((found) => wanted.includes(found));
  };
}
