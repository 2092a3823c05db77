// Acts on an observation: ends interrupted migrations, reconnects mirrors, records shutdowns by users.

import { hasReason } from '../cluster/rules/node-state.ts';
import {
  type ConfiguredInstance,
  type InstanceJob,
  queryFailedInstanceJobs,
  queryJobsOnInstances,
} from '../ganeti/instances.ts';
import type { LuxiCall } from '../ganeti/luxi.ts';
import { activateDisks, cleanUpMigration, type Destination, recordUserShutdown } from '../ganeti/opcodes.ts';
import { hasRingChangedWithin } from '../pacemaker/membership.ts';
import { submitJobs } from '../permissions/jobs.ts';
import { causedBy, forAnyRecovery, isAllowed, type Situation } from '../permissions/rules/table.ts';
import type { InstanceEvent } from '../state/event-log.ts';
import { failDeadJobs } from './dead-jobs.ts';
import type { CleanupPlan } from './facts.ts';
import { endTransfersToDeadNodes, killLeftovers, wakeFrozenGuests } from './migrations.ts';
import { type InstancesSnapshot, type ObserveRequest, observeInstances } from './observe.ts';
import { findFailedMigration, groupByInstance } from './rules/jobs.ts';
import {
  decideMirrorJob,
  findRetryDelayMs,
  formatReconcileSource,
  type ReconcileKind,
} from './rules/reconnect.ts';

export interface ReconcileRequest extends Omit<ObserveRequest, 'reachability'> {
  /** The instances to look after. */
  readonly instances: readonly ConfiguredInstance[];
  readonly situation: Situation;
  /** Their names, unless a tag suspends their repairs. */
  readonly repairable: ReadonlySet<string>;
  /** Gets each event at once, so that none is lost if luxid fails later. */
  log(events: readonly InstanceEvent[]): void;
}

interface ReconcileJob {
  readonly kind: ReconcileKind;
  readonly instance: ConfiguredInstance;
  /** Only for `cleanup`: the node on which the guest runs, if that is not its primary node. */
  readonly adopt?: string | undefined;
}

/** More jobs at once would delay the repairs. The next pass submits the rest. */
const MAX_JOBS = 100;

/** A wait that is shorter keeps the passes frequent. */
const SOON_MS = 60_000;

/**
 * Does what is due, and waits for no job. Returns whether something is under way, so that the next pass should come
 * soon. Throws LuxiError.
 */
export async function reconcileInstances(
  call: LuxiCall,
  observation: InstancesSnapshot,
  request: ReconcileRequest,
): Promise<boolean> {
  const { env, situation } = request;
  const woken = await wakeFrozenGuests(observation, situation);
  request.log(woken);
  const hasDoubtfulJobs = await failDeadJobs(call, observation.jobs, env, forAnyRecovery(situation));
  const isOpen = hasDoubtfulJobs || woken.length > 0;
  const repairable = request.instances.filter(({ name }) => request.repairable.has(name));
  request.log(await endTransfersToDeadNodes(observation, repairable, forAnyRecovery(situation)));
  const jobs = [
    ...(await planMirrorJobs(call, observation, request)),
    ...planShutdownRecords(observation, request),
  ];
  const interrupted = repairable.filter(
    (instance) =>
      findRemedy(observation, instance.name) && isAllowed(situationFor(instance, request), 'end-guest'),
  );
  if (jobs.length + interrupted.length === 0) return isOpen;
  const delayOf = await loadRetryDelays(call, observation, jobs, env.clock.now());
  const dueJobs = (await isFencingAboutToEnd(request))
    ? []
    : jobs.filter(({ kind, instance }) => delayOf(kind, instance) === 0);
  await submitAndLog(call, dueJobs.slice(0, MAX_JOBS), request);
  const dueInstances = interrupted.filter((instance) => delayOf('cleanup', instance) === 0);
  if (dueInstances.length > 0) await settleMigrations(call, observation, dueInstances, request);
  return (
    isOpen || interrupted.length > 0 || jobs.some(({ kind, instance }) => delayOf(kind, instance) < SOON_MS)
  );
}

function situationFor(
  { primary, secondaries }: ConfiguredInstance,
  { situation }: ReconcileRequest,
): Situation {
  return causedBy(situation, primary, ...secondaries);
}

/** Most fence devices need less. With a slower one, other mirrors must not wait any longer. */
const QUICK_FENCING_MS = 10_000;

/**
 * luxid copies each new job to the master candidates, and waits 5 s for a dead one. After the fencing it is refused at
 * once. So a job for a mirror would only delay the failovers.
 * Scenario: `instances-of-a-fenced-node-are-repaired-only-as-their-tags-allow`.
 */
async function isFencingAboutToEnd({ env, membership }: ReconcileRequest): Promise<boolean> {
  const states = [...(await membership).states.values()];
  const isFencing = states.some((state) => hasReason(state, 'fencing-under-way'));
  return isFencing && hasRingChangedWithin(env, QUICK_FENCING_MS);
}

function findRemedy({ instances }: InstancesSnapshot, name: string): CleanupPlan | undefined {
  const state = instances.get(name)?.state;
  return state?.kind === 'interrupted' ? state.remedy : undefined;
}

async function planMirrorJobs(
  call: LuxiCall,
  observation: InstancesSnapshot,
  request: ReconcileRequest,
): Promise<readonly ReconcileJob[]> {
  const { instances, access, records } = observation;
  const isReachable = createReachableTest(observation);
  const jobsOf = groupByInstance(observation.jobs);
  const idle = request.instances.filter(
    (instance) => instance.template === 'drbd' && !jobsOf.has(instance.name) && isReachable(instance),
  );
  const refused = idle.flatMap(({ name }) => (instances.get(name)?.apart === 'stand-alone' ? [name] : []));
  const moves = groupByInstance(
    await queryJobsOnInstances(call, refused, ['INSTANCE_MIGRATE', 'INSTANCE_FAILOVER']),
  );
  return idle.flatMap((instance): readonly ReconcileJob[] => {
    const { name, primary } = instance;
    const observed = instances.get(name);
    const kind =
      observed &&
      decideMirrorJob({
        ...observed,
        primary,
        isActive: access?.config.instance(name)?.object.disks_active !== false,
        hasHandler: records?.siteHelper !== undefined,
        hasFailedMigration: findFailedMigration(moves.get(name) ?? []) !== undefined,
      });
    const mayAct =
      request.repairable.has(name) && isAllowed(situationFor(instance, request), 'connect-mirror');
    return kind === undefined || !mayAct ? [] : [{ kind, instance }];
  });
}

/**
 * Only the node knows that a user has shut a guest down, and ganeti-watcher asks only every five minutes. If the node
 * rebooted or died before that, the guest would be started. So it is recorded during each kind of pause, too.
 * Scenario: `a-guest-that-its-user-shut-down-stays-off-after-a-reboot-of-its-node`.
 */
function planShutdownRecords(
  observation: InstancesSnapshot,
  { instances, situation }: ReconcileRequest,
): readonly ReconcileJob[] {
  return (isAllowed(situation, 'housekeeping') ? instances : [])
    .filter(({ name }) => {
      const state = observation.instances.get(name)?.state;
      return state?.kind === 'user-down' && state.job === undefined;
    })
    .map((instance) => ({ kind: 'user-down', instance }));
}

function createReachableTest({
  answers,
  cluster,
}: InstancesSnapshot): (instance: ConfiguredInstance) => boolean {
  const online = new Set(cluster.nodes.flatMap(({ name, offline }) => (offline ? [] : [name])));
  return ({ primary, secondaries }) =>
    [primary, ...secondaries].every((node) => online.has(node) && answers.get(node)?.kind === 'answered');
}

/** Failed jobs did not help. Neither did a reconnection after which the mirror is still behind. */
async function loadRetryDelays(
  call: LuxiCall,
  observation: InstancesSnapshot,
  jobs: readonly ReconcileJob[],
  nowMs: number,
): Promise<(kind: ReconcileKind, instance: ConfiguredInstance) => number> {
  const reconnected = jobs.flatMap(({ kind, instance }) => (kind === 'reconnect' ? [instance.name] : []));
  const [failed, activations] = await Promise.all([
    queryFailedInstanceJobs(call),
    queryJobsOnInstances(call, reconnected, ['INSTANCE_ACTIVATE_DISKS']),
  ]);
  return (kind, { name }) => {
    const isEarlier = ({ source, instances }: InstanceJob): boolean =>
      source === formatReconcileSource(kind) && instances.includes(name);
    if (kind !== 'reconnect') return findRetryDelayMs(failed.filter(isEarlier), nowMs);
    const sinceMs = observation.instances.get(name)?.badCopies?.[0]?.sinceMs ?? 0;
    const earlier = activations.filter((job) => isEarlier(job) && (job.endedMs ?? nowMs) >= sinceMs);
    return findRetryDelayMs(earlier, nowMs);
  };
}

/** In this time a target starts its guest after the transfer, and luxid shows the end of a job. */
const SECOND_LOOK_AFTER_MS = 1_000;

/**
 * No lock of Ganeti protects these steps. So all nodes are asked again, also those that count as dead. A step is only
 * done if both observations call for the same remedy.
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
    const remedy = findRemedy(second, instance.name);
    if (remedy === undefined || JSON.stringify(remedy) !== JSON.stringify(findRemedy(first, instance.name))) {
      return;
    }
    const guests = second.instances.get(instance.name)?.guests ?? [];
    const situation = situationFor(instance, request);
    const { events, isDone } = await killLeftovers(access, situation, instance.name, guests, remedy);
    request.log(events);
    // During a migration both ends of a mirror are primary. The cleanup ends that.
    const isMirrorOpen =
      instance.template === 'drbd' && guests.length > remedy.kill.length && isReachable(instance);
    if (isDone && (remedy.adopt !== undefined || isMirrorOpen)) {
      await submitAndLog(call, [{ kind: 'cleanup', instance, adopt: remedy.adopt }], request);
    }
  };
  await Promise.all(instances.map(settle));
}

async function submitAndLog(
  call: LuxiCall,
  jobs: readonly ReconcileJob[],
  request: ReconcileRequest,
): Promise<void> {
  const { env, log } = request;
  const nowMs = env.clock.now();
  const built = jobs.map((job) => ({
    job,
    situation: situationFor(job.instance, request),
    ...buildJob(job, nowMs),
  }));
  const answers = await submitJobs(call, env, built);
  const events = built.flatMap(({ job: { kind, instance }, text }, index): readonly InstanceEvent[] => {
    const answer = answers[index];
    if (answer?.kind === 'submitted') {
      return [{ event: 'instance', instance: instance.name, did: kind, job: answer.job, text }];
    }
    env.log('warning', `GNH406 ${instance.name}: ${text}. Its job was not submitted: ${answer?.text}`);
    return [];
  });
  log(events);
}

function buildJob({ kind, instance, adopt }: ReconcileJob, nowMs: number) {
  const { name, template, primary, secondaries } = instance;
  const text = {
    reconnect: `its mirror to ${secondaries[0]} is reconnected`,
    'user-down': 'its user has shut it down, so it is marked as down',
    cleanup: adopt
      ? `it has arrived on ${adopt}, which becomes its primary node`
      : `it stays on ${primary}, and its migration is cleaned up`,
  }[kind];
  const why = { source: formatReconcileSource(kind), text, nowMs };
  if (kind === 'reconnect') return { text, ops: [activateDisks(name, why)] };
  if (kind === 'user-down') return { text, ops: [recordUserShutdown(name, why)] };
  const to: Destination =
    template === 'drbd' || !adopt ? { kind: 'secondary' } : { kind: 'node', name: adopt };
  return { text, ops: [cleanUpMigration(name, to, why)] };
}
