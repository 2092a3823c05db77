// The maintenance daemon's task that repeats `gnt-ha check` after each change, and every few minutes.
// The health assessment reports an instance as protected only on the basis of such a check.

import { isDeepStrictEqual } from 'node:util';
import type { Env } from '../env/env.ts';
import { readUptimeMs } from '../env/process.ts';
import { readNodeRequirements } from '../ganeti/requirements.ts';
import { readCheckVerdict, writeInstanceList } from '../health/instances.ts';
import type { ClusterStatus, StatusCache } from '../health/observe.ts';
import { fingerprintCluster, isNodeChanging } from '../health/rules/health.ts';
import type { CheckVerdict } from '../health/rules/instances.ts';
import { readCibFingerprint, readRingFingerprint } from '../pacemaker/membership.ts';
import { Reason } from '../problems/codes.ts';
import type { RepairFacts } from '../repair/facts.ts';
import type { RepairSnapshot } from '../repair/load.ts';
import { loadPlacementFacts } from '../repair/load-placement.ts';
import { toProblemKey } from '../state/problems.ts';
import type { LastRun, PassOutcome, Task } from '../state/task.ts';
import { addHailAdvice, evaluateAndPublishCheck, listKnownProblems, observeForCheck } from './observe.ts';
import type { CheckFacts } from './rules/facts.ts';

interface CheckPace {
  /** How long to wait after a change, because changes often come in groups. */
  readonly settleMs: number;
  /** The maximum age of the shared cluster status. The notification task renews it every 20 s. */
  readonly maxStatusAgeMs: number;
}

const NORMAL_PACE: CheckPace = { settleMs: 2_000, maxStatusAgeMs: 21_000 };

/** The pace in a cluster without instances, where nobody is waiting to see them protected. */
const IDLE_PACE: CheckPace = { settleMs: 30_000, maxStatusAgeMs: 60_000 };

/**
 * The limits of the interval at which an unchanged cluster is checked. A new bad result is rechecked soonest.
 */
const ASK_AGAIN_MS = { min: 15_000, max: 240_000 } as const;

/** The pause after a check: `min`, plus the duration of the check up to `max`. */
const REST_MS = { min: 2_000, max: 8_000 } as const;

/** The answers of the last full check, and the state of the cluster for which they are valid. */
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
  readonly last: CheckVerdict | null;
  /** Whether the last verdict has the same basis, and is not yet due for a periodic recheck. */
  readonly isRecent: boolean;
}

/** Keeps the published verdict of `gnt-ha check` up to date. */
export class CheckTask implements Task<RepairSnapshot> {
  readonly name = 'check';
  /** A counter that increases when the task needs a new repair pass. */
  changes = 0;
  /** The occasion for which the task last requested a repair pass. */
  #occasion: unknown;
  readonly #env: Env;
  readonly #getStatus: StatusCache;
  readonly #isRecovering: () => boolean;
  #pass: RepairSnapshot | undefined;
  #instanceBasis: string | undefined;
  /** The fingerprints of the instances, the CIB and the membership, by which the task detects changes. */
  #fingerprints: unknown;
  /** The monotonic time of the first change since the last check. */
  #changedMs: number | undefined;
  #checkedStatus: ClusterStatus | undefined;
  #answers: CachedAnswers | undefined;
  /** The findings of the last verdict, and the uptime since which they have been the same. */
  #findings = { key: '', sinceMs: 0 };

  constructor(env: Env, getStatus: StatusCache, isRecovering: () => boolean) {
    this.#env = env;
    this.#getStatus = getStatus;
    this.#isRecovering = isRecovering;
  }

  /** Publishes the states of the instances. */
  follow(pass: PassOutcome<RepairSnapshot>): void {
    // If `gnt-ha repair` held the lock, this pass saw nothing, so keep the last list of instances.
    if (pass.kind === 'refused' && pass.code === Reason.repairsAlreadyRunning) return;

    this.#pass = pass.value;
    this.#instanceBasis = writeInstanceList(this.#env, this.#pass);
  }

  /** Whether a check may begin. None begins during a recovery, which needs the nodes' resources. */
  isDue({ sinceEndMs, tookMs }: LastRun): boolean {
    const env = this.#env;
    const nowMs = this.#env.clock.monotonic();
    if (sinceEndMs < REST_MS.min + Math.min(tookMs, REST_MS.max)) return false;

    const fingerprints = [this.#instanceBasis, readCibFingerprint(env), readRingFingerprint(env)];
    if (!isDeepStrictEqual(fingerprints, this.#fingerprints)) this.#changedMs ??= nowMs;
    this.#fingerprints = fingerprints;

    if (this.#pass === undefined || this.#isRecovering()) return false;
    return this.#changedMs === undefined || nowMs >= this.#changedMs + this.#pace.settleMs;
  }

  get #pace(): CheckPace {
    const isIdle = this.#pass?.facts.instances.length === 0 && this.#checkedStatus !== undefined;
    return isIdle ? IDLE_PACE : NORMAL_PACE;
  }

  /** Runs a check if one is needed. Returns whether the published verdict was confirmed or renewed. */
  async run(): Promise<boolean> {
    const env = this.#env;
    const pass = this.#pass;
    const maxAgeMs = this.#changedMs === undefined ? this.#pace.maxStatusAgeMs : 0;
    this.#changedMs = undefined;

    const status = await this.#getStatus(maxAgeMs);
    if (pass === undefined || status === this.#checkedStatus) return false;
    if (!status?.isSetUp || !status.snapshot.onMaster) return false;

    // A recovery begins before the daemon has a record of it.
    if (status.plan.nodes.some(isNodeChanging)) return false;

    const problems = listKnownProblems(status);
    const basis = fingerprintCluster(status, problems);
    const last = readCheckVerdict(env);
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
    evaluateAndPublishCheck(env, status, { ...facts, snapshot: status.snapshot, problems, master }, atMs);
    return true;
  }

  /**
   * Whether a verdict is due for a recheck. Tracks how long its findings have lasted, to back off gradually.
   */
  #isOutdated({ basis, problems, isSettled, askedMs }: CheckVerdict): boolean {
    const key = JSON.stringify([basis.cluster, problems.map(toProblemKey), isSettled]);
    if (key !== this.#findings.key) this.#findings = { key, sinceMs: askedMs };

    const { min, max } = ASK_AGAIN_MS;
    const intervalMs = isSettled ? max : Math.min(max, Math.max(min, askedMs - this.#findings.sinceMs));
    return (readUptimeMs(this.#env) ?? 0) - askedMs >= intervalMs;
  }

  /**
   * Requests one new repair pass per occasion, and returns whether the check has to wait for it. A pause or a
   * drained queue triggers no pass, so the last pass may be unaware of it.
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
   * Asks Pacemaker, the nodes and the fence devices, or reuses their answers if only instances have changed.
   */
  async #collectAnswers(
    status: ClusterStatus,
    { basis, last, isRecent }: VerdictState,
  ): Promise<CachedAnswers> {
    const env = this.#env;
    const read = readNodeRequirements(env);
    const needs = JSON.stringify(read.kind === 'ok' && [...read.value.ofInstances]);

    // The times differ if `gnt-ha check` has published a verdict since, which may rest on other answers.
    const cached = this.#answers?.basis === basis ? this.#answers : undefined;
    if (isRecent && cached?.needs === needs && cached.atMs === last?.askedMs) return cached;

    const hasAllSchedules = cached?.facts.schedules.every(({ schedule }) => schedule.kind === 'ok');
    const schedules = hasAllSchedules ? cached?.facts.schedules : undefined;
    const atMs = readUptimeMs(env) ?? 0;
    const facts = await observeForCheck(env, status, { isDaemon: true, schedules });

    this.#answers = { facts, basis, needs, atMs };
    return this.#answers;
  }
}

/** Completes the facts of a repair pass with the placement data that the prediction needs. */
async function loadRepairFacts(
  env: Env,
  pass: RepairSnapshot,
  { master, schedules }: CheckFacts,
): Promise<RepairFacts> {
  if (pass.facts.instances.length === 0) return pass.facts;

  const facts = await loadPlacementFacts(env, pass);

  // The choice of `hail` matters only if some node may lack what an instance needs.
  const isLacking = [...(master?.readiness.values() ?? [])].some(
    (answer) => answer.kind === 'unknown' || answer.value.missing.length > 0,
  );
  const failures = schedules.map(({ failed }) => failed);
  return isLacking ? await addHailAdvice(env, facts, failures) : facts;
}
