// The rules that the automatic power-on and the automatic readmission of a failed node have in common.

import { MAX_FENCING_TO_OFFLINE_MS } from '../../cluster/rules/dead.ts';
import type { ClusterNode } from '../../cluster/rules/node.ts';
import {
  determineOutageCause,
  findPowerOnSinceFencing,
  isAutomaticPowerOn,
} from '../../cluster/rules/power-history.ts';
import type { NodesSnapshot } from '../../cluster/rules/snapshot.ts';
import { isOcfAgentJobSource, type ReceivedOfflineJob } from '../../ganeti/jobs.ts';
import type { GanetiNode } from '../../ganeti/queries.ts';
import type { OfflineCause, OfflineCauseRecord } from '../../pacemaker/return-records.ts';
import { FENCING_REHEARSAL_TAG, isInMaintenanceByHand } from '../../state/maintenance-tags.ts';

/** The time within which a node that fails again counts as one that keeps failing. */
export const MIN_RETURN_INTERVAL_MS = 24 * 60 * 60 * 1000;

/** The largest clock difference that Ganeti accepts (constants.NODE_MAX_CLOCK_SKEW). */
export const MAX_CLOCK_SKEW_MS = 150_000;

type WantedFacts = Pick<NodesSnapshot, 'returns' | 'settings' | 'ssconf'>;

/** Returns why the node is to return to service without delay, or undefined if nothing calls for that. */
export function findReasonToReturnAtOnce(
  state: ClusterNode,
  { returns, ssconf }: WantedFacts,
): string | undefined {
  const need = returns?.needs?.nodes.find(({ node }) => node === state.node);
  if (need !== undefined) return `${need.instance} needs it`;
  if (returns?.needsMaster && ssconf.masterCandidates.includes(state.node)) {
    return 'no other node can be the master';
  }

  // A return that has begun is finished, even if the other DRBD node has brought the guest back meanwhile.
  const powerOn = findPowerOnSinceFencing(state);
  return powerOn?.status === 'success' && isAutomaticPowerOn(powerOn)
    ? 'ganeti-ha switched it on'
    : undefined;
}

/** Whether the setting `nodes.on-return` asks for the automatic return of this node. */
export function isReturnWanted(state: ClusterNode, facts: WantedFacts): boolean {
  const { onReturn } = facts.settings;
  if (onReturn !== 'needed') return onReturn === 'readmit';
  return findReasonToReturnAtOnce(state, facts) !== undefined;
}

/**
 * Whether the maintenance daemon has no more guests to fail over or start. Its report counts only if it was
 * made with the same nodes offline as now, because marking a node offline leads to new failovers.
 */
export function haveFailoversEnded({ returns, ganeti }: NodesSnapshot): boolean {
  const needs = returns?.needs;
  if (needs === undefined || ganeti === undefined || needs.isRecovering) return false;
  return ganeti.nodes.every(({ name, offline }) => offline === needs.offline.includes(name));
}

/** Returns why the node is offline in Ganeti, or undefined if that has yet to be determined. */
export function findOfflineCause(
  { name, serial }: GanetiNode,
  { returns }: NodesSnapshot,
): OfflineCause | undefined {
  return returns?.causes.find((record) => record.node === name && record.serial === serial)?.cause;
}

/**
 * Determines why a node is offline, from the jobs that marked it offline and the fencings before the last one.
 *
 * @param previous The node's record from before its last change in Ganeti, if it has one.
 */
export function determineOfflineCause(
  { name: node, serial, changedMs = 0 }: GanetiNode,
  { fencings }: ClusterNode,
  jobs: readonly ReceivedOfflineJob[],
  previous: OfflineCauseRecord | undefined,
): OfflineCauseRecord {
  const [job] = jobs.filter((other) => other.node === node).toSorted((left, right) => right.id - left.id);
  const record = { node, serial, job: job?.id ?? 0 };
  if (job === undefined || !isOcfAgentJobSource(job.source)) return { ...record, cause: 'not-ours' };

  const isChangedLater = changedMs > (job.endedMs ?? job.receivedMs) + MAX_FENCING_TO_OFFLINE_MS;
  if (isChangedLater || previous?.job === job.id) return { ...record, cause: 'changed-since' };

  // Later fencings say nothing about the cause. After a cold start, Pacemaker fences every absent node.
  const earlier = fencings.filter(({ completedMs = 0 }) => completedMs <= job.receivedMs + MAX_CLOCK_SKEW_MS);
  return { ...record, cause: determineOutageCause(earlier) };
}

const ADMINISTRATOR_CLAIM_TEXTS = {
  'fenced-by-hand': 'an administrator has fenced it',
  'not-ours': 'nothing shows that ganeti-ha marked it offline',
  'changed-since': 'it was changed in Ganeti since it was marked offline',
  'planned-work': 'it is in maintenance',
} as const;

/** A sign that an administrator has taken charge of a node, so that only an administrator may bring it back. */
export interface AdministratorClaim {
  readonly rule: keyof typeof ADMINISTRATOR_CLAIM_TEXTS;
  readonly why: string;
}

/** Returns why the node's return is left to an administrator, or undefined if nothing shows that it is. */
export function findAdministratorClaim(
  state: ClusterNode,
  snapshot: NodesSnapshot,
): AdministratorClaim | undefined {
  const claim = (rule: AdministratorClaim['rule']): AdministratorClaim => ({
    rule,
    why: ADMINISTRATOR_CLAIM_TEXTS[rule],
  });

  const entry = snapshot.ganeti?.nodes.find(({ name }) => name === state.node);
  const tags = entry?.tags ?? [];
  if (isInMaintenanceByHand(tags) || tags.includes(FENCING_REHEARSAL_TAG)) return claim('planned-work');

  const cause = entry && findOfflineCause(entry, snapshot);
  if (cause !== undefined && cause !== 'lost' && cause !== 'down') return claim(cause);

  return determineOutageCause(state.fencings) === 'fenced-by-hand' ? claim('fenced-by-hand') : undefined;
}
