// Stops the master daemons on this host, and activates or removes the master IP.

import { failure } from '../../env/attempt.ts';
import type { Env } from '../../env/env.ts';
import { readFileOrEmpty } from '../../env/process.ts';
import { isRootProcess } from '../../env/process-identity.ts';
import { runTool } from '../../env/tools.ts';
import {
  type DaemonStartStopResult,
  findGanetiProcesses,
  isManagedBySystemd,
  MASTER_DAEMONS,
  MAX_SCANNED_PROCESSES,
  readDaemonState,
  readProcessAgeMs,
  VOTING_DAEMONS,
} from '../daemons.ts';
import { asList, asRecord, parseJson } from '../json.ts';
import { ssconfPath } from '../ssconf.ts';
import { runDaemonUtil, stopDaemon } from './daemons.ts';

const POLL_MS = 100;

const MASTER_IP_FILE = ssconfPath('master_ip');

const UNKNOWN_MASTER_IP = failure(`the master IP is unknown: ${MASTER_IP_FILE} is unreadable`);

/**
 * Removes the master IP from this host with `ip address del`. Fails if it is also a node's own address.
 *
 * An isolated master must release the IP even if noded, luxid or a hook is broken, because another node takes
 * it over.
 *
 * The prefix length is read from the interface, since ssconf_master_netmask may no longer match it.
 */
export async function deactivateMasterIp(env: Env, budgetMs = 5000): Promise<DaemonStartStopResult> {
  const ip = readMasterIp(env);
  if (ip === undefined) return UNKNOWN_MASTER_IP;
  if (!env.host.addresses().includes(ip)) return { kind: 'done', how: '' };
  if (isNodeAddress(env, ip)) {
    return failure(`the master IP ${ip} is a node's own address; it was left in place`);
  }

  const shown = await runTool(env, ['ip', '-json', 'address', 'show', 'to', ip], budgetMs / 2);
  for (const { device, prefix } of readIpAssignments(shown.value ?? '', ip)) {
    await runTool(env, ['ip', 'address', 'del', `${ip}/${prefix}`, 'dev', device], budgetMs / 2);
  }

  if (env.host.addresses().includes(ip)) {
    return failure(`the master IP ${ip} could not be taken off this host`);
  }
  return { kind: 'done', how: `removed the master IP ${ip}` };
}

/**
 * Activates the master IP with `gnt-cluster activate-master-ip`, which needs a working luxid.
 *
 * Ganeti runs its hooks, and checks that no other host has the address. A luxid that has just started
 * activates the address without this call.
 */
export async function activateMasterIp(env: Env, budgetMs = 15_000): Promise<DaemonStartStopResult> {
  const ip = readMasterIp(env);
  if (ip === undefined) return UNKNOWN_MASTER_IP;
  if (env.host.addresses().includes(ip)) return { kind: 'done', how: '' };

  const ran = await runTool(env, ['gnt-cluster', 'activate-master-ip'], budgetMs);
  if (env.host.addresses().includes(ip)) return { kind: 'done', how: `activated the master IP ${ip}` };

  const details = ran.kind === 'failed' ? `: ${ran.message}` : '';
  return failure(`the master IP ${ip} did not come up${details}`);
}

/** Waits until this host has the master IP. That takes some seconds after the start of luxid. */
export async function awaitMasterIp(env: Env, timeoutMs: number): Promise<DaemonStartStopResult> {
  const endMs = env.clock.monotonic() + timeoutMs;
  const ip = readMasterIp(env);

  while (ip !== undefined && env.clock.monotonic() < endMs) {
    if (env.host.addresses().includes(ip)) return { kind: 'done', how: '' };
    await env.clock.sleep(POLL_MS);
  }

  return failure(`the master IP ${ip ?? ''} did not come up within ${timeoutMs} ms`);
}

interface IpAssignment {
  readonly device: string;
  readonly prefix: number;
}

/** Returns the interfaces to which `ip` is assigned, from the output of `ip -json address show`. */
function readIpAssignments(text: string, ip: string): readonly IpAssignment[] {
  const assignments: IpAssignment[] = [];

  for (const link of asList(parseJson(text))) {
    const { ifname: device, addr_info: addresses } = asRecord(link);
    if (typeof device !== 'string') continue;

    for (const { local, prefixlen } of asList(addresses).map(asRecord)) {
      if (local === ip && typeof prefixlen === 'number') assignments.push({ device, prefix: prefixlen });
    }
  }

  return assignments;
}

function isNodeAddress(env: Env, ip: string): boolean {
  const lines = ['node_primary_ips', 'node_secondary_ips'].flatMap((key) =>
    readFileOrEmpty(env, ssconfPath(key)).split('\n'),
  );
  return lines.some((line) => line.split(' ')[1] === ip);
}

function readMasterIp(env: Env): string | undefined {
  const text = readFileOrEmpty(env, MASTER_IP_FILE).trim();
  return text === '' || /\s/.test(text) ? undefined : text;
}

type VotingDaemon = (typeof VOTING_DAEMONS)[number];

/**
 * How long the master IP may take to come up after luxid starts. noded's script first checks that no other
 * host has the address, which takes 2 to 3 s.
 */
export const MASTER_IP_TIMEOUT_MS = 8000;

/**
 * Stops the master daemons on this host and removes the master IP. If one step fails, the others still run.
 */
export async function stopMasterDaemons(env: Env, budgetMs = 20_000): Promise<DaemonStartStopResult> {
  const endMs = env.clock.monotonic() + budgetMs;
  const luxid = readDaemonState(env, 'ganeti-luxid');
  const ageMs = luxid.kind === 'running' ? readProcessAgeMs(env, luxid.pid) : undefined;

  const stopped = await stopLeftoverMasterDaemons(env, budgetMs / 2);

  // A starting luxid tells noded to activate the master IP, and stopping luxid does not cancel that. So if
  // luxid had only just started, wait for the IP to appear before removing it.
  if (ageMs !== undefined && ageMs < MASTER_IP_TIMEOUT_MS) {
    await awaitMasterIp(env, Math.min(MASTER_IP_TIMEOUT_MS - ageMs, msUntilDeadline(env, endMs) / 2));
  }

  return mergeDaemonStartStopResults([stopped, await deactivateMasterIp(env, msUntilDeadline(env, endMs))]);
}

/**
 * Stops luxid, rapi, wconfd and the local jobs, but keeps the master IP. The result's description (`how`) is
 * empty if no daemon was running.
 */
export async function stopLeftoverMasterDaemons(env: Env, budgetMs = 16_000): Promise<DaemonStartStopResult> {
  const results: DaemonStartStopResult[] = [];
  for (const daemon of MASTER_DAEMONS) {
    results.push(await stopDaemon(env, daemon, budgetMs / MASTER_DAEMONS.length));
  }

  // The import is lazy, because most stops of the master role leave the daemons running and never need
  // jobs.ts.
  const { killLocalJobs } = await import('./jobs.ts');
  killLocalJobs(env);
  return mergeDaemonStartStopResults(results);
}

/**
 * Returns the milliseconds until the monotonic time `endMs`, for use as a timeout. The result is at least 1
 * s, so that a command is still attempted when the time has run out.
 */
export function msUntilDeadline(env: Env, endMs: number): number {
  return Math.max(1000, endMs - env.clock.monotonic());
}

/**
 * Merges the results of several daemon starts or stops. Returns a failure with all error messages if any has
 * failed, and otherwise a success that lists everything that was done.
 */
export function mergeDaemonStartStopResults(
  results: readonly DaemonStartStopResult[],
): DaemonStartStopResult {
  const failures = results.filter((result) => result.kind === 'failed').map(({ message }) => message);
  if (failures.length > 0) return failure(failures.join('; '));

  const steps = results.filter((result) => result.kind === 'done').map(({ how }) => how);
  return { kind: 'done', how: steps.filter((how) => how !== '').join(', ') };
}

const SYSTEMD_STOP_TIMEOUT_MS = 4_000;

/**
 * The process name of `/etc/init.d/ganeti`. At boot it can be the name of a link, for example `S20ganeti`.
 */
const INIT_SCRIPT = /^(?:S\d\d)?ganeti$/;

const START_ARGUMENT = /\0(?:start|restart|force-reload)\0/;

/**
 * Stops luxid and wconfd if they are still starting, so that they do not come up later. Daemons that already
 * run are not stopped. The result's description (`how`) is empty if none was starting.
 * Scenario: `an-old-master-in-standby-that-boots-during-a-failover-starts-no-luxid`.
 */
export async function abortMasterDaemonStartups(env: Env, budgetMs: number): Promise<DaemonStartStopResult> {
  const endMs = env.clock.monotonic() + budgetMs;
  const stopRequested = new Map<number, VotingDaemon>();

  for (;;) {
    const { voters, isInitScriptRunning, isComplete } = findStartingDaemons(env);
    const isAnyStarting = voters.length > 0 || isInitScriptRunning;
    if (!isAnyStarting && !isComplete) {
      return failure(`more than ${MAX_SCANNED_PROCESSES} processes run here, so some were not looked at`);
    }
    if (!isAnyStarting) break;

    if (env.clock.monotonic() >= endMs) {
      const starting =
        voters.map(({ daemon, pid }) => `${daemon} (pid ${pid})`).join(', ') || '/etc/init.d/ganeti';
      return failure(`still starting after ${budgetMs} ms: ${starting}`);
    }

    await requestStops(env, voters, stopRequested);
    await env.clock.sleep(POLL_MS);
  }

  const stopped = [...new Set(stopRequested.values())];
  return {
    kind: 'done',
    how: stopped.map((daemon) => `stopped ${daemon}, which was still starting`).join(', '),
  };
}

interface VotingProcess {
  readonly daemon: VotingDaemon;
  readonly pid: number;
}

/**
 * Tells luxid and wconfd processes that are still starting to stop. Records their PIDs in `stopRequested`.
 *
 * Without systemd, a process gets SIGTERM on the first call and SIGKILL on later calls.
 */
async function requestStops(
  env: Env,
  voters: readonly VotingProcess[],
  stopRequested: Map<number, VotingDaemon>,
): Promise<void> {
  for (const { daemon, pid } of voters) {
    // Under systemd, stop the daemon through daemon-util, because systemd would restart it after a signal.
    if (isManagedBySystemd(env)) {
      await runDaemonUtil(env, ['stop', daemon], SYSTEMD_STOP_TIMEOUT_MS);
    } else {
      env.host.signal(pid, stopRequested.has(pid) ? 'SIGKILL' : 'SIGTERM');
    }
    stopRequested.set(pid, daemon);
  }
}

interface StartingDaemons {
  /** The processes of luxid and wconfd that have not written their pid files yet. */
  readonly voters: readonly VotingProcess[];
  /** Whether the init script is starting the daemons one by one, so that another may still appear. */
  readonly isInitScriptRunning: boolean;
  /** Whether all processes of this host were examined. */
  readonly isComplete: boolean;
}

function findStartingDaemons(env: Env): StartingDaemons {
  const down = VOTING_DAEMONS.filter((daemon) => readDaemonState(env, daemon).kind !== 'running');
  const findDaemon = (name: string): VotingDaemon | undefined => down.find((daemon) => daemon === name);
  const { found, isComplete } = findGanetiProcesses(
    env,
    (name) => findDaemon(name) !== undefined || INIT_SCRIPT.test(name),
  );

  const voters: VotingProcess[] = [];
  for (const { pid, name } of found) {
    const daemon = findDaemon(name);
    if (daemon !== undefined) voters.push({ daemon, pid });
  }

  const isInitScriptRunning = found.some(
    ({ pid, name }) =>
      INIT_SCRIPT.test(name) &&
      isRootProcess(env, pid) &&
      START_ARGUMENT.test(readFileOrEmpty(env, `/proc/${pid}/cmdline`)),
  );
  return { voters, isInitScriptRunning, isComplete };
}
