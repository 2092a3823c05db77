// The marker files that record which roles were started or given up on this host.

import type { Attempt } from '../env/attempt.ts';
import type { Env, Files } from '../env/env.ts';
import {
  KNOWN_OFFLINE,
  MAINTD_PID_FILE,
  MASTER_IP_MISSING,
  MASTER_STARTED,
  MASTER_STARTING,
  MASTER_STEPPED_DOWN,
  NO_VOTING,
  NO_VOTING_ENV,
  NODE_STARTED,
  OLD_CONFIG_ACCEPTED,
  PROMOTABLE_STARTED,
} from '../env/paths.ts';
import { isOwnerRunning, ownerLine, readText } from '../env/process.ts';
import { ssconfPath } from '../ganeti/ssconf.ts';
import { isNumber, type LastingFile, replaceLastingFile } from './state-file.ts';

/**
 * Whether luxid and wconfd start without Ganeti's vote, however they are started. Only checks two files, because
 * `monitor` calls this.
 */
export function isNoVoting({ files }: { readonly files: Files }): boolean {
  return [NO_VOTING, NO_VOTING_ENV].some((file) => files.stat(file).kind !== 'missing');
}

/**
 * Makes luxid and wconfd vote again at their next start. Only removes files: this works on a full disk, and a stop
 * has only a second for it.
 */
export function restoreVoting({ files }: { readonly files: Files }): Attempt {
  const results = [NO_VOTING_ENV, NO_VOTING].map((file) => files.remove(file));
  return results.find(({ kind }) => kind === 'failed') ?? { kind: 'done' };
}

/**
 * What this agent did with the master role since the last boot. `started`: took or confirmed it. `stepped-down`: gave
 * it up, while Ganeti's files still name this node. A reboot deletes this record in /run, because Ganeti's files on
 * this node may be outdated then.
 */
export type RunState = 'started' | 'stepped-down' | 'none';

export function readRunState(env: Env): RunState {
  if (env.files.stat(MASTER_STEPPED_DOWN).kind === 'file') return 'stepped-down';
  return env.files.stat(MASTER_STARTED).kind === 'file' ? 'started' : 'none';
}

export function markMasterStarted(env: Env): Attempt {
  const removed = env.files.remove(MASTER_STEPPED_DOWN);
  return removed.kind === 'failed' ? removed : env.files.write(MASTER_STARTED, `${env.clock.now()}\n`);
}

/**
 * After the role was taken or found here, saves whether the master IP is still missing. If another host still has the
 * address after 30 s, Ganeti's failover goes on without it. luxid at boot does not wait for it at all.
 */
export function saveMasterIpState({ files, clock }: Env, hasMasterIp: boolean): void {
  if (hasMasterIp) {
    files.remove(MASTER_IP_MISSING);
  } else {
    files.write(MASTER_IP_MISSING, `${clock.now()}\n`);
  }
}

/**
 * Whether this master has not had the master IP since it took the role. The monitor only shows this. If it failed,
 * Pacemaker would try the role on each candidate in turn, until it runs nowhere.
 */
export function isStartedWithoutIp(env: Env): boolean {
  return env.files.stat(MASTER_IP_MISSING).kind === 'file';
}

/** Whether this node has the master role, but not the master IP. Reads only a few files, because `monitor` calls it. */
export function isMasterIpMissing(env: Env): boolean {
  if (!isStartedWithoutIp(env) && readRunState(env) !== 'started') return false;
  const masterIp = readText(env, ssconfPath('master_ip')).trim();
  return masterIp !== '' && !env.host.addresses().includes(masterIp);
}

/**
 * Removes files first, because this works on a full disk. Without `master.started`, the next monitor asks the other
 * nodes. To get the role back, this node must win Ganeti's vote.
 */
export function markSteppedDown(env: Env): Attempt {
  const removed = [env.files.remove(MASTER_STARTED), restoreVoting(env)].find(
    ({ kind }) => kind === 'failed',
  );
  const written = env.files.write(MASTER_STEPPED_DOWN, `${env.clock.now()}\n`);
  return removed ?? written;
}

/** Whether the maintenance daemon runs here. It may be stuck: see `readDaemonProgress`. */
export function isMaintenanceDaemonRunning(env: Env): boolean {
  return isOwnerRunning(env, readText(env, MAINTD_PID_FILE));
}

/** Whether a `start` of the master role is running on this host. */
export function isRoleStarting(env: Env): boolean {
  return isOwnerRunning(env, readText(env, MASTER_STARTING));
}

/**
 * Whether Pacemaker has started the node role here. Without this record, a monitor after a stop would report
 * "running". Then Pacemaker would treat every node as active, and `ocf-tester` would reject the agent.
 */
export function isNodeStarted(env: Env): boolean {
  return env.files.stat(NODE_STARTED).kind === 'file';
}

/** Fails if it is not known whether the node role is started. */
export function checkRunStateReadable(env: Env): Attempt {
  const stat = env.files.stat(NODE_STARTED);
  return stat.kind === 'unreadable' ? { kind: 'failed', message: stat.message } : { kind: 'done' };
}

export function markNodeStarted(env: Env): Attempt {
  return env.files.write(NODE_STARTED, `${env.clock.now()}\n`);
}

export function markNodeStopped(env: Env): Attempt {
  return env.files.remove(NODE_STARTED);
}

/**
 * Whether Pacemaker has started a promotable instance here, promoted or not. The run state of the master role shows
 * whether it is promoted. A reboot deletes this record in /run.
 */
export function isPromotableStarted(env: Env): boolean {
  return env.files.stat(PROMOTABLE_STARTED).kind === 'file';
}

export function markPromotableStarted(env: Env): Attempt {
  return env.files.write(PROMOTABLE_STARTED, `${env.clock.now()}\n`);
}

export function markPromotableStopped(env: Env): Attempt {
  return env.files.remove(PROMOTABLE_STARTED);
}

/** The minimum for a stop: records that neither the instance nor the master role runs here. */
export function markAllStopped(env: Env): Attempt {
  const steppedDown = markSteppedDown(env);
  const inactive = markPromotableStopped(env);
  return steppedDown.kind === 'failed' ? steppedDown : inactive;
}

/**
 * Runs `start` while a file shows the node agent on this host that the master role is being taken. The other
 * candidates name the old master until they have loaded the new configuration. Without the file, the node agent would
 * treat this node as a master with a stale configuration.
 */
export async function withStartMarker<T>(env: Env, start: () => Promise<T>): Promise<T> {
  env.files.write(MASTER_STARTING, ownerLine(env));
  try {
    return await start();
  } finally {
    env.files.remove(MASTER_STARTING);
  }
}

const OFFLINE_FILE: LastingFile = { path: KNOWN_OFFLINE, rewrite: (serial) => isNumber(serial) && serial };

/**
 * Records that the configuration here is outdated until it reaches this serial. The record survives a reboot, because
 * the outdated configuration does. A higher serial that is already recorded stays.
 */
export function rememberOffline({ files }: Env, serial: number): void {
  const isRecorded = Number(readText({ files }, KNOWN_OFFLINE)) >= serial;
  if (!isRecorded) {
    replaceLastingFile({ files }, OFFLINE_FILE, `${serial}\n`);
  }
}

export function forgetOffline({ files }: Env): void {
  if (files.stat(KNOWN_OFFLINE).kind === 'file') replaceLastingFile({ files }, OFFLINE_FILE, undefined);
}

/** The consent is for the failure of now, not for a later one. */
const OLD_CONFIG_ACCEPTED_MS = 600_000;

/** For ten minutes, the master role starts on this node even if a newer configuration may exist. */
export function acceptOldConfiguration({ files }: Env): Attempt {
  return files.write(OLD_CONFIG_ACCEPTED, '');
}

export function isOldConfigurationAccepted({ files, clock }: Env): boolean {
  const file = files.stat(OLD_CONFIG_ACCEPTED);
  return file.kind === 'file' && Math.abs(clock.now() - file.mtimeMs) < OLD_CONFIG_ACCEPTED_MS;
}
