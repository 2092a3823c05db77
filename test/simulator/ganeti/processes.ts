// Ganeti's daemons as the kernel sees them: processes, signals and /proc.

import type { Daemon } from '../../../src/ganeti/daemons.ts';
import {
  type DaemonProcess,
  type Ganeti,
  type GanetiHost,
  isResponding,
  RUN_DIR,
  type StartingProcess,
} from './state.ts';

/**
 * The first id in the separate range for starting processes. Scenario logs contain names that are made from
 * the normal process ids, so those must not change.
 */
const FIRST_STARTING_PID = 50_001;

/** Adds a process that has no pid file: a daemon that waits for the vote, or the init script. Any signal ends it. */
export function addStartingProcess(ganetiHost: GanetiHost, comm: string, cmdline: string): number {
  const { host } = ganetiHost;
  const pid = FIRST_STARTING_PID + ganetiHost.startingCount++;
  let resolveKilled: (ending: 'killed') => void = () => {};
  const killed = new Promise<'killed'>((resolve) => {
    resolveKilled = resolve;
  });

  const process: StartingProcess = { killed, isRunning: true };
  ganetiHost.starting.set(pid, process);
  host.pids.set(pid, {
    signal: () => {
      removeStartingProcess(ganetiHost, pid);
      resolveKilled('killed');
    },
  });

  host.disk.put(`/proc/${pid}/comm`, `${comm}\n`);
  host.disk.put(`/proc/${pid}/cmdline`, cmdline);
  host.disk.put(`/proc/${pid}/stat`, `${pid} (${comm}) S 1`);
  host.disk.put(`/proc/${pid}/status`, 'Uid:\t0\t0\t0\t0\n');
  return pid;
}

export function removeStartingProcess(ganetiHost: GanetiHost, pid: number): void {
  const process = ganetiHost.starting.get(pid);
  if (process === undefined) return;

  process.isRunning = false;
  ganetiHost.starting.delete(pid);
  ganetiHost.host.pids.delete(pid);
  for (const file of ['comm', 'cmdline', 'stat', 'status']) {
    ganetiHost.host.disk.remove(`/proc/${pid}/${file}`);
  }
}

/** The unit in which `/proc` counts the start time of a process (USER_HZ). */
const MS_PER_TICK = 10;

/** The time that a daemon needs to exit after SIGTERM. */
const SIGTERM_MS = 100;

const DAEMON_TCP_PORTS: Readonly<Partial<Record<Daemon, number>>> = {
  'ganeti-noded': 1811,
  'ganeti-mond': 1815,
  'ganeti-rapi': 5080,
};

const DAEMON_UDP_PORTS: Readonly<Partial<Record<Daemon, number>>> = { 'ganeti-confd': 1814 };

/** Adds the process of a daemon, with its pid file and its files in `/proc`. */
export function addDaemonProcess(ganeti: Ganeti, ganetiHost: GanetiHost, daemon: Daemon): DaemonProcess {
  const { world } = ganeti;
  const { host } = ganetiHost;
  const pid = host.nextPid();
  const running: DaemonProcess = { daemon, pid, state: 'working', isRunning: true, listeners: new Set() };
  ganetiHost.daemons.set(daemon, running);
  ganetiHost.staleSockets.delete(daemon);

  host.pids.set(pid, {
    signal: (signal) => {
      if (signal === 'SIGKILL') {
        endDaemon(ganeti, ganetiHost, daemon, 'killed');
      } else if (isResponding(running)) {
        world.clock.after(SIGTERM_MS, () => {
          if (running.isRunning) endDaemon(ganeti, ganetiHost, daemon, 'terminated');
        });
      }
    },
  });

  host.disk.put(`${RUN_DIR}/${daemon}.pid`, `${pid}\n`);
  host.disk.put(`/proc/${pid}/comm`, `${daemon}\n`);
  host.disk.put(`/proc/${pid}/cmdline`, `/usr/sbin/${daemon}\0`);
  writeProcStat(ganeti, ganetiHost, running);
  if (daemon === 'ganeti-luxid') world.log(host, 'luxid up');
  return running;
}

/** Ends a daemon. `killed` leaves the pid file and the socket behind, as a crash does. */
export function endDaemon(
  ganeti: Ganeti,
  ganetiHost: GanetiHost,
  daemon: Daemon,
  ending: 'killed' | 'terminated',
): void {
  const running = ganetiHost.daemons.get(daemon);
  if (running === undefined) return;

  const { host } = ganetiHost;
  running.isRunning = false;
  ganetiHost.daemons.delete(daemon);
  host.pids.delete(running.pid);
  for (const file of ['comm', 'cmdline', 'stat']) host.disk.remove(`/proc/${running.pid}/${file}`);

  if (ending === 'terminated') {
    host.disk.remove(`${RUN_DIR}/${daemon}.pid`);
  } else {
    ganetiHost.staleSockets.add(daemon);
  }

  if (daemon === 'ganeti-wconfd') {
    ganetiHost.wconfdConfig = undefined;
    ganetiHost.distributedSsconf = undefined;
  }
  if (daemon === 'ganeti-luxid') ganeti.world.log(host, 'luxid down');

  for (const onChange of [...running.listeners]) onChange();
  ganetiHost.daemonEnded(daemon);
}

/** Makes a running daemon hang, refuse requests or work again. */
export function setDaemonState(
  ganeti: Ganeti,
  ganetiHost: GanetiHost,
  daemon: Daemon,
  state: DaemonProcess['state'],
): void {
  const running = ganetiHost.daemons.get(daemon);
  if (running === undefined) return;

  running.state = state;
  writeProcStat(ganeti, ganetiHost, running);
  if (state === 'working') {
    for (const onChange of [...running.listeners]) onChange();
  }
}

/** Ends all Ganeti processes because the host goes down. Files in `/run` are lost anyway. */
export function endAllDaemons(ganetiHost: GanetiHost): void {
  const daemons = [...ganetiHost.daemons.values()];
  ganetiHost.daemons.clear();
  ganetiHost.staleSockets.clear();
  ganetiHost.wconfdConfig = undefined;
  ganetiHost.distributedSsconf = undefined;
  ganetiHost.distributing = undefined;

  for (const pid of [...ganetiHost.starting.keys()]) removeStartingProcess(ganetiHost, pid);
  for (const running of daemons) {
    running.isRunning = false;
    for (const file of ['comm', 'cmdline', 'stat']) {
      ganetiHost.host.disk.remove(`/proc/${running.pid}/${file}`);
    }
    for (const onChange of [...running.listeners]) onChange();
  }
}

function writeProcStat({ world }: Ganeti, { host, bootedMs }: GanetiHost, running: DaemonProcess): void {
  const path = `/proc/${running.pid}/stat`;
  const old = host.disk.read(path);
  const startTicks =
    old.kind === 'ok'
      ? (old.value.split(' ').at(-1) ?? '0')
      : `${Math.floor((world.clock.now() - bootedMs) / MS_PER_TICK)}`;

  const state = running.state === 'suspended' ? 'T' : 'S';
  // Fields 3 to 22 of proc(5). Only the first (state) and the last (start time) have a meaning here.
  const fields = [state, ...Array<string>(18).fill('0'), startTicks];
  host.disk.put(path, `${running.pid} (${running.daemon}) ${fields.join(' ')}`);
}

/** Adds the files in `/proc` that are computed at each read. */
export function addComputedProcFiles({ world }: Ganeti, ganetiHost: GanetiHost): void {
  const { computed } = ganetiHost.host.disk;
  computed.set(
    '/proc/uptime',
    () => `${((world.clock.now() - ganetiHost.bootedMs) / 1000).toFixed(2)} 0.00\n`,
  );
  computed.set('/proc/net/tcp', () => renderSocketTable(ganetiHost, DAEMON_TCP_PORTS, '0A'));
  computed.set('/proc/net/udp', () => renderSocketTable(ganetiHost, DAEMON_UDP_PORTS, '07'));
}

const SOCKET_TABLE_HEADER = '  sl  local_address rem_address   st\n';

function renderSocketTable(
  ganetiHost: GanetiHost,
  ports: Readonly<Partial<Record<Daemon, number>>>,
  state: string,
): string {
  let table = SOCKET_TABLE_HEADER;
  for (const daemon of ganetiHost.daemons.keys()) {
    const port = ports[daemon];
    if (port === undefined) continue;

    const hexPort = port.toString(16).toUpperCase().padStart(4, '0');
    table += `   0: 00000000:${hexPort} 00000000:0000 ${state}\n`;
  }
  return table;
}
