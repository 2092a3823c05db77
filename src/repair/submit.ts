// Turns a repair plan into Ganeti jobs and submits them.

import type { Env } from '../env/env.ts';
import { type LuxiCall, LuxiError } from '../ganeti/luxi.ts';
import {
  changeTags,
  type JobReason,
  type Opcode,
  OpcodeRefusedError,
  type TagTarget,
  withDependencies,
  withReasonElement,
} from '../ganeti/opcodes.ts';
import { type GuardedJob, submitJobs } from '../permissions/jobs.ts';
import type { Situation } from '../permissions/rules/table.ts';
import { openEvacuations } from '../state/incident-tags.ts';
import type {
  NotSubmitted,
  PolicySource,
  RepairFacts,
  RepairInstance,
  RepairPlan,
  Submitted,
  TagChange,
} from './facts.ts';
import type { RepairSnapshot } from './load.ts';
import { canDefer, formatDeferred, includeDeferred } from './rules/deferred.ts';
import { addRecords } from './rules/departure.ts';
import { formatChosenNode, formatJobSource, isUrgent } from './rules/jobs.ts';
import { isRecovering, orderUrgentSteps, shareJobs } from './rules/order.ts';
import { situationOfStep } from './rules/permission.ts';
import { buildStepOpcodes, findChosenNode, type RepairAction } from './step-opcodes.ts';

/** A job to submit. */
export interface JobRequest {
  readonly of: Omit<Submitted, 'job'>;
  readonly situation: Situation;
  /** Requests with the same value share one job. Their situations must be equal. */
  readonly shares?: object;
  readonly writesTags?: boolean;
  /** May throw OpcodeRefusedError. */
  ops(): readonly Opcode[];
}

/**
 * Submits all jobs in one call. One rejected job does not stop the others. If luxid does not answer, all jobs are
 * returned as not confirmed. Does not throw LuxiError.
 */
export async function submitAll(
  call: LuxiCall,
  env: Pick<Env, 'clock'>,
  requests: readonly JobRequest[],
  failing?: ExecuteOptions['failing'],
): Promise<readonly PassAttempt[]> {
  const valid = new Map<object, BuiltJob>();
  const refused: PassAttempt[] = [];
  for (const { of, situation, ops, writesTags, shares = of } of requests) {
    const text = writesTags ? failing?.get(taggedKey(of.on)) : undefined;
    try {
      const { subjects = [], ops: earlier = [] } = valid.get(shares) ?? {};
      if (text !== undefined) {
        refused.push({ ...of, text, known: true });
      } else {
        valid.set(shares, { subjects: [...subjects, of], situation, ops: [...earlier, ...ops()] });
      }
    } catch (error) {
      if (!(error instanceof OpcodeRefusedError)) throw error;
      refused.push({ ...of, text: error.message, known: true });
    }
  }
  return [...(await submitValid(call, env, [...valid.values()])), ...refused];
}

interface BuiltJob extends GuardedJob {
  readonly subjects: readonly JobRequest['of'][];
}

async function submitValid(
  call: LuxiCall,
  env: Pick<Env, 'clock'>,
  jobs: readonly BuiltJob[],
): Promise<readonly PassAttempt[]> {
  try {
    const answers = await submitJobs(call, env, jobs);
    return jobs.flatMap(({ subjects }, index) => {
      const answer = answers[index];
      const result =
        answer?.kind === 'submitted' ? { job: answer.job } : { text: answer?.text ?? '', known: true };
      return subjects.map((of) => ({ ...of, ...result }));
    });
  } catch (error) {
    if (!(error instanceof LuxiError)) throw error;
    const result = { text: error.message, known: error.reason === 'rejected' };
    if (!result.known || jobs.length === 1) {
      return jobs.flatMap(({ subjects }) => subjects.map((of) => ({ ...of, ...result })));
    }
  }
  // luxid checks all jobs before it accepts any, so one bad job rejects all. One by one, the good jobs are accepted.
  const attempts: PassAttempt[] = [];
  for (const job of jobs) attempts.push(...(await submitValid(call, env, [job])));
  return attempts;
}

/** Finds the ID of the repair in a `pending`, `result` or `start` tag. */
const RECORD_ID = /repair:(?:(?:pending|result):[^:]+|start):([^:]+)/;

/** Used in place of a repair ID, for tag changes that belong to no repair. */
const NO_REPAIR = 'tags';

/** Names an object in the same form as `instances` and `others` of `InstanceJob`. */
function taggedKey(on: PolicySource): string {
  const target = toTagTarget(on);
  if (target.kind === 'cluster') return target.kind;
  return target.kind === 'instance' ? target.name : `${target.kind} ${target.name}`;
}

function toTagTarget({ object, name }: PolicySource): TagTarget {
  if (object === 'cluster') return { kind: object };
  return { kind: object === 'group' ? 'nodegroup' : object, name };
}

export type PassAttempt = Submitted | NotSubmitted;

interface ExecuteOptions {
  /** The operator's text for the reason trail. */
  readonly reason: string | undefined;
  /** More passes will follow. So everything that starts no guest can wait for them. */
  readonly isFollowed?: boolean;
  /** Objects whose tags cannot be written now, and why. Key: `taggedKey`. */
  readonly failing: ReadonlyMap<string, string>;
}

/** More tag jobs at once would delay the repairs themselves. The next pass submits the rest. */
const MAX_TAG_JOBS = 100;

/** luxid copies all jobs of a call to the master candidates before it starts one of them (run: 8 s for 39 jobs). */
const JOBS_PER_CALL = 8;

/**
 * Submits the jobs of a plan and waits for none. Failovers come first, because their instances are down. All other
 * steps wait until the failovers have ended: for a later pass, or else in Ganeti's queue. Does not throw LuxiError.
 */
export async function submitPlan(
  call: LuxiCall,
  env: Pick<Env, 'clock'>,
  { facts, plan, tagging }: Pick<RepairSnapshot, 'facts' | 'plan' | 'tagging'>,
  options: ExecuteOptions,
): Promise<readonly PassAttempt[]> {
  const { failing, isFollowed = false } = options;
  const attempts: PassAttempt[] = [];
  const submit = async (requests: readonly JobRequest[]): Promise<boolean> => {
    const jobs = [...Map.groupBy(requests, ({ of, shares = of }) => shares).values()];
    for (let first = 0; first < jobs.length; first += JOBS_PER_CALL) {
      const made = await submitAll(call, env, jobs.slice(first, first + JOBS_PER_CALL).flat(), failing);
      attempts.push(...made);
      if (!made.every((attempt) => 'job' in attempt || attempt.known)) return false;
    }
    return true;
  };
  const submission = { ...options, facts, attempts, submit };
  const steps = stepsOf(facts, plan, isFollowed);
  const listUrgent = (isUp: boolean): readonly PlannedStep[] =>
    steps.filter(({ action, instance }) => isUrgent(action.step) && (instance.adminState === 'up') === isUp);
  if (!(await submitUrgent(submission, listUrgent(true)))) return attempts;
  // Scenario: `until-the-last-guest-runs-only-its-jobs-are-submitted`.
  if (isFollowed && (listJobs(attempts).length > 0 || isRecovering(facts))) return attempts;
  if (!(await submitUrgent(submission, listUrgent(false)))) return attempts;
  const begun = listJobs(attempts);
  if (!(await submit(requestTagJobs(submission, plan, tagging).slice(0, MAX_TAG_JOBS)))) return attempts;
  const open = facts.jobs.filter(({ status, step }) => status === 'unfinished' && isUrgent(step));
  const after = [...open.map(({ id }) => id), ...begun];
  const others = steps.filter(({ action }) => !isUrgent(action.step));
  await submit(others.map((step) => requestStepJob(submission, step, after)));
  return attempts;
}

/** The jobs of one pass. */
interface PassSubmission extends ExecuteOptions {
  readonly facts: RepairFacts;
  readonly attempts: readonly PassAttempt[];
  /** Returns false if luxid did not answer. Then later requests would get no answer either. */
  submit(requests: readonly JobRequest[]): Promise<boolean>;
}

/** Submits starts and failovers by their priority. Returns false if a later pass has to go on. */
async function submitUrgent(submission: PassSubmission, steps: readonly PlannedStep[]): Promise<boolean> {
  const { facts, attempts, submit, isFollowed } = submission;
  const requestFor = (step: PlannedStep, after: readonly number[]) => requestStepJob(submission, step, after);
  for (const { after: earlier, plain, inSteps, held } of orderUrgentSteps(steps, facts)) {
    const higher = [...earlier, ...listJobs(attempts)];
    const requests = plain.flatMap((step) => splitIfContended(requestFor(step, higher), facts));
    if (!(await submit(requests))) return false;
    const leaders = new Map(inSteps.map(({ step, leader }) => [step, leader]));
    const requestFollower = (step: PlannedStep): JobRequest => {
      const leader = leaders.get(step);
      return requestFor({ ...step, isInSteps: true }, [
        ...higher,
        ...(leader ? listJobs(attempts, leader) : []),
      ]);
    };
    const jobs = shareJobs([...leaders.keys()], facts.limits, (step) => {
      const { writesTags, situation } = requestFollower(step);
      return writesTags ? undefined : JSON.stringify([step.instance.primary, situation]);
    });
    // Submitting all would delay the first guest. Scenario: `the-first-failovers-do-not-wait-until-all-are-submitted`.
    // Shared jobs keep the master so busy that a later pass may get no answers in time, so more of them go at once.
    const first = JOBS_PER_CALL * (jobs.length < inSteps.length ? 2 : 1);
    const now = isFollowed && inSteps.some(({ leader }) => leader) ? jobs.slice(0, first) : jobs;
    const followers = now.flatMap((job) => job.map((step) => ({ ...requestFollower(step), shares: job })));
    if (!(await submit(followers)) || now.length < jobs.length || (isFollowed && held.length > 0)) {
      return false;
    }
    if (!(await submit(held.map((step) => requestFor(step, higher))))) return false;
  }
  return true;
}

/**
 * Somebody's job that waits for nodes holds the lock of its instance, and lets go of it every 75 s at the latest
 * (lib/mcpu.py). Then all our waiting jobs go first, by their priority. But between two opcodes of one job it would
 * take the lock again. So the tags get a job of their own.
 * Scenario: `a-job-that-changes-data-and-waits-lets-a-crashed-guest-start`.
 */
function splitIfContended(request: JobRequest, { jobs }: RepairFacts): readonly JobRequest[] {
  const { on } = request.of;
  const isContended = jobs.some(({ isStandingBy, instances }) => isStandingBy && instances.includes(on.name));
  if (!isContended || !request.writesTags) return [request];
  const split = (): { readonly tags: readonly Opcode[]; readonly step: readonly Opcode[] } => {
    const ops = request.ops();
    const first = ops.findIndex(({ OP_ID }) => !OP_ID.startsWith('OP_TAGS_'));
    const order = { depends: ops[0]?.depends, priority: ops[0]?.priority };
    const step = ops.slice(first).map((op, index) => (index === 0 ? { ...op, ...order } : op));
    return { tags: ops.slice(0, first), step };
  };
  return [
    { ...request, of: { on }, ops: () => split().tags },
    { ...request, ops: () => split().step },
  ];
}

/** The IDs of all submitted jobs, or of the one for this step. */
function listJobs(attempts: readonly PassAttempt[], of?: PlannedStep): readonly number[] {
  const chosen = of === undefined ? attempts : attempts.filter(({ on }) => on.name === of.instance.name);
  return [...new Set(chosen.flatMap((attempt) => ('job' in attempt ? [attempt.job] : [])))];
}

interface PlannedStep {
  readonly instance: RepairInstance;
  readonly action: RepairAction;
  /** The job writes `tags` before its step. It only names `deferred` in its reason. */
  readonly tags: TagChange;
  readonly deferred: TagChange;
  readonly because: string;
  readonly isInSteps?: boolean;
}

const NO_CHANGE: TagChange = { set: [], remove: [] };

function stepsOf({ nodes }: RepairFacts, plan: RepairPlan, mayDefer: boolean): readonly PlannedStep[] {
  return plan.instances.flatMap(({ subject: instance, action, because, tags = NO_CHANGE }) => {
    if (action.kind !== 'repair') return [];
    const change = includeDeferred(addRecords(tags, action.step, instance, nodes), instance);
    const isDeferred = mayDefer && isUrgent(action.step) && canDefer(change, instance);
    const [now, deferred] = isDeferred ? [NO_CHANGE, change] : [change, NO_CHANGE];
    return [{ instance, action, tags: now, deferred, because }];
  });
}

function toJobReason({ facts, reason }: PassSubmission, repair: string, because: string): JobReason {
  const text = reason === undefined ? because : `${reason}: ${because}`;
  return { source: formatJobSource(repair), text, nowMs: facts.nowMs };
}

/** `after`: the jobs that must have ended before. */
function requestStepJob(
  submission: PassSubmission,
  { instance, action, tags, deferred, because, isInSteps = false }: PlannedStep,
  after: readonly number[],
): JobRequest {
  const on = { object: 'instance', name: instance.name } as const;
  const { facts } = submission;
  const why = toJobReason(submission, action.pending.id, because);
  const nodes = [instance.primary, instance.secondary ?? ''].flatMap((name) => facts.nodes.get(name) ?? []);
  // Ganeti refuses a failover from a node that is online but does not answer. So the step waits for its offline job.
  const needs = nodes.flatMap(({ offlineBy }) => offlineBy ?? []);
  // Ganeti's design wants the IDs of the incidents that make the instance leave its node in the reason of each job.
  const incidents = nodes.flatMap((node) => openEvacuations(node.tags));
  return {
    of: { on, step: action.step },
    situation: situationOfStep(instance, action.step, action.pending, facts),
    writesTags: tags.set.length + tags.remove.length > 0,
    ops: () => {
      const ops = [
        ...changeTags(toTagTarget(on), tags, why),
        ...buildStepOpcodes(action, instance, { ...facts, why, isInSteps }),
      ];
      const node = findChosenNode(action, instance);
      const chosen = node === undefined ? [] : [formatChosenNode(node)];
      const texts = [...incidents.map(({ uuid }) => uuid), ...formatDeferred(deferred), ...chosen];
      return withDependencies(texts.reduce(withReasonElement, ops), { needs, after });
    },
  };
}

function requestTagJobs(submission: PassSubmission, plan: RepairPlan, tagging: ReadonlySet<string>) {
  const { jobs, situation } = submission.facts;
  const request = (on: PolicySource, change: TagChange, because: string): JobRequest => {
    const repair = [...change.set, ...change.remove].flatMap((tag) => RECORD_ID.exec(tag)?.[1] ?? [])[0];
    const why = toJobReason(submission, repair ?? NO_REPAIR, because);
    return { of: { on }, situation, writesTags: true, ops: () => changeTags(toTagTarget(on), change, why) };
  };
  const changes = plan.instances.flatMap(({ instance: name, subject, action, because }) =>
    action.kind === 'tag'
      ? request({ object: 'instance', name }, includeDeferred(action, subject), because)
      : [],
  );
  // If a job already removes a tag, a second job that removes the same tag would fail.
  const busy = jobs.flatMap((job) => (job.tagsOnly && job.status === 'unfinished' ? job.instances : []));
  // One job for each object, however many tags somebody has given it.
  const expired = [...Map.groupBy(plan.expired, ({ on }) => taggedKey(on))].flatMap(([key, group]) => {
    if (group[0] === undefined || tagging.has(key) || busy.includes(key)) return [];
    return request(
      group[0].on,
      { set: [], remove: group.map(({ tag }) => tag) },
      'the suspension has expired',
    );
  });
  return [...changes, ...expired];
}
