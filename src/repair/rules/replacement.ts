// Decides whether a queued start or failover is canceled in order to be submitted again.

import { isAllowed } from '../../permissions/rules/table.ts';
import type { InstanceRepairPlan, RepairFacts, RepairInstance, RepairJob, RepairPlan } from '../facts.ts';
import { readRepairTagState } from '../tags.ts';
import { explainJobBehindHangingStorage } from './hanging-storage.ts';
import { getRepairStepPermissionContext } from './permission.ts';
import { mayStartRepair } from './policy.ts';

interface ReplacementFacts {
  readonly facts: RepairFacts;
  readonly plan: RepairPlan;
  /** Whether the daemon has made the plan, rather than `gnt-ha repair`. */
  readonly isUnattended: boolean;
}

/** Returns why a job is to be replaced, or undefined if it is not stuck or would get no successor. */
export function explainReplacement(
  job: RepairJob,
  instance: RepairInstance,
  pass: ReplacementFacts,
): string | undefined {
  const whyStuck = explainJobBehindHangingStorage(job, instance, pass.plan.hanging);
  return whyStuck !== undefined && willReplaceJob(job, pass) ? whyStuck : undefined;
}

/**
 * Whether the daemon or command that has made this plan would give the job's instance a new job.
 * The plan of `gnt-ha repair NAME` has no other instances.
 * Scenario: `a-pause-cancels-no-failover-that-waits-behind-a-slow-start`.
 */
function willReplaceJob(job: RepairJob, { facts, plan, isUnattended }: ReplacementFacts): boolean {
  if (facts.limits.cluster === 0 || facts.limits.node === 0) return false;

  const instancePlan = plan.instances.find(({ instance }) => job.instances.includes(instance));
  if (instancePlan === undefined) return false;

  return willRepairGoOn(instancePlan, isUnattended) && isStepAllowed(job, instancePlan, facts);
}

function willRepairGoOn(
  { subject, state, policy, diagnosis }: InstanceRepairPlan,
  isUnattended: boolean,
): boolean {
  if (state === 'suspended' || state === 'unclear') return false;

  // A repair whose `pending` tag is not written yet begins anew. In any other, the canceled job counts as an
  // attempt. That may cause a backoff, and a command would exit before its end.
  const { active } = readRepairTagState(subject.writtenTags ?? subject.tags);
  return active === undefined ? mayStartRepair(policy, diagnosis) : isUnattended;
}

function isStepAllowed(
  { step = 'start' }: RepairJob,
  { subject }: InstanceRepairPlan,
  facts: RepairFacts,
): boolean {
  const { active } = readRepairTagState(subject.tags);
  const context = getRepairStepPermissionContext(subject, step, active, facts);
  return isAllowed(context, step === 'start' ? 'start-instance' : 'move-instance');
}
