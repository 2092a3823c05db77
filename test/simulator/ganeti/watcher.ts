// ganeti-watcher: it starts daemons and instances, and reconnects mirrors.

import type { Daemon } from '../../../src/ganeti/daemons.ts';
import type { Opcode } from '../../../src/ganeti/opcodes.ts';
import { SCENARIO_START_MS } from '../world/process.ts';
import { findNode, type InstanceEntry } from './config.ts';
import { startDaemon } from './daemons.ts';
import { readSsconfMaster } from './network.ts';
import { endDaemon } from './processes.ts';
import { createTask, DATA_DIR, type Ganeti, type GanetiHost, isWorking, wallClockSeconds } from './state.ts';

const PAUSE_FILE = `${DATA_DIR}/watcher.pause`;

/**
 * Simulates `gnt-cluster watcher pause`. The file on each host holds the end of the pause, in seconds since
 * the epoch.
 */
export function pauseWatcher({ world }: Ganeti, ms: number): void {
  for (const host of world.hosts) {
    host.disk.put(PAUSE_FILE, `${wallClockSeconds(host, world.clock.now() + ms, SCENARIO_START_MS)}\n`);
  }
}

function isPaused({ world }: Ganeti, { host }: GanetiHost): boolean {
  const read = host.disk.read(PAUSE_FILE);
  return (
    read.kind === 'ok' && Number(read.value) > wallClockSeconds(host, world.clock.now(), SCENARIO_START_MS)
  );
}

/**
 * Runs ganeti-watcher once, which starts missing daemons and, on the master, submits jobs for instances. A
 * daemon that hangs counts as running.
 */
export async function runWatcher(
  ganeti: Ganeti,
  ganetiHost: GanetiHost,
  submit: (op: Opcode) => void,
): Promise<void> {
  if (isPaused(ganeti, ganetiHost)) return;

  const task = createTask(ganeti, ganetiHost);
  const masterDaemons: readonly Daemon[] = ['ganeti-luxid', 'ganeti-rapi', 'ganeti-wconfd'];
  const nodeDaemons: readonly Daemon[] = ['ganeti-noded', 'ganeti-confd', 'ganeti-mond'];
  const isMaster = readSsconfMaster(ganetiHost) === ganetiHost.host.ganetiName;

  // rapi is the only daemon from which the watcher expects an answer (lib/watcher/__init__.py,
  // IsRapiResponding).
  const rapi = ganetiHost.daemons.get('ganeti-rapi');
  if (isMaster && rapi !== undefined && rapi.state !== 'working') {
    endDaemon(ganeti, ganetiHost, 'ganeti-rapi', rapi.state === 'refusing' ? 'terminated' : 'killed');
  }

  for (const daemon of isMaster ? [...nodeDaemons, ...masterDaemons] : nodeDaemons) {
    if (ganetiHost.daemons.has(daemon)) continue;
    const started = await startDaemon(ganeti, task, daemon, { noVoting: false, forceNode: false });
    ganeti.world.log(ganetiHost.host, `watcher: start ${daemon}: exit ${started.code}`);
  }

  if (!isMaster) return;
  for (const op of planInstanceJobs(ganeti, ganetiHost)) submit(op);
}

/**
 * Returns the opcodes that start instances that are down, record shutdowns by users and reconnect mirrors.
 */
function planInstanceJobs(ganeti: Ganeti, ganetiHost: GanetiHost): readonly Opcode[] {
  const config = ganetiHost.wconfdConfig;
  if (config === undefined) return [];

  const isAnswering = (to: GanetiHost | undefined): to is GanetiHost =>
    to !== undefined &&
    findNode(config, to.host.ganetiName)?.offline !== true &&
    isWorking(to, 'ganeti-noded') &&
    ganeti.world.connected(ganetiHost.host, to.host);

  const planJob = (entry: InstanceEntry): Opcode | undefined => {
    const { name } = entry;
    const primary = ganeti.findHost(entry.primary_node);
    const secondary = ganeti.findHost(entry.secondary_node ?? '');
    if (entry.admin_state !== 'up' || !isAnswering(primary)) return undefined;
    if (primary.userDown.has(name)) return { OP_ID: 'OP_INSTANCE_SHUTDOWN', instance_name: name };

    // luxid does not list a process without a runtime file (observed with Ganeti 3.0.2).
    const isListed = primary.guests.has(name) && primary.runtimes.has(name);
    if (!isListed) return { OP_ID: 'OP_INSTANCE_STARTUP', instance_name: name };

    const isSeparated =
      isAnswering(secondary) &&
      [primary, secondary].some(({ drbd }) => drbd.get(name)?.isStandAlone !== false);
    return isSeparated ? { OP_ID: 'OP_INSTANCE_ACTIVATE_DISKS', instance_name: name } : undefined;
  };

  return Object.values(config.instances)
    .map(planJob)
    .filter((op) => op !== undefined);
}
