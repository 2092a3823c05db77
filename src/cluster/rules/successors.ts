// Finds the nodes that could take the master role, and why the others cannot.

import { shell } from '../../env/quote.ts';
import { isSameNode } from '../../ganeti/names.ts';
import type { Ssconf } from '../../ganeti/ssconf.ts';
import type { ResourceAgentInstance, ResourceBan, ResourcePlacement } from '../../pacemaker/cib.ts';
import type { ClusterState, PacemakerNode } from '../../pacemaker/crm-mon.ts';
import { isObserveOnly } from '../../permissions/rules/observe-only.ts';
import { advise, type Remedy } from '../../problems/remedy.ts';
import { findUnwritableDirectory, hasLostPrimaryNetwork } from './host-fault-attributes.ts';
import { findNode } from './node.ts';
import type { ClusterSnapshot } from './snapshot.ts';

/** The nodes to which Pacemaker could move the master role if the master failed. Names are Ganeti's. */
export interface MasterSuccessors {
  readonly able: readonly string[];
  readonly unable: readonly SuccessorObstacle[];
  /** Why the role can run on no node at all; null if nothing prevents it. */
  readonly stopped: string | null;
  /** What to do if no node can take the role; otherwise null. */
  readonly remedy: Remedy | null;
}

/** Why a node cannot take the role. */
interface SuccessorObstacle {
  readonly node: string;
  readonly kind: 'not-in-service' | 'no-candidate' | 'banned' | 'failed';
  readonly why: string;
}

type SsconfFacts = Pick<Ssconf, 'nodeList' | 'masterNode' | 'masterCandidates' | 'offlineNodes'> &
  Partial<Pick<Ssconf, 'clusterTags'>>;

/** The IDs that setup, pcs and crmsh give to the rule that keeps the role on master candidates. */
const CANDIDATE_RULE_IDS = ['location-ganeti-master-rule', 'master-on-candidates-rule'];

function isCandidateBan({ constraint }: ResourceBan): boolean {
  return constraint !== undefined && CANDIDATE_RULE_IDS.includes(constraint);
}

/**
 * The advice to run `gnt-ha resume`, which clears Pacemaker's failure counts and the settings that keep a
 * resource from starting.
 */
export const RUN_GNT_HA_RESUME_REMEDY = advise('Run', 'gnt-ha resume');

/**
 * Returns which nodes could take the master role, and why the others could not. The result is undefined if
 * Pacemaker did not answer, or has no resource for the role.
 */
export function findMasterSuccessors(
  ssconf: SsconfFacts,
  cluster: Pick<ClusterSnapshot, 'answer' | 'states'>,
  placement: ResourcePlacement | undefined,
): MasterSuccessors | undefined {
  const { answer } = cluster;
  const role = placement?.instances.find(({ type }) => type.startsWith('ganeti-master'));
  if (answer.kind === 'unavailable' || placement === undefined || role === undefined) return undefined;

  // In observe mode, ganeti-ha itself bans the master role from all other nodes. That ban is no obstacle to a
  // successor, because `gnt-ha recover` lifts it.
  const isOwnBan = (ban: ResourceBan): boolean =>
    isObserveOnly(ssconf.clusterTags ?? []) && isCandidateBan(ban);
  const allowed = { ...placement, bans: placement.bans.filter((ban) => !isOwnBan(ban)) };

  // Leave out Pacemaker Remote nodes: they can never be master, so there is no obstacle worth reporting.
  const others = ssconf.nodeList.filter(
    (node) => node !== ssconf.masterNode && findNode(cluster, node).pacemaker?.type !== 'remote',
  );

  const able: string[] = [];
  const obstacles: Obstacle[] = [];
  for (const node of others) {
    const { pacemaker } = findNode(cluster, node);
    const obstacle =
      findNodeObstacle(pacemaker, node, ssconf) ?? findPlacementObstacle(pacemaker, role, allowed);
    if (obstacle === undefined) {
      able.push(node);
    } else {
      obstacles.push({ node, ...obstacle });
    }
  }

  const unable = obstacles.map(({ node, kind, why }) => ({ node, kind, why }));
  const stopped = explainStoppedRole(role, answer.value);
  if (stopped !== null) return { able: [], unable, stopped, remedy: RUN_GNT_HA_RESUME_REMEDY };
  if (able.length > 0) return { able, unable, stopped, remedy: null };

  const isMasterUp = findNode(cluster, ssconf.masterNode).state === 'member';
  return { able, unable, stopped, remedy: remedyFor(obstacles, isMasterUp ? undefined : ssconf.masterNode) };
}

/** Returns why Pacemaker would not start the master role on any node, or null if it would. */
function explainStoppedRole(
  role: ResourceAgentInstance,
  { maintenanceMode, nodes }: ClusterState,
): string | null {
  if (role.disabled) return 'the role is disabled';
  if (maintenanceMode) return 'the cluster is in maintenance mode';
  if (role.unmanaged !== true) return null;

  // Pacemaker also shows a resource as unmanaged while its node is in maintenance mode.
  const node = nodes.find(({ name, maintenance }) => maintenance && role.nodes.includes(name));
  return node === undefined ? `${role.id} is unmanaged` : `${node.name} is in Pacemaker's maintenance mode`;
}

/**
 * Returns whether Ganeti and Pacemaker agree on the master, or null if either side is unknown.
 *
 * @param roleHolders The nodes that have the role according to Pacemaker.
 */
export function doesPacemakerAgreeOnMaster(
  { masterNode }: Pick<Ssconf, 'masterNode'>,
  cluster: Pick<ClusterSnapshot, 'states'>,
  roleHolders: readonly string[] | undefined,
): boolean | null {
  const name = findNode(cluster, masterNode).pacemaker?.name;
  if (roleHolders === undefined || name === undefined) return null;

  const [holder, ...more] = roleHolders;
  return holder !== undefined && more.length === 0 && isSameNode(holder, name);
}

/** Describes why the other nodes cannot take the master role. */
export function describeSuccessorObstacles({ unable, stopped }: MasterSuccessors): string {
  const listed = unable.map(({ node, why }) => `${node} ${why}`).join('; ');
  return stopped ?? (listed || 'there is no other node');
}

interface Obstacle extends SuccessorObstacle {
  /** Pacemaker's ban, if that is what keeps the role off the node. */
  readonly ban?: ResourceBan;
}

type FoundObstacle = Omit<Obstacle, 'node'> | undefined;

function findNodeObstacle(
  seen: PacemakerNode | undefined,
  node: string,
  { offlineNodes, masterCandidates }: SsconfFacts,
): FoundObstacle {
  const notInService = (why: string): FoundObstacle => ({ kind: 'not-in-service', why });

  if (seen === undefined) return notInService('without exactly one Pacemaker node');
  if (!seen.online || seen.pending) return notInService('down');
  if (seen.shutdown) return notInService('shutting down');
  if (seen.standby) return notInService('in standby');
  if (seen.maintenance) return notInService('in maintenance');

  if (offlineNodes.includes(node)) return notInService('offline in Ganeti');
  if (!masterCandidates.includes(node)) return { kind: 'no-candidate', why: 'no master candidate' };

  if (hasLostPrimaryNetwork(seen)) return notInService('without its primary network');

  const folder = findUnwritableDirectory(seen);
  return folder === undefined ? undefined : notInService(`cannot write below ${folder}`);
}

function findPlacementObstacle(
  seen: PacemakerNode | undefined,
  { id, containers }: ResourceAgentInstance,
  { bans, instances }: ResourcePlacement,
): FoundObstacle {
  const name = seen?.name ?? '';
  const ban = bans.find(({ node, resource }) => node === name && [id, ...containers].includes(resource));
  if (ban !== undefined) {
    // The ID of our own rule would tell the reader nothing, and that rule must not be removed.
    return {
      kind: ban.kind,
      why: isCandidateBan(ban) ? 'kept from the role by its node agent' : ban.why,
      ban,
    };
  }

  // A successor must run `ganeti-node`, because the documented setup colocates the master role with it.
  const roles = instances.filter(({ type }) => type === 'ganeti-node');
  const isStarted = roles.length === 0 || roles.some(({ nodes }) => nodes.includes(name));
  return isStarted ? undefined : { kind: 'not-in-service', why: 'not running ganeti-node' };
}

/** Returns advice on how to make one of the nodes in `unable` eligible for the master role. */
function remedyFor(unable: readonly Obstacle[], deadMaster: string | undefined): Remedy {
  // Advise `gnt-ha resume` if Pacemaker bans the master role from a node. That does not help if the node is
  // banned for not being a master candidate: `ganeti-node` lifts such a ban once the node is eligible.
  const isHeldBack = unable.some(({ ban }) => ban !== undefined && !isCandidateBan(ban));
  if (isHeldBack) return RUN_GNT_HA_RESUME_REMEDY;

  const nonCandidate = unable.find(({ kind }) => kind === 'no-candidate');
  const mayHaveSurvivingCopy = deadMaster !== undefined && unable.some(({ kind }) => kind !== 'no-candidate');
  if (nonCandidate === undefined || mayHaveSurvivingCopy) return advise('See', 'gnt-ha why GNH347');

  // Adding a master candidate needs a running master. If the master is dead, it must be brought back, because
  // non-candidates have no copy of Ganeti's configuration.
  return deadMaster === undefined
    ? advise('Add a candidate, which also ends a drain', shell`gnt-node modify -C yes ${nonCandidate.node}`)
    : advise(`Only ${deadMaster} has Ganeti's configuration: bring it back`);
}
