import type { Corosync, CorosyncMembership } from './corosync.ts';
import { shareProperties, writeCib } from './crm-tools.ts';
import { shareHistory } from './fencer.ts';
import { stopMonitors } from './pacemaker-controller.ts';
import {
  type Cluster,
  copyHistory,
  downStatus,
  fullMembers,
  type Member,
  markChanged,
  type NodeStatus,
  newHistory,
  type Partition,
  type PartitionSnapshot,
  runningMembers,
} from './pacemaker-model.ts';
import { update } from './world.ts';

/** Time to elect a new DC that has answers from all nodes. */
const ELECTION_MS = 1_000;

/** Time from the join offer to the confirmed membership. */
const JOIN_MS = 1_000;

/** After quorum is gained the controller waits. Nodes that boot at the same time can join and are not fenced. */
const QUORUM_GAINED_MS = 5_000;

interface Membership {
  ringFormed(ring: CorosyncMembership, restarted: readonly Member[]): void;
  /** Pacemaker has started on a host that is in a corosync membership. */
  pacemakerStarted(member: Member): void;
  /** Pacemaker has ended on a host. `isClean`: it was shut down cleanly. */
  pacemakerEnded(member: Member, isClean: boolean): void;
}

/** Maintains the members and the DC of each partition. `changed`: called when a new transition has to be computed. */
export function makeMembership(cluster: Cluster, changed: (partition: Partition) => void): Membership {
  const { world, members } = cluster;

  function ringFormed(ring: CorosyncMembership, restarted: readonly Member[]): void {
    const inRing = members.filter(({ host }) => ring.hosts.includes(host));
    const before = [...new Set(inRing.flatMap(({ partition }) => partition ?? []))];
    const base = selectPartition(before, inRing);
    const known = new Set(inRing.filter((one) => one.partition === base && base !== undefined));
    const seen = base === undefined ? undefined : previousSnapshot(base, inRing);
    const hostsBefore = seen?.hosts ?? [];
    const gained = ring.quorate && base?.quorate === false;
    const partition =
      base === undefined || seen === undefined ? newPartition() : continuePartition(base, seen, inRing);
    for (const old of before) if (old !== partition && !hasOtherSide(old, inRing)) end(old);
    update(partition, { sequence: ring.sequence, hosts: ring.hosts, quorate: ring.quorate });
    world.log(
      undefined,
      `corosync: ring ${ring.sequence}: ${inRing.map(({ name }) => name).join(' ')}${ring.quorate ? '' : ' (no quorum)'}`,
    );
    const lost = [...partition.nodes.values()].filter(
      ({ member }) => !inRing.includes(member) && hostsBefore.includes(member.host),
    );
    for (const one of inRing) one.partition = partition;
    for (const status of lost) markLost(partition, status);
    for (const one of restarted) {
      const status = partition.nodes.get(one.name);
      if (status?.inCcm === true) markLost(partition, status);
    }
    const fresh = inRing.filter((one) => !known.has(one) || restarted.includes(one));
    synchronize(runningMembers(partition, members));
    if (!hasDc(partition, inRing)) electDc(partition);
    else for (const one of fresh) if (one.pacemaker === 'running') join(partition, one);
    markChanged(partition);
    // If a join ends earlier, it triggers a transition itself.
    if (gained && lost.length === 0) world.clock.after(QUORUM_GAINED_MS, () => changed(partition));
    else changed(partition);
  }

  /** Returns what these hosts knew in their old partition. After a split, the other side may have changed it. */
  function previousSnapshot(base: Partition, inRing: readonly Member[]): PartitionSnapshot {
    const stayed = inRing.some((one) => one.partition === base && base.hosts.includes(one.host));
    return stayed || base.split === undefined ? base : base.split;
  }

  /** Continues the old partition if its DC is in the membership. Otherwise creates a copy of it. */
  function continuePartition(base: Partition, seen: PartitionSnapshot, inRing: readonly Member[]): Partition {
    if (hasDc(base, inRing)) {
      const nodes = new Map([...base.nodes].map(([name, status]) => [name, { ...status }]));
      base.split = { hosts: base.hosts, nodes };
      return base;
    }
    const successor = newPartition();
    successor.hosts = seen.hosts;
    successor.devices = base.devices;
    for (const [name, status] of seen.nodes) {
      const here = inRing.includes(status.member) && status.history === status.member.history;
      successor.nodes.set(name, {
        ...status,
        history: here ? status.history : copyHistory(status.history),
      });
    }
    for (const [name, count] of base.attempts) successor.attempts.set(name, count);
    return successor;
  }

  /** Hosts on the other side of a split continue to use the old partition. */
  function hasOtherSide(old: Partition, inRing: readonly Member[]): boolean {
    return members.some(
      (one) => one.partition === old && !one.isRemote && !inRing.includes(one) && one.host.on,
    );
  }

  function end(old: Partition): void {
    old.over = true;
    old.timer?.cancel();
    old.recheck?.cancel();
  }

  function markLost(partition: Partition, status: NodeStatus): void {
    const { member } = status;
    // Keep a copy of the last known state. This side cannot see what the lost node does from now on.
    if (status.history === member.history) status.history = copyHistory(status.history);
    update(status, { inCcm: false, crmd: false, join: 'down', shutdown: false });
    if (partition.dc === member) partition.dc = undefined;
  }

  function electDc(partition: Partition): void {
    partition.dc = undefined;
    markChanged(partition);
    const voters = fullMembers(partition, members);
    if (voters.length === 0) return;
    const established = [...partition.nodes.values()].some(({ join: joinState }) => joinState === 'member');
    const begun = Math.min(...voters.map(({ startedMs }) => startedMs)) + cluster.dcDeadtimeMs;
    const waitMs = established ? ELECTION_MS : Math.max(ELECTION_MS, begun - world.clock.now());
    world.clock.after(waitMs, () => {
      if (partition.over || partition.dc !== undefined) return;
      const [winner] = fullMembers(partition, members).toSorted(
        (a, b) => a.startedMs - b.startedMs || a.id - b.id,
      );
      if (winner === undefined) return;
      partition.dc = winner;
      world.log(winner.host, 'pacemaker: DC');
      for (const one of fullMembers(partition, members)) {
        const status = partition.nodes.get(one.name);
        const stays = status?.join === 'member' && status.crmd && status.history === one.history;
        if (!stays) join(partition, one);
      }
      markChanged(partition);
      changed(partition);
    });
  }

  function join(partition: Partition, member: Member): void {
    const status = partition.nodes.get(member.name);
    if (status === undefined) return;
    const { run } = member;
    update(status, { seen: true, inCcm: true, crmd: true, join: 'pending' });
    markChanged(partition);
    world.clock.after(JOIN_MS, () => {
      const { dc } = partition;
      if (partition.over || dc === undefined || member.partition !== partition) return;
      if (member.run !== run || member.pacemaker !== 'running' || status.join !== 'pending') return;
      // The node itself reports which resources it runs.
      update(status, {
        seen: true,
        crmd: true,
        inCcm: true,
        join: 'member',
        expected: 'member',
        shutdown: false,
        history: member.history,
      });
      partition.attempts.delete(member.name);
      synchronize(runningMembers(partition, members));
      world.log(dc.host, `pacemaker: ${member.name} member`);
      markChanged(partition);
      changed(partition);
    });
  }

  /** When members meet, they get the same fencing history and the same configuration. */
  function synchronize(all: readonly Member[]): void {
    shareHistory(all);
    shareProperties(all);
    for (const one of all) writeCib(cluster, one);
  }

  function pacemakerStarted(member: Member): void {
    const { partition } = member;
    if (partition === undefined || member.isRemote) return;
    synchronize(runningMembers(partition, members));
    markChanged(partition);
    if (partition.dc === undefined) electDc(partition);
    else join(partition, member);
  }

  function pacemakerEnded(member: Member, isClean: boolean): void {
    const { partition } = member;
    if (partition === undefined) return;
    const status = partition.nodes.get(member.name);
    if (status !== undefined) {
      if (status.history === member.history) status.history = copyHistory(status.history);
      update(status, { crmd: false, join: 'down', shutdown: false });
      if (isClean) update(status, { expected: 'down', history: newHistory() });
    }
    markChanged(partition);
    if (fullMembers(partition, members).length === 0) resetStatus(partition);
    else if (partition.dc === member) electDc(partition);
    // A clean shutdown was part of the current plan, which simply continues.
    if (!isClean || !partition.planning) changed(partition);
  }

  /** When the last Pacemaker ends, the status section is lost. */
  function resetStatus(partition: Partition): void {
    partition.dc = undefined;
    partition.devices = new Map();
    for (const status of partition.nodes.values()) {
      update(status, unseenStatus(status.member));
    }
  }

  function newPartition(): Partition {
    return {
      sequence: 0,
      hosts: [],
      quorate: false,
      dc: undefined,
      nodes: new Map(members.map((member) => [member.name, unseenStatus(member)])),
      over: false,
      version: 0,
      planning: false,
      stale: false,
      timer: undefined,
      recheck: undefined,
      attempts: new Map(),
      fencingNow: new Map(),
      devices: new Map(),
      split: undefined,
      crmMon: undefined,
    };
  }

  return { ringFormed, pacemakerStarted, pacemakerEnded };
}

function unseenStatus(member: Member): NodeStatus {
  return { member, seen: false, fenced: false, ...downStatus() };
}

/** If several partitions merge, the one with a DC, quorum and most hosts continues. The others join it. */
function selectPartition(before: readonly Partition[], inRing: readonly Member[]): Partition | undefined {
  const weight = (partition: Partition): number => {
    const dcHere = hasDc(partition, inRing);
    const here = inRing.filter((one) => one.partition === partition && one.pacemaker === 'running').length;
    return (dcHere ? 10_000 : 0) + (partition.quorate ? 1_000 : 0) + here;
  };
  const [best] = before.filter(({ over }) => !over).toSorted((a, b) => weight(b) - weight(a));
  return best;
}

/** A DC that has died no longer counts, even if its host is already back. */
function hasDc(partition: Partition, inRing: readonly Member[]): boolean {
  const { dc } = partition;
  return dc !== undefined && inRing.includes(dc) && dc.partition === partition && dc.pacemaker === 'running';
}

/** Time from power-on to corosync, and from corosync to Pacemaker (measured: online after 3.4 to 4.9 s). */
const COROSYNC_STARTS_MS = 1_000;

const PACEMAKER_STARTS_MS = 1_500;

/** Time from the last stopped resource to the end of Pacemaker. */
const STOPPING_MS = 50;

/** Starts and stops corosync and Pacemaker on a host. */
export interface Daemons {
  start(member: Member): void;
  /** Clean shutdown: stops the resources, then Pacemaker, then calls `then`. */
  stop(member: Member, then: () => void): void;
  leaveCorosync(member: Member): void;
  /** Kills all daemons of Pacemaker. What they have started continues to run. */
  kill(member: Member): void;
  /** Kills corosync, and Pacemaker ends with it. The host continues to run. */
  killWithCorosync(member: Member): void;
  /** The host has lost its power. */
  dies(member: Member): void;
  /** The DC has seen that all resources are stopped on a node that shuts down. */
  mayLeave(member: Member): void;
}

export function makeDaemons(
  cluster: Cluster,
  corosync: Corosync,
  membership: Membership,
  changed: (partition: Partition) => void,
): Daemons {
  const { world } = cluster;
  /** What to call after a clean shutdown, by member. */
  const afterStop = new Map<Member, () => void>();

  function startDaemons(member: Member): void {
    const { boot, on } = member.host;
    if (!on) return;
    const later = (ms: number, call: () => void): void => {
      world.clock.after(ms, () => {
        if (member.host.on && member.host.boot === boot) call();
      });
    };
    later(COROSYNC_STARTS_MS, () => corosync.start(member.host));
    if (member.pacemaker !== 'stopped') return;
    member.pacemaker = 'starting';
    later(COROSYNC_STARTS_MS + PACEMAKER_STARTS_MS, () => {
      if (member.pacemaker !== 'starting') return;
      update(member, { pacemaker: 'running', history: newHistory(), fencings: [] });
      member.run++;
      member.startedMs = world.clock.now();
      writeCib(cluster, member);
      membership.pacemakerStarted(member);
    });
  }

  /** Everything that Pacemaker keeps only in memory is lost. */
  function endPacemaker(member: Member): void {
    stopMonitors(member);
    member.run++;
    member.pacemaker = 'stopped';
    member.calls.clear();
    member.attributes.clear();
    member.fencings = [];
    afterStop.delete(member);
  }

  function dies(member: Member): void {
    const { partition } = member;
    endPacemaker(member);
    member.history = newHistory();
    // The other members still list this host, until corosync reports its loss.
    member.partition = undefined;
    if (partition !== undefined && !partition.hosts.some((host) => host.on)) partition.over = true;
  }

  function finishShutdown(member: Member): void {
    const { run } = member;
    world.clock.after(STOPPING_MS, () => {
      if (member.run !== run || member.pacemaker !== 'running') return;
      const then = afterStop.get(member);
      endMembership(member, true);
      world.log(member.host, 'pacemaker: stopped cleanly');
      then?.();
    });
  }

  function endMembership(member: Member, isClean: boolean): void {
    endPacemaker(member);
    membership.pacemakerEnded(member, isClean);
  }

  function shutDown(member: Member, then: () => void): void {
    if (member.pacemaker !== 'running') {
      endPacemaker(member);
      then();
      return;
    }
    afterStop.set(member, then);
    const status = member.partition?.nodes.get(member.name);
    if (status?.join === 'member' && member.partition !== undefined) {
      status.shutdown = true;
      changed(member.partition);
    } else finishShutdown(member);
  }

  function leaveCorosync(member: Member): void {
    corosync.stop(member.host);
    member.partition = undefined;
  }

  function kill(member: Member): void {
    if (member.pacemaker === 'stopped') return;
    endMembership(member, false);
    world.log(member.host, 'pacemaker: killed');
  }

  function killWithCorosync(member: Member): void {
    dies(member);
    corosync.kill(member.host);
  }

  return {
    ...{ start: startDaemons, stop: shutDown, leaveCorosync },
    ...{ kill, killWithCorosync, dies, mayLeave: finishShutdown },
  };
}
