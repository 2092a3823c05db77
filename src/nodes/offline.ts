// Submits the jobs that mark a dead node offline and power it off.

import type { NodePassSettings } from '../cluster/rules/pass-settings.ts';
import type { GanetiSnapshot } from '../cluster/rules/snapshot.ts';
import type { LuxiError } from '../ganeti/luxi.ts';
import { type CandidatePoolNode, needsAutoPromote } from '../ganeti/node-roles.ts';
import { offlineNode, powerOffNode, withSuccessDependency } from '../ganeti/opcodes.ts';
import { queryClusterInfo } from '../ganeti/queries.ts';
import { attributeActionToFailedNodes } from '../permissions/rules/table.ts';
import { type JobSubmissionContext, submitJobOrReportFailure } from './jobs.ts';
import { buildRecordDrainOpcodes } from './rules/drain.ts';
import { listPlannedActionsOfKind, type NodePassPlan } from './rules/plan.ts';

interface OfflineSubmitter extends JobSubmissionContext {
  readonly plan: NodePassPlan;
  /**
   * Whether so much time has passed since the failed nodes were probed that no more jobs may be submitted.
   */
  isExpired(): boolean;
}

/** For each node name, the ID of the job that was just submitted to mark the node offline. */
type OfflineJobs = ReadonlyMap<string, number>;

/**
 * Submits the jobs that mark failed nodes offline, and does not wait for them. If luxid is so slow that the
 * observed node states become too old, the remaining nodes are left to the agent's next run.
 *
 * @throws LuxiError. The jobs that were submitted before the error are in the event log.
 */
export async function submitMarkOfflineJobs(
  submitter: OfflineSubmitter,
  ganeti: GanetiSnapshot,
): Promise<OfflineJobs> {
  const { call, eventLog, plan, isExpired, source, nowMs } = submitter;
  const submitted = new Map<string, number>();
  const actions = listPlannedActionsOfKind(plan, 'mark-offline');
  if (actions.length === 0) return submitted;

  let pool: readonly CandidatePoolNode[] = ganeti.nodes;
  const { poolSize } = await queryClusterInfo(call);

  for (const [index, { node, because, evidence }] of actions.entries()) {
    // The first job is always submitted, or a luxid that is always slow would never get any.
    if (index > 0 && isExpired()) break;

    // Log the decision before submitting. If luxid's reply is lost, this entry makes the agent's next run
    // search the queue for the job.
    eventLog.addOnce({ event: 'decided', node, decision: 'offline', text: because, evidence });

    const autoPromote = needsAutoPromote(node, pool, poolSize);
    const why = { source, text: because, nowMs };
    const current = ganeti.nodes.find(({ name }) => name === node);

    // The tag comes last, so that its failure cannot keep the node online.
    const drainOps = current === undefined ? [] : buildRecordDrainOpcodes(current, why);
    const permissionContext = attributeActionToFailedNodes(submitter.permissionContext, node);
    const job = await submitJobOrReportFailure(
      { ...submitter, permissionContext },
      `${node} marked offline`,
      [offlineNode(node, { autoPromote }, why), ...drainOps],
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
 * Submits the power-off jobs that the cluster tag `use-poweroff` asks for. A node is marked offline even if
 * its power-off job fails.
 *
 * @returns The nodes for which a job was submitted.
 */
export async function submitPowerOffJobs(
  submitter: OfflineSubmitter,
  offlineJobs: OfflineJobs,
): Promise<readonly string[]> {
  const { plan, eventLog, source, nowMs } = submitter;
  const nodes: string[] = [];

  for (const { node, offlineJob: earlierJob } of listPlannedActionsOfKind(plan, 'power')) {
    const offlineJob = offlineJobs.get(node) ?? earlierJob;
    if (offlineJob === undefined) continue;

    // Do not power off a node on the basis of an old probe, because the node may be booting again by now.
    if (submitter.isExpired()) break;

    // Ganeti refuses to power off a node that is not offline yet, so the job waits for the offline job.
    const op = powerOffNode(node, { source, text: 'tag ocf:node-offline:use-poweroff', nowMs });
    const job = await submitJobOrReportFailure(submitter, `poweroff of ${node}`, [
      withSuccessDependency(op, offlineJob),
    ]);
    if (job === undefined) continue;

    eventLog.add({ event: 'power-submitted', node, job, power: 'poweroff' });
    nodes.push(node);
  }
  return nodes;
}

/**
 * Describes a failed connection to luxid, and which nodes were therefore not marked offline (GNH302).
 *
 * @param waiting The nodes that still need a job to mark them offline.
 * @param tried The nodes whose job was sent. luxid may have accepted it despite the error.
 */
export function describeLuxidFailure(
  { reason, method, message }: LuxiError,
  waiting: readonly string[],
  tried: readonly string[],
): string {
  const isAnswerLost = (reason === 'timeout' || reason === 'closed') && method?.startsWith('Submit') === true;
  const uncertain = isAnswerLost ? waiting.filter((node) => tried.includes(node)) : [];
  const unmarked = waiting.filter((node) => !uncertain.includes(node));

  const consequences: string[] = [];
  if (uncertain.length > 0) {
    consequences.push(`it is not known yet whether ${uncertain.join(', ')} is being marked offline`);
  }
  if (unmarked.length > 0) {
    consequences.push(`not marked offline: ${unmarked.join(', ')}`);
  }
  if (consequences.length === 0) {
    const unchecked = method !== undefined ? 'not all jobs were checked' : 'jobs were not checked';
    consequences.push(isAnswerLost ? 'luxid may still have accepted the job' : unchecked);
  }

  const problem = isAnswerLost ? 'took too long' : 'cannot be used';
  return `luxid on this master ${problem} (${message}); ${consequences.join('; ')}.`;
}

/** The nodes for which each kind of job was submitted. */
interface SubmittedNodes {
  readonly offlined: readonly string[];
  readonly powered: readonly string[];
}

/**
 * Describes the jobs for failed nodes that were skipped because luxid was too slow (GNH302). Returns
 * undefined if there are none.
 */
export function describeJobsSkippedForSlowLuxid(
  wanted: readonly string[],
  { offlined, powered }: SubmittedNodes,
  { usePoweroff }: Pick<NodePassSettings, 'usePoweroff'>,
): string | undefined {
  const left = wanted.filter((node) => !offlined.includes(node));
  const unpowered = usePoweroff ? offlined.filter((node) => !powered.includes(node)) : [];

  const undone: string[] = [];
  if (left.length > 0) undone.push(`the next passes mark ${left.join(', ')} offline`);
  if (unpowered.length > 0) undone.push(`the next pass powers off ${unpowered.join(', ')}`);
  if (undone.length === 0) return undefined;

  return `luxid on this master took too long for a job, so this pass submits no more jobs: ${undone.join('; ')}.`;
}
