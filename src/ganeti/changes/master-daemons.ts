// Stops the master daemons on this host, and activates or removes the master IP.

import { failure } from '../../env/attempt.ts';
import type { Env } from '../../env/env.ts';
import { readText } from '../../env/process.ts';
import { runTool } from '../../env/tools.ts';
import {
  type DaemonResult,
  findGanetiProcesses,
  isManagedBySystemd,
  isRootProcess,
  MASTER_DAEMONS,
  MAX_PROCESSES,
  processAgeMs,
  readDaemonState,
  VOTING_DAEMONS,
} from '../daemons.ts';
import { asList, asRecord, parseJson } from '../json.ts';
import { ssconfPath } from '../ssconf.ts';
import { runDaemonUtil, stopDaemon } from './daemons.ts';

const POLL_MS = 100;

const MASTER_IP_FILE = ssconfPath('master_ip');

const UNKNOWN_MASTER_IP = failure(`the master IP is unknown: ${MASTER_IP_FILE} is unreadable`);

/**
 * Removes the master IP from this host without noded, luxid or a hook. An isolated master must release the address
 * even if these fail, because another node takes it over. The prefix length is read from the interface:
 * ssconf_master_netmask may have been changed without effect on the interface. An address that ssconf also gives to a
 * node is not removed.
 */
export async function deactivateMasterIp(env: Env, budgetMs = 5000): Promise<DaemonResult> {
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
 * Activates the master IP with a job of Ganeti. Ganeti's script first checks that no other host has the address, and
 * the hooks run. This needs a working luxid. When luxid starts, it activates the address itself.
 */
export async function activateMasterIp(env: Env, budgetMs = 15_000): Promise<DaemonResult> {
  const ip = readMasterIp(env);
  if (ip === undefined) return UNKNOWN_MASTER_IP;
  if (env.host.addresses().includes(ip)) return { kind: 'done', how: '' };
  const ran = await runTool(env, ['gnt-cluster', 'activate-master-ip'], budgetMs);
  if (env.host.addresses().includes(ip)) return { kind: 'done', how: `activated the master IP ${ip}` };
  return failure(`the master IP ${ip} did not come up${ran.kind === 'failed' ? `: ${ran.message}` : ''}`);
}

/** Waits until this host has the master IP. That takes some seconds after the start of luxid. */
export async function awaitMasterIp(env: Env, timeoutMs: number): Promise<DaemonResult> {
  const endMs = env.clock.monotonic() + timeoutMs;
  const ip = readMasterIp(env);
  while (ip !== undefined && env.clock.monotonic() < endMs) {
    if (env.host.addresses().includes(ip)) return { kind: 'done', how: '' };
    await env.clock.sleep(POLL_MS);
  }
  return failure(`the master IP ${ip ?? ''} did not come up within ${timeoutMs} ms`);
}

/** Reads the output of `ip -json address show`. */
function readIpAssignments(text: string, ip: string) {
  return asList(parseJson(text)).flatMap((link) => {
    const { ifname: device, addr_info: addresses } = asRecord(link);
    if (typeof device !== 'string') return [];
    const entries = asList(addresses).map(asRecord);
    return entries.flatMap(({ local, prefixlen }) =>
      local === ip && typeof prefixlen === 'number' ? [{ device, prefix: prefixlen }] : [],
    );
  });
}

function isNodeAddress(env: Env, ip: string): boolean {
  const lines = ['node_primary_ips', 'node_secondary_ips'].flatMap((key) =>
    readText(env, ssconfPath(key)).split('\n'),
  );
  return lines.some((line) => line.split(' ')[1] === ip);
}

function readMasterIp(env: Env): string | undefined {
  const text = readText(env, MASTER_IP_FILE).trim();
  return text === '' || /\s/.test(text) ? undefined : text;
}

type VotingDaemon = (typeof VOTING_DAEMONS)[number];

/**
 * After the start of luxid, noded's script first checks whether another host has the address. This takes 2 to 3 s.
 */
export const MASTER_IP_TIMEOUT_MS = 8000;

/**
 * Stops the master daemons on this host and removes the master IP. If one step fails, the other steps still run.
 * After the start of luxid, noded runs a script that activates the address, even if luxid is stopped meanwhile. So if
 * luxid started a few seconds ago, this first waits for the address and then removes it.
 */
export async function stopMasterDaemons(env: Env, budgetMs = 20_000): Promise<DaemonResult> {
  const endMs = env.clock.monotonic() + budgetMs;
  const luxid = readDaemonState(env, 'ganeti-luxid');
  const ageMs = luxid.kind === 'running' ? processAgeMs(env, luxid.pid) : undefined;
  const stopped = await stopLeftoverMasterDaemons(env, budgetMs / 2);
  if (ageMs !== undefined && ageMs < MASTER_IP_TIMEOUT_MS) {
    await awaitMasterIp(env, Math.min(MASTER_IP_TIMEOUT_MS - ageMs, remainingMs(env, endMs) / 2));
  }
  return combineResults([stopped, await deactivateMasterIp(env, remainingMs(env, endMs))]);
}

/** Stops the three daemons and their jobs, but leaves the master IP. `how` is empty if nothing was done. */
export async function stopLeftoverMasterDaemons(env: Env, budgetMs = 16_000): Promise<DaemonResult> {
  const results: DaemonResult[] = [];
  for (const daemon of MASTER_DAEMONS) {
    results.push(await stopDaemon(env, daemon, budgetMs / MASTER_DAEMONS.length));
  }

  // Most stops of the role leave the daemons running, and must not pay for loading this module.
  const { killLocalJobs } = await import('./jobs.ts');
  killLocalJobs(env);
  return combineResults(results);
}

/** Returns the remaining time in milliseconds. It is at least 1 s, so that the last step is always tried. */
export function remainingMs(env: Env, endMs: number): number {
  return Math.max(1000, endMs - env.clock.monotonic());
}

export function combineResults(results: readonly DaemonResult[]): DaemonResult {
  const failures = results.flatMap((result) => (result.kind === 'failed' ? [result.message] : []));
  if (failures.length > 0) return failure(failures.join('; '));
  const how = results.flatMap((result) => (result.kind === 'done' && result.how !== '' ? [result.how] : []));
  return { kind: 'done', how: how.join(', ') };
}

const SYSTEMD_STOP_TIMEOUT_MS = 4_000;

/** The process name of `/etc/init.d/ganeti`. At boot it can be the name of a link, for example `S20ganeti`. */
const INIT_SCRIPT = /^(?:S\d\d)?ganeti$/;

const START_ARGUMENT = /\0(?:start|restart|force-reload)\0/;

/**
 * Stops luxid and wconfd if they are still starting, so that they do not come up later. Daemons that already run are
 * not stopped. `how` is empty if none was starting.
 * Scenario: `an-old-master-in-standby-that-boots-during-a-failover-starts-no-luxid`.
 */
export async function endStartingDaemons(env: Env, budgetMs: number): Promise<DaemonResult> {
  const endMs = env.clock.monotonic() + budgetMs;
  const stopRequested = new Map<number, VotingDaemon>();
  for (;;) {
    const { voters, byScript, isComplete } = findStartingDaemons(env);
    if (voters.length === 0 && !byScript) {
      if (!isComplete) {
        return failure(`more than ${MAX_PROCESSES} processes run here, so some were not looked at`);
      }
      const ended = [...new Set(stopRequested.values())].map(
        (daemon) => `stopped ${daemon}, which was still starting`,
      );
      return { kind: 'done', how: ended.join(', ') };
    }
    if (env.clock.monotonic() >= endMs) {
      const names = voters.map(({ daemon, pid }) => `${daemon} (pid ${pid})`);
      const starting = names.length > 0 ? names.join(', ') : '/etc/init.d/ganeti';
      return failure(`still starting after ${budgetMs} ms: ${starting}`);
    }
    for (const { daemon, pid } of voters) {
      // After a signal systemd would start the daemon again.
      if (isManagedBySystemd(env)) {
        await runDaemonUtil(env, ['stop', daemon], SYSTEMD_STOP_TIMEOUT_MS);
      } else {
        env.host.signal(pid, stopRequested.has(pid) ? 'SIGKILL' : 'SIGTERM');
      }
      stopRequested.set(pid, daemon);
    }
    await env.clock.sleep(POLL_MS);
  }
}

/** `byScript`: the init script runs. It starts one daemon after the other, so the next can appear after one is stopped. */
function findStartingDaemons(env: Env) {
  const down = VOTING_DAEMONS.filter((daemon) => readDaemonState(env, daemon).kind !== 'running');
  const toDaemon = (name: string) => down.filter((daemon) => daemon === name);
  const { found, isComplete } = findGanetiProcesses(
    env,
    (name) => toDaemon(name).length > 0 || INIT_SCRIPT.test(name),
  );
  const voters = found.flatMap(({ pid, name }) => toDaemon(name).map((daemon) => ({ daemon, pid })));
  const byScript = found.some(
    ({ pid, name }) =>
      INIT_SCRIPT.test(name) &&
      isRootProcess(env, pid) &&
      START_ARGUMENT.test(readText(env, `/proc/${pid}/cmdline`)),
  );
  return { voters, byScript, isComplete };
}
