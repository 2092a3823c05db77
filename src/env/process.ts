// Runs programs with a timeout, checks that root may run them, and tells whether a process still runs.

import type { ChildProcess } from 'node:child_process';
import { accessSync, constants, readdirSync, readFileSync, statSync } from 'node:fs';
import { type Attempt, DONE, failure, unlessThrown } from './attempt.ts';
import type { Command, Env, Outcome, UdpQuestion } from './env.ts';

/** Returns `PID START` for a process, by default this one. In a file, it lets others check whether it still runs. */
export function ownerLine({ host }: Env, pid = host.pid): string {
  return `${pid} ${host.processStart(pid)}\n`;
}

/** Whether the process that wrote this line still runs. Does not use the wall clock, which may be wrong. */
export function isOwnerRunning({ host }: Env, line: string): boolean {
  const [pid, start] = line.trim().split(' ');
  return start !== undefined && host.processStart(Number(pid)) === start;
}

/** Returns the text of a file, or an empty text if it is missing or cannot be read. */
export function readText({ files }: Pick<Env, 'files'>, path: string): string {
  return files.read(path).text ?? '';
}

/**
 * Returns fields 3 (state) and 22 (start time, in ticks) of /proc/PID/stat, see proc(5). The program name before them is
 * in parentheses and may contain spaces. Undefined if there is no such process, or only a zombie.
 */
export function readProcessStat(
  env: Pick<Env, 'files'>,
  pid: number,
): { readonly state: string; readonly start: string | undefined } | undefined {
  const stat = readText(env, `/proc/${pid}/stat`);
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  const [state = ''] = fields;
  return ['', 'Z', 'X'].includes(state) ? undefined : { state, start: fields[19] };
}

/** Milliseconds since the boot. Unlike the wall clock it cannot be set, and all processes of a host share it. */
export function uptimeMs(env: Pick<Env, 'files'>): number | undefined {
  const seconds = Number.parseFloat(readText(env, '/proc/uptime'));
  return Number.isFinite(seconds) ? 1000 * seconds : undefined;
}

/**
 * Checks that root may run this file, or files from this directory: only root can change it, or any folder on the way
 * to it. noded checks nothing of this for a hook. The group does not matter, because it cannot write.
 */
export function checkSafeToRun(env: Env, path: string, kind: 'file' | 'directory'): Attempt {
  const found = env.files.stat(path);
  if (found.kind === 'missing') return failure(`${path} does not exist, or is a link to a missing file.`);
  if (found.kind === 'unreadable') return failure(`${found.message}.`);
  if (found.kind !== kind) {
    return failure(`${path} is not a ${kind === 'file' ? 'regular file' : 'directory'}.`);
  }
  const isSafe = found.uid === env.host.uid && (found.mode & ~0o755) === 0 && (found.mode & 0o100) !== 0;
  const unsafe = isSafe ? findForeignFolder(env, path) : path;
  if (unsafe === undefined) return DONE;
  return failure(
    `only root may own and change ${unsafe}, and it must be executable. Run: chown root:root ${unsafe} && chmod 755 ${unsafe}`,
  );
}

/** As in the kernel (path_resolution(7)). */
const MAX_LINKS = 40;

/** Walks along the path and its links. Returns the first folder in which another user could replace an entry. */
function findForeignFolder({ files, host }: Env, path: string): string | undefined {
  const names = path.split('/');
  let folders: readonly string[] = [];
  let links = 0;
  for (let name = names.shift(); name !== undefined; name = names.shift()) {
    if (name === '' || name === '.') continue;
    const folder = `/${folders.join('/')}`;
    const stat = files.stat(folder);
    if (stat.kind !== 'directory' || ![0, host.uid].includes(stat.uid) || (stat.mode & 0o022) !== 0) {
      return folder;
    }
    const target = files.readLink(`/${[...folders, name].join('/')}`);
    if (target === undefined) {
      folders = name === '..' ? folders.slice(0, -1) : [...folders, name];
    } else if (++links > MAX_LINKS) {
      return folder;
    } else {
      names.unshift(...target.split('/'));
      if (target.startsWith('/')) folders = [];
    }
  }
  return undefined;
}

/** A running host answers a datagram within a few milliseconds. */
const FENCED_HOST_TIMEOUT_MS = 200;

/**
 * Returns an `Env` that hardly waits for datagrams from these addresses: hosts that were fenced a moment ago. They
 * are still asked, and their answers count. Waiting for them would delay marking the dead node offline.
 */
export function limitWaitFor(env: Env, addresses: readonly string[]): Env {
  if (addresses.length === 0) return env;
  const askUdp = async (question: UdpQuestion): Promise<void> => {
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
 * Programs are taken only from these directories, in this order. The caller's PATH is not used: under `crm_resource`
 * it comes from the shell of the administrator. `/usr/lib/ganeti` contains `daemon-util`.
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
 * Kills a process and its descendants one by one. Killing the process group would kill the agent too. The agent's
 * children must stay in that group, so that Pacemaker can kill them with the agent. Daemons that the command started
 * have left the tree (double fork) and keep running, as they should. Returns the ids of all killed processes.
 */
function killTree(pid: number): readonly number[] {
  // Stop the process first, so that it cannot start more children while they are listed.
  trySignal(pid, 'SIGSTOP');
  const descendants = childrenOf(pid).flatMap(killTree);
  trySignal(pid, 'SIGKILL');
  return [pid, ...descendants];
}

/** Returns false if that fails, for example because the process has ended. It never signals init or a process group. */
export function trySignal(pid: number, signal: NodeJS.Signals): boolean {
  if (!Number.isInteger(pid) || pid <= 1) return false;
  return unlessThrown(() => process.kill(pid, signal)) ?? false;
}

/** The kernel lists child processes by thread (proc(5)), and Ganeti's Python tools have several threads. */
function childrenOf(pid: number): readonly number[] {
  return (unlessThrown(() => readdirSync(`/proc/${pid}/task`)) ?? []).flatMap((thread) => {
    const text = unlessThrown(() => readFileSync(`/proc/${pid}/task/${thread}/children`, 'utf8'));
    return text?.match(/\d+/g)?.map(Number) ?? [];
  });
}

const MAX_OUTPUT_BYTES = 16 * 1024 * 1024;

/** How long to read output after a program has ended. A daemon that it started may keep the pipes open forever. */
const OUTPUT_GRACE_MS = 500;

/** How long to wait for the end of a killed program. While it waits for a broken disk, it does not end. */
const KILL_GRACE_MS = 1_000;

/**
 * Runs a command below the test root (empty in production), without a shell and with a minimal environment. Standard
 * input is closed, unless `input` is given. After `timeoutMs` the command and its children are killed. Every failure
 * is returned as an `Outcome`, nothing is thrown.
 */
export async function runCommand(root: string, command: Command): Promise<Outcome> {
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
  const { onOutput } = command;
  if (onOutput !== undefined) {
    for (const pipe of [child.stdout, child.stderr]) pipe?.setEncoding('utf8').on('data', onOutput);
  }
  const { result, killed } = await awaitEnd(child, child.nodeChildProcess, command.timeoutMs);
  const output = {
    stdout: result?.stdout ?? '',
    stderr: result?.stderr ?? '',
    durationMs: performance.now() - started,
  };
  // Otherwise this process could not end before the killed program.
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
 * Waits for a program, and kills it and its children after `timeoutMs`. `result` is undefined if it cannot be killed.
 * `killed` is undefined if it ended in time.
 */
async function awaitEnd<Result>(
  ended: Promise<Result>,
  child: ChildProcess,
  timeoutMs: number,
): Promise<{ readonly result: Result | undefined; readonly killed: readonly number[] | undefined }> {
  let killed: readonly number[] | undefined;
  let grace: NodeJS.Timeout | undefined;
  const unkillable = Promise.withResolvers<undefined>();
  const timer = setTimeout(() => {
    killed = child.pid === undefined ? [] : killTree(child.pid);
    closePipes();
    grace = setTimeout(unkillable.resolve, KILL_GRACE_MS, undefined);
  }, timeoutMs);
  const closePipes = (): void => {
    child.stdout?.destroy();
    child.stderr?.destroy();
  };
  child.once('exit', () => {
    clearTimeout(timer);
    clearTimeout(grace);
    // Two short timers, not one long timer. If this process itself was paused, it can still read the pipes once
    // before they are closed.
    grace = setTimeout(() => {
      grace = setTimeout(closePipes, OUTPUT_GRACE_MS / 2);
    }, OUTPUT_GRACE_MS / 2);
  });
  const result = await Promise.race([ended, unkillable.promise]);
  clearTimeout(timer);
  clearTimeout(grace);
  return { result, killed };
}

function childEnvironment(root: string, extra: Command['env']): Record<string, string> {
  const trusted = [...(root === '' ? [] : PROGRAM_DIRS.map((dir) => root + dir)), ...PROGRAM_DIRS];
  return {
    PATH: trusted.join(':'),
    LC_ALL: 'C',
    HOME: '/root',
    ...(root === '' ? {} : { GANETI_HA_ROOT: root }),
    ...extra,
  };
}

/** Returns `user@host` for messages, with the user who called `sudo`. The name can be forged and proves nothing. */
export function operatorName({ vars, host }: Env): string {
  const user = vars.SUDO_USER || vars.LOGNAME || vars.USER || (host.uid === 0 ? 'root' : `uid${host.uid}`);
  return `${user}@${host.nodename}`.replaceAll(/[^\w.@-]/g, '_');
}
