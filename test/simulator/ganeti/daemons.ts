// How Ganeti's daemons start and stop, and the vote on who is master.

import { DAEMON_UTIL_HOOK_PATH, NO_VOTING_SHELL_FRAGMENT_FILE } from '../../../src/env/paths.ts';
import type { Daemon } from '../../../src/ganeti/daemons.ts';
import { readPermissionContextFromTags } from '../../../src/permissions/guard.ts';
import { killJobsOfStoppedMaster } from '../../../src/permissions/master-daemons.ts';
import {
  bringUpMasterIp,
  callNode,
  RPC_TIMEOUT_MS,
  readConfig,
  readMasterIp,
  readSsconfMaster,
} from './network.ts';
import { addDaemonProcess, addStartingProcess, endDaemon, removeStartingProcess } from './processes.ts';
import { resumeQueue } from './queue.ts';
import {
  createTask,
  type Ganeti,
  type GanetiHost,
  isResponding,
  RUN_DIR,
  runInBackground,
  type Task,
  TaskEndedError,
} from './state.ts';

/** How many times a daemon holds an undecided vote before it gives up (src/Ganeti/Daemon/Utils.hs:57-117). */
const MAX_VOTE_ATTEMPTS = 6;

const VOTE_PAUSE_MS = 10_000;

/**
 * Holds the vote with which wconfd and luxid start, and returns whether this host wins. All nodes are asked,
 * even offline ones. A noded that hangs blocks the start for up to an hour.
 */
async function isVoteWon(ganeti: Ganeti, task: Task): Promise<boolean> {
  const config = readConfig(task.ganetiHost);
  if (config === undefined) return false;

  const ownName = task.ganetiHost.host.ganetiName;
  const names = Object.values(config.nodes).map(({ name }) => name);
  for (let asked = 1; ; asked++) {
    const answers = await Promise.all(
      names.map((name) =>
        callNode(ganeti, task, ganeti.findHost(name), readSsconfMaster, RPC_TIMEOUT_MS.slow),
      ),
    );
    const votes = answers.filter((answer) => answer.kind === 'ok');
    const ownVotes = votes.filter(({ value }) => value === ownName).length;
    if (2 * ownVotes > names.length) return true;

    const missingVotes = names.length - votes.length;
    const canStillWin = 2 * (ownVotes + missingVotes) > names.length;
    if (!canStillWin || asked >= MAX_VOTE_ATTEMPTS) return false;

    await task.sleep(VOTE_PAUSE_MS);
  }
}

interface Poll {
  /** How many nodes were asked. */
  readonly asked: number;
  /** How many nodes named a master. */
  readonly answered: number;
  /** The node that most answers name as master. */
  readonly winner: string | undefined;
}

/**
 * Asks the nodes who is master, as `gnt-cluster master-failover` does (lib/bootstrap.py, _GatherMasterVotes).
 */
export async function pollNodes(ganeti: Ganeti, task: Task, names: readonly string[]): Promise<Poll> {
  const answers = await Promise.all(
    names.map((name) => callNode(ganeti, task, ganeti.findHost(name), readSsconfMaster)),
  );
  if (!task.isRunning()) throw new TaskEndedError();

  const counts = new Map<string, number>();
  let answered = 0;
  for (const answer of answers) {
    if (answer.kind !== 'ok' || answer.value === undefined) continue;
    answered++;
    counts.set(answer.value, (counts.get(answer.value) ?? 0) + 1);
  }

  const [first] = [...counts].sort(([, left], [, right]) => right - left);
  return { asked: names.length, answered, winner: first?.[0] };
}

interface StartArgs {
  readonly noVoting: boolean;
  /** Whether the daemon starts even if ssconf names another master (`--force-node`). */
  readonly forceNode: boolean;
}

/** The exit code of a simulated program, and the text on its standard error. */
export interface ProgramResult {
  readonly code: number;
  readonly text: string;
}

const OK: ProgramResult = { code: 0, text: '' };

/**
 * The daemons that run as their own users. Debian's start-stop-daemon refuses to start them if their pid file
 * exists.
 */
const NON_ROOT_DAEMONS: readonly Daemon[] = [
  'ganeti-confd',
  'ganeti-wconfd',
  'ganeti-luxid',
  'ganeti-rapi',
  'ganeti-metad',
];

/** Time from the command until the daemon answers, measured on an idle machine. */
const DAEMON_START_MS: Readonly<Record<Daemon, number>> = {
  'ganeti-noded': 400,
  'ganeti-confd': 150,
  'ganeti-mond': 150,
  'ganeti-wconfd': 300,
  'ganeti-luxid': 300,
  'ganeti-rapi': 600,
  'ganeti-metad': 150,
  'ganeti-kvmd': 150,
};

/** The duration of a start or a stop that changes nothing. */
const NOTHING_DONE_MS = 60;

const DAEMON_STOP_MS = 200;

/** The time after which `start-stop-daemon --retry 30` sends SIGKILL. */
const KILL_AFTER_MS = 30_000;

/** A marker file that binds the rapi of its host to the master IP. */
export const RAPI_BOUND_FILE = '/etc/simulator/rapi-bound';

/** Simulates `daemon-util start DAEMON`. Returns when the daemon answers or has failed to start. */
export async function startDaemon(
  ganeti: Ganeti,
  task: Task,
  daemon: Daemon,
  args: StartArgs,
): Promise<ProgramResult> {
  const { ganetiHost } = task;
  const { disk } = ganetiHost.host;
  const pidFile = `${RUN_DIR}/${daemon}.pid`;
  const isRunning = ganetiHost.daemons.has(daemon);

  if (disk.stat(pidFile).kind !== 'missing' && NON_ROOT_DAEMONS.includes(daemon)) {
    await task.sleep(NOTHING_DONE_MS);
    return {
      code: 2,
      text: `start-stop-daemon: matching only on non-root pidfile /var${pidFile} is insecure`,
    };
  }
  if (isRunning) return OK;

  if (
    isMasterDaemon(daemon) &&
    !args.forceNode &&
    readSsconfMaster(ganetiHost) !== ganetiHost.host.ganetiName
  ) {
    await task.sleep(NOTHING_DONE_MS);
    return { code: 11, text: 'Not master, exiting.' };
  }

  const isVotingDaemon = daemon === 'ganeti-wconfd' || daemon === 'ganeti-luxid';
  if (isVotingDaemon && readConfig(ganetiHost) === undefined) {
    return { code: 1, text: `${daemon}: cannot load the configuration` };
  }
  if (isVotingDaemon && !args.noVoting && !isNoVotingConfigured(ganetiHost)) {
    const failure = await holdVote(ganeti, task, daemon);
    if (failure !== undefined) return failure;
  }

  await task.sleep(DAEMON_START_MS[daemon]);
  return ganetiHost.daemons.has(daemon) ? OK : completeStart(ganeti, ganetiHost, daemon);
}

function completeStart(ganeti: Ganeti, ganetiHost: GanetiHost, daemon: Daemon): ProgramResult {
  const { host } = ganetiHost;
  if (host.disk.fault === 'run-full') return { code: 1, text: 'No space left on device' };

  if (daemon === 'ganeti-rapi' && host.disk.stat(RAPI_BOUND_FILE).kind === 'file') {
    const hasAddress = host.addresses.has(readMasterIp(ganetiHost) ?? '');
    ganeti.world.log(host, hasAddress ? 'rapi up' : 'rapi not started: it lacks the master IP');
    if (!hasAddress) return { code: 1, text: 'Cannot assign requested address' };
  }

  addDaemonProcess(ganeti, ganetiHost, daemon);
  if (daemon === 'ganeti-wconfd') loadWconfdState(ganetiHost);
  if (daemon === 'ganeti-luxid') {
    const isOnlyMaster = ganeti.hosts.every((other) => other === ganetiHost || !other.daemons.has(daemon));
    if (isOnlyMaster) ganeti.latestMaster = ganetiHost;
    resumeQueue(ganeti, ganetiHost);
    // The script that adds the master IP runs in noded. It continues even if this luxid ends.
    runInBackground(bringUpMasterIp(ganeti, createTask(ganeti, ganetiHost)));
  }

  return OK;
}

/** Holds the vote in a process without a pid file, which any signal ends. Returns undefined if the vote is won. */
async function holdVote(ganeti: Ganeti, task: Task, daemon: Daemon): Promise<ProgramResult | undefined> {
  const { ganetiHost } = task;
  const pid = addStartingProcess(ganetiHost, daemon, `/usr/sbin/${daemon}\0`);
  const process = ganetiHost.starting.get(pid);
  const isRunning = (): boolean => task.isRunning() && process?.isRunning === true;
  const voting: Task = {
    ganetiHost,
    isRunning,
    sleep: async (ms) => {
      await task.sleep(ms);
      if (!isRunning()) throw new TaskEndedError();
    },
  };

  const voted = isVoteWon(ganeti, voting);
  runInBackground(voted);
  try {
    const won = await Promise.race([voted, process?.killed ?? voted]);
    if (won === true) return undefined;
    const reason = won === 'killed' ? 'it was terminated' : 'the vote is not won';
    ganeti.world.log(ganetiHost.host, `${shortName(daemon)} not started: ${reason}`);
    return { code: 1, text: `Voting cannot be won by ${ganetiHost.host.ganetiName}` };
  } finally {
    removeStartingProcess(ganetiHost, pid);
  }
}

function isMasterDaemon(daemon: Daemon): boolean {
  return daemon === 'ganeti-wconfd' || daemon === 'ganeti-luxid' || daemon === 'ganeti-rapi';
}

function loadWconfdState(ganetiHost: GanetiHost): void {
  ganetiHost.wconfdConfig = readConfig(ganetiHost);
  ganetiHost.distributedSsconf = undefined;

  for (const [lock, job] of ganetiHost.locks) {
    if (!ganetiHost.jobProcesses.has(job)) ganetiHost.locks.delete(lock);
  }
}

/**
 * Returns whether `/etc/default/ganeti` makes daemons start without Ganeti's vote (`--no-voting`). daemon-util reads
 * this file at each start. The agents add their own lines to it.
 */
function isNoVotingConfigured({ host: { disk } }: GanetiHost): boolean {
  const defaults = disk.read('/etc/default/ganeti');
  if (defaults.kind !== 'ok') return false;

  if (
    defaults.value.includes(NO_VOTING_SHELL_FRAGMENT_FILE) &&
    disk.stat(NO_VOTING_SHELL_FRAGMENT_FILE).kind === 'file'
  ) {
    return true;
  }
  return /^(LUXID|WCONFD)_ARGS=.*--no-voting/m.test(defaults.value);
}

/** Simulates `daemon-util stop DAEMON`. A daemon that does not react is killed after 30 seconds. */
export async function stopDaemon(ganeti: Ganeti, task: Task, daemon: Daemon): Promise<ProgramResult> {
  const { ganetiHost } = task;
  const process = ganetiHost.daemons.get(daemon);
  if (process === undefined) {
    await task.sleep(NOTHING_DONE_MS);
    return OK;
  }

  if (!isResponding(process)) {
    await task.sleep(KILL_AFTER_MS);
    if (process.isRunning) endDaemon(ganeti, ganetiHost, daemon, 'killed');
    ganetiHost.host.disk.remove(`${RUN_DIR}/${daemon}.pid`);
    return OK;
  }

  await task.sleep(DAEMON_STOP_MS);
  if (process.isRunning) endDaemon(ganeti, ganetiHost, daemon, 'terminated');
  return OK;
}

/**
 * Simulates `daemon-util start-master`. The script runs under `set -e`, so it stops at the first daemon that
 * is already running.
 */
export async function startMaster(ganeti: Ganeti, task: Task, args: StartArgs): Promise<ProgramResult> {
  for (const daemon of ['ganeti-wconfd', 'ganeti-rapi', 'ganeti-luxid'] as const) {
    const started = await startDaemon(ganeti, task, daemon, args);
    if (started.code !== 0) return started;
  }
  return OK;
}

/** The time limit that agents/hooks/daemon-util-hook sets. */
const HOOK_TIMEOUT_MS = 20_000;

/** Simulates `daemon-util stop-master`, with the hook that the agents add to `/etc/default/ganeti`. */
export async function stopMaster(ganeti: Ganeti, task: Task): Promise<ProgramResult> {
  for (const daemon of ['ganeti-rapi', 'ganeti-luxid', 'ganeti-wconfd'] as const) {
    await stopDaemon(ganeti, task, daemon);
  }

  const { host } = task.ganetiHost;
  if (host.disk.read('/etc/default/ganeti').value?.includes(DAEMON_UTIL_HOOK_PATH)) {
    ganeti.world.start(host, {
      vars: {},
      timeoutMs: HOOK_TIMEOUT_MS,
      run: (env) => killJobsOfStoppedMaster(env, readPermissionContextFromTags(env)),
    });
  }
  return OK;
}

const BOOT_MS = 1_500;

const BOOT_DAEMONS: readonly Daemon[] = [
  'ganeti-noded',
  'ganeti-confd',
  'ganeti-wconfd',
  'ganeti-rapi',
  'ganeti-luxid',
  'ganeti-mond',
];

/** Simulates Debian's init script, which starts one daemon after the other, even if one of them fails. */
export async function startAtBoot(ganeti: Ganeti, ganetiHost: GanetiHost): Promise<void> {
  const task = createTask(ganeti, ganetiHost);
  await task.sleep(BOOT_MS);

  const script = addStartingProcess(ganetiHost, 'ganeti', '/bin/sh\0/etc/init.d/ganeti\0start\0');
  const hasMond = ganetiHost.host.disk.stat('/usr/sbin/ganeti-mond').kind === 'file';
  for (const daemon of BOOT_DAEMONS) {
    if (daemon === 'ganeti-mond' && !hasMond) continue;
    await startDaemon(ganeti, task, daemon, { noVoting: false, forceNode: false });
  }
  removeStartingProcess(ganetiHost, script);
}

function shortName(daemon: Daemon): string {
  return daemon.replace('ganeti-', '');
}
