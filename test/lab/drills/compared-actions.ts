// Selects the actions of Pacemaker that a drill and its scenario must have in common, and their order.

import type { Decision } from './decisions.ts';
import { type Action, isSuccessful, type PowerCut } from './pacemaker-actions.ts';

/**
 * Longest time from the loss of a host to its power cut. In between, corosync agrees on the membership,
 * Pacemaker elects a DC, and the fence device works.
 */
const DYING_MS = 10_000;

/**
 * Returns what Pacemaker did, in a form that can be compared. First come the moves of the master role in
 * order, because Pacemaker waits between them. Then come the actions of each resource on each host. Hosts
 * work in parallel, so the order between hosts is random and is not compared.
 */
export function summarizeActions(actions: readonly Action[], cuts: readonly PowerCut[]): readonly Decision[] {
  const compared = actions
    .toSorted((a, b) => a.at - b.at)
    .filter((action) => isCompared(action) && !isDying(action, cuts))
    .filter((action, index, all) => !isDemotedAgain(action, all.slice(0, index)));
  return [...listRoleMoves(compared), ...listHistories(compared)];
}

/**
 * Whether an action ran shortly before its host was fenced. Such actions are not compared, because timing
 * decides whether an isolated host stops its resources before it loses power.
 */
function isDying({ host, at }: Action, cuts: readonly PowerCut[]): boolean {
  return cuts.some((cut) => cut.host === host && at <= cut.at && at > cut.at - DYING_MS);
}

/**
 * Reasons of a degraded monitor that last until the drill removes the cause. Others disappear by themselves
 * or after a quick readmit.
 */
const PERSISTENT_REASONS: readonly (string | undefined)[] = ['GNH371'];

function isCompared(result: Action): boolean {
  const { action, reason } = result;
  if (action !== 'monitor') return true;

  // A successful monitor runs at every interval, and a scenario does not log it.
  if (isSuccessful(result)) return PERSISTENT_REASONS.includes(reason);

  // With GNH108 the agent has already reported to Pacemaker where the role is. Pacemaker then usually cancels
  // the monitor before its result arrives.
  return reason !== 'GNH108';
}

/**
 * Whether an action demotes a resource that is already demoted. After a failed promote and a failed start,
 * the real Pacemaker does this on one of two hosts, and the simulated one does not.
 */
function isDemotedAgain({ action, host, resource }: Action, before: readonly Action[]): boolean {
  const last = before.findLast(
    (earlier) =>
      earlier.host === host &&
      earlier.resource === resource &&
      (earlier.action === 'promote' || (earlier.action === 'demote' && earlier.code === 0)),
  );
  return action === 'demote' && last?.action === 'demote';
}

/**
 * Returns the moves of the master role, in order. In the promotable form only promotions and demotions count,
 * because the instances start in parallel.
 */
function listRoleMoves(actions: readonly Action[]): readonly Decision[] {
  const ofRole = actions.filter(({ resource, code }) => resource === 'ganeti-master' && code === 0);
  const isPromotable = ofRole.some(({ action }) => action === 'promote' || action === 'demote');
  const wanted = isPromotable ? ['promote', 'demote'] : ['start', 'stop'];

  return ofRole
    .filter(({ action }) => wanted.includes(action))
    .map(({ action, host }) => ({ what: `the role's ${action}`, hosts: [host] }));
}

/** Returns each resource's sequence of actions, with the hosts on which that sequence ran. */
function listHistories(actions: readonly Action[]): readonly Decision[] {
  const byPlace = Map.groupBy(actions, ({ resource, host }) => `${resource} ${host}`);
  const histories = [...byPlace.values()].map((group) => ({
    what: `${group[0]?.resource}: ${withoutRepeats(group.map(formatAction)).join(', ')}`,
    host: group[0]?.host ?? '',
  }));

  return [...Map.groupBy(histories, ({ what }) => what)]
    .toSorted(([a], [b]) => (a < b ? -1 : 1))
    .map(([history, places]) => ({ what: history, hosts: places.map(({ host }) => host).sort() }));
}

function formatAction({ action, code, reason }: Action): string {
  const words = [code === undefined ? 'no answer' : `exit ${code}`, reason ?? 'no reason'];
  return code === 0 ? action : `${action} (${words.join(', ')})`;
}

/** Removes repeated results of a monitor. Pacemaker may not have reacted yet, or the problem lasts. */
function withoutRepeats(words: readonly string[]): readonly string[] {
  return words.filter((word, index) => word !== words[index - 1] || !word.startsWith('monitor'));
}
