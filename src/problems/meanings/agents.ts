// The reason codes about the OCF agents, the master role and the node daemons.

import { Reason } from '../codes.ts';
import type { ReasonCodeDefinition } from './meaning.ts';

/** The meanings of the codes GNH001 to GNH299. */
export const AGENT_REASON_CODE_DEFINITIONS = {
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
} satisfies Record<string, ReasonCodeDefinition>;
