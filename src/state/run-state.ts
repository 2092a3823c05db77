// The files that record whether the master role and the node role were started or stopped on this host.

import type { Attempt } from '../env/attempt.ts';
import type { Env, Files } from '../env/env.ts';
import {
  MAINTD_PID_FILE,
  MASTER_IP_MISSING_FILE,
  MASTER_STARTED_MARKER_FILE,
  MASTER_STARTING_MARKER_FILE,
  MASTER_STEPPED_DOWN_FILE,
  NO_VOTING_ENV_FILE,
  NO_VOTING_SHELL_FRAGMENT_FILE,
  NODE_RESOURCE_STARTED_FILE,
  OLD_GANETI_CONFIG_ACCEPTED_AT_FILE,
  OWN_NODE_MARKED_OFFLINE_FILE,
  PROMOTABLE_RESOURCE_STARTED_FILE,
} from '../env/paths.ts';
import { formatProcessIdentity, isSameProcessRunning, readFileOrEmpty } from '../env/process.ts';
import { ssconfPath } from '../ganeti/ssconf.ts';
import {
  hasFields,
  isNumber,
  type PersistentFile,
  readPersistentFile,
  replacePersistentFile,
} from './state-file.ts';

/**
 * Whether luxid and wconfd skip Ganeti's master vote, however they are started.
 * Checks only two files, because monitors call this function.
 */
export function isVotingDisabled({ files }: { readonly files: Files }): boolean {
  return [NO_VOTING_SHELL_FRAGMENT_FILE, NO_VOTING_ENV_FILE].some(
    (file) => files.stat(file).kind !== 'missing',
  );
}

/**
 * Makes luxid and wconfd hold Ganeti's master vote again at their next start. The function only removes
 * files, so it works on a full disk, and within the one second that the agent's `stop` action allows for it.
 */
export function restoreGanetiMasterVoting({ files }: { readonly files: Files }): Attempt {
  const results = [NO_VOTING_ENV_FILE, NO_VOTING_SHELL_FRAGMENT_FILE].map((file) => files.remove(file));
  return results.find(({ kind }) => kind === 'failed') ?? { kind: 'done' };
}

/**
 * What the resource agent has done with the master role since the last boot. The state is kept in /run, so
 * that a reboot clears it: another node may have become the master while this one was down.
 */
export type MasterRoleRunState =
  /** The resource agent has made this node the master, or has found that it already is. */
  | 'started'
  /**
   * The resource agent has given the master role up, although Ganeti's files may still name this node as
   * master.
   */
  | 'stepped-down'
  | 'none';

export function readMasterRoleRunState(env: Env): MasterRoleRunState {
  if (env.files.stat(MASTER_STEPPED_DOWN_FILE).kind === 'file') return 'stepped-down';
  return env.files.stat(MASTER_STARTED_MARKER_FILE).kind === 'file' ? 'started' : 'none';
}

/** Records that the master role has been started on this node. */
export function markMasterStarted(env: Env): Attempt {
  const removed = env.files.remove(MASTER_STEPPED_DOWN_FILE);
  return removed.kind === 'failed'
    ? removed
    : env.files.write(MASTER_STARTED_MARKER_FILE, `${env.clock.now()}\n`);
}

/**
 * Records whether the master role has started without the master IP. That can happen in two ways:
 * - Ganeti's master failover continues if another host still has the address after 30 s.
 * - At boot, luxid does not wait for the address at all.
 */
export function saveMasterIpState({ files, clock }: Env, hasMasterIp: boolean): void {
  if (hasMasterIp) {
    files.remove(MASTER_IP_MISSING_FILE);
  } else {
    files.write(MASTER_IP_MISSING_FILE, `${clock.now()}\n`);
  }
}

/**
 * Whether this master has lacked the master IP ever since it took the role.
 *
 * The monitor only warns about this. If the monitor failed, Pacemaker would try each candidate in turn, and
 * end up with no master.
 */
export function isMasterStartedWithoutIp(env: Env): boolean {
  return env.files.stat(MASTER_IP_MISSING_FILE).kind === 'file';
}

/** Whether this node has the master role but not the master IP. Reads only a few files, for the monitors. */
export function isMasterIpMissing(env: Env): boolean {
  if (!isMasterStartedWithoutIp(env) && readMasterRoleRunState(env) !== 'started') return false;

  const masterIp = readFileOrEmpty(env, ssconfPath('master_ip')).trim();
  return masterIp !== '' && !env.host.addresses().includes(masterIp);
}

/**
 * Records that this node has given up the master role. To get the role back, it must win Ganeti's vote.
 */
export function markMasterSteppedDown(env: Env): Attempt {
  // Remove files before writing one, because removing works even on a full disk. If the write then fails, the
  // missing `master.started` still makes the next monitor ask the other nodes who the master is.
  const removed = env.files.remove(MASTER_STARTED_MARKER_FILE);
  const restored = restoreGanetiMasterVoting(env);
  const written = env.files.write(MASTER_STEPPED_DOWN_FILE, `${env.clock.now()}\n`);

  return [removed, restored].find(({ kind }) => kind === 'failed') ?? written;
}

/** Whether the maintenance daemon runs here. It may be stuck: see `readMaintdLiveness`. */
export function isMaintenanceDaemonRunning(env: Env): boolean {
  return isSameProcessRunning(env, readFileOrEmpty(env, MAINTD_PID_FILE));
}

/** Whether a `start` of the master role is running on this host. */
export function isMasterRoleStarting(env: Env): boolean {
  return isSameProcessRunning(env, readFileOrEmpty(env, MASTER_STARTING_MARKER_FILE));
}

/**
 * Whether Pacemaker has started the `ganeti-node` resource here, according to a file that `start` writes and
 * `stop` removes. Without that file the monitor would report "running" after a stop, so Pacemaker would treat
 * the resource as active on every node, and `ocf-tester` would reject the agent.
 */
export function isNodeResourceStarted(env: Env): boolean {
  return env.files.stat(NODE_RESOURCE_STARTED_FILE).kind === 'file';
}

/** Checks that the file behind `isNodeResourceStarted` is accessible, so that its result can be trusted. */
export function checkRunStateReadable(env: Env): Attempt {
  const stat = env.files.stat(NODE_RESOURCE_STARTED_FILE);
  return stat.kind === 'unreadable' ? { kind: 'failed', message: stat.message } : { kind: 'done' };
}

export function markNodeResourceStarted(env: Env): Attempt {
  return env.files.write(NODE_RESOURCE_STARTED_FILE, `${env.clock.now()}\n`);
}

export function markNodeResourceStopped(env: Env): Attempt {
  return env.files.remove(NODE_RESOURCE_STARTED_FILE);
}

/**
 * Whether Pacemaker has started an instance of the promotable clone here since the last boot.
 * `readMasterRoleRunState` tells whether that instance is promoted.
 */
export function isPromotableStarted(env: Env): boolean {
  return env.files.stat(PROMOTABLE_RESOURCE_STARTED_FILE).kind === 'file';
}

export function markPromotableStarted(env: Env): Attempt {
  return env.files.write(PROMOTABLE_RESOURCE_STARTED_FILE, `${env.clock.now()}\n`);
}

export function markPromotableStopped(env: Env): Attempt {
  return env.files.remove(PROMOTABLE_RESOURCE_STARTED_FILE);
}

/**
 * Records that neither the promotable clone nor the master role runs here, as required after each `stop`
 * action.
 */
export function markMasterAndCloneStopped(env: Env): Attempt {
  const steppedDown = markMasterSteppedDown(env);
  const inactive = markPromotableStopped(env);
  return steppedDown.kind === 'failed' ? steppedDown : inactive;
}

/**
 * Runs `start`, and keeps a marker file meanwhile that says "this node is becoming the master".
 *
 * The other candidates name the old master until they have loaded the new configuration. Without the marker,
 * our node agent would conclude that this node is a stale master.
 */
export async function runWhileMarkedAsMasterStarting<T>(env: Env, start: () => Promise<T>): Promise<T> {
  env.files.write(MASTER_STARTING_MARKER_FILE, formatProcessIdentity(env));
  try {
    return await start();
  } finally {
    env.files.remove(MASTER_STARTING_MARKER_FILE);
  }
}

const OFFLINE_FILE: PersistentFile = {
  path: OWN_NODE_MARKED_OFFLINE_FILE,
  kind: 'known-offline',
  rewrite: (content) => ({ serial: toSerial(content) }),
};

function toSerial(content: unknown): number {
  return hasFields<{ serial: number }>(content, { serial: isNumber }) ? content.serial : Number.NaN;
}

/** Returns the serial that `markConfigOutdated` has recorded, or NaN if the record cannot be understood. */
export function readOutdatingSerial({ files }: Pick<Env, 'files'>): number | undefined {
  const isRecorded = files.read(OWN_NODE_MARKED_OFFLINE_FILE).kind === 'ok';
  return isRecorded ? toSerial(readPersistentFile({ files }, OFFLINE_FILE)) : undefined;
}

/**
 * Records that a newer Ganeti configuration exists, with the serial number `serial`. The recorded number is
 * never lowered.
 *
 * The record is kept on disk, because this node's configuration is still outdated after a reboot.
 */
export function markConfigOutdated({ files }: Env, serial: number): void {
  const isRecorded = (readOutdatingSerial({ files }) ?? 0) >= serial;
  if (!isRecorded) {
    replacePersistentFile({ files }, OFFLINE_FILE, { serial });
  }
}

/** Removes the record that this node's configuration is outdated. */
export function clearConfigOutdated({ files }: Env): void {
  if (files.stat(OWN_NODE_MARKED_OFFLINE_FILE).kind === 'file') {
    replacePersistentFile({ files }, OFFLINE_FILE, undefined);
  }
}

/**
 * How long an administrator's consent to start the master with a possibly outdated Ganeti configuration
 * lasts. The time is enough to handle the current failure, but too short to cover a later one.
 */
const OLD_CONFIG_ACCEPTED_MS = 600_000;

/** Allows the master role to start on this node for ten minutes, even if a newer configuration may exist. */
export function allowMasterWithOutdatedConfig({ files }: Env): Attempt {
  return files.write(OLD_GANETI_CONFIG_ACCEPTED_AT_FILE, '');
}

export function isOutdatedConfigAllowed({ files, clock }: Env): boolean {
  const file = files.stat(OLD_GANETI_CONFIG_ACCEPTED_AT_FILE);
  return file.kind === 'file' && Math.abs(clock.now() - file.mtimeMs) < OLD_CONFIG_ACCEPTED_MS;
}
