// What the repair planner would do with the instances of nodes that fail now.

import type { BadCopy } from '../../instances/facts.ts';
import { isOnlyOld } from '../../instances/rules/mirror.ts';
import { describeBroken } from '../../placement/rules/broken.ts';
import type { InstancePlan, Policy, RepairFacts, RepairInstance, RepairNode } from '../facts.ts';
import { UNPROTECTED } from '../tags.ts';
import { describeUndeclared, storageOf } from './diagnose.ts';
import { planAhead } from './plan.ts';
import { createPolicyLookup, lacksTag } from './policy.ts';
import { describeCause } from './problems.ts';

/** Why an instance would not come back. The values are labels of a metric, so they never change. */
export const RISKS = {
  'local-disks': 'its disks are only on its node',
  'undeclared-storage': 'nobody has declared whether its storage is shared',
  'no-tag': 'no tag allows its failover',
  suspended: 'its repairs are suspended',
  'mirror-behind': 'its mirror is not in sync',
  'new-mirror': 'its new mirror is being copied',
  'no-secondary': 'its secondary node is not online',
  'repair-failed': 'an earlier repair has failed',
  'no-room': 'no other node has room for it',
  'node-lacks': 'the other nodes lack a bridge, a file or its storage',
  'repairs-stopped': 'no repair may start',
  'backup-runs': 'a backup locks all nodes, and may not be ended',
  blocked: 'its repair is blocked',
  unknown: 'a node has not answered',
} as const;

export type Risk = keyof typeof RISKS;

/** Whether an instance with this risk may come back all the same. */
export function isUncertain(risk: string): boolean {
  return risk === 'unknown' || risk === 'undeclared-storage';
}

/**
 * An instance that should run, and whose primary node fails. `broken`: the soft placement rules that it breaks on its
 * new node, as a clause. Empty if it breaks none.
 */
export type InstancePrediction = {
  readonly instance: string;
  readonly from: string;
} & (
  | { readonly kind: 'fails-over'; readonly to: string; readonly broken: string }
  | { readonly kind: 'stays-down'; readonly risk: Risk; readonly because: string }
);

/** The facts of the first pass after these nodes have failed. They count as fenced and offline. */
export function assumeFailure(facts: RepairFacts, failed: readonly string[]): RepairFacts {
  const toOffline = (node: RepairNode): RepairNode =>
    failed.includes(node.name) ? { ...node, state: 'dead' } : node;
  return {
    ...facts,
    nodes: new Map([...facts.nodes].map(([name, node]) => [name, toOffline(node)])),
    situation: { ...facts.situation, fenced: [...facts.situation.fenced, ...failed] },
    // Stopped instances fail over, too, and take their places.
    instances: facts.instances
      .filter(({ primary }) => failed.includes(primary))
      .map((instance) => {
        const { kind } = instance.observed.state;
        const state = {
          kind: instance.adminState !== 'up' ? 'stopped' : kind === 'user-down' ? kind : 'down',
        } as const;
        return { ...instance, observed: { ...instance.observed, state, mirror: 'none' } };
      }),
    // A job that runs now only delays the repair.
    jobs: facts.jobs.map((job) => (job.status === 'unfinished' ? { ...job, status: 'success' } : job)),
  };
}

/** `facts` must have the free resources of all nodes, and the advice of `hail` for this failure. */
export function predictInstances(
  facts: RepairFacts,
  failed: readonly string[],
): readonly InstancePrediction[] {
  const after = assumeFailure(facts, failed);
  const plans = new Map(planAhead(after, () => 'prediction').instances.map((plan) => [plan.instance, plan]));
  return facts.instances.flatMap((instance) => {
    const plan = plans.get(instance.name);
    const shouldRun = instance.adminState === 'up' && instance.observed.state.kind !== 'user-down';
    return plan !== undefined && shouldRun ? readPlan(instance, plan, facts) : [];
  });
}

function readPlan(instance: RepairInstance, plan: InstancePlan, facts: RepairFacts): InstancePrediction {
  const about = { instance: instance.name, from: instance.primary };
  const staysDown = (risk: Risk, because: string = RISKS[risk]) =>
    ({ ...about, kind: 'stays-down', risk, because }) as const;
  const risk = findRisk(instance, plan, facts);
  if (risk === 'undeclared-storage') return staysDown(risk, describeUndeclared(instance.undeclared ?? ''));
  if (risk === 'node-lacks') return staysDown(risk, plan.lack);
  if (risk === 'blocked') return staysDown(risk, describeCause(plan));
  if (risk !== undefined || plan.action.kind !== 'repair') return staysDown(risk ?? 'unknown');
  const { target: to = instance.secondary ?? '', broken = [] } = plan.action;
  if (!facts.freeResources?.has(to) || facts.survey?.answers.has(to) === false) return staysDown('unknown');
  // The planner still tries such a node, but a start fails there. Scenario: `a-full-disk-on-the-secondary-ends-the-protection`.
  if (facts.nodes.get(to)?.isSick) return staysDown('no-room', `${to} has a full or read-only disk`);
  return { ...about, kind: 'fails-over', to, broken: describeBroken(broken) };
}

function findRisk(
  instance: RepairInstance,
  { state, policy, diagnosis, action, lack }: InstancePlan,
  facts: RepairFacts,
): Risk | undefined {
  const { observed } = instance;
  const evident = findEvidentRisk(instance, policy, facts);
  if (evident !== undefined) return evident;
  if (state === 'failed' && action.kind === 'none') return 'repair-failed';
  if (diagnosis.kind === 'blocked' && diagnosis.rule === 'old-copy') return 'mirror-behind';
  if (action.kind === 'wait' && action.wait === 'stopped') return 'repairs-stopped';
  if (lack !== undefined) return 'node-lacks';
  if (action.kind === 'tag' && state === 'needs-repair') return 'no-room';
  if (action.kind === 'wait' && action.wait === 'no-resources') return 'no-room';
  if (action.kind !== 'repair' || action.step !== 'failover') return 'blocked';
  if (facts.hasLastingExport === true) return 'backup-runs';
  const isUnknown = observed.state.kind === 'unknown' || observed.mirror === 'unknown';
  return isUnknown || observed.mayRunOnSilentNode === true ? 'unknown' : undefined;
}

/** The risks that need no plan, and no answer of a node beyond those of each pass. */
function findEvidentRisk(instance: RepairInstance, policy: Policy, facts: RepairFacts): Risk | undefined {
  const { template, observed, mayUseOldCopy } = instance;
  if (storageOf(instance) === 'local') return 'local-disks';
  if (lacksTag(policy)) return 'no-tag';
  if (policy.kind === 'suspended') return 'suspended';
  if (instance.undeclared !== undefined) return 'undeclared-storage';
  const ofSecondary = template === 'drbd' ? findSecondaryRisk(instance, facts) : undefined;
  if (ofSecondary !== undefined) return ofSecondary;
  if (observed.isAsynchronous && mayUseOldCopy !== true) return 'mirror-behind';
  const isAccepted = (bad: BadCopy): boolean => mayUseOldCopy === true && isOnlyOld(bad);
  const hasBadCopy = observed.givenUp !== undefined || observed.badCopies?.every(isAccepted) === false;
  return hasBadCopy || observed.mirror === 'syncing' ? 'mirror-behind' : undefined;
}

/** Returns a function that says why an instance is not protected, whatever a check would find. Undefined: no such reason. */
export function createRiskLookup(
  facts: RepairFacts,
): (instance: RepairInstance) => Risk | 'accepted' | undefined {
  const policyOf = createPolicyLookup(facts);
  return (instance) => {
    const risk =
      instance.adminState === 'up' ? findEvidentRisk(instance, policyOf(instance), facts) : undefined;
    return risk !== undefined && instance.tags.includes(UNPROTECTED) ? 'accepted' : risk;
  };
}

/** `facts`: those from before the failure, because the job that copies a mirror would die with the primary node. */
function findSecondaryRisk(
  { name, secondary = '' }: RepairInstance,
  { jobs, nodes }: RepairFacts,
): Risk | undefined {
  const isCopied = jobs.some(
    ({ status, step, instances }) =>
      status === 'unfinished' && step === 'replace-secondary' && instances.includes(name),
  );
  if (isCopied) return 'new-mirror';
  return nodes.get(secondary)?.state === 'online' ? undefined : 'no-secondary';
}

/** With the tag `UNPROTECTED` on an instance, an administrator accepts that it stays down. Check and the metric leave it out. */
export function isRiskAccepted({ instances }: RepairFacts): (prediction: InstancePrediction) => boolean {
  const accepted = new Set(instances.flatMap(({ name, tags }) => (tags.includes(UNPROTECTED) ? [name] : [])));
  return ({ instance }) => accepted.has(instance);
}
