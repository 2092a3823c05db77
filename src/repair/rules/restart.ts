// What follows when a guest is still down after jobs that were to start it: which node is tried next, and when.

import type {
  BrokenDiagnosis,
  Policy,
  RepairFacts,
  RepairJob,
  RepairType,
  Retry,
  StepKind,
  Wait,
} from '../facts.ts';
import type { RepairTagState } from '../tags.ts';
import { permits } from './policy.ts';

/** After so many starts that did not keep a guest running, its node counts as one on which it fails. */
const MAX_STARTS = 3;

/** A start has failed, too, if the instance is down again within this time. */
const MIN_UPTIME_MS = 60_000;

/**
 * Returns the ID of the repair that has just started this instance. If it is down again, that repair goes on. With a
 * new one each time, a guest that crashes at its boot would be started every few seconds, and never move.
 * Scenario: `a-guest-that-crashes-after-each-start-tries-each-node-once`.
 */
export function findRecentStart({ success }: RepairTagState, nowMs: number): string | undefined {
  const isRecent = success?.type === 'fix-storage' && Math.abs(nowMs - success.at * 1_000) < MIN_UPTIME_MS;
  return isRecent ? success.id : undefined;
}

/** If no job was needed for this long after a success, the instance has run. */
const QUIET_MS = 3_600_000;

/**
 * Returns the jobs that have failed to bring the guest up since it last ran. `jobs`: the ended jobs of one repair, oldest
 * first. They are in Ganeti's queue, so each master counts the same. `step`: what the guest needs now.
 */
export function listFailures(
  jobs: readonly RepairJob[],
  step: 'start' | 'failover',
  { nowMs, instance }: Pick<AttemptFacts, 'nowMs' | 'instance'>,
) {
  // A repair may stay open for days, for example without a node for a new mirror. Its crashes must not add up.
  const ran = jobs.findLastIndex(
    ({ status, step: done, endedMs = nowMs }, index) =>
      status === 'success' &&
      (done === 'replace-secondary' ||
        done === 'reinstall' ||
        (jobs[index + 1]?.endedMs ?? nowMs) - endedMs > QUIET_MS),
  );
  // What has failed before its node died must not delay the failover. Scenario: `failed-starts-do-not-delay-a-failover`.
  const arrived = step === 'failover' ? jobs.findLastIndex(({ node }) => node === instance.primary) : -1;
  const counted: readonly unknown[] = step === 'start' ? ['start', 'failover', 'move'] : ['failover'];
  // Nobody knows what a job did that is gone.
  const attempts = jobs
    .slice(Math.max(ran, arrived) + 1)
    .filter((job) => job.step === undefined || counted.includes(job.step));
  const inVain = attempts.filter((job) => job.status === 'success' && job.step === step);
  if (inVain.length >= MAX_STARTS) return attempts;
  return attempts.slice(attempts.findLastIndex(({ status }) => status === 'success') + 1);
}

export interface AttemptFacts extends Pick<RepairFacts, 'nowMs' | 'nodes'> {
  readonly instance: { readonly primary: string };
  readonly policy: Policy;
  readonly noMove?: string | undefined;
}

export type NextAttempt =
  | {
      readonly kind: 'go';
      /** Another step than that of the diagnosis. */
      readonly instead?: { readonly step: StepKind; readonly because: string };
      readonly retry?: Retry;
    }
  | ({ readonly kind: 'wait' } & Wait);

/**
 * Decides the next attempt for a guest that is down. A node on which it has failed rests for a while, and each other
 * node is tried at once. `failures`: see `listFailures`. `type`: of its pending repair.
 * Scenario: `a-guest-that-is-down-tries-each-node-before-it-waits`.
 */
export function decideRestart(
  failures: readonly RepairJob[],
  type: RepairType,
  diagnosis: BrokenDiagnosis,
  facts: AttemptFacts,
): NextAttempt {
  const { nowMs, instance } = facts;
  const last = failures.at(-1);
  if (last === undefined) return { kind: 'go' };
  const restMs = measureRest(failures);
  const wait: Wait = {
    wait: last.noResources ? 'no-resources' : 'retry-later',
    because: `${describeLastAttempt(last)}; the next attempt starts within ${Math.ceil(restMs / 1_000)} s`,
  };
  const isAnywhere = findFailingNode(last, instance.primary) === undefined && !isWithdrawn(failures);
  if (isAnywhere && hasEndedWithin(last, restMs, nowMs)) return { kind: 'wait', ...wait };
  const retry = sortNodes(failures, diagnosis.step, restMs, facts);
  const { escape: move, because } = diagnosis;
  if (move === undefined) {
    return { kind: 'go', retry: { ...retry, otherwise: retry.resting.length > 0 ? wait : undefined } };
  }
  if (!retry.tried.includes(instance.primary)) return { kind: 'go' };
  const isResting = retry.resting.includes(instance.primary);
  const isAllowed = move.kind === 'possible' && explainNoMove(diagnosis, type, facts) === undefined;
  if (!isAllowed || (move.step === 'move' && !isWorthCopying(failures, instance.primary))) {
    return isResting ? { kind: 'wait', ...wait } : { kind: 'go' };
  }
  const instead = { step: move.step, because: `${because}; ${describeLastAttempt(last)}` };
  return { kind: 'go', instead, retry: { ...retry, otherwise: isResting ? wait : 'start' } };
}

/** Within these limits a node rests for as long as the attempts have failed, so each pause is about twice the last. */
const REST_MS = { min: 20_000, max: 240_000 } as const;

/** After this time a guest gets only as many attempts as if it had one node. More would fill Ganeti's queue. */
const PATIENCE_MS = 3_600_000;

function measureRest(failures: readonly RepairJob[]): number {
  const failingMs = measureFailing(failures);
  const nodes = failingMs > PATIENCE_MS ? new Set(failures.map(({ node }) => node)).size : 1;
  return nodes * Math.min(REST_MS.max, Math.max(REST_MS.min, failingMs));
}

function measureFailing(failures: readonly RepairJob[]): number {
  const times = failures.flatMap(({ endedMs }) => endedMs ?? []);
  return (times.at(-1) ?? 0) - (times[0] ?? 0);
}

/** Undefined if the job says nothing about a node, because it never got there or its node is not known. */
function findFailingNode(job: RepairJob, primary: string): string | undefined {
  if (job.untouched === true || job.hasDied === true) return undefined;
  return isStuck(job) ? primary : job.node;
}

/** Ganeti gives these errors before it changes the primary node (instance_migration.py, _ExecFailover). */
function isStuck({ error = '' }: RepairJob): boolean {
  return /Cannot close instance disks|Can't shut down the instance's disks|Could not shutdown instance .*\[Errno /.test(
    error,
  );
}

/**
 * Whether the last failover was cancelled before it began, for example to choose a node that is not locked, or has died
 * with its master. The next one follows at once, unless that keeps happening.
 * Scenario: `failovers-side-by-side-survive-the-death-of-the-master`.
 */
function isWithdrawn(failures: readonly RepairJob[]): boolean {
  const cancels = countTrailing(
    failures,
    ({ status, untouched }) => status === 'canceled' && untouched === true,
  );
  const deaths = countTrailing(failures, ({ hasDied }) => hasDied === true);
  return failures.at(-1)?.step === 'failover' && ((cancels > 0 && cancels <= MAX_STARTS) || deaths === 1);
}

/** Sorts the nodes on which the guest has failed: those that are due again first, and the latest failure last. */
function sortNodes(failures: readonly RepairJob[], step: StepKind, restMs: number, facts: AttemptFacts) {
  const { nowMs, instance } = facts;
  const latest = new Map<string, RepairJob>();
  for (const job of failures) {
    const node = findFailingNode(job, instance.primary);
    if (node !== undefined) latest.set(node, job);
  }
  const nodes = [...latest].sort(([, left], [, right]) => left.id - right.id);
  // A node on which the guest has booted and crashed is not at fault, so the guest does not return there.
  const resting = nodes.flatMap(([node, job]) =>
    hasEndedWithin(job, restMs, nowMs) ||
    (job.status === 'success' && step === 'start' && node !== instance.primary)
      ? [node]
      : [],
  );
  const due = nodes.flatMap(([node]) => (resting.includes(node) ? [] : [node]));
  const givesWay = failures.length >= MAX_STARTS;
  return { tried: [...due, ...resting], resting, givesWay, isStuck: failures.some(isStuck) };
}

/** A copy of local disks may take hours. It follows only after several starts, and the disks are copied only once. */
function isWorthCopying(failures: readonly RepairJob[], primary: string): boolean {
  const moves = failures.filter(({ step }) => step === 'move');
  return (
    failures.length >= MAX_STARTS && moves.length < MAX_STARTS && moves.every(({ node }) => node !== primary)
  );
}

/** Says why an instance that needs a start may not move to another node. Undefined if it may, or needs no start. */
export function explainNoMove({ escape: move }: BrokenDiagnosis, type: RepairType, facts: AttemptFacts) {
  const { policy, noMove } = facts;
  if (move === undefined) return undefined;
  const isAllowed =
    permits(type, 'failover') || (policy.kind === 'allowed' && permits(policy.type, 'failover'));
  if (!isAllowed) return 'its repair policy allows no failover';
  return move.kind === 'impossible' ? move.because : noMove;
}

/** A node may need this long to mount its storage after a boot. */
const REPORT_AFTER_MS = 120_000;

/** Returns a clause about the failures once they are worth a problem. A lack of free resources has a problem of its own. */
export function describeFailures(failures: readonly RepairJob[], whyNoMove: string | undefined) {
  const counted = failures.filter(({ noResources }) => !noResources);
  const last = counted.at(-1);
  if (last === undefined || counted.length < MAX_STARTS || measureFailing(counted) < REPORT_AFTER_MS) {
    return undefined;
  }
  const failed = [`${counted.length} attempts did not keep it running`, whyNoMove ?? []]
    .flat()
    .join(', and ');
  return `${failed}; ${describeLastAttempt(last)}`;
}

function describeLastAttempt(job: RepairJob): string {
  return job.status === 'success' ? `it went down after job ${job.id}` : describeJobOutcome(job);
}

export function describeJobOutcome({ id, status, error, noResources }: RepairJob): string {
  if (status === 'gone') return `job ${id} is no longer in Ganeti's queue`;
  if (status === 'canceled') return `job ${id} was cancelled`;
  return `job ${id} ${noResources ? 'found no node with enough free resources' : 'failed'}${error === undefined ? '' : ` (${error})`}`;
}

/** Also true if the job ended slightly in the future. The clock was set, or another node's clock is ahead. */
export function hasEndedWithin({ endedMs }: RepairJob, durationMs: number, nowMs: number): boolean {
  return endedMs !== undefined && Math.abs(nowMs - endedMs) < durationMs;
}

export function countTrailing(jobs: readonly RepairJob[], matches: (job: RepairJob) => unknown): number {
  const lastMismatch = jobs.findLastIndex((job) => !matches(job));
  return jobs.length - 1 - lastMismatch;
}
