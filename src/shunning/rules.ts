// How lists of shunned nodes are merged, and the firewall rules that follow from a list.

import { addressFamily } from '../ganeti/addresses.ts';
import { resolveName } from '../ganeti/names.ts';
import { addressesOf, type Ssconf } from '../ganeti/ssconf.ts';
import type { CorosyncNode } from '../pacemaker/corosync-conf.ts';
import type { VotesAnswer } from '../pacemaker/quorum.ts';
import type { ShunEntry } from '../state/shunned-nodes.ts';

/** Belongs to ganeti-shun alone. */
const SHUN_TABLE = 'inet ganeti_ha_shun';

/** Returns the sections of corosync.conf that belong to this Ganeti node, by name or by address. */
export function findOwnEntries(
  node: string,
  ssconf: Ssconf,
  members: readonly CorosyncNode[],
): readonly CorosyncNode[] {
  const inGaneti = addressesOf(node, ssconf);
  return members.filter(
    ({ name, addresses }) =>
      resolveName(name, ssconf.nodeList) === node || addresses.some((address) => inGaneti.includes(address)),
  );
}

/** Returns the node's addresses in Ganeti and in Corosync. Over a link of its own it would stay a member. */
export function listAddresses(node: string, ssconf: Ssconf, own: readonly CorosyncNode[]): readonly string[] {
  const links = own.flatMap(({ addresses }) => addresses).filter((link) => addressFamily(link) !== undefined);
  return [...new Set([...addressesOf(node, ssconf), ...links])];
}

/**
 * Whether shunning this node could end the master. To shun a member splits Corosync. Without quorum the master stops,
 * and a watchdog resets it with its guests. Of two members either may win, and fence the other.
 * Votes that cannot be read are a danger, too.
 */
export function endangersMaster(votes: VotesAnswer, own: readonly CorosyncNode[]): boolean {
  if (votes.kind === 'unknown') return true;
  const [lost] = own.flatMap(({ id }) => votes.byNode.get(String(id)) ?? []);
  return lost !== undefined && (votes.byNode.size <= 2 || votes.total - lost < votes.needed);
}

/** Returns the newest entry of each node, sorted by name. The order of the lists does not matter. */
export function mergeEntries(...lists: readonly (readonly ShunEntry[])[]): readonly ShunEntry[] {
  const oldestFirst = lists
    .flat()
    .toSorted((left, right) => left.serial - right.serial || left.state.localeCompare(right.state));
  const newest = new Map(oldestFirst.map((entry) => [entry.node, entry]));
  return [...newest.values()].sort((left, right) => left.node.localeCompare(right.node));
}

/**
 * Returns a serial above those of all known entries, even if a clock is wrong. The clock is used only to exceed an
 * entry that this host has not heard of.
 */
export function nextSerial(entries: readonly ShunEntry[], nowMs: number): number {
  return Math.max(nowMs, ...entries.map(({ serial }) => serial + 1));
}

export function listShunned(entries: readonly ShunEntry[]): readonly ShunEntry[] {
  return entries.filter(({ state }) => state !== 'free');
}

/** Returns the addresses to keep out. `own`: those of this host. Anything that is no address is left out. */
export function listDropped(entries: readonly ShunEntry[], own: readonly string[]): readonly string[] {
  const addresses = listShunned(entries)
    .filter((entry) => !entry.addresses.some((address) => own.includes(address)))
    .flatMap((entry) => entry.addresses);
  return [...new Set(addresses.filter((address) => addressFamily(address) !== undefined))];
}

/** Marks our routes. The port of the maintenance daemon, as a number that nobody else is likely to use. */
const ROUTE_METRIC = 1816;

/** `ip` needs one call for each family to remove our routes. */
export function buildRouteFlush(family: '-4' | '-6'): readonly string[] {
  return [family, 'route', 'flush', 'type', 'blackhole', 'metric', String(ROUTE_METRIC)];
}

/**
 * Returns the input for `ip -batch -`. Without a way back no connection comes about. systemd-networkd removes routes
 * that it has not made, except those of the kernel.
 */
export function buildBlackholes(addresses: readonly string[]): string {
  return addresses
    .map((address) => `route replace blackhole ${address} proto kernel metric ${ROUTE_METRIC}\n`)
    .join('');
}

/**
 * Returns the input for `nft -f -`: one transaction that replaces the whole table. All ports and protocols are
 * dropped, also of open connections. So DRBD, Corosync and migrations end, too. `own`: the addresses of this host.
 */
export function buildShunRuleset(entries: readonly ShunEntry[], own: readonly string[]): string {
  const addresses = listDropped(entries, own);
  const chain = (hook: 'input' | 'output', side: 'saddr' | 'daddr'): string => {
    const rules = (['ip', 'ip6'] as const).flatMap((family) => {
      const elements = addresses.filter((address) => addressFamily(address) === family);
      // At boot this host has no addresses yet, and its list may name itself. Its own packets use `lo`.
      const device = hook === 'input' ? 'iifname' : 'oifname';
      return elements.length === 0
        ? []
        : [`    ${device} != "lo" ${family} ${side} { ${elements.join(', ')} } drop\n`];
    });
    return `  chain ${hook} {\n    type filter hook ${hook} priority raw; policy accept;\n${rules.join('')}  }\n`;
  };
  const table = `table ${SHUN_TABLE} {\n${chain('input', 'saddr')}${chain('output', 'daddr')}}\n`;
  return `add table ${SHUN_TABLE}\ndelete table ${SHUN_TABLE}\n${addresses.length === 0 ? '' : table}`;
}
