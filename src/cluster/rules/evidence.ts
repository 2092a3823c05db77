// Lists the facts behind the state of a node, for the event log and for `gnt-ha why`.

import { formatTime } from '../../env/format.ts';
import type { Evidence } from '../../state/event-log.ts';
import { type KnownEvent, observationsOf } from './fencing-proof.ts';
import {
  type CrmMonNode,
  collectNodeFacts,
  type HistoryEvent,
  type NodeFacts,
  type NodeStateInput,
} from './node-state.ts';

/**
 * How long a fencing stays in the evidence after the node has rejoined. Equal to the offline limit's window, because
 * nodes that the previous master marked offline still use a slot.
 */
const REJOIN_EVIDENCE_MS = 600_000;

interface EvidenceInput extends NodeStateInput {
  /** When the cluster was asked, by this host's clock. */
  readonly nowMs: number;
}

/** Returns the facts about each Ganeti node, oldest first. */
export function collectEvidence(input: EvidenceInput): ReadonlyMap<string, readonly Evidence[]> {
  return new Map(input.ganetiNodes.map((node) => [node, evidenceAbout(node, input)]));
}

function evidenceAbout(node: string, input: EvidenceInput): readonly Evidence[] {
  const { nowMs, cluster } = input;
  const facts = collectNodeFacts(node, input);
  const evidence: Evidence[] = [];
  const addFact = (source: Evidence['source'], fact: string, atMs = nowMs): void => {
    evidence.push({ source, what: fact, atMs });
  };
  if (facts.mapping.kind !== 'mapped') return [{ source: 'names', what: facts.mapping.text, atMs: nowMs }];
  const name = facts.mapping.pacemaker;
  const rejoinedAfterFencingMs = observationsOf(input.observations, name)?.rejoinedAfterFencingMs;
  if (rejoinedAfterFencingMs !== undefined && Math.abs(nowMs - rejoinedAfterFencingMs) < REJOIN_EVIDENCE_MS) {
    addFact(
      'own-memory',
      'this host knows of a fencing, and the node has rejoined since',
      rejoinedAfterFencingMs,
    );
  }
  for (const event of knownEventsOf(facts)) {
    addFact('own-memory', describeKnownEvent(event), event.firstSeenMs);
  }
  if (cluster.kind === 'unavailable') {
    addFact('pacemaker', `no answer: ${cluster.message}`);
  } else {
    for (const event of relevantEvents(name, cluster.state.fenceEvents, facts)) {
      addFact(...describeHistoryEvent(event, nowMs));
    }
    if (!cluster.state.fenceHistoryKnown) addFact('fencing-history', 'no answer from the fencer');
    addFact('pacemaker', describePacemakerState(name, facts.seen));
  }
  if (facts.notifiedFenced) addFact('notification', `Pacemaker has just reported the fencing of ${name}`);
  const corosync = describeMembership(name, facts);
  if (corosync !== undefined) addFact('corosync', corosync);
  if (facts.simulatedUnproven) addFact('simulation', 'SIMULATED fencing-unproven: no proof counts');
  return evidence.sort((first, second) => first.atMs - second.atMs);
}

function knownEventsOf({ fencing }: NodeFacts): readonly KnownEvent[] {
  return fencing.kind === 'none' ? [] : fencing.events;
}

/**
 * Returns the fencing events that count now: those that this host remembers, and all attempts since the last success.
 */
function relevantEvents(
  name: string,
  events: readonly HistoryEvent[],
  facts: NodeFacts,
): readonly HistoryEvent[] {
  const known = new Set(knownEventsOf(facts).map(({ id }) => id));
  const own = events.filter(({ target }) => target === name);
  const lastSuccessIndex = own.findIndex(({ status }) => status === 'success');
  const open = own.slice(0, lastSuccessIndex < 0 ? own.length : lastSuccessIndex);
  return own.filter((event) => known.has(event.id) || open.includes(event));
}

function describeHistoryEvent(event: HistoryEvent, nowMs: number): [Evidence['source'], string, number] {
  const { action, target, status, client, origin, delegate, exitReason, completedMs } = event;
  const ended = { success: 'succeeded', failed: 'failed', pending: 'is in progress' }[status] ?? status;
  const parts = [
    `the request to ${action === 'reboot' ? 'reboot' : `power ${action}`} ${target} ${ended}`,
    delegate && `executed by ${delegate}`,
    client && `requested by ${client}${origin ? ` on ${origin}` : ''}`,
    exitReason,
  ];
  const fact = parts.filter(Boolean).join('; ');
  return ['fencing-history', fact, completedMs ?? nowMs];
}

function describeKnownEvent({ action, wasObserved, doubt, goneSince, answeredMs }: KnownEvent): string {
  const goneNote = goneSince ? ', and the node has been gone since' : '';
  const answeredNote =
    answeredMs === undefined
      ? ''
      : `; the node has answered over the network since (${formatTime(answeredMs)})`;
  return wasObserved
    ? `this host observed the fencing (${action})${goneNote}${answeredNote}`
    : `this host knows of the fencing (${action}), but: ${doubt ?? 'it did not observe it'}${goneNote}${answeredNote}`;
}

function describePacemakerState(name: string, seen: CrmMonNode | undefined): string {
  if (seen === undefined) return `does not list ${name}`;
  const flags = [
    seen.online ? 'online' : 'offline',
    ...(seen.type === 'member' ? [] : [`a ${seen.type} node`]),
    ...(seen.pending ? ['joining'] : []),
    ...(seen.unclean ? ['in need of fencing (unclean)'] : []),
    ...(seen.fencedSinceConnected === true ? ['fenced since its last connection'] : []),
    ...(seen.expectedUp && !seen.online ? ['expected to be running'] : []),
    ...(seen.standby ? ['standby'] : []),
    ...(seen.maintenance ? ['maintenance'] : []),
    ...(seen.shutdown ? ['shutting down'] : []),
  ];
  return `${name} is ${flags.join(', ')}`;
}

function describeMembership(name: string, { corosyncMember, seen }: NodeFacts): string | undefined {
  if (seen?.type === 'remote') return undefined;
  if (corosyncMember === undefined) {
    return seen === undefined || seen.online ? undefined : 'the list of members could not be read';
  }
  return corosyncMember ? `${name} is a member` : `${name} is not a member`;
}
