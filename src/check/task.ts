// The maintenance daemon repeats `gnt-ha check`: after each change, and every few minutes. Only its verdict makes the
// health call an instance protected.

import { isDeepStrictEqual } from 'node:util';
import type { Env } from '../env/env.ts';
import { uptimeMs } from '../env/process.ts';
import { readNeeds } from '../ganeti/needs.ts';
import { readCheckVerdict, writeInstanceList } from '../health/instances.ts';
import type { ClusterStatus, SharedStatus } from '../health/observe.ts';
import { describeClusterBasis, isNodeChanging } from '../health/rules/health.ts';
import type { CheckVerdict } from '../health/rules/instances.ts';
import { cibIdentity, ringIdentity } from '../pacemaker/membership.ts';
import { Reason } from '../problems/codes.ts';
import type { RepairFacts } from '../repair/facts.ts';
import type { RepairSnapshot } from '../repair/load.ts';
import { loadPlaces } from '../repair/load-places.ts';
import { keyOf } from '../state/problems.ts';
import type { LastRun, PassOutcome, Task } from '../state/task.ts';
import { addAdvice, concludeCheck, listKnownProblems, observeForCheck } from './observe.ts';
import type { CheckFacts } from './rules/facts.ts';

/**
 * `settle`: a change often comes with others. `view`: how old a view may be; notifications take one every 20 s. A cluster
 * without instances has no protection that somebody waits for.
 */
const PACE_MS = {
  withInstances: { settle: 2_000, view: 21_000 },
  without: { settle: 30_000, view: 60_000 },
} as const;

/** When the nodes and fence devices are asked again, although nothing has changed. A new bad answer is tried again soonest. */
const ASK_AGAIN_MS = { min: 15_000, max: 240_000 } as const;

/** After a check the daemon rests as long as the check took, within these limits. */
const REST_MS = { min: 2_000, max: 8_000 } as const;

/** What the last full check was told, and what it rests on. */
interface Asked {
  readonly facts: CheckFacts;
  readonly basis: string;
  readonly needs: string;
  /** Uptime in milliseconds. */
  readonly atMs: number;
}

interface Occasion {
  /** Of the cluster as it is now. */
  readonly basis: string;
  readonly last: CheckVerdict | null;
  /** The last verdict is about this cluster, and the nodes are not due again. */
  readonly isRecent: boolean;
}

export class CheckTask implements Task<RepairSnapshot> {
  readonly name = 'check';
  /** Increases when a pass is needed. */
  changes = 0;
  #occasion: unknown;
  readonly #env: Env;
  readonly #view: SharedStatus;
  readonly #isRecovering: () => boolean;
  #pass: RepairSnapshot | undefined;
  #instanceBasis: string | undefined;
  #marks: unknown;
  /** When a change was noticed that no check has followed yet. Monotonic clock. */
  #changedMs: number | undefined;
  #seen: ClusterStatus | undefined;
  #asked: Asked | undefined;
  /** Since when the verdicts have had the same bad answers. Uptime in milliseconds. */
  #same = { key: '', sinceMs: 0 };

  constructor(env: Env, view: SharedStatus, isRecovering: () => boolean) {
    this.#env = env;
    this.#view = view;
    this.#isRecovering = isRecovering;
  }

  /** Publishes the states of the instances. */
  follow(pass: PassOutcome<RepairSnapshot>): void {
    // A `gnt-ha repair` had the lock, so this pass saw nothing. The last list of instances stays.
    if (pass.kind === 'refused' && pass.code === Reason.repairsAlreadyRunning) return;
    this.#pass = pass.kind === 'done' ? pass : undefined;
    this.#instanceBasis = writeInstanceList(this.#env, this.#pass);
  }

  /** No check begins during a recovery, which needs the time of all nodes. */
  isDue({ sinceEndMs, tookMs }: LastRun): boolean {
    const env = this.#env;
    const nowMs = this.#env.clock.monotonic();
    if (sinceEndMs < REST_MS.min + Math.min(tookMs, REST_MS.max)) return false;
    const marks = [this.#instanceBasis, cibIdentity(env), ringIdentity(env)];
    if (!isDeepStrictEqual(marks, this.#marks)) this.#changedMs ??= nowMs;
    this.#marks = marks;
    if (this.#pass === undefined || this.#isRecovering()) return false;
    return this.#changedMs === undefined || nowMs >= this.#changedMs + this.#pace.settle;
  }

  get #pace() {
    const isAwaited = this.#pass?.facts.instances.length !== 0 || this.#seen === undefined;
    return PACE_MS[isAwaited ? 'withInstances' : 'without'];
  }

  /** Succeeds if the verdict is about the present cluster afterwards. */
  async run(): Promise<boolean> {
    const env = this.#env;
    const pass = this.#pass;
    const maxAgeMs = this.#changedMs === undefined ? this.#pace.view : 0;
    this.#changedMs = undefined;
    const view = await this.#view(maxAgeMs);
    if (pass === undefined || view === this.#seen || !view?.isSetUp || !view.snapshot.onMaster) return false;
    // A recovery begins before the daemon has a record of it.
    if (view.plan.nodes.some(isNodeChanging)) return false;
    const problems = listKnownProblems(view);
    const basis = describeClusterBasis(view, problems);
    const last = readCheckVerdict(env);
    const isRecent = last?.basis.cluster === basis && !this.#isOutdated(last);
    if (!isRecent && pass.facts.instances.length > 0 && this.#requestPass([basis, last?.askedMs])) {
      return false;
    }
    this.#seen = view;
    if (isRecent && last.basis.instances === this.#instanceBasis) return true;
    const { facts, atMs } = await this.#ask(view, { basis, last, isRecent });
    if (facts.master === undefined) return false;
    const repairs = { kind: 'known', value: await loadRepairFacts(env, pass, facts) } as const;
    const master = { ...facts.master, repairs };
    concludeCheck(env, view, { ...facts, snapshot: view.snapshot, problems, master }, atMs);
    return true;
  }

  #isOutdated({ basis, problems, isSettled, askedMs }: CheckVerdict): boolean {
    const key = JSON.stringify([basis.cluster, problems.map(keyOf), isSettled]);
    if (key !== this.#same.key) this.#same = { key, sinceMs: askedMs };
    const { min, max } = ASK_AGAIN_MS;
    const againMs = isSettled ? max : Math.min(max, Math.max(min, askedMs - this.#same.sinceMs));
    return (uptimeMs(this.#env) ?? 0) - askedMs >= againMs;
  }

  /**
   * A pause or a drained queue starts no pass, so the last pass may not know of it. Returns whether a pass has to come
   * first. Scenario: `the-protection-is-known-soon-after-each-change`.
   */
  #requestPass(occasion: readonly unknown[]): boolean {
    if (isDeepStrictEqual(occasion, this.#occasion)) return false;
    this.#occasion = occasion;
    this.#pass = undefined;
    this.changes += 1;
    return true;
  }

  /** After a change of instances alone, the last answers of Pacemaker, the nodes and the fence devices still hold. */
  async #ask(view: ClusterStatus, { basis, last, isRecent }: Occasion): Promise<Asked> {
    const env = this.#env;
    const read = readNeeds(env);
    const needs = JSON.stringify(read.kind === 'known' && [...read.ofInstances]);
    const before = this.#asked?.basis === basis ? this.#asked : undefined;
    // The command may have asked since, and may have got other answers.
    if (isRecent && before?.needs === needs && before.atMs === last?.askedMs) return before;
    const known = before?.facts.schedules.every(({ schedule }) => schedule.kind === 'known');
    const schedules = known ? before?.facts.schedules : undefined;
    const atMs = uptimeMs(env) ?? 0;
    const facts = await observeForCheck(env, view, { isDaemon: true, schedules });
    this.#asked = { facts, basis, needs, atMs };
    return this.#asked;
  }
}

/** The choice of `hail` matters only if some node lacks what an instance needs. Otherwise it is not asked. */
async function loadRepairFacts(
  env: Env,
  pass: RepairSnapshot,
  { master, schedules }: CheckFacts,
): Promise<RepairFacts> {
  if (pass.facts.instances.length === 0) return pass.facts;
  const facts = await loadPlaces(env, pass);
  const isLacking = [...(master?.readiness.values() ?? [])].some(
    (answer) => answer.kind === 'unknown' || answer.value.missing.length > 0,
  );
  const failures = schedules.map(({ failed }) => failed);
  return isLacking ? await addAdvice(env, facts, failures) : facts;
}
