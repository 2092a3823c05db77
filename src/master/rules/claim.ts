// Decides how a failover deals with members that have lost the primary network. The new master can neither read
// their serials nor stop their daemons, so it publishes a claim in Pacemaker, and each of them must consent.

import { hasLostPrimaryNetwork, readHostFaultAttribute } from '../../cluster/rules/host-fault-attributes.ts';
import { type ClusterNode, findNode } from '../../cluster/rules/node.ts';
import { type ClusterSnapshot, findNodeState, hasQuorum } from '../../cluster/rules/snapshot.ts';
import { MASTER_CLAIM_ATTRIBUTE } from '../../pacemaker/attributes.ts';
import type { OwnNodeIdentity } from './role.ts';

/** The announcement of a node that it is about to take the master role. */
export interface MasterClaim {
  readonly successor: string;
  /** The serial of the successor's configuration. */
  readonly serial: number;
  readonly noVoting: boolean;
}

/** A claim, and the cut-off members that must consent to it before the failover. */
export interface ConsentRequest extends MasterClaim {
  readonly nodes: readonly string[];
}

/** How long a successor waits for consent. The time covers two slow monitors of `ganeti-node`. */
export const CONSENT_TIMEOUT_MS = 90_000;

/** The time within which all nodes that are hit by the same failure of the network have reported it. */
const SAME_FAILURE_MS = 35_000;

/**
 * Returns the members that lost the primary network while this node still had it. Two survivors that cannot
 * reach each other both report a fault, and only the order of the reports shows whose link is down.
 */
export function listCutOffMembers(cluster: ClusterSnapshot, me: string, nowMs: number): readonly string[] {
  const connectedUntilMs = (node: ClusterNode): number => readCutOffTimeMs(node) ?? nowMs;

  const ownMs = Math.min(nowMs, connectedUntilMs(findNode(cluster, me)));
  return cluster.states
    .filter((other) => other.state === 'member' && ownMs - connectedUntilMs(other) >= SAME_FAILURE_MS)
    .map(({ node }) => node);
}

/** Returns the members that have let this node skip the vote during their present outage, and so name it as master. */
export function listCutOffFollowers({ states }: ClusterSnapshot, me: string): readonly string[] {
  const isFollower = (other: ClusterNode): boolean => {
    const consent = readClaim(other);
    const cutOffMs = readCutOffTimeMs(other) ?? Infinity;
    return other.node !== me && consent?.successor === me && consent.noVoting && consent.atMs > cutOffMs;
  };
  return states.filter(isFollower).map(({ node }) => node);
}

function readCutOffTimeMs({ pacemaker }: ClusterNode): number | undefined {
  return hasLostPrimaryNetwork(pacemaker) ? readHostFaultAttribute(pacemaker)?.atMs : undefined;
}

/** Returns the attribute value of a claim. Its time keeps an earlier consent from counting for this claim. */
export function formatClaim({ successor, serial, noVoting }: MasterClaim, nowMs: number): string {
  return [Math.floor(nowMs), serial, noVoting ? 'no-voting' : 'voting', successor].join(':');
}

/** A claim in a node attribute. Another node consents by publishing the same `value`. */
interface PublishedClaim extends MasterClaim {
  readonly atMs: number;
  readonly value: string;
}

function readClaim({ pacemaker }: ClusterNode): PublishedClaim | undefined {
  const value = pacemaker?.attributes[MASTER_CLAIM_ATTRIBUTE] ?? '';
  const [, atMs, serial, vote, successor] = /^(\d+):(\d+):(no-voting|voting):(.+)$/.exec(value) ?? [];
  if (successor === undefined) return undefined;

  return { successor, serial: Number(serial), noVoting: vote === 'no-voting', atMs: Number(atMs), value };
}

/** Returns the claim for which a member is waiting now. */
export function findOpenClaim({ states }: ClusterSnapshot, nowMs: number): PublishedClaim | undefined {
  for (const member of states.filter(({ state }) => state === 'member')) {
    const claim = readClaim(member);
    if (claim?.successor === member.node && Math.abs(nowMs - claim.atMs) < CONSENT_TIMEOUT_MS) return claim;
  }
  return undefined;
}

/** What a cut-off member knows when it answers a claim. */
export interface ConsentFacts extends OwnNodeIdentity {
  readonly cluster: ClusterSnapshot;
  readonly mySerial: number | undefined;
  /** Whether the master role runs or is starting here. */
  readonly hasRole: boolean;
}

/** Returns why this node must not consent to a claim, or undefined if it may. */
export function findObjectionToClaim(
  { successor, serial, noVoting }: MasterClaim,
  { me, ssconf, cluster, mySerial, hasRole }: ConsentFacts,
): string | undefined {
  const { masterNode, masterCandidates } = ssconf;
  if (hasRole) return 'the master role is active here';
  if (!hasQuorum(cluster)) return 'this partition has no quorum';
  if (!masterCandidates.includes(successor)) return 'it is not known here as a master candidate';

  const followsLivingRival =
    ![me, successor].includes(masterNode) && findNodeState(cluster, masterNode) === 'member';
  if (noVoting && followsLivingRival) return `${masterNode} may still be master`;

  if (mySerial === undefined) {
    return masterCandidates.includes(me) ? 'the serial of the configuration here cannot be read' : undefined;
  }

  // Scenario: `a-cut-off-candidate-with-a-newer-configuration-refuses-its-consent`.
  return mySerial > serial
    ? `the configuration here is newer (serial ${mySerial}, there ${serial})`
    : undefined;
}
