// Which jobs belong to a repair, which of them are obsolete, and when failed tag jobs are tried again.

import { formatTimeOfDay } from '../../env/format.ts';
import type { InstanceJob } from '../../ganeti/instances.ts';
import { groupJobsByInstance } from '../../instances/rules/jobs.ts';
import type {
  InstanceDiagnosis,
  PendingRepair,
  RepairFacts,
  RepairInstance,
  RepairJob,
  RepairStepKind,
} from '../facts.ts';
import { diagnoseInstance } from './diagnose.ts';

/** The prefix of the repair ID in a job's reason trail, by which later passes find the job. */
const JOB_SOURCE_PREFIX = 'gnt-ha:repair:';

/** Returns the `source` field of the reason trail entry that marks a job as part of this repair. */
export function formatRepairReasonTrailSource(repair: string): string {
  return JOB_SOURCE_PREFIX + repair;
}

/** Extracts the repair ID from the `source` field of a reason trail entry, if it has one. */
export function readRepairId(source: string | undefined): string | undefined {
  return source?.startsWith(JOB_SOURCE_PREFIX) === true ? source.slice(JOB_SOURCE_PREFIX.length) : undefined;
}

const CHOSEN_NODE_PREFIX = 'chosen-node:';

/**
 * Returns the reason trail entry that names a job's target node. If the job fails, later repair passes read
 * the entry to learn which node was tried.
 */
export function formatTargetNodeReason(node: string): string {
  return CHOSEN_NODE_PREFIX + node;
}

/** Returns the node that `formatTargetNodeReason` has recorded in a reason trail. */
export function readTargetNodeFromReasonTrail(reasons: readonly string[] = []): string | undefined {
  return reasons.find((text) => text.startsWith(CHOSEN_NODE_PREFIX))?.slice(CHOSEN_NODE_PREFIX.length);
}

/**
 * Whether a repair step is a start or a failover. These steps bring back an instance that is down, so they
 * are submitted before all others.
 */
export function isStartOrFailover(step: RepairStepKind | undefined): boolean {
  return step === 'failover' || step === 'start';
}

/** Whether ganeti-ha has submitted the job to bring back an instance that is down. */
export function isOwnStartOrFailoverJob({ step, repair }: RepairJob): boolean {
  return repair !== undefined && isStartOrFailover(step);
}

/** Whether ganeti-ha has submitted the job for a repair, and the job has not ended. */
export function isUnfinishedRepairJob({ status, repair }: RepairJob): boolean {
  return status === 'unfinished' && repair !== undefined;
}

/** The jobs that a repair pass has loaded, indexed to avoid a search of the whole list for each instance. */
export interface JobIndex {
  readonly byId: ReadonlyMap<number, RepairJob>;
  /** The jobs by repair ID, except those that only change tags. */
  readonly byRepair: ReadonlyMap<string | undefined, readonly RepairJob[]>;
  /** The unfinished jobs, by instance name. */
  readonly unfinished: ReadonlyMap<string, readonly RepairJob[]>;
}

export function indexJobs(jobs: readonly RepairJob[]): JobIndex {
  // Sort by ID, because Ganeti may return the jobs in any order.
  const sorted = jobs.toSorted((left, right) => left.id - right.id);
  return {
    byId: new Map(jobs.map((job) => [job.id, job])),
    byRepair: Map.groupBy(
      sorted.filter(({ tagsOnly }) => !tagsOnly),
      ({ repair }) => repair,
    ),
    unfinished: groupJobsByInstance(jobs.filter(({ status }) => status === 'unfinished')),
  };
}

/** Returns the placeholder for a job that this master's queue does not have. */
export function createGoneJob(id: number): RepairJob {
  return { id, status: 'gone', instances: [], repair: undefined };
}

/**
 * Returns the loaded jobs that a `pending` tag lists. A job counts as gone if its ID now belongs to another
 * job, because a new master may assign the IDs again that were used while it was offline.
 * Scenario: `a-job-with-a-reused-id-does-not-delay-a-repair`.
 */
export function findListedJobs(
  pending: PendingRepair,
  instance: string,
  { byId }: JobIndex,
): readonly RepairJob[] {
  const isOfRepair = ({ instances, repair, source, tagsOnly }: RepairJob): boolean => {
    // The jobs of harep carry no repair ID.
    const mayBeFromHarep = source === undefined || source === 'harep';
    return instances.includes(instance) && !tagsOnly && (repair === pending.id || mayBeFromHarep);
  };

  return pending.jobs
    .flatMap((id) => byId.get(id) ?? [])
    .map((job) => (isOfRepair(job) ? job : createGoneJob(job.id)));
}

/**
 * Sorts the jobs of a repair, oldest first. Jobs that are gone come first, because newer jobs may have lower,
 * reused IDs. A possible reinstallation keeps its place, so that no older success hides its empty disks.
 */
export function sortJobsOfRepair(jobs: readonly RepairJob[], { type }: PendingRepair): readonly RepairJob[] {
  const rank = ({ status }: RepairJob): number => (status === 'gone' && type !== 'reinstall' ? 0 : 1);
  return jobs.toSorted((left, right) => rank(left) - rank(right) || left.id - right.id);
}

/** Returns why a waiting repair job must no longer run, or undefined if it may. */
export function explainObsoleteRepairJob(
  job: RepairJob,
  instance: RepairInstance,
  { nodes, jobs }: Pick<RepairFacts, 'nodes' | 'jobs'>,
): string | undefined {
  const primary = nodes.get(instance.primary);
  const secondary = nodes.get(instance.secondary ?? '');
  const diagnosis = diagnoseInstance(instance, { primary, secondary, hasOtherNode: true });

  // Check that the target node still takes instances. Ganeti does not check that for a failover which is
  // split into a change of the primary node and a start.
  // Scenario: `a-waiting-failover-avoids-a-node-that-was-drained`.
  const target = job.step === 'failover' ? nodes.get(job.target ?? '') : undefined;
  if (target?.state === 'drained' || target?.state === 'dead' || target?.isGoingDown === true) {
    return `${target.name} takes no instances any more`;
  }

  if (!isRestart(job, jobs, instance)) return isObsolete(job, diagnosis) ? diagnosis.because : undefined;

  // From here on, the job restarts a guest that went down on a running node. A running primary node is
  // therefore no reason to cancel the job.
  if (instance.adminState !== 'up') return 'somebody has stopped it';
  if (instance.observed.state.kind === 'running') return job.step === 'start' ? undefined : 'it runs again';
  return primary?.state === 'dead' ? undefined : primary?.noStart?.because;
}

/** Whether a job restarts a guest: on its primary node, or elsewhere after a failed start on the primary. */
function isRestart(job: RepairJob, jobs: readonly RepairJob[], { name, primary }: RepairInstance): boolean {
  if (job.step !== 'failover' && job.step !== 'move') return job.step === 'start';

  return jobs.some(
    ({ id, repair, instances, node }) =>
      id < job.id && repair === job.repair && instances.includes(name) && node === primary,
  );
}

/**
 * Whether the current diagnosis shows that a waiting repair job is no longer needed or safe. A node in an
 * unknown state is no reason to cancel the job, because that state is temporary.
 */
function isObsolete({ reinstalls = false }: RepairJob, diagnosis: InstanceDiagnosis): boolean {
  if (diagnosis.kind === 'healthy') return true;
  if (diagnosis.kind === 'broken') return reinstalls && diagnosis.step !== 'reinstall';

  // `busy` and `mirror-behind` are in this list because they imply that the primary node is running.
  const forbidding = ['node-running', 'runs-twice', 'busy', 'mirror-behind', 'resync', 'bad-copy'];
  return forbidding.includes(diagnosis.rule) || (reinstalls && diagnosis.rule === 'last-copy');
}

/**
 * The delay after the second failure of a tag job. Each further failure multiplies it by `TAG_RETRY_FACTOR`.
 * The first failure causes no delay, because the master may just have died while it ran the job.
 */
const TAG_RETRY_MS = 60_000;

const TAG_RETRY_FACTOR = 4;

/**
 * The longest backoff after jobs have failed to write tags. It is kept short because it also delays the
 * starts and failovers that write tags.
 */
const MAX_TAG_RETRY_MS = 300_000;

/**
 * Finds the instances and other Ganeti objects whose tags we have repeatedly failed to write, and whose next
 * attempt is not due yet.
 *
 * Without this backoff, every repair pass would submit another failing job until Ganeti's queue is full.
 *
 * @param jobs All failed jobs that Ganeti has not archived yet, which it does after six hours.
 * @returns The reason for each object, which is named as in `instances` and `others` of `InstanceJob`.
 */
export function findTagJobBackoffs(jobs: readonly InstanceJob[], nowMs: number): ReadonlyMap<string, string> {
  const failed = jobs
    .filter((job) => job.failedAtTags && readRepairId(job.source) !== undefined)
    .flatMap((job) => [...job.instances, ...job.others].map((key) => ({ key, job })));

  const waiting = new Map<string, string>();
  for (const [key, failures] of Map.groupBy(failed, (entry) => entry.key)) {
    if (failures.length < 2) continue;

    const last = failures.map(({ job }) => job).reduce((newest, job) => (job.id > newest.id ? job : newest));
    const { id, error = 'no reason is given', endedMs = nowMs } = last;
    const waitMs = Math.min(MAX_TAG_RETRY_MS, TAG_RETRY_MS * TAG_RETRY_FACTOR ** (failures.length - 2));
    if (Math.abs(nowMs - endedMs) >= waitMs) continue;

    const retryTime = formatTimeOfDay(endedMs + waitMs);
    waiting.set(key, `job ${id} could not write its tags: ${error}; next attempt at ${retryTime}`);
  }
  return waiting;
}
