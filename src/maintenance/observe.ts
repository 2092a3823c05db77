// Observes a node and its instances for planned work, on the basis of the repair planner's facts.

import { queryGanetiSnapshot } from '../cluster/luxid.ts';
import { observeClusterForCli } from '../cluster/observe.ts';
import { explainMissingMembership, isFullyJoinedMember } from '../cluster/rules/members.ts';
import { type ClusterNode, findNode } from '../cluster/rules/node.ts';
import { keepsQuorumWithout } from '../cluster/rules/quorum.ts';
import type { ClusterSnapshot } from '../cluster/rules/snapshot.ts';
import type { Env } from '../env/env.ts';
import type { GanetiClusterInventory } from '../ganeti/instances.ts';
import { type LuxiCall, LuxiError } from '../ganeti/luxi.ts';
import { resolveName } from '../ganeti/names.ts';
import { askClockOffset } from '../ganeti/noded.ts';
import { queryConfigValues } from '../ganeti/queries.ts';
import type { Ssconf } from '../ganeti/ssconf.ts';
import { observeHandover } from '../handover/observe.ts';
import { decideHandover, type HandoverObstacle, listCandidates } from '../handover/rules/decide.ts';
import type { InstanceState, NodeGuestsReport } from '../instances/facts.ts';
import { type InstancesSnapshot, observeInstances, toPacemakerMembership } from '../instances/observe.ts';
import { isRemoteConnectionDisabled } from '../pacemaker/attributes.ts';
import { REMOTE_PORT } from '../pacemaker/cib.ts';
import { type QuorumVotesResult, queryVotes } from '../pacemaker/quorum.ts';
import { buildPermissionContext } from '../permissions/rules/context.ts';
import { predictPermissionRefusal } from '../permissions/rules/table.ts';
import type { PlacementFacts } from '../placement/facts.ts';
import type { RepairInstance } from '../repair/facts.ts';
import { checkRepairPreconditions, loadRepairInputs, type RepairInputs } from '../repair/load.ts';
import { loadPlacementFacts } from '../repair/load-placement.ts';
import { getStorageKind } from '../repair/rules/diagnose.ts';
import { toPlacementFacts } from '../repair/rules/placement-requests.ts';
import { listReservations } from '../repair/rules/plan.ts';
import { listHarepSuspensionCommands } from '../repair/rules/repairs-off.ts';
import { isInMaintenance } from '../state/maintenance-tags.ts';
import { readPacemakerUnit } from './pacemaker-unit.ts';
import type { InstanceMaintenanceFacts, MaintenanceFacts, NodeUnderMaintenance } from './rules/facts.ts';
import { describeResyncs } from './rules/resync.ts';
import { explainWaitForJobQueue, isInstanceOnOrMovedFromNode, listAwaitedJobs } from './rules/steps.ts';
import { type NodeMaintenanceSession, observeMaintenancePermissions, withLocalLuxid } from './session.ts';

const PACEMAKER_TIMEOUT_MS = 10_000;

/** The repair planner's input, with the state of the cluster membership from about the same time. */
export interface PlannedWorkInputs extends RepairInputs {
  readonly cluster: ClusterSnapshot;
  readonly instances: readonly InstanceMaintenanceFacts[];
}

/** Loads the state of all nodes and instances. Throws LuxiError. */
export async function loadPlannedWorkInputs(
  call: LuxiCall,
  { env, ssconf }: NodeMaintenanceSession,
): Promise<PlannedWorkInputs> {
  const request = { env, trigger: 'maintenance', needsAnswers: true };
  const inputs = await loadRepairInputs(
    call,
    request,
    ssconf,
    checkRepairPreconditions(ssconf, request),
    false,
  );

  const cluster = inputs.membership.cluster ?? (await observeClusterForCli(env, ssconf.nodeList));
  return { ...inputs, cluster, instances: inputs.facts.instances.map(toInstanceMaintenanceFacts) };
}

function toInstanceMaintenanceFacts(instance: RepairInstance): InstanceMaintenanceFacts {
  const { observed, adminState, tags, writtenTags = tags } = instance;

  // An unknown kind of storage counts as local, so that the instance is not moved.
  const storage = getStorageKind(instance) ?? 'local';
  return { ...instance, ...observed, tags: writtenTags, shouldRun: adminState === 'up', storage };
}

/**
 * Reads the state of one node and its instances, as input for `decideEnterMaintenance` and
 * `decideLeaveMaintenance`. Throws LuxiError.
 */
export async function collectMaintenanceFacts(
  call: LuxiCall,
  session: NodeMaintenanceSession,
): Promise<MaintenanceFacts> {
  const { env, ssconf, node: name, options, isRehearsal = false, isShutdown = false } = session;

  // Read the jobs before the configuration. In the opposite order, a job that ends between the two reads
  // would be missed in both.
  const { jobs, queueDrained } = await queryGanetiSnapshot(call, await queryConfigValues(call), ssconf);
  const inputs = await loadPlannedWorkInputs(call, session);
  const { cluster, instances, instancesSnapshot: snapshot } = inputs;
  const node = await observeMaintainedNode(session, inputs);

  const hosted = instances.filter((instance) => isInstanceOnOrMovedFromNode(instance, node));
  const hostedNames = hosted.map((instance) => instance.name);
  const busy = explainWaitForJobQueue(
    [name, ...hostedNames],
    listAwaitedJobs(jobs, isShutdown),
    queueDrained,
  );
  const resyncs = describeResyncs(hosted);

  const [places, permissionContext, votes] = await Promise.all([
    observeMigrationTargets(env, inputs, name, hostedNames),
    observeMaintenancePermissions(session),
    node.problem === undefined ? queryVotes(env) : undefined,
  ]);
  const tried = new Map(hostedNames.map((instance) => [instance, listFailedTargets(inputs, instance)]));

  return {
    mayStop: options.failover === true,
    isRehearsal,
    isShutdown,
    settled: new Map(),
    node,
    instances,
    places,
    tried,
    busy: busy && resyncs ? `${busy}; ${resyncs}` : busy,
    permissionContext,
    harepSuspensions: listHarepSuspensions(session, snapshot.cluster, hosted),
    roleObstacle: node.isMaster ? await findRoleObstacle(session, node) : undefined,
    isNeeded: votes !== undefined && wouldLoseQuorumWithout(votes, cluster, snapshot.cluster, name),
  };
}

async function observeMaintainedNode(
  session: NodeMaintenanceSession,
  { instancesSnapshot: snapshot, cluster }: PlannedWorkInputs,
): Promise<NodeUnderMaintenance> {
  const { ssconf, node: name } = session;
  const entry = snapshot.cluster.nodes.find((node) => node.name === name);
  const answer = snapshot.answers.get(name);
  const { pacemaker } = findNode(cluster, name);

  const connection = await readConnection(session, findNode(cluster, name), isInMaintenance(entry?.tags));
  const problem = await explainUnavailability(session, cluster, connection);

  return {
    name,
    group: entry?.group ?? '',
    tags: entry?.tags ?? [],
    isMaster: name === ssconf.masterNode,
    offline: entry?.offline === true,
    drained: entry?.drained === true,
    standby: pacemaker?.standby === true,
    problem: problem ?? describeMissingList(name, answer),
    guests: answer?.kind === 'answered' ? [...answer.guests.keys()] : [],
    connection,
  };
}

function listHarepSuspensions(
  { env, isShutdown }: NodeMaintenanceSession,
  { tags, groups, nodes }: GanetiClusterInventory,
  hosted: readonly InstanceMaintenanceFacts[],
): readonly string[] {
  const inherited = {
    clusterTags: tags,
    groups: new Map(groups.map((group) => [group.uuid, group])),
    nodes: new Map(nodes.map((node) => [node.name, node])),
  };

  // A maintenance has no end time, so it could outlast any suspension that has one. For a shutdown such a
  // suspension is sufficient, because the drain ends with the boot.
  // Scenario: `a-suspension-of-harep-that-expires-allows-a-reboot-but-no-maintenance`.
  const atMs = isShutdown ? env.clock.now() : Number.MAX_SAFE_INTEGER;
  return listHarepSuspensionCommands(inherited, hosted, atMs);
}

/** Returns why the master role cannot leave this node. Once it is leaving, only the lack of a successor counts. */
async function findRoleObstacle(
  { env, ssconf }: NodeMaintenanceSession,
  { standby }: NodeUnderMaintenance,
): Promise<HandoverObstacle | undefined> {
  const facts = await observeHandover(env, ssconf);
  const request = { reason: 'standby', awaits: 'all-jobs' } as const;

  const decision = standby ? listCandidates(facts, request) : decideHandover(facts, request);
  return 'text' in decision ? decision : undefined;
}

/**
 * Whether the cluster could lose quorum without this node. Other nodes in maintenance count as off, because
 * they may be switched off at any time. If Corosync does not answer, the result is true.
 */
function wouldLoseQuorumWithout(
  votes: QuorumVotesResult,
  cluster: ClusterSnapshot,
  { nodes }: GanetiClusterInventory,
  name: string,
): boolean {
  const off = nodes.filter(({ tags }) => isInMaintenance(tags)).map((node) => node.name);
  return votes.kind === 'unknown' || !keepsQuorumWithout(votes.value, cluster, [name, ...off]);
}

/** Observes all instances, and asks the nodes which guests they run. Throws LuxiError. */
export function observeGuests(
  call: LuxiCall,
  env: Env,
  { clusterTags }: Ssconf,
  cluster: ClusterSnapshot,
): Promise<InstancesSnapshot> {
  const membership = toPacemakerMembership(cluster, clusterTags);
  return observeInstances(call, { env, membership, needsAnswers: true });
}

/**
 * Describes the progress of all resyncs. Returns undefined if there are none, or if luxid does not answer.
 */
export async function queryResyncProgress(session: NodeMaintenanceSession): Promise<string | undefined> {
  const { env, ssconf } = session;
  const cluster = await observeClusterForCli(env, ssconf.nodeList);
  const snapshot = await withLocalLuxid(session, (call) => observeGuests(call, env, ssconf, cluster));
  if (snapshot.kind === 'failed') return undefined;

  return describeResyncs([...snapshot.value.instances].map(([name, observed]) => ({ ...observed, name })));
}

/**
 * Returns an error message if the node has failed to list its guests. Only that list can prove the node
 * empty.
 *
 * @param answer Undefined for a node that is not vm_capable, and so was not asked.
 */
function describeMissingList(node: string, answer: NodeGuestsReport | undefined): string | undefined {
  if (answer === undefined || answer.kind === 'answered') return undefined;

  const why = answer.kind === 'dead' ? 'it is down' : answer.message;
  return `${node} does not list its instances: ${why}`;
}

/** Returns the observed state of an instance, which is `unknown` if Ganeti does not list it. */
export function findInstanceState({ instances }: InstancesSnapshot, name: string): InstanceState {
  return instances.get(name)?.state ?? { kind: 'unknown', because: 'Ganeti does not list it' };
}

/** Returns whether the node takes part in Pacemaker. Only a maintenance takes a full member out. */
async function readConnection(
  { env, ssconf }: NodeMaintenanceSession,
  { node, state, pacemaker }: ClusterNode,
  mayBeOut: boolean,
): Promise<NodeUnderMaintenance['connection']> {
  if (pacemaker?.type !== 'remote') {
    if (!mayBeOut) return 'open';
    return state === 'lost' ? undefined : await readPacemakerUnit(env, ssconf, node);
  }

  const isDisabled = await isRemoteConnectionDisabled(env, pacemaker.name);
  if (!isDisabled) return 'open';
  return pacemaker.online ? 'closing' : 'closed';
}

/** Returns why the node is not working, or undefined if it is in service or could return to it. */
export async function findWhyNodeIsUnavailable(
  session: NodeMaintenanceSession,
  observed?: ClusterSnapshot,
): Promise<string | undefined> {
  const cluster = observed ?? (await observeClusterForCli(session.env, session.ssconf.nodeList));
  const state = findNode(cluster, session.node);
  const connection = await readConnection(session, state, !isFullyJoinedMember(state));
  return await explainUnavailability(session, cluster, connection);
}

/**
 * Returns why the node is not working, or undefined if it is a cluster member whose noded answers. A node that
 * was disconnected on purpose need not be a member, but its noded and any pacemaker_remote must answer.
 */
async function explainUnavailability(
  { env, ssconf, node: name }: NodeMaintenanceSession,
  cluster: ClusterSnapshot,
  connection: NodeUnderMaintenance['connection'],
): Promise<string | undefined> {
  const { primaryIps, clusterTags } = ssconf;
  const permissionContext = buildPermissionContext('person', {
    clusterTags,
    cluster,
    nowMs: 0,
    observedMs: 0,
  });
  const refusal = predictPermissionRefusal(permissionContext, 'standby');
  if (refusal !== undefined) return `${refusal.text}, so Pacemaker moves nothing. Run: gnt-ha resume`;

  const state = findNode(cluster, name);
  const address = primaryIps.get(name) ?? '';
  if (connection === 'closed' && state.pacemaker?.type === 'remote') {
    const probe = await env.net.probeTcp(address, REMOTE_PORT, PACEMAKER_TIMEOUT_MS);
    if (probe.kind !== 'ok') return `pacemaker_remote on ${name} does not answer`;
  }

  const mustBeMember = connection === undefined || connection === 'open';
  if (mustBeMember && !isFullyJoinedMember(state)) return explainMissingMembership(state);

  const clock = await askClockOffset({ env, address });
  return clock.kind === 'failed' ? `noded on ${name} does not answer: ${clock.message}` : undefined;
}

/**
 * Observes which nodes of this node's group can take instances.
 *
 * @param moving The instances that have to be placed.
 * @throws LuxiError
 */
export async function observeMigrationTargets(
  env: Env,
  inputs: RepairInputs,
  name: string,
  moving: readonly string[],
): Promise<PlacementFacts> {
  const { nodes } = inputs.facts;
  const living = inputs.living.filter((other) => {
    const { group, state, tags } = nodes.get(other) ?? {};
    return (
      group === nodes.get(name)?.group && state === 'online' && (other === name || !isInMaintenance(tags))
    );
  });

  const facts = await loadPlacementFacts(env, { ...inputs, living }, moving);
  if (facts.freeResources === undefined) {
    throw new LuxiError('timeout', 'luxid has not reported the free memory of the nodes', 'Query');
  }

  // Scenario: `a-move-back-leaves-the-memory-to-a-guest-that-is-retried`.
  const places = toPlacementFacts(facts);
  const targets = places.targets.filter(({ free }) => free !== undefined);
  return { ...places, targets, reserved: listReservations(facts) };
}

/**
 * Returns the nodes to which the instance's latest migration has failed, oldest failure first. Only the jobs of
 * the last six hours are known.
 */
function listFailedTargets({ facts, stepJobs }: RepairInputs, instance: string): readonly string[] {
  const migrations = (stepJobs.get(instance) ?? []).filter(({ step }) => step === 'migrate');
  const failed = new Set<string>();

  for (const job of migrations.toSorted((left, right) => left.id - right.id)) {
    const target = resolveName(job.target ?? '', [...facts.nodes.keys()]);
    if (target === undefined) continue;

    failed.delete(target);
    if (job.status === 'failed') failed.add(target);
  }
  return [...failed];
}
