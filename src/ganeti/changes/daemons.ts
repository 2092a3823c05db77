// Starts and stops one Ganeti daemon on this host.

import { failure } from '../../env/attempt.ts';
import type { Env } from '../../env/env.ts';
import { describeCommandFailure } from '../../env/tools.ts';
import {
  type Daemon,
  type DaemonProcessState,
  type DaemonStartStopResult,
  isDaemonProcess,
  isManagedBySystemd,
  isProcessSuspended,
  readDaemonState,
  removeStalePidFile,
} from '../daemons.ts';

const POLL_MS = 50;

/**
 * How often to ask systemd about a starting daemon. The interval is long, because each query runs
 * `systemctl`.
 */
const SYSTEMD_POLL_MS = 1000;

/**
 * Waits up to `budgetMs` for a daemon to run. Returns early if systemd gives up starting it.
 *
 * Under systemd, `daemon-util start` returns before the daemon is ready, because Ganeti's units have
 * Type=simple. luxid and wconfd write their pid files only after the master vote (Daemon.hs, genericMain).
 */
async function awaitDaemon(env: Env, daemon: Daemon, budgetMs: number): Promise<DaemonProcessState> {
  const endMs = env.clock.monotonic() + budgetMs;
  let nextSystemdPollMs = env.clock.monotonic() + SYSTEMD_POLL_MS;

  for (;;) {
    const state = readDaemonState(env, daemon);
    if (state.kind === 'running' || env.clock.monotonic() >= endMs) return state;

    if (env.clock.monotonic() >= nextSystemdPollMs) {
      const args = ['is-active', `${daemon}.service`];
      const asked = await env.run({ program: 'systemctl', args, timeoutMs: SYSTEMD_POLL_MS });
      // Give up only on `inactive` or `failed`. In the state `activating`, systemd will start the daemon
      // again, and Ganeti's master vote may succeed on that attempt.
      if (asked.kind === 'exited' && /^(inactive|failed)$/m.test(asked.stdout)) return state;
      nextSystemdPollMs = env.clock.monotonic() + SYSTEMD_POLL_MS;
    }

    await env.clock.sleep(POLL_MS);
  }
}

/**
 * How long to wait for `daemon-util stop`, which usually takes 200 ms. daemon-util itself would wait 30 s for
 * a hung daemon, which is too long for a resource agent's action.
 */
const NORMAL_STOP_TIMEOUT_MS = 4000;

const SIGNAL_TIMEOUT_MS = 1000;

/** Runs Ganeti's `daemon-util`, for example with `['start', 'ganeti-luxid']`. */
export async function runDaemonUtil(
  env: Env,
  args: readonly string[],
  timeoutMs: number,
): Promise<DaemonStartStopResult> {
  const outcome = await env.run({ program: 'daemon-util', args, timeoutMs });
  if (outcome.kind === 'exited' && outcome.code === 0) return { kind: 'done', how: args.join(' ') };

  // start-stop-daemon prints some of its errors on standard output.
  const shown =
    'stderr' in outcome ? { ...outcome, stderr: outcome.stderr.trim() || outcome.stdout } : outcome;
  return failure(`daemon-util ${args.join(' ')}: ${describeCommandFailure(shown)}`);
}

/**
 * Stops a daemon within `budgetMs`, even if it hangs. Succeeds if the process is gone afterwards.
 *
 * Tries daemon-util, then SIGTERM, then SIGKILL. Signals go only to a PID that is verified to be the daemon.
 */
export async function stopDaemon(env: Env, daemon: Daemon, budgetMs = 8000): Promise<DaemonStartStopResult> {
  const result = await stopProcess(env, daemon, budgetMs);
  removeStalePidFile(env, daemon);
  return result;
}

async function stopProcess(env: Env, daemon: Daemon, budgetMs: number): Promise<DaemonStartStopResult> {
  const endMs = env.clock.monotonic() + budgetMs;
  const before = readDaemonState(env, daemon);
  const usesSystemd = isManagedBySystemd(env);
  // Under systemd, even a daemon without a process must be stopped, because systemd may be about to restart
  // it after a crash.
  if (before.kind === 'stopped' && !usesSystemd) return { kind: 'done', how: '' };

  const pid = before.kind === 'running' ? before.pid : undefined;
  removeStalePidFile(env, daemon);

  // A suspended process does not react to a normal stop, except under systemd, which resumes it first.
  const ignoresNormalStop = pid !== undefined && !usesSystemd && isProcessSuspended(env, pid);
  if (ignoresNormalStop) return await killProcess(env, pid, daemon, endMs, '');

  const timeoutMs = Math.min(budgetMs / 2, NORMAL_STOP_TIMEOUT_MS);
  const normalStop = await runDaemonUtil(env, ['stop', daemon], timeoutMs);
  if (before.kind === 'stopped' && normalStop.kind === 'done') return { kind: 'done', how: '' };
  if (pid === undefined) return normalStop;
  if (!isDaemonProcess(env, pid, daemon)) return { kind: 'done', how: `stopped ${daemon}` };

  const details = normalStop.kind === 'failed' ? ` (${normalStop.message})` : '';
  env.host.signal(pid, 'SIGTERM');
  const untilMs = Math.min(env.clock.monotonic() + SIGNAL_TIMEOUT_MS, endMs);
  const isGone = await waitUntilGone(env, pid, daemon, untilMs);
  if (isGone) return { kind: 'done', how: `terminated ${daemon}${details}` };

  return await killProcess(env, pid, daemon, endMs, details);
}

/**
 * Sends SIGKILL to a daemon, and waits for it to exit. `details` is appended to the message of the result.
 */
async function killProcess(
  env: Env,
  pid: number,
  daemon: Daemon,
  endMs: number,
  details: string,
): Promise<DaemonStartStopResult> {
  if (isDaemonProcess(env, pid, daemon)) env.host.signal(pid, 'SIGKILL');

  const untilMs = Math.max(endMs, env.clock.monotonic() + SIGNAL_TIMEOUT_MS);
  const isGone = await waitUntilGone(env, pid, daemon, untilMs);
  if (isGone) return { kind: 'done', how: `killed ${daemon}, which did not stop by itself${details}` };

  return failure(`${daemon} (pid ${pid}) still runs after SIGKILL${details}`);
}

/**
 * Starts one daemon. `args` are used for this start only. The start succeeds if the daemon's process runs
 * afterwards, whatever the exit code of daemon-util.
 */
export async function startDaemon(
  env: Env,
  daemon: Daemon,
  args: readonly string[] = [],
  budgetMs = 15_000,
): Promise<DaemonStartStopResult> {
  const endMs = env.clock.monotonic() + budgetMs;
  const before = readDaemonState(env, daemon);
  // Do not call daemon-util for a running daemon: Debian's start-stop-daemon fails with exit code 2 if the
  // daemon runs as another user.
  if (before.kind === 'running') return { kind: 'done', how: '' };

  removeStalePidFile(env, daemon);
  const started = await runDaemonUtil(env, ['start', daemon, ...args], budgetMs);

  const waitMs = started.kind === 'done' && isManagedBySystemd(env) ? endMs - env.clock.monotonic() : 0;
  const after = await awaitDaemon(env, daemon, waitMs);
  if (after.kind === 'running') return { kind: 'done', how: `started ${daemon}` };
  if (started.kind === 'failed') return started;
  return failure(`${daemon} ended right after its start; see its log in /var/log/ganeti`);
}

/** Restarts a daemon, even if it is dead or hung. */
export async function restartDaemon(
  env: Env,
  daemon: Daemon,
  budgetMs = 20_000,
): Promise<DaemonStartStopResult> {
  const endMs = env.clock.monotonic() + budgetMs;

  const stopped = await stopDaemon(env, daemon, Math.min(8000, budgetMs / 2));
  if (stopped.kind === 'failed') return stopped;

  const started = await startDaemon(env, daemon, [], Math.max(1000, endMs - env.clock.monotonic()));
  if (started.kind === 'failed') return started;

  return { kind: 'done', how: [stopped.how, started.how].filter((part) => part !== '').join(', ') };
}

async function waitUntilGone(env: Env, pid: number, daemon: Daemon, untilMs: number): Promise<boolean> {
  while (isDaemonProcess(env, pid, daemon)) {
    if (env.clock.monotonic() >= untilMs) return false;
    await env.clock.sleep(POLL_MS);
  }
  return true;
}
