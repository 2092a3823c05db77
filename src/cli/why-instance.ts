// `gnt-ha why INSTANCE`: selects the cause of an instance's state from the problems of the cluster.

import { REMEDY_BY_FAILOVER_RISK } from '../check/rules/failover.ts';
import { findNode } from '../cluster/rules/node.ts';
import { formatTime } from '../env/format.ts';
import { shell } from '../env/quote.ts';
import { hasUnacceptedFailoverRisk } from '../health/rules/instances.ts';
import { describeFailoverProtection } from '../health/texts.ts';
import {
  describeInstanceState,
  isGuestAbsent,
  toInstanceStateForDisplay,
} from '../instances/rules/health.ts';
import { hasInstanceStoppedTag } from '../maintenance/rules/tags.ts';
import { adviseRecoverCommand } from '../permissions/rules/observe-only.ts';
import { Reason } from '../problems/codes.ts';
import type { Problem } from '../problems/problem.ts';
import { fillRemedyPlaceholders } from '../problems/problem.ts';
import { advise, formatRemedyForTerminal, formatRemedyLines } from '../problems/remedy.ts';
import type { InstanceRepairPlan, RepairInstance } from '../repair/facts.ts';
import { planRepairPass } from '../repair/rules/plan.ts';
import {
  describeInstanceProblemCause,
  findRepairObstacle,
  listInstanceProblems,
} from '../repair/rules/problems.ts';
import { isRepairProgressing } from '../repair/summary.ts';
import { formatInstanceRepairGroup, toInstanceRepairView } from './repair-view.ts';
import { formatSection } from './shared.ts';
import { type Explanation, findProblemBlockingRecovery, type WhyCommandFacts } from './why-facts.ts';
import { describeNodeState } from './why-node.ts';

/**
 * Explains the state of an instance, with its problems and their remedies.
 *
 * For a healthy instance, it says whether the instance would be restarted after a node failure.
 * Scenario: `why-answers-for-an-instance-in-each-state`.
 */
export function explainInstance(name: string, facts: WhyCommandFacts): Explanation {
  const { repairs } = facts;
  const instance = repairs?.instances.find((found) => found.name === name);
  if (repairs === undefined || instance === undefined) return explainWithoutMaster(name, facts);

  const instancePlan = planRepairPass(repairs, () => 'ID').instances.find((found) => found.instance === name);
  const repair = instancePlan && toInstanceRepairView(instancePlan, repairs);
  const outer = instancePlan && findOuterCause(instance, instancePlan, facts);
  const problems = outer === undefined ? findCauses(instance, instancePlan, facts) : [outer];

  const { template, primary, secondary = 'none', adminState, observed } = instance;
  const isForMaintenance =
    observed.state.kind === 'stopped' && hasInstanceStoppedTag(repairs.nodes.get(primary)?.tags, name);
  const state = isForMaintenance
    ? `${name} is stopped for the maintenance of ${primary}`
    : describeInstance(instance);
  const outlook = isForMaintenance
    ? formatRemedyLines(advise('It starts again when you run', shell`gnt-ha readmit ${primary}`))
    : describeOutlook(instance, instancePlan, facts);

  return {
    name,
    // Omit the opening sentence about the instance's state if its first problem already says that it is down
    // or paused.
    lead: isGuestAbsent(observed.state) && problems[0]?.instances?.[0] === name ? [] : [state],
    problems,
    notes: problems.length > 0 ? [] : outlook,
    evidence: formatSection('evidence', [
      `Ganeti: admin state ${adminState}, disk template ${template}, primary node ${primary}, secondary node ${secondary}`,
      `the nodes report: ${describeInstanceState(observed.state)}`,
      ...formatInstanceRepairGroup(repair === undefined ? [] : [repair]),
    ]),
    json: { kind: 'instance', state: toInstanceStateForDisplay(observed.state), repair },
  };
}

function describeInstance({ name, primary, observed: { state } }: RepairInstance): string {
  const shown = toInstanceStateForDisplay(state);
  if (shown === 'running' || shown === 'paused') return `${name} is ${shown} on ${primary}`;
  if (shown === 'stopped') return `${name} is stopped, because an administrator has shut it down in Ganeti`;
  if (shown === 'io-failing') return `${name} cannot use its disks properly`;
  if (shown === 'busy') return `${name} is ${isGuestAbsent(state) ? 'not running at the moment' : 'busy'}`;
  if (shown === 'down') return `${name} is down; it should be running on ${primary}`;
  if (shown === 'unknown') return `It is unknown whether ${name} is running on ${primary}`;
  return `${name}: ${describeInstanceState(state)}`;
}

/**
 * Returns the node problem or cluster problem that blocks an instance's repair, such as a failed fencing.
 *
 * `gnt-ha why` shows it instead of the instance's own problems, because the administrator must fix it first.
 * Scenario: `why-follows-an-instance-from-a-failed-fencing-to-a-failed-repair`.
 */
function findOuterCause(
  { primary, secondary }: RepairInstance,
  instancePlan: InstanceRepairPlan,
  { health }: WhyCommandFacts,
): Problem | undefined {
  const holdup = findRepairObstacle(instancePlan);
  if (holdup === 'node-unknown') return findFirstProblem([primary, secondary], health);

  const isDue = holdup === undefined && isRepairProgressing(instancePlan);
  const isSwitchedOff = instancePlan.leftTo === 'administrator' && instancePlan.diagnosis.kind === 'broken';
  return holdup === 'stopped' || isDue || isSwitchedOff ? findProblemBlockingRecovery(health) : undefined;
}

function findFirstProblem(
  nodes: readonly (string | undefined)[],
  health: WhyCommandFacts['health'],
): Problem | undefined {
  const problems = nodes.flatMap((node) =>
    health.problems.filter((problem) => node !== undefined && problem.node === node),
  );
  // Skip the problems that name instances: they are either shown already, or concern other instances.
  return problems.find(({ instances }) => instances === undefined) ?? findProblemBlockingRecovery(health);
}

/**
 * Returns the problems of an instance, preferably from its repair plan.
 *
 * The cluster's health is the less precise source. It merges several instances into one problem, and reports
 * some problems only after a delay.
 */
function findCauses(
  instance: RepairInstance,
  instancePlan: InstanceRepairPlan | undefined,
  { health, repairs }: WhyCommandFacts,
): readonly Problem[] {
  if (health.problems.some(({ code }) => code === Reason.notSetUp)) return health.problems;

  // The nodes' present answer about the disk requests replaces the older one in the cluster's health.
  const { diskProblem } = instance.observed;
  const others = health.problems
    .filter(({ instances }) => instances?.includes(instance.name))
    .filter(({ code }) => code !== Reason.diskRequestsFail && code !== diskProblem?.code);
  const listed = diskProblem === undefined ? others : [diskProblem, ...others];

  if (
    instancePlan === undefined ||
    repairs === undefined ||
    (listed.length === 0 && isRepairProgressing(instancePlan))
  ) {
    return listed;
  }

  const isDown = instance.adminState === 'up' && isGuestAbsent(instance.observed.state);
  const own = listInstanceProblems(
    instancePlan,
    repairs,
    isDown ? (listed[0]?.sinceMs ?? repairs.nowMs) : undefined,
  );
  return [...own, ...listed.filter(({ code }) => !own.some((problem) => problem.code === code))];
}

/**
 * Describes an instance that has no problem: a repair in progress, its last restart, and what would happen if
 * its node failed.
 */
function describeOutlook(
  { name, primary, observed: { state } }: RepairInstance,
  instancePlan: InstanceRepairPlan | undefined,
  { health, failures }: WhyCommandFacts,
): readonly string[] {
  if (state.kind === 'stopped' || state.kind === 'user-down') {
    return formatRemedyLines(
      advise('ganeti-ha does not start it. To start it, run', shell`gnt-instance startup ${name}`),
    );
  }

  if (instancePlan !== undefined && instancePlan.state !== 'healthy') {
    return isRepairProgressing(instancePlan)
      ? [
          `Work is in progress: ${instancePlan.because}.`,
          ...formatRemedyLines(advise('To follow it, run', 'gnt-ha status --watch')),
        ]
      : [`It is not being repaired: ${describeInstanceProblemCause(instancePlan)}.`];
  }

  const hit = failures
    .flatMap(({ instances }) => instances ?? [])
    .findLast(({ instance }) => instance === name);
  const restartMs = hit?.hasKeptRunning === true ? undefined : hit?.runningMs;
  const outlook = describeNextFailure(name, primary, health);
  if (!restartMs) return outlook;

  return [`It was restarted at ${formatTime(restartMs)}, after ${hit?.from} went down.`, ...outlook];
}

/** Describes whether an instance would survive the failure of its node, and how to protect it if not. */
function describeNextFailure(
  name: string,
  primary: string,
  health: WhyCommandFacts['health'],
): readonly string[] {
  const protection = health.instances?.find(({ instance }) => instance === name)?.protection ?? 'not-checked';
  const forecast =
    protection === 'not-checked'
      ? formatRemedyForTerminal(
          advise(
            'To see whether it would survive a failure of its node, run',
            shell`gnt-ha check --fail ${primary}`,
          ),
        )
      : `If its node fails: ${describeFailoverProtection(protection)}`;
  const lines = protection === 'not-needed' ? [] : [forecast];
  if (protection === 'after-recover') return [...lines, ...formatRemedyLines(adviseRecoverCommand(primary))];
  if (!hasUnacceptedFailoverRisk(protection)) return lines;

  const ofRisk = new Map(Object.entries(REMEDY_BY_FAILOVER_RISK)).get(protection);
  // NODE in the advice normally stands for the primary node. With `no-secondary` it stands for the secondary,
  // so leave it unfilled.
  const node = protection === 'no-secondary' ? undefined : primary;
  const remedy = fillRemedyPlaceholders(ofRisk ?? advise('See', 'gnt-ha check --fail NODE'), {
    INSTANCE: name,
    NODE: node,
  });
  return [...lines, ...formatRemedyLines(remedy)];
}

/**
 * Explains why the state of an instance is unknown while the master does not answer.
 * Scenario: `why-answers-for-an-instance-while-the-master-is-dead`.
 */
function explainWithoutMaster(
  name: string,
  { primaries, plan, health, snapshot }: WhyCommandFacts,
): Explanation {
  const { masterNode } = snapshot.ssconf;
  const primary = primaries.get(name);

  const own = health.problems.find(({ instances }) => instances?.includes(name));
  const isMasterUp = findNode(plan, masterNode).state === 'member';
  const cause = own ?? findFirstProblem(isMasterUp ? [primary, masterNode] : [masterNode, primary], health);

  const place = primary && `Its node is ${primary}, which ${describeNodeState(findNode(plan, primary))}`;
  const next = snapshot.onMaster
    ? formatRemedyForTerminal(advise('Run', 'gnt-cluster master-ping'))
    : formatRemedyForTerminal(advise('Run', shell`gnt-ha why ${name}`, masterNode));

  return {
    name,
    lead: [
      `The state of ${name} is unknown without an answer from the master ${masterNode}`,
      // A problem of the instance itself already names its node.
      ...(place === undefined || own !== undefined ? [] : [place]),
    ],
    problems: cause === undefined ? [] : [cause],
    notes: cause === undefined ? [next] : [],
    evidence: [],
    json: { kind: 'instance', state: 'unknown' },
  };
}
