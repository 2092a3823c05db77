// Enumerates the histories of one cluster, shortest first, and extends only those that reach a new state.

import { followAdvice } from './advice.ts';
import { describeFinding, type Finding } from './findings.ts';
import type { InCopy } from './fork.ts';
import { formatHistory, type History, LONG_MS, type Move, Pause, playMove, SHORT_MS } from './history.ts';
import type { Scope } from './plan.ts';
import { RECOVERY_MS } from './prediction.ts';
import type { Run } from './run.ts';
import { describeGanetiAlone, fingerprint } from './state.ts';
import { listSteps } from './steps.ts';

/** What came of the last step of a history. Each state is a fingerprint, and is missing if something failed before. */
interface Visit {
  readonly history: History;
  predictions: number;
  /** The states after the short pause, after `RECOVERY_MS`, and after the long pause. */
  early?: string;
  recovered?: string;
  settled?: string;
  /** The state in which the advice begins. Unlike the others, it leaves out Ganeti alone. */
  beforeAdvice?: string;
  /** The states through which the advice has led, if it was tried. */
  advised?: readonly string[];
  finding?: Finding | undefined;
}

/** The results of all histories of one length. */
export interface Level {
  readonly steps: number;
  readonly histories: number;
  readonly newStates: number;
  readonly predictions: number;
  readonly adviceRuns: number;
  readonly findings: readonly Finding[];
}

export class Search {
  readonly #run: Run;
  readonly #inCopy: InCopy;
  readonly #triesAdvice: boolean;
  /** By the text of the history. Scopes overlap, and no history is run twice. */
  readonly #visits = new Map<string, Visit>();
  /** Maps the state after a recovery to the state after the rest of the long pause. */
  readonly #settlesTo = new Map<string, string>();
  readonly #advisedFrom = new Set<string>();
  readonly #solved = new Set<string>();

  /** `run` is a healthy cluster. Only copies of it are changed. */
  constructor(run: Run, inCopy: InCopy, triesAdvice: boolean) {
    this.#run = run;
    this.#inCopy = inCopy;
    this.#triesAdvice = triesAdvice;
  }

  /** Runs all histories of a scope. */
  async *explore(scope: Scope): AsyncGenerator<Level> {
    const seen = new Set([fingerprintBoth(this.#run)]);
    let frontier: History[] = [[]];

    for (let steps = 1; steps <= scope.steps; steps++) {
      const visits = await this.#extend(frontier, 0, scope);

      frontier = [];
      for (const { state, history } of listEnds(visits, scope)) {
        if (state === undefined || seen.has(state)) continue;
        seen.add(state);
        frontier.push(history);
      }

      yield {
        steps,
        histories: visits.length,
        newStates: frontier.length,
        predictions: visits.reduce((sum, visit) => sum + visit.predictions, 0),
        adviceRuns: visits.filter(({ advised }) => advised !== undefined).length,
        findings: visits.map(({ finding }) => finding).filter((finding) => finding !== undefined),
      };
    }
  }

  /** Adds each possible step to these histories. They share their first `played` moves, which the run has behind it. */
  async #extend(histories: readonly History[], played: number, scope: Scope): Promise<readonly Visit[]> {
    const visits: Visit[] = [];
    const branches = Map.groupBy(histories, (history) => formatHistory(history.slice(0, played + 1)));

    for (const branch of branches.values()) {
      const [history = []] = branch;
      const move = history[played];
      if (move === undefined) return await this.#tryEachStep(history, scope);

      const found = await this.#inCopy(async () => {
        await playMove(this.#run, move);
        return await this.#extend(branch, played + 1, scope);
      });
      for (const visit of found) this.#remember(visit);
      visits.push(...found);
    }
    return visits;
  }

  async #tryEachStep(before: History, scope: Scope): Promise<readonly Visit[]> {
    const visits: Visit[] = [];
    const steps = listSteps(this.#run, scope.kinds).filter(({ target }) => scope.hasAll || target !== 'all');

    for (const step of steps) {
      const move = { ...step, pauseMs: LONG_MS };
      const known = this.#visits.get(formatHistory([...before, move]));
      const visit = known ?? (await this.#inCopy(() => this.#visit(before, move)));

      this.#remember(visit);
      visits.push(visit);
    }
    return visits;
  }

  /** Plays one move and then the advice, but stops at the first state whose future is known. */
  async #visit(before: History, move: Move): Promise<Visit> {
    const run = this.#run;
    const visit: Visit = { history: [...before, move], predictions: 0 };
    const end = (isSettled: boolean): Visit => ({
      ...visit,
      finding: describeFinding(run, visit.history, run.listFailures(isSettled)),
    });

    const pause = await Pause.after(run, move);
    await pause.until(SHORT_MS);
    if (run.listFailures(false).length > 0) return end(false);
    // A fingerprint does not show the work in progress. The step that has caused it stands for that.
    const isAnyHostOn = run.sim.world.hosts.some(({ on }) => on);
    visit.early = fingerprintBoth(run) + (isAnyHostOn ? formatHistory([move]) : '');

    await pause.until(RECOVERY_MS);
    visit.predictions = pause.predictions;
    if (run.listFailures(false).length > 0) return end(false);
    visit.recovered = fingerprintBoth(run);
    const settled = this.#settlesTo.get(visit.recovered);
    // A state has no times, so it does not say whether a guest that is still down returns in time.
    if (settled !== undefined && !run.comparison?.isGuestOverdue) return { ...visit, settled };

    await pause.until(LONG_MS);
    if (run.listFailures(true).length > 0) return end(true);
    visit.settled = fingerprintBoth(run);
    visit.beforeAdvice = fingerprint(run);
    if (!this.#triesAdvice || this.#advisedFrom.has(visit.beforeAdvice)) return visit;

    visit.advised = await followAdvice(run, this.#solved);
    return end(true);
  }

  #remember(visit: Visit): void {
    const { history, recovered, settled, beforeAdvice, advised = [], finding } = visit;

    this.#visits.set(formatHistory(history), visit);
    if (finding === undefined) {
      for (const state of advised) this.#solved.add(state);
    }
    if (recovered !== undefined && settled !== undefined) this.#settlesTo.set(recovered, settled);
    if (beforeAdvice !== undefined) this.#advisedFrom.add(beforeAdvice);
  }
}

/** Identifies the state of the cluster together with the state of Ganeti alone. */
function fingerprintBoth(run: Run): string {
  return fingerprint(run) + describeGanetiAlone(run);
}

/** Returns the points at which a further step could follow these histories, those after a long pause first. */
function listEnds(
  visits: readonly Visit[],
  scope: Scope,
): readonly { state: string | undefined; history: History }[] {
  const late = visits.map(({ settled, history }) => ({ state: settled, history }));
  if (!scope.hasShortPauses) return late;

  const soon = visits.map(({ early, history }) => ({
    state: early,
    history: history.map((move, index) =>
      index === history.length - 1 ? { ...move, pauseMs: SHORT_MS } : move,
    ),
  }));
  return [...late, ...soon];
}
