// The commands and queries with which scenarios and tests act as Pacemaker's administrator.

import { FORMAT_PROPERTY, PROPERTY_SET_ID } from '../../../src/pacemaker/cib.ts';
import type { SimHost } from '../world/world.ts';
import { setProperty, writeCib } from './cib.ts';
import { resetFailures } from './controller.ts';
import { getCrmMonOutput } from './crm-tools.ts';
import { updateMonitors } from './executor.ts';
import { confirmFenced, fence } from './fencer.ts';
import type { Daemons } from './membership.ts';
import {
  type Cluster,
  type Configuration,
  type Faults,
  getResourceRecord,
  listPartitions,
  listRunningMembers,
  type Member,
  markChanged,
  type Partition,
  type ResourceId,
} from './model.ts';

/** Controls the simulated Pacemaker and shows its state. Node names are Pacemaker's. */
export interface SimPacemaker extends ConfigurationCommands, NodeCommands, StatusCommands, PacemakerQueries {
  readonly faults: Faults;
  /** Makes corosync form a new ring with the same members. */
  formRingAgain(): void;
  setExpectedVotes(host: SimHost, votes: number): void;
  switchQuorumDevice(isOn: boolean): void;
}

interface ConfigurationCommands {
  setStandby(node: string, isOn: boolean): void;
  setNodeMaintenance(node: string, isOn: boolean): void;
  setMaintenanceMode(isOn: boolean): void;
  setStonithEnabled(isOn: boolean): void;
  /** Adds the resources, if `configured` was false. */
  configure(): void;
  disable(resource: ResourceId): void;
  enable(resource: ResourceId): void;
  move(resource: ResourceId, node: string): void;
  ban(resource: ResourceId, node: string): void;
  /** Removes the constraints that `move` and `ban` have added. */
  clear(resource: ResourceId): void;
  /** Makes `count` changes in the copy of the CIB that this node shares with its partition. */
  editCib(node: string, count: number): void;
  setOldFormat(node: string): void;
  setPermanentAttribute(node: string, name: string, value: string | undefined): void;
}

/** Commands that start, stop or fence a node. */
interface NodeCommands {
  /** Shuts Pacemaker down cleanly, and then corosync, unless `corosync` is false. */
  stop(node: string, options?: { readonly corosync?: boolean }): void;
  start(node: string): void;
  /** Kills all daemons of Pacemaker. Corosync continues to run. */
  kill(node: string): void;
  /** Kills corosync, and Pacemaker ends with it. The host continues to run. */
  killWithCorosync(node: string): void;
  /** Kills corosync and Pacemaker, and prevents later boots from starting them. */
  breakCorosync(node: string): void;
  /** Shuts down Pacemaker, then corosync, then the host. */
  shutdownHost(node: string): void;
  /** Runs `stonith_admin --fence` or `--reboot` on the member `requester`. */
  fence(node: string, requester: string, action?: 'off' | 'reboot' | 'on'): void;
  /** Runs `stonith_admin --confirm TYPED` on the member `requester`. */
  confirm(node: string, requester: string, typed?: string): void;
}

/** Commands that change the status section of the CIB. */
interface StatusCommands {
  /** Forgets failures on all nodes and probes failed resources again. Default: all resources. */
  cleanup(resource?: ResourceId): void;
  /** Forgets failures on one node or all, and probes the resources again, including healthy ones. */
  refresh(resource?: ResourceId, node?: string): void;
  setAttribute(node: string, name: string, value: string | undefined): void;
}

interface PacemakerQueries {
  /** Returns the nodes that run the master role, according to their own history. */
  masterOn(): readonly string[];
  /** Returns the nodes that run the clone, according to their own history. */
  cloneOn(): readonly string[];
  /** Whether `node` is in the same partition as `seenBy`. */
  isMember(node: string, seenBy: string): boolean;
  hasQuorum(node: string): boolean;
  dcOf(node: string): string | undefined;
  crmMon(node: string): string | undefined;
}

/** Simulates what administrators do with `pcs`, `crm` and `stonith_admin`, and shows the cluster's state. */
export function makeSimPacemaker(
  cluster: Cluster,
  daemons: Daemons,
  changed: (partition: Partition) => void,
): Omit<SimPacemaker, 'formRingAgain' | 'setExpectedVotes' | 'switchQuorumDevice'> {
  return {
    faults: cluster.faults,
    ...createConfigurationCommands(cluster, changed),
    ...createNodeCommands(cluster, daemons, changed),
    ...createStatusCommands(cluster, changed),
    ...createQueries(cluster),
  };
}

function findMember({ members }: Cluster, node: string): Member {
  const member = members.find(({ name }) => name === node);
  if (member === undefined) throw new Error(`no node ${node} in this cluster`);
  return member;
}

function createConfigurationCommands(
  cluster: Cluster,
  changed: (partition: Partition) => void,
): ConfigurationCommands {
  const { configuration } = cluster;

  const edit = (change: () => void): void => {
    change();
    publishConfiguration(cluster, changed);
  };
  const set = (values: Partial<Configuration>): void => edit(() => Object.assign(configuration, values));
  const setPermanent = (node: string, name: string, value: string | undefined): void => {
    const attributes = configuration.permanent.get(findMember(cluster, node).name);
    edit(() => (value === undefined ? attributes?.delete(name) : attributes?.set(name, value)));
  };
  const addRule = (resource: ResourceId, node: string, score: 'prefer' | 'ban'): void =>
    set({ rules: [...configuration.rules, { resource, node: findMember(cluster, node).name, score }] });

  return {
    setStandby: (node, isOn) => setPermanent(node, 'standby', isOn ? 'on' : undefined),
    setNodeMaintenance: (node, isOn) => setPermanent(node, 'maintenance', isOn ? 'on' : undefined),
    setPermanentAttribute: setPermanent,
    editCib: (node, count) => {
      const sharing = listSharingMembers(cluster, node);
      for (let change = 1; change <= count; change++) setProperty(sharing, 'site', 'changes', String(change));
    },
    setOldFormat: (node) =>
      setProperty(listSharingMembers(cluster, node), PROPERTY_SET_ID, FORMAT_PROPERTY, '1'),
    setMaintenanceMode: (maintenanceMode) => set({ maintenanceMode }),
    setStonithEnabled: (stonithEnabled) => set({ stonithEnabled }),
    configure: () => set({ configured: true }),
    disable: (resource) => edit(() => configuration.disabled.add(resource)),
    enable: (resource) => edit(() => configuration.disabled.delete(resource)),
    move: (resource, node) => addRule(resource, node, 'prefer'),
    ban: (resource, node) => addRule(resource, node, 'ban'),
    clear: (resource) => set({ rules: configuration.rules.filter((rule) => rule.resource !== resource) }),
  };
}

function publishConfiguration(cluster: Cluster, changed: (partition: Partition) => void): void {
  const { configuration, members } = cluster;
  configuration.epoch++;
  for (const member of members) {
    if (member.pacemaker === 'running' && member.host.on) writeCib(cluster, member);
  }

  for (const partition of listPartitions(cluster.members)) {
    markChanged(partition);
    // If resources become managed or unmanaged, their monitors start or end at once.
    for (const member of listRunningMembers(partition, members)) updateMonitors(cluster, member, changed);
  }

  for (const partition of listPartitions(cluster.members)) changed(partition);
}

function createNodeCommands(
  cluster: Cluster,
  daemons: Daemons,
  changed: (partition: Partition) => void,
): NodeCommands {
  const watcher = { changed, fencedButRunning: (member: Member) => daemons.kill(member) };

  return {
    stop: (node, options) => {
      const member = findMember(cluster, node);
      daemons.stop(member, () => {
        if (options?.corosync !== false) daemons.leaveCorosync(member);
      });
    },
    start: (node) => daemons.start(findMember(cluster, node)),
    kill: (node) => daemons.kill(findMember(cluster, node)),
    killWithCorosync: (node) => daemons.killWithCorosync(findMember(cluster, node)),
    breakCorosync: (node) => {
      const member = findMember(cluster, node);
      member.isCorosyncBroken = true;
      daemons.killWithCorosync(member);
    },
    shutdownHost: (node) => {
      const member = findMember(cluster, node);
      daemons.stop(member, () => {
        daemons.leaveCorosync(member);
        cluster.world.powerOff(member.host);
      });
    },
    fence: (node, requester, action = 'off') => {
      const origin = findMember(cluster, requester);
      const client = `stonith_admin.${origin.host.nextPid()}`;

      // `stonith_admin` finds no daemon to talk to.
      if (origin.partition === undefined) {
        return cluster.world.log(origin.host, `fencing: ${action} ${node} not requested: no Pacemaker here`);
      }

      void fence(cluster, { origin, target: findMember(cluster, node), action, client }, watcher);
    },
    confirm: (node, requester, typed = node) => {
      const origin = findMember(cluster, requester);
      const client = `stonith_admin.${origin.host.nextPid()}`;
      confirmFenced(cluster, { origin, target: findMember(cluster, node), client }, typed, watcher);
    },
  };
}

function createStatusCommands(cluster: Cluster, changed: (partition: Partition) => void): StatusCommands {
  return {
    cleanup: (resource) => {
      for (const partition of listPartitions(cluster.members)) resetFailures(partition, resource, false);
      for (const partition of listPartitions(cluster.members)) changed(partition);
    },
    refresh: (resource, node) => {
      for (const partition of listPartitions(cluster.members)) resetFailures(partition, resource, true, node);
      for (const partition of listPartitions(cluster.members)) changed(partition);
    },
    setAttribute: (node, name, value) => {
      const member = findMember(cluster, node);
      if (value === undefined) {
        member.attributes.delete(name);
      } else {
        member.attributes.set(name, value);
      }

      if (member.partition !== undefined) changed(member.partition);
    },
  };
}

function createQueries(cluster: Cluster): PacemakerQueries {
  const { configuration, members } = cluster;
  const activeOn = (resource: ResourceId): readonly string[] =>
    members
      .filter(({ host, history, pacemaker }) => {
        const { active, promoted } = getResourceRecord(history, resource);
        const isCounted =
          resource === 'ganeti-master' && configuration.masterForm === 'promotable' ? promoted : active;
        return host.on && pacemaker === 'running' && isCounted;
      })
      .map(({ name }) => name);

  return {
    masterOn: () => activeOn('ganeti-master'),
    cloneOn: () => activeOn('ganeti-node'),
    isMember: (node, seenBy) => {
      const { partition } = findMember(cluster, seenBy);
      return partition?.hosts.includes(findMember(cluster, node).host) === true;
    },
    hasQuorum: (node) => findMember(cluster, node).partition?.quorate === true,
    dcOf: (node) => findMember(cluster, node).partition?.dc?.name,
    crmMon: (node) => {
      const member = findMember(cluster, node);
      const { partition, pacemaker } = member;
      if (partition === undefined || pacemaker !== 'running') return undefined;

      return getCrmMonOutput(cluster, partition, member);
    },
  };
}

/** Returns the members that share their copy of the CIB with `node`. */
function listSharingMembers(cluster: Cluster, node: string): readonly Member[] {
  const { partition } = findMember(cluster, node);
  return partition === undefined ? [] : listRunningMembers(partition, cluster.members);
}
