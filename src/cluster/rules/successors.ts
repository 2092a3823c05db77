// Finds the nodes that could take the master role, and why the others cannot.

import { isSameNode } from '../../ganeti/names.ts';
import type { Ssconf } from '../../ganeti/ssconf.ts';
import type { AgentInstance, ResourceBan, ResourcePlacement } from '../../pacemaker/cib.ts';
import type { PacemakerNode } from '../../pacemaker/crm-mon.ts';
import { isObserveOnly } from '../../permissions/rules/observe-only.ts';
import { advise, type Remedy } from '../../problems/remedy.ts';
import { findUnwritable } from './marks.ts';
import { findNode } from './node.ts';
import type { ClusterSnapshot } from './snapshot.ts';

/** The nodes to which Pacemaker could move the master role if the master failed. Names are Ganeti's. */
export interface Successors {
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

/** crm_mon names the ban by its rule. These are the ids that setup, pcs and crmsh give to the documented one. */
const CANDIDATE_RULE = / (?:location-ganeti-master|master-on-candidates)-rule$/;

/** The remedy for failures that Pacemaker remembers, and for all that a person has set to hold it back. */
export const RUN_CLEANUP = advise('Run', 'gnt-ha resume');

/** Returns undefined if Pacemaker did not answer, or has no resource for the master role. */
export function successorsOf(
  ssconf: SsconfFacts,
  cluster: Pick<ClusterSnapshot, 'answer' | 'states'>,
  placement: ResourcePlacement | undefined,
): Successors | undefined {
  const { answer } = cluster;
  const role = placement?.instances.find(({ type }) => type.startsWith('ganeti-master'));
  if (answer.kind === 'unavailable' || placement === undefined || role === undefined) return undefined;
  const { maintenanceMode, nodes } = answer.state;
  // While ganeti-ha only observes, it keeps the role from all other nodes by this rule. `gnt-ha recover` ends that.
  const isOwnBan = ({ why }: ResourceBan): boolean =>
    isObserveOnly(ssconf.clusterTags ?? []) && CANDIDATE_RULE.test(why);
  const allowed = { ...placement, bans: placement.bans.filter((ban) => !isOwnBan(ban)) };
  // A remote node never takes the role, and no remedy changes that.
  const others = ssconf.nodeList.filter(
    (node) => node !== ssconf.masterNode && findNode(cluster, node).pacemaker?.type !== 'remote',
  );
  const unable = others.flatMap((node): readonly SuccessorObstacle[] => {
    const seen = findNode(cluster, node).pacemaker;
    const found = findNodeObstacle(seen, node, ssconf) ?? findPlacementObstacle(seen, role, allowed);
    return found === undefined ? [] : [{ node, ...found }];
  });
  const inMaintenance = maintenanceMode ? 'the cluster is in maintenance mode' : null;
  const unmanaged = role.unmanaged === true ? explainUnmanaged(role, nodes) : undefined;
  const stopped = role.disabled ? 'the role is disabled' : (inMaintenance ?? unmanaged ?? null);
  const free = others.filter((node) => !unable.some((obstacle) => obstacle.node === node));
  const able = stopped === null ? free : [];
  const isUp = findNode(cluster, ssconf.masterNode).state === 'member';
  const remedy = stopped === null ? remedyFor(unable, isUp ? undefined : ssconf.masterNode) : RUN_CLEANUP;
  return { able, unable, stopped, remedy: able.length > 0 ? null : remedy };
}

/** Pacemaker also shows a resource as unmanaged while its node is in maintenance mode. */
function explainUnmanaged({ id, nodes: activeOn }: AgentInstance, nodes: readonly PacemakerNode[]): string {
  const node = nodes.find(({ name, maintenance }) => maintenance && activeOn.includes(name));
  return node === undefined ? `${id} is unmanaged` : `${node.name} is in Pacemaker's maintenance mode`;
}

/**
 * Whether Ganeti and Pacemaker have the same master. Null if one of them is not known. `roleHolders`: the nodes that
 * have the role according to Pacemaker.
 */
export function areMastersSame(
  { masterNode }: Pick<Ssconf, 'masterNode'>,
  cluster: Pick<ClusterSnapshot, 'states'>,
  roleHolders: readonly string[] | undefined,
): boolean | null {
  const name = findNode(cluster, masterNode).pacemaker?.name;
  if (roleHolders === undefined || name === undefined) return null;
  const [holder, ...more] = roleHolders;
  return holder !== undefined && more.length === 0 && isSameNode(holder, name);
}

/** Why the other nodes cannot take the role. */
export function obstaclesText({ unable, stopped }: Successors): string {
  const listed = unable.map(({ node, why }) => `${node} ${why}`).join('; ');
  return stopped ?? (listed || 'there is no other node');
}

type FoundObstacle = Omit<SuccessorObstacle, 'node'> | undefined;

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
  const folder = findUnwritable(seen);
  return folder === undefined ? undefined : notInService(`cannot write below ${folder}`);
}

function findPlacementObstacle(
  seen: PacemakerNode | undefined,
  { id, containers }: AgentInstance,
  { bans, instances }: ResourcePlacement,
): FoundObstacle {
  const name = seen?.name ?? '';
  const ban = bans.find(({ node, resource }) => node === name && [id, ...containers].includes(resource));
  if (ban !== undefined) return { kind: ban.kind, why: ban.why };
  // Our documentation asks for this colocation: the master role runs only on nodes with the node role.
  const roles = instances.filter(({ type }) => type === 'ganeti-node');
  const isStarted = roles.length === 0 || roles.some(({ nodes }) => nodes.includes(name));
  return isStarted ? undefined : { kind: 'not-in-service', why: 'not running ganeti-node' };
}

/** Returns the remedy for the first obstacle that can be removed at once. */
function remedyFor(unable: readonly SuccessorObstacle[], deadMaster: string | undefined): Remedy {
  // A node that has banned itself ends that itself.
  const isHeldBack = unable.some(
    ({ kind, why }) => kind === 'failed' || (kind === 'banned' && !CANDIDATE_RULE.test(why)),
  );
  if (isHeldBack) return RUN_CLEANUP;
  const nonCandidate = unable.find(({ kind }) => kind === 'no-candidate');
  if (nonCandidate === undefined) return advise('See', 'gnt-ha why GNH347');
  // Only master candidates have Ganeti's configuration, and only a running master can add candidates.
  return deadMaster === undefined
    ? advise('Run', `gnt-node modify -C yes ${nonCandidate.node}`)
    : advise(`Only ${deadMaster} has Ganeti's configuration: bring it back`);
}
