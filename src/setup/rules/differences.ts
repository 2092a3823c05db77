// Compares the configuration file with the cluster: which settings hold already, and which have no effect
// yet.

import { resolveName } from '../../ganeti/names.ts';
import { parseConf, readConfValue } from '../../pacemaker/corosync-syntax.ts';
import { readEntries } from './corosync.ts';
import {
  type Edits,
  type Entries,
  findKey,
  listNodePairs,
  type Mistake,
  mistake,
  type NodePair,
} from './entries.ts';
import type { SetupFacts } from './facts.ts';
import { isOwnClusterRunning } from './plan.ts';
import { isRemoteNow, reportOfMaster } from './remote.ts';

/** Returns the host of the quorum device to set up, false to remove the device, or undefined to leave it. */
export function chooseQdevice(entries: Entries, given: Edits, facts: SetupFacts): string | false | undefined {
  const wanted = entries['corosync.qdevice'];
  const report = reportOfMaster(facts);
  const host = readConfValue(parseConf(report?.corosyncConf ?? ''), 'quorum.device.net.host');

  // A configured device is not contacted again: if it is down or refuses ssh, it must not block every later
  // run.
  const isSetUp = wanted === host && Boolean(report?.qdevice.authorityHash);
  if (isSetUp && !given['corosync.qdevice']) return undefined;

  return wanted === 'none' ? false : wanted;
}

/**
 * Returns whether to enable or disable the watchdog, or undefined to leave it unchanged.
 * `keepSbdOff` relies on undefined for a watchdog that is already off.
 */
export function chooseWatchdog(entries: Entries, isArmed: boolean, facts: SetupFacts): boolean | undefined {
  const wanted = entries['fencing.watchdog'];
  const isOn = facts.nodes.some(
    ({ report }) => report?.sbd.isRunning || report?.watchdogSeconds !== undefined,
  );
  if (!isArmed) return isOn ? false : undefined;

  const isAlreadyOff = wanted === 'false' && !isOn && isOwnClusterRunning(facts);
  if (wanted === undefined || isAlreadyOff) return undefined;

  return wanted === 'true';
}

/** Lists the per-node settings whose node is not in Ganeti. */
function listAbsent(entries: Entries, { nodes }: SetupFacts): readonly NodePair[] {
  const names = nodes.map(({ name }) => name);
  return listNodePairs(entries).filter(({ node }) => resolveName(node, names) === undefined);
}

/**
 * Returns the edits that delete the settings of nodes that have left Ganeti but are still in Pacemaker.
 * A new machine with the same name would inherit the old address, and its failure would power off the old
 * machine.
 */
export function planForgetting(entries: Entries, facts: SetupFacts): Edits {
  const { members = [], connections = [] } = reportOfMaster(facts) ?? {};
  const known = [...members, ...connections.map(({ name }) => name)];
  const hasLeft = (key: string): boolean => known.some((name) => findKey({ [key]: '' }, name, []) === key);

  const obsolete = listAbsent(entries, facts).filter(({ node }) => hasLeft(node));
  return Object.fromEntries(obsolete.map(({ key }) => [key, '']));
}

/** Returns a note for each setting that has no effect until nodes are added. */
export function listPendingKeys(entries: Entries, facts: SetupFacts): readonly Mistake[] {
  const notes = listAbsent(entries, facts).map(({ node, key }) =>
    mistake(`applies once ${node} is added to Ganeti. If the node is gone for good, delete this line`, key),
  );

  const key = 'corosync.members';
  const members = readEntries(reportOfMaster(facts)?.corosyncConf ?? '').length;
  if (members > Number(entries[key])) {
    notes.push(mistake(`all ${members} members stay. Only new nodes become remote nodes`, key));
  }
  if (members < Number(entries[key]) && facts.nodes.some((node) => isRemoteNow(facts, node))) {
    notes.push(mistake('the remote nodes stay as they are. Only new nodes become members', key));
  }

  return notes;
}
