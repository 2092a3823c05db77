// Recognizes a recovery or planned work that is on time, so that the status shows it as one problem without a
// remedy. A step that is overdue or has failed is not recognized, and its own problems then give the remedies.

import { BOOT_GRACE_MS } from '../../cluster/rules/booting.ts';
import { describeProofOfPowerOff } from '../../cluster/rules/dead.ts';
import { isRebootingOrPoweringOff } from '../../cluster/rules/members.ts';
import { type ClusterNode, findNode, ganetiNameOf } from '../../cluster/rules/node.ts';
import { hasNodeStateReason } from '../../cluster/rules/node-state.ts';
import {
  findLastSuccessMs,
  findPowerOnSinceFencing,
  isAutomaticPowerOn,
} from '../../cluster/rules/power-history.ts';
import { listNodesUnderMaintenance } from '../../cluster/rules/quorum.ts';
import type { MasterSuccessors } from '../../cluster/rules/successors.ts';
import { formatTruncatedList } from '../../env/format.ts';
import { isGanetiHaJobSource } from '../../ganeti/jobs.ts';
import { isOfflineJobDueOrPending } from '../../nodes/rules/offline.ts';
import { decidePowerOn } from '../../nodes/rules/power-on.ts';
import { isReturnWanted } from '../../nodes/rules/returns.ts';
import { Reason, type ReasonCode } from '../../problems/codes.ts';
import type { Problem } from '../../problems/problem.ts';
import { createReasonCodeFilter } from '../../problems/reasons.ts';
import { FENCING_REHEARSAL_TAG, SHUTDOWN_TAG } from '../../state/maintenance-tags.ts';
import type { PlannedWork } from '../../state/planned-work.ts';
import { isRecoveryOverdue, type RepairState } from '../../state/repair-state.ts';
import type { SnapshotWithPlannedActions } from '../inspect.ts';
import type { InstanceHealth } from './instances.ts';

/** What this host knows about the beginning of a step, beyond the state of the cluster. */
export interface WorkTimes {
  /** How long ago Corosync's membership last changed. */
  readonly ringAgeMs: number;
  /** How long ago ganeti-ha last began, renewed or ended the delay of a fencing. */
  readonly delayAgeMs: number;
  /** How long ago Ganeti wrote the name of its master on this host. */
  readonly masterNameAgeMs: number;
  /** Whether Corosync has quorum. Pacemaker reports none until it has elected its coordinator. */
  readonly hasCorosyncQuorum: boolean;
  /** How long ago the master role finished its start on this host, or 0 while it starts. */
  readonly roleAgeMs: number | undefined;
  readonly planned: PlannedWork | undefined;
}

/** The `cause` of a problem which only says that a new master or node has not reported yet. */
export const NOT_KNOWN_YET = 'not-known-yet';

/** How long each kind of step may take before it is overdue. */
const LIMIT_MS = {
  /** Corosync's detection of a death, or the continuation of a command on a new master. */
  brief: 15_000,
  /** The work of a fence device. A dead BMC is reported only after its timeouts, which can add up to minutes. */
  device: 20_000,
  /** Pacemaker's election, its reaction to a manual failover, and the first look of a new master at the cluster. */
  settling: 60_000,
  /** A fencing with its delay, the move of the master role, or the job that sets a node offline or online. */
  step: 120_000,
  /** All failovers after a fencing, or one step of planned work. Either may have to wait for a boot. */
  long: BOOT_GRACE_MS,
  /** A step of planned work whose jobs are running, such as the migration of a large guest. */
  jobs: 3_600_000,
} as const;

/** The problems of a node that is out of service, or on its way out or back. */
const OF_NODE: readonly ReasonCode[] = [
  Reason.nodeNotFenced,
  Reason.nodeStateUnknown,
  Reason.nodeDown,
  Reason.nodeBackButOffline,
  Reason.fencingPending,
];

/** The problems of a node that does not answer, because it has just died or is still starting. */
const OF_SILENT_NODE: readonly ReasonCode[] = [
  Reason.nodedSilent,
  Reason.confdSilent,
  Reason.diagnosisFailed,
];

/** The redundancy and the placement that the cluster lacks while a node is out of service. */
const OF_REDUNDANCY: readonly ReasonCode[] = [
  Reason.quorumAtRisk,
  Reason.noSuccessor,
  Reason.mirrorBehind,
  Reason.placementRuleBroken,
];

/** The problems of a cluster whose master role is between two nodes. */
const OF_MOVING_ROLE: readonly ReasonCode[] = [
  Reason.noMaster,
  Reason.masterDisputed,
  Reason.luxidUnusable,
  Reason.maintdNotRunning,
  Reason.repairsUnknown,
  Reason.masterIpMissing,
  // The start of the role runs `gnt-cluster master-failover` itself.
  Reason.ganetiCommandRuns,
];

/** The problems of a planned move of the master role, which also drains the job queue. */
const OF_HANDOVER: readonly ReasonCode[] = [...OF_MOVING_ROLE, Reason.queueDrained];

/** The problems that only say that a guest is not seen running. */
const OF_ABSENT_GUEST: readonly ReasonCode[] = [
  Reason.instanceDown,
  Reason.instanceStateUnknown,
  Reason.repairNodeMayBeUp,
];

/** The reasons why a guest cannot fail over, which end with the return of its node. */
const OF_STRANDED_GUEST: readonly ReasonCode[] = [
  Reason.lastGoodCopy,
  Reason.otherCopyUnusable,
  Reason.noResources,
];

/** A step that is running and on time. */
interface Step {
  /** A sentence without its full stop, which says what has happened and which step is running. */
  readonly text: string;
  readonly node?: string | undefined;
  /** How long ago the work began. It does not explain a problem that is clearly older. */
  readonly ageMs: number;
  /** The codes that the step explains, in addition to `OF_NODE` and `OF_REDUNDANCY`. */
  readonly explains?: readonly ReasonCode[];
  /** Whether the node is being brought back, so that all its guests wait for that. */
  readonly isReturn?: boolean;
  /** Whether the step is planned work, which explains a maintenance of its node. */
  readonly isPlanned?: boolean;
}

/** The facts that show which step is running. A field is null if its value is unknown. */
export interface WorkFacts extends Pick<SnapshotWithPlannedActions, 'snapshot' | 'plan'> {
  /** Ganeti's name of this host. */
  readonly me: string;
  /** Pacemaker's names of the nodes with the master role. */
  readonly roleHolders: readonly string[] | null;
  readonly successors: MasterSuccessors | null;
  readonly repairs: Pick<RepairState, 'open' | 'reasons' | 'waits' | 'needs'> | undefined;
  readonly times: WorkTimes;
}

/** The part of the cluster's health that work in progress can explain. */
interface Findings {
  readonly problems: readonly Problem[];
  readonly instances: readonly InstanceHealth[] | null;
}

type Facts = WorkFacts & Findings;

/**
 * Adds `work` to the health if a recovery or planned work is on time, and marks the problems that it explains.
 * Scenario: `status-is-calm-during-a-master-failover`.
 */
export function addWorkInProgress<Health extends Findings>(health: Health, given: WorkFacts): Health {
  const facts = { ...given, problems: health.problems, instances: health.instances };
  const steps = listSteps(facts);
  if (steps.length === 0) return health;

  const awaited = listAwaitedInstances(steps, facts);
  const covered = health.problems.filter(
    (problem) =>
      problem.cause === NOT_KNOWN_YET || steps.some((step) => isExplainedBy(step, problem, awaited, facts)),
  );
  const others = health.problems.filter((problem) => !covered.includes(problem));
  const explainsNothing = covered.length + awaited.length === 0 && others.length > 0;
  if (explainsNothing || others.some(isObstacleToWork)) return health;

  const work: Problem = {
    code: Reason.workInProgress,
    cause: steps.every(({ isPlanned }) => isPlanned) ? 'planned' : 'recovery',
    text: describeWork(steps, awaited, covered),
    remedy: [],
    node: steps.length === 1 ? steps[0]?.node : undefined,
    instances: awaited.length === 0 ? undefined : awaited,
    covers: [...new Set(covered.map(({ code }) => code))],
    isPublic: true,
  };

  const problems = health.problems.map(
    (problem): Problem => (covered.includes(problem) ? { ...problem, isPartOfWork: true } : problem),
  );
  return { ...health, problems, work };
}

function listSteps(facts: Facts): readonly Step[] {
  const { planned } = facts.times;
  const steps = [...listRecoverySteps(facts), ...(planned ? listPlannedSteps(planned, facts) : [])];
  if (steps.length > 0) return steps;

  const step = findStepOfNewMaster(facts) ?? findStepOfManualFailover(facts) ?? findDetectionStep(facts);
  return step === undefined ? [] : [step];
}

function describeWork(
  steps: readonly Step[],
  awaited: readonly string[],
  covered: readonly Problem[],
): string {
  const suspended = covered.flatMap(({ code, instances = [] }) =>
    code === Reason.ioSuspended ? instances : [],
  );
  const sentences = [...new Set(steps.map(({ text }) => text))];

  if (awaited.length > 0) {
    sentences.push(
      `${formatTruncatedList(awaited)} ${awaited.length === 1 ? 'is' : 'are'} not seen running yet`,
    );
  }
  if (suspended.length > 0) {
    sentences.push(`DRBD holds the writes of ${formatTruncatedList(suspended)} meanwhile`);
  }
  return `${sentences.join('. ')}. Nothing needs to be done.`;
}

/** Whether the problem may keep the work from ending, so that nobody must be told to do nothing. */
function isObstacleToWork(problem: Problem): boolean {
  // The limits of several steps count from the last ring, so they never expire while new rings keep forming.
  if (problem.code === Reason.nextFailureNotHandled && problem.topic === 'ring') return true;

  const halts: readonly ReasonCode[] = [Reason.paused, Reason.noQuorum, Reason.masterDisputed];
  return halts.includes(problem.code) || createReasonCodeFilter('stalls', 'stops-repairs', 'action')(problem);
}

function isExplainedBy(step: Step, problem: Problem, awaited: readonly string[], facts: Facts): boolean {
  const { code, node, instances } = problem;
  const ageMs = measureAgeMs(problem, facts);
  if (problem.hasFailedStep || ageMs > step.ageMs + LIMIT_MS.step) return false;

  // A silent node also affects the running guests that have their mirror there, until it is fenced.
  const isAway = step.node !== undefined && findNode(facts.snapshot.cluster, step.node).state !== 'member';
  const isOfSilentPeer = code === Reason.ioSuspended || code === Reason.instanceStateUnknown;
  if (isOfSilentPeer && isAway && ageMs < LIMIT_MS.settling) return true;
  if (code === Reason.instanceStateUnknown && isNewSilence(problem, facts)) return true;

  if (OF_REDUNDANCY.includes(code)) return step.node !== undefined;
  if (instances !== undefined) {
    return listCodesOfGuests(step).includes(code) && instances.every((name) => awaited.includes(name));
  }

  // With a node, this code reports a fork of the configuration.
  if (step.explains?.includes(code)) return code !== Reason.masterDisputed || node === undefined;
  return node !== undefined && node === step.node && isExplainedOnNode(step, problem, facts);
}

function measureAgeMs({ sinceMs }: Problem, { snapshot }: Facts): number {
  return sinceMs === undefined ? 0 : Math.abs(snapshot.nowMs - sinceMs);
}

function isExplainedOnNode(step: Step, { code, cause, node = '' }: Problem, facts: Facts): boolean {
  if (code === Reason.nodeInMaintenance) return step.isPlanned === true && cause !== 'unmanaged';
  if (code === Reason.monitorNotRunning) return cause === 'monitor' || cause === 'standby';

  const isAwayOrNew =
    findNode(facts.snapshot.cluster, node).state !== 'member' || facts.times.ringAgeMs < LIMIT_MS.settling;
  return OF_NODE.includes(code) || (isAwayOrNew && OF_SILENT_NODE.includes(code));
}

function listCodesOfGuests({ isReturn }: Step): readonly ReasonCode[] {
  return isReturn ? [...OF_ABSENT_GUEST, ...OF_STRANDED_GUEST] : OF_ABSENT_GUEST;
}

/** Returns the instances that do not run, and that the steps will bring back without an administrator. */
function listAwaitedInstances(steps: readonly Step[], facts: Facts): readonly string[] {
  const isAwaited = (instance: InstanceHealth, step: Step): boolean => {
    if (instance.node !== step.node) return isRepairOnTime(instance, facts);
    if (step.isReturn) return hasOnlyProblems(instance, listCodesOfGuests(step), facts);

    // The repairs look at an instance only once its node is offline.
    const isTooEarly = facts.repairs?.needs?.offline.includes(instance.node) !== true;
    return isTooEarly ? isWaitOnTime(instance, facts) : isRepairOnTime(instance, facts);
  };

  return (facts.instances ?? [])
    .filter((instance) => instance.isAbsent && steps.some((step) => isAwaited(instance, step)))
    .map(({ instance }) => instance);
}

function hasOnlyProblems({ instance }: InstanceHealth, codes: readonly ReasonCode[], facts: Facts): boolean {
  return facts.problems
    .filter(({ instances }) => instances?.includes(instance))
    .every(({ code, hasFailedStep }) => !hasFailedStep && [...codes, ...OF_REDUNDANCY].includes(code));
}

function isWaitOnTime(instance: InstanceHealth, facts: Facts): boolean {
  const wait = facts.repairs?.waits.find((entry) => entry.instance === instance.instance);
  const isOverdue = wait !== undefined && isRecoveryOverdue(wait, facts.snapshot.nowMs);
  return !isOverdue && hasOnlyProblems(instance, OF_ABSENT_GUEST, facts);
}

/** Whether a repair is about to start the instance. One that is held up or has failed has a problem by now. */
function isRepairOnTime(instance: InstanceHealth, facts: Facts): boolean {
  const isRepaired = instance.repair === 'pending' || instance.repair === 'needs-repair';
  const isHeldUp = facts.problems.some(
    ({ code, instances }) => code === Reason.repairNodeMayBeUp && instances?.includes(instance.instance),
  );
  return instance.isAbsent && isRepaired && !isHeldUp && isWaitOnTime(instance, facts);
}

function listRecoverySteps(facts: Facts): readonly Step[] {
  const { snapshot, plan, times } = facts;
  if (snapshot.cluster.answer.kind !== 'ok') return [];
  if (isElecting(facts) && times.ringAgeMs < LIMIT_MS.settling) return listElectionSteps(facts);

  const rehearsed = times.planned?.command === 'rehearse' ? times.planned.node : undefined;
  return plan.states.flatMap((state) =>
    state.node === rehearsed ? [] : (findRecoveryStep(state, facts) ?? []),
  );
}

/** Whether a problem that a death would cause is only seconds old. A guest that Ganeti does not list is no such case. */
function isNewSilence(problem: Problem, facts: Facts): boolean {
  const isListed = (name: string): boolean =>
    facts.instances?.some(({ instance }) => instance === name) === true;
  const isNew = problem.sinceMs !== undefined && measureAgeMs(problem, facts) < LIMIT_MS.brief;
  return isNew && (problem.instances ?? []).every(isListed);
}

/** Returns a step for the seconds in which a node is silent, but Corosync may not have noticed its death yet. */
function findDetectionStep(facts: Facts): Step | undefined {
  const silences = facts.problems.filter(
    ({ code }) => code === Reason.instanceStateUnknown || code === Reason.diagnosisFailed,
  );
  const isUnnoticed = facts.plan.states.every(
    ({ node, state }) => state === 'member' || facts.plan.input.offlineInGaneti.includes(node),
  );
  const isNew = silences.length > 0 && silences.every((problem) => isNewSilence(problem, facts));
  if (!isNew || !isUnnoticed) return undefined;

  const text = 'An answer of a node has been missing for a few seconds, and ganeti-ha is asking again';
  return { ageMs: 0, explains: [Reason.diagnosisFailed], text };
}

function isElecting({ snapshot, times }: Facts): boolean {
  return snapshot.cluster.answer.value?.dc === undefined && times.hasCorosyncQuorum;
}

function listElectionSteps({ plan, times }: Facts): readonly Step[] {
  const step = { ageMs: times.ringAgeMs, explains: [Reason.noQuorum, ...OF_MOVING_ROLE] };
  const electing = 'Pacemaker is electing a coordinator, which decides what happens next';
  const lost = plan.states.filter((state) => hasNodeStateReason(state, 'gone-without-quorum'));

  return lost.length === 0
    ? [{ ...step, text: `The membership has changed, and ${electing}` }]
    : lost.map(({ node }) => ({ ...step, node, text: `${node} is lost, and ${electing}` }));
}

function findRecoveryStep(state: ClusterNode, facts: Facts): Step | undefined {
  if (state.state === 'member') return findStepOfRejoinedNode(state, facts) ?? findRebootStep(state, facts);
  if (state.state === 'left') return findPowerOnStep(state, facts) ?? findRebootStep(state, facts);
  if (state.state === 'fenced') return findStepOfFencedNode(state, facts) ?? findPowerOnStep(state, facts);
  return findFencingStep(state, facts) ?? findPowerOnStep(state, facts);
}

function findFencingStep(state: ClusterNode, { snapshot, plan, times }: Facts): Step | undefined {
  const { node, fencings, pacemaker } = state;
  const heldFor = fencings.find(({ status }) => status === 'pending')?.heldFor;
  const isRunning =
    hasNodeStateReason(state, 'fencing-under-way', 'fenced-but-unclean') &&
    (heldFor === undefined || heldFor === 'answers' || heldFor === 'restart');

  // A remote node leaves without a new ring. Pacemaker's own timeout ends the first attempt to fence it.
  const ageMs = pacemaker?.type === 'remote' ? 0 : times.ringAgeMs;
  if (!isRunning || ageMs >= LIMIT_MS.step || plan.input.offlineInGaneti.includes(node)) return undefined;

  // A watchdog ends the fencing even if the device hangs.
  const isDeviceLate = Math.min(ageMs, times.delayAgeMs) >= LIMIT_MS.device;
  if (heldFor === undefined && isDeviceLate && !state.hasWatchdog) return undefined;

  const step = heldFor === undefined ? 'Pacemaker is fencing it' : 'is fenced unless it returns soon';
  const explains = node === snapshot.ssconf.masterNode ? OF_MOVING_ROLE : [];
  return { node, ageMs, explains, text: `${node} is lost, and ${step}` };
}

function measureFencingAgeMs({ fencings }: ClusterNode, { snapshot }: Facts): number {
  return Math.abs(snapshot.nowMs - (findLastSuccessMs(fencings) ?? 0));
}

function findStepOfFencedNode(state: ClusterNode, facts: Facts): Step | undefined {
  const { snapshot, plan, repairs, instances } = facts;
  const { node } = state;
  const ageMs = measureFencingAgeMs(state, facts);
  const toStep = (step: string, explains: readonly ReasonCode[] = []): Step => ({
    node,
    ageMs,
    explains,
    text: `${node} ${describeProofOfPowerOff(state)}, and ${step}`,
  });

  const isEarly = ageMs < LIMIT_MS.step;
  const isBeingMarked = plan.offline.some((entry) => entry.node === node && isOfflineJobDueOrPending(entry));
  if (isEarly && isRoleMovingFrom(node, facts)) return toStep('the master role is moving', OF_MOVING_ROLE);
  if (isEarly && isBeingMarked) return toStep('it is being marked offline');
  if (!snapshot.onMaster || !plan.input.offlineInGaneti.includes(node)) return undefined;

  // Only a new master has a harmless reason to know no instances. Otherwise its daemon may be dead.
  const isUnseen = instances === null ? isRoleNew(facts) : repairs?.needs?.offline.includes(node) === false;
  const ofNewMaster = isRoleNew(facts) ? OF_MOVING_ROLE : [];
  if (isEarly && isUnseen) return toStep('the master is looking at its instances', ofNewMaster);

  const isFailingOver = ageMs < LIMIT_MS.long && instances?.some((line) => isRepairOnTime(line, facts));
  const isReturn = findPowerOnStep(state, facts) !== undefined;
  return isFailingOver ? { ...toStep('its instances are failing over'), isReturn } : undefined;
}

function isRoleNew({ times }: Facts): boolean {
  return times.roleAgeMs !== undefined && times.roleAgeMs < LIMIT_MS.settling;
}

/** Whether the master role can still move away from a fenced node, or is starting on its successor. */
function isRoleMovingFrom(node: string, { snapshot, successors, roleHolders, times }: Facts): boolean {
  const { masterNode } = snapshot.ssconf;
  if (times.roleAgeMs === 0) return true;
  if (masterNode === node) return successors !== null && successors.able.length > 0;

  // Ganeti names the successor some seconds before Pacemaker does. Only that node knows whether it is starting.
  const isSuccessorUp = findNode(snapshot.cluster, masterNode).state === 'member';
  return !snapshot.onMaster && isSuccessorUp && roleHolders?.length === 0 && successors?.stopped === null;
}

function findPowerOnStep(state: ClusterNode, facts: Facts): Step | undefined {
  const { node } = state;
  const decision = decidePowerOn(state, facts.snapshot, facts.plan);
  if (decision === undefined) return undefined;

  // `decidePowerOn` limits the boot itself.
  const ageMs = measureFencingAgeMs(state, facts);
  const isDue = (decision.kind === 'wait' || decision.kind === 'power-on') && ageMs < LIMIT_MS.step;
  if (!isDue && decision.kind !== 'booting') return undefined;

  const text = `${node} ${describeProofOfPowerOff(state)}, and ${decision.text}`;
  return { node, ageMs, text, isReturn: true };
}

/** Returns the step of a node that ganeti-ha readmits by itself, until its guests run again. */
function findStepOfRejoinedNode(state: ClusterNode, facts: Facts): Step | undefined {
  const { snapshot, plan, times, instances } = facts;
  const { node } = state;
  const decision = plan.nodes
    .filter((entry) => entry.about === 'readmit')
    .find((entry) => entry.node === node);
  const ageMs = Math.abs(snapshot.nowMs - (findLastSuccessMs(state.fencings) ?? snapshot.nowMs));
  const step = { node, ageMs, isReturn: true };
  if (decision?.kind === 'wait') return { ...step, text: decision.text, isReturn: false };
  if (times.ringAgeMs >= LIMIT_MS.step) return undefined;

  const isDue =
    decision !== undefined &&
    (decision.kind === 'readmit' || ['recovering', 'joining', 'job-pending'].includes(decision.rule));
  if (isDue && isReturnWanted(state, snapshot)) {
    return { ...step, text: `${node} is back, and is being readmitted` };
  }

  const isStarting =
    isAutomaticPowerOn(findPowerOnSinceFencing(state)) &&
    !plan.input.offlineInGaneti.includes(node) &&
    instances?.some((line) => line.node === node && line.isAbsent);
  return isStarting ? { ...step, text: `${node} is back, and its instances are starting` } : undefined;
}

/**
 * Returns the step of a node whose shutdown has begun a maintenance, which the daemon ends after the boot.
 * Scenario: `status-is-calm-during-a-plain-reboot`.
 */
function findRebootStep(state: ClusterNode, facts: Facts): Step | undefined {
  const { snapshot, times } = facts;
  const { node } = state;
  const entry = snapshot.ganeti?.nodes.find(({ name }) => name === node);
  if (!entry?.tags.includes(SHUTDOWN_TAG) || entry.offline) return undefined;

  // The node has last been drained or undrained, or has left or joined.
  const stepAgeMs = Math.min(times.ringAgeMs, Math.abs(snapshot.nowMs - (entry.changedMs ?? 0)));
  const isAway = state.state === 'left';
  const limitMs = isAway ? LIMIT_MS.long : LIMIT_MS[hasRunningJob(facts) ? 'jobs' : 'step'];
  if (stepAgeMs >= limitMs) return undefined;

  let step = 'is back after its shutdown, and is returning to service';
  if (isRebootingOrPoweringOff(state)) step = 'is shutting down, and its instances are leaving it';
  if (isAway) step = 'has shut down, and returns to service after its boot';

  // Its mirrors have been behind since the shutdown, which may have been a boot earlier.
  const explains = isRoleNew(facts) ? OF_HANDOVER : [];
  return { node, ageMs: stepAgeMs + BOOT_GRACE_MS, text: `${node} ${step}`, explains, isPlanned: true };
}

function hasRunningJob({ snapshot }: Facts): boolean {
  const jobs = snapshot.ganeti?.jobs ?? [];
  return jobs.some(({ source, status }) => isGanetiHaJobSource(source) && status === 'running');
}

function listPlannedSteps(planned: PlannedWork, facts: Facts): readonly Step[] {
  const { snapshot } = facts;
  const limitMs = LIMIT_MS[hasRunningJob(facts) ? 'jobs' : 'long'];
  if (Math.abs(snapshot.nowMs - planned.stepMs) >= limitMs) return [];

  const ageMs = Math.abs(snapshot.nowMs - planned.beganMs);
  if (planned.command === 'switchover') {
    return [
      { ageMs, explains: OF_HANDOVER, isPlanned: true, text: 'A switchover is moving the master role' },
    ];
  }

  const nodes = planned.node === undefined ? listNodesUnderMaintenance(snapshot) : [planned.node];
  return nodes.flatMap((node) => {
    const state = findNode(snapshot.cluster, node);
    const hasFailed = state.state === 'lost' && planned.command !== 'rehearse';
    if (hasFailed) return [];

    const isHandover = (node === snapshot.ssconf.masterNode || node === facts.me) && state.pacemaker?.standby;
    const step = isHandover ? 'the master role is moving' : describePlannedStep(planned, state, facts);
    const text = `${PLANNED_WORK_TEXTS[planned.command]} of ${node} is running, and ${step}`;

    // A maintenance stops Pacemaker on the node, which causes an election if that node was the coordinator.
    const explains = [...(isHandover ? OF_HANDOVER : []), ...(isElecting(facts) ? [Reason.noQuorum] : [])];
    return [{ node, ageMs, text, explains, isPlanned: true, isReturn: planned.command === 'readmit' }];
  });
}

const PLANNED_WORK_TEXTS = {
  maintenance: 'The maintenance',
  readmit: 'The readmission',
  rehearse: 'The rehearsal',
  switchover: 'The switchover',
} as const;

function describePlannedStep({ command }: PlannedWork, state: ClusterNode, facts: Facts): string {
  const { snapshot, plan } = facts;
  const entry = snapshot.ganeti?.nodes.find(({ name }) => name === state.node);
  const isOffline = plan.input.offlineInGaneti.includes(state.node);
  const isMoving = snapshot.ganeti?.jobs.some(
    ({ source, instances = [] }) => isGanetiHaJobSource(source) && instances.length > 0,
  );

  if (isOffline && state.state === 'member') return 'the node is being checked and set online';
  if (!isOffline && entry?.tags.includes(FENCING_REHEARSAL_TAG) && state.state !== 'member') {
    return 'the node is being fenced and marked offline';
  }
  if (state.state !== 'member' && command !== 'maintenance') return 'it waits for the node to boot';
  if (isMoving) return 'instances are moving';
  return command === 'readmit' ? 'the node is returning to service' : 'the node is being prepared';
}

/**
 * Returns a step for the time between `gnt-cluster master-failover` and the monitor that notices it.
 * Scenario: `status-is-calm-after-a-manual-master-failover`.
 */
function findStepOfManualFailover({ snapshot, roleHolders, successors, times }: Facts): Step | undefined {
  const { cluster, ssconf } = snapshot;
  const [holder, ...others] = (roleHolders ?? []).map((name) => ganetiNameOf(cluster, name));
  if (holder === undefined || holder === ssconf.masterNode || others.length > 0) return undefined;

  const areBothUp = [holder, ssconf.masterNode].every((node) => findNode(cluster, node).state === 'member');
  const canFollow = areBothUp && successors?.stopped === null;
  if (!canFollow || times.masterNameAgeMs >= LIMIT_MS.settling) return undefined;

  const text = `Ganeti has made ${ssconf.masterNode} its master, and Pacemaker is about to follow`;
  return { ageMs: times.masterNameAgeMs, text, explains: OF_MOVING_ROLE, isPlanned: true };
}

/** Returns the start of the master role on this host, whatever has moved it here. Pacemaker limits that start. */
function findStepOfNewMaster(facts: Facts): Step | undefined {
  const { snapshot, times, me } = facts;
  if (times.roleAgeMs === undefined || !isRoleNew(facts)) return undefined;

  // A maintenance drains the previous master only after it has continued here.
  const resting = listNodesUnderMaintenance(snapshot).find(
    (node) => snapshot.ganeti?.nodes.find(({ name }) => name === node)?.drained !== true,
  );
  const isStarting = times.roleAgeMs === 0;
  const isUnchecked = facts.instances === null || facts.problems.some(({ cause }) => cause === NOT_KNOWN_YET);
  const isContinued = resting !== undefined && times.roleAgeMs < LIMIT_MS.brief;
  if (!isStarting && !isUnchecked && !isContinued) return undefined;

  const text = isStarting
    ? `The master role is starting on ${me}`
    : `The master role has started on ${me}, which is checking the cluster`;
  const explains = isStarting ? OF_HANDOVER : [];
  return { node: resting, ageMs: times.roleAgeMs, text, explains, isPlanned: true };
}
