// Compares the configuration file with the cluster, to find the settings that are already applied and those
// that cannot take effect yet.

import { resolveName } from '../../ganeti/names.ts';
import { parseConf, readConfValue } from '../../pacemaker/corosync-syntax.ts';
import {
  type ConfigFileEdits,
  type ConfigFileValues,
  type ConfigMistake,
  findMapKeyMatchingNodeName,
  listPerNodeFenceSettings,
  type PerNodeFenceSetting,
  toConfigMistake,
} from './config-values.ts';
import { readMembersIfWrittenBySetup } from './corosync.ts';
import type { SetupFacts } from './facts.ts';
import { isManagedClusterRunning } from './plan.ts';
import { findMasterHostReport, isConfiguredAsRemote } from './remote.ts';

/** Returns the host of the quorum device to set up, false to remove the device, or undefined to leave it. */
export function decideQdeviceChange(
  entries: ConfigFileValues,
  given: ConfigFileEdits,
  facts: SetupFacts,
): string | false | undefined {
  const wanted = entries['corosync.qdevice'];
  const report = findMasterHostReport(facts);
  const host = readConfValue(parseConf(report?.corosyncConf ?? ''), 'quorum.device.net.host');

  // Leave a quorum device that is already set up alone, unless the command line names it. Setting it up needs
  // ssh to its host, so every run of setup would otherwise fail while that host is unreachable.
  const isSetUp = wanted === host && Boolean(report?.qdevice.authorityHash);
  if (isSetUp && !given['corosync.qdevice']) return undefined;

  return wanted === 'none' ? false : wanted;
}

/**
 * Returns true to enable watchdog fencing, false to disable it, or undefined to leave it unchanged. A
 * watchdog that is already off yields undefined rather than false, because only then does
 * `planDisableUnusedSbd` disable the sbd service on new nodes.
 */
export function decideWatchdogChange(
  entries: ConfigFileValues,
  isArmed: boolean,
  facts: SetupFacts,
): boolean | undefined {
  const wanted = entries['fencing.watchdog'];
  const isOn = facts.nodes.some(
    ({ report }) => report?.sbd.isRunning || report?.watchdogSeconds !== undefined,
  );
  if (!isArmed) return isOn ? false : undefined;

  const isAlreadyOff = wanted === 'false' && !isOn && isManagedClusterRunning(facts);
  if (wanted === undefined || isAlreadyOff) return undefined;

  return wanted === 'true';
}

/** Lists the per-node settings whose node is not in Ganeti. */
function listAbsent(entries: ConfigFileValues, { nodes }: SetupFacts): readonly PerNodeFenceSetting[] {
  const names = nodes.map(({ name }) => name);
  return listPerNodeFenceSettings(entries).filter(({ node }) => resolveName(node, names) === undefined);
}

/**
 * Returns the edits that delete from the configuration file the settings of nodes that have left Ganeti but
 * are still in Pacemaker. If the settings stayed, a new node with the same name would inherit the old BMC
 * address, and fencing that node would power off the old machine.
 */
export function planConfigEditsForRemovedNodes(
  entries: ConfigFileValues,
  facts: SetupFacts,
): ConfigFileEdits {
  const { members = [], connections = [] } = findMasterHostReport(facts) ?? {};
  const known = [...members, ...connections.map(({ name }) => name)];
  const hasLeft = (key: string): boolean =>
    known.some((name) => findMapKeyMatchingNodeName({ [key]: '' }, name, []) === key);

  const obsolete = listAbsent(entries, facts).filter(({ node }) => hasLeft(node));
  return Object.fromEntries(obsolete.map(({ key }) => [key, '']));
}

/** Returns a note for each setting that has no effect until nodes are added. */
export function listIneffectiveSettings(
  entries: ConfigFileValues,
  facts: SetupFacts,
): readonly ConfigMistake[] {
  const notes = listAbsent(entries, facts).map(({ node, key }) =>
    toConfigMistake(
      `applies once ${node} is added to Ganeti. If the node is gone for good, delete this line`,
      key,
    ),
  );

  const key = 'corosync.members';
  const members = readMembersIfWrittenBySetup(findMasterHostReport(facts)?.corosyncConf ?? '').length;
  if (members > Number(entries[key])) {
    notes.push(toConfigMistake(`all ${members} members stay. Only new nodes become remote nodes`, key));
  }
  if (members < Number(entries[key]) && facts.nodes.some((node) => isConfiguredAsRemote(facts, node))) {
    notes.push(toConfigMistake('the remote nodes stay as they are. Only new nodes become members', key));
  }

  return notes;
}
