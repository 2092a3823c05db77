// Lists the facts behind the state of a node, for the event log and for `gnt-ha why`.

import { formatTime } from '../../env/format.ts';
import type { NodeStateEvidence } from '../../state/event-log.ts';
import { findFencingHistoryOfNode, type LocallyRecordedFenceEvent } from './fencing-proof.ts';
import {
  type CrmMonNode,
  collectNodeFacts,
  type FenceHistoryEntry,
  type NodeFacts,
  type NodeStateInput,
} from './node-state.ts';

/**
 * How long a node's fencing is still listed as evidence after the node has rejoined.
 *
 * A new master needs these entries to enforce `nodes.max-offline`, so the value equals that limit's window,
 * `OFFLINE_LIMIT_WINDOW_MS`.
 */
const REJOIN_EVIDENCE_MS = 600_000;

interface EvidenceInput extends NodeStateInput {
  /** When the cluster was asked, by this host's clock. */
  readonly nowMs: number;
}

/** Returns what Pacemaker, Corosync and the fencing history report about each Ganeti node, oldest first. */
export function collectNodeStateEvidence(
  input: EvidenceInput,
): ReadonlyMap<string, readonly NodeStateEvidence[]> {
  return new Map(input.ganetiNodes.map((node) => [node, collectNodeEvidence(node, input)]));
}

function collectNodeEvidence(node: string, input: EvidenceInput): readonly NodeStateEvidence[] {
  const { nowMs, cluster } = input;
  const facts = collectNodeFacts(node, input);
  if (facts.mapping.kind !== 'mapped') return [{ source: 'names', what: facts.mapping.text, atMs: nowMs }];

  const name = facts.mapping.pacemaker;
  const evidence: NodeStateEvidence[] = [];
  const addFact = (source: NodeStateEvidence['source'], fact: string, atMs = nowMs): void => {
    evidence.push({ source, what: fact, atMs });
  };

  const fencedMs = findFencingHistoryOfNode(input.observations, name)?.rejoinedAfterFencingMs;
  if (fencedMs !== undefined && Math.abs(nowMs - fencedMs) < REJOIN_EVIDENCE_MS) {
    addFact('own-memory', 'this host knows of a fencing, and the node has rejoined since', fencedMs);
  }
  for (const event of listKnownEvents(facts)) {
    addFact('own-memory', describeKnownEvent(event), event.firstSeenMs);
  }

  if (cluster.kind === 'unavailable') {
    addFact('pacemaker', `no answer: ${cluster.message}`);
  } else {
    for (const event of listRelevantEvents(name, cluster.value.fenceEvents, facts)) {
      addFact('fencing-history', describeHistoryEvent(event), event.completedMs);
    }
    if (!cluster.value.fenceHistoryKnown) addFact('fencing-history', 'no answer from the fencer');
    addFact('pacemaker', describePacemakerState(name, facts.seen));
  }

  const membership = describeMembership(name, facts);
  if (facts.notifiedFenced) addFact('notification', `Pacemaker has just reported the fencing of ${name}`);
  if (membership !== undefined) addFact('corosync', membership);
  if (facts.simulatedUnproven) addFact('simulation', 'SIMULATED fencing-unproven: no proof counts');

  return evidence.sort((first, second) => first.atMs - second.atMs);
}

function listKnownEvents({ fencing }: NodeFacts): readonly LocallyRecordedFenceEvent[] {
  return fencing.kind === 'none' ? [] : fencing.events;
}

/**
 * Selects the entries of Pacemaker's fencing history to show for one node:
 * - the successful fencings that this host has on record;
 * - the failed or pending attempts since the last successful fencing.
 */
function listRelevantEvents(
  name: string,
  history: readonly FenceHistoryEntry[],
  facts: NodeFacts,
): readonly FenceHistoryEntry[] {
  const knownIds = new Set(listKnownEvents(facts).map(({ id }) => id));
  const events = history.filter(({ target }) => target === name);

  const lastSuccessIndex = events.findIndex(({ status }) => status === 'success');
  const sinceSuccess = lastSuccessIndex < 0 ? events : events.slice(0, lastSuccessIndex);
  return events.filter((event) => knownIds.has(event.id) || sinceSuccess.includes(event));
}

function describeHistoryEvent(event: FenceHistoryEntry): string {
  const { action, target, status, client, origin, delegate, exitReason } = event;
  const verb = action === 'reboot' ? 'reboot' : `power ${action}`;
  const outcome = { success: 'succeeded', failed: 'failed', pending: 'is in progress' }[status] ?? status;

  const parts = [`the request to ${verb} ${target} ${outcome}`];
  if (delegate) parts.push(`executed by ${delegate}`);
  if (client) parts.push(origin ? `requested by ${client} on ${origin}` : `requested by ${client}`);
  if (exitReason) parts.push(exitReason);
  return parts.join('; ');
}

function describeKnownEvent({
  action,
  wasObserved,
  doubt,
  goneSince,
  answeredMs,
}: LocallyRecordedFenceEvent): string {
  let text = wasObserved
    ? `this host observed the fencing (${action})`
    : `this host knows of the fencing (${action}), but: ${doubt ?? 'it did not observe it'}`;

  if (goneSince) text += ', and the node has been gone since';
  if (answeredMs !== undefined) {
    text += `; the node has answered over the network since (${formatTime(answeredMs)})`;
  }
  return text;
}

function describePacemakerState(name: string, seen: CrmMonNode | undefined): string {
  if (seen === undefined) return `does not list ${name}`;

  const flags = [seen.online ? 'online' : 'offline'];
  if (seen.type !== 'member') flags.push(`a ${seen.type} node`);
  if (seen.pending) flags.push('joining');
  if (seen.unclean) flags.push('in need of fencing (unclean)');
  if (seen.fencedSinceConnected === true) flags.push('fenced since its last connection');
  if (seen.expectedUp && !seen.online) flags.push('expected to be running');
  if (seen.standby) flags.push('standby');
  if (seen.maintenance) flags.push('maintenance');
  if (seen.shutdown) flags.push('shutting down');

  return `${name} is ${flags.join(', ')}`;
}

function describeMembership(name: string, { corosyncMember, seen }: NodeFacts): string | undefined {
  if (seen?.type === 'remote') return undefined;
  if (corosyncMember === undefined) {
    return seen === undefined || seen.online ? undefined : 'the list of members could not be read';
  }
  return corosyncMember ? `${name} is a member` : `${name} is not a member`;
}
