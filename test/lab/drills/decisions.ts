// Reads the decisions in event logs, to compare a drill with its scenario. The names of the hosts do not
// matter.

import type { LogEvent } from '../../../src/state/event-log.ts';

/** The fields of an event log line that are used here. */
export interface EventLine {
  readonly at: number;
  readonly event: string;
  readonly node?: string | undefined;
  readonly rule?: string | undefined;
  readonly power?: string | undefined;
  readonly from?: string | undefined;
  readonly to?: string | undefined;
  readonly instance?: string | undefined;
  readonly outcome?: string | undefined;
}

/** A decision or action, in the form in which a drill and its scenario are compared. */
export interface Decision {
  readonly what: string;
  /**
   * The hosts concerned. A move of the master role lists the old and the new master. All other lists are
   * sorted, because decisions about several nodes may come in any order.
   */
  readonly hosts: readonly string[];
}

/**
 * Reasons to wait that disappear by themselves. Whether a pass sees them depends on timing, so they are not
 * compared.
 */
const TRANSIENT_RULES: readonly string[] = ['fencing', 'unknown', 'answers', 'no-quorum', 'master'];

/**
 * The time within which a later decision supersedes "evidence is missing". A pass logs that if it runs
 * between the loss of a node and its fencing.
 */
const TRANSIENT_MS = 5_000;

export const MASTER_MOVES = 'the master role moves';

/**
 * Returns the decisions in the event logs of all hosts. Nodes were marked offline, drained, set online or
 * blocked, or the master role moved. The result of each repair follows at the end.
 */
export function extractDecisions(entries: readonly EventLine[]): readonly Decision[] {
  const ordered = entries.toSorted((a, b) => a.at - b.at);
  const persistent = ordered.filter((entry, index) => !isTransient(entry, ordered.slice(index + 1)));

  const all = persistent.map(toDecision).filter((decision) => decision !== undefined);
  const unrepeated = all.filter((decision, index) => !isRepeated(decision, all.slice(0, index)));
  const merged = unrepeated.reduce(appendOrMerge, []);

  return [...merged, ...listRepairOutcomes(ordered)];
}

/**
 * Returns the outcome of each repair. The list is sorted, because the order depends on how long Ganeti's jobs
 * take. Instances whose names differ only in a final number count as one, because a drill may need more of
 * them.
 */
function listRepairOutcomes(entries: readonly EventLine[]): readonly Decision[] {
  const ended = entries.filter(({ event }) => event === 'repair-ended');
  const outcomes = ended.map(
    ({ instance, outcome }) => `${hostOf(instance).replace(/\d+$/, '')} (${outcome})`,
  );
  return [...new Set(outcomes)].sort().map((outcome) => ({ what: `repair: ${outcome}`, hosts: [] }));
}

function toDecision(entry: EventLine): Decision | undefined {
  const aboutNode = (what: string): Decision => ({ what, hosts: [hostOf(entry.node)] });

  // Another version may log events that are unknown here.
  const event = entry.event as LogEvent['event'];
  switch (event) {
    case 'offline-submitted':
    case 'readmit-submitted':
      return aboutNode(event.replace('-submitted', ''));
    case 'power-submitted':
      return aboutNode(entry.power ?? 'power');
    case 'blocked':
      return aboutNode(`blocked (${entry.rule ?? ''})`);
    case 'incident':
      return aboutNode(`fault ${entry.outcome ?? ''}`);
    // If `from` and `to` are equal, the role stayed here or an administrator moved it. Pacemaker's start
    // action shows that.
    case 'master-taken':
      return entry.from === entry.to
        ? undefined
        : { what: MASTER_MOVES, hosts: [hostOf(entry.from), hostOf(entry.to)] };
    case 'queue-drained':
    case 'queue-undrained':
      return { what: event, hosts: [] };
    // A handover is counted by the `master-taken` event that follows it.
    case 'master-handed-over':
    // If a job follows, the job is the decision.
    case 'decided':
    // An isolated master may lose its power before it steps down.
    case 'master-stepped-down':
    // Timing decides how a job ends, which pass runs first, and what that pass reports.
    case 'job-ended':
    case 'problem':
    case 'mass-failure':
    // These problems disappear by themselves, or the action is done only if it is still needed.
    case 'traffic-blocked':
    case 'fencing-requested':
    case 'power-on-requested':
    case 'powercycle-requested':
    case 'powercycle-proven':
    case 'connections-closed':
    case 'ceph-told':
    case 'job-blocked':
    case 'redist-submitted':
    case 'master-ip-submitted':
    // Only the result of a repair is compared, see listRepairOutcomes. Its steps depend on the results of
    // Ganeti's jobs.
    case 'repair-started':
    case 'repair-submitted':
    case 'repair-ended':
    case 'repair-blocked':
    case 'repair-cancelled':
    case 'balanced':
    // A request is the administrator's decision.
    case 'request':
    // Instance events are not decisions about a node.
    case 'crashed':
    case 'instance':
      return undefined;
    default:
      event satisfies never;
      return undefined;
  }
}

function hostOf(node = ''): string {
  return node.split('.')[0] ?? node;
}

/** Whether an entry reports a block that clears by itself. */
function isTransient({ event, rule = '', node, at }: EventLine, later: readonly EventLine[]): boolean {
  if (event !== 'blocked') return false;
  if (TRANSIENT_RULES.includes(rule)) return true;

  const next = later.find((entry) => entry.node === node && toDecision(entry) !== undefined);
  return rule === 'evidence' && next !== undefined && next.at - at < TRANSIENT_MS;
}

/** Whether a decision repeats the last one for the same hosts, as a retry or in another host's log. */
function isRepeated({ what, hosts }: Decision, before: readonly Decision[]): boolean {
  const last = before.findLast((earlier) => earlier.hosts.join() === hosts.join());
  return last?.what === what;
}

/** Appends a decision, or adds its hosts to the last decision if both are of the same kind. */
function appendOrMerge(all: readonly Decision[], decision: Decision): readonly Decision[] {
  const last = all.at(-1);
  if (last?.what !== decision.what || decision.what === MASTER_MOVES) return [...all, decision];
  return [...all.slice(0, -1), { what: decision.what, hosts: [...last.hosts, ...decision.hosts].sort() }];
}

/**
 * Returns whether both lists are equal after the hosts are renamed. A drill may have another master than its
 * scenario.
 */
export function areEquivalent(left: readonly Decision[], right: readonly Decision[]): boolean {
  const names = listHosts(left);
  const others = listHosts(right);
  if (names.length !== others.length) return false;

  const wanted = JSON.stringify(right);
  return permutationsOf(others).some((order) => {
    const aliases = new Map(zip(names, order));
    return JSON.stringify(renameHosts(left, aliases)) === wanted;
  });
}

/** Formats one line per decision. Hosts are called "node 1", "node 2" and so on. */
export function formatDecisions(decisions: readonly Decision[]): readonly string[] {
  const names = listHosts(decisions);
  const aliases = new Map(names.map((name, index) => [name, `node ${index + 1}`]));
  return renameHosts(decisions, aliases).map(
    ({ what, hosts }) => `${what}${hosts.length === 0 ? '' : ': '}${hosts.join(', ')}`,
  );
}

function listHosts(decisions: readonly Decision[]): readonly string[] {
  return [...new Set(decisions.flatMap(({ hosts }) => hosts))];
}

function renameHosts(
  decisions: readonly Decision[],
  names: ReadonlyMap<string, string>,
): readonly Decision[] {
  return decisions.map(({ what, hosts }) => {
    const given = hosts.map((host) => names.get(host) ?? host);
    return { what, hosts: what === MASTER_MOVES ? given : given.sort() };
  });
}

function zip(keys: readonly string[], values: readonly string[]): readonly [string, string][] {
  return keys.map((key, index) => [key, values[index] ?? '']);
}

/** Returns all permutations of a few names. */
function permutationsOf(names: readonly string[]): readonly (readonly string[])[] {
  if (names.length === 0) return [[]];
  return names.flatMap((first) =>
    permutationsOf(names.filter((name) => name !== first)).map((rest) => [first, ...rest]),
  );
}
