// The commands and views with which scenarios and tests act as Ganeti's administrator.

import type { Daemon } from '../../../src/ganeti/daemons.ts';
import type { Opcode } from '../../../src/ganeti/opcodes.ts';
import { SCENARIO_START_MS } from '../world/process.ts';
import type { SimHost } from '../world/world.ts';
import {
  type Configuration,
  countCandidates,
  findMasterEntry,
  findNode,
  type InstanceEntry,
  type NodeEntry,
  withNode,
} from './config.ts';
import { type ProgramResult, startDaemon, stopDaemon } from './daemons.ts';
import { beginResize } from './drbd-devices.ts';
import { simulateMasterFailover } from './failover.ts';
import { killGuest, shutDownFromInside, wakeGuest } from './guests.ts';
import { listAbleNodes, listRealInstances, type RealInstance } from './instances.ts';
import { answerLuxi } from './luxi.ts';
import { failDisk, settleMirrors } from './mirrors.ts';
import {
  bringUpMasterIp,
  commitConfig,
  readConfig,
  readMasterIp,
  removeAddress,
  toNodeUuid,
  writeConfigFiles,
} from './network.ts';
import { endDaemon, setDaemonState } from './processes.ts';
import { findDaemon } from './programs.ts';
import { killJobs } from './queue.ts';
import {
  createTask,
  DATA_DIR,
  type Ganeti,
  type GanetiFaults,
  type GanetiHost,
  type GuestWrites,
  isWorking,
  mustExist,
  type Qemu,
  RUN_DIR,
  runInBackground,
  type SimJob,
  type Task,
  wallClockSeconds,
} from './state.ts';
import { pauseWatcher, runWatcher } from './watcher.ts';

/** What an administrator can do and see. Actions return at once. Their effects follow in simulated time. */
export interface SimGaneti extends GanetiCommands, HostActions, GuestActions, GanetiQueries {
  readonly faults: GanetiFaults;
}

/** Ganeti's own commands. */
interface GanetiCommands {
  /** Submits a job on the master. Returns the job id, or undefined if no luxid accepts the job. */
  submit(ops: readonly Opcode[]): number | undefined;
  cancel(job: number): void;
  setOffline(node: string, isOn: boolean): number | undefined;
  setDrained(node: string, isOn: boolean): number | undefined;
  setCandidate(node: string, isOn: boolean): number | undefined;
  addClusterTag(tag: string): number | undefined;
  removeClusterTag(tag: string): number | undefined;
  /** Adds or removes tags. `name` is the full name of an instance or a node, or the name of a node group. */
  changeTags(
    kind: 'instance' | 'node' | 'nodegroup',
    name: string,
    change: 'OP_TAGS_SET' | 'OP_TAGS_DEL',
    tags: readonly string[],
  ): number | undefined;
  /** Submits a job that holds the locks of these nodes. If one of them dies, the job waits for an hour. */
  delayJob(seconds: number, nodes?: readonly string[]): number | undefined;
  redistribute(): number | undefined;
  activateMasterIp(): void;
  drainQueue(isOn: boolean): void;
  readd(node: string): void;
  pauseWatcher(ms: number): void;
  /** Runs `gnt-cluster master-failover` on this host. */
  masterFailover(host: string, options?: { readonly noVoting?: boolean }): void;
}

/** Changes to the daemons, files and addresses of a host. */
interface HostActions {
  /** Starts a daemon. All methods accept its short or its full name: `luxid` or `ganeti-luxid`. */
  startDaemon(host: string, daemon: string): void;
  stopDaemon(host: string, daemon: string): void;
  killDaemon(host: string, daemon: string): void;
  hangDaemon(host: string, daemon: string, manner?: 'refusing' | 'stuck' | 'suspended'): void;
  slowDaemon(host: string, daemon: string, lagMs: number): void;
  wakeDaemon(host: string, daemon: string): void;
  removePidFile(host: string, daemon: string): void;
  corruptSsconf(host: string, key: string, text: string): void;
  removeSsconf(host: string, key: string): void;
  removeMasterIp(host: string): void;
  ignorePowerCycles(host: string): void;
  runWatcher(host: string): void;
}

/** Actions on a guest, wherever it runs. `name` is always the full name of the instance. */
interface GuestActions {
  killGuest(name: string): void;
  /** Kills the processes of the running jobs on all hosts. */
  killJobs(onlyId?: number): void;
  shutDownFromInside(name: string): void;
  pressPowerButton(name: string): void;
  /** Makes QEMU stop the guest, as after a disk error or a `stop` in its monitor. */
  pauseGuest(name: string, status: 'io-error' | 'paused'): void;
  continueGuest(name: string): void;
  rebootAndExit(name: string): void;
  /** Makes the volume under the instance's DRBD device fail on `host`, which is a Pacemaker name. */
  failDisk(name: string, host: string): void;
  resizeDisk(name: string): void;
  setGuestWrites(name: string, outcome: GuestWrites): void;
  changeDrbd(change: Partial<Pick<Ganeti['drbd'], 'hasPolicy' | 'protocol'>>): void;
  /** Cuts the DRBD network of the given hosts, and restores it on all other hosts. */
  cutMirrors(hosts: readonly string[]): void;
}

/** Queries about the real state of the simulated cluster. */
interface GanetiQueries {
  /** The configuration on this host's disk. */
  configOf(host: string): Configuration | undefined;
  /** The configuration of the working master, or of the last one if there is none. */
  validConfig(): Configuration;
  /** Returns the nodes of the valid configuration. */
  nodes(): readonly NodeEntry[];
  isOffline(node: string): boolean;
  offlineNodes(): readonly string[];
  /** Returns the Ganeti name of the master in the valid configuration. */
  masterByConfig(): string;
  /** Hosts on which luxid runs. */
  hostsWithLuxid(): readonly SimHost[];
  daemonState(host: string, daemon: string): 'running' | 'hung' | 'stopped';
  /** Whether a daemon on this host still waits for the vote, or the init script still runs. */
  isStarting(host: string): boolean;
  /** The jobs of the queue with the highest job id. */
  jobs(): readonly SimJob[];
  /** The queue on this host's disk. A luxid on this host knows only these jobs. */
  jobsOn(host: string): readonly SimJob[];
  /** Returns the instances of the valid configuration, and where they really run. */
  instances(): readonly RealInstance[];
  /** The online nodes that have the parts, the memory and the data to run this instance now. */
  listAbleNodes(entry: InstanceEntry): readonly string[];
}

/** Returns the interface through which scenarios and tests control the simulated Ganeti. */
export function createGanetiAdministrator(ganeti: Ganeti): SimGaneti {
  return {
    faults: ganeti.faults,
    ...createCommands(ganeti),
    ...createHostActions(ganeti),
    ...createGuestActions(ganeti),
    ...createQueries(ganeti),
  };
}

function hostOf(ganeti: Ganeti, name: string): GanetiHost {
  return ganeti.hostState(mustExist(ganeti.world.host(name), name));
}

/**
 * Returns the configuration of the working master, or of the last one if there is none. Serial numbers do not
 * identify it, because the losing side of a fork may have the highest one.
 */
function validConfig({ hosts, latestMaster }: Ganeti): Configuration {
  const isStillMaster = latestMaster?.daemons.has('ganeti-wconfd') === true;
  const working = isStillMaster ? [] : hosts.filter(({ daemons }) => daemons.has('ganeti-luxid'));

  for (const host of [...working, latestMaster, ...hosts]) {
    const config = host && readConfig(host);
    if (config !== undefined) {
      return config;
    }
  }
  throw new Error('no host of the simulated world has a configuration');
}

function createCommands(ganeti: Ganeti): GanetiCommands {
  const toGanetiName = (name: string): string => hostOf(ganeti, name).host.ganetiName;
  const modify = (node: string, change: Readonly<Record<string, unknown>>): number | undefined =>
    submitAsAdministrator(ganeti, [
      { OP_ID: 'OP_NODE_SET_PARAMS', node_name: toGanetiName(node), ...change },
    ]);
  const tag = (
    opId: 'OP_TAGS_SET' | 'OP_TAGS_DEL',
    kind: 'cluster' | 'node',
    name: string,
    text: string,
  ): number | undefined => submitAsAdministrator(ganeti, [{ OP_ID: opId, kind, name, tags: [text] }]);

  return {
    submit: (ops) => submitAsAdministrator(ganeti, ops),
    cancel: (job) => void callMasterLuxid(ganeti, 'CancelJob', [job, false]),
    setOffline: (name, isOn) => modify(name, { offline: isOn }),
    setDrained: (name, isOn) => modify(name, { drained: isOn }),
    setCandidate: (name, isOn) => modify(name, { master_candidate: isOn }),
    addClusterTag: (text) => tag('OP_TAGS_SET', 'cluster', '', text),
    removeClusterTag: (text) => tag('OP_TAGS_DEL', 'cluster', '', text),
    changeTags: (kind, name, opId, tags) =>
      submitAsAdministrator(ganeti, [{ OP_ID: opId, kind, name, tags }]),
    delayJob: (seconds, nodes = []) =>
      submitAsAdministrator(ganeti, [
        {
          OP_ID: 'OP_TEST_DELAY',
          duration: seconds,
          on_master: false,
          on_nodes: nodes.map(toGanetiName),
          no_locks: false,
        },
      ]),
    redistribute: () => submitAsAdministrator(ganeti, [{ OP_ID: 'OP_CLUSTER_REDIST_CONF' }]),
    activateMasterIp: () => activateMasterIp(ganeti),
    drainQueue: (isOn) => void callMasterLuxid(ganeti, 'SetDrainFlag', [isOn]),
    pauseWatcher: (ms) => pauseWatcher(ganeti, ms),
    readd: (name) => readd(ganeti, toGanetiName(name)),
    masterFailover: (name, { noVoting = false } = {}) =>
      runInBackground(simulateMasterFailover(ganeti, createTask(ganeti, hostOf(ganeti, name)), noVoting)),
  };
}

function createHostActions(ganeti: Ganeti): HostActions {
  const ssconf = (key: string): string => `${DATA_DIR}/ssconf_${key}`;
  const defaultArgs = { noVoting: false, forceNode: false };

  return {
    startDaemon: (name, daemon) =>
      runInBackground(
        startDaemon(ganeti, createTask(ganeti, hostOf(ganeti, name)), daemonOf(daemon), defaultArgs),
      ),
    stopDaemon: (name, daemon) =>
      runInBackground(stopDaemon(ganeti, createTask(ganeti, hostOf(ganeti, name)), daemonOf(daemon))),
    killDaemon: (name, daemon) => endDaemon(ganeti, hostOf(ganeti, name), daemonOf(daemon), 'killed'),
    hangDaemon: (name, daemon, manner = 'suspended') =>
      setDaemonState(ganeti, hostOf(ganeti, name), daemonOf(daemon), manner),
    slowDaemon: (name, daemon, lagMs) => {
      const host = hostOf(ganeti, name);
      host.lagsMs = { ...host.lagsMs, [daemonOf(daemon)]: lagMs };
    },
    wakeDaemon: (name, daemon) => setDaemonState(ganeti, hostOf(ganeti, name), daemonOf(daemon), 'working'),
    removePidFile: (name, daemon) =>
      void hostOf(ganeti, name).host.disk.remove(`${RUN_DIR}/${daemonOf(daemon)}.pid`),
    corruptSsconf: (name, key, text) =>
      hostOf(ganeti, name).host.disk.put(ssconf(key), text, { mode: 0o444 }),
    removeSsconf: (name, key) => void hostOf(ganeti, name).host.disk.remove(ssconf(key)),
    ignorePowerCycles: (name) => {
      hostOf(ganeti, name).ignoresPowerCycle = true;
    },
    removeMasterIp: (name) => {
      const ganetiHost = hostOf(ganeti, name);
      removeAddress(ganeti, ganetiHost, readMasterIp(ganetiHost) ?? '');
    },
    runWatcher: (name) => {
      const here = hostOf(ganeti, name);
      const submit = (op: Opcode): number | undefined =>
        isWorking(here, 'ganeti-luxid') ? submitAsAdministrator(ganeti, [op], here) : undefined;
      runInBackground(runWatcher(ganeti, here, submit));
    },
  };
}

function createGuestActions(ganeti: Ganeti): GuestActions {
  const whereItRuns = (act: (ganetiHost: GanetiHost, name: string, qemu: Qemu) => void) => (name: string) => {
    for (const ganetiHost of ganeti.hosts) {
      const qemu = ganetiHost.guests.get(name);
      if (qemu?.status === 'running') act(ganetiHost, name, qemu);
    }
  };

  return {
    failDisk: (name, host) => failDisk(ganeti, hostOf(ganeti, host), name),
    resizeDisk: whereItRuns((ganetiHost, name) => beginResize(ganeti, ganetiHost, name)),
    setGuestWrites: (name, outcome) => {
      ganeti.faults.guestWrites = new Map(ganeti.faults.guestWrites).set(name, outcome);
    },
    changeDrbd: (change) => Object.assign(ganeti.drbd, change),
    cutMirrors: (hosts) => {
      ganeti.faults.cutMirrors = hosts;
      settleMirrors(ganeti);
    },
    killJobs: (onlyId) => {
      for (const ganetiHost of ganeti.hosts.values()) killJobs(ganetiHost, onlyId);
    },
    killGuest: whereItRuns((ganetiHost, name) => killGuest(ganeti, ganetiHost, name, 'is killed')),
    shutDownFromInside: whereItRuns((ganetiHost, name) => shutDownFromInside(ganeti, ganetiHost, name)),
    pressPowerButton: whereItRuns((ganetiHost, name) => {
      killGuest(ganeti, ganetiHost, name, 'is powered off');
      ganetiHost.poweredOff.add(name);
    }),
    rebootAndExit: whereItRuns((ganetiHost, name) => {
      killGuest(ganeti, ganetiHost, name, 'reboots, and its QEMU exits');
      for (const names of [ganetiHost.poweredOff, ganetiHost.exitsAtReboot]) names.add(name);
    }),
    pauseGuest: (name, status) =>
      whereItRuns((_, __, qemu) => {
        qemu.status = status;
      })(name),
    continueGuest: (name) => {
      for (const ganetiHost of ganeti.hosts) {
        if (ganetiHost.guests.has(name)) wakeGuest(ganeti, ganetiHost, name);
      }
    },
  };
}

function createQueries(ganeti: Ganeti): GanetiQueries {
  const node = (name: string): NodeEntry | undefined =>
    validConfig(ganeti).nodes[toNodeUuid(hostOf(ganeti, name))];

  return {
    configOf: (name) => readConfig(hostOf(ganeti, name)),
    validConfig: () => validConfig(ganeti),
    nodes: () => Object.values(validConfig(ganeti).nodes),
    isOffline: (name) => node(name)?.offline === true,
    offlineNodes: () =>
      Object.values(validConfig(ganeti).nodes)
        .filter(({ offline }) => offline)
        .map(({ name }) => name),
    masterByConfig: () => findMasterEntry(validConfig(ganeti))?.name ?? '',
    hostsWithLuxid: () =>
      ganeti.hosts.filter(({ daemons }) => daemons.has('ganeti-luxid')).map(({ host }) => host),
    daemonState: (name, daemon) => {
      const process = hostOf(ganeti, name).daemons.get(daemonOf(daemon));
      if (process === undefined) return 'stopped';
      return process.state === 'working' ? 'running' : 'hung';
    },
    isStarting: (name) => hostOf(ganeti, name).starting.size > 0,
    jobs: () => {
      const [first] = ganeti.hosts.toSorted(
        (left, right) => right.lastJob - left.lastJob || configSerial(right) - configSerial(left),
      );
      return [...(first?.jobs.values() ?? [])];
    },
    jobsOn: (name) => [...hostOf(ganeti, name).jobs.values()],
    listAbleNodes: (entry) => listAbleNodes(ganeti, validConfig(ganeti), entry),
    instances: () => listRealInstances(ganeti, validConfig(ganeti)),
  };
}

function daemonOf(name: string): Daemon {
  return mustExist(findDaemon(name), name);
}

/**
 * Returns whether luxid works on this host and the configuration here names this host as master. Several hosts may do
 * this at once.
 */
function isActingAsMaster(ganetiHost: GanetiHost): boolean {
  const config = readConfig(ganetiHost);
  return (
    isWorking(ganetiHost, 'ganeti-luxid') &&
    config !== undefined &&
    findMasterEntry(config)?.name === ganetiHost.host.ganetiName
  );
}

/** The time that a readd spends on ssh, keys and Python before it calls the node. */
const READD_MS = 4_000;

/** How many times Ganeti saves a node whose role changes. */
const ROLE_CHANGE_SAVES = 2;

/**
 * Finds the host on which an administrator would type commands. If several hosts act as master, it is the one with
 * the newest configuration.
 */
function findActingMaster(ganeti: Ganeti): GanetiHost | undefined {
  const [first] = ganeti.hosts
    .filter((ganetiHost) => ganetiHost.host.on && isActingAsMaster(ganetiHost))
    .sort((left, right) => configSerial(right) - configSerial(left));
  return first;
}

function activateMasterIp(ganeti: Ganeti): void {
  const master = findActingMaster(ganeti);
  if (master === undefined) {
    ganeti.world.log(undefined, 'activate-master-ip: no luxid answers');
  } else {
    runInBackground(bringUpMasterIp(ganeti, createTask(ganeti, master)));
  }
}

function configSerial(ganetiHost: GanetiHost): number {
  return readConfig(ganetiHost)?.serial_no ?? -1;
}

/**
 * Sends a request to the master's luxid, as a client does. If this fails, it logs the reason and returns undefined.
 */
function callMasterLuxid(
  ganeti: Ganeti,
  method: string,
  args: readonly unknown[],
  ganetiHost = findActingMaster(ganeti),
): unknown {
  if (ganetiHost === undefined) {
    ganeti.world.log(undefined, `${method}: no luxid answers`);
    return undefined;
  }

  const answer = answerLuxi(ganeti, ganetiHost, { method, args });
  const { success, result }: Readonly<Record<string, unknown>> =
    typeof answer === 'object' && answer !== null ? { ...answer } : {};
  if (success === true) return result;

  ganeti.world.log(ganetiHost.host, `${method} refused: ${JSON.stringify(result)}`);
  return undefined;
}

function submitAsAdministrator(ganeti: Ganeti, ops: readonly Opcode[], on?: GanetiHost): number | undefined {
  const reason = [['gnt:client:gnt-node', '', 0]];
  const id = callMasterLuxid(ganeti, 'SubmitJob', [ops.map((op) => ({ reason, depends: null, ...op }))], on);
  return typeof id === 'number' ? id : undefined;
}

/** Simulates `gnt-node add --readd`: writes new ssconf files, resets the node's flags and starts noded. */
function readd(ganeti: Ganeti, name: string): void {
  const ganetiHost = findActingMaster(ganeti);
  const target = ganeti.findHost(name);
  if (ganetiHost === undefined || target === undefined) {
    ganeti.world.log(undefined, `readd ${name}: no luxid answers`);
    return;
  }

  runInBackground(
    readdFrom(ganeti, createTask(ganeti, ganetiHost), target).then(({ code, text }) =>
      ganeti.world.log(ganetiHost.host, `readd ${name}: exit ${code}${text === '' ? '' : `: ${text}`}`),
    ),
  );
}

async function readdFrom(ganeti: Ganeti, task: Task, target: GanetiHost): Promise<ProgramResult> {
  const { world } = ganeti;
  const { ganetiHost } = task;

  await task.sleep(READD_MS);
  if (!world.connected(ganetiHost.host, target.host)) return { code: 1, text: 'ssh: no route to host' };

  const { wconfdConfig: memory } = ganetiHost;
  const node = memory === undefined ? undefined : findNode(memory, target.host.ganetiName);
  if (memory === undefined || node === undefined) return { code: 1, text: 'wconfd does not answer' };

  // Reset the flags, and promote the node if the pool of master candidates is not full.
  const nowSeconds = wallClockSeconds(ganetiHost.host, world.clock.now(), SCENARIO_START_MS);
  const reset = withNode(
    memory,
    node,
    { offline: false, drained: false, powered: true },
    nowSeconds,
    ROLE_CHANGE_SAVES,
  );
  const stats = countCandidates(reset);
  const isPromoted = node.master_candidate || stats.now < stats.desired;
  const next = withNode(reset, node, { master_candidate: isPromoted }, nowSeconds, 1);

  writeConfigFiles(target, next);
  await startDaemon(ganeti, createTask(ganeti, target), 'ganeti-noded', {
    noVoting: false,
    forceNode: false,
  });
  await task.sleep(0);

  const saved = commitConfig(ganeti, ganetiHost, next);
  if (saved.kind === 'failed') return { code: 1, text: saved.message };

  await ganetiHost.distributing?.catch(() => {});
  return { code: 0, text: '' };
}
