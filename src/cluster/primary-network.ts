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

/** The result of trying the primary address of each other member of Corosync. */
interface PrimaryNetworkReach {
  readonly unreachable: readonly string[];
  /** Whether this node and the members that it reaches are at most half of all members. */
  readonly isCutOff: boolean;
}

/** Finds the members that do not react at their primary address. A stopped daemon does not count as that. */
export async function probePrimaryNetwork(
  env: Env,
  { me, ssconf }: { readonly me: string; readonly ssconf: Ssconf },
  { states }: Pick<ClusterSnapshot, 'states'>,
): Promise<PrimaryNetworkReach> {
  const others = states
    .filter(({ node, state, pacemaker }) => node !== me && state === 'member' && pacemaker?.type === 'member')
    .map(({ node }) => node);

  // If all other candidates answer, spare the remaining members the connections, which sshd would log.
  const candidates = others.filter((node) => ssconf.masterCandidates.includes(node));
  const { peerAnswers } = await askPeersAboutMaster(env, ssconf, [
    { ask: 'confd', nodes: candidates.length > 0 ? candidates : others, timeoutMs: CONFD_TIMEOUT_MS },
  ]);
  const answering = peerAnswers.filter(({ report }) => report.kind !== 'no-reply').map(({ peer }) => peer);
  const doubtful = answering.length === peerAnswers.length ? [] : excludeNodes(others, ...answering);

  const results = await Promise.all(doubtful.map((node) => isUnreachable(env, ssconf, node)));
  const unreachable = doubtful.filter((_, index) => results[index]);
  return { unreachable, isCutOff: 2 * unreachable.length > others.length };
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
