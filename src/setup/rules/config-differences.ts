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
import { isClusterCreatedBySetupRunning } from './plan.ts';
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

  // Set up an existing quorum device again only if the command line asks for it. This needs ssh to the
  // device's host, and an outage of that host must not make every setup fail.
  const isSetUp = wanted === host && Boolean(report?.qdevice.authorityHash);
  if (isSetUp && !given['corosync.qdevice']) return undefined;

  return wanted === 'none' ? false : wanted;
}

/**
 * Returns true to enable watchdog fencing, false to disable it, or undefined to leave it unchanged.
 *
 * If watchdog fencing is already off, the result is undefined rather than false. With false,
 * `planDisableUnusedSbd` would not disable sbd on new nodes.
 */
export function decideWatchdogChange(
  entries: ConfigFileValues,
  isArmed: boolean,
  facts: SetupFacts,
): boolean | undefined {
  const wanted = entries['fencing.watchdog'];
  const isOn = isWatchdogInUse(facts);
  if (!isArmed) return isOn ? false : undefined;

  const isAlreadyOff = wanted === 'false' && !isOn && isClusterCreatedBySetupRunning(facts);
  if (wanted === undefined || isAlreadyOff) return undefined;

  return wanted === 'true';
}

/** Whether sbd runs on any node, or Pacemaker relies on it. */
export function isWatchdogInUse({ nodes }: SetupFacts): boolean {
  return nodes.some(({ report }) => report?.sbd.isRunning || report?.watchdogSeconds !== undefined);
}

/** Lists the per-node settings whose node is not in Ganeti. */
function listAbsent(entries: ConfigFileValues, { nodes }: SetupFacts): readonly PerNodeFenceSetting[] {
  const names = nodes.map(({ name }) => name);
  return listPerNodeFenceSettings(entries).filter(({ node }) => resolveName(node, names) === undefined);
}

/**
 * Returns the edits that delete the settings of removed nodes from the configuration file. A node counts as
 * removed if Pacemaker still has it but Ganeti does not.
 *
 * Otherwise a new node with the same name would inherit the old BMC address. Fencing it would power off the
 * old machine.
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
