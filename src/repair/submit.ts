// Turns a repair plan into Ganeti jobs and submits them. docs/internals/repair.md explains their order.

import type { Env } from '../env/env.ts';
import { isolateInstance } from '../ganeti/isolate.ts';
import { type LuxiCall, LuxiError } from '../ganeti/luxi.ts';
import {
  changeTags,
  type JobReason,
  type Opcode,
  type TagTarget,
  withDependencies,
  withReasonTrailEntry,
} from '../ganeti/opcodes.ts';
import { type JobWithPermissionContext, submitJobs } from '../permissions/jobs.ts';
import type { PermissionContext } from '../permissions/rules/table.ts';
import { listOpenEvacuations } from '../state/incident-tags.ts';
import type {
  FailedJobSubmission,
  RepairAction,
  RepairFacts,
  RepairInstance,
  RepairNode,
  RepairPlan,
  RepairPolicyTagOwner,
  SubmittedRepairJob,
  TagChange,
} from './facts.ts';
import type { RepairSnapshot } from './load.ts';
import {
  canDeferTagWrite,
  encodeTagChangeForReasonTrail,
  mergeDeferredTagChange,
} from './rules/deferred-tag-writes.ts';
import { hasOngoingStartsOrFailovers, orderStartsAndFailovers } from './rules/failover-order.ts';
import { formatRepairReasonTrailSource, formatTargetNodeReason, isStartOrFailover } from './rules/jobs.ts';
import { getRepairStepPermissionContext } from './rules/permission.ts';
import { addTagsForNodeReadmission } from './rules/readmission-tags.ts';
import { buildStepOpcodes, findRepairTargetNode } from './step-opcodes.ts';

/** A job that is to be submitted. */
export interface JobRequest {
  /** The object that the job changes, and its repair step. */
  readonly of: Omit<SubmittedRepairJob, 'job'>;
  readonly permissionContext: PermissionContext;
  readonly writesTags?: boolean;
  /** Builds the opcodes. An error refuses only this job. */
  ops(): readonly Opcode[];
}

/** The result of one `JobRequest`: the ID of its job, or why there is none. */
export type SubmissionResult = SubmittedRepairJob | FailedJobSubmission;

interface SubmitOptions {
  /** The administrator's text for the reason trail. */
  readonly reason: string | undefined;
  /**
   * Whether the daemon runs this repair pass. The daemon repeats its passes, so it can leave the jobs that
   * start no guest to a later one.
   */
  readonly isUnattended?: boolean;
  /** The objects whose tags cannot be written now, each with the reason. The keys come from `toObjectKey`. */
  readonly failing: ReadonlyMap<string, string>;
  /** The nodes that a running opcode is marking offline at this moment. */
  readonly beingMarkedOffline?: readonly string[];
}

/** The state of one call of `submitRepairPlanJobs`. */
interface PlanSubmission extends SubmitOptions {
  readonly call: LuxiCall;
  readonly env: Pick<Env, 'clock'>;
  readonly facts: RepairFacts;
  /** The results so far, to which `submitInBatches` appends. */
  readonly results: SubmissionResult[];
}

/** The most tag-only jobs that one repair pass submits. More would delay the jobs that repair instances. */
const MAX_TAG_JOBS = 100;

/**
 * The most jobs in one call to luxid, which copies all of them to the master candidates before it starts the
 * first. That was observed to take 8 s for 39 jobs.
 */
const JOBS_PER_CALL = 8;

/**
 * Submits the jobs of a plan, without waiting for them.
 *
 * Starts and failovers come first, because their instances are down. All other repairs run after them: they
 * are either left to a later repair pass, or submitted with job dependencies. An error of luxid is returned
 * as a result, not thrown.
 */
export async function submitRepairPlanJobs(
  call: LuxiCall,
  env: Pick<Env, 'clock'>,
  { facts, plan, tagging }: Pick<RepairSnapshot, 'facts' | 'plan' | 'tagging'>,
  options: SubmitOptions,
): Promise<readonly SubmissionResult[]> {
  const { isUnattended = false } = options;
  const { steps, refused } = listPlannedSteps(facts, plan, isUnattended);
  const results: SubmissionResult[] = [...refused];
  const submission = { ...options, call, env, facts, results };
  const urgentSteps = steps.filter(({ action }) => isStartOrFailover(action.step));

  const stepsOfUpInstances = urgentSteps.filter(({ instance }) => instance.adminState === 'up');
  const hasSubmittedUp = await submitUrgent(submission, stepsOfUpInstances);
  if (!hasSubmittedUp) return results;

  // While guests still wait for their starts or failovers, the daemon leaves all other jobs to a later repair
  // pass.
  // Scenario: `until-the-last-guest-runs-only-its-jobs-are-submitted`.
  if (isUnattended && (listJobIds(results).length > 0 || hasOngoingStartsOrFailovers(facts))) return results;

  const stepsOfStoppedInstances = urgentSteps.filter(({ instance }) => instance.adminState !== 'up');
  const hasSubmittedStopped = await submitUrgent(submission, stepsOfStoppedInstances);
  if (!hasSubmittedStopped) return results;

  const earlierJobs = facts.jobs.filter(
    ({ status, step }) => status === 'unfinished' && isStartOrFailover(step),
  );
  const urgentJobIds = [...earlierJobs.map(({ id }) => id), ...listJobIds(results)];

  const tagRequests = requestTagJobs(submission, plan, tagging).slice(0, MAX_TAG_JOBS);
  const hasLuxidAnswered = await submitInBatches(submission, tagRequests);
  if (!hasLuxidAnswered) return results;

  const otherRequests = steps
    .filter(({ action }) => !isStartOrFailover(action.step))
    .map((step) => requestStepJob(submission, step, urgentJobIds));
  await submitInBatches(submission, otherRequests);
  return results;
}

/**
 * Submits starts and failovers, the highest priority first.
 *
 * @returns Whether all of them were sent to luxid and answered. If not, a later pass has to continue.
 */
async function submitUrgent(submission: PlanSubmission, steps: readonly PlannedStep[]): Promise<boolean> {
  const { facts, isUnattended = false } = submission;
  const due = orderStartsAndFailovers(steps, facts, isUnattended);
  const requests = due.flatMap((step) => splitIfContended(requestStepJob(submission, step, []), facts));

  const hasLuxidAnswered = await submitInBatches(submission, requests);
  return hasLuxidAnswered && due.length === steps.length;
}

/**
 * Submits requests in calls of at most `JOBS_PER_CALL` jobs, and records their results in the submission.
 *
 * @returns Whether luxid answered each call. After a call without an answer, no further one is made.
 */
async function submitInBatches(
  submission: PlanSubmission,
  requests: readonly JobRequest[],
): Promise<boolean> {
  const { call, env, failing } = submission;

  for (let first = 0; first < requests.length; first += JOBS_PER_CALL) {
    const batch = requests.slice(first, first + JOBS_PER_CALL);
    const results = await submitJobRequests(call, env, batch, failing);
    submission.results.push(...results);

    const hasLuxidAnswered = results.every((result) => 'job' in result || result.known);
    if (!hasLuxidAnswered) return false;
  }
  return true;
}

interface BuiltJob extends JobWithPermissionContext {
  readonly subject: JobRequest['of'];
}

/**
 * Builds the requested jobs and submits them in one call. A rejected job does not stop the others.
 *
 * @returns One result for each request. If luxid does not answer, its jobs are failures with `known: false`.
 */
export async function submitJobRequests(
  call: LuxiCall,
  env: Pick<Env, 'clock'>,
  requests: readonly JobRequest[],
  failing?: SubmitOptions['failing'],
): Promise<readonly SubmissionResult[]> {
  const jobs: BuiltJob[] = [];
  const refused: SubmissionResult[] = [];

  for (const request of requests) {
    const subject = request.of;
    const tagFailure = request.writesTags ? failing?.get(toObjectKey(subject.on)) : undefined;
    if (tagFailure !== undefined) {
      refused.push({ ...subject, text: tagFailure, known: true });
      continue;
    }

    isolateInstance(
      () => jobs.push({ subject, permissionContext: request.permissionContext, ops: request.ops() }),
      (text) => refused.push({ ...subject, text, known: true }),
    );
  }

  const results = await submitBuiltJobs(call, env, jobs);
  return [...results, ...refused];
}

async function submitBuiltJobs(
  call: LuxiCall,
  env: Pick<Env, 'clock'>,
  jobs: readonly BuiltJob[],
): Promise<readonly SubmissionResult[]> {
  try {
    const answers = await submitJobs(call, env, jobs);
    return jobs.map(({ subject }, index) => {
      const answer = answers[index];
      const result =
        answer?.kind === 'submitted' ? { job: answer.job } : { text: answer?.text ?? '', known: true };
      return { ...subject, ...result };
    });
  } catch (error) {
    if (!(error instanceof LuxiError)) throw error;
    return jobs.map(({ subject }) => ({ ...subject, text: error.message, known: false }));
  }
}

/** Returns the IDs of the jobs that luxid has accepted. */
function listJobIds(results: readonly SubmissionResult[]): readonly number[] {
  return results.filter((result) => 'job' in result).map(({ job }) => job);
}

/**
 * Splits a repair job in two if somebody else's waiting job competes for the instance's lock. One job writes
 * the tags, and the other repairs the instance.
 *
 * The competing job holds that lock while it waits for node locks, but releases it at least every 75 s
 * (lib/mcpu.py). Both of our jobs then go first, because of their priority. A single job would lose the lock
 * again between its two opcodes.
 * Scenario: `a-job-that-changes-data-and-waits-lets-a-crashed-guest-start`.
 */
function splitIfContended(request: JobRequest, { jobs }: RepairFacts): readonly JobRequest[] {
  const { on } = request.of;
  const isContended = jobs.some(({ isStandingBy, instances }) => isStandingBy && instances.includes(on.name));
  if (!isContended || !request.writesTags) return [request];

  return [
    { ...request, of: { on }, ops: () => splitOpcodes(request.ops()).tags },
    { ...request, ops: () => splitOpcodes(request.ops()).step },
  ];
}

/**
 * Splits a job's opcodes into the leading tag changes and the repair itself. Both parts keep the job's
 * dependencies and priority.
 */
function splitOpcodes(ops: readonly Opcode[]): Record<'tags' | 'step', readonly Opcode[]> {
  const stepIndex = ops.findIndex(({ OP_ID }) => !OP_ID.startsWith('OP_TAGS_'));
  const scheduling = { depends: ops[0]?.depends, priority: ops[0]?.priority };
  const step = ops.slice(stepIndex).map((op, index) => (index === 0 ? { ...op, ...scheduling } : op));
  return { tags: ops.slice(0, stepIndex), step };
}

/** A repair step of the plan, together with its tag changes. */
interface PlannedStep {
  readonly instance: RepairInstance;
  readonly action: RepairAction;
  /** The tag change that the job writes before it repairs the instance. */
  readonly tags: TagChange;
  /** The tag change that the job, to save time, only notes in its reason trail. A later job writes it. */
  readonly deferred: TagChange;
  readonly because: string;
  readonly isInSteps?: boolean;
}

const NO_CHANGE: TagChange = { set: [], remove: [] };

/** Returns the steps of a plan, and a failure for each one that could not be prepared. */
function listPlannedSteps(
  { nodes }: RepairFacts,
  plan: RepairPlan,
  mayDefer: boolean,
): { readonly steps: readonly PlannedStep[]; readonly refused: readonly FailedJobSubmission[] } {
  const steps: PlannedStep[] = [];
  const refused: FailedJobSubmission[] = [];

  for (const { subject: instance, action, because, tags } of plan.instances) {
    if (action.kind !== 'repair') continue;

    const prepare = (): PlannedStep => {
      const changeWithRecords = addTagsForNodeReadmission(tags ?? NO_CHANGE, action.step, instance, nodes);
      const change = mergeDeferredTagChange(changeWithRecords, instance);
      return mayDefer && isStartOrFailover(action.step) && canDeferTagWrite(change, instance)
        ? { instance, action, because, tags: NO_CHANGE, deferred: change }
        : { instance, action, because, tags: change, deferred: NO_CHANGE };
    };
    const on = { object: 'instance', name: instance.name } as const;
    isolateInstance(
      () => steps.push(prepare()),
      (text) => refused.push({ on, step: action.step, text, known: true }),
    );
  }
  return { steps, refused };
}

/**
 * Returns the request for the job of one repair step.
 *
 * @param after The jobs that must have ended first, with any result.
 */
function requestStepJob(submission: PlanSubmission, step: PlannedStep, after: readonly number[]): JobRequest {
  const { instance, action, tags, deferred, because, isInSteps = false } = step;
  const { facts } = submission;
  const on = { object: 'instance', name: instance.name } as const;
  const why = toJobReason(submission, action.pending.id, because);
  const nodes = [instance.primary, instance.secondary ?? '']
    .map((name) => facts.nodes.get(name))
    .filter((node) => node !== undefined);

  // Depend on the success of the jobs that mark the instance's nodes offline, because Ganeti refuses a
  // failover from an online node that does not answer.
  const offlineJobIds = listNeededOfflineJobs(submission, step, nodes);

  // If a node is evacuated because it has reported a fault, Ganeti's design requires the ID of that incident
  // in the reason trail of each job.
  const incidentIds = nodes.flatMap((node) => listOpenEvacuations(node.tags)).map(({ uuid }) => uuid);

  const buildOpcodes = (): readonly Opcode[] => {
    const ops = [
      ...changeTags(toTagTarget(on), tags, why),
      ...buildStepOpcodes(action, instance, { ...facts, why, isInSteps }),
    ];

    const reasons = [...incidentIds, ...encodeTagChangeForReasonTrail(deferred)];
    const chosenNode = findRepairTargetNode(action, instance);
    if (chosenNode !== undefined) reasons.push(formatTargetNodeReason(chosenNode));

    return withDependencies(reasons.reduce(withReasonTrailEntry, ops), { needs: offlineJobIds, after });
  };

  return {
    of: { on, step: action.step },
    permissionContext: getRepairStepPermissionContext(instance, action.step, action.pending, facts),
    writesTags: tags.set.length + tags.remove.length > 0,
    ops: buildOpcodes,
  };
}

/**
 * Returns the jobs that mark these nodes offline, and on whose success a step has to depend.
 *
 * A job with a dependency gets its process only afterwards. A failover in steps needs none on a job that already
 * holds the node's lock: it waits for that lock, and its precondition then checks that the node is offline.
 */
function listNeededOfflineJobs(
  { beingMarkedOffline = [] }: PlanSubmission,
  { isInSteps = false }: PlannedStep,
  nodes: readonly RepairNode[],
): readonly number[] {
  return nodes
    .filter(({ name }) => !(isInSteps && beingMarkedOffline.includes(name)))
    .map(({ offlineBy }) => offlineBy)
    .filter((id) => id !== undefined);
}

/**
 * Returns the requests for the jobs that only change tags: first those that update the repair state of
 * instances, then those that remove expired `suspend` tags.
 */
function requestTagJobs(
  submission: PlanSubmission,
  plan: RepairPlan,
  tagging: ReadonlySet<string>,
): readonly JobRequest[] {
  const requests: JobRequest[] = [];

  for (const { instance: name, subject, action, because } of plan.instances) {
    if (action.kind !== 'tag') continue;
    const change = mergeDeferredTagChange(action, subject);
    requests.push(requestTagJob(submission, { object: 'instance', name }, change, because));
  }

  // Skip objects with an unfinished tag job. That job may already remove the expired tag, and a second
  // removal would fail.
  const instancesBeingTagged = submission.facts.jobs
    .filter((job) => job.tagsOnly && job.status === 'unfinished')
    .flatMap((job) => job.instances);

  // Each object gets one job, however many expired tags it has.
  for (const [key, expired] of Map.groupBy(plan.expired, ({ on }) => toObjectKey(on))) {
    const on = expired[0]?.on;
    if (on === undefined || tagging.has(key) || instancesBeingTagged.includes(key)) continue;

    const change = { set: [], remove: expired.map(({ tag }) => tag) };
    requests.push(requestTagJob(submission, on, change, 'the suspension has expired'));
  }
  return requests;
}

/** The pattern that captures the ID of the repair in a `pending`, `result` or `start` tag. */
const RECORD_ID = /repair:(?:(?:pending|result):[^:]+|start):([^:]+)/;

/** The placeholder for the repair ID of a tag change that belongs to no repair. */
const NO_REPAIR = 'tags';

function requestTagJob(
  submission: PlanSubmission,
  on: RepairPolicyTagOwner,
  change: TagChange,
  because: string,
): JobRequest {
  const repairId = [...change.set, ...change.remove]
    .map((tag) => RECORD_ID.exec(tag)?.[1])
    .find((id) => id !== undefined);
  const why = toJobReason(submission, repairId ?? NO_REPAIR, because);

  return {
    of: { on },
    permissionContext: submission.facts.permissionContext,
    writesTags: true,
    ops: () => changeTags(toTagTarget(on), change, why),
  };
}

function toJobReason({ facts, reason }: PlanSubmission, repairId: string, because: string): JobReason {
  const text = reason === undefined ? because : `${reason}: ${because}`;
  return { source: formatRepairReasonTrailSource(repairId), text, nowMs: facts.nowMs };
}

/**
 * Returns the key of a Ganeti object in the form that `InstanceJob` uses: the bare name of an instance,
 * `cluster`, or the kind followed by the name.
 */
function toObjectKey(on: RepairPolicyTagOwner): string {
  const target = toTagTarget(on);
  if (target.kind === 'cluster') return target.kind;
  return target.kind === 'instance' ? target.name : `${target.kind} ${target.name}`;
}

function toTagTarget({ object, name }: RepairPolicyTagOwner): TagTarget {
  if (object === 'cluster') return { kind: object };
  return { kind: object === 'group' ? 'nodegroup' : object, name };
}
