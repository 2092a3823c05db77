// Recognizes the cases in which arming may make an outage longer. They are judged by the real state of the simulated
// cluster, never by the reason that ganeti-ha gives.

import type { LONGER_OUTAGES } from '../../src/setup/rules/longer-outages.ts';
import { isPaused } from '../campaign/overrides-truth.ts';
import type { RealInstance } from '../simulator/ganeti/instances.ts';
import type { SimCluster } from '../simulator/scenario/cluster.ts';
import type { SimHost } from '../simulator/world/world.ts';
import type { Run } from './run.ts';

export type ExceptionName = keyof typeof LONGER_OUTAGES;

/** A guest of the armed cluster that does not write, although it does with Ganeti alone. */
interface Case {
  readonly run: Run;
  readonly alone: SimCluster;
  readonly guest: RealInstance;
}

interface Exception {
  readonly name: ExceptionName;
  /** A history that must still need this exception. */
  readonly example: { readonly cluster: string; readonly history: string };
  applies(outage: Case): boolean;
}

export const EXCEPTIONS: readonly Exception[] = [
  {
    name: 'outside',
    example: { cluster: '3-armed', history: 'cut h3' },
    applies: (outage) => needsNode(outage, (host) => isOutside(outage.run, host)),
  },
  {
    name: 'noQuorum',
    example: { cluster: '3-armed', history: 'cut all' },
    applies: lacksMajority,
  },
  { name: 'unfenced', example: { cluster: '2-armed', history: 'unplug h1' }, applies: waitsForFencing },
  {
    name: 'newestCopy',
    example: { cluster: '5-armed', history: 'cut h2 1m, power-off h3 1m, heal h2' },
    applies: (outage) =>
      needsNode(outage, (host) => isOffInBoth(outage.alone, host)) || lacksConfiguration(outage),
  },
  {
    name: 'fork',
    example: { cluster: '2-quorum-device', history: 'power-off h2 1m, power-off h1 1m, boot h2 3m, boot h1' },
    applies: waitsForForkedNode,
  },
  {
    name: 'fencedAgain',
    example: {
      cluster: '5-armed',
      history: 'restart-switch h2, restart-switch h2, restart-switch h2, restart-switch h2',
    },
    applies: (outage) => needsNode(outage, (host) => isLeftOff(outage.run, host)),
  },
  {
    name: 'administrator',
    example: { cluster: '3-armed', history: 'power-off h3 1m, pause h1 1m, boot h3' },
    applies: isHeldByAdministrator,
  },
];

/** Returns the first exception that explains why the guest does not write now. */
export function findException(outage: Case): ExceptionName | undefined {
  return EXCEPTIONS.find(({ applies }) => applies(outage))?.name;
}

function listQuorateHosts({ sim: { world, pacemaker } }: Run): readonly SimHost[] {
  return world.hosts.filter(({ on, name }) => on && pacemaker.hasQuorum(name));
}

/** Whether there is a quorum that the host could not join, even if it had power. */
function isOutside(run: Run, host: SimHost): boolean {
  const quorate = listQuorateHosts(run);
  const isCutOff = quorate.every(({ segment }) => segment !== host.segment);
  return quorate.length > 0 && (isCutOff || !host.hasPrimaryNetwork || run.withoutCorosync.has(host.name));
}

function isOffInBoth(alone: SimCluster, { on, name }: SimHost): boolean {
  return !on && !alone.world.host(name)?.on;
}

/**
 * Whether the host is off, and was fenced over half an hour ago or has been switched on three times. It also stays
 * off if it got power only in the two seconds of its fencing, after its BMC had said "off".
 */
function isLeftOff(run: Run, host: SimHost): boolean {
  const powerOnsMs = run.listSwitchingsMs('on', host);
  const bootMs = run.bootedMs.get(host.name) ?? 0;
  const fencedMs = run.listSwitchingsMs('off', host).find((ms) => ms > bootMs) ?? run.nowMs;

  const isOff = !host.on && host.booting === undefined;
  return (
    isOff && (powerOnsMs.length >= 3 || fencedMs - bootMs < 2_000 || run.nowMs - fencedMs >= 30 * 60_000)
  );
}

function isFencedByHand({ fencedByHand, sim }: Run, { name }: SimHost): boolean {
  return fencedByHand.has(name) && sim.ganeti.isOffline(name);
}

/** Whether the configurations of this host and of the working master have each other's node marked offline. */
function isForked({ sim: { ganeti } }: Run, { on, name }: SimHost): boolean {
  const nodesThere = Object.values(ganeti.configOf(name)?.nodes ?? {});
  const isMasterOfflineThere = ganeti
    .hostsWithLuxid()
    .some(({ ganetiName }) => nodesThere.some((node) => node.name === ganetiName && node.offline));
  return on && ganeti.isOffline(name) && isMasterOfflineThere;
}

/**
 * Whether the primary node may have written without this host, and without any node that could tell. That is
 * possible if the two last met in a bare majority, and this host has lacked quorum since.
 */
function mayHaveMissedWrites({ sim: { world } }: Run, { name }: SimHost, primaryNode: string): boolean {
  const primary = world.host(primaryNode)?.name ?? '';
  const rings = world.lines
    .filter(({ text }) => text.startsWith('corosync: ring '))
    .map(({ text }) => ({ hosts: text.split(' ').filter((word) => /^h\d$/.test(word)), text }))
    .filter(({ hosts }) => hosts.includes(name));

  const lastShared = rings.findLastIndex(({ hosts }) => hosts.includes(primary));
  const members = rings[lastShared]?.hosts.length ?? world.hosts.length;
  const wasBareMajority = 2 * (members - 1) <= world.hosts.length;
  return wasBareMajority && rings.slice(lastShared + 1).some(({ text }) => text.endsWith('(no quorum)'));
}

/** Whether there is no quorum, and too few running hosts can reach each other to form one. */
function lacksMajority({ run }: Case): boolean {
  const { hosts } = run.sim.world;
  const voters = hosts.filter(({ on, name }) => on && !run.withoutCorosync.has(name));
  const partitions = [...Map.groupBy(voters, ({ segment }) => segment).values()];
  return listQuorateHosts(run).length === 0 && partitions.every(({ length }) => 2 * length <= hosts.length);
}

/** Whether the guest is down, no node with its current data can be had, and one of them is missing in this way. */
function needsNode({ run, alone, guest }: Case, isMissing: (host: SimHost) => boolean): boolean {
  const holders = run.sim.world.hosts
    .filter(({ name }) => guest.copies.some(({ on, copy }) => on === name && copy.state === 'good'))
    .filter((host) => !mayHaveMissedWrites(run, host, guest.entry.primary_node));
  const isBeyondReach = (host: SimHost): boolean =>
    isOffInBoth(alone, host) || [isOutside, isLeftOff, isFencedByHand, isForked].some((is) => is(run, host));

  return guest.runsOn.length === 0 && holders.every(isBeyondReach) && holders.some(isMissing);
}

/** Whether the guest is down, and a forked node has its only current data, or is its primary and cannot be asked. */
function waitsForForkedNode(outage: Case): boolean {
  const { run, guest } = outage;
  const primary = run.sim.world.host(guest.entry.primary_node);
  const isPrimaryForked = guest.runsOn.length === 0 && primary !== undefined && isForked(run, primary);

  return isPrimaryForked || needsNode(outage, (host) => isForked(run, host));
}

/** Whether the guest is down, and every node with Ganeti's current configuration is dead. */
function lacksConfiguration({ run, alone, guest }: Case): boolean {
  const { world, ganeti } = run.sim;
  const current = ganeti.validConfig();

  // After a fork, the configurations of two masters can have the same serial.
  const holders = world.hosts.filter(({ name }) => {
    const copy = ganeti.configOf(name);
    return copy?.serial_no === current.serial_no && copy.cluster.master_node === current.cluster.master_node;
  });

  const hasMaster = ganeti.hostsWithLuxid().length > 0;
  return guest.runsOn.length === 0 && !hasMaster && holders.every((host) => isOffInBoth(alone, host));
}

/** Whether a node that cannot be fenced might run the guest or the master, or might have fenced its only partner. */
function waitsForFencing({ run, guest }: Case): boolean {
  const { world, ganeti, faults } = run.sim;
  const unfenced = world.hosts.filter(({ name }) => faults.fencingFails.has(name) && !ganeti.isOffline(name));
  if (unfenced.length === 0) return false;

  if (guest.runsOn.length > 0) return run.cluster.nodes === 2;

  // The votes of offline nodes may be outdated, so a master that depends on them may have been replaced.
  const voters = listQuorateHosts(run).filter(({ name }) => !ganeti.isOffline(name));
  const isMasterUnproven = 2 * voters.length <= world.hosts.length;

  return (
    ganeti.hostsWithLuxid().length === 0 ||
    (isMasterUnproven && ganeti.isOffline(guest.entry.primary_node)) ||
    unfenced.some(({ ganetiName }) => ganetiName === guest.entry.primary_node)
  );
}

/** Whether the guest is down during a pause, or waits for a node that the administrator has shut down or fenced. */
function isHeldByAdministrator(outage: Case): boolean {
  const { run, guest } = outage;
  if (needsNode(outage, (host) => isFencedByHand(run, host))) return true;

  const isClusterPaused = listQuorateHosts(run).some((host) => isPaused(host, run.nowMs, 0));
  const isNodeShutDown = run.shutDown.has(run.sim.world.host(guest.entry.primary_node)?.name ?? '');
  return guest.runsOn.length === 0 && (isClusterPaused || isNodeShutDown);
}
