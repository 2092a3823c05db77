// How lists of shunned nodes are merged, and the firewall rules that follow from a list.

import { addressFamily } from '../ganeti/addresses.ts';
import { resolveName } from '../ganeti/names.ts';
import { listNodeAddresses, type Ssconf } from '../ganeti/ssconf.ts';
import type { CorosyncNode } from '../pacemaker/corosync-conf.ts';
import type { QuorumVotesResult } from '../pacemaker/quorum.ts';
import type { ShunEntry } from '../state/shunned-nodes.ts';

/** The nftables table of `ganeti-shun`, which no other program uses. */
const SHUN_TABLE = 'inet ganeti_ha_shun';

/** Returns the sections of corosync.conf that belong to this Ganeti node, by name or by address. */
export function findCorosyncSectionsOfNode(
  node: string,
  ssconf: Ssconf,
  members: readonly CorosyncNode[],
): readonly CorosyncNode[] {
  const inGaneti = listNodeAddresses(node, ssconf);
  return members.filter(
    ({ name, addresses }) =>
      resolveName(name, ssconf.nodeList) === node || addresses.some((address) => inGaneti.includes(address)),
  );
}

/**
 * Returns the node's addresses in Ganeti and in Corosync. The firewall must block both kinds, because the
 * node would otherwise remain a member over a dedicated Corosync link.
 */
export function listAddressesToShun(
  node: string,
  ssconf: Ssconf,
  corosyncEntries: readonly CorosyncNode[],
): readonly string[] {
  const links = corosyncEntries
    .flatMap(({ addresses }) => addresses)
    .filter((link) => addressFamily(link) !== undefined);
  return [...new Set([...listNodeAddresses(node, ssconf), ...links])];
}

/**
 * Whether cutting a node off the network could take down the master. That is so in three cases:
 * - The master would lose quorum. It would stop, and a watchdog would reset it with its guests.
 * - Corosync has only two members, so either could fence the other.
 * - Corosync's vote counts are unknown.
 */
export function wouldShunningEndangerMaster(
  answer: QuorumVotesResult,
  corosyncEntries: readonly CorosyncNode[],
): boolean {
  if (answer.kind === 'unknown') return true;
  const votes = answer.value;

  const lostVotes = corosyncEntries
    .map(({ id }) => votes.byNode.get(String(id)))
    .find((count) => count !== undefined);
  if (lostVotes === undefined) return false;

  const mayLoseFencingRace = votes.byNode.size <= 2;
  const wouldLoseQuorum = votes.total - lostVotes < votes.needed;
  return mayLoseFencingRace || wouldLoseQuorum;
}

/** Returns the newest entry of each node, sorted by name. The order of the lists does not matter. */
export function mergeShunLists(...lists: readonly (readonly ShunEntry[])[]): readonly ShunEntry[] {
  const oldestFirst = lists
    .flat()
    .toSorted((left, right) => left.serial - right.serial || left.state.localeCompare(right.state));
  const newest = new Map(oldestFirst.map((entry) => [entry.node, entry]));
  return [...newest.values()].sort((left, right) => left.node.localeCompare(right.node));
}

/**
 * Returns the serial number for a new entry in the shun list.
 *
 * The number exceeds all serials on this host, even if a clock is wrong. It is also at least the current
 * time, so it normally exceeds the serials that only other nodes know.
 */
export function computeNextShunEntrySerial(entries: readonly ShunEntry[], nowMs: number): number {
  return Math.max(nowMs, ...entries.map(({ serial }) => serial + 1));
}

export function filterActiveShunEntries(entries: readonly ShunEntry[]): readonly ShunEntry[] {
  return entries.filter(({ state }) => state !== 'free');
}

/** Returns the valid IP addresses of all shunned nodes, except those of an entry for this host itself. */
export function listShunnedPeerAddresses(
  entries: readonly ShunEntry[],
  localAddresses: readonly string[],
): readonly string[] {
  const addresses = filterActiveShunEntries(entries)
    .filter((entry) => !entry.addresses.some((address) => localAddresses.includes(address)))
    .flatMap((entry) => entry.addresses);
  return [...new Set(addresses.filter((address) => addressFamily(address) !== undefined))];
}

/**
 * The route metric by which `ganeti-shun` recognizes its own blackhole routes. The number is arbitrary (the
 * maintenance daemon's port), and other software is unlikely to use it.
 */
const ROUTE_METRIC = 1816;

/** Returns the arguments with which `ip` removes our routes of one address family. */
export function buildBlackholeRouteFlushArgs(family: '-4' | '-6'): readonly string[] {
  return [family, 'route', 'flush', 'type', 'blackhole', 'metric', String(ROUTE_METRIC)];
}

/**
 * Returns the input for `ip -batch -` that adds a blackhole route for each address, so that no connection can
 * be established. The routes have `proto kernel`, because systemd-networkd removes all other foreign routes.
 */
export function buildBlackholeRoutes(addresses: readonly string[]): string {
  return addresses
    .map((address) => `route replace blackhole ${address} proto kernel metric ${ROUTE_METRIC}\n`)
    .join('');
}

/**
 * Returns the input for `nft -f -`: one transaction that replaces the whole table. The rules drop all ports
 * and protocols, including open connections, so DRBD, Corosync and migrations are cut off too.
 */
export function buildShunRuleset(entries: readonly ShunEntry[], localAddresses: readonly string[]): string {
  const removal = `add table ${SHUN_TABLE}\ndelete table ${SHUN_TABLE}\n`;
  const addresses = listShunnedPeerAddresses(entries, localAddresses);
  if (addresses.length === 0) return removal;

  const chains = buildChain('input', addresses) + buildChain('output', addresses);
  return `${removal}table ${SHUN_TABLE} {\n${chains}}\n`;
}

function buildChain(hook: 'input' | 'output', addresses: readonly string[]): string {
  const device = hook === 'input' ? 'iifname' : 'oifname';
  const side = hook === 'input' ? 'saddr' : 'daddr';

  let rules = '';
  for (const family of ['ip', 'ip6']) {
    const elements = addresses.filter((address) => addressFamily(address) === family);
    if (elements.length === 0) continue;

    // Exempt loopback traffic, so that this host never cuts itself off. The host may be on the shun list
    // itself, and at boot it has no addresses yet by which to recognize its own entry.
    rules += `    ${device} != "lo" ${family} ${side} { ${elements.join(', ')} } drop\n`;
  }

  return `  chain ${hook} {\n    type filter hook ${hook} priority raw; policy accept;\n${rules}  }\n`;
}
