// Puts the simulated Ganeti together, and installs it on the hosts.

import { POLL_MS, runMaintenanceDaemon } from '../../../src/daemon/daemon.ts';
import type { CommandOutcome, Env } from '../../../src/env/env.ts';
import { INSTANCE_START_GATE_HOOKS } from '../../../src/ganeti/job-preconditions.ts';
import type { SimHost, World } from '../world/world.ts';
import { createGanetiAdministrator, type SimGaneti } from './administrator.ts';
import { installCephShortcut } from './ceph-shortcut.ts';
import type { Configuration } from './config.ts';
import { startAtBoot } from './daemons.ts';
import { leaveDiskLocks } from './disk-locks.ts';
import { installDrbd } from './drbd-tools.ts';
import { endGuests, startInitialGuests } from './guests.ts';
import { createInitialConfiguration, type GanetiOptions } from './initial.ts';
import { createCopies } from './instances.ts';
import { openSocket } from './luxi.ts';
import { settleMirrors } from './mirrors.ts';
import { writeConfigFiles } from './network.ts';
import { addQmpSocketFiles, openQmpSocket } from './noded-guests.ts';
import { answerConfdPacket, answerTcp } from './ports.ts';
import { addComputedProcFiles, endAllDaemons } from './processes.ts';
import { createGanetiPrograms } from './programs.ts';
import { handleDaemonEnd } from './queue.ts';
import {
  DATA_DIR,
  type Ganeti,
  type GanetiFaults,
  type GanetiHost,
  mustExist,
  runInBackground,
} from './state.ts';

const REBOOT_MS = 10_000;

/**
 * The time from a host's first boot until its instances start. All hosts must be on by then, because a copy
 * on a host that is still off would be outdated at once.
 */
const FIRST_RUN_MS = 1_000;

/** The default memory of a node, in MiB. */
const NODE_MEMORY = 16_384;

/** The default disk space of a node, in MiB. */
const NODE_DISK = 1_048_576;

/** Content of `hmac.key`, in base64. */
const HMAC_KEY = 'c2ltdWxhdGVk';

/**
 * Adds a Ganeti cluster to a simulated world whose hosts are all off. All hosts get the same configuration. Returns
 * what an administrator can do with this cluster.
 */
export function addGaneti(world: World, options: GanetiOptions = {}): SimGaneti {
  const faults: GanetiFaults = {};
  const hosts = world.hosts.map(makeHost);
  const byHost = new Map(hosts.map((ganetiHost) => [ganetiHost.host, ganetiHost]));
  const byName = new Map(hosts.map((ganetiHost) => [ganetiHost.host.ganetiName, ganetiHost]));
  const ganeti: Ganeti = {
    world,
    hosts,
    faults,
    shared: new Map(),
    mirrors: new Map(),
    drbd: {
      minors: new Map(options.instances?.map(({ name }, minor) => [name, minor])),
      protocol: 'C',
      hasPolicy: options.hasDrbdPolicy ?? false,
      waitsForHandshake: options.waitsForHandshake ?? false,
    },
    resyncs: new Map(),
    damages: new Map(),
    nodeMemory: ({ name }) => options.memoryOf?.[name] ?? options.nodeMemory ?? NODE_MEMORY,
    nodeDisk: options.nodeDisk ?? NODE_DISK,
    startAtBoot: options.startAtBoot ?? true,
    rebootMs: options.rebootMs ?? REBOOT_MS,
    settleMirrors: () => settleMirrors(ganeti),
    hostState: (host) => mustExist(byHost.get(host), host.name),
    findHost: (name) => byName.get(name),
  };

  const config = createInitialConfiguration(world, options);
  for (const ganetiHost of hosts) {
    installFiles(ganeti, ganetiHost, config);
    ganetiHost.daemonEnded = (daemon) => handleDaemonEnd(ganeti, ganetiHost, daemon);
  }
  createCopies(ganeti, config);
  if (options.instances?.some(({ template }) => template === 'drbd')) installDrbd(ganeti);
  installPrograms(ganeti);
  installCephShortcut(ganeti);

  followPowerAndNetwork(ganeti, config);
  return createGanetiAdministrator(ganeti);
}

/** Makes Ganeti's programs, sockets and ports available in the simulated world. */
function installPrograms(ganeti: Ganeti): void {
  const { world } = ganeti;
  for (const [name, program] of createGanetiPrograms(ganeti)) world.programs.set(name, program);
  world.programs.set('ganeti-maintd', (host) => startMaintenanceDaemon(world, host));

  world.services.push({
    unix: (host, path) =>
      openSocket(ganeti, ganeti.hostState(host), path) ?? openQmpSocket(ganeti, ganeti.hostState(host), path),
    udp: (to, port, payload) => answerConfdPacket(ganeti, ganeti.hostState(to), port, payload),
    tcp: (to, port, from) => answerTcp(ganeti, ganeti.hostState(to), port, ganeti.hostState(from)),
  });
}

/** Makes Ganeti react to boots, power failures and changes of the network. */
function followPowerAndNetwork(ganeti: Ganeti, config: Configuration): void {
  const { world } = ganeti;
  world.hooks.push({
    booted: (host) => {
      const ganetiHost = ganeti.hostState(host);
      ganetiHost.bootedMs = world.clock.now();
      if (host.boot === 1) {
        world.clock.after(FIRST_RUN_MS, () => startInitialGuests(ganeti, ganetiHost, config));
      }
      if (ganeti.startAtBoot) runInBackground(startAtBoot(ganeti, ganetiHost));
    },
    poweredOff: (host) => {
      const ganetiHost = ganeti.hostState(host);
      endAllDaemons(ganetiHost);
      leaveDiskLocks(ganeti, ganetiHost);
      endGuests(ganeti, ganetiHost);

      ganetiHost.jobProcesses.clear();
      ganetiHost.locks.clear();
      ganetiHost.pendingLocks.clear();
      ganetiHost.blocked.clear();
      ganetiHost.skipped.clear();
      ganetiHost.calls.clear();
    },
    networkChanged: () => settleMirrors(ganeti),
  });
}

/** A time limit that simulated time never reaches, because the maintenance daemon has none. */
const FOREVER_MS = 1e12;

/** A marker file that makes the maintenance daemon of its host crash at each start. */
export const BROKEN_MAINTD_FILE = '/etc/simulator/broken-maintd';

/** Runs the real daemon in the background. */
function startMaintenanceDaemon(world: World, host: SimHost): CommandOutcome {
  if (host.disk.stat(BROKEN_MAINTD_FILE).kind === 'file' || host.disk.fault === 'run-full') {
    return { kind: 'exited', code: 1, stdout: '', stderr: 'it ended with code 1', durationMs: 0 };
  }

  const run = async (env: Env): Promise<void> => {
    await runMaintenanceDaemon(env, { noVoting: true });
  };
  world.start(host, { vars: {}, timeoutMs: FOREVER_MS, pollsMs: Object.values(POLL_MS), run });
  return { kind: 'exited', code: 0, stdout: '', stderr: '', durationMs: 0 };
}

function makeHost(host: SimHost): GanetiHost {
  return {
    host,
    daemons: new Map(),
    starting: new Map(),
    startingCount: 0,
    staleSockets: new Set(),
    wconfdConfig: undefined,
    distributedSsconf: undefined,
    distributing: undefined,
    locks: new Map(),
    pendingLocks: new Map(),
    jobs: new Map(),
    lastJob: 0,
    inheritedJobs: [],
    jobProcesses: new Map(),
    guests: new Map(),
    runtimes: new Set(),
    userDown: new Set(),
    poweredOff: new Set(),
    exitsAtReboot: new Set(),
    backups: new Set(),
    drbd: new Map(),
    drbdHelper: '/bin/true',
    outdated: new Set(),
    peerOutdated: new Set(),
    failedDisks: new Set(),
    copies: new Map(),
    calls: new Set(),
    blocked: new Map(),
    skipped: new Map(),
    bootedMs: 0,
    daemonEnded: () => {},
  };
}

function installFiles(ganeti: Ganeti, ganetiHost: GanetiHost, config: Configuration): void {
  const { disk, ganetiName } = ganetiHost.host;
  for (const program of ['gnt-cluster', 'ganeti-noded', 'ganeti-mond']) {
    disk.put(`/usr/sbin/${program}`, '', { mode: 0o755 });
  }
  for (const hook of INSTANCE_START_GATE_HOOKS) {
    disk.put(`/etc/ganeti/hooks/${hook}.d/ganeti-ha`, '', { mode: 0o755 });
  }

  disk.put(`${DATA_DIR}/hmac.key`, HMAC_KEY, { base64: true, mode: 0o440 });
  disk.put(`${DATA_DIR}/server.pem`, 'server certificate\n', { mode: 0o440 });
  disk.put(`${DATA_DIR}/client.pem`, `certificate of ${ganetiName}\n`, { mode: 0o440 });
  disk.put(`${DATA_DIR}/queue/serial`, '0\n');
  for (const name of ['queue/version', 'rapi.pem']) disk.put(`${DATA_DIR}/${name}`, '1\n');

  const nodes = ganeti.world.hosts.map((host) => `${host.address} ${host.ganetiName} ${host.name}\n`);
  disk.put('/etc/hosts', `${nodes.join('')}${config.cluster.master_ip} ${config.cluster.cluster_name}\n`);
  writeConfigFiles(ganetiHost, config);
  addComputedProcFiles(ganeti, ganetiHost);
  addQmpSocketFiles(ganetiHost);
}
