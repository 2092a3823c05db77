// The state machine for one instance: when its repair starts, waits, is tried again, or ends.
// docs/internals/repair.md has the diagram.

import { formatTime } from '../../env/format.ts';
import { isGuestAbsent } from '../../instances/rules/health.ts';
import type {
  InstanceDiagnosis,
  InstanceRepairPlan,
  PendingRepair,
  RepairableDiagnosis,
  RepairFacts,
  RepairHealthState,
  RepairInstance,
  RepairJob,
  RepairPolicy,
  RepairPolicyTagOwner,
  RepairStepKind,
  RepairType,
  RepairWaitExplanation,
  TagChange,
} from '../facts.ts';
import {
  formatPendingTag,
  formatResultTag,
  formatStartAfterRepairTag,
  type RepairOutcome,
  type RepairTagState,
} from '../tags.ts';
import { isBlockedByGuestState } from './guest-diagnosis.ts';
import { findListedJobs, isStartOrFailover, type JobIndex, sortJobsOfRepair } from './jobs.ts';
import { chooseReinstallDelayMs } from './needed-nodes.ts';
import { getRepairTypeOfStep, mayStartRepair, permitsRepairType } from './policy.ts';
import {
  describeFailedAttempts,
  describeJobOutcome,
  explainWhyInstanceCannotMove,
  findRepairIdOfRecentRestart,
  listFailedStartAttempts,
} from './restart.ts';
import { findReasonToDelayReplaceSecondary } from './resync.ts';
import { decideNextRepairAttempt, mayBeReinstallJob, mayJobHaveLeftEmptyDisks } from './retry.ts';

/** Everything that is known about one instance, as the input of the decision about its repair. */
export interface InstanceRepairFacts
  extends Pick<RepairFacts, 'nowMs' | 'reinstallDelayMs' | 'mirrorWaitMs' | 'nodes' | 'survey'> {
  /**
   * Why no new repair step may begin (a pause, for example), as text for the administrator. It is undefined
   * if a step may begin.
   */
  readonly stopped: string | undefined;
  /** Why the instance must not leave its primary node, even if it may be started there. */
  readonly noMove?: string | undefined;
  readonly leftTo?: InstanceRepairPlan['leftTo'];
  readonly instance: RepairInstance;
  readonly diagnosis: InstanceDiagnosis;
  readonly policy: RepairPolicy;
  readonly records: RepairTagState;
  readonly jobs: JobIndex;
}

/** Returns the pending repairs of an instance, oldest first. Only the first one is worked on. */
export function listPendingRepairs({ active, later }: RepairTagState): readonly PendingRepair[] {
  return active === undefined ? [] : [active, ...later];
}

/** The decision for one instance, without regard to other instances. */
export type InstanceRepairDecision = Pick<
  InstanceRepairPlan,
  'state' | 'action' | 'because' | 'ended' | 'lack' | 'leftTo'
>;

/** Returns the repair state of an instance from its current tags, its diagnosis and its repair policy. */
function deriveHealthState({ records, diagnosis, policy }: InstanceRepairFacts): RepairHealthState {
  if (records.active !== undefined) return 'pending';
  if (diagnosis.kind === 'healthy') return 'healthy';
  if (isBlockedByGuestState(diagnosis)) return 'not-healthy';
  return mayStartRepair(policy, diagnosis) ? 'needs-repair' : 'not-allowed';
}

function doNothing(state: RepairHealthState, because: string): InstanceRepairDecision {
  return { state, action: { kind: 'none' }, because };
}

/** Returns the decision to leave an instance alone until a later pass. */
export function createWaitDecision(
  state: RepairHealthState,
  { wait, because }: RepairWaitExplanation,
): InstanceRepairDecision {
  return { state, action: { kind: 'wait', wait }, because };
}

function changeTags(
  state: RepairHealthState,
  { set, remove }: TagChange,
  because: string,
  ended?: InstanceRepairPlan['ended'],
): InstanceRepairDecision {
  return { state, action: { kind: 'tag', set, remove }, because, ended };
}

/**
 * Whether the tag of a failed repair may be removed automatically. It may in these cases:
 * - The instance is healthy.
 * - It needs a start, and the repair policy allows that.
 * - It needs a failover, the repair policy allows that, and the failed repair was not a failover.
 *
 * The tag of a failed reinstallation always stays. Only an administrator can tell whether the disks are
 * empty.
 * Scenario: `a-failed-migration-forbids-no-failover-and-is-forgotten-when-a-person-has-mended-it`.
 */
function isFailureOver(type: RepairType, { diagnosis, policy }: InstanceRepairFacts): boolean {
  if (type === 'reinstall') return false;
  if (diagnosis.kind !== 'broken') return diagnosis.kind === 'healthy';

  const isOtherUrgentStep =
    diagnosis.step === 'start' || (diagnosis.step === 'failover' && type !== 'failover');
  return isOtherUrgentStep && mayStartRepair(policy, diagnosis);
}

/**
 * Decides what to do with an instance that has the `result` tag of a failed repair. Returns undefined if it
 * has no such tag.
 *
 * As in Ganeti's autorepair design, the tag prevents further repairs. However, ganeti-ha removes the tag by
 * itself in some cases: see `isFailureOver`.
 */
function decideFailed(instanceCase: InstanceRepairFacts): InstanceRepairDecision | undefined {
  const { diagnosis, records } = instanceCase;
  const [failure] = records.failures;
  if (failure === undefined) return undefined;

  const mayRemoveTags = instanceCase.leftTo === undefined;
  const isOver = mayRemoveTags && records.failures.every(({ type }) => isFailureOver(type, instanceCase));
  if (!isOver || decideSkipped(instanceCase) !== undefined) {
    const mayBeEmpty = records.failures.some(({ type }) => type === 'reinstall');
    const warning = mayBeEmpty ? ', and its disks may be empty' : '';
    return doNothing('failed', `its repair has failed${warning}`);
  }

  const jobWait = findReasonToWaitForJob(instanceCase);
  if (jobWait !== undefined) return createWaitDecision('failed', jobWait);

  // Remove leftover `pending` tags before the tags that record the failure. A `pending` tag without its
  // `result` tag would look like an open repair again.
  const change = records.tidy ?? { set: [], remove: records.failures.map(({ tag }) => tag) };
  const because = `${diagnosis.because}; the failure of its repair ${failure.id} no longer counts`;
  const isFixed = diagnosis.kind === 'healthy' && records.tidy === undefined;
  return changeTags(deriveHealthState(instanceCase), change, because, isFixed ? 'success' : undefined);
}

/**
 * Decides to skip an instance if its repairs are suspended, or if an autorepair tag cannot be read. Otherwise
 * returns undefined. A skipped instance keeps its `pending` tags.
 */
function decideSkipped({
  instance,
  policy,
  records,
}: InstanceRepairFacts): InstanceRepairDecision | undefined {
  if (policy.kind === 'suspended') {
    const endText = policy.untilMs === undefined ? 'that tag is removed' : formatTime(policy.untilMs);
    const source = describeSource(policy.from);
    return doNothing('suspended', `repairs are suspended by ${policy.tag} on ${source}, until ${endText}`);
  }
  if (policy.kind === 'unclear') return skipForUnclearTag(policy.tag, describeSource(policy.from));

  const [unclearRecord] = records.unclear;
  return unclearRecord && skipForUnclearTag(unclearRecord.tag, instance.name);
}

function skipForUnclearTag(tag: string, source: string): InstanceRepairDecision {
  return doNothing(
    'unclear',
    `the tag ${tag} on ${source} is not understood, so this instance is not repaired`,
  );
}

function describeSource({ object, name }: RepairPolicyTagOwner): string {
  if (object === 'cluster') return 'the cluster';
  return object === 'group' ? `group ${name}` : name;
}

/** The jobs of one repair. */
interface RepairJobs {
  /**
   * The repair's jobs whose status is known, oldest first, including those whose IDs did not fit into the
   * `pending` tag.
   */
  readonly known: readonly RepairJob[];
  /**
   * The IDs of the repair's jobs that its `pending` tag does not list yet. A job cannot write its own ID into
   * the tag, because Ganeti assigns the ID only on submission.
   */
  readonly unlisted: readonly number[];
  /** The job IDs in the `pending` tag for which no status is known. */
  readonly unaccounted: readonly number[];
}

/** Finds the jobs of a pending repair, both by the IDs in its tag and by the reason trails of the jobs. */
export function findRepairJobs(pending: PendingRepair, { instance, jobs }: InstanceRepairFacts): RepairJobs {
  const { byId, byRepair } = jobs;

  // Match jobs by instance as well as by repair ID, because an administrator who sets `pending` tags by hand
  // may use one ID for several instances.
  const isOnInstance = ({ instances }: RepairJob): boolean => instances.includes(instance.name);
  const submitted = (byRepair.get(pending.id) ?? []).filter(isOnInstance);
  const listed = findListedJobs(pending, instance.name, jobs);
  const known = sortJobsOfRepair([...new Set([...submitted, ...listed])], pending);

  // Add a job to the `pending` tag only if it is newer than all jobs listed there. Older IDs may have been
  // dropped on purpose, because Ganeti limits the length of a tag.
  const newestListedId = Math.max(-1, ...pending.jobs);
  return {
    known,
    unlisted: known.map((job) => job.id).filter((id) => id > newestListedId),
    unaccounted: pending.jobs.filter((id) => !byId.has(id)),
  };
}

/**
 * Returns a reason to wait if a job still works on the instance. A repair job whose status is unknown counts
 * as still working.
 */
export function findReasonToWaitForJob(instanceCase: InstanceRepairFacts): RepairWaitExplanation | undefined {
  const jobs = instanceCase.jobs.unfinished.get(instanceCase.instance.name) ?? [];

  // Wait for our own unfinished tag job, because it is about to change the tags on which the decision would
  // be based.
  const tagJob = jobs.find(({ tagsOnly, repair }) => tagsOnly && repair !== undefined);
  if (tagJob !== undefined) return waitForJobs(`job ${tagJob.id} still has to write its tags`);

  for (const pending of listPendingRepairs(instanceCase.records)) {
    const wait = findPendingJob(pending, instanceCase);
    if (wait !== undefined) return wait;
  }

  const job = jobs.find((unfinished) => !mayOvertake(unfinished, instanceCase));
  if (job === undefined) return undefined;
  if (job.isReconciling === true) return waitForJobs(`job ${job.id} of ganeti-ha works on it`);
  if (job.repair !== undefined) return waitForJobs(`job ${job.id} of its repair has not ended`);
  return { wait: 'other-job', because: `job ${job.id} works on it, and ganeti-ha did not submit that job` };
}

/** Whether the start or failover of a guest that is down may go ahead of somebody else's waiting job. */
function mayOvertake(job: RepairJob, { diagnosis, instance }: InstanceRepairFacts): boolean {
  const needsUrgentStep =
    diagnosis.kind === 'broken' &&
    isStartOrFailover(diagnosis.step) &&
    instance.observed.state.kind === 'down';
  if (!needsUrgentStep || !job.isStandingBy) return false;

  // Do not submit a failover while an administrator's failover of this instance is waiting. If theirs ran
  // first, ours would stop the guest again.
  const isSecondFailover = job.step === 'failover' && diagnosis.step === 'failover';
  return !isSecondFailover;
}

function findPendingJob(
  pending: PendingRepair,
  instanceCase: InstanceRepairFacts,
): RepairWaitExplanation | undefined {
  const { known, unaccounted } = findRepairJobs(pending, instanceCase);
  const unfinished = known.filter(({ status }) => status === 'unfinished').map(({ id }) => id);
  if (unfinished.length > 0) return waitForJobs(`job ${unfinished.join(', ')} of its repair has not ended`);

  if (unaccounted.length === 0) return undefined;
  return waitForJobs(`the result of job ${unaccounted.join(', ')} of its repair is not known yet`);
}

function waitForJobs(because: string): RepairWaitExplanation {
  return { wait: 'jobs-running', because };
}

/**
 * Returns the change that replaces the `pending` tags of these repairs with `result` tags. Its job sets the
 * new tags before it removes the old ones.
 * @replaceable
 */
export function planRepairResultTags(
  instanceCase: InstanceRepairFacts,
  pendings: readonly PendingRepair[],
  outcome: RepairOutcome,
): TagChange {
  const { instance, records, nowMs } = instanceCase;
  const endedSeconds = Math.floor(nowMs / 1_000);
  const set = pendings.map((pending) => {
    const jobs = [...pending.jobs, ...findRepairJobs(pending, instanceCase).unlisted];
    return formatResultTag({ type: pending.type, id: pending.id, at: endedSeconds, outcome, jobs });
  });

  // Ganeti fails the whole job if it is to remove a tag that does not exist.
  const obsolete = pendings.flatMap(({ tag, id }) => [tag, formatStartAfterRepairTag(id)]);
  const remove = [...obsolete, ...records.finished].filter((tag) => instance.tags.includes(tag));
  return { set, remove };
}

/**
 * Ends a repair as failed.
 *
 * @param failed The repair, with the `type` of the step that has failed. `isFailureOver` depends on that
 * type.
 */
function failRepair(
  instanceCase: InstanceRepairFacts,
  failed: PendingRepair,
  why: string,
): InstanceRepairDecision {
  const change = planRepairResultTags(instanceCase, [failed], 'failure');
  return changeTags('failed', change, `its repair has failed: ${why}`, 'failure');
}

/**
 * Decides what to do with a healthy instance on which no job works. Its pending repairs are closed, even if
 * somebody else has repaired it.
 * @replaceable
 */
export function decideForHealthyInstance(instanceCase: InstanceRepairFacts): InstanceRepairDecision {
  const { diagnosis, records } = instanceCase;
  const pendings = listPendingRepairs(records);
  if (pendings.length === 0) return doNothing('healthy', diagnosis.because);

  for (const pending of pendings) {
    const doubt = findDoubt(pending, instanceCase);
    if (doubt !== undefined) return failRepair(instanceCase, { ...pending, type: 'reinstall' }, doubt);
  }

  const repairsAre = pendings.length === 1 ? 'its repair is' : 'its repairs are';
  const because = `${diagnosis.because}; ${repairsAre} done`;
  return changeTags('healthy', planRepairResultTags(instanceCase, pendings, 'success'), because, 'success');
}

/**
 * Returns why an instance that looks healthy may still be damaged by an incomplete reinstallation, which can
 * leave it stopped or with empty disks. Returns undefined if there is no such doubt.
 */
function findDoubt(pending: PendingRepair, instanceCase: InstanceRepairFacts): string | undefined {
  const { instance, records } = instanceCase;
  const { known } = findRepairJobs(pending, instanceCase);
  const last = known.at(-1);
  if (last !== undefined && mayJobHaveLeftEmptyDisks(last, pending.type)) {
    return `${describeJobOutcome(last)}, and its disks may be empty`;
  }

  // A stopped instance indicates a failed repair only if a reinstallation was tried, because that stops the
  // instance. In all other cases an administrator has stopped it.
  const wasReinstallTried = known.some((job) => mayBeReinstallJob(job, pending.type));
  const isStopped = wasReinstallTried && instance.adminState !== 'up' && records.starts.has(pending.id);
  return isStopped ? 'it was up before its reinstallation, but it is down now' : undefined;
}

/** Decides about an instance that is not healthy and has no pending repair. */
function decideNewRepair(instanceCase: InstanceRepairFacts, newId: () => string): InstanceRepairDecision {
  const { diagnosis, instance, policy, records, nowMs, stopped } = instanceCase;
  if (diagnosis.kind !== 'broken') return doNothing(deriveHealthState(instanceCase), diagnosis.because);
  if (policy.kind !== 'allowed') {
    return doNothing('not-allowed', describeForbidden(diagnosis, 'no repair policy is set'));
  }

  const { step, type, because } = diagnosis;
  const nowSeconds = Math.floor(nowMs / 1_000);
  if (!permitsRepairType(policy.type, getRepairTypeOfStep(diagnosis))) {
    const why = describeForbidden(diagnosis, `its repair policy only allows ${policy.type}`);
    const isRecorded = records.enoperm.some((result) => result.type === type);
    if (isRecorded) return doNothing('not-allowed', why);

    const result = formatResultTag({ type, id: newId(), at: nowSeconds, outcome: 'enoperm', jobs: [] });
    return changeTags('not-allowed', { set: [result], remove: records.finished }, why, 'not-allowed');
  }

  if (stopped !== undefined) return waitUntilAllowed('needs-repair', because, stopped);

  const resumedId = step === 'start' ? findRepairIdOfRecentRestart(records, nowMs) : undefined;
  const id = resumedId ?? newId();

  // If the repair policy allows only the first step, begin the repair anyway. For example, a new mirror makes
  // the data safer even if the migration after it is forbidden.
  const allowedType = permitsRepairType(policy.type, type) ? type : policy.type;
  const set = [formatPendingTag({ type: allowedType, id, since: nowSeconds, jobs: [] })];

  // A reinstallation stops the instance first, so a tag has to record now that the instance was up.
  if (step === 'reinstall' && instance.adminState === 'up') set.push(formatStartAfterRepairTag(id));

  return changeTags('needs-repair', { set, remove: records.finished }, because);
}

/**
 * Explains to the administrator why a broken instance is not repaired.
 *
 * For a reinstallation, the text does not mention that the repair policy forbids it. That would invite the
 * administrator to allow it and erase the data, instead of bringing back the failed node.
 */
function describeForbidden({ step, because }: RepairableDiagnosis, limit: string): string {
  return step === 'reinstall' ? because : `${because}, and ${limit}`;
}

function waitUntilAllowed(
  state: RepairHealthState,
  because: string,
  stopped: string,
): InstanceRepairDecision {
  return createWaitDecision(state, {
    wait: 'stopped',
    because: `${because}; no new repair starts: ${stopped}`,
  });
}

/** Decides about an instance that is not healthy and has a pending repair, but no running job. */
function decidePendingRepair(
  instanceCase: InstanceRepairFacts,
  pending: PendingRepair,
): InstanceRepairDecision {
  const { diagnosis, instance, records, stopped } = instanceCase;
  if (diagnosis.kind !== 'broken') return doNothing('pending', diagnosis.because);

  const { known } = findRepairJobs(pending, instanceCase);
  const next = decideNextRepairAttempt(known, pending, diagnosis, instanceCase);
  const wasReinstallTried = known.some((job) => mayBeReinstallJob(job, pending.type));
  if (next.kind === 'failure') {
    const type = wasReinstallTried ? 'reinstall' : getRepairTypeOfStep(diagnosis);
    return failRepair(instanceCase, { ...pending, type }, next.because);
  }
  if (!permitsRepairType(pending.type, getRepairTypeOfStep(diagnosis))) {
    return endTooWeakRepair(instanceCase, pending, diagnosis);
  }
  if (next.kind === 'wait') return createWaitDecision('pending', next);

  const { step, because } = next.instead ?? diagnosis;
  const nodeWait = findNodeReturnWait({ step, because }, pending, known, instanceCase);
  if (nodeWait !== undefined) return createWaitDecision('pending', nodeWait);
  if (stopped !== undefined) return waitUntilAllowed('pending', because, stopped);

  // A reinstallation stops the instance, so a tag records whether to start it afterwards. Make that tag match
  // the admin state. Keep the tag after an earlier attempt, which may itself have stopped the instance.
  const hasStartTag = records.starts.has(pending.id);
  const isUp = instance.adminState === 'up';
  const isStartTagWrong = isUp ? !hasStartTag : hasStartTag && !wasReinstallTried;
  if (step === 'reinstall' && isStartTagWrong) return saveAdminState(pending, isUp, because);

  const action = { kind: 'repair', step, pending, start: isUp || hasStartTag, target: undefined } as const;
  const retry = next.retry && { retry: next.retry };
  return { state: 'pending', action: { ...action, ...retry }, because };
}

/**
 * Returns a reason to wait if the failed node should get more time to come back with its data. This delays
 * two steps: replacing a DRBD secondary, and the first attempt to reinstall an instance.
 */
function findNodeReturnWait(
  { step, because }: Pick<RepairableDiagnosis, 'step' | 'because'>,
  pending: PendingRepair,
  jobs: readonly RepairJob[],
  instanceCase: InstanceRepairFacts,
): RepairWaitExplanation | undefined {
  const { instance, nowMs } = instanceCase;
  if (step === 'replace-secondary') return findReasonToDelayReplaceSecondary(instance, instanceCase);

  const reinstallDelayMs = chooseReinstallDelayMs(instanceCase);
  const isFirstReinstall = step === 'reinstall' && jobs.length === 0;
  const ageMs = nowMs - pending.since * 1_000;
  if (!isFirstReinstall || ageMs >= reinstallDelayMs) return undefined;

  const delayText = `it starts ${reinstallDelayMs / 1_000} s after the repair began, because the node may come back with the data`;
  return { wait: 'retry-later', because: `${because}; ${delayText}` };
}

/**
 * Ends a pending repair whose type does not allow the step that is needed now. For example, the primary node
 * dies during a `fix-storage` repair, so the instance needs a failover.
 *
 * Nothing is reported if a start or failover follows at once as a new repair (see
 * `joinTagsAndStep`).
 * Scenario: `failed-starts-do-not-delay-a-failover`.
 */
function endTooWeakRepair(
  instanceCase: InstanceRepairFacts,
  pending: PendingRepair,
  diagnosis: RepairableDiagnosis,
): InstanceRepairDecision {
  const { records, policy } = instanceCase;
  const why = describeForbidden(diagnosis, `its pending repair only allows ${pending.type}`);
  const state = deriveHealthState({ ...instanceCase, records: { ...records, active: records.later[0] } });
  const change = planRepairResultTags(instanceCase, [pending], 'enoperm');

  const isReplaced = isStartOrFailover(diagnosis.step) && mayStartRepair(policy, diagnosis);
  return changeTags(state, change, why, isReplaced ? undefined : 'not-allowed');
}

/**
 * Describes the failed attempts to start or fail over a guest. Returns undefined while they are too few or
 * too recent to report.
 *
 * Running jobs are ignored, so that the reported problem does not disappear during each retry.
 */
function findWhySlow(instanceCase: InstanceRepairFacts): string | undefined {
  const { diagnosis, records } = instanceCase;
  const step = findNeededStep(instanceCase);
  if (records.active === undefined || (step !== 'start' && step !== 'failover')) return undefined;

  const { known } = findRepairJobs(records.active, instanceCase);
  const endedJobs = known.filter(({ status }) => status !== 'unfinished');
  const whyNoMove =
    diagnosis.kind === 'broken'
      ? explainWhyInstanceCannotMove(diagnosis, { ...records.active, jobs: endedJobs }, instanceCase)
      : undefined;
  return describeFailedAttempts(listFailedStartAttempts(endedJobs, step, instanceCase), whyNoMove);
}

/**
 * Returns the repair step that the instance needs. While a job works on the instance, the diagnosis may name
 * no step. The result is then `start` if the guest is not running.
 */
function findNeededStep({ diagnosis, instance }: InstanceRepairFacts): RepairStepKind | undefined {
  if (diagnosis.kind === 'broken') return diagnosis.step;

  const isBusy = diagnosis.kind === 'blocked' && diagnosis.rule === 'busy';
  return isBusy && isGuestAbsent(instance.observed.state) ? 'start' : undefined;
}

/**
 * Records in a tag whether the instance is up. A reinstallation stops it first, after which the admin state
 * no longer shows what the administrator wants.
 */
function saveAdminState({ id }: PendingRepair, isUp: boolean, because: string): InstanceRepairDecision {
  const startTag = formatStartAfterRepairTag(id);
  const change = isUp ? { set: [startTag], remove: [] } : { set: [], remove: [startTag] };
  const adminState = isUp ? 'up' : 'down';
  return changeTags('pending', change, `${because}; first its tags record that it is ${adminState} now`);
}

/**
 * Decides what a repair pass does with one instance. The caller then checks the decision against the free
 * resources and the limits on parallel repairs.
 */
export function decideInstanceRepair(
  instanceCase: InstanceRepairFacts,
  newId: () => string,
): InstanceRepairDecision {
  const { leftTo } = instanceCase;
  const settled = decideFailed(instanceCase) ?? decideSkipped(instanceCase);
  if (leftTo !== undefined) return { ...(settled ?? decideWhileRepairsAreOff(instanceCase)), leftTo };
  if (settled !== undefined) return writeDeferred(settled, instanceCase);

  const decision = decideByRepairs(instanceCase, newId);
  const whySlow = decision.state === 'pending' ? findWhySlow(instanceCase) : undefined;

  // If repairs are forbidden now (by a pause, for example), report that instead of the failed attempts.
  const isStopped = decision.action.kind === 'wait' && decision.action.wait === 'stopped';
  if (whySlow === undefined || isStopped) return decision;

  return { ...decision, state: 'failed', because: `its repair has failed so far: ${whySlow}` };
}

/**
 * Determines the state of an instance whose repair is left to others. The decision changes no tag, and a
 * `pending` tag counts only while a job runs, because nobody may ever continue that repair.
 * Scenario: `with-repairs-off-no-tag-of-harep-is-touched`.
 */
function decideWhileRepairsAreOff(instanceCase: InstanceRepairFacts): InstanceRepairDecision {
  const { diagnosis, records } = instanceCase;
  const jobWait = records.active && findReasonToWaitForJob(instanceCase);
  if (jobWait !== undefined) return createWaitDecision('pending', jobWait);

  if (diagnosis.kind === 'healthy') {
    const { state, because } = decideForHealthyInstance(instanceCase);
    return doNothing(state, because);
  }

  if (diagnosis.kind === 'broken') {
    return doNothing('not-allowed', describeForbidden(diagnosis, "ganeti-ha's repairs are switched off"));
  }
  return doNothing(isBlockedByGuestState(diagnosis) ? 'not-healthy' : 'not-allowed', diagnosis.because);
}

/**
 * Plans a job that writes the tags which an earlier start or failover has left unwritten.
 *
 * This is needed even if the instance is otherwise skipped, for example because its repairs are suspended.
 * The tags name its original node, which `gnt-ha readmit` needs in order to move it back.
 * Scenario: `an-instance-that-is-suspended-during-its-failover-can-be-brought-back`.
 */
function writeDeferred(
  settled: InstanceRepairDecision,
  instanceCase: InstanceRepairFacts,
): InstanceRepairDecision {
  const isDue = instanceCase.instance.writtenTags !== undefined && settled.action.kind === 'none';
  if (!isDue || findReasonToWaitForJob(instanceCase) !== undefined) return settled;

  // The change can be empty: the unwritten tags are added to it when the job is submitted.
  return { ...settled, action: { kind: 'tag', set: [], remove: [] } };
}

/**
 * Decides the next repair action for an instance, and postpones it while a job works on the instance. The
 * caller has already handled suspended repairs, failed repairs and unreadable tags.
 */
function decideByRepairs(instanceCase: InstanceRepairFacts, newId: () => string): InstanceRepairDecision {
  const jobWait = findReasonToWaitForJob(instanceCase);
  if (jobWait === undefined) return correctTags(instanceCase) ?? decideByDiagnosis(instanceCase, newId);
  if (instanceCase.records.active !== undefined) return createWaitDecision('pending', jobWait);

  const wanted = decideByDiagnosis(instanceCase, newId);
  return wanted.action.kind === 'none' ? wanted : createWaitDecision(wanted.state, jobWait);
}

/** Decides whether a repair ends, begins or continues, as if no job worked on the instance. */
function decideByDiagnosis(instanceCase: InstanceRepairFacts, newId: () => string): InstanceRepairDecision {
  const { diagnosis, records } = instanceCase;
  if (diagnosis.kind === 'healthy') return decideForHealthyInstance(instanceCase);
  if (records.active === undefined) return decideNewRepair(instanceCase, newId);
  return decidePendingRepair(instanceCase, records.active);
}

/**
 * Plans an update of the instance's repair tags, if they need one. The update either removes outdated tags,
 * or adds missing job IDs to the oldest `pending` tag.
 *
 * IDs are missing because a job's opcodes are built before Ganeti assigns its ID.
 */
function correctTags(instanceCase: InstanceRepairFacts): InstanceRepairDecision | undefined {
  const { active, tidy } = instanceCase.records;
  if (tidy !== undefined) {
    return changeTags(deriveHealthState(instanceCase), tidy, 'first its outdated tags are cleaned up');
  }

  // A healthy instance is about to get a `result` tag, which lists the jobs anyway.
  if (active === undefined || instanceCase.diagnosis.kind === 'healthy') return undefined;

  const { unlisted } = findRepairJobs(active, instanceCase);
  const tag = formatPendingTag({ ...active, jobs: [...active.jobs, ...unlisted] });
  if (unlisted.length === 0 || tag === active.tag) return undefined;

  const because = `its repair continues after job ${unlisted.join(', ')}`;
  return changeTags('pending', { set: [tag], remove: [active.tag] }, because);
}
