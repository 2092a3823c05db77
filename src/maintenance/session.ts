// What all planned work shares: its session, its lock, its loop, and how it runs a job.

import { locateMaster } from '../cluster/self.ts';
import { observeSituation } from '../cluster/situation.ts';
import { type Attempt, DONE, type Failure, failure, type Ok, type Result } from '../env/attempt.ts';
import type { CommandIo, Env } from '../env/env.ts';
import { MAINTENANCE_LOCK_FILE } from '../env/paths.ts';
import { type FinishedJobOutcome, waitForJobs } from '../ganeti/job-wait.ts';
import { queryJobOutcomes } from '../ganeti/jobs.ts';
import { type LuxiCall, withLuxi } from '../ganeti/luxi.ts';
import type { JobReason, Opcode } from '../ganeti/opcodes.ts';
import { type GanetiNode, queryNodes } from '../ganeti/queries.ts';
import type { Ssconf } from '../ganeti/ssconf.ts';
import { submitJob } from '../permissions/jobs.ts';
import { type Purpose, type Situation, withException } from '../permissions/rules/table.ts';
import { withLock } from '../state/lock.ts';

/** The environment and the origin of planned work, which are enough to submit its jobs. */
export interface MaintenanceContext {
  readonly env: Env;
  /** Who asked for the work. The name appears in the reason trail of each job. */
  readonly operator: string;
  /** Whether the daemon does the work for a plain `reboot` or `poweroff` of the node. */
  readonly isShutdown?: boolean;
  /**
   * Whether the work is part of a rehearsal, in which the administrator must not switch off the empty node.
   */
  readonly isRehearsal?: boolean;
}

type Flag = 'dryRun' | 'failover' | 'rolling' | 'reboot' | 'retry' | 'bringBack' | 'removeOldVolumes';

/** One run of planned work by a command or by the maintenance daemon, with its options and its output. */
export interface MaintenanceSession extends MaintenanceContext {
  readonly io: Pick<CommandIo, 'print' | 'warn'>;
  readonly options: Readonly<Partial<Record<Flag, boolean>>>;
  /** The ID of the rolling maintenance to which the session belongs. */
  readonly run?: string;
}

/** A session on the master that works on one node. */
export interface NodeSession extends MaintenanceSession {
  readonly ssconf: Ssconf;
  /** Ganeti's full name of the node. */
  readonly node: string;
}

/** Returns the purpose of the work for the permissions table. Only the work for a shutdown is automatic. */
function purposeOf({ isShutdown, isRehearsal }: MaintenanceContext): Purpose {
  if (isShutdown) return 'automatic';
  return isRehearsal ? 'rehearsal' : 'person';
}

/** Observes the situation for the next step of planned work. */
export async function observeMaintenanceSituation(maintenance: MaintenanceContext): Promise<Situation> {
  const situation = await observeSituation(maintenance.env, purposeOf(maintenance));
  return withException(situation, 'reboot', maintenance.isShutdown === true);
}

const LUXI_TIMEOUT_MS = 30_000;

/** Calls `use` with a connection to luxid on this host. Fails if luxid does not answer. */
export function withLocalLuxid<T>(
  { env }: MaintenanceContext,
  use: (call: LuxiCall) => Promise<T>,
): Promise<Result<T>> {
  return withLuxi(env, { requestMs: LUXI_TIMEOUT_MS, connectMs: 2_000 }, use);
}

/** Makes a change through luxid on this host. Fails if either the connection or the change fails. */
export async function attemptWithLuxid(
  maintenance: MaintenanceContext,
  change: (call: LuxiCall) => Promise<Attempt>,
): Promise<Attempt> {
  const answer = await withLocalLuxid(maintenance, change);
  return answer.kind === 'ok' ? answer.value : answer;
}

/** Returns what luxid knows about the node. */
export async function queryNode(
  session: MaintenanceContext & { readonly node: string },
): Promise<Result<GanetiNode>> {
  const nodes = await withLocalLuxid(session, queryNodes);
  if (nodes.kind === 'failed') return nodes;

  const entry = nodes.value.find(({ name }) => name === session.node);
  return entry
    ? { kind: 'ok', value: entry }
    : failure(`luxid does not know ${session.node}. Run: gnt-cluster redist-conf`);
}

/** Runs the work unless other planned work runs on this host. */
export async function withMaintenanceLock(
  { env }: MaintenanceSession,
  work: () => Promise<Attempt>,
): Promise<Attempt> {
  const busy =
    'Another gnt-ha command is moving instances or the master role. Try again when it has finished.';
  return (await withLock(env, MAINTENANCE_LOCK_FILE, 0, work, true)) ?? failure(busy);
}

/** The result of work that has to continue on another host. Callers compare with this very object. */
export const MASTER_MOVED_FAILURE = failure(
  'This node is no longer the Ganeti master. Run the same command on the master.',
);

/** The timeout of one wait. A server can take this long to boot, and so can a switchover while jobs run. */
const MAX_WAIT_MS = 30 * 60_000;

const WAIT_POLL_MS = 2_000;

/** The timeout of a command on another node, which may upgrade a system or migrate many large instances. */
export const REMOTE_COMMAND_TIMEOUT_MS = 12 * 60 * 60_000;

/** The result of a step after which the work continues. `text` names what to wait for, or is empty. */
interface Waiting {
  readonly kind: 'wait';
  readonly text: string;
}

/** The result of one step of planned work: the work continues, has failed, or is done. */
export type MaintenanceProgress<Done = typeof DONE> = Waiting | Failure | Done;

/** Returns the step result that makes `repeatUntilDone` print this text, sleep, and try again. */
export function waitingFor(text: string): Waiting {
  return { kind: 'wait', text };
}

/** The step result that makes `repeatUntilDone` take the next step at once. */
export const CONTINUE_IMMEDIATELY = waitingFor('');

/**
 * Calls `next` until it succeeds or fails, and prints each wait. Fails if one wait lasts for half an hour.
 */
export async function repeatUntilDone<Done extends typeof DONE | Ok<unknown> = typeof DONE>(
  { env, io }: MaintenanceSession,
  next: () => Promise<MaintenanceProgress<Done>>,
): Promise<Done | Failure> {
  let printed = '';
  let sinceMs = env.clock.monotonic();

  for (;;) {
    const progress = await next();
    if (progress.kind !== 'wait') return progress;

    const { text } = progress;
    const isWaiting = text !== '';
    const hasChanged = text !== printed;
    if (isWaiting && hasChanged) io.print(`waiting: ${text}\n`);
    printed = text;

    // A step may take hours, so the time limit applies only while the same wait goes on.
    if (!isWaiting || hasChanged) sinceMs = env.clock.monotonic();
    if (env.clock.monotonic() - sinceMs > MAX_WAIT_MS) {
      return failure(
        `Timed out after ${MAX_WAIT_MS / 60_000} minutes: ${text}\nTo continue, run the same command.`,
      );
    }

    if (isWaiting) await env.clock.sleep(WAIT_POLL_MS);
  }
}

/**
 * Takes a step if this host is still the master. An unknown master and a silent luxid are reasons to wait.
 */
export async function runStepOnMaster<Done extends typeof DONE | Ok<unknown> = typeof DONE>(
  session: MaintenanceSession,
  step: (call: LuxiCall, ssconf: Ssconf) => Promise<MaintenanceProgress<Done>>,
): Promise<MaintenanceProgress<Done>> {
  const place = await locateMaster(session.env);
  if (place.kind === 'unknown') return waitingFor(place.text);
  if (place.kind === 'other') return MASTER_MOVED_FAILURE;

  const result = await withLocalLuxid(session, (call) => step(call, place.ssconf));
  return result.kind === 'failed' ? waitingFor(result.message) : result.value;
}

/** Returns the entry for the reason trail of the session's jobs. */
export function buildMaintenanceJobReason(
  { env, operator, options }: MaintenanceSession,
  node: string,
): JobReason {
  const work = options.bringBack || options.removeOldVolumes ? 'return to' : 'maintenance of';
  return { source: 'gnt-ha', text: `${work} ${node} by ${operator}`, nowMs: env.clock.now() };
}

const POLL_MS = 500;

/** The delay after the end of a job. luxid's queries show its effect up to half a second late. */
const SETTLE_MS = 1_000;

/** Submits a job, and waits for its end. Throws LuxiError. */
export async function runJob(
  call: LuxiCall,
  maintenance: MaintenanceContext,
  ops: readonly Opcode[],
): Promise<Attempt> {
  const { env } = maintenance;
  const answer = await submitJob(call, env, await observeMaintenanceSituation(maintenance), ops);
  if (answer.kind === 'refused') return failure(answer.text);

  const { job } = answer;
  const ended = await awaitEndedJobs(call, env, [job]);
  const attempt = ended.get(job);
  return attempt?.kind === 'failed' ? failure(`job ${job} failed: ${attempt.message}`) : DONE;
}

/** Connects to luxid, submits a job, and waits for its end. Succeeds at once if there are no opcodes. */
export async function runJobOnMaster(session: MaintenanceContext, ops: readonly Opcode[]): Promise<Attempt> {
  return ops.length === 0 ? DONE : await attemptWithLuxid(session, (call) => runJob(call, session, ops));
}

/** Waits until at least one job has ended, or until the timeout. Returns the results of those that have. */
export async function awaitEndedJobs(
  call: LuxiCall,
  { clock }: Env,
  jobs: readonly number[],
  timeoutMs = Number.POSITIVE_INFINITY,
): Promise<ReadonlyMap<number, Attempt>> {
  const ended = new Map<number, Attempt>();
  await waitForJobs(clock, (open) => queryJobOutcomes(call, open), jobs, {
    until: 'any',
    pollMs: POLL_MS,
    timeoutMs,
    onEnded: (job, outcome) => ended.set(job, toAttempt(outcome)),
  });

  await clock.sleep(SETTLE_MS);
  return ended;
}

function toAttempt(outcome: FinishedJobOutcome): Attempt {
  if (outcome.kind === 'success') return DONE;
  return failure(outcome.kind === 'failed' ? outcome.error : 'Ganeti no longer knows its job');
}
