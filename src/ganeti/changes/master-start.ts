// Starts the master daemons on this node: directly, or by Ganeti's failover.

import type { CommandOutput, Env } from '../../env/env.ts';
import { GANETI_DATA_DIR } from '../../env/paths.ts';
import { describeCommandFailure } from '../../env/tools.ts';
import {
  type DaemonStartStopResult,
  isManagedBySystemd,
  isProcessSuspended,
  type MasterDaemon,
  NO_VOTING_ARGS,
  readDaemonState,
  VOTING_DAEMONS,
} from '../daemons.ts';
import { runDaemonUtil, startDaemon, stopDaemon } from './daemons.ts';
import {
  activateMasterIp,
  awaitMasterIp,
  MASTER_IP_TIMEOUT_MS,
  mergeDaemonStartStopResults,
  msUntilDeadline,
  stopLeftoverMasterDaemons,
} from './master-daemons.ts';

interface StartOptions {
  /** Whether to skip Ganeti's vote. Set it only if there is other proof that no other master can run. */
  readonly noVoting: boolean;
  readonly budgetMs: number;
}

/** The order in which the master daemons start, as in `daemon-util start-master`. */
const START_ORDER: readonly MasterDaemon[] = ['ganeti-wconfd', 'ganeti-rapi', 'ganeti-luxid'];

const HUNG_STOP_TIMEOUT_MS = 6000;

/**
 * Starts all master daemons, and waits for the master IP that luxid activates. Daemons that still run are
 * stopped first, because Debian's `start-master` fails at a daemon that is already running, and then never
 * starts luxid.
 */
export async function startMasterDaemons(
  env: Env,
  { noVoting, budgetMs }: StartOptions,
): Promise<DaemonStartStopResult> {
  const endMs = env.clock.monotonic() + budgetMs;
  const stopped = await stopLeftoverMasterDaemons(env, budgetMs / 2);
  if (stopped.kind === 'failed') return stopped;

  const started = await startDaemons(env, startOrder(env), noVoting, endMs);
  if (started.kind === 'failed') return started;

  // Upstream's ganeti-master.target must be active too, or stopping it later would not stop the daemons.
  const target: DaemonStartStopResult = isManagedBySystemd(env)
    ? await runDaemonUtil(env, ['start-master'], msUntilDeadline(env, endMs))
    : { kind: 'done', how: '' };

  const address = await awaitMasterIp(env, Math.min(MASTER_IP_TIMEOUT_MS, msUntilDeadline(env, endMs)));
  await retryRapi(env, endMs);
  return target.kind === 'failed' ? target : mergeDaemonStartStopResults([started, address]);
}

/**
 * Restores whatever the master role lacks on this host: stops hung daemons, starts missing ones, and
 * activates the master IP. The result's `how` describes what was done, and is empty if nothing was missing.
 */
export async function startMissingMasterDaemons(
  env: Env,
  { noVoting, budgetMs }: StartOptions,
): Promise<DaemonStartStopResult> {
  const endMs = env.clock.monotonic() + budgetMs;
  const states = await Promise.all(START_ORDER.map((daemon) => probeMasterDaemon(env, daemon)));

  const ended: DaemonStartStopResult[] = [];
  for (const daemon of START_ORDER.filter((_, index) => states[index] === 'hung')) {
    ended.push(await stopDaemon(env, daemon, Math.min(HUNG_STOP_TIMEOUT_MS, msUntilDeadline(env, endMs))));
  }

  const wanted = startOrder(env).filter((daemon) => states[START_ORDER.indexOf(daemon)] !== 'there');
  const started = await startDaemons(env, wanted, noVoting, endMs);
  if (started.kind === 'failed') return mergeDaemonStartStopResults([...ended, started]);

  if (wanted.includes('ganeti-luxid')) {
    await awaitMasterIp(env, Math.min(MASTER_IP_TIMEOUT_MS, msUntilDeadline(env, endMs) / 2));
  }
  const address = await activateMasterIp(env, msUntilDeadline(env, endMs));
  await retryRapi(env, endMs);
  return mergeDaemonStartStopResults([...ended, started, address]);
}

/**
 * Starts rapi if it is still down. A rapi that is bound to the master IP cannot start before luxid has
 * activated that address.
 * Scenario: `a-rapi-that-is-bound-to-the-master-ip-starts-after-a-failover`.
 */
async function retryRapi(env: Env, endMs: number): Promise<void> {
  const started = await startDaemon(env, 'ganeti-rapi', [], msUntilDeadline(env, endMs));
  if (started.kind === 'failed') env.log('warning', `rapi could not be started: ${started.message}`);
}

/**
 * Returns the order in which to start the master daemons. Under systemd rapi comes last, because upstream's
 * unit requires an active luxid (`Requisite`).
 */
function startOrder(env: Env): readonly MasterDaemon[] {
  return isManagedBySystemd(env) ? ['ganeti-wconfd', 'ganeti-luxid', 'ganeti-rapi'] : START_ORDER;
}

async function startDaemons(
  env: Env,
  daemons: readonly MasterDaemon[],
  noVoting: boolean,
  endMs: number,
): Promise<DaemonStartStopResult> {
  const results: DaemonStartStopResult[] = [];

  for (const daemon of daemons) {
    const args = noVoting && VOTING_DAEMONS.some((voting) => voting === daemon) ? NO_VOTING_ARGS : [];
    const result = await startDaemon(env, daemon, args, msUntilDeadline(env, endMs));

    // After a failed start, daemon-util leaves its file of one-time arguments behind (daemon-util.in, start:
    // `set -e` before the `rm`). Delete it. Otherwise systemd could restart the daemon with `--no-voting`
    // when that is no longer safe.
    if (args.length > 0) env.files.remove(`${GANETI_DATA_DIR}/${daemon}.onetime.conf`);

    // Ignore a failed start of rapi: Ganeti works without it, and giving up here could leave luxid unstarted.
    if (result.kind === 'failed' && daemon === 'ganeti-rapi') continue;
    results.push(result);
    if (result.kind === 'failed') break;
  }

  return mergeDaemonStartStopResults(results);
}

/**
 * The health of a master daemon. A `missing` daemon has no process. A `hung` one gives no answer or only
 * errors, and must be stopped before it can start again.
 */
type DaemonHealth = 'missing' | 'hung' | 'there';

/**
 * The timeout for checking whether a running master daemon answers. It is longer than the timeout in
 * `monitor`, because here a daemon that does not answer in time is killed and restarted.
 */
const HUNG_PROBE_TIMEOUT_MS = 4000;

async function probeMasterDaemon(env: Env, daemon: MasterDaemon): Promise<DaemonHealth> {
  const { probeLuxid, probeRapi, probeWconfd } = await import('../probes.ts');
  const probes = { 'ganeti-wconfd': probeWconfd, 'ganeti-rapi': probeRapi, 'ganeti-luxid': probeLuxid };

  const found = readDaemonState(env, daemon);
  if (found.kind !== 'running') return 'missing';
  if (isProcessSuspended(env, found.pid)) return 'hung';

  const result = await probes[daemon](env, HUNG_PROBE_TIMEOUT_MS);
  // A daemon that has a process but no socket yet is not treated as hung. It is still starting or waiting for
  // Ganeti's master vote, which can take a minute.
  return result.kind === 'hung' || result.kind === 'refusing' ? 'hung' : 'there';
}

/**
 * How the command `gnt-cluster master-failover` ended.
 *
 * To learn whether the master role has moved, read Ganeti's files instead. The command can exit with 1 after
 * a successful failover, and 0 does not prove success (lib/bootstrap.py:1007-1135).
 */
export interface MasterFailoverOutcome {
  /** A short description of the outcome for messages, such as `exit 1` or `timed-out`. */
  readonly end: string;
  readonly output: string;
}

export interface FailoverOptions {
  /**
   * Whether to take the role without Ganeti's vote. To avoid a split brain, set it only with quorum and with
   * proof that the old master is down.
   */
  readonly noVoting: boolean;
  /**
   * The time after which the command and its children are killed. The command has no timeout of its own, and
   * each RPC can take 300 s.
   */
  readonly timeoutMs: number;
}

/**
 * Runs `gnt-cluster master-failover` on this node. Its output is returned as one shortened line.
 *
 * `--no-voting` is always passed with `--yes-do-it`. Otherwise the command tries to prompt on /dev/tty, and
 * silently exits with 1 if there is no terminal.
 */
export async function masterFailover(
  env: Pick<Env, 'run'>,
  options: FailoverOptions,
): Promise<MasterFailoverOutcome> {
  const args = ['master-failover', ...(options.noVoting ? NO_VOTING_ARGS : [])];
  const outcome = await env.run({ program: 'gnt-cluster', args, timeoutMs: options.timeoutMs });
  if (!('stdout' in outcome)) return { end: 'not-started', output: describeCommandFailure(outcome) };

  return {
    end: outcome.kind === 'exited' ? `exit ${outcome.code}` : outcome.kind,
    output: quoteOutput(outcome),
  };
}

/**
 * Joins standard output and standard error into one quoted line. A text that is too long is cut at its
 * beginning, because the error message is at the end.
 */
function quoteOutput({ stdout, stderr }: CommandOutput): string {
  const lines = `${stdout}\n${stderr}`.split('\n').map((line) => line.replace(/[\0-\x1f\x7f]/g, ' ').trim());
  const text = lines.filter((line) => line !== '').join(' | ');
  return JSON.stringify(text.length > 1000 ? `…${text.slice(-1000)}` : text);
}
