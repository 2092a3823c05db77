// The maintenance daemon's task that repeats `gnt-ha check` after each change in the cluster, and every few
// minutes. The health status relies on the result to say whether an instance would survive a node failure.

import { isDeepStrictEqual } from 'node:util';
import type { Env } from '../env/env.ts';
import { readUptimeMs } from '../env/process.ts';
import { readNodeRequirements } from '../ganeti/node-requirements.ts';
import { readLastClusterCheckResult, writeInstanceList } from '../health/instances.ts';
import type { ClusterStatus, StatusCache } from '../health/observe.ts';
import { fingerprintCluster, isNodeStateChangePending } from '../health/rules/health.ts';
import type { LastClusterCheckResult } from '../health/rules/instances.ts';
import { readCibFingerprint, readCorosyncRingFingerprint } from '../pacemaker/membership.ts';
import { Reason } from '../problems/codes.ts';
import type { RepairFacts } from '../repair/facts.ts';
import type { RepairSnapshot } from '../repair/load.ts';
import { loadPlacementFacts } from '../repair/load-placement.ts';
import { toProblemKey } from '../state/problems.ts';
import type { LastRunTiming, PeriodicTask, RepairPassOutcomeForTask } from '../state/task.ts';
import {
  addHailPlacementAdvice,
  collectCheckFacts,
  evaluateChecksAndStoreSummary,
  listProblemsKnownBeforeCheck,
} from './observe.ts';
import type { CheckFacts } from './rules/facts.ts';

interface CheckPace {
  /** The delay between a cluster change and the check. It lets one check cover several changes in a row. */
  readonly settleMs: number;
  /**
   * How old the daemon's cached cluster status may be for the check to use it. The notification task
   * refreshes that cache every 20 s, so a higher value saves a query.
   */
  readonly maxStatusAgeMs: number;
}

const NORMAL_PACE: CheckPace = { settleMs: 2_000, maxStatusAgeMs: 21_000 };

/** The slower timing of checks in a cluster without instances, where a current result is not urgent. */
const IDLE_PACE: CheckPace = { settleMs: 30_000, maxStatusAgeMs: 60_000 };

/**
 * How often an unchanged cluster is checked. After a good result, the interval is `max`. After a bad result,
 * it starts at `min` and grows while the problems persist.
 */
const ASK_AGAIN_MS = { min: 15_000, max: 240_000 } as const;

/** The pause between two checks is at least `min + Math.min(duration of the last check, max)`. */
const REST_MS = { min: 2_000, max: 8_000 } as const;

/** The facts that the last full check collected, with fingerprints that show whether they are still valid. */
interface CachedAnswers {
  readonly facts: CheckFacts;
  readonly basis: string;
  readonly needs: string;
  /** The host's uptime when the nodes were asked. */
  readonly atMs: number;
}

interface VerdictState {
  /** The fingerprint of the cluster's current state, from `fingerprintCluster`. */
  readonly basis: string;
  readonly last: LastClusterCheckResult | null;
  /** Whether the last check result is still valid: the cluster is unchanged, and no periodic check is due. */
  readonly isRecent: boolean;
}

/** Runs `gnt-ha check` in the maintenance daemon, to keep the stored result up to date. */
export class PeriodicCheckTask implements PeriodicTask<RepairSnapshot> {
  readonly name = 'check';
  /**
   * A counter that the task increments to make the daemon run a new repair pass, which rereads all instances.
   */
  changes = 0;
  /** The argument of the last `#requestPass` call, kept to avoid requesting the same repair pass twice. */
  #occasion: unknown;
  readonly #env: Env;
  readonly #getStatus: StatusCache;
  readonly #isRecovering: () => boolean;
  #pass: RepairSnapshot | undefined;
  #instanceBasis: string | undefined;
  /** The fingerprints of the instances, the CIB and the membership, by which the task detects changes. */
  #fingerprints: unknown;
  /** When the task first noticed a change in the cluster that it has not checked yet, in monotonic time. */
  #changedMs: number | undefined;
  #checkedStatus: ClusterStatus | undefined;
  #answers: CachedAnswers | undefined;
  /** Tracks how long the checks have been finding the same problems. `sinceMs` is a host uptime. */
  #findings = { key: '', sinceMs: 0 };

  constructor(env: Env, getStatus: StatusCache, isRecovering: () => boolean) {
    this.#env = env;
    this.#getStatus = getStatus;
    this.#isRecovering = isRecovering;
  }

  /**
   * Stores the instance states that a repair pass has observed, for the next check and for other processes.
   */
  follow(pass: RepairPassOutcomeForTask<RepairSnapshot>): void {
    // A repair pass that was skipped because `gnt-ha repair` is running has observed no instances. Keep the
    // previous list in that case.
    if (pass.kind === 'refused' && pass.code === Reason.repairsAlreadyRunning) return;

    this.#pass = pass.value;
    this.#instanceBasis = writeInstanceList(this.#env, this.#pass);
  }

  /**
   * Whether a check may begin now. No check begins during a failover, because its load would slow the nodes.
   */
  isDue({ sinceEndMs, tookMs }: LastRunTiming): boolean {
    const env = this.#env;
    const nowMs = this.#env.clock.monotonic();
    if (sinceEndMs < REST_MS.min + Math.min(tookMs, REST_MS.max)) return false;

    const fingerprints = [this.#instanceBasis, readCibFingerprint(env), readCorosyncRingFingerprint(env)];
    if (!isDeepStrictEqual(fingerprints, this.#fingerprints)) this.#changedMs ??= nowMs;
    this.#fingerprints = fingerprints;

    if (this.#pass === undefined || this.#isRecovering()) return false;
    return this.#changedMs === undefined || nowMs >= this.#changedMs + this.#pace.settleMs;
  }

  get #pace(): CheckPace {
    const isIdle = this.#pass?.facts.instances.length === 0 && this.#checkedStatus !== undefined;
    return isIdle ? IDLE_PACE : NORMAL_PACE;
  }

  /** Runs a check if one is needed. Returns whether the stored check result is now up to date. */
  async run(): Promise<boolean> {
    const env = this.#env;
    const pass = this.#pass;
    const maxAgeMs = this.#changedMs === undefined ? this.#pace.maxStatusAgeMs : 0;
    this.#changedMs = undefined;

    const status = await this.#getStatus(maxAgeMs);
    if (pass === undefined || status === this.#checkedStatus) return false;
    if (!status?.isSetUp || !status.snapshot.onMaster) return false;

    // Skip the check while a node is changing state. A failover may be starting, and the check would slow it
    // down.
    if (status.plan.nodes.some(isNodeStateChangePending)) return false;

    const problems = listProblemsKnownBeforeCheck(status);
    const basis = fingerprintCluster(status, problems);
    const last = readLastClusterCheckResult(env);
    const isRecent = last?.basis.cluster === basis && !this.#isOutdated(last);
    if (!isRecent && pass.facts.instances.length > 0) {
      const isPassPending = this.#requestPass([basis, last?.askedMs]);
      if (isPassPending) return false;
    }

    this.#checkedStatus = status;
    if (isRecent && last.basis.instances === this.#instanceBasis) return true;

    const { facts, atMs } = await this.#collectAnswers(status, { basis, last, isRecent });
    if (facts.master === undefined) return false;

    const repairs = { kind: 'ok', value: await loadRepairFacts(env, pass, facts) } as const;
    const master = { ...facts.master, repairs };
    await evaluateChecksAndStoreSummary(
      env,
      status,
      { ...facts, snapshot: status.snapshot, problems, master },
      atMs,
    );
    return true;
  }

  /**
   * Whether a check result is old enough to be rechecked. The longer the same problems persist, the longer
   * the interval becomes.
   */
  #isOutdated({ basis, problems, isSettled, askedMs }: LastClusterCheckResult): boolean {
    const key = JSON.stringify([basis.cluster, problems.map(toProblemKey), isSettled]);
    if (key !== this.#findings.key) this.#findings = { key, sinceMs: askedMs };

    const { min, max } = ASK_AGAIN_MS;
    const intervalMs = isSettled ? max : Math.min(max, Math.max(min, askedMs - this.#findings.sinceMs));
    return (readUptimeMs(this.#env) ?? 0) - askedMs >= intervalMs;
  }

  /**
   * Asks the daemon for a new repair pass, once per `occasion`. Returns whether the check must wait for it.
   *
   * The check uses the facts that the last repair pass collected. They may be stale, because pausing
   * ganeti-ha or draining the job queue does not trigger a new pass.
   * Scenario: `the-protection-is-known-soon-after-each-change`.
   */
  #requestPass(occasion: readonly unknown[]): boolean {
    if (isDeepStrictEqual(occasion, this.#occasion)) return false;

    this.#occasion = occasion;
    this.#pass = undefined;
    this.changes += 1;
    return true;
  }

  /**
   * Collects the facts for the check from Pacemaker, the nodes and the fence devices. Reuses recent facts if
   * only instances have changed.
   */
  async #collectAnswers(
    status: ClusterStatus,
    { basis, last, isRecent }: VerdictState,
  ): Promise<CachedAnswers> {
    const env = this.#env;
    const read = readNodeRequirements(env);
    const needs = JSON.stringify(
      read.kind === 'ok' && [...read.value.ofInstances, ...read.value.sharedDisks.poolsByNode],
    );

    // A manual `gnt-ha check` may have stored a result from newer facts. Reuse the cached facts only if their
    // timestamp matches the stored result.
    const cached = this.#answers?.basis === basis ? this.#answers : undefined;
    if (isRecent && cached?.needs === needs && cached.atMs === last?.askedMs) return cached;

    const hasAllSchedules = cached?.facts.schedules.every(({ schedule }) => schedule.kind === 'ok');
    const schedules = hasAllSchedules ? cached?.facts.schedules : undefined;
    const atMs = readUptimeMs(env) ?? 0;
    const facts = await collectCheckFacts(env, status, { isDaemon: true, schedules });

    this.#answers = { facts, basis, needs, atMs };
    return this.#answers;
  }
}

/** Adds the nodes' free resources to the facts of a repair pass, to predict where instances would start. */
async function loadRepairFacts(
  env: Env,
  pass: RepairSnapshot,
  { master, schedules }: CheckFacts,
): Promise<RepairFacts> {
  if (pass.facts.instances.length === 0) return pass.facts;

  const facts = await loadPlacementFacts(env, pass);

  // Ask `hail` for target nodes only if some node may lack a bridge, file or storage. If all nodes have
  // everything, it does not matter which one `hail` chooses.
  const isLacking = [...(master?.readiness.values() ?? [])].some(
    (answer) => answer.kind === 'unknown' || answer.value.missing.length > 0,
  );
  const failures = schedules.map(({ failed }) => failed);
  return isLacking ? await addHailPlacementAdvice(env, facts, failures) : facts;
}
