// Runs programs with a timeout, checks that root may run them, and tells whether a process still runs.

import type { ChildProcess } from 'node:child_process';
import { accessSync, constants, readdirSync, readFileSync, statSync } from 'node:fs';
import { type Attempt, DONE, failure, tryOrUndefined } from './attempt.ts';
import type { Command, CommandOutcome, Env, UdpExchange } from './env.ts';
import { startTimeout } from './timeout.ts';

/**
 * Returns the PID and the start time of a process, by default this one, as a line of text. Stored in a file,
 * the line lets other processes check with `isSameProcessRunning` whether the process still runs.
 */
export function formatProcessIdentity({ host }: Env, pid = host.pid): string {
  return `${pid} ${host.processStart(pid)}\n`;
}

/**
 * Whether the process that a line from `formatProcessIdentity` identifies still runs. The check does not rely
 * on the wall clock.
 */
export function isSameProcessRunning({ host }: Env, line: string): boolean {
  const [pid, start] = line.trim().split(' ');
  return start !== undefined && host.processStart(Number(pid)) === start;
}

/** Returns the text of a file, or an empty text if it is missing or cannot be read. */
export function readFileOrEmpty({ files }: Pick<Env, 'files'>, path: string): string {
  return files.read(path).value ?? '';
}

/** Returns the PIDs of all processes except init. */
export function listPids({ files }: Pick<Env, 'files'>): readonly number[] {
  return files
    .list('/proc')
    .map(Number)
    .filter((pid) => pid > 1);
}

/**
 * Returns the state and the start time (in ticks) of a process, or undefined if it is gone or a zombie. They
 * are fields 3 and 22 of /proc/PID/stat, see proc(5).
 */
export function readProcessStat(
  env: Pick<Env, 'files'>,
  pid: number,
): { readonly state: string; readonly start: string | undefined } | undefined {
  const stat = readFileOrEmpty(env, `/proc/${pid}/stat`);

  // Field 2 is the program name, which is in parentheses and may contain spaces.
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  const [state = ''] = fields;
  return ['', 'Z', 'X'].includes(state) ? undefined : { state, start: fields[19] };
}

/**
 * Returns the milliseconds since boot. Unlike the wall clock, this time cannot be set, and all processes
 * share it.
 */
export function readUptimeMs(env: Pick<Env, 'files'>): number | undefined {
  const seconds = Number.parseFloat(readFileOrEmpty(env, '/proc/uptime'));
  return Number.isFinite(seconds) ? 1000 * seconds : undefined;
}

/**
 * Checks that root can safely run a file, or the files in a directory. noded does not check this for hooks.
 *
 * Only root may be able to change the path and the directories above it. The owning group does not matter,
 * because a group-writable path is always rejected.
 */
export function checkSafeToRunAsRoot(env: Env, path: string, kind: 'file' | 'directory'): Attempt {
  const found = env.files.stat(path);
  if (found.kind === 'missing') return failure(`${path} does not exist, or is a link to a missing file.`);
  if (found.kind === 'unreadable') return failure(`${found.message}.`);
  if (found.kind !== kind) {
    return failure(`${path} is not a ${kind === 'file' ? 'regular file' : 'directory'}.`);
  }

  const hasSafeMode = (found.mode & ~0o755) === 0 && (found.mode & 0o100) !== 0;
  const isSafeItself = found.uid === env.host.uid && hasSafeMode;
  const unsafe = isSafeItself ? findForeignFolder(env, path) : path;
  if (unsafe === undefined) return DONE;

  return failure(
    `only root may own and change ${unsafe}, and it must be executable. Run: chown root:root ${unsafe} && chmod 755 ${unsafe}`,
  );
}

/** How many symbolic links a path may lead through. The kernel has the same limit, see path_resolution(7). */
const MAX_LINKS = 40;

/** Returns the first directory along a path and its links in which another user could replace an entry. */
function findForeignFolder(env: Env, path: string): string | undefined {
  const names = splitPath(path);
  let folders: readonly string[] = [];
  let links = 0;

  for (let name = names.shift(); name !== undefined; name = names.shift()) {
    const folder = `/${folders.join('/')}`;
    if (!isTrustedFolder(env, folder)) return folder;

    const entry = [...folders, name];
    const target = env.files.readLink(`/${entry.join('/')}`);
    if (target === undefined) {
      folders = name === '..' ? folders.slice(0, -1) : entry;
      continue;
    }

    links += 1;
    if (links > MAX_LINKS) return folder;
    names.unshift(...splitPath(target));
    if (target.startsWith('/')) folders = [];
  }

  return undefined;
}

function splitPath(path: string): string[] {
  return path.split('/').filter((name) => name !== '' && name !== '.');
}

/** Whether a directory belongs to root or to this user, and only its owner can write to it. */
function isTrustedFolder({ files, host }: Env, folder: string): boolean {
  const stat = files.stat(folder);
  return stat.kind === 'directory' && [0, host.uid].includes(stat.uid) && (stat.mode & 0o022) === 0;
}

/** The timeout of a UDP query to a fenced host. If the host runs after all, it answers within milliseconds. */
const FENCED_HOST_TIMEOUT_MS = 200;

/**
 * Returns an `Env` that waits only briefly for UDP replies from the given addresses, which belong to hosts
 * that were just fenced.
 *
 * A fenced host is still asked, and a reply that comes in time is used. Waiting for the full timeout would
 * only delay marking the dead node offline.
 */
export function shortenUdpTimeoutForFencedHosts(env: Env, addresses: readonly string[]): Env {
  if (addresses.length === 0) return env;

  const askUdp = async (question: UdpExchange): Promise<void> => {
    const { to, again, timeoutMs, onDatagram } = question;
    const isAwaited = to.map(({ address }) => !addresses.includes(address));
    const isEnough = (): boolean =>
      again !== undefined && isAwaited.every((awaited, index) => !awaited || !again.isUnanswered(index));

    await env.net.askUdp({
      ...question,
      timeoutMs: isAwaited.includes(true) ? timeoutMs : Math.min(timeoutMs, FENCED_HOST_TIMEOUT_MS),
      onDatagram: (payload) => onDatagram(payload) || isEnough(),
    });
  };

  return { ...env, net: { ...env.net, askUdp } };
}

/**
 * The directories that are searched for programs, in order. The caller's PATH is ignored, because under
 * `crm_resource` it comes from the administrator's shell. `/usr/lib/ganeti` contains `daemon-util`.
 */
const PROGRAM_DIRS = ['/usr/sbin', '/usr/bin', '/sbin', '/bin', '/usr/lib/ganeti'] as const;

/** Returns the absolute path, or undefined if none of the directories has this program. */
function findProgram(root: string, name: string, dirs: readonly string[]): string | undefined {
  if (name === '' || name.includes('/')) return undefined;
  return dirs.map((dir) => `${root}${dir}/${name}`).find(isExecutable);
}

function isExecutable(path: string): boolean {
  try {
    accessSync(path, constants.X_OK);
    return statSync(path).isFile();
  } catch {
    return false;
  }
}

/**
 * Kills a process and its descendants, and returns their PIDs. Daemons that the process has started keep
 * running, because their double fork took them out of the tree.
 *
 * Killing the process group instead would kill the resource agent too. Commands must share the agent's group,
 * so that Pacemaker can kill them together with the agent.
 */
function killTree(pid: number): readonly number[] {
  // Stop the process first, so that it cannot start more children while they are listed.
  trySignal(pid, 'SIGSTOP');
  const descendants = childrenOf(pid).flatMap(killTree);
  trySignal(pid, 'SIGKILL');
  return [pid, ...descendants];
}

/**
 * Sends a signal to one process, and returns whether that worked. It never signals init or a process group.
 */
export function trySignal(pid: number, signal: NodeJS.Signals): boolean {
  if (!Number.isInteger(pid) || pid <= 1) return false;
  return tryOrUndefined(() => process.kill(pid, signal)) ?? false;
}

/**
 * Returns the children of all threads of a process. The kernel lists them by thread (proc(5)), and Ganeti's
 * Python tools have several threads.
 */
function childrenOf(pid: number): readonly number[] {
  const threads = tryOrUndefined(() => readdirSync(`/proc/${pid}/task`)) ?? [];

  return threads.flatMap((thread) => {
    const text = tryOrUndefined(() => readFileSync(`/proc/${pid}/task/${thread}/children`, 'utf8'));
    return text?.match(/\d+/g)?.map(Number) ?? [];
  });
}

const MAX_OUTPUT_BYTES = 16 * 1024 * 1024;

/**
 * How long to read output after a program has ended. A limit is needed, because a daemon that the program
 * started may keep the pipes open forever.
 */
const OUTPUT_GRACE_MS = 500;

/** How long to wait for a killed program to exit. One that is blocked on a broken disk never does. */
const KILL_GRACE_MS = 1_000;

/**
 * Implements `Env.run`: runs a command without a shell and with a minimal environment. Never throws.
 *
 * @param root The directory that stands for `/` in tests. It is empty in production.
 */
export async function runCommand(root: string, command: Command): Promise<CommandOutcome> {
  const { directory } = command;
  const file = findProgram(root, command.program, directory === undefined ? PROGRAM_DIRS : [directory]);
  if (file === undefined) return { kind: 'not-found', program: command.program };

  const { execa } = await import('execa');
  const started = performance.now();
  const child = execa(file, [...command.args], {
    cwd: '/',
    env: childEnvironment(root, command.env),
    extendEnv: false,
    reject: false,
    stripFinalNewline: false,
    maxBuffer: command.maxOutputBytes ?? MAX_OUTPUT_BYTES,
    buffer: true,
    ...(command.input === undefined ? { stdin: 'ignore' } : { input: command.input }),
  });

  if (command.onOutput !== undefined) {
    child.stdout?.setEncoding('utf8').on('data', command.onOutput);
    child.stderr?.setEncoding('utf8').on('data', command.onOutput);
  }

  const { result, killed } = await awaitEnd(child, child.nodeChildProcess, command.timeoutMs);
  const output = {
    stdout: result?.stdout ?? '',
    stderr: result?.stderr ?? '',
    durationMs: performance.now() - started,
  };

  // A child that cannot be killed must not keep this process from exiting.
  if (result === undefined) child.nodeChildProcess.unref();
  if (result === undefined || killed !== undefined) {
    return { kind: 'timed-out', ...output, killed: killed ?? [] };
  }

  // The output was too long, so the pipe was closed. Neither the output nor the exit code can be trusted.
  if (result.isMaxBuffer) return { kind: 'killed', signal: 'SIGPIPE', ...output };
  if (result.exitCode !== undefined) return { kind: 'exited', code: result.exitCode, ...output };
  if (result.signal !== undefined) return { kind: 'killed', signal: result.signal, ...output };
  return { kind: 'not-started', program: command.program, message: result.message ?? 'unknown failure' };
}

/**
 * Waits for a program to exit. After `timeoutMs`, kills the program and its children.
 *
 * After a timeout, `killed` lists their PIDs. `result` is undefined if the program survives even SIGKILL.
 */
async function awaitEnd<Result>(
  ended: Promise<Result>,
  child: ChildProcess,
  timeoutMs: number,
): Promise<{ readonly result: Result | undefined; readonly killed: readonly number[] | undefined }> {
  let killed: readonly number[] | undefined;
  let grace: NodeJS.Timeout | undefined;
  const unkillable = Promise.withResolvers<undefined>();

  const cancelTimeout = startTimeout(timeoutMs, () => {
    killed = child.pid === undefined ? [] : killTree(child.pid);
    closePipes();
    grace = setTimeout(unkillable.resolve, KILL_GRACE_MS, undefined);
  });
  const closePipes = (): void => {
    child.stdout?.destroy();
    child.stderr?.destroy();
  };

  child.once('exit', () => {
    cancelTimeout();
    clearTimeout(grace);
    // The grace period is split into two timers. If this process is suspended meanwhile, it still gets one
    // chance to read the pipes before they are closed.
    grace = setTimeout(() => {
      grace = setTimeout(closePipes, OUTPUT_GRACE_MS / 2);
    }, OUTPUT_GRACE_MS / 2);
  });

  const result = await Promise.race([ended, unkillable.promise]);
  cancelTimeout();
  clearTimeout(grace);
  return { result, killed };
}

function childEnvironment(root: string, extra: Command['env']): Record<string, string> {
  const testDirs = root === '' ? [] : PROGRAM_DIRS.map((dir) => root + dir);
  const trusted = [...testDirs, ...PROGRAM_DIRS];

  return {
    PATH: trusted.join(':'),
    LC_ALL: 'C',
    HOME: '/root',
    ...(root === '' ? {} : { GANETI_HA_ROOT: root }),
    ...extra,
  };
}

/**
 * Returns the administrator who runs this command as `user@host`, preferring the user who called `sudo`. Use
 * it only in messages: it comes from environment variables and can be forged.
 */
export function formatOperatorName({ vars, host }: Env): string {
  const user = vars.SUDO_USER || vars.LOGNAME || vars.USER || (host.uid === 0 ? 'root' : `uid${host.uid}`);
  return `${user}@${host.nodename}`.replaceAll(/[^\w.@-]/g, '_');
}
