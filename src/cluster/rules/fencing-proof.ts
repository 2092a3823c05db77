// Decides whether a fencing proves that a node is off, from what this host has observed.

import { formatTime } from '../../env/format.ts';
import type { FenceEvent, PacemakerNode } from '../../pacemaker/crm-mon.ts';
import { findRequesterOf } from '../../pacemaker/fencing.ts';
import {
  afterUnseenLeave,
  distrustWatchdog,
  findWatchdogDoubt,
  rememberWatchdog,
  WATCHDOG_DOUBT,
  type WatchdogMemory,
} from './watchdog-proof.ts';

/**
 * The fencing events that this host has observed. They show whether a node was fenced after it last joined, without
 * comparing the clocks of different hosts. Plain JSON, kept by each host. A new master relies on its own.
 */
export interface Observations {
  readonly version: 1;
  /** When this host last read the fencing history, in milliseconds, by its own clock. */
  readonly atMs: number;
  /** When this host first observed the cluster, by its own clock. */
  readonly startedMs?: number;
  /** Corosync's ring sequence number at `atMs`. */
  readonly ring?: number;
  /** By Pacemaker name. */
  readonly nodes: Readonly<Record<string, NodeObservations>>;
}

interface NodeObservations {
  /** Whether the node was a member at `atMs`. */
  readonly member: boolean;
  /** Ids of events that are older than the current or last membership of the node, oldest first. */
  readonly olderEvents: readonly string[];
  /** Successful off and reboot events that are not among the older events. */
  readonly events: readonly KnownEvent[];
  /** When this host first saw the last fencing after which the node rejoined. */
  readonly rejoinedAfterFencingMs?: number;
  /** Only if Pacemaker relies on a watchdog. */
  readonly watchdog?: WatchdogMemory;
}

/** The action of an event that confirms a power cycle through noded. Pacemaker's history calls it `off`. */
export const POWER_CYCLE = 'power cycle';

export interface KnownEvent extends Pick<FenceEvent, 'id' | 'action'> {
  readonly firstSeenMs: number;
  /** Only for texts, and only if it is earlier. It is by the clock of the host that did the fencing. */
  readonly completedMs?: number;
  /** False if the node may have rejoined after this fencing without this host noticing. */
  readonly wasObserved: boolean;
  /** Why `wasObserved` is false. */
  readonly doubt?: string;
  /** The node was seen as a non-member after the event was first seen. */
  readonly goneSince: boolean;
  /**
   * When the node answered over the network after this fencing. The event then no longer proves that the node is
   * down.
   */
  readonly answeredMs?: number;
}

/** Returns undefined for an unknown node, even if it is called `constructor`, which is a property of every object. */
export function observationsOf(
  observations: Observations | undefined,
  name: string,
): NodeObservations | undefined {
  return observations !== undefined && Object.hasOwn(observations.nodes, name)
    ? observations.nodes[name]
    : undefined;
}

/** The facts of one observation of the cluster. */
export interface FencingSnapshot {
  readonly nodes: readonly SeenNode[];
  readonly fenceEvents: readonly SeenEvent[];
  /** If false, an empty `fenceEvents` does not mean that no node was fenced. */
  readonly fenceHistoryKnown: boolean;
  /**
   * Corosync's ring sequence number on this host. Read before Pacemaker is asked, so that no change in between is
   * missed.
   */
  readonly ring?: number | undefined;
  /** Pacemaker names of the members in Corosync; undefined if Corosync was not asked or did not answer. */
  readonly corosyncMembers?: readonly string[] | undefined;
  /** Pacemaker names of the nodes that were fenced according to the notification of this call. */
  readonly notifiedFenced?: readonly string[] | undefined;
  /** See `readWatchdogSeconds`. */
  readonly watchdogSeconds?: number | undefined;
  /** Pacemaker names of the nodes whose watchdog is known not to work. */
  readonly brokenWatchdogs?: readonly string[] | undefined;
  /** How long ago Corosync's membership last changed. Only needed with a watchdog. */
  readonly ringAgeMs?: number | undefined;
}

type SeenNode = Pick<PacemakerNode, 'name' | 'online' | 'pending'> &
  Partial<Pick<PacemakerNode, 'type' | 'expectedUp' | 'shutdown'>>;

export interface SeenEvent extends Pick<FenceEvent, 'id' | 'target' | 'action' | 'completedMs' | 'delegate'> {
  readonly status: string;
  readonly client?: string;
}

/** Whether the observations of this host prove that a node was fenced after it was last a member. */
export type FencingEvidence =
  | { readonly kind: 'none' }
  | { readonly kind: 'proof'; readonly events: readonly KnownEvent[]; readonly text: string }
  /** The node answered over the network after its fencing. */
  | { readonly kind: 'contradicted'; readonly events: readonly KnownEvent[]; readonly text: string }
  | { readonly kind: 'not-observed'; readonly events: readonly KnownEvent[]; readonly text: string };

/** Takes the Pacemaker name. The node may be a member again: `determineNodeState` checks the membership first. */
export function findFencingEvidence(
  observations: Observations | undefined,
  pacemakerName: string,
): FencingEvidence {
  const events = observationsOf(observations, pacemakerName)?.events ?? [];
  const proofs = events.filter(({ wasObserved, answeredMs }) => wasObserved && answeredMs === undefined);
  const [proof] = proofs;
  if (proof !== undefined) {
    return { kind: 'proof', events: proofs, text: `${pacemakerName} was ${describeEvent(proof)}` };
  }
  const answered = events.findLast(({ answeredMs }) => answeredMs !== undefined);
  if (answered?.answeredMs !== undefined) {
    const answeredTime = formatTime(answered.answeredMs);
    const text = `${pacemakerName} was ${describeEvent(answered)}, but has answered over the network since, at ${answeredTime}`;
    return { kind: 'contradicted', events, text };
  }
  const [doubtful] = events;
  if (doubtful === undefined) return { kind: 'none' };
  const { doubt = 'not observed' } = doubtful;
  const but = doubt === WATCHDOG_DOUBT ? doubt : `it is not known whether it has rejoined since: ${doubt}`;
  const text = `the fencing history says ${pacemakerName} was ${describeEvent(doubtful)}, but ${but}`;
  return { kind: 'not-observed', events, text };
}

/** Names the same time as `gnt-ha report`, however late this host has seen the event. */
function describeEvent({ action, firstSeenMs, completedMs }: KnownEvent): string {
  return `fenced${action === 'off' ? '' : ` by a ${action}`} at ${formatTime(completedMs ?? firstSeenMs)}`;
}

/** Corosync increases the ring sequence number by at least this much for each new ring (totemsrp.c). */
const SEQUENCE_STEP = 4;

/**
 * Between two observations this close, a node cannot be fenced, boot, join and leave again. The fastest boot takes
 * 6 s. For longer intervals the membership changes are counted. If more than two nodes fail at once, the
 * notifications name the fenced ones.
 */
const HARMLESS_UNOBSERVED_MS = 5_000;

/**
 * Twice the clock difference that Ganeti allows between nodes (constants.NODE_MAX_CLOCK_SKEW, 150 s). An event that
 * ended earlier than this is not new. The check can only reject a proof, never create one.
 */
const OLD_EVENT_MS = 300_000;

/**
 * Returns why the node may have rejoined and left again unnoticed, or undefined if it cannot have. Membership changes
 * are counted, because monitors do not observe the cluster while nothing changes. Being fenced, rejoining and leaving
 * takes a member three changes, another node two. A reboot within Corosync's timeout (6.6 s by default) takes one
 * less and is missed, but fencing stopped its instances.
 */
function findUnobservedInterval(
  previous: Observations | undefined,
  memory: NodeObservations | undefined,
  ring: number | undefined,
  nowMs: number,
): string | undefined {
  if (previous === undefined || memory === undefined) {
    return 'it was already in the history when this host started to observe that node';
  }
  const changes = countRingChanges(previous.ring, ring);
  if (changes !== undefined && changes <= (memory.member ? 2 : 1)) return undefined;
  const elapsedMs = Math.abs(nowMs - previous.atMs);
  if (elapsedMs <= HARMLESS_UNOBSERVED_MS) return undefined;
  const times = changes === undefined ? 'an unknown number of times' : `up to ${changes} times`;
  return `this host did not observe the cluster for ${Math.round(elapsedMs / 1000)} s, and the membership changed ${times}`;
}

/**
 * If the membership has changed since the last observation, a current member may have been fenced and have rejoined
 * already. If this node leaves later, the old fencing must not count as proof.
 * Scenario: `a-node-that-returns-during-its-fencing-needs-a-second-one`.
 */
function findPossibleRejoin(
  previous: Observations | undefined,
  ring: number | undefined,
): string | undefined {
  return countRingChanges(previous?.ring, ring) === 0
    ? undefined
    : 'the node was seen in a membership formed after its fencing';
}

/**
 * Returns why an event that is new to this host may still be old; undefined if nothing suggests that. A fencer that
 * has just started gets the history up to 30 s later (controld_fencing.c, te_trigger_stonith_history_sync).
 */
function findAgeDoubt(
  event: SeenEvent,
  previous: Observations | undefined,
  nowMs: number,
): string | undefined {
  if (event.completedMs === undefined) return 'its time is not known';
  const ageMs = nowMs - event.completedMs;
  // crm_mon may print the time in whole seconds.
  const observedMs = Math.abs(nowMs - (previous?.startedMs ?? 0)) + 1_000;
  return ageMs <= Math.min(OLD_EVENT_MS, observedMs)
    ? undefined
    : `by the fencer's clock it ended ${Math.round(ageMs / 1000)} s before this host noticed it`;
}

function countRingChanges(before: number | undefined, after: number | undefined): number | undefined {
  // A smaller number means that Corosync lost its state. The numbers cannot be compared then.
  if (before === undefined || after === undefined || after < before) return undefined;
  // Rounded down: a starting Corosync also counts its own empty rings, and each adds less than a whole step.
  return Math.floor((after - before) / SEQUENCE_STEP);
}

/**
 * A node that is still a member this long after its fencing has rejoined. Before that, Corosync may not have noticed
 * the fencing yet. For example, `pcs stonith fence` of a live node creates the event at once. The membership changes
 * only after the token timeout.
 */
const REJOINED_AFTER_MS = 60_000;

/** More than the 500 events that a fencer keeps (fenced_history.c, MAX_STONITH_HISTORY). */
const MAX_OLDER_EVENTS = 600;

/**
 * Returns the observations after one more snapshot. Call this for every snapshot, even if nothing seems wrong: a gap
 * can make a proof invalid.
 */
export function addObservation(
  previous: Observations | undefined,
  snapshot: FencingSnapshot,
  nowMs: number,
): Observations {
  const seenNames = snapshot.nodes.map(({ name }) => name).filter((name) => name !== '');
  const names = [...new Set([...Object.keys(previous?.nodes ?? {}), ...seenNames])];
  if (!snapshot.fenceHistoryKnown) return updateWithoutHistory(previous, snapshot, nowMs);
  const nodes = Object.fromEntries(
    names.map((name) => [name, updateNode(name, previous, snapshot, nowMs)] as const),
  );
  const ring = snapshot.ring === undefined ? {} : { ring: snapshot.ring };
  return { version: 1, atMs: nowMs, startedMs: previous?.startedMs ?? nowMs, ...ring, nodes };
}

/** `unclear` if Pacemaker does not list the node, or Corosync did not answer. */
type Presence = 'member' | 'gone' | 'unclear';

function presenceOf(name: string, snapshot: FencingSnapshot): Presence {
  const seen = snapshot.nodes.find((node) => node.name === name);
  const isInCorosync = snapshot.corosyncMembers?.includes(name);
  if (seen?.online === true || seen?.pending === true || isInCorosync === true) return 'member';
  return seen === undefined || isInCorosync === undefined ? 'unclear' : 'gone';
}

/**
 * For a snapshot without fencing history. `atMs`, `ring` and `member` do not change, so events that arrive later are
 * checked over the whole interval. Known events of a node that has rejoined still become older events. New nodes are
 * not added.
 */
function updateWithoutHistory(
  previous: Observations | undefined,
  snapshot: FencingSnapshot,
  nowMs: number,
): Observations {
  if (previous === undefined) return { version: 1, atMs: nowMs, startedMs: nowMs, nodes: {} };
  const nodes = Object.entries(previous.nodes).map(([name, memory]) => {
    const presence = presenceOf(name, snapshot);
    return [name, { ...updateEvents(memory, presence, nowMs), member: memory.member }] as const;
  });
  return { ...previous, nodes: Object.fromEntries(nodes) };
}

function updateNode(
  name: string,
  previous: Observations | undefined,
  snapshot: FencingSnapshot,
  nowMs: number,
): NodeObservations {
  const memory = observationsOf(previous, name);
  const presence = presenceOf(name, snapshot);
  const unobserved = findUnobservedInterval(previous, memory, snapshot.ring, nowMs);
  const possibleRejoin = presence === 'member' ? findPossibleRejoin(previous, snapshot.ring) : undefined;
  // The ring says nothing about a remote node. `limitRemoteEvidence` finds out whether such a node has rejoined.
  const isRemote = snapshot.nodes.some((node) => node.name === name && node.type === 'remote');
  const doubt = isRemote && memory !== undefined ? undefined : (unobserved ?? possibleRejoin);
  const kept = (memory?.events ?? []).map((event) => withDoubt(event, doubt));
  const known = new Set([...(memory?.olderEvents ?? []), ...kept.map(({ id }) => id)]);
  const hasLeftUnseen = memory?.member === true && presence === 'gone' && !isRemote;
  const recalled = hasLeftUnseen ? afterUnseenLeave(memory.watchdog, snapshot) : memory?.watchdog;
  const watched = snapshot.brokenWatchdogs?.includes(name) ? distrustWatchdog(recalled) : recalled;
  const arrived = snapshot.fenceEvents
    .filter((event) => isSuccessfulFencing(event, name) && !known.has(event.id))
    .map((event) =>
      toKnownEvent(
        event,
        findWatchdogDoubt(event, watched, snapshot.watchdogSeconds, nowMs) ??
          doubt ??
          findAgeDoubt(event, previous, nowMs),
        nowMs,
      ),
    );
  const isNotified = presence !== 'member' && snapshot.notifiedFenced?.includes(name) === true;
  // A notification shows that a fencing is new. It also follows a mere wait for a watchdog.
  const events = [...kept, ...arrived].map((event) =>
    isNotified && event.doubt !== WATCHDOG_DOUBT ? withoutDoubt(event) : event,
  );
  const watchdog = rememberWatchdog(name, memory?.watchdog, snapshot, nowMs);
  const next = {
    olderEvents: [],
    ...memory,
    member: presence === 'member',
    events,
    ...(watchdog && { watchdog }),
  };
  return updateEvents(next, presence, nowMs);
}

/**
 * If the node has rejoined, moves its known events to the older events. If it is gone, marks its events with
 * `goneSince`.
 */
function updateEvents(memory: NodeObservations, presence: Presence, nowMs: number): NodeObservations {
  switch (presence) {
    case 'unclear':
      return memory;
    case 'gone':
      return { ...memory, events: memory.events.map((event) => ({ ...event, goneSince: true })) };
    case 'member': {
      // The distance to now is used: a clock that was set back must not keep an old event valid.
      const isOld = (event: KnownEvent): boolean =>
        event.goneSince || Math.abs(nowMs - event.firstSeenMs) >= REJOINED_AFTER_MS;
      const old = memory.events.filter(isOld).map(({ id }) => id);
      const last = memory.events.findLast(isOld)?.firstSeenMs;
      return {
        ...memory,
        ...(last === undefined ? {} : { rejoinedAfterFencingMs: last }),
        olderEvents: [...memory.olderEvents, ...old].slice(-MAX_OLDER_EVENTS),
        events: memory.events.filter((event) => !isOld(event)),
      };
    }
  }
}

function toKnownEvent(event: SeenEvent, doubt: string | undefined, nowMs: number): KnownEvent {
  const { completedMs = nowMs } = event;
  return {
    id: event.id,
    action: findRequesterOf(event.client ?? '') === 'powercycle' ? POWER_CYCLE : event.action,
    firstSeenMs: nowMs,
    ...(completedMs >= 0 && completedMs < nowMs ? { completedMs: Math.floor(completedMs) } : {}),
    wasObserved: doubt === undefined,
    ...(doubt === undefined ? {} : { doubt }),
    goneSince: false,
  };
}

/**
 * If this host did not observe the cluster for a while, the node may have rejoined. Its fencing then no longer proves
 * that it is down.
 */
function withDoubt(event: KnownEvent, doubt: string | undefined): KnownEvent {
  return doubt === undefined || !event.wasObserved ? event : { ...event, wasObserved: false, doubt };
}

function withoutDoubt({ doubt: _resolved, ...event }: KnownEvent): KnownEvent {
  return { ...event, wasObserved: true };
}

function isSuccessfulFencing(event: SeenEvent, name: string): boolean {
  return (
    event.target === name &&
    event.status === 'success' &&
    (event.action === 'off' || event.action === 'reboot')
  );
}

/**
 * These nodes (Pacemaker names) answered at `askedMs` although they had been fenced. Events known at that time no
 * longer prove anything, even if the node stops answering later. Otherwise a broken cable would start its instances a
 * second time. Returns the same object if nothing changed.
 * Scenario: `a-node-that-answered-after-two-fencings-stays-blocked`.
 */
export function markAnswered(memory: Observations, names: readonly string[], askedMs: number): Observations {
  let isMarked = false;
  const nodes = Object.entries(memory.nodes).map(([name, node]) => {
    if (!names.includes(name)) return [name, node] as const;
    const events = node.events.map((event) => {
      if (event.answeredMs !== undefined || event.firstSeenMs > askedMs) return event;
      isMarked = true;
      return { ...event, answeredMs: askedMs };
    });
    return [name, { ...node, events }] as const;
  });
  return isMarked ? { ...memory, nodes: Object.fromEntries(nodes) } : memory;
}
