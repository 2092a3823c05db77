// Compares the configuration file with the cluster: which settings hold already, and which have no effect yet.

import { resolveName } from '../../ganeti/names.ts';

import { parseConf, readConfValue } from '../../pacemaker/corosync-syntax.ts';

import { readEntries } from './corosync.ts';
import { type Edits, type Entries, findKey, listNodePairs, type Mistake, mistake } from './entries.ts';
import type { SetupFacts } from './facts.ts';
import { isOwnClusterRunning } from './plan.ts';
import { isRemoteNow, reportOfMaster } from './remote.ts';

/**
 * The host of the quorum device to set up, false to remove it, or undefined to leave it. One that is down, or that this
 * master cannot reach by ssh, must not hold up each later run.
 */
export function chooseQdevice({ 'corosync.qdevice': wanted }: Entries, given: Edits, facts: SetupFacts) {
  const report = reportOfMaster(facts);
  const host = readConfValue(parseConf(report?.corosyncConf ?? ''), 'quorum.device.net.host');
  const isSetUp = !given['corosync.qdevice'] && wanted === host && report?.qdevice.authorityHash;
  return isSetUp ? undefined : wanted !== 'none' && wanted;
}

/** The value for `SetupFacts.watchdog`. A watchdog that is off already gives undefined, which `keepSbdOff` needs. */
export function chooseWatchdog({ 'fencing.watchdog': wanted }: Entries, isArmed: boolean, facts: SetupFacts) {
  const isOn = facts.nodes.some(
    ({ report }) => report?.sbd.isRunning || report?.watchdogSeconds !== undefined,
  );
  if (!isArmed) return isOn ? false : undefined;
  if (wanted === undefined || (wanted === 'false' && !isOn && isOwnClusterRunning(facts))) return undefined;
  return wanted === 'true';
}

function listAbsent(entries: Entries, { nodes }: SetupFacts): ReturnType<typeof listNodePairs> {
  const names = nodes.map(({ name }) => name);
  return listNodePairs(entries).filter(({ node }) => resolveName(node, names) === undefined);
}

/**
 * Removes the lines of each node that Ganeti has removed, and that Pacemaker still has. A new machine with its name
 * would get the old address, and its failure would switch off the old machine.
 */
export function planForgetting(entries: Entries, facts: SetupFacts): Edits {
  const { members = [], connections = [] } = reportOfMaster(facts) ?? {};
  const known = [...members, ...connections.map(({ name }) => name)];
  const hasLeft = (key: string): boolean => known.some((name) => findKey({ [key]: '' }, name, []) === key);
  return Object.fromEntries(
    listAbsent(entries, facts).flatMap(({ node, key }) => (hasLeft(node) ? [[key, '']] : [])),
  );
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
