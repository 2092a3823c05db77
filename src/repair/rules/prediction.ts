// What the repair planner would do with the instances of nodes that fail now.

import { shell } from '../../env/quote.ts';
import { isolateInstance } from '../../ganeti/isolate.ts';
import type { UnusableDrbdCopy } from '../../instances/facts.ts';
import { isUsableIfDataLossAccepted } from '../../instances/rules/mirror.ts';
import { isObserveOnly } from '../../permissions/rules/observe-only.ts';
import { describeBrokenRules } from '../../placement/rules/broken-rules.ts';
import { advise, type Remedy } from '../../problems/remedy.ts';
import type { InstanceRepairPlan, RepairFacts, RepairInstance, RepairNode, RepairPolicy } from '../facts.ts';
import { readRepairTagState, UNPROTECTED_INSTANCE_TAG } from '../tags.ts';
import { describeStorageNotDeclaredShared, getStorageKind } from './diagnose.ts';
import { planRepairPass } from './plan.ts';
import { createPolicyLookup, lacksFailoverPolicy } from './policy.ts';
import { describeInstanceProblemCause } from './problems.ts';
import { findOtherRepairer } from './repairs-off.ts';

/**
 * The reasons why an instance would stay down if its primary node failed. The keys are labels of a metric, so
 * they must not change.
 */
export const FAILOVER_RISK_TEXTS = {
  'local-disks': 'its disks are only on its node',
  'undeclared-storage': 'nobody has declared whether its storage is shared',
  'no-tag': 'no tag allows its failover',
  suspended: 'its repairs are suspended',
  'mirror-behind': 'its mirror is not in sync',
  'needs-consent': 'its failover would need your consent',
  'new-mirror': 'its new mirror is being copied',
  'no-secondary': 'its secondary node is not online',
  'repair-failed': 'an earlier repair has failed',
  'no-room': 'no other node has room for it',
  'node-lacks': 'the other nodes lack a bridge, a file or its storage',
  'no-takeover': 'another node could not take over its disks',
  'repairs-stopped': 'no repair may start',
  'backup-runs': 'a backup locks all nodes, and may not be ended',
  blocked: 'its repair is blocked',
  unknown: 'a node or its storage has not answered',
} as const;

export type FailoverRisk = keyof typeof FAILOVER_RISK_TEXTS;

/**
 * Whether the instance's failover may still succeed, because information is missing or the outcome depends on
 * the chosen node.
 */
export function mayFailOverDespiteRisk(risk: string): boolean {
  return risk === 'unknown' || risk === 'undeclared-storage' || risk === 'no-takeover';
}

/**
 * What would happen to an instance if its primary node failed.
 *
 * `broken` describes the placement rules, such as N+1, that the instance would violate on its new node. It is
 * empty if there are none. `remedy` is set if there is more exact advice than the usual one for the risk.
 */
export type InstanceFailoverPrediction = {
  readonly instance: string;
  readonly from: string;
} & (
  | { readonly kind: 'fails-over'; readonly to: string; readonly broken: string }
  | {
      readonly kind: 'stays-down';
      readonly risk: FailoverRisk;
      readonly because: string;
      readonly remedy?: Remedy;
    }
);

/**
 * Returns the repair planner's input as it would be just after these nodes were fenced and marked offline.
 */
export function simulateNodeFailureInRepairFacts(facts: RepairFacts, failed: readonly string[]): RepairFacts {
  const toOffline = (node: RepairNode): RepairNode =>
    failed.includes(node.name) ? { ...node, state: 'dead' } : node;

  return {
    ...facts,
    nodes: new Map([...facts.nodes].map(([name, node]) => [name, toOffline(node)])),
    permissionContext: { ...facts.permissionContext, fenced: [...facts.permissionContext.fenced, ...failed] },
    // Stopped instances are included, because they fail over too and so affect where the others can be
    // placed.
    instances: facts.instances.filter(({ primary }) => failed.includes(primary)).map(assumeGuestLost),
    // Pretend that unfinished jobs have succeeded, because they would only delay the failover and not prevent
    // it.
    jobs: facts.jobs.map((job) => (job.status === 'unfinished' ? { ...job, status: 'success' } : job)),
  };
}

/** Returns an instance as it would be observed after the death of its primary node. */
function assumeGuestLost(instance: RepairInstance): RepairInstance {
  const { adminState, observed } = instance;
  const kindIfUp = observed.state.kind === 'user-down' ? 'user-down' : 'down';
  const kind = adminState === 'up' ? kindIfUp : 'stopped';
  return { ...instance, observed: { ...observed, state: { kind }, mirror: 'none' } };
}

/**
 * Predicts what would happen to each instance that should run on these nodes if they failed now.
 *
 * @param facts The current facts, with the free resources of all nodes and the advice of `hail` for this
 * failure.
 */
export function predictInstanceFailovers(
  facts: RepairFacts,
  failed: readonly string[],
): readonly InstanceFailoverPrediction[] {
  if (findOtherRepairer(facts) === 'harep') return predictFailoversByHarep(facts, failed);

  const repairPlan = planRepairPass(simulateNodeFailureInRepairFacts(facts, failed), () => 'prediction');
  const plans = new Map(repairPlan.instances.map((plan) => [plan.instance, plan]));

  const predictions: InstanceFailoverPrediction[] = [];
  for (const instance of facts.instances) {
    const plan = plans.get(instance.name);
    const shouldRun = instance.adminState === 'up' && instance.observed.state.kind !== 'user-down';
    if (plan === undefined || !shouldRun) continue;

    const down = {
      instance: instance.name,
      from: instance.primary,
      kind: 'stays-down',
      risk: 'blocked',
    } as const;
    predictions.push(
      isolateInstance(
        () => toPrediction(instance, plan, facts),
        (because) => ({ ...down, because }),
      ),
    );
  }
  return predictions;
}

/**
 * Predicts the failovers that harep would do. Whatever prevents our own failover, such as a lack of memory,
 * prevents harep's too. In addition, harep handles only DRBD, and never removes the tag of a failed repair.
 */
function predictFailoversByHarep(
  facts: RepairFacts,
  failed: readonly string[],
): readonly InstanceFailoverPrediction[] {
  const conditions = facts.permissionContext.conditions.filter(({ kind }) => kind !== 'repairs-off');
  const withRepairs = { ...facts, permissionContext: { ...facts.permissionContext, conditions } };
  const byName = new Map(facts.instances.map((instance) => [instance.name, instance]));

  return predictInstanceFailovers(withRepairs, failed).map((prediction) => {
    const instance = byName.get(prediction.instance);
    if (prediction.kind === 'stays-down' || instance === undefined) return prediction;

    const down = { instance: instance.name, from: prediction.from, kind: 'stays-down' } as const;
    if (instance.template !== 'drbd') {
      const remedy = advise(
        'To accept the risk',
        shell`gnt-instance add-tags INSTANCE ${UNPROTECTED_INSTANCE_TAG}`,
      );
      return { ...down, risk: 'repairs-stopped', because: 'harep fails over only DRBD instances', remedy };
    }

    const hasFailed = readRepairTagState(instance.tags).failures.length > 0;
    return hasFailed
      ? { ...down, risk: 'repair-failed', because: FAILOVER_RISK_TEXTS['repair-failed'] }
      : prediction;
  });
}

function toPrediction(
  instance: RepairInstance,
  plan: InstanceRepairPlan,
  facts: RepairFacts,
): InstanceFailoverPrediction {
  const common = { instance: instance.name, from: instance.primary };
  const staysDown = (
    risk: FailoverRisk,
    because: string = FAILOVER_RISK_TEXTS[risk],
  ): InstanceFailoverPrediction => ({
    ...common,
    kind: 'stays-down',
    risk,
    because,
  });

  const risk = findRisk(instance, plan, facts);
  if (risk === 'undeclared-storage') {
    return staysDown(risk, describeStorageNotDeclaredShared(instance.undeclared ?? ''));
  }
  if (risk === 'node-lacks') return staysDown(risk, plan.lack);
  if (risk === 'blocked') return staysDown(risk, describeInstanceProblemCause(plan));
  if (risk !== undefined || plan.action.kind !== 'repair') return staysDown(risk ?? 'unknown');

  const target = plan.action.target ?? instance.secondary ?? '';
  const hasTargetAnswered = facts.freeResources?.has(target) && facts.survey?.answers.has(target) !== false;
  if (!hasTargetAnswered) return staysDown('unknown');

  // Predict an outage if the target node has a full or read-only disk. The planner would still try that node,
  // but the start would fail there.
  // Scenario: `a-full-disk-on-the-secondary-ends-the-protection`.
  if (facts.nodes.get(target)?.isSick) return staysDown('no-room', `${target} has a full or read-only disk`);

  return { ...common, kind: 'fails-over', to: target, broken: describeBrokenRules(plan.action.broken ?? []) };
}

function findRisk(
  instance: RepairInstance,
  plan: InstanceRepairPlan,
  facts: RepairFacts,
): FailoverRisk | undefined {
  // The plan of an instance that could not be planned has no policy (see unplannable.ts).
  if (plan.diagnosis.kind === 'blocked' && plan.diagnosis.rule === 'not-observed') return 'blocked';

  const risk =
    findEvidentRisk(instance, plan.policy, facts) ?? findPlanRisk(plan) ?? findListRisk(instance, facts);
  if (risk !== undefined) return risk;
  if (facts.hasLastingExport === true) return 'backup-runs';

  const { observed } = instance;
  const isUnknown = observed.state.kind === 'unknown' || observed.mirror === 'unknown';
  return isUnknown || observed.mayRunOnSilentNode === true ? 'unknown' : undefined;
}

/** Returns why the plan for an instance is not a failover, or undefined if it is one. */
function findPlanRisk({
  state,
  diagnosis,
  action,
  lack,
  leftTo,
}: InstanceRepairPlan): FailoverRisk | undefined {
  const wait = action.kind === 'wait' ? action.wait : undefined;

  if (state === 'failed' && action.kind === 'none') return 'repair-failed';
  if (diagnosis.kind === 'blocked' && diagnosis.rule === 'old-copy') return 'mirror-behind';
  if (wait === 'stopped' || leftTo !== undefined) return 'repairs-stopped';
  if (lack !== undefined) return 'node-lacks';

  const isOnlyAnnounced = action.kind === 'tag' && state === 'needs-repair';
  if (isOnlyAnnounced || wait === 'no-resources') return 'no-room';

  return action.kind === 'repair' && action.step === 'failover' ? undefined : 'blocked';
}

/**
 * Returns why the instance could not fail over, judging only by its storage, repair policy and DRBD mirror.
 * This quick check makes no repair plan and queries no node.
 */
function findEvidentRisk(
  instance: RepairInstance,
  policy: RepairPolicy,
  facts: RepairFacts,
): FailoverRisk | undefined {
  const { template, observed, mayUseOldCopy } = instance;
  if (getStorageKind(instance) === 'local') return 'local-disks';
  if (lacksFailoverPolicy(policy)) return 'no-tag';
  if (policy.kind === 'suspended') return 'suspended';
  if (instance.undeclared !== undefined) return 'undeclared-storage';

  const secondaryRisk = template === 'drbd' ? findSecondaryRisk(instance, facts) : undefined;
  if (secondaryRisk !== undefined) return secondaryRisk;

  const isAccepted = (copy: UnusableDrbdCopy): boolean =>
    mayUseOldCopy === true && isUsableIfDataLossAccepted(copy);
  const hasBadCopy = observed.givenUp !== undefined || observed.badCopies?.some((copy) => !isAccepted(copy));
  return hasBadCopy || observed.mirror === 'syncing' ? 'mirror-behind' : undefined;
}

/**
 * Returns a risk if a mirror is in sync, but the list would not prove that once the primary node is dead. In
 * observe mode nothing is listed, and the prediction is about the armed cluster.
 * Scenario: `a-guest-is-not-protected-until-its-copies-are-current-again`.
 */
function findListRisk(
  { observed, mayUseOldCopy }: RepairInstance,
  facts: RepairFacts,
): FailoverRisk | undefined {
  const isUnlisted = observed.isSecondaryUnlisted === true && !isObserveOnly(facts.clusterTags);
  return isUnlisted && mayUseOldCopy !== true ? 'needs-consent' : undefined;
}

/**
 * Returns a function that says why an instance could not fail over. It queries no node, so it finds only
 * obvious reasons such as local disks.
 *
 * If the instance has the tag `ocf:repair:unprotected`, the reason is replaced by `accepted`.
 */
export function createFailoverRiskLookup(
  facts: RepairFacts,
): (instance: RepairInstance) => FailoverRisk | 'accepted' | undefined {
  const policyOf = createPolicyLookup(facts);

  const lookUp = (instance: RepairInstance): FailoverRisk | 'accepted' | undefined => {
    if (instance.adminState !== 'up') return undefined;

    const risk = findEvidentRisk(instance, policyOf(instance), facts) ?? findListRisk(instance, facts);
    return risk !== undefined && instance.tags.includes(UNPROTECTED_INSTANCE_TAG) ? 'accepted' : risk;
  };

  return (instance) =>
    isolateInstance(
      () => lookUp(instance),
      () => 'blocked',
    );
}

/**
 * Returns why the instance's DRBD secondary could not take over.
 *
 * Do not pass the result of `simulateNodeFailureInRepairFacts`, which treats unfinished jobs as successful. It would hide a
 * new mirror that is still being copied.
 */
function findSecondaryRisk(
  { name, secondary = '' }: RepairInstance,
  { jobs, nodes }: RepairFacts,
): FailoverRisk | undefined {
  const isBeingCopied = jobs.some(
    ({ status, step, instances }) =>
      status === 'unfinished' && step === 'replace-secondary' && instances.includes(name),
  );
  if (isBeingCopied) return 'new-mirror';

  return nodes.get(secondary)?.state === 'online' ? undefined : 'no-secondary';
}

/**
 * Returns a function that checks an instance for the tag `ocf:repair:unprotected`.
 *
 * With this tag, the administrator accepts that the instance stays down if its node fails. `gnt-ha check` and
 * the metrics leave such instances out.
 */
export function createUnprotectedTagMatcher({
  instances,
}: RepairFacts): (prediction: InstanceFailoverPrediction) => boolean {
  const accepted = new Set(
    instances.filter(({ tags }) => tags.includes(UNPROTECTED_INSTANCE_TAG)).map(({ name }) => name),
  );
  return ({ instance }) => accepted.has(instance);
}
