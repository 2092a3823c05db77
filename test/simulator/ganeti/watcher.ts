// ganeti-watcher: it starts daemons and instances, and reconnects mirrors.

import type { Daemon } from '../../../src/ganeti/daemons.ts';
import type { Opcode } from '../../../src/ganeti/opcodes.ts';
import { SCENARIO_START_MS } from '../world/process.ts';
import { findNode, type InstanceEntry } from './config.ts';
import { startDaemon } from './daemons.ts';
import { readSsconfMaster } from './network.ts';
import { endDaemon } from './processes.ts';
import { isUnfinished } from './queue.ts';
import {
  createTask,
  DATA_DIR,
  type Ganeti,
  type GanetiHost,
  isWorking,
  type Task,
  wallClockSeconds,
} from './state.ts';

const PAUSE_FILE = `${DATA_DIR}/watcher.pause`;

/** Submits a job, and returns its ID if luxid has accepted it. */
type SubmitJob = (op: Opcode) => number | undefined;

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
export async function runWatcher(ganeti: Ganeti, ganetiHost: GanetiHost, submit: SubmitJob): Promise<void> {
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
  await watchInstances(ganeti, task, submit);
}

/** The interval at which the watcher asks whether its job has ended. */
const JOB_POLL_MS = 1_000;

/**
 * Starts the instances that are down, and records shutdowns by users. When those jobs have ended, it activates
 * the DRBD disks that need it, even if the start of their guest has just failed. It judges the nodes only once,
 * at the beginning (lib/watcher/__init__.py, _GroupWatcher and _VerifyDisks).
 */
async function watchInstances(ganeti: Ganeti, task: Task, submit: SubmitJob): Promise<void> {
  const master = task.ganetiHost;
  const config = master.wconfdConfig;
  if (config === undefined) return;

  const isOffline = (node = ''): boolean => findNode(config, node)?.offline === true;
  const reachable = Object.values(config.instances).filter(
    ({ primary_node }) => findAnsweringHost(ganeti, master, primary_node) !== undefined,
  );

  const jobs = reachable
    .map((entry) => planRestart(ganeti, entry))
    .filter((op) => op !== undefined)
    .map(submit);
  const isPending = (id: number | undefined): boolean => {
    const job = id === undefined ? undefined : master.jobs.get(id);
    return job !== undefined && isUnfinished(job);
  };
  while (jobs.some(isPending) && isWorking(master, 'ganeti-luxid')) await task.sleep(JOB_POLL_MS);

  for (const { name, secondary_node } of reachable) {
    if (!isOffline(secondary_node) && needsActivation(ganeti, master, name)) {
      submit({ OP_ID: 'OP_INSTANCE_ACTIVATE_DISKS', instance_name: name });
    }
  }
}

/** Returns the host of a node if Ganeti would call it, and it would answer. */
function findAnsweringHost(ganeti: Ganeti, master: GanetiHost, node: string): GanetiHost | undefined {
  const config = master.wconfdConfig;
  const to = ganeti.findHost(node);
  if (config === undefined || to === undefined || findNode(config, node)?.offline === true) return undefined;

  return isWorking(to, 'ganeti-noded') && ganeti.world.connected(master.host, to.host) ? to : undefined;
}

/** Returns the opcode that starts an instance which is down, or that records its shutdown by a user. */
function planRestart(ganeti: Ganeti, { name, primary_node, admin_state }: InstanceEntry): Opcode | undefined {
  const primary = ganeti.findHost(primary_node);
  if (admin_state !== 'up' || primary === undefined) return undefined;
  if (primary.userDown.has(name)) return { OP_ID: 'OP_INSTANCE_SHUTDOWN', instance_name: name };

  // luxid does not list a process without a runtime file (observed with Ganeti 3.0.2).
  const isListed = primary.guests.has(name) && primary.runtimes.has(name);
  return isListed ? undefined : { OP_ID: 'OP_INSTANCE_STARTUP', instance_name: name };
}

/**
 * Whether a node reports that its end of an active mirror is missing, standalone or diskless
 * (lib/cmdlib/group.py, _VerifyDrbdStates; lib/backend.py, DrbdNeedsActivation).
 */
function needsActivation(ganeti: Ganeti, master: GanetiHost, name: string): boolean {
  const entry = Object.values(master.wconfdConfig?.instances ?? {}).find((other) => other.name === name);
  if (entry?.secondary_node === undefined || !entry.disks_active) return false;

  return [entry.primary_node, entry.secondary_node]
    .map((node) => findAnsweringHost(ganeti, master, node))
    .filter((host) => host !== undefined)
    .some(({ drbd, failedDisks }) => drbd.get(name)?.isStandAlone !== false || failedDisks.has(name));
}
