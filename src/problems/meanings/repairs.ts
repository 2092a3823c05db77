// The reason codes about instances, their repairs, and the maintenance daemon.

import { Reason } from '../codes.ts';
import type { ReasonCodeDefinition } from './meaning.ts';

/** The meanings of the codes GNH400 to GNH499. */
export const REPAIR_REASON_CODE_DEFINITIONS = {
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
  [Reason.instanceRefused]: {
    severity: 'warning',
    title: 'an instance is left out',
    origin: 'daemon',
    is: ['harmless'],
  },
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
  [Reason.instanceStateUnknown]: {
    severity: 'warning',
    title: 'state of an instance unknown',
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
  [Reason.diskRequestsFail]: {
    severity: 'critical',
    title: 'the disk requests of a guest fail',
    origin: 'daemon',
    is: ['of-guests'],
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
} satisfies Record<string, ReasonCodeDefinition>;
