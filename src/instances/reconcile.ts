// Acts on a snapshot of the instances: cleans up migrations, reconnects mirrors, records shutdowns by users.

import { isMemberAndNotShuttingDown } from '../cluster/rules/members.ts';
import { hasNodeStateReason } from '../cluster/rules/node-state.ts';
import {
  type ConfiguredInstance,
  type InstanceJob,
  queryFailedInstanceJobs,
  queryJobsByInstanceAndOpcode,
} from '../ganeti/instances.ts';
import { isolateInstance } from '../ganeti/isolate.ts';
import { startInstanceIfAdminUp } from '../ganeti/job-preconditions.ts';
import type { LuxiCall } from '../ganeti/luxi.ts';
import {
  activateDisks,
  cleanUpMigration,
  type MoveDestination,
  type Opcode,
  recordUserShutdown,
} from '../ganeti/opcodes.ts';
import { hasRingChangedWithin } from '../pacemaker/membership.ts';
import { type JobWithPermissionContext, submitJobs } from '../permissions/jobs.ts';
import {
  attributeActionToFailedNodes,
  attributeActionToFencedNodes,
  isAllowed,
  type PermissionContext,
} from '../permissions/rules/table.ts';
import type { InstanceEvent } from '../state/event-log.ts';
import { markDeadJobsAsFailed } from './dead-jobs.ts';
import type { MigrationCleanupPlan } from './facts.ts';
import {
  abortMigrationsToDeadNodes,
  killLeftoverProcesses,
  resumeGuestsPausedByMigration,
} from './migrations.ts';
import { type InstancesSnapshot, type ObserveInstancesRequest, observeInstances } from './observe.ts';
import { findFailedMigration, groupJobsByInstance } from './rules/jobs.ts';
import {
  chooseJobToReconnectMirror,
  computeJobRetryBackoffMs,
  formatReconcileReasonSource,
  type ReconcileJobKind,
} from './rules/reconnect.ts';

export interface ReconcileRequest extends Omit<ObserveInstancesRequest, 'reachability'> {
  /** The instances to reconcile. */
  readonly instances: readonly ConfiguredInstance[];
  readonly permissionContext: PermissionContext;
  /** The names of the instances that may be repaired, because no tag suspends their repairs. */
  readonly repairable: ReadonlySet<string>;
  /** The names of the instances to start because their node is back, although they have no repair policy. */
  readonly toStart?: readonly string[];
  /** Receives each event immediately, so that none is lost if luxid fails later. */
  log(events: readonly InstanceEvent[]): void;
}

interface ReconcileJob {
  readonly kind: ReconcileJobKind;
  readonly instance: ConfiguredInstance;
  /** The node that a `cleanup` job makes the primary node, because the guest already runs there. */
  readonly adopt?: string | undefined;
}

/** The maximum number of jobs that `reconcileInstances` submits at once. More would delay the repair jobs. */
const MAX_JOBS = 100;

/** If a job can be retried within this time, the daemon is asked to run its next repair pass early. */
const SOON_MS = 60_000;

/**
 * Cleans up interrupted migrations, reconnects mirrors and records shutdowns, without waiting for any job.
 *
 * @returns Whether work is under way, so that the next repair pass should come soon.
 * @throws LuxiError
 */
export async function reconcileInstances(
  call: LuxiCall,
  snapshot: InstancesSnapshot,
  request: ReconcileRequest,
): Promise<boolean> {
  const { env, permissionContext } = request;

  const woken = await resumeGuestsPausedByMigration(snapshot, permissionContext);
  request.log(woken);
  const hasDoubtfulJobs = await markDeadJobsAsFailed(
    call,
    snapshot.jobs,
    env,
    attributeActionToFencedNodes(permissionContext),
  );
  const needsFollowUp = hasDoubtfulJobs || woken.length > 0 || isIdleInstanceBeingMoved(snapshot);

  const repairable = request.instances.filter(({ name }) => request.repairable.has(name));
  const endedTransfers = await abortMigrationsToDeadNodes(
    snapshot,
    repairable,
    attributeActionToFencedNodes(permissionContext),
  );
  request.log(endedTransfers);

  const mirrorJobs = await planMirrorJobs(call, snapshot, request);
  const jobs = [...mirrorJobs, ...planShutdownRecords(snapshot, request), ...planStarts(request)];
  const interrupted = repairable.filter(
    (instance) =>
      findCleanupPlan(snapshot, instance.name) &&
      isAllowed(permissionContextFor(instance, request), 'end-guest'),
  );
  if (jobs.length + interrupted.length === 0) return needsFollowUp;

  const findDelayMs = await loadRetryDelays(call, snapshot, jobs, env.clock.now());
  const mustAwaitFencing = await isFencingAboutToEnd(request);
  const dueJobs = mustAwaitFencing
    ? []
    : jobs.filter(({ kind, instance }) => findDelayMs(kind, instance) === 0);
  await submitAndLog(call, dueJobs.slice(0, MAX_JOBS), request);

  const dueInstances = interrupted.filter((instance) => findDelayMs('cleanup', instance) === 0);
  if (dueInstances.length > 0) await settleMigrations(call, snapshot, dueInstances, request);

  if (needsFollowUp || interrupted.length > 0) return true;
  return jobs.some(({ kind, instance }) => findDelayMs(kind, instance) < SOON_MS);
}

/** Whether a job is moving a DRBD instance without a guest. The end of that job changes nothing that is watched. */
function isIdleInstanceBeingMoved({ jobs, instances }: InstancesSnapshot): boolean {
  const moves = jobs.filter(
    ({ opcodes, isWaiting }) => opcodes.includes('OP_INSTANCE_FAILOVER') && !isWaiting,
  );
  const moved = moves.flatMap((job) => job.instances).map((name) => instances.get(name));
  return moved.some((observed) => observed?.hasMovedSinceListing && observed.guests.length === 0);
}

function permissionContextFor(
  { primary, secondaries }: ConfiguredInstance,
  { permissionContext }: ReconcileRequest,
): PermissionContext {
  return attributeActionToFailedNodes(permissionContext, primary, ...secondaries);
}

/**
 * The longest time for which new jobs are postponed while a node is being fenced. Most fence devices finish
 * sooner.
 */
const QUICK_FENCING_MS = 10_000;

/**
 * Whether a node is being fenced, and the fencing should finish within seconds.
 *
 * New jobs should wait until then. luxid copies each job to the master candidates and waits 5 s for a dead
 * one, which would delay the failovers. After the fencing, calls to the dead node fail at once.
 * Scenario: `instances-of-a-fenced-node-are-repaired-only-as-their-tags-allow`.
 */
async function isFencingAboutToEnd({ env, membership }: ReconcileRequest): Promise<boolean> {
  const { states } = await membership;
  const isFencing = [...states.values()].some((state) => hasNodeStateReason(state, 'fencing-under-way'));
  return isFencing && hasRingChangedWithin(env, QUICK_FENCING_MS);
}

function findCleanupPlan({ instances }: InstancesSnapshot, name: string): MigrationCleanupPlan | undefined {
  const state = instances.get(name)?.state;
  return state?.kind === 'interrupted' ? state.remedy : undefined;
}

async function planMirrorJobs(
  call: LuxiCall,
  snapshot: InstancesSnapshot,
  request: ReconcileRequest,
): Promise<readonly ReconcileJob[]> {
  const { instances, access, list } = snapshot;
  const isReachable = createReachableTest(snapshot);
  const jobsOf = groupJobsByInstance(snapshot.jobs);
  const isStaying = await createStayingTest(request);
  const idle = request.instances.filter(
    (instance) =>
      instance.template === 'drbd' &&
      !jobsOf.has(instance.name) &&
      isReachable(instance) &&
      isStaying(instance),
  );

  // Query past migrations and failovers only for `StandAlone` mirrors, to learn whether a failed migration
  // has caused that state.
  const standAlone = idle
    .map(({ name }) => name)
    .filter((name) => instances.get(name)?.apart === 'stand-alone');
  const moves = await queryJobsByInstanceAndOpcode(call, standAlone, [
    'INSTANCE_MIGRATE',
    'INSTANCE_FAILOVER',
    'INSTANCE_SET_PARAMS',
  ]);
  const movesOf = groupJobsByInstance(moves);

  const jobs: ReconcileJob[] = [];
  for (const instance of idle) {
    const { name, primary } = instance;
    const observed = instances.get(name);
    const mayAct =
      request.repairable.has(name) && isAllowed(permissionContextFor(instance, request), 'connect-mirror');
    if (observed === undefined || !mayAct) continue;

    const kind = chooseJobToReconnectMirror({
      ...observed,
      primary,
      isActive: access?.config.instance(name)?.object.disks_active !== false,
      hasHandler: list?.siteHelper !== undefined,
      hasFailedMigration: findFailedMigration(movesOf.get(name) ?? []) !== undefined,
    });
    if (kind !== undefined) jobs.push({ kind, instance });
  }
  return jobs;
}

/**
 * Plans the jobs that mark an instance as down after a shutdown from inside the guest. This is done even
 * during a `gnt-ha pause`.
 *
 * Only the primary node knows of such a shutdown, and ganeti-watcher checks just every five minutes. If that
 * node rebooted or died first, the guest would be started again.
 * Scenario: `a-guest-that-its-user-shut-down-stays-off-after-a-reboot-of-its-node`.
 */
function planShutdownRecords(
  snapshot: InstancesSnapshot,
  { instances, permissionContext }: ReconcileRequest,
): readonly ReconcileJob[] {
  if (!isAllowed(permissionContext, 'housekeeping')) return [];

  const shutDownFromInside = instances.filter(({ name }) => {
    const state = snapshot.instances.get(name)?.state;
    return state?.kind === 'user-down' && state.job === undefined;
  });
  return shutDownFromInside.map((instance) => ({ kind: 'user-down', instance }));
}

function planStarts({
  instances,
  toStart = [],
  permissionContext,
}: ReconcileRequest): readonly ReconcileJob[] {
  if (!isAllowed(permissionContext, 'start-instance')) return [];
  return instances
    .filter(({ name }) => toStart.includes(name))
    .map((instance) => ({ kind: 'start', instance }));
}

/** Returns a function that tells whether all nodes of an instance are online and have answered. */
function createReachableTest(snapshot: InstancesSnapshot): (instance: ConfiguredInstance) => boolean {
  const { answers, cluster } = snapshot;
  const online = new Set(cluster.nodes.filter(({ offline }) => !offline).map(({ name }) => name));

  return ({ primary, secondaries }) =>
    [primary, ...secondaries].every((node) => online.has(node) && answers.get(node)?.kind === 'answered');
}

/**
 * Returns a function that tells whether no node of an instance may be shutting down.
 *
 * Such a node disconnects its mirrors on purpose, and its noded may still answer after it has left Pacemaker.
 * A job would fail halfway, and Ganeti would then record the disks of the running guest as inactive.
 * Scenario: `no-job-undoes-the-shutdown-of-a-secondary-node`.
 */
async function createStayingTest({
  membership,
}: ReconcileRequest): Promise<(instance: ConfiguredInstance) => boolean> {
  const { states } = await membership;
  const isLeaving = (name: string): boolean => {
    const node = states.get(name);
    return node?.state === 'member' ? !isMemberAndNotShuttingDown(node) : node?.state === 'left';
  };

  return ({ primary, secondaries }) => ![primary, ...secondaries].some(isLeaving);
}

/**
 * Queries the earlier jobs that did not fix their instance, and returns a function that tells how many
 * milliseconds a retry still has to wait.
 */
async function loadRetryDelays(
  call: LuxiCall,
  snapshot: InstancesSnapshot,
  jobs: readonly ReconcileJob[],
  nowMs: number,
): Promise<(kind: ReconcileJobKind, instance: ConfiguredInstance) => number> {
  const toReconnect = jobs.filter(({ kind }) => kind === 'reconnect').map(({ instance }) => instance.name);
  const [failed, activations] = await Promise.all([
    queryFailedInstanceJobs(call),
    queryJobsByInstanceAndOpcode(call, toReconnect, ['INSTANCE_ACTIVATE_DISKS']),
  ]);

  return (kind, { name }) => {
    const isEarlierAttempt = ({ source, instances }: InstanceJob): boolean =>
      source === formatReconcileReasonSource(kind) && instances.includes(name);
    if (kind !== 'reconnect') return computeJobRetryBackoffMs(failed.filter(isEarlierAttempt), nowMs);

    // Count every reconnect job since the DRBD copy became outdated. Even a "successful" one has not helped.
    const sinceMs = snapshot.instances.get(name)?.badCopies?.[0]?.sinceMs ?? 0;
    const earlier = activations.filter((job) => isEarlierAttempt(job) && (job.endedMs ?? nowMs) >= sinceMs);
    return computeJobRetryBackoffMs(earlier, nowMs);
  };
}

/**
 * The delay before an interrupted migration is checked a second time. It gives the migration's target time to
 * start the guest, and luxid time to show that a job has ended.
 */
const SECOND_LOOK_AFTER_MS = 1_000;

/**
 * Cleans up interrupted migrations. No Ganeti lock protects this work, so all nodes are first asked a second
 * time, even those considered dead. A cleanup runs only if both rounds of answers lead to the same plan.
 */
async function settleMigrations(
  call: LuxiCall,
  first: InstancesSnapshot,
  instances: readonly ConfiguredInstance[],
  request: ReconcileRequest,
): Promise<void> {
  const { env, membership } = request;
  await env.clock.sleep(SECOND_LOOK_AFTER_MS);

  const second = await observeInstances(call, { env, membership });
  const { access } = second;
  if (access === undefined) return;
  const isReachable = createReachableTest(second);

  const settle = async (instance: ConfiguredInstance): Promise<void> => {
    const plan = findCleanupPlan(second, instance.name);
    const isConfirmed = JSON.stringify(plan) === JSON.stringify(findCleanupPlan(first, instance.name));
    if (plan === undefined || !isConfirmed) return;

    const guests = second.instances.get(instance.name)?.guests ?? [];
    const permissionContext = permissionContextFor(instance, request);
    const { events, isDone } = await killLeftoverProcesses(
      access,
      permissionContext,
      instance.name,
      guests,
      plan,
    );
    request.log(events);
    if (!isDone) return;

    // Ganeti's cleanup job records the new primary node, and ends the mirror's dual-primary mode.
    const isGuestLeft = guests.length > plan.kill.length;
    const mustResetMirror = instance.template === 'drbd' && isGuestLeft && isReachable(instance);
    if (plan.adopt !== undefined || mustResetMirror) {
      await submitAndLog(call, [{ kind: 'cleanup', instance, adopt: plan.adopt }], request);
    }
  };

  await Promise.all(
    instances.map((instance) =>
      isolateInstance(
        () => settle(instance),
        (because) => env.log('warning', `GNH431 ${instance.name}: ${because}`),
      ),
    ),
  );
}

async function submitAndLog(
  call: LuxiCall,
  jobs: readonly ReconcileJob[],
  request: ReconcileRequest,
): Promise<void> {
  const { env, log } = request;
  const nowMs = env.clock.now();
  const warn = (job: ReconcileJob, because: string | undefined): void =>
    env.log(
      'warning',
      `GNH406 ${job.instance.name}: ${describeJob(job)}. Its job was not submitted: ${because}`,
    );

  const built: (JobWithPermissionContext & { readonly job: ReconcileJob })[] = [];
  for (const job of jobs) {
    const permissionContext = permissionContextFor(job.instance, request);
    isolateInstance(
      () => {
        built.push({ job, permissionContext, ops: [buildOpcode(job, nowMs)] });
      },
      (because) => warn(job, because),
    );
  }
  const submissions = await submitJobs(call, env, built);

  const events: InstanceEvent[] = [];
  for (const [index, { job }] of built.entries()) {
    const submission = submissions[index];
    if (submission?.kind === 'submitted') {
      const text = describeJob(job);
      events.push({
        event: 'instance',
        instance: job.instance.name,
        did: job.kind,
        job: submission.job,
        text,
      });
    } else {
      warn(job, submission?.text);
    }
  }
  log(events);
}

function describeJob({ kind, instance, adopt }: ReconcileJob): string {
  switch (kind) {
    case 'reconnect':
      return `its mirror to ${instance.secondaries[0]} is reconnected`;
    case 'start':
      return `it is started, because ${instance.primary} is back`;
    case 'user-down':
      return 'its user has shut it down, so it is marked as down';
    case 'cleanup':
      return adopt
        ? `it has arrived on ${adopt}, which becomes its primary node`
        : `it stays on ${instance.primary}, and its migration is cleaned up`;
  }
}

function buildOpcode(job: ReconcileJob, nowMs: number): Opcode {
  const { kind, instance, adopt } = job;
  const why = { source: formatReconcileReasonSource(kind), text: describeJob(job), nowMs };
  if (kind === 'reconnect') return activateDisks(instance.name, why);
  if (kind === 'start') return startInstanceIfAdminUp(instance.name, why);
  if (kind === 'user-down') return recordUserShutdown(instance.name, why);

  const destination: MoveDestination =
    instance.template === 'drbd' || !adopt ? { kind: 'secondary' } : { kind: 'node', name: adopt };
  return cleanUpMigration(instance.name, destination, why);
}
