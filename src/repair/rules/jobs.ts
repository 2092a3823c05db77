// Which jobs belong to a repair, which of them are obsolete, and when failed tag jobs are tried again.

import { timeOfDay } from '../../env/format.ts';
import type { InstanceJob } from '../../ganeti/instances.ts';
import { groupByInstance } from '../../instances/rules/jobs.ts';
import type { Diagnosis, RepairFacts, RepairInstance, RepairJob, StepKind } from '../facts.ts';
import { diagnose } from './diagnose.ts';

/** Prefix of the repair ID in the reason of each job. Ganeti keeps the reason, so later passes find the job. */
const JOB_SOURCE_PREFIX = 'gnt-ha:repair:';

export function formatJobSource(repair: string): string {
  return JOB_SOURCE_PREFIX + repair;
}

/** Returns undefined if ganeti-ha did not submit the job. */
export function readRepairId(source: string | undefined): string | undefined {
  return source?.startsWith(JOB_SOURCE_PREFIX) === true ? source.slice(JOB_SOURCE_PREFIX.length) : undefined;
}

const CHOSEN_NODE_PREFIX = 'chosen-node:';

/** The element of the reason trail from which later passes learn where an attempt has failed. */
export function formatChosenNode(node: string): string {
  return CHOSEN_NODE_PREFIX + node;
}

export function readChosenNode(reasons: readonly string[] = []): string | undefined {
  return reasons.find((text) => text.startsWith(CHOSEN_NODE_PREFIX))?.slice(CHOSEN_NODE_PREFIX.length);
}

/** These steps bring back an instance that is down. They are submitted all at once, and before all others. */
export function isUrgent(step: StepKind | undefined): boolean {
  return step === 'failover' || step === 'start';
}

/** Whether ganeti-ha has submitted the job to bring back an instance that is down. */
export function isOwnUrgentJob({ step, repair }: RepairJob): boolean {
  return repair !== undefined && isUrgent(step);
}

/** Whether ganeti-ha has submitted the job for a repair, and the job has not ended. */
export function isOpenRepairJob({ status, repair }: RepairJob): boolean {
  return status === 'unfinished' && repair !== undefined;
}

/** The jobs of a pass, indexed once. Otherwise every instance would search the complete list. */
export interface JobIndex {
  /** A shared job has a part for each of its instances. */
  readonly byId: ReadonlyMap<number, readonly RepairJob[]>;
  /** Key: ID of the repair. Without jobs that only change tags. */
  readonly byRepair: ReadonlyMap<string | undefined, readonly RepairJob[]>;
  /** Key: name of the instance. */
  readonly unfinished: ReadonlyMap<string, readonly RepairJob[]>;
}

export function indexJobs(jobs: readonly RepairJob[]): JobIndex {
  // By job ID, because Ganeti's answer may have any order.
  const sorted = jobs.toSorted((left, right) => left.id - right.id);
  return {
    byId: Map.groupBy(sorted, ({ id }) => id),
    byRepair: Map.groupBy(
      sorted.filter(({ tagsOnly }) => !tagsOnly),
      ({ repair }) => repair,
    ),
    unfinished: groupByInstance(jobs.filter(({ status }) => status === 'unfinished')),
  };
}

/** Returns why a job that still waits must not run any more. Undefined if it may. */
export function findWhyObsolete(
  job: RepairJob,
  instance: RepairInstance,
  { nodes, jobs }: Pick<RepairFacts, 'nodes' | 'jobs'>,
): string | undefined {
  const primary = nodes.get(instance.primary);
  const secondary = nodes.get(instance.secondary ?? '');
  const diagnosis = diagnose(instance, { primary, secondary, hasOtherNode: true });
  // A failover in steps does not look at its target. Scenario: `a-waiting-failover-avoids-a-node-that-was-drained`.
  const target = job.step === 'failover' ? nodes.get(job.target ?? '') : undefined;
  if (target?.state === 'drained' || target?.state === 'dead' || target?.isGoingDown === true) {
    return `${target.name} takes no instances any more`;
  }
  if (!isRestart(job, jobs, instance)) return isObsolete(job, diagnosis) ? diagnosis.because : undefined;
  if (instance.adminState !== 'up') return 'somebody has stopped it';
  if (instance.observed.state.kind === 'running') return job.step === 'start' ? undefined : 'it runs again';
  return primary?.state === 'dead' ? undefined : primary?.noStart?.because;
}

/** Whether it is a start, or a move after an attempt on its primary node. For these a primary node that runs is no news. */
function isRestart(job: RepairJob, jobs: readonly RepairJob[], { name, primary }: RepairInstance): boolean {
  if (job.step !== 'failover' && job.step !== 'move') return job.step === 'start';
  return jobs.some(
    ({ id, repair, instances, node }) =>
      id < job.id && repair === job.repair && instances.includes(name) && node === primary,
  );
}

/** An unknown node state is no reason to cancel, because it is temporary. */
function isObsolete({ reinstalls = false }: RepairJob, diagnosis: Diagnosis): boolean {
  if (diagnosis.kind === 'healthy') return true;
  if (diagnosis.kind === 'broken') return reinstalls && diagnosis.step !== 'reinstall';
  // `busy` and `mirror-behind` are only diagnosed if its primary node runs.
  const forbidding = ['node-running', 'runs-twice', 'busy', 'mirror-behind', 'resync', 'bad-copy'];
  return forbidding.includes(diagnosis.rule) || (reinstalls && diagnosis.rule === 'last-copy');
}

/**
 * Delay after the second failure. Each further failure makes it four times longer, up to `MAX_TAG_RETRY_MS`. The
 * first failure causes no delay: perhaps the master failed while it ran the job.
 */
const TAG_RETRY_MS = 60_000;

const TAG_RETRY_FACTOR = 4;

/** A start or a failover writes tags, too. So this is how long they may wait after the cause has passed. */
const MAX_TAG_RETRY_MS = 300_000;

/**
 * Finds objects whose tag jobs failed, and returns why the next job must wait. Key: `taggedKey`. Without this delay,
 * every pass would submit another failing job, until Ganeti's queue is full. `jobs`: all failed jobs that Ganeti has
 * not archived yet (six hours).
 */
export function findTagFailures(jobs: readonly InstanceJob[], nowMs: number): ReadonlyMap<string, string> {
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
    const next = timeOfDay(endedMs + waitMs);
    waiting.set(key, `job ${id} could not write its tags: ${error}; next attempt at ${next}`);
  }
  return waiting;
}
