// The simulated `gnt-cluster master-failover`.

import { SCENARIO_START_MS } from '../world/process.ts';
import { findNode, withCluster } from './config.ts';
import {
  type ProgramResult,
  pollNodes,
  startDaemon,
  startMaster,
  stopDaemon,
  stopMaster,
} from './daemons.ts';
import {
  callNode,
  commitConfig,
  findAddressOwner,
  readConfig,
  readMasterIp,
  removeAddress,
} from './network.ts';
import { isQueueDrained, setQueueDrained } from './queue.ts';
import {
  createTask,
  DATA_DIR,
  type Ganeti,
  type GanetiHost,
  runInBackground,
  type Task,
  wallClockSeconds,
} from './state.ts';

/** Time that Python needs to start. */
const FAILOVER_START_MS = 400;

/** The duration of a check of the master IP if no host has it: the time until ARP gives up. */
const ARP_TIMEOUT_MS = 3_000;

const MASTER_IP_TIMEOUT_MS = 30_000;

/**
 * The first pause between two checks of the master IP. Each pause is half as long again (lib/bootstrap.py,
 * utils.Retry).
 */
const FIRST_PAUSE_MS = 1_000;

const MAX_PAUSE_MS = 5_000;

const STOP_MASTER_TIMEOUT_MS = 60_000;

const START_MASTER_TIMEOUT_MS = 300_000;

/** Simulates `gnt-cluster master-failover` on the task's host, with the steps of lib/bootstrap.py. */
export async function simulateMasterFailover(
  ganeti: Ganeti,
  task: Task,
  isNoVoting: boolean,
): Promise<ProgramResult> {
  const { world } = ganeti;
  const { host } = task.ganetiHost;
  const beganMs = world.clock.now();
  world.log(host, `master-failover started${isNoVoting ? ' without a vote' : ''}`);

  const ended = await failover(ganeti, task, isNoVoting);

  const seconds = ((world.clock.now() - beganMs) / 1000).toFixed(1);
  const [reason] = ended.text.split('\n');
  const detail = reason === '' ? '' : `: ${reason}`;
  world.log(host, `master-failover: exit ${ended.code} after ${seconds} s${detail}`);
  return ended;
}

async function failover(ganeti: Ganeti, task: Task, isNoVoting: boolean): Promise<ProgramResult> {
  const { ganetiHost } = task;
  const ownName = ganetiHost.host.ganetiName;
  const fault = ganeti.faults.failover?.(ganetiHost.host);
  await task.sleep(FAILOVER_START_MS);

  const readSsconf = (key: string): readonly string[] => {
    const read = ganetiHost.host.disk.read(`${DATA_DIR}/ssconf_${key}`);
    return read.kind === 'ok' ? read.value.split('\n').filter((line) => line !== '') : [];
  };
  const [oldMaster] = readSsconf('master_node');
  if (oldMaster === undefined) return { code: 2, text: 'Failure: configuration error: no master node' };

  if (!isNoVoting) {
    const poll = await pollNodes(ganeti, task, readSsconf('online_nodes'));
    // Ganeti also counts offline nodes in the total (observed on a real cluster).
    if (2 * poll.answered <= readSsconf('node_list').length) return failed(NO_MAJORITY);
  }

  if (oldMaster === ownName) {
    return failed(
      `This commands must be run on the node where you want the new master to be. ${ownName} is already the master`,
    );
  }
  if (!readSsconf('master_candidates').includes(ownName)) {
    return failed('This node is not among the nodes marked as master candidates.');
  }

  if (!isNoVoting) {
    const { winner } = await pollNodes(ganeti, task, readSsconf('node_list'));
    if (winner !== undefined && winner !== oldMaster) {
      return failed(
        `I have a wrong configuration, I believe the master is ${oldMaster} but the other nodes voted ${winner}. Please resync the configuration of this node.`,
      );
    }
  }

  if (fault === 'refused') return failed('Could not start the configuration daemon');
  const warnings: string[] = [];
  const failure = await moveRole(ganeti, task, oldMaster, warnings);
  if (failure !== undefined) return failure;
  if (fault === 'dies') return { code: 1, text: 'Killed' };

  const isComplete = await startNewMaster(ganeti, task, isNoVoting, warnings);
  return { code: isComplete && fault !== 'exit-1-after' ? 0 : 1, text: warnings.join('\n') };
}

/** Starts the master daemons and waits for the master IP. Returns false if it added a warning. */
async function startNewMaster(
  ganeti: Ganeti,
  task: Task,
  isNoVoting: boolean,
  warnings: string[],
): Promise<boolean> {
  const { ganetiHost } = task;
  const ownName = ganetiHost.host.ganetiName;
  const warningsBefore = warnings.length;

  const isIpDown = await waitForMasterIp(ganeti, task, false);
  if (!isIpDown) {
    warnings.push(
      'The master IP is still reachable after 30 seconds, continuing but activating the master IP on the current node will probably fail',
    );
  }

  if (isQueueDrained(ganetiHost)) setQueueDrained(ganeti, ganetiHost, false);
  const started = await runThroughNoded(ganeti, task, ganetiHost, START_MASTER_TIMEOUT_MS, (remoteTask) =>
    startMaster(ganeti, remoteTask, { noVoting: isNoVoting, forceNode: false }),
  );
  if (started.code !== 0) {
    warnings.push(
      `Could not start the master role on the new master ${ownName}, please check: ${started.text}`,
    );
  }

  const isIpUp = await waitForMasterIp(ganeti, task, true);
  if (!isIpUp) {
    warnings.push(
      `The master IP did not come up within 30 seconds; the cluster should still be working and reachable via ${ownName}, but not via the master IP address`,
    );
  }
  return warnings.length === warningsBefore;
}

/**
 * Starts a temporary wconfd, makes this node the master in the configuration, and stops the old master's daemons.
 * Returns undefined on success.
 */
async function moveRole(
  ganeti: Ganeti,
  task: Task,
  oldMaster: string,
  warnings: string[],
): Promise<ProgramResult | undefined> {
  const { ganetiHost } = task;
  const started = await startDaemon(ganeti, task, 'ganeti-wconfd', { noVoting: true, forceNode: true });
  const config = ganetiHost.wconfdConfig ?? readConfig(ganetiHost);
  if (started.code !== 0 || config === undefined) {
    return failed(`Could not start the configuration daemon: ${started.text}`);
  }

  const ownEntry = findNode(config, ganetiHost.host.ganetiName);
  const old = ganeti.findHost(oldMaster);
  try {
    if (ownEntry === undefined) return failed('Could not find new master node in cluster configuration.');
    const nowSeconds = wallClockSeconds(ganetiHost.host, ganeti.world.clock.now(), SCENARIO_START_MS);
    const saved = commitConfig(
      ganeti,
      ganetiHost,
      withCluster(config, { master_node: ownEntry.uuid }, nowSeconds),
    );
    if (saved.kind === 'failed') return failed(`Error while trying to set the new master: ${saved.message}`);
    ganeti.latestMaster = ganetiHost;
    await ganetiHost.distributing?.catch(() => {});
    await task.sleep(0);

    // The old master may be dead, so failures on it are only warnings.
    const ip = readMasterIp(ganetiHost);
    const dropped = await callNode(ganeti, task, old, (remoteHost) => {
      if (ip !== undefined) removeAddress(ganeti, remoteHost, ip);
    });
    if (dropped.kind === 'failed') warnings.push(`Could not disable the master IP: ${dropped.message}`);
    const stopped =
      old === undefined
        ? failed('unknown')
        : await runThroughNoded(ganeti, task, old, STOP_MASTER_TIMEOUT_MS, (remoteTask) =>
            stopMaster(ganeti, remoteTask),
          );
    if (stopped.code !== 0) {
      warnings.push(
        `Could not disable the master role on the old master ${oldMaster}, please disable manually: ${stopped.text}`,
      );
    }
  } finally {
    if (task.isRunning()) await stopDaemon(ganeti, task, 'ganeti-wconfd');
  }
  return undefined;
}

/** Lets noded on `to` do longer work. The work continues there even if the caller ends or reaches its time limit. */
async function runThroughNoded(
  ganeti: Ganeti,
  task: Task,
  to: GanetiHost,
  limitMs: number,
  act: (remoteTask: Task) => Promise<ProgramResult>,
): Promise<ProgramResult> {
  let ended: ProgramResult | undefined;
  const asked = await callNode(ganeti, task, to, (remoteHost) => {
    const work = act(createTask(ganeti, remoteHost)).then((result) => {
      ended = result;
    });
    runInBackground(work);
  });
  if (asked.kind === 'failed') return { code: 1, text: asked.message };

  const deadlineMs = ganeti.world.clock.now() + limitMs;
  while (ended === undefined) {
    if (ganeti.world.clock.now() >= deadlineMs) {
      return { code: 1, text: 'Error while executing the RPC: timed out' };
    }
    await task.sleep(50);
  }
  return ended;
}

/**
 * Waits until the master IP is reachable from here, or no longer reachable if `shouldBeUp` is false. Returns false after
 * the time limit.
 */
async function waitForMasterIp(ganeti: Ganeti, task: Task, shouldBeUp: boolean): Promise<boolean> {
  const { clock } = ganeti.world;
  const deadlineMs = clock.now() + MASTER_IP_TIMEOUT_MS;
  const ip = readMasterIp(task.ganetiHost);

  for (let pauseMs = FIRST_PAUSE_MS; ; pauseMs = Math.min(pauseMs * 1.5, MAX_PAUSE_MS)) {
    const owner = ip === undefined ? undefined : findAddressOwner(ganeti, task.ganetiHost, ip);
    if (owner === undefined) await task.sleep(ARP_TIMEOUT_MS);
    if ((owner !== undefined) === shouldBeUp) return true;
    if (clock.now() + pauseMs >= deadlineMs) return false;
    await task.sleep(pauseMs);
  }
}

const NO_MAJORITY =
  'Master-failover with voting is only possible if the majority of nodes are still healthy; use the --no-voting option after ensuring by other means that you have sufficiently exclusive access to the cluster.';

function failed(text: string): ProgramResult {
  return { code: 1, text };
}
