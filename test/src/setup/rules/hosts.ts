// Hosts as they report themselves to `gnt-ha setup`, and the plan for them.

import assert from 'node:assert/strict';
import type { SbdReport } from '../../../../src/fencing/watchdog.ts';
import type { HostReport, SetupFacts } from '../../../../src/setup/rules/facts.ts';
import { describeSetupStep, planClusterMembership } from '../../../../src/setup/rules/plan.ts';

/** sbd runs, as setup leaves it. */
export const SBD: SbdReport = {
  isInstalled: true,
  isRunning: true,
  needsSystemd: true,
  hasDisk: false,
  timeoutSeconds: 15,
  path: '/dev/watchdog',
  device: { identity: 'iTCO_wdt', isActive: true },
};

/** Only its package is installed. */
export const IDLE_SBD: SbdReport = {
  ...SBD,
  isRunning: false,
  timeoutSeconds: 5,
  device: { identity: 'iTCO_wdt', isActive: false },
};

const PACKAGES = {
  canBeMember: true,
  canBeRemote: false,
  remoteKeyHash: 'a',
  members: [],
  connections: [],
  copies: {},
  receivers: [],
  hosts: { entries: [], isByTool: false },
  bmcAddresses: [],
  sbd: { ...IDLE_SBD, isInstalled: false },
  maintenanceMode: 'off',
  qdevice: { isInstalled: true, isConnected: false, authorityHash: '', keyHash: '' },
} as const;

export function facts(
  reports: Readonly<Record<string, Partial<HostReport> | undefined>>,
  offline: readonly string[] = [],
): SetupFacts {
  const nodes = Object.entries(reports).map(([hostname, report], index) => ({
    name: `${hostname}.lab.test`,
    addresses: [`192.0.2.${index + 1}`, `198.51.100.${index + 1}`],
    isCandidate: index < 2,
    isMasterCapable: true,
    wasMasterCapable: false,
    report: report && {
      ...PACKAGES,
      version: 'ganeti-ha 1',
      hostname,
      corosyncConf: '',
      resources: 0,
      isRunning: true,
      ...report,
    },
  }));
  return {
    clusterName: 'gnt',
    masterIp: '192.0.2.100',
    self: 'h1.lab.test',
    nodes,
    offline,
    tags: [],
    hasSystemd: true,
    maxMembers: 16,
    ssh: { sshPorts: new Map(), primaryIps: new Map() },
  };
}

/** Returns the new corosync.conf and the commands. */
export function planned(given: SetupFacts): { readonly conf: string; readonly commands: readonly string[] } {
  const plan = planClusterMembership(given);
  if (plan.kind !== 'planned') return assert.fail(plan.text);
  const conf = plan.steps.map((step) => ('file' in step ? step.content : '')).join('');
  const commands = plan.steps.map((step) =>
    'file' in step ? `write ${step.file}` : describeSetupStep(step).replaceAll("'", ''),
  );
  return { conf, commands };
}

export function refusal(given: SetupFacts): string {
  const plan = planClusterMembership(given);
  return plan.kind === 'refused' ? plan.text : '';
}
