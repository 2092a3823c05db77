// The plan of the repairs, as `gnt-ha repair`, `gnt-ha status --all` and `gnt-ha why` show it.

import { formatTime, listSome } from '../env/format.ts';
import { toShownState } from '../instances/rules/health.ts';
import { findRefusal } from '../permissions/rules/table.ts';
import { remedyOf } from '../problems/problem.ts';
import { formatRemedy, formatRemedyLines, toSentence } from '../problems/remedy.ts';
import {
  type InstancePlan,
  type Policy,
  type PolicySource,
  REPAIR_HEALTH_STATES,
  type RepairFacts,
  type RepairPlan,
} from '../repair/facts.ts';
import { adviseOnInstance } from '../repair/rules/advice.ts';
import { describeCause } from '../repair/rules/problems.ts';
import { readRepairTagState } from '../repair/tags.ts';
import { STEP_TEXTS } from '../state/event-texts.ts';
import { formatSection } from './shared.ts';

export type RepairView = ReturnType<typeof repairView>;

type InstanceView = ReturnType<typeof toInstanceView>;

/** Lists the instances that are not healthy or that need an action. `facts` must be the input of `plan`. */
export function repairView(plan: RepairPlan, facts: RepairFacts) {
  const count = (state: string): number =>
    plan.instances.filter((line) => line.state === state).length + (state === 'healthy' ? plan.healthy : 0);
  return {
    stopped: findRefusal(facts.situation, 'move-instance')?.text ?? null,
    counts: Object.fromEntries(REPAIR_HEALTH_STATES.map((state) => [state, count(state)])),
    instances: plan.instances
      .filter(({ state, action }) => state !== 'healthy' || action.kind !== 'none')
      .map((line) => toInstanceView(line, facts)),
    expired: plan.expired,
    warnings: plan.warnings.map(
      (warning) => `${toSentence(warning.text)} ${formatRemedy(remedyOf(warning))}`,
    ),
  };
}

/** The state of the repair of one instance, and its next step. */
export function toInstanceView(line: InstancePlan, { jobs, nodes, situation }: RepairFacts) {
  const { instance, state, policy } = line;
  const { observed, tags } = line.subject;
  const { failures, active } = readRepairTagState(tags);
  const sinceSeconds = failures[0]?.at ?? active?.since;
  return {
    instance,
    state,
    because: describeCause(line),
    remedy:
      state === 'healthy' ? null : adviseOnInstance(line, nodes, findRefusal(situation, 'start-instance')),
    observed: toShownState(observed.state),
    mirror: observed.mirror,
    policy,
    next: nextOf(line),
    sinceMs: sinceSeconds === undefined ? null : sinceSeconds * 1_000,
    jobs: (failures[0] ?? active)?.jobs ?? [],
    unfinished: jobs
      .filter((job) => job.status === 'unfinished' && job.instances.includes(instance))
      .map(({ id }) => id),
  };
}

function nextOf({ action, ended, tags }: InstancePlan) {
  if (action.kind === 'repair') {
    return { kind: action.kind, step: action.step, target: action.target, ...tags };
  }
  return action.kind === 'tag' ? { ...action, outcome: ended } : action;
}

/** Formats the number of instances in each state, one entry for each cause, and the warnings. */
export function repairStatusText(view: RepairView): string {
  const counts = countsText({ ...view.counts, healthy: 0 }) || 'none needed';
  return [`repairs: ${counts}`, ...listRepairLines(view), ''].join('\n');
}

/** The same without the numbers. */
export function listRepairLines({ stopped, instances, expired, warnings }: RepairView): readonly string[] {
  const byCause = Map.groupBy(instances, (line) =>
    [describeRepair(line), listReasons(line, 'INSTANCE')].join(),
  );
  return [
    ...(stopped === null ? [] : [`no new repair starts: ${stopped}`]),
    ...[...byCause.values()].flatMap(formatRepairs).map((line) => `  ${line}`),
    ...formatSection(
      'expired suspensions, which will be removed',
      expired.map(({ on, tag }) => `${on.object === 'instance' ? on.name : sourceText(on)}: ${tag}`),
    ),
    ...formatSection('warnings', warnings),
  ];
}

/** "Not allowed" would invite a higher policy, and that may be one that erases the disks. */
const STATE_TEXTS: Readonly<Record<string, string>> = {
  'not-allowed': 'waiting for an administrator',
  'not-healthy': 'on hold',
  'needs-repair': 'not started yet',
};

/** For example `1 failed, 2 pending`. */
export function countsText(counts: object): string {
  return Object.entries(counts)
    .flatMap(([state, count]) => (count > 0 ? `${count} ${STATE_TEXTS[state] ?? state}` : []))
    .join(', ');
}

/** The lines for instances whose repairs are in the same state for the same reason. */
export function formatRepairs(group: readonly InstanceView[]): readonly string[] {
  const [first] = group;
  if (first === undefined) return [];
  const jobs = [...new Set(group.flatMap(({ jobs, unfinished }) => [...jobs, ...unfinished]))].map(String);
  const facts = [
    describeRepair(first),
    first.sinceMs === null ? [] : `since ${formatTime(first.sinceMs)}`,
    jobs.length === 0 ? [] : `${jobs.length === 1 ? 'job' : 'jobs'} ${listSome(jobs)}`,
  ];
  return [
    `${group.map(({ instance }) => instance).join(', ')}: ${facts.flat().join('; ')}`,
    ...listReasons(first, group.length === 1 ? first.instance : 'INSTANCE').map((text) => `  ${text}`),
  ];
}

function describeRepair({ observed, mirror, state, policy, next }: InstanceView): string {
  const found = mirror === 'none' ? observed : `${observed}, mirror ${mirror}`;
  const step = next.kind === 'repair' ? `; next step: ${STEP_TEXTS[next.step]}` : '';
  const allowed = state === 'not-allowed' ? '' : `; policy ${policyText(policy)}`;
  return `${found}; repair ${STATE_TEXTS[state] ?? state}${allowed}${step}`;
}

function listReasons({ instance, because, remedy, next }: InstanceView, name: string): readonly string[] {
  const reasons =
    remedy === null || next.kind === 'repair' ? [because] : [because, ...formatRemedyLines(remedy)];
  return reasons.map((text) => text.replaceAll(` ${instance}`, ` ${name}`));
}

function policyText(policy: Policy): string {
  if (policy.kind === 'none') return 'none';
  const untilMs = policy.kind === 'suspended' ? policy.untilMs : undefined;
  const until = untilMs === undefined ? '' : ` until ${formatTime(untilMs)}`;
  return `${policy.kind === 'allowed' ? policy.type : policy.kind}${until} (${sourceText(policy.from)})`;
}

/** The instance is already named in the same line, and there is only one cluster. */
function sourceText({ object, name }: PolicySource): string {
  return object === 'group' || object === 'node' ? `${object} ${name}` : object;
}
