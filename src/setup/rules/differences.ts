// Compares the entries of setup's file with the cluster: which are fulfilled, which rest, and what becomes of a tag.

import { resolveName } from '../../ganeti/names.ts';
import { parseConf, readConfValue } from '../../pacemaker/corosync-syntax.ts';
import { AUTOREPAIR_PREFIX } from '../../repair/tags.ts';
import { readEntries } from './corosync.ts';
import {
  type Edit,
  type Entries,
  FENCES,
  findKey,
  listNodePlaces,
  type Mistake,
  mistake,
  toOptionName,
} from './entries.ts';
import type { MembershipStep, SetupFacts } from './facts.ts';
import { isOwnClusterRunning } from './plan.ts';
import { isRemoteNow, reportOfMaster } from './remote.ts';

/**
 * Leaves out two entries where they hold already. A quorum device that is down, or that this master cannot reach by ssh,
 * must not hold up each later run. And only without `watchdog: false` is sbd kept off on a new node.
 */
export function dropFulfilled(entries: Entries, given: Entries, facts: SetupFacts): Entries {
  const report = reportOfMaster(facts);
  const host = readConfValue(parseConf(report?.corosyncConf ?? ''), 'quorum.device.net.host');
  const hasQdevice = !given.qdevice && entries.qdevice === host && !!report?.qdevice.authorityHash;
  const isSbdOff =
    isOwnClusterRunning(facts) &&
    report?.watchdogSeconds === undefined &&
    !facts.nodes.some((node) => node.report?.sbd.isRunning);
  return {
    ...entries,
    qdevice: hasQdevice ? undefined : entries.qdevice,
    watchdog: entries.watchdog === false && isSbdOff ? undefined : entries.watchdog,
  };
}

function listAbsent(entries: Entries, { nodes }: SetupFacts): ReturnType<typeof listNodePlaces> {
  const names = nodes.map(({ name }) => name);
  return listNodePlaces(entries).filter(({ key }) => resolveName(key, names) === undefined);
}

/**
 * Removes the lines of each node that Ganeti has removed, and that Pacemaker still has. A new machine with its name
 * would get the old address, and its failure would switch off the old machine.
 */
export function planForgetting(entries: Entries, facts: SetupFacts): readonly Edit[] {
  const { members = [], connections = [] } = reportOfMaster(facts) ?? {};
  const known = [...members, ...connections.map(({ name }) => name)];
  const hasLeft = (key: string): boolean => known.some((name) => findKey({ [key]: '' }, name, []) === key);
  return listAbsent(entries, facts).flatMap(({ entry, key }) =>
    hasLeft(key) ? [{ entry, key, value: undefined }] : [],
  );
}

/** Returns a note for each entry that is kept for later, and has no effect now. `isFencing`: the devices need no note. */
export function listResting(entries: Entries, facts: SetupFacts, isFencing: boolean): readonly Mistake[] {
  const notes = listAbsent(entries, facts).map(({ entry, key }) => {
    const remedy = `If it has left for good: --${toOptionName(entry)} ${key}=`;
    return mistake(
      `${key} is no node of this cluster now. The entry counts when you add it. ${remedy}`,
      entry,
      key,
    );
  });
  const method = FENCES.find((entry) => entries[entry]);
  if (!isFencing && method !== undefined) {
    const option = `--${toOptionName(method)}${entries[method] === true ? '' : ` ${entries[method]}`}`;
    notes.push(mistake(`Fencing is off, so the devices rest. To use them: ${option}`, method));
  }
  if (entries.secondFence === false && entries.secondPlugs !== undefined)
    notes.push(mistake('The second devices rest. To use them: --second-fence AGENT', 'secondPlugs'));
  const members = readEntries(reportOfMaster(facts)?.corosyncConf ?? '').length;
  if (entries.members !== undefined && members > Number(entries.members))
    notes.push(mistake(`All ${members} members stay. Only further nodes become remote nodes`, 'members'));
  if (members < Number(entries.members) && facts.nodes.some((node) => isRemoteNow(facts, node)))
    notes.push(mistake('The remote nodes stay as they are. Only further nodes become members', 'members'));
  return notes;
}

/**
 * Makes `wanted` the only repair that the cluster's tags allow: of two tags the weaker one would count. The new tag comes
 * first, so that no moment is without one. `policies`: the present tags. Undefined leaves them as they are.
 */
export function planAutorepair(
  policies: readonly string[],
  wanted: Entries['autorepair'],
): readonly MembershipStep[] {
  if (wanted === undefined) return [];
  const [program, tag] = ['gnt-cluster', `${AUTOREPAIR_PREFIX}${wanted}`];
  const add = { text: `allow the repair "${wanted}" for all instances`, program, args: ['add-tags', tag] };
  const removals = policies
    .filter((policy) => policy !== tag)
    .map((policy) => ({ text: `remove the tag ${policy}`, program, args: ['remove-tags', policy] }));
  return wanted === false || policies.includes(tag) ? removals : [add, ...removals];
}
