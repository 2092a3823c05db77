// `gnt-ha why INSTANCE`: selects the cause of an instance's state from the problems of the cluster.

import { findNode } from '../cluster/rules/node.ts';
import { formatTime } from '../env/format.ts';
import { describeProtection } from '../health/texts.ts';
import { describeState, isAbsent, toShownState } from '../instances/rules/health.ts';
import type { Problem } from '../ocf/result.ts';
import type { InstancePlan, RepairInstance } from '../repair/facts.ts';
import { planAhead } from '../repair/rules/plan.ts';
import { listInstanceProblems } from '../repair/rules/problems.ts';
import { isRepairProgressing } from '../repair/summary.ts';
import { formatRepairs, toInstanceView } from './repair-view.ts';
import { formatSection } from './shared.ts';
import { type Explanation, findObstacle, type WhyFacts } from './why-facts.ts';
import { NODE_STATE_TEXTS } from './why-node.ts';

/** Scenario: `why-answers-for-an-instance-in-each-state`. */
export function explainInstance(name: string, facts: WhyFacts): Explanation {
  const { repairs } = facts;
  const instance = repairs?.instances.find((found) => found.name === name);
  if (repairs === undefined || instance === undefined) return explainWithoutMaster(name, facts);
  const line = planAhead(repairs, () => 'ID').instances.find((found) => found.instance === name);
  const repair = line && toInstanceView(line, repairs);
  const problems = findCauses(instance, line, facts);
  const { template, primary, secondary = 'none', adminState, observed } = instance;
  return {
    name,
    lead: [describeInstance(instance)],
    problems,
    notes: problems.length > 0 ? [] : describeOutlook(instance, line, facts),
    evidence: formatSection('evidence', [
      `Ganeti: admin state ${adminState}, disk template ${template}, primary node ${primary}, secondary node ${secondary}`,
      `the nodes report: ${describeState(observed.state)}`,
      ...formatRepairs(repair === undefined ? [] : [repair]),
    ]),
    json: { kind: 'instance', state: toShownState(observed.state), repair },
  };
}

function describeInstance({ name, primary, observed: { state } }: RepairInstance): string {
  const shown = toShownState(state);
  if (shown === 'running' || shown === 'paused') return `${name} is ${shown} on ${primary}`;
  if (shown === 'stopped') return `${name} is stopped, because an administrator has shut it down in Ganeti`;
  if (shown === 'down') return `${name} is down; it should be running on ${primary}`;
  if (shown === 'unknown') return `It is unknown whether ${name} is running on ${primary}`;
  return `${name}: ${describeState(state)}`;
}

/** The health groups instances by cause, and shows some causes only after a while. So the plan is asked first. */
function findCauses(
  instance: RepairInstance,
  line: InstancePlan | undefined,
  { health, repairs }: WhyFacts,
): readonly Problem[] {
  const listed = health.problems.filter(({ instances }) => instances?.includes(instance.name));
  if (line === undefined || repairs === undefined || (listed.length === 0 && isRepairProgressing(line)))
    return listed;
  const isDown = instance.adminState === 'up' && isAbsent(instance.observed.state);
  const own = listInstanceProblems(
    line,
    instance,
    repairs,
    isDown ? (listed[0]?.sinceMs ?? repairs.nowMs) : undefined,
  );
  return [...own, ...listed.filter(({ code }) => !own.some((problem) => problem.code === code))];
}

/** For an instance without a problem: what has happened to it, and what would happen next. */
function describeOutlook(
  { name, observed: { state } }: RepairInstance,
  line: InstancePlan | undefined,
  { health, failures }: WhyFacts,
): readonly string[] {
  if (state.kind === 'stopped' || state.kind === 'user-down')
    return [`ganeti-ha does not start it. To start it, run: gnt-instance startup ${name}`];
  if (line !== undefined && line.state !== 'healthy')
    return isRepairProgressing(line)
      ? [`Work on it is in progress: ${line.because}.`, 'To follow it, run: gnt-ha status --watch']
      : [`It is not being repaired: ${line.because}`];
  const hit = failures
    .flatMap(({ instances }) => instances ?? [])
    .findLast(({ instance }) => instance === name);
  const restartMs = hit?.hasKeptRunning === true ? undefined : hit?.runningMs;
  const protection = health.instances?.find(({ instance }) => instance === name)?.protection ?? 'not-checked';
  return [
    restartMs ? `It was restarted at ${formatTime(restartMs)}, after ${hit?.from} went down.` : [],
    protection === 'not-needed' ? [] : `If its node fails: ${describeProtection(protection)}.`,
  ].flat();
}

/** Scenario: `why-answers-for-an-instance-while-the-master-is-dead`. */
function explainWithoutMaster(name: string, { primaries, plan, health, snapshot }: WhyFacts): Explanation {
  const { masterNode } = snapshot.ssconf;
  const primary = primaries.get(name);
  const ofNode = (node: string | undefined) => health.problems.find((problem) => problem.node === node);
  const cause = ofNode(primary ?? masterNode) ?? ofNode(masterNode) ?? findObstacle(health);
  const place = primary && `Its node ${primary} ${NODE_STATE_TEXTS[findNode(plan, primary).state]}`;
  const next = snapshot.onMaster
    ? 'Run: gnt-cluster master-ping'
    : `Run on ${masterNode}: gnt-ha why ${name}`;
  return {
    name,
    lead: [
      `The state of ${name} is unknown without an answer from the master ${masterNode}`,
      ...(place === undefined ? [] : [place]),
    ],
    problems: cause === undefined ? [] : [cause],
    notes: cause === undefined ? [next] : [],
    evidence: [],
    json: { kind: 'instance', state: 'unknown' },
  };
}
