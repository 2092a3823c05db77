// The loop of `gnt-ha readmit --bring-back` and `--remove-old-volumes`: observes, takes the next step, and
// prints it.

import type { ClusterSnapshot } from '../cluster/rules/snapshot.ts';
import { type Attempt, DONE, failure } from '../env/attempt.ts';
import { formatTruncatedList } from '../env/format.ts';
import { findLeftoverVolumes } from '../ganeti/leftover-volumes.ts';
import type { LuxiCall } from '../ganeti/luxi.ts';
import { removeVolume } from '../permissions/nodes.ts';
import { findPermissionRefusal } from '../permissions/rules/table.ts';
import type { PlacementFacts } from '../placement/facts.ts';
import { logEvents } from '../repair/log.ts';
import { listTagsObsoleteOnReturnToNode } from '../state/former-node-tags.ts';
import { isInMaintenance } from '../state/maintenance-tags.ts';
import { moveInstances } from './moves.ts';
import {
  findWhyNodeIsUnavailable,
  loadPlannedWorkInputs,
  observeMigrationTargets,
  type PlannedWorkInputs,
} from './observe.ts';
import {
  describeFailbackStep,
  type FailbackInstance,
  type InstanceFailbackPlan,
  type InstanceFailbackStep,
  planInstanceFailbacks,
} from './rules/failback.ts';
import {
  buildWaitAndRetryResult,
  type MaintenanceProgress,
  type NodeMaintenanceSession,
  observeMaintenancePermissions,
  RUN_NEXT_STEP_NOW,
  repeatUntilDone,
  runMaintenanceStepOnMaster,
} from './session.ts';

/**
 * The operations that this run of `gnt-ha readmit` has tried on each instance. The history keeps the command
 * from repeating an operation, and from continuing with an instance after a failure.
 */
interface StepHistory {
  /** When each step began (monotonic clock), keyed by the instance's name and the step. */
  readonly taken: Map<string, number>;
  /** The error message of each instance whose step has failed. */
  readonly failures: Map<string, string>;
}

/** The state of a readmitted node, and of the instances that may return to it. */
interface ReturnSnapshot {
  readonly node: string;
  readonly instances: readonly FailbackInstance[];
  readonly places: PlacementFacts;
  readonly isOffline: boolean;
  /** Why instances must not move back to the node now, or undefined if they may. */
  readonly refusal: string | undefined;
}

/** One operation, such as a migration, that helps to move this instance back to its former node. */
interface InstanceStep {
  readonly instance: string;
  readonly step: InstanceFailbackStep;
}

/**
 * How long DRBD may take to connect after the job that activates the disks. The job itself does not wait,
 * because waiting for the resync would lock both nodes for hours.
 */
const CONNECT_MS = 120_000;

/**
 * Moves instances back to a readmitted node, or removes their old volumes there, as the options say. All
 * persistent state is in Ganeti, so the same command continues after an interruption.
 */
export function failBackInstancesToNode(session: NodeMaintenanceSession): Promise<Attempt> {
  const history: StepHistory = { taken: new Map(), failures: new Map() };
  return repeatUntilDone(session, () =>
    runMaintenanceStepOnMaster(session, (call, ssconf) =>
      takeNextStep(call, { ...session, ssconf }, history),
    ),
  );
}

async function takeNextStep(
  call: LuxiCall,
  session: NodeMaintenanceSession,
  history: StepHistory,
): Promise<MaintenanceProgress> {
  const { io, node, options } = session;
  const snapshot = await observeReturn(call, session);
  if (snapshot.refusal !== undefined) return failure(`No further instance was moved: ${snapshot.refusal}`);

  const instances = snapshot.instances.filter(({ name }) => !history.failures.has(name));
  const plans = planInstanceFailbacks({
    ...snapshot,
    instances,
    bringsBack: options.bringBack === true,
    removesVolumes: options.removeOldVolumes === true,
  });
  if (options.dryRun) return showSteps(session, plans);

  // Wait instead of failing: the node was just set online, and luxid may not show that yet.
  if (snapshot.isOffline) return buildWaitAndRetryResult(`${node} is offline in Ganeti`);

  for (const { instance, steps } of plans) {
    const [step] = steps;
    if (step !== undefined) return await takeStepOnce(call, session, snapshot, { instance, step }, history);
  }

  const waiting = plans.find(({ wait }) => wait !== undefined);
  if (waiting) return buildWaitAndRetryResult(`${waiting.instance}: ${waiting.wait}`);

  const running = instances
    .filter(({ primary, state }) => primary === node && state.kind === 'running')
    .map(({ name }) => name);
  if (running.length > 0) io.print(`Running on ${node}: ${formatTruncatedList(running)}\n`);
  return reportEnd(session, plans, history.failures);
}

/**
 * Runs one step, such as a migration, of moving an instance back to its former node.
 *
 * No step runs twice. If the same step is planned again, its first run has had no effect, and the instance is
 * recorded as failed.
 */
async function takeStepOnce(
  call: LuxiCall,
  session: NodeMaintenanceSession,
  snapshot: ReturnSnapshot,
  { instance, step }: InstanceStep,
  { taken, failures }: StepHistory,
): Promise<MaintenanceProgress> {
  const { env, io, node } = session;
  const key = JSON.stringify([instance, step]);

  const takenMs = taken.get(key);
  if (takenMs !== undefined) {
    const isConnecting = step.kind === 'connect' && env.clock.monotonic() - takenMs < CONNECT_MS;
    if (isConnecting) return buildWaitAndRetryResult(`${instance}: its mirror is connecting`);

    failures.set(instance, `the step "${step.kind}" has had no effect`);
    return RUN_NEXT_STEP_NOW;
  }

  if (step.kind === 'remove-volumes') io.print(`${instance} ${describeFailbackStep(step, node)}\n`);
  taken.set(key, env.clock.monotonic());
  const attempt = await takeReturnStep(call, session, snapshot, instance, step);
  if (attempt.kind === 'failed') failures.set(instance, attempt.message);
  return RUN_NEXT_STEP_NOW;
}

function describeUndone(plans: readonly InstanceFailbackPlan[]): readonly string[] {
  return plans.flatMap(({ instance, left }) => left.map((text) => `${instance} ${text}`));
}

function reportEnd(
  { io, node, options }: NodeMaintenanceSession,
  plans: readonly InstanceFailbackPlan[],
  failures: StepHistory['failures'],
): Attempt {
  const errors = [...failures].map(([instance, message]) => `${instance}: ${message}`);
  const undone = [...describeUndone(plans), ...errors];
  if (undone.length > 0) {
    return failure(`${undone.join('\n')}\n${node} is online. Fix the above, then run the command again.`);
  }

  if (options.removeOldVolumes) io.print(`${node} has no old volumes of Ganeti's instances.\n`);
  if (options.bringBack) io.print(`No instance is left to move back to ${node}.\n`);
  return DONE;
}

/** Prints the steps of a dry run. Fails if anything would be left undone. */
function showSteps({ io, node }: NodeMaintenanceSession, plans: readonly InstanceFailbackPlan[]): Attempt {
  const lines: string[] = [];
  for (const { instance, steps, wait } of plans) {
    if (wait !== undefined) lines.push(`${instance} waits: ${wait}`);
    for (const step of steps) {
      const text = describeFailbackStep(step, node);
      if (text !== '') lines.push(`${instance} ${text}`);
    }
  }

  io.print(
    lines.length === 0
      ? 'No instance would be changed.\n'
      : `Dry run: nothing was changed. The steps would be:\n${lines.join('\n')}\n`,
  );

  const undone = describeUndone(plans);
  return undone.length === 0 ? DONE : failure(undone.join('\n'));
}

/** Observes the node, and the instances that have left it because of a failure. Throws LuxiError. */
async function observeReturn(call: LuxiCall, session: NodeMaintenanceSession): Promise<ReturnSnapshot> {
  const { env, node } = session;
  const inputs = await loadPlannedWorkInputs(call, session);
  const entry = inputs.instancesSnapshot.cluster.nodes.find(({ name }) => name === node);
  const instances = await observeReturningInstances(session, inputs);

  const departed = inputs.facts.instances.filter(
    ({ tags }) => listTagsObsoleteOnReturnToNode(tags, node).length > 0,
  );
  const hasUnrecordedFailovers = departed.some(({ writtenTags }) => writtenTags !== undefined);
  const isKeptEmpty = entry?.drained === true || isInMaintenance(entry?.tags);
  const places = await observeMigrationTargets(
    env,
    inputs,
    node,
    departed.map(({ name }) => name),
  );

  const refusal = await findReturnRefusal(session, inputs.cluster, { hasUnrecordedFailovers, isKeptEmpty });
  return { node, instances, places, isOffline: entry?.offline === true, refusal };
}

/** Returns all instances, each with its leftover volumes on the node. */
async function observeReturningInstances(
  { env, ssconf, node }: NodeMaintenanceSession,
  { facts: { nodes }, instances }: PlannedWorkInputs,
): Promise<readonly FailbackInstance[]> {
  const search = await findLeftoverVolumes(env, node, ssconf.primaryIps.get(node) ?? '');
  const volumesByInstance = new Map(search.value?.map(({ instance, volumes }) => [instance, volumes]));

  return instances.map((instance) => {
    const areVolumesKnown = search.kind === 'ok' || instance.storage === 'shared';
    return {
      ...instance,
      isInGroup: nodes.get(instance.primary)?.group === nodes.get(node)?.group,
      oldVolumes: areVolumesKnown ? (volumesByInstance.get(instance.name) ?? []) : undefined,
    };
  });
}

/** Returns why no instance may move to the node now, or undefined if nothing forbids that. */
async function findReturnRefusal(
  session: NodeMaintenanceSession,
  cluster: ClusterSnapshot,
  state: { readonly hasUnrecordedFailovers: boolean; readonly isKeptEmpty: boolean },
): Promise<string | undefined> {
  const { node } = session;
  const refusal = findPermissionRefusal(await observeMaintenancePermissions(session), 'move-instance');
  if (refusal !== undefined) return refusal.text;

  if (state.hasUnrecordedFailovers) {
    return `the failovers from ${node} have not finished. Run this command again in a minute`;
  }
  if (state.isKeptEmpty) return `${node} is drained, or in maintenance`;

  return await findWhyNodeIsUnavailable(session, cluster);
}

/**
 * Runs one operation of moving an instance back or removing its old volumes, and waits for its end. Throws
 * LuxiError.
 */
async function takeReturnStep(
  call: LuxiCall,
  session: NodeMaintenanceSession,
  { instances, places }: ReturnSnapshot,
  instance: string,
  step: InstanceFailbackStep,
): Promise<Attempt> {
  const { env, operator, ssconf, node } = session;
  if (step.kind === 'remove-volumes') {
    const noded = { env, address: ssconf.primaryIps.get(node) ?? '' };
    for (const volume of step.volumes) {
      const removed = await removeVolume(noded, await observeMaintenancePermissions(session), volume);
      if (removed.kind === 'failed') return removed;

      const text = `${operator} has removed its old volume ${volume} on ${node}`;
      logEvents(env, 'readmit', [{ event: 'instance', instance, did: 'volume-removed', text }]);
    }
    return DONE;
  }

  const isShared = instances.some(({ name, storage }) => name === instance && storage === 'shared');
  const move = {
    instance,
    kind: step.kind === 'untag' ? 'forget' : step.kind,
    text: describeFailbackStep(step, node),
    target: isShared || step.kind === 'mirror' ? node : undefined,
    ignoresPolicy: places.layout?.instances.get(instance)?.policyViolation !== undefined,
    connects: step.kind === 'connect',
    set: [],
    remove: step.kind === 'untag' ? step.tags : [],
  } as const;

  const attempts = await moveInstances(call, session, [move]);
  return attempts.get(instance) ?? failure('its job is unknown');
}
