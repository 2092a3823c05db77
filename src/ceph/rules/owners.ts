// Decides which OSDs and which Ceph clients belong to which node.

import { type CephListing, findIpOfCephAddress, type Osd } from '../../ganeti/ceph.ts';
import { resolveName } from '../../ganeti/names.ts';
import type { RbdDisk } from '../../ganeti/shared-disks.ts';

/** The OSDs and the clients that have run on a node. A reboot gives both new addresses, so they die with it. */
export interface CephOwner {
  readonly node: string;
  readonly osds: readonly Osd[];
  readonly clients: readonly string[];
}

export interface CephOwnerFacts {
  readonly disks: readonly RbdDisk[];
  readonly listing: CephListing;
  /** The IP addresses that each online node has reported, after Ceph had made the listing. */
  readonly addresses: ReadonlyMap<string, readonly string[]>;
  /** The nodes that were still members of the cluster after they had answered. */
  readonly members: ReadonlySet<string>;
}

/**
 * Returns what belongs to each member. An OSD or a client belongs to a node only if both of these hold:
 * - The node is the only one that has its IP address. The target of a migration has the same image open as
 *   the source, and blocklisting its kernel client would stop all its guests.
 * - Something that the node cannot claim says the same: Ganeti places the client's image on that node, or the
 *   OSD itself has named that host.
 */
export function findCephOwners({ disks, listing, addresses, members }: CephOwnerFacts): readonly CephOwner[] {
  const nodes = [...addresses.keys()];
  const claims = nodes.flatMap((node) => [...new Set(addresses.get(node))].map((ip) => ({ node, ip })));
  const claimsByIp = Map.groupBy(claims, ({ ip }) => ip);
  const isOnlyOn = (node: string, address: string): boolean => {
    const ip = findIpOfCephAddress(address);
    const claimants = ip === undefined ? undefined : claimsByIp.get(ip);
    return claimants?.length === 1 && claimants[0]?.node === node;
  };

  const describeNode = (node: string): CephOwner => {
    const osds = listing.osds
      .filter(({ host, address }) => isOnlyOn(node, address) && resolveName(host, nodes) === node)
      .map(({ id, address, upFrom }) => ({ id, address, upFrom }));
    const watchers = listing.watchers.filter((_, index) => disks[index]?.node === node).flat();
    return { node, osds, clients: [...new Set(watchers)].filter((address) => isOnlyOn(node, address)) };
  };

  return nodes.filter((node) => members.has(node)).map(describeNode);
}
