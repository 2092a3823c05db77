// Checks which members this node reaches on Ganeti's primary network. Membership says nothing about that,
// because Corosync continues over its second link.

import type { Env } from '../env/env.ts';
import { NODED_PORT } from '../ganeti/noded.ts';
import { SSH_PORT, type Ssconf } from '../ganeti/ssconf.ts';
import { askPeersAboutMaster, isNetworkFailure } from './peers.ts';
import type { ClusterSnapshot } from './rules/snapshot.ts';
import { excludeNodes } from './rules/votes.ts';

/** The timeout for ConfD. It is short, because a node whose ConfD is silent is then tried over TCP. */
const CONFD_TIMEOUT_MS = 200;

/** The timeout for a TCP connection. It allows for one retransmission. */
const CONNECT_TIMEOUT_MS = 1_500;

/** The node from which the network is probed. */
interface ProbingNode {
  readonly me: string;
  readonly ssconf: Ssconf;
}

type Members = Pick<ClusterSnapshot, 'states'>;

/** Whether this node and the members that it reaches are at most half of all members. */
export async function isCutOffFromPrimaryNetwork(
  env: Env,
  self: ProbingNode,
  cluster: Members,
): Promise<boolean> {
  const others = listOtherMembers(self, cluster);
  const areMost = (nodes: readonly string[]): boolean => 2 * nodes.length > others.length;

  // Do not wait for connections that cannot change the result. One of them may be to a node that has just died.
  const doubtful = await listDoubtful(env, self.ssconf, others);
  return areMost(doubtful) && areMost(await filterUnreachable(env, self.ssconf, doubtful));
}

/** Returns the members that do not react at their primary address. A stopped daemon does not count as that. */
export async function listUnreachableMembers(
  env: Env,
  self: ProbingNode,
  cluster: Members,
): Promise<readonly string[]> {
  const doubtful = await listDoubtful(env, self.ssconf, listOtherMembers(self, cluster));
  return await filterUnreachable(env, self.ssconf, doubtful);
}

function listOtherMembers({ me }: ProbingNode, { states }: Members): readonly string[] {
  return states
    .filter(({ node, state, pacemaker }) => node !== me && state === 'member' && pacemaker?.type === 'member')
    .map(({ node }) => node);
}

/**
 * Asks ConfD, and returns the nodes that must be tried over TCP. If all candidates answer, the other nodes are
 * spared those connections, which sshd would log.
 */
async function listDoubtful(env: Env, ssconf: Ssconf, nodes: readonly string[]): Promise<readonly string[]> {
  const candidates = nodes.filter((node) => ssconf.masterCandidates.includes(node));
  const { peerAnswers } = await askPeersAboutMaster(env, ssconf, [
    { ask: 'confd', nodes: candidates.length > 0 ? candidates : nodes, timeoutMs: CONFD_TIMEOUT_MS },
  ]);

  const answering = peerAnswers.filter(({ report }) => report.kind !== 'no-reply').map(({ peer }) => peer);
  return answering.length === peerAnswers.length ? [] : excludeNodes(nodes, ...answering);
}

async function filterUnreachable(
  env: Env,
  ssconf: Ssconf,
  nodes: readonly string[],
): Promise<readonly string[]> {
  const results = await Promise.all(nodes.map((node) => isUnreachable(env, ssconf, node)));
  return nodes.filter((_, index) => results[index]);
}

async function isUnreachable(env: Env, { primaryIps, sshPorts }: Ssconf, node: string): Promise<boolean> {
  const address = primaryIps.get(node);
  if (address === undefined) return false;

  const ssh = await env.net.probeTcp(address, sshPorts.get(node) ?? SSH_PORT, CONNECT_TIMEOUT_MS);
  if (!isNetworkFailure(ssh)) return false;

  // A site may filter ssh. On noded's port even a refusal is no sign of the peer, because our own firewall
  // refuses calls to a silent noded.
  const noded = await env.net.probeTcp(address, NODED_PORT, CONNECT_TIMEOUT_MS);
  return isNetworkFailure(noded) || (noded.kind === 'failed' && noded.code === 'ECONNREFUSED');
}
