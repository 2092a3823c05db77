// The changes that ganeti-ha makes with cibadmin: several properties at once, constraints, and `admin_epoch`.

import { EPOCH_PROPERTY } from '../../../src/pacemaker/changes/properties.ts';
import { PROPERTY_SET_ID } from '../../../src/pacemaker/cib.ts';
import { CONSTRAINT_SET, setProperty, writeCib } from './cib.ts';
import { type Cluster, listRunningMembers, type Member, type Partition } from './model.ts';

const POLL_MS = 50;

/** Whether the token passes all hosts of the member's ring. Corosync delivers messages only then. */
function isSettled({ world, members }: Cluster, { host, partition }: Member): boolean {
  const ring = members.filter((peer) => partition?.hosts.includes(peer.host));
  return ring.every((peer) => peer.partition === partition && world.linked(host, peer.host));
}

/**
 * Applies a change to all members of the partition, even without quorum.
 *
 * @param request The arguments and the input of cibadmin.
 * @returns False if Pacemaker ended before Corosync delivered the change.
 */
export async function changeCib(
  cluster: Cluster,
  member: Member,
  request: string,
  changed: (partition: Partition) => void,
): Promise<boolean> {
  const { run } = member;
  while (member.run === run && !isSettled(cluster, member)) await cluster.world.clock.sleep(POLL_MS);
  if (member.run !== run || member.partition === undefined) return false;

  const sharing = listRunningMembers(member.partition, cluster.members);
  const before = member.properties;
  changeProperties(cluster, member, sharing, request);
  changeConstraint(cluster, member, sharing, request);

  // Pacemaker does not save a change of `admin_epoch` alone. The simulator assumes the worst, and loses it.
  if (member.properties === before) return true;

  const adminEpoch = /admin_epoch="(\d+)"/.exec(request)?.[1];
  if (adminEpoch !== undefined) {
    for (const peer of sharing) peer.properties = { ...peer.properties, adminEpoch: Number(adminEpoch) };
  }

  for (const peer of sharing) writeCib(cluster, peer);
  changed(member.partition);
  return true;
}

function changeProperties(
  { world }: Cluster,
  member: Member,
  sharing: readonly Member[],
  request: string,
): void {
  for (const [, name = '', value] of request.matchAll(/name=['"]([^'"]+)['"](?: value="([^"]*)")?/g)) {
    if (member.properties.sets.get(PROPERTY_SET_ID)?.get(name) === value) continue;
    setProperty(sharing, PROPERTY_SET_ID, name, value);
    if (name === EPOCH_PROPERTY) continue;

    const shortName = name.replace(/^ganeti-ha-/, '');
    const change = value === undefined ? ' is deleted' : `: ${summarizeValue(name, value)}`;
    world.log(member.host, `cib: ${shortName}${change}`);
  }
}

/** Returns the first word of a property. For a node's DRBD mirrors, it returns each volume with its state. */
function summarizeValue(name: string, value: string): string {
  if (!name.startsWith('ganeti-ha-drbd-list-')) return value.split(' ')[0] ?? '';
  return value.replaceAll(/(\w+)\/\d+\/([^/]+)\/(\S+)/g, '$3 $1 with $2,').slice(0, -1);
}

function changeConstraint(
  { world }: Cluster,
  { host }: Member,
  sharing: readonly Member[],
  request: string,
): void {
  const id = /<rsc_location id="(.*?)"/.exec(request)?.[1];
  if (id === undefined) return;

  const xml = /<constraints>(.*)<\/constraints>/.exec(request)?.[1];
  setProperty(sharing, CONSTRAINT_SET, id, xml);
  world.log(host, `cib: ${id.replace(/^ganeti-ha-/, '')} is ${xml === undefined ? 'deleted' : 'added'}`);
}
