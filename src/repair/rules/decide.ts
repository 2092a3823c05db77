// The state machine for one instance: when its repair starts, waits, is tried again, or ends.

import { formatTime } from '../../env/format.ts';
import { isAbsent } from '../../instances/rules/health.ts';
import type {
  BrokenDiagnosis,
  Diagnosis,
  HealthState,
  InstancePlan,
  PendingRepair,
  Policy,
  PolicySource,
  RepairFacts,
  RepairInstance,
  RepairJob,
  RepairType,
  TagChange,
  Wait,
} from '../facts.ts';
import {
  formatPending,
  formatResult,
  formatStartTag,
  type RepairOutcome,
  type RepairTagState,
} from '../tags.ts';
import { isUrgent, type JobIndex } from './jobs.ts';
import { isBlockedByObservation } from './observed.ts';
import { mayStart, permits, stepType } from './policy.ts';
import {
  describeFailures,
  describeJobOutcome,
  explainNoMove,
  findRecentStart,
  listFailures,
} from './restart.ts';
import { findMirrorWait } from './resync.ts';
import { decideNextAttempt, mayHaveEmptyDisks, mayReinstall } from './retry.ts';

/** Everything that is known about one instance before the decision. */
export interface InstanceCase
  extends Pick<RepairFacts, 'nowMs' | 'reinstallDelayMs' | 'mirrorWaitMs' | 'nodes'> {
  /** Why no new step may begin: the clause of a refusal. */
  readonly stopped: string | undefined;
  /** Why the instance must not leave its primary node, even if it may be started there. */
  readonly noMove?: string | undefined;
  readonly instance: RepairInstance;
  readonly diagnosis: Diagnosis;
  readonly policy: Policy;
  readonly records: RepairTagState;
  readonly jobs: JobIndex;
}

/** The pending repairs of an instance, oldest first. Only the first one is worked on. */
export function listPendingRepairs({ active, later }: RepairTagState): readonly PendingRepair[] {
  return active === undefined ? [] : [active, ...later];
}

/** The decision for one instance, without regard to other instances. */
export type InstanceDecision = Pick<InstancePlan, 'state' | 'action' | 'because' | 'ended' | 'lack'>;

/** The state that follows from tags, diagnosis and policy, before any change. */
function deriveHealthState({ records, diagnosis, policy }: InstanceCase): HealthState {
  if (records.active !== undefined) return 'pending';
  if (diagnosis.kind === 'healthy') return 'healthy';
  if (isBlockedByObservation(diagnosis)) return 'not-healthy';
  return mayStart(policy, diagnosis) ? 'needs-repair' : 'not-allowed';
}

function doNothing(state: HealthState, because: string): InstanceDecision {
  return { state, action: { kind: 'none' }, because };
}

export function waitFor(state: HealthState, { wait, because }: Wait): InstanceDecision {
  return { state, action: { kind: 'wait', wait }, because };
}

function changeTags(
  state: HealthState,
  { set, remove }: TagChange,
  because: string,
  ended?: InstancePlan['ended'],
): InstanceDecision {
  return { state, action: { kind: 'tag', set, remove }, because, ended };
}

/**
 * Whether the failure of a repair of this type no longer counts: the instance is healthy, or it needs a start or a
 * failover, and a less risky repair has failed. After a reinstallation only a person can tell whether the disks are
 * empty. Scenario: `a-failed-migration-forbids-no-failover-and-is-forgotten-when-a-person-has-mended-it`.
 */
function isFailureOver(type: RepairType, { diagnosis, policy }: InstanceCase): boolean {
  if (type === 'reinstall') return false;
  if (diagnosis.kind !== 'broken') return diagnosis.kind === 'healthy';
  const isNeeded = diagnosis.step === 'start' || (diagnosis.step === 'failover' && type !== 'failover');
  return isNeeded && mayStart(policy, diagnosis);
}

/** An instance with a `failure` tag is skipped, as Ganeti's design wants it, until that failure is over. */
function decideFailed(instanceCase: InstanceCase): InstanceDecision | undefined {
  const { diagnosis, records } = instanceCase;
  const [failure] = records.failures;
  if (failure === undefined) return undefined;
  const tags = records.failures.map(({ tag }) => tag);
  const isOver = records.failures.every(({ type }) => isFailureOver(type, instanceCase));
  if (!isOver || decideSkipped(instanceCase) !== undefined) {
    const mayBeEmpty = records.failures.some(({ type }) => type === 'reinstall');
    return doNothing('failed', `its repair has failed${mayBeEmpty ? ', and its disks may be empty' : ''}`);
  }
  const busy = findRunningWork(instanceCase);
  if (busy !== undefined) return waitFor('failed', busy);
  // Without its result, a `pending` tag that was left over would count again.
  const change = records.tidy ?? { set: [], remove: tags };
  const because = `${diagnosis.because}; the failure of its repair ${failure.id} no longer counts`;
  const isFixed = diagnosis.kind === 'healthy' && records.tidy === undefined;
  return changeTags(deriveHealthState(instanceCase), change, because, isFixed ? 'success' : undefined);
}

/** Instances that are skipped completely. Even their repairs get no result. */
function decideSkipped({ instance, policy, records }: InstanceCase): InstanceDecision | undefined {
  if (policy.kind === 'suspended') {
    const endText = policy.untilMs === undefined ? 'that tag is removed' : formatTime(policy.untilMs);
    const on = describeSource(policy.from);
    return doNothing('suspended', `repairs are suspended by ${policy.tag} on ${on}, until ${endText}`);
  }
  const [unread] = records.unclear;
  const unclear =
    policy.kind === 'unclear'
      ? `${policy.tag} on ${describeSource(policy.from)}`
      : unread && `${unread.tag} on ${instance.name}`;
  if (unclear === undefined) return undefined;
  return doNothing('unclear', `the tag ${unclear} is not understood, so this instance is not repaired`);
}

function describeSource({ object, name }: PolicySource): string {
  if (object === 'cluster') return 'the cluster';
  return object === 'group' ? `group ${name}` : name;
}

/** The jobs of one repair, found by its tag and by the reasons of the jobs. */
interface RepairJobs {
  /** Oldest first. Includes jobs that did not fit into the tag. */
  readonly known: readonly RepairJob[];
  /**
   * Jobs that are newer than the tag. A job writes the tag before its repair step, so the tag cannot name that job.
   */
  readonly unlisted: readonly number[];
  /** Jobs in the tag whose outcome is not known. */
  readonly unaccounted: readonly number[];
}

export function findRepairJobs(
  { id, jobs: listed }: PendingRepair,
  { instance, jobs }: InstanceCase,
): RepairJobs {
  const { byId, byRepair } = jobs;
  // Somebody who sets `pending` tags by hand may use the same ID for several instances.
  const isOwn = ({ instances }: RepairJob): boolean => instances.includes(instance.name);
  const submitted = (byRepair.get(id) ?? []).filter(isOwn);
  const named = listed.flatMap((number) => byId.get(number)?.find(isOwn) ?? byId.get(number)?.[0] ?? []);
  const known = [...new Set([...submitted, ...named])].sort((left, right) => left.id - right.id);
  const newest = Math.max(-1, ...listed);
  return {
    known,
    // Older jobs may be missing in the tag only because the length of a tag is limited.
    unlisted: known.map((job) => job.id).filter((number) => number > newest),
    unaccounted: listed.filter((number) => !byId.has(number)),
  };
}

/** Finds a job that works on the instance, or whose outcome is not known. Nothing new starts before it has ended. */
export function findRunningWork(instanceCase: InstanceCase): Wait | undefined {
  const jobs = instanceCase.jobs.unfinished.get(instanceCase.instance.name) ?? [];
  // Until such a job ends, the tags seen here are outdated.
  const writing = jobs.find(({ tagsOnly, repair }) => tagsOnly && repair !== undefined);
  if (writing !== undefined) return waitForJobs(`job ${writing.id} still has to write its tags`);
  const [pending] = listPendingRepairs(instanceCase.records).flatMap(
    (repair) => findPendingJob(repair, instanceCase) ?? [],
  );
  const { diagnosis, instance } = instanceCase;
  const goesFirst =
    diagnosis.kind === 'broken' && isUrgent(diagnosis.step) && instance.observed.state.kind === 'down';
  // If the failover of a person came first after all, ours would stop the guest again.
  const job = jobs.find(
    ({ isStandingBy, step }) =>
      !(goesFirst && isStandingBy) || (step === 'failover' && diagnosis.step === 'failover'),
  );
  if (pending !== undefined || job === undefined) return pending;
  if (job.isReconciling === true) return waitForJobs(`job ${job.id} of ganeti-ha works on it`);
  return job.repair === undefined
    ? { wait: 'other-job', because: `job ${job.id} works on it, and ganeti-ha did not submit that job` }
    : waitForJobs(`job ${job.id} of its repair has not ended`);
}

function findPendingJob(pending: PendingRepair, instanceCase: InstanceCase): Wait | undefined {
  const { known, unaccounted } = findRepairJobs(pending, instanceCase);
  const unfinished = known.filter(({ status }) => status === 'unfinished').map(({ id }) => id);
  if (unfinished.length > 0) return waitForJobs(`job ${unfinished.join(', ')} of its repair has not ended`);
  if (unaccounted.length === 0) return undefined;
  return waitForJobs(`the result of job ${unaccounted.join(', ')} of its repair is not known yet`);
}

function waitForJobs(because: string): Wait {
  return { wait: 'jobs-running', because };
}

/**
 * Replaces `pending` tags by `result` tags in one job. It sets the new tags before it removes the old ones.
 * @replaceable
 */
export function endRepairs(
  instanceCase: InstanceCase,
  pendings: readonly PendingRepair[],
  outcome: RepairOutcome,
): TagChange {
  const { instance, records, nowMs } = instanceCase;
  const endedSeconds = Math.floor(nowMs / 1_000);
  const set = pendings.map((pending) => {
    const jobs = [...pending.jobs, ...findRepairJobs(pending, instanceCase).unlisted];
    return formatResult({ type: pending.type, id: pending.id, at: endedSeconds, outcome, jobs });
  });
  const over = pendings.flatMap(({ tag, id }) => [tag, formatStartTag(id)]);
  return { set, remove: [...over, ...records.finished].filter((tag) => instance.tags.includes(tag)) };
}

/** The result names the `type` of the step that has failed, because `isFailureOver` depends on it. */
function failRepair(instanceCase: InstanceCase, failed: PendingRepair, why: string): InstanceDecision {
  const change = endRepairs(instanceCase, [failed], 'failure');
  return changeTags('failed', change, `its repair has failed: ${why}`, 'failure');
}

/** The instance is healthy and no job works on it. Its pending repairs are over, no matter who repaired it. @replaceable */
export function decideHealthy(instanceCase: InstanceCase): InstanceDecision {
  const { diagnosis, records } = instanceCase;
  const pendings = listPendingRepairs(records);
  if (pendings.length === 0) return doNothing('healthy', diagnosis.because);
  for (const pending of pendings) {
    const doubt = findDoubt(pending, instanceCase);
    if (doubt !== undefined) return failRepair(instanceCase, { ...pending, type: 'reinstall' }, doubt);
  }
  const because = `${diagnosis.because}; ${pendings.length === 1 ? 'its repair is' : 'its repairs are'} done`;
  return changeTags('healthy', endRepairs(instanceCase, pendings, 'success'), because, 'success');
}

/**
 * Returns why the instance may not be healthy although its nodes are online. An unfinished reinstallation leaves
 * empty disks.
 */
function findDoubt(pending: PendingRepair, instanceCase: InstanceCase): string | undefined {
  const { instance, records } = instanceCase;
  const { known } = findRepairJobs(pending, instanceCase);
  const last = known.at(-1);
  if (last !== undefined && mayHaveEmptyDisks(last, pending.type)) {
    return `${describeJobOutcome(last)}, and its disks may be empty`;
  }
  // Without a reinstallation, the instance is down because the administrator stopped it.
  const wasReinstallTried = known.some((job) => mayReinstall(job, pending.type));
  const isStopped = wasReinstallTried && instance.adminState !== 'up' && records.starts.has(pending.id);
  return isStopped ? 'it was up before its reinstallation, but it is down now' : undefined;
}

/** Decides about an instance that is not healthy and has no pending repair. */
function decideNewRepair(instanceCase: InstanceCase, newId: () => string): InstanceDecision {
  const { diagnosis, instance, policy, records, nowMs, stopped } = instanceCase;
  const allowed = policy.kind === 'allowed' ? policy.type : undefined;
  if (diagnosis.kind !== 'broken') return doNothing(deriveHealthState(instanceCase), diagnosis.because);
  const { step, type, because } = diagnosis;
  if (allowed === undefined) {
    return doNothing('not-allowed', describeForbidden(diagnosis, 'no repair policy is set'));
  }
  if (!permits(allowed, stepType(diagnosis))) {
    const why = describeForbidden(diagnosis, `its repair policy only allows ${allowed}`);
    if (records.enoperm.some((result) => result.type === type)) return doNothing('not-allowed', why);
    const endedSeconds = Math.floor(nowMs / 1_000);
    const result = formatResult({ type, id: newId(), at: endedSeconds, outcome: 'enoperm', jobs: [] });
    return changeTags('not-allowed', { set: [result], remove: records.finished }, why, 'not-allowed');
  }
  if (stopped !== undefined) return waitUntilAllowed('needs-repair', because, stopped);
  const id = (step === 'start' ? findRecentStart(records, nowMs) : undefined) ?? newId();
  // Policy may allow the first step but not the last. Then the repair ends early, but the data is safer than before.
  const highest = permits(allowed, type) ? type : allowed;
  const pending = formatPending({ type: highest, id, since: Math.floor(nowMs / 1_000), jobs: [] });
  // A reinstallation stops the instance first. So a tag records now that the instance was up.
  const mark = step === 'reinstall' && instance.adminState === 'up' ? [formatStartTag(id)] : [];
  const rest = highest === type ? '' : `; its policy does not allow the step after that (${type})`;
  const change = { set: [pending, ...mark], remove: records.finished };
  return changeTags('needs-repair', change, because + rest);
}

/** A reinstallation is never shown as merely lacking a permission, because the data comes back with the node. */
function describeForbidden({ step, because }: BrokenDiagnosis, limit: string): string {
  return step === 'reinstall' ? because : `${because}, and ${limit}`;
}

function waitUntilAllowed(state: HealthState, because: string, stopped: string): InstanceDecision {
  return waitFor(state, { wait: 'stopped', because: `${because}; no new repair starts: ${stopped}` });
}

/** Decides about an instance that is not healthy and has a pending repair, but no running job. */
function decidePendingRepair(instanceCase: InstanceCase, pending: PendingRepair): InstanceDecision {
  const { diagnosis, instance, records, nowMs, stopped, reinstallDelayMs = 0 } = instanceCase;
  if (diagnosis.kind !== 'broken') return doNothing('pending', diagnosis.because);
  const { known } = findRepairJobs(pending, instanceCase);
  const next = decideNextAttempt(known, pending, diagnosis, instanceCase);
  const wasReinstallTried = known.some((job) => mayReinstall(job, pending.type));
  const type = wasReinstallTried ? 'reinstall' : stepType(diagnosis);
  if (next.kind === 'failure') return failRepair(instanceCase, { ...pending, type }, next.because);
  if (!permits(pending.type, stepType(diagnosis))) return endTooWeakRepair(instanceCase, pending, diagnosis);
  if (next.kind === 'wait') return waitFor('pending', next);
  const { step, because } = next.instead ?? diagnosis;
  if (step === 'reinstall' && known.length === 0 && nowMs - pending.since * 1_000 < reinstallDelayMs) {
    const delayText = `it starts ${reinstallDelayMs / 1_000} s after the repair began, because the node may come back with the data`;
    return waitFor('pending', { wait: 'retry-later', because: `${because}; ${delayText}` });
  }
  const mirrorWait = step === 'replace-secondary' ? findMirrorWait(instance, instanceCase) : undefined;
  if (mirrorWait !== undefined) return waitFor('pending', mirrorWait);
  if (stopped !== undefined) return waitUntilAllowed('pending', because, stopped);
  const hasStartTag = records.starts.has(pending.id);
  const isUp = instance.adminState === 'up';
  if (step === 'reinstall' && isUp !== hasStartTag && (isUp || !wasReinstallTried)) {
    return saveAdminState(pending, isUp, because);
  }
  const action = { kind: 'repair', step, pending, start: isUp || hasStartTag, target: undefined } as const;
  const retry = next.retry && { retry: next.retry };
  return { state: 'pending', action: { ...action, ...retry }, because };
}

/**
 * Ends a repair whose type does not allow the step that is needed now. If the policy allows a failover, that is no
 * result to report: the new repair follows in the same job, see `planAhead`.
 * Scenario: `failed-starts-do-not-delay-a-failover`.
 */
function endTooWeakRepair(
  instanceCase: InstanceCase,
  pending: PendingRepair,
  diagnosis: BrokenDiagnosis,
): InstanceDecision {
  const { records, policy } = instanceCase;
  const why = describeForbidden(diagnosis, `its pending repair only allows ${pending.type}`);
  const state = deriveHealthState({ ...instanceCase, records: { ...records, active: records.later[0] } });
  const change = endRepairs(instanceCase, [pending], 'enoperm');
  const isReplaced = isUrgent(diagnosis.step) && mayStart(policy, diagnosis);
  return changeTags(state, change, why, isReplaced ? undefined : 'not-allowed');
}

/**
 * Returns why the guest counts as not repaired so far, or undefined. That stays so while the next attempt runs, so the
 * problem does not come and go.
 */
function findWhySlow(instanceCase: InstanceCase): string | undefined {
  const { diagnosis, records, instance } = instanceCase;
  const isBusy =
    diagnosis.kind === 'blocked' && diagnosis.rule === 'busy' && isAbsent(instance.observed.state);
  const step = diagnosis.kind === 'broken' ? diagnosis.step : isBusy ? 'start' : undefined;
  if (records.active === undefined || (step !== 'start' && step !== 'failover')) return undefined;
  const ended = findRepairJobs(records.active, instanceCase).known.filter(
    ({ status }) => status !== 'unfinished',
  );
  const whyNoMove =
    diagnosis.kind === 'broken' ? explainNoMove(diagnosis, records.active.type, instanceCase) : undefined;
  return describeFailures(listFailures(ended, step, instanceCase), whyNoMove);
}

/**
 * Saves in a tag whether the instance is up. A reinstallation stops it first. After that, the admin state no longer
 * shows what the administrator wants.
 */
function saveAdminState({ id }: PendingRepair, isUp: boolean, because: string): InstanceDecision {
  const mark = [formatStartTag(id)];
  const change = isUp ? { set: mark, remove: [] } : { set: [], remove: mark };
  const adminState = isUp ? 'up' : 'down';
  return changeTags('pending', change, `${because}; first its tags record that it is ${adminState} now`);
}

/**
 * The state machine: decides what this pass does with one instance. The plan checks free resources and limits later.
 */
export function decideInstance(instanceCase: InstanceCase, newId: () => string): InstanceDecision {
  const settled = decideFailed(instanceCase) ?? decideSkipped(instanceCase);
  if (settled !== undefined) return writeDeferred(settled, instanceCase);
  const decision = decideByRepairs(instanceCase, newId);
  const whySlow = decision.state === 'pending' ? findWhySlow(instanceCase) : undefined;
  // A pause is the better reason: no retry follows during it.
  const isStopped = decision.action.kind === 'wait' && decision.action.wait === 'stopped';
  if (whySlow === undefined || isStopped) return decision;
  return { ...decision, state: 'failed', because: `its repair has failed so far: ${whySlow}` };
}

/**
 * A skipped instance still gets the tags that its job has deferred, because they say where it came from.
 * Scenario: `an-instance-that-is-suspended-during-its-failover-can-be-brought-back`.
 */
function writeDeferred(settled: InstanceDecision, instanceCase: InstanceCase): InstanceDecision {
  const isDue = instanceCase.instance.writtenTags !== undefined && settled.action.kind === 'none';
  if (!isDue || findRunningWork(instanceCase) !== undefined) return settled;
  return { ...settled, action: { kind: 'tag', set: [], remove: [] } };
}

function decideByRepairs(instanceCase: InstanceCase, newId: () => string): InstanceDecision {
  const busy = findRunningWork(instanceCase);
  const bookkeeping = busy === undefined ? correctTags(instanceCase) : undefined;
  if (bookkeeping !== undefined) return bookkeeping;
  const { active } = instanceCase.records;
  if (busy !== undefined && active !== undefined) return waitFor('pending', busy);
  const wanted =
    instanceCase.diagnosis.kind === 'healthy'
      ? decideHealthy(instanceCase)
      : active === undefined
        ? decideNewRepair(instanceCase, newId)
        : decidePendingRepair(instanceCase, active);
  if (busy === undefined || wanted.action.kind === 'none') return wanted;
  return waitFor(wanted.state, busy);
}

/**
 * Cleans up outdated tags. Adds ended jobs of the oldest pending repair to its tag. A job cannot do that itself,
 * because the tag is written before its ID is known.
 */
function correctTags(instanceCase: InstanceCase): InstanceDecision | undefined {
  const { active, tidy } = instanceCase.records;
  if (tidy !== undefined) {
    return changeTags(deriveHealthState(instanceCase), tidy, 'first its outdated tags are cleaned up');
  }
  // For a healthy instance, the `result` tag lists the jobs anyway.
  if (active === undefined || instanceCase.diagnosis.kind === 'healthy') return undefined;
  const { unlisted } = findRepairJobs(active, instanceCase);
  const tag = formatPending({ ...active, jobs: [...active.jobs, ...unlisted] });
  if (unlisted.length === 0 || tag === active.tag) return undefined;
  const because = `job ${unlisted.join(', ')} belongs to its repair ${active.id}, and is added to its tag`;
  return changeTags('pending', { set: [tag], remove: [active.tag] }, because);
}
