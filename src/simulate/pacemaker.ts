import { defaultTokenMs, simulatedCorosync } from './corosync.ts';
import { addCrmPrograms, crmMonText, writeCib } from './crm-tools.ts';
import { addStonithAdmin, confirmFenced, fence } from './fencer.ts';
import { makeController, realAgents, resetFailures, updateMonitors } from './pacemaker-controller.ts';
import { type Daemons, makeDaemons, makeMembership } from './pacemaker-membership.ts';
import {
  type Cluster,
  type Configuration,
  getRecord,
  type Member,
  makeConfiguration,
  markChanged,
  newHistory,
  type PacemakerOptions,
  type Partition,
  type ResourceId,
  runningMembers,
  type SimPacemaker,
} from './pacemaker-model.ts';
import { watchRemoteNodes } from './pacemaker-remote.ts';
import type { SimHost, World } from './world.ts';

/** Simulates what administrators do with `pcs`, `crm` and `stonith_admin`, and shows the cluster's state. */
function makeSimPacemaker(
  cluster: Cluster,
  daemons: Daemons,
  changed: (partition: Partition) => void,
): SimPacemaker {
  const { world, members, configuration } = cluster;
  const watcher = { changed, fencedButAlive: daemons.kill };

  function findMember(node: string): Member {
    const member = members.find(({ name }) => name === node);
    if (member === undefined) throw new Error(`no node ${node} in this cluster`);
    return member;
  }

  function partitions(): readonly Partition[] {
    return [...new Set(members.flatMap(({ partition }) => partition ?? []))];
  }

  function allChanged(): void {
    for (const partition of partitions()) changed(partition);
  }

  function setPermanent(node: string, name: string, value: string | undefined): void {
    const attributes = configuration.permanent.get(findMember(node).name);
    if (value === undefined) attributes?.delete(name);
    else attributes?.set(name, value);
    configurationChanged();
  }

  function configurationChanged(): void {
    configuration.epoch++;
    for (const member of members) {
      if (member.pacemaker === 'running' && member.host.on) writeCib(cluster, member);
    }
    for (const partition of partitions()) {
      markChanged(partition);
      // If resources become managed or unmanaged, their monitors start or end at once.
      for (const one of runningMembers(partition, members)) updateMonitors(cluster, one, changed);
    }
    allChanged();
  }

  const activeOn = (resource: ResourceId): readonly string[] =>
    members
      .filter(({ host, history, pacemaker }) => {
        const { active, promoted } = getRecord(history, resource);
        const counts =
          resource === 'ganeti-master' && configuration.masterForm === 'promotable' ? promoted : active;
        return host.on && pacemaker === 'running' && counts;
      })
      .map(({ name }) => name);

  const setRules = (rules: Configuration['rules']): void => {
    configuration.rules = rules;
    configurationChanged();
  };

  return {
    setStandby: (node, on) => setPermanent(node, 'standby', on ? 'on' : undefined),
    setNodeMaintenance: (node, on) => setPermanent(node, 'maintenance', on ? 'on' : undefined),
    setMaintenanceMode: (on) => {
      configuration.maintenanceMode = on;
      configurationChanged();
    },
    setStonithEnabled: (on) => {
      configuration.stonithEnabled = on;
      configurationChanged();
    },
    setNoQuorumPolicy: (policy) => {
      configuration.noQuorumPolicy = policy;
      configurationChanged();
    },
    configure: () => {
      configuration.configured = true;
      configurationChanged();
    },
    stop: (node, { corosync: both = true } = {}) => {
      const member = findMember(node);
      daemons.stop(member, () => {
        if (both) daemons.leaveCorosync(member);
      });
    },
    start: (node) => daemons.start(findMember(node)),
    kill: (node) => daemons.kill(findMember(node)),
    killWithCorosync: (node) => daemons.killWithCorosync(findMember(node)),
    shutdownHost: (node) => {
      const member = findMember(node);
      daemons.stop(member, () => {
        daemons.leaveCorosync(member);
        world.powerOff(member.host);
      });
    },
    disable: (resource) => {
      configuration.disabled.add(resource);
      configurationChanged();
    },
    enable: (resource) => {
      configuration.disabled.delete(resource);
      configurationChanged();
    },
    move: (resource, node) =>
      setRules([...configuration.rules, { resource, node: findMember(node).name, score: 'prefer' }]),
    ban: (resource, node) =>
      setRules([...configuration.rules, { resource, node: findMember(node).name, score: 'ban' }]),
    clear: (resource) => setRules(configuration.rules.filter((rule) => rule.resource !== resource)),
    cleanup: (resource) => {
      for (const partition of partitions()) resetFailures(partition, resource, false);
      allChanged();
    },
    refresh: (resource) => {
      for (const partition of partitions()) resetFailures(partition, resource, true);
      allChanged();
    },
    updateParameters: (resource, parameters) => {
      configuration.parameters[resource] = parameters;
      configurationChanged();
    },
    setAttribute: (node, name, value) => {
      const member = findMember(node);
      if (value === undefined) member.attributes.delete(name);
      else member.attributes.set(name, value);
      if (member.partition !== undefined) changed(member.partition);
    },
    setPermanentAttribute: setPermanent,
    fence: (node, by, action = 'off') => {
      const origin = findMember(by);
      const client = `stonith_admin.${origin.host.nextPid()}`;
      // `stonith_admin` finds no daemon to talk to.
      if (origin.partition === undefined)
        return cluster.world.log(origin.host, `fencing: ${action} ${node} not requested: no Pacemaker here`);
      void fence(cluster, { origin, target: findMember(node), action, client }, watcher);
    },
    confirm: (node, by, typed = node) =>
      confirmFenced(cluster, findMember(by), findMember(node), typed, watcher),
    faults: cluster.faults,
    masterOn: () => activeOn('ganeti-master'),
    cloneOn: () => activeOn('ganeti-node'),
    isMember: (node, seenBy) => {
      const { partition } = findMember(seenBy);
      return partition?.hosts.includes(findMember(node).host) === true;
    },
    hasQuorum: (node) => findMember(node).partition?.quorate === true,
    dcOf: (node) => findMember(node).partition?.dc?.name,
    crmMon: (node) => {
      const member = findMember(node);
      const { partition, pacemaker } = member;
      if (partition === undefined || pacemaker !== 'running') return undefined;
      return crmMonText(cluster, partition, member);
    },
  };
}

/** Adds corosync, Pacemaker and its tools to every host of the world. Call it before any host is powered on. */
export function addPacemaker(world: World, options: PacemakerOptions = {}): SimPacemaker {
  const hosts = world.hosts.filter(({ name }) => options.remote?.includes(name) !== true);
  const members = world.hosts.map((host, index) => newMember(host, index, !hosts.includes(host)));
  const configuration = makeConfiguration(options, world.hosts);
  const cluster: Cluster = {
    world,
    members,
    configuration,
    agents: { ...realAgents(configuration.masterForm), ...options.agents },
    faults: options.faults ?? {},
    fenceMs: options.fenceMs ?? 100,
    dcDeadtimeMs: options.dcDeadtimeMs ?? 4_000,
    logNotifications: options.logNotifications ?? false,
  };
  // Daemons, membership and the scheduler call each other. So these callbacks use `daemons`, which is created below.
  const changed = makeController(cluster, {
    mayLeave: (member) => daemons.mayLeave(member),
    fencedButAlive: (member) => daemons.kill(member),
  });
  const membership = makeMembership(cluster, changed);
  const twoNode = options.twoNode ?? hosts.length === 2;
  const corosync = simulatedCorosync(
    world,
    {
      hosts,
      twoNode,
      waitForAll: options.waitForAll ?? (twoNode || options.lastManStanding === true),
      lastManStanding: options.lastManStanding ?? false,
      tokenMs: options.tokenMs ?? defaultTokenMs(hosts.length),
    },
    {
      formed: (ring, restarted) =>
        membership.ringFormed(
          ring,
          members.filter(({ host }) => restarted.includes(host)),
        ),
    },
  );
  const daemons: Daemons = makeDaemons(cluster, corosync, membership, changed);
  world.hooks.push({
    poweredOff: (host) => daemons.dies(memberOf(host)),
    booted: (host) => {
      if (options.startAtBoot !== false) daemons.start(memberOf(host));
    },
  });
  const pacemaker = makeSimPacemaker(cluster, daemons, changed);
  addCrmPrograms(cluster, changed, pacemaker.setPermanentAttribute);
  addStonithAdmin(cluster, { changed, fencedButAlive: daemons.kill });
  for (const member of members) writeCib(cluster, member);
  watchRemoteNodes(cluster, changed);

  return pacemaker;

  function memberOf(host: SimHost): Member {
    const member = members.find((one) => one.host === host);
    if (member === undefined) throw new Error(`${host.name} is no host of this cluster`);
    return member;
  }
}

function newMember(host: SimHost, index: number, isRemote: boolean): Member {
  return {
    host,
    name: host.name,
    id: index + 1,
    isRemote,
    pacemaker: 'stopped',
    run: 0,
    startedMs: 0,
    partition: undefined,
    history: newHistory(),
    monitors: new Map(),
    calls: new Set(),
    attributes: new Map(),
    fencings: [],
    properties: { version: 0, sets: new Map() },
  };
}
