// Submits the jobs for a dead node: the offline flag, power off, and the ownership tag.

import type { Settings } from '../cluster/rules/pass-settings.ts';
import type { GanetiSnapshot } from '../cluster/rules/snapshot.ts';
import type { LuxiError } from '../ganeti/luxi.ts';
import { needsAutoPromote, offlinedTag, type PoolNode } from '../ganeti/node-roles.ts';
import { offlineNode, onlyAfter, powerOffNode, setTags } from '../ganeti/opcodes.ts';
import { queryClusterInfo } from '../ganeti/queries.ts';
import { causedBy } from '../permissions/rules/table.ts';
import { type Submitter, submitOrReport } from './jobs.ts';
import { actionsOf, type Plan } from './rules/plan.ts';

interface OfflineSubmitter extends Submitter {
  readonly plan: Plan;
  /** Whether the snapshot has become too old for more jobs. */
  isExpired(): boolean;
}

/** The offline jobs that this pass has submitted. Key: name of the node. */
type OfflineJobs = ReadonlyMap<string, number>;

/**
 * Submits the offline jobs and does not wait for them. If the snapshot gets too old (`isExpired`), the next pass does
 * the rest. Throws LuxiError; jobs submitted before that are in the event log.
 */
export async function submitOffline(from: OfflineSubmitter, ganeti: GanetiSnapshot): Promise<OfflineJobs> {
  const { call, eventLog, plan, isExpired } = from;
  const submitted = new Map<string, number>();
  const inOrder = actionsOf(plan, 'mark-offline');
  if (inOrder.length === 0) return submitted;
  let pool: readonly PoolNode[] = ganeti.nodes;
  const { poolSize } = await queryClusterInfo(call);
  for (const [index, { node, because, evidence }] of inOrder.entries()) {
    // The first job is always submitted. Otherwise a luxid that is always slow would never get any.
    if (index > 0 && isExpired()) break;
    // Logged before the submission. If luxid's answer is lost, the next pass knows that it has to look for the job.
    eventLog.addOnce({ event: 'decided', node, decision: 'offline', text: because, evidence });
    const autoPromote = needsAutoPromote(node, pool, poolSize);
    const op = offlineNode(node, { autoPromote }, { source: from.source, text: because, nowMs: from.nowMs });
    const job = await submitOrReport(
      { ...from, situation: causedBy(from.situation, node) },
      `${node} marked offline`,
      [op],
    );
    if (job === undefined) continue;
    eventLog.add({ event: 'offline-submitted', node, job, because, autoPromote, evidence });
    submitted.set(node, job);
    pool = pool.map((entry) =>
      entry.name === node ? { ...entry, offline: true, masterCandidate: false } : entry,
    );
  }
  return submitted;
}

/**
 * Submits power jobs if the cluster has the tag `use-poweroff`. The offline job never depends on them.
 * Returns the nodes that got a job.
 */
export async function submitPowerJobs(
  from: OfflineSubmitter,
  offlined: OfflineJobs,
): Promise<readonly string[]> {
  const done: string[] = [];
  // No power job with an old snapshot (`isExpired`): the node may be starting again.
  for (const { node, offlineJob: earlier } of actionsOf(from.plan, 'power')) {
    const offlineJob = offlined.get(node) ?? earlier;
    if (offlineJob === undefined) continue;
    if (from.isExpired()) break;
    const why = { source: from.source, text: 'tag ocf:node-offline:use-poweroff', nowMs: from.nowMs };
    // Ganeti refuses to power off a node that is not offline yet. So this job waits for the offline job.
    const job = await submitOrReport(from, `poweroff of ${node}`, [
      onlyAfter(powerOffNode(node, why), offlineJob),
    ]);
    if (job === undefined) continue;
    from.eventLog.add({ event: 'power-submitted', node, job, power: 'poweroff' });
    done.push(node);
  }
  return done;
}

/**
 * Sets an ownership tag, so that a later master knows that these agents marked the node offline. The tag has a job of
 * its own, because the offline job must not depend on it. Returns the nodes that got one. Throws LuxiError.
 */
export async function submitOwnershipTags(
  from: OfflineSubmitter,
  offlined: OfflineJobs,
): Promise<readonly string[]> {
  const done: string[] = [];
  for (const { node, serial } of actionsOf(from.plan, 'tag-offline')) {
    const job = offlined.get(node);
    if (job === undefined) continue;
    // luxid is slow, maybe because it waits for a dead node. Pacemaker may fence that node only after this call.
    if (from.isExpired()) break;
    const why = { source: from.source, text: `marked offline by job ${job}`, nowMs: from.nowMs };
    const tag = setTags({ kind: 'node', name: node }, [offlinedTag(serial)], why);
    if ((await submitOrReport(from, `ownership tag of ${node}`, [onlyAfter(tag, job)])) !== undefined) {
      done.push(node);
    }
  }
  return done;
}

/**
 * The text of GNH302 if the connection to luxid failed. `waiting`: nodes without a known offline job. `tried`: nodes
 * for which a job was being submitted. luxid may have accepted it, and the next pass looks for it.
 */
export function describeLuxidFailure(
  { reason, method, message }: LuxiError,
  waiting: readonly string[],
  tried: readonly string[],
): string {
  const isLost = (reason === 'timeout' || reason === 'closed') && method?.startsWith('Submit') === true;
  const lost = isLost ? waiting.filter((node) => tried.includes(node)) : [];
  const rest = waiting.filter((node) => !lost.includes(node));
  const consequences = [
    ...(lost.length === 0 ? [] : [`it is not known yet whether ${lost.join(', ')} is being marked offline`]),
    ...(rest.length === 0 ? [] : [`not marked offline: ${rest.join(', ')}`]),
  ];
  const followed = method !== undefined ? 'not all jobs were checked' : 'jobs were not checked';
  const nothing = isLost ? 'luxid may still have accepted the job' : followed;
  const problem = isLost ? 'took too long' : 'cannot be used';
  return `luxid on this master ${problem} (${message}); ${consequences.join('; ') || nothing}.`;
}

/** The nodes for which each kind of job was submitted. */
interface SubmittedNodes {
  readonly offlined: readonly string[];
  readonly powered: readonly string[];
  readonly tagged: readonly string[];
}

/**
 * The text of GNH302 if luxid was so slow that the snapshot is too old for more jobs. Undefined if nothing was left
 * undone. Refused jobs are reported separately.
 */
export function describeExpiredSnapshot(
  wanted: readonly string[],
  { offlined, powered, tagged }: SubmittedNodes,
  { usePoweroff, onReturn }: Pick<Settings, 'usePoweroff' | 'onReturn'>,
): string | undefined {
  const left = wanted.filter((node) => !offlined.includes(node));
  const unpowered = usePoweroff ? offlined.filter((node) => !powered.includes(node)) : [];
  const untagged = onReturn === 'readmit' ? offlined.filter((node) => !tagged.includes(node)) : [];
  const undone = [
    ...(left.length === 0 ? [] : [`the next passes mark ${left.join(', ')} offline`]),
    ...(unpowered.length === 0 ? [] : [`the next pass powers off ${unpowered.join(', ')}`]),
    ...(untagged.length === 0 ? [] : [`${untagged.join(', ')} is not set online automatically`]),
  ];
  if (undone.length === 0) return undefined;
  return `luxid on this master took too long for a job, so this pass submits no more jobs: ${undone.join('; ')}.`;
}
