// What all planned work shares: its session, its lock, its loop, and how it runs a job.

import { locateMaster } from '../cluster/self.ts';
import { observeSituation } from '../cluster/situation.ts';
import { type Attempt, DONE, type Failure, failure, type Result } from '../env/attempt.ts';
import type { CommandIo, Env } from '../env/env.ts';
import { MAINTENANCE_LOCK } from '../env/paths.ts';
import { type EndedOutcome, waitForJobs } from '../ganeti/job-wait.ts';
import { queryJobOutcomes } from '../ganeti/jobs.ts';
import { type LuxiCall, withLuxi } from '../ganeti/luxi.ts';
import type { JobReason, Opcode } from '../ganeti/opcodes.ts';
import { type GanetiNode, queryNodes } from '../ganeti/queries.ts';
import type { Ssconf } from '../ganeti/ssconf.ts';
import { submitJob } from '../permissions/jobs.ts';
import { type Purpose, type Situation, withException } from '../permissions/rules/table.ts';
import { withLock } from '../state/lock.ts';

/** Ganeti on this host, and the administrator who asked for the maintenance. */
export interface MaintenanceCall {
  readonly env: Env;
  /** Who asked for it. It is in the reason of each job. */
  readonly operator: string;
  /** The node goes down by itself. */
  readonly isShutdown?: boolean;
  /** A rehearsal goes on when the node is empty, so the administrator must not switch it off. */
  readonly isRehearsal?: boolean;
}

type Flag = 'dryRun' | 'failover' | 'rolling' | 'reboot' | 'retry' | 'bringBack' | 'removeOldVolumes';

/** Who takes the steps: a command with its options, or the maintenance daemon. */
export interface Session extends MaintenanceCall {
  readonly io: Pick<CommandIo, 'print' | 'warn'>;
  readonly options: Readonly<Partial<Record<Flag, boolean>>>;
  /** The ID of the rolling maintenance that this belongs to. */
  readonly run?: string;
}

/** Work on one node, on the master. `node`: Ganeti's full name. */
export interface NodeSession extends Session {
  readonly ssconf: Ssconf;
  readonly node: string;
}

/** The maintenance daemon empties a node that reboots. All other planned work is started by a person. */
function purposeOf({ isShutdown, isRehearsal }: MaintenanceCall): Purpose {
  return isShutdown ? 'automatic' : isRehearsal ? 'rehearsal' : 'person';
}

/** Observes the situation for the next step of planned work. */
export async function observeSituationOf(maintenance: MaintenanceCall): Promise<Situation> {
  const situation = await observeSituation(maintenance.env, purposeOf(maintenance));
  return withException(situation, 'reboot', maintenance.isShutdown === true);
}

const LUXI_TIMEOUT_MS = 30_000;

/** Uses luxid on this host. Fails if it does not answer. */
export function withMaster<T>({ env }: MaintenanceCall, use: (call: LuxiCall) => Promise<T>) {
  return withLuxi(env, { requestMs: LUXI_TIMEOUT_MS, connectMs: 2_000 }, use);
}

/** Like `withMaster`, for a change that can fail by itself. */
export async function attemptOnMaster(
  maintenance: MaintenanceCall,
  change: (call: LuxiCall) => Promise<Attempt>,
): Promise<Attempt> {
  const answer = await withMaster(maintenance, change);
  return answer.kind === 'ok' ? answer.value : answer;
}

/** Returns what luxid knows about the node. */
export async function queryNode(
  session: MaintenanceCall & { readonly node: string },
): Promise<Result<GanetiNode>> {
  const nodes = await withMaster(session, queryNodes);
  if (nodes.kind === 'failed') return nodes;
  const entry = nodes.value.find(({ name }) => name === session.node);
  return entry
    ? { kind: 'ok', value: entry }
    : failure(`luxid does not know ${session.node}. Run: gnt-cluster redist-conf`);
}

/** Runs the work unless other planned work runs on this host. */
export async function exclusively({ env }: Session, work: () => Promise<Attempt>): Promise<Attempt> {
  const busy =
    'Another gnt-ha command is moving instances or the master role. Try again when it has finished.';
  return (await withLock(env, MAINTENANCE_LOCK, 0, work, true)) ?? failure(busy);
}

/** The result of work that has to continue on another host. Callers compare with this very object. */
export const ROLE_MOVED = failure(
  'This node is no longer the Ganeti master. Run the same command on the master.',
);

/** A server can need this long to boot, and the master role to move while jobs run. */
const MAX_WAIT_MS = 30 * 60_000;

const WAIT_POLL_MS = 2_000;

/** An upgrade of a whole system, or the migration of many large instances. */
export const MAX_COMMAND_MS = 12 * 60 * 60_000;

/** `text` says what has to happen first. If it is empty, the next step follows at once. */
interface Waiting {
  readonly kind: 'wait';
  readonly text: string;
}

export type Progress<Done = typeof DONE> = Waiting | Failure | Done;

export function waitingFor(text: string): Waiting {
  return { kind: 'wait', text };
}

export const GO_ON = waitingFor('');

/** Repeats until there is a result, and prints what it waits for. Fails if the same wait lasts for half an hour. */
export async function repeat<Done extends typeof DONE = typeof DONE>(
  { env, io }: Session,
  next: () => Promise<Progress<Done>>,
): Promise<Done | Failure> {
  let printed = '';
  let sinceMs = env.clock.monotonic();
  for (;;) {
    const progress = await next();
    if (progress.kind !== 'wait') return progress;
    const { text } = progress;
    if (text !== '' && text !== printed) io.print(`waiting: ${text}\n`);
    // A step may take hours, so the time limit applies only while the same wait goes on.
    if (text === '' || text !== printed) sinceMs = env.clock.monotonic();
    printed = text;
    if (env.clock.monotonic() - sinceMs > MAX_WAIT_MS) {
      return failure(
        `Timed out after ${MAX_WAIT_MS / 60_000} minutes: ${text}\nTo continue, run the same command.`,
      );
    }
    if (text !== '') await env.clock.sleep(WAIT_POLL_MS);
  }
}

/** Takes a step if this host is still the master. An unknown master and a silent luxid are reasons to wait. */
export async function stepOnMaster<Done extends typeof DONE = typeof DONE>(
  session: Session,
  step: (call: LuxiCall, ssconf: Ssconf) => Promise<Progress<Done>>,
): Promise<Progress<Done>> {
  const place = await locateMaster(session.env);
  if (place.kind === 'unknown') return waitingFor(place.text);
  if (place.kind === 'other') return ROLE_MOVED;
  const result = await withMaster(session, (call) => step(call, place.ssconf));
  return result.kind === 'failed' ? waitingFor(result.message) : result.value;
}

export function reasonOf({ env, operator, options }: Session, node: string): JobReason {
  const work = options.bringBack || options.removeOldVolumes ? 'return to' : 'maintenance of';
  return { source: 'gnt-ha', text: `${work} ${node} by ${operator}`, nowMs: env.clock.now() };
}

const POLL_MS = 500;

/** luxid shows the result of a job up to half a second after its end. */
const SETTLE_MS = 1_000;

/** Submits a job, and waits for its end. Throws LuxiError. */
export async function runJob(
  call: LuxiCall,
  maintenance: MaintenanceCall,
  ops: readonly Opcode[],
): Promise<Attempt> {
  const { env } = maintenance;
  const answer = await submitJob(call, env, await observeSituationOf(maintenance), ops);
  if (answer.kind === 'refused') return failure(answer.text);
  const { job } = answer;
  const attempt = (await awaitEndedJobs(call, env, [job])).get(job);
  return attempt?.kind === 'failed' ? failure(`job ${job} failed: ${attempt.message}`) : DONE;
}

/** Like `runJob`, on a connection of its own. Without opcodes there is nothing to do. */
export async function runJobOnMaster(session: MaintenanceCall, ops: readonly Opcode[]): Promise<Attempt> {
  return ops.length === 0 ? DONE : await attemptOnMaster(session, (call) => runJob(call, session, ops));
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

function toAttempt(outcome: EndedOutcome): Attempt {
  if (outcome.kind === 'success') return DONE;
  return failure(outcome.kind === 'failed' ? outcome.error : 'Ganeti no longer knows its job');
}
