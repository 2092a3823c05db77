// The plan of the repairs, as `gnt-ha repair`, `gnt-ha status --all` and `gnt-ha why` show it.

import { formatTime, formatTruncatedList } from '../env/format.ts';
import { isolateInstance } from '../ganeti/isolate.ts';
import { toInstanceStateForDisplay } from '../instances/rules/health.ts';
import { findPermissionRefusal } from '../permissions/rules/table.ts';
import { Reason } from '../problems/codes.ts';
import { getRemedy } from '../problems/problem.ts';
import { DEFAULT_REMEDIES } from '../problems/remedies.ts';
import { ensureFullStop, formatRemedy, formatRemedyLines, type Remedy } from '../problems/remedy.ts';
import {
  type InstanceRepairPlan,
  type PlannedInstanceAction,
  REPAIR_HEALTH_STATES,
  type RepairFacts,
  type RepairPlan,
  type RepairPolicy,
  type RepairPolicyTagOwner,
  type RepairStepKind,
  type TagChange,
} from '../repair/facts.ts';
import { adviseOnUnhealthyInstance } from '../repair/rules/advice.ts';
import { describeInstanceProblemCause } from '../repair/rules/problems.ts';
import { readRepairTagState } from '../repair/tags.ts';
import { REPAIR_STEP_TEXTS } from '../state/event-texts.ts';
import { formatSection } from './shared.ts';

/** The repair plan, in the form in which it is printed as text or JSON. */
export interface RepairPlanView {
  /** Why no new repair may start, or null if repairs are allowed. */
  readonly stopped: string | null;
  /** The number of instances in each repair state. */
  readonly counts: Readonly<Record<string, number>>;
  readonly instances: readonly InstanceView[];
  readonly expired: RepairPlan['expired'];
  readonly warnings: readonly string[];
}

/** The state of the repair of one instance, and its next step. */
interface InstanceView extends Pick<InstanceRepairPlan, 'instance' | 'state' | 'because' | 'policy'> {
  readonly remedy: Remedy | null;
  readonly observed: ReturnType<typeof toInstanceStateForDisplay>;
  readonly mirror: InstanceRepairPlan['subject']['observed']['mirror'];
  readonly next: NextStepView;
  /** When the repair failed or began, in milliseconds since the epoch. */
  readonly sinceMs: number | null;
  /** The job IDs listed in the instance's autorepair tag. */
  readonly jobs: readonly number[];
  /** The IDs of all unfinished Ganeti jobs on the instance, whoever submitted them. */
  readonly unfinished: readonly number[];
}

type NextStepView =
  | Extract<PlannedInstanceAction, { kind: 'none' | 'wait' }>
  | (Partial<TagChange> & {
      readonly kind: 'repair';
      readonly step: RepairStepKind;
      readonly target: string | undefined;
    })
  | (TagChange & { readonly kind: 'tag'; readonly outcome: InstanceRepairPlan['ended'] });

/**
 * Prepares a plan for display, without the healthy instances that need no action. `facts` is the cluster
 * state from which the plan was computed.
 */
export function toRepairPlanView(plan: RepairPlan, facts: RepairFacts): RepairPlanView {
  const count = (state: string): number =>
    plan.instances.filter((entry) => entry.state === state).length + (state === 'healthy' ? plan.healthy : 0);

  return {
    stopped: findPermissionRefusal(facts.permissionContext, 'move-instance')?.text ?? null,
    counts: Object.fromEntries(REPAIR_HEALTH_STATES.map((state) => [state, count(state)])),
    instances: plan.instances
      .filter(({ state, action }) => state !== 'healthy' || action.kind !== 'none')
      .map((entry) => toInstanceRepairView(entry, facts)),
    expired: plan.expired,
    warnings: plan.warnings.map(
      (warning) => `${ensureFullStop(warning.text)} ${formatRemedy(getRemedy(warning))}`,
    ),
  };
}

/** Prepares the plan for one instance for display. */
export function toInstanceRepairView(plan: InstanceRepairPlan, facts: RepairFacts): InstanceView {
  const { instance, state, policy } = plan;
  return isolateInstance(
    () => describeInstance(plan, facts),
    (because) => ({ ...NOTHING_KNOWN, instance, state, because, policy }),
  );
}

const NOTHING_KNOWN = {
  remedy: DEFAULT_REMEDIES[Reason.internalError],
  observed: 'unknown',
  mirror: 'unknown',
  next: { kind: 'none' },
  sinceMs: null,
  jobs: [],
  unfinished: [],
} as const;

function describeInstance(
  plan: InstanceRepairPlan,
  { jobs, nodes, permissionContext }: RepairFacts,
): InstanceView {
  const { instance, state, policy } = plan;
  const { observed, tags } = plan.subject;
  const { failures, active } = readRepairTagState(tags);
  const sinceSeconds = failures[0]?.at ?? active?.since;

  return {
    instance,
    state,
    because: describeInstanceProblemCause(plan),
    remedy:
      state === 'healthy'
        ? null
        : adviseOnUnhealthyInstance(plan, nodes, findPermissionRefusal(permissionContext, 'start-instance')),
    observed: toInstanceStateForDisplay(observed.state),
    mirror: observed.mirror,
    policy,
    next: toNextStep(plan),
    sinceMs: sinceSeconds === undefined ? null : sinceSeconds * 1_000,
    jobs: (failures[0] ?? active)?.jobs ?? [],
    unfinished: jobs
      .filter((job) => job.status === 'unfinished' && job.instances.includes(instance))
      .map(({ id }) => id),
  };
}

function toNextStep({ action, ended, tags }: InstanceRepairPlan): NextStepView {
  if (action.kind === 'repair') {
    return { kind: action.kind, step: action.step, target: action.target, ...tags };
  }
  return action.kind === 'tag' ? { ...action, outcome: ended } : action;
}

/**
 * Formats the repair plan as text: the number of instances in each repair state, the instances grouped by the
 * reason for their state, and the warnings.
 */
export function formatRepairStatus(view: RepairPlanView): string {
  const counts = formatRepairCounts({ ...view.counts, healthy: 0 }) || 'none needed';
  return [`repairs: ${counts}`, ...formatRepairPlanLines(view), ''].join('\n');
}

/**
 * Formats the details of a repair plan: the instances grouped by the reason for their repair state, the
 * expired autorepair suspension tags, and the warnings.
 */
export function formatRepairPlanLines({
  stopped,
  instances,
  expired,
  warnings,
}: RepairPlanView): readonly string[] {
  const byCause = Map.groupBy(instances, (entry) =>
    [describeRepair(entry), listReasons(entry, 'INSTANCE')].join(),
  );

  return [
    ...(stopped === null ? [] : [`no new repair starts: ${stopped}`]),
    ...[...byCause.values()].flatMap(formatInstanceRepairGroup).map((line) => `  ${line}`),
    ...formatSection(
      'expired suspensions, which will be removed',
      expired.map(({ on, tag }) => `${on.object === 'instance' ? on.name : formatSource(on)}: ${tag}`),
    ),
    ...formatSection('warnings', warnings),
  ];
}

/**
 * The wording of repair states for administrators.
 *
 * The words "not allowed" are avoided. They would tempt an administrator to raise the autorepair policy to
 * `reinstall`, which erases disks.
 */
const STATE_TEXTS: Readonly<Record<string, string>> = {
  'not-allowed': 'waiting for an administrator',
  'not-healthy': 'on hold',
  'needs-repair': 'not started yet',
};

/** Formats the number of instances in each repair state, for example `1 failed, 2 pending`. */
export function formatRepairCounts(counts: object): string {
  return Object.entries(counts)
    .filter(([, count]) => count > 0)
    .map(([state, count]) => `${count} ${STATE_TEXTS[state] ?? state}`)
    .join(', ');
}

/** Formats a group of instances whose repairs are in the same state for the same reason. */
export function formatInstanceRepairGroup(group: readonly InstanceView[]): readonly string[] {
  const [first] = group;
  if (first === undefined) return [];

  const jobs = [...new Set(group.flatMap(({ jobs, unfinished }) => [...jobs, ...unfinished]))].map(String);
  const details = [describeRepair(first)];
  if (first.sinceMs !== null) details.push(`since ${formatTime(first.sinceMs)}`);
  if (jobs.length > 0) details.push(`${jobs.length === 1 ? 'job' : 'jobs'} ${formatTruncatedList(jobs)}`);

  return [
    `${group.map(({ instance }) => instance).join(', ')}: ${details.join('; ')}`,
    ...listReasons(first, group.length === 1 ? first.instance : 'INSTANCE').map((text) => `  ${text}`),
  ];
}

function describeRepair({ observed, mirror, state, policy, next }: InstanceView): string {
  const found = mirror === 'none' ? observed : `${observed}, mirror ${mirror}`;
  const step = next.kind === 'repair' ? `; next step: ${REPAIR_STEP_TEXTS[next.step]}` : '';
  const allowed = state === 'not-allowed' ? '' : `; policy ${formatPolicy(policy)}`;
  return `${found}; repair ${STATE_TEXTS[state] ?? state}${allowed}${step}`;
}

function listReasons({ instance, because, remedy, next }: InstanceView, name: string): readonly string[] {
  const reasons =
    remedy === null || next.kind === 'repair' ? [because] : [because, ...formatRemedyLines(remedy)];
  return reasons.map((text) => text.replaceAll(` ${instance}`, ` ${name}`));
}

function formatPolicy(policy: RepairPolicy): string {
  if (policy.kind === 'none') return 'none';

  const untilMs = policy.kind === 'suspended' ? policy.untilMs : undefined;
  const until = untilMs === undefined ? '' : ` until ${formatTime(untilMs)}`;
  return `${policy.kind === 'allowed' ? policy.type : policy.kind}${until} (${formatSource(policy.from)})`;
}

/** Names the object that has an autorepair policy tag: `cluster`, `group NAME`, `node NAME` or `instance`. */
function formatSource({ object, name }: RepairPolicyTagOwner): string {
  return object === 'group' || object === 'node' ? `${object} ${name}` : object;
}
