// Adds to the facts of a repair plan why the last start of each guest that is down has failed.

import { mapDiskFiles } from '../ganeti/guest-config.ts';
import { askGuestsHook } from '../ganeti/guests-hook.ts';
import { isolateInstance } from '../ganeti/isolate.ts';
import { type NodedEndpoint, SLOW_CALL_TIMEOUT_MS } from '../ganeti/noded.ts';
import { findLockKind, findQemuCause } from '../ganeti/start-errors.ts';
import { toNodedEndpoint } from '../instances/ask-nodes.ts';
import type { InstancesSnapshot } from '../instances/observe.ts';
import { isGuestAbsent } from '../instances/rules/health.ts';
import { groupJobsByInstance } from '../instances/rules/jobs.ts';
import type { FailedStartMemory, RepairFacts, RepairInstance, RepairJob } from './facts.ts';
import { identifyDiskLock } from './rules/disk-locks.ts';
import { isStartOrFailover } from './rules/jobs.ts';
import { readRepairTagState } from './tags.ts';

/** How long a node may take to answer while other guests may be waiting for the same repair pass. */
const HURRIED_ANSWER_MS = 4_000;

interface FailedStart {
  readonly instance: RepairInstance;
  /** The ended starts and failovers of the pending repair, oldest first. */
  readonly attempts: readonly RepairJob[];
  /** The failed job as luxid has described it. */
  readonly loaded: RepairJob;
  /** The same job, with what the nodes have told about it so far. */
  readonly job: RepairJob;
}

/** Returns the facts with `failedStart` set on the guests that have not started, with the cause as its error. */
export async function explainFailedStarts(
  facts: RepairFacts,
  snapshot: InstancesSnapshot,
  memory: FailedStartMemory | undefined,
): Promise<RepairFacts> {
  const jobsOf = groupJobsByInstance(facts.jobs);
  // An error can be ignored here, because the planner reads the same tags and reports it.
  const starts = facts.instances.flatMap(
    (instance) =>
      isolateInstance(
        () => findFailedStart(instance, jobsOf.get(instance.name)),
        () => undefined,
      ) ?? [],
  );
  if (starts.length === 0) return facts;

  const absent = facts.instances.filter(isMissing);
  const timeoutMs = absent.length > starts.length ? HURRIED_ANSWER_MS : SLOW_CALL_TIMEOUT_MS;

  const recalled = starts.map((start) => ({ ...start, job: memory?.recall(start.job) ?? start.job }));
  const withCauses = await addCauses(recalled, snapshot, timeoutMs);
  const withUsers = await addDiskUsers(withCauses, snapshot, timeoutMs);

  const byJob = new Map<RepairJob, RepairJob>();
  const byInstance = new Map<RepairInstance, RepairInstance>();
  for (const { instance, attempts, loaded, job } of withUsers) {
    const isUnused = job.isDiskInUse === false && isAbsentEverywhere(instance.name, snapshot);
    const lock = identifyDiskLock(job.error ?? '', { nodes: facts.nodes, instance, attempts, isUnused });

    const failedStart = { ...job, lock, hasLockEnded: memory?.hasLockEnded(job) === true };
    byJob.set(loaded, failedStart);
    byInstance.set(instance, { ...instance, failedStart });
  }

  return {
    ...facts,
    jobs: facts.jobs.map((job) => byJob.get(job) ?? job),
    instances: facts.instances.map((instance) => byInstance.get(instance) ?? instance),
  };
}

/** Whether each node is dead, or has reported that it has no process of the guest. */
function isAbsentEverywhere(instance: string, { answers }: InstancesSnapshot): boolean {
  return [...answers.values()].every((answer) =>
    answer.kind === 'answered' ? !answer.guests.has(instance) : answer.kind === 'dead',
  );
}

function isMissing({ adminState, observed }: RepairInstance): boolean {
  return adminState === 'up' && isGuestAbsent(observed.state);
}

function findFailedStart(instance: RepairInstance, jobs: readonly RepairJob[] = []): FailedStart | undefined {
  if (!isMissing(instance)) return undefined;

  const { active } = readRepairTagState(instance.tags);
  if (active === undefined) return undefined;

  const attempts = jobs
    .filter(
      ({ repair, step, status }) =>
        repair === active.id && isStartOrFailover(step) && status !== 'unfinished',
    )
    .toSorted((left, right) => left.id - right.id);

  // A job that has lost its process, or was canceled, says nothing new about the cause.
  const job =
    attempts.findLast(({ status, hasDied }) => status !== 'canceled' && !hasDied) ?? attempts.at(-1);
  return job === undefined || job.status === 'success' ? undefined : { instance, attempts, loaded: job, job };
}

/** Returns the endpoint of a node, unless it has already failed to answer in this pass. */
function findEndpoint({ access, answers }: InstancesSnapshot, name: string): NodedEndpoint | undefined {
  const node = access?.config.nodes.get(name);
  if (access === undefined || node === undefined || answers.get(name)?.kind !== 'answered') return undefined;

  return toNodedEndpoint(access, node);
}

/** Replaces the errors of the starts in which QEMU has ended with the end of its log. */
async function addCauses(
  starts: readonly FailedStart[],
  snapshot: InstancesSnapshot,
  timeoutMs: number,
): Promise<readonly FailedStart[]> {
  const byNode = Map.groupBy(starts, ({ instance, job }) => job.node ?? instance.primary);

  const ask = async (node: string, own: readonly FailedStart[]): Promise<readonly FailedStart[]> => {
    const instances = own
      .filter(({ job }) => job.readQemuLogSinceMs !== undefined)
      .map(({ instance }) => instance.name);
    const noded = findEndpoint(snapshot, node);
    if (noded === undefined || instances.length === 0) return own;

    const answer = await askGuestsHook({ ...noded, timeoutMs }, { kind: 'read-qemu-logs', instances });
    if (answer.kind === 'failed') return own;

    const nowMs = snapshot.access?.env.clock.now() ?? 0;
    return own.map((start) => {
      const log = answer.value.logs.find(({ instance }) => instance === start.instance.name);
      const error = findQemuCause(start.job, log && { node, text: log.text, writtenMs: nowMs - log.ageMs });
      return { ...start, job: { ...start.job, error, readQemuLogSinceMs: undefined } };
    });
  };

  const replies = await Promise.all([...byNode].map(([node, own]) => ask(node, own)));
  return replies.flat();
}

/** Asks the living nodes whether any of their processes uses the disk files on which starts have met a lock. */
async function addDiskUsers(
  starts: readonly FailedStart[],
  snapshot: InstancesSnapshot,
  timeoutMs: number,
): Promise<readonly FailedStart[]> {
  const locked = starts.filter(
    ({ job }) => findLockKind(job.error ?? '') === 'file' && job.isDiskInUse === undefined,
  );
  if (locked.length === 0 || snapshot.access === undefined) return starts;

  const disks = mapDiskFiles(
    snapshot.access.config,
    locked.map(({ instance }) => instance.name),
  );
  const endpoints = [...snapshot.answers.keys()].flatMap((node) => findEndpoint(snapshot, node) ?? []);
  const answers = await Promise.all(
    endpoints.map((noded) => askGuestsHook({ ...noded, timeoutMs }, { kind: 'find-used-disks', disks })),
  );
  if (answers.some(({ kind }) => kind === 'failed')) return starts;

  const used = answers.flatMap(({ value }) => value?.used ?? []);
  return starts.map((start) =>
    locked.includes(start)
      ? { ...start, job: { ...start.job, isDiskInUse: used.includes(start.instance.name) } }
      : start,
  );
}
