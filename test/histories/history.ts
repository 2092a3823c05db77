// A history is a list of steps, each with the pause that follows it. This file names histories, and plays them.

import { parseDuration } from '../simulator/scenario/cluster.ts';
import { followAdvice } from './advice.ts';
import { askPrediction, checkPrediction, type Prediction, RECOVERY_MS } from './prediction.ts';
import type { Run } from './run.ts';
import { isStepName, listTargets, type Step, takeStep } from './steps.ts';

/** After this pause a dead node has just been fenced, and the failovers are under way. */
export const SHORT_MS = 12_000;

/** After this pause the timers of a recovery have expired. The last one rebuilds mirrors after 15 minutes. */
export const LONG_MS = 20 * 60_000;

export interface Move extends Step {
  readonly pauseMs: number;
}

export type History = readonly Move[];

/** Returns a text such as `power-off h1 12s, boot h1`. The long pause is not named. */
export function formatHistory(history: History): string {
  const formatPause = (ms: number): string => (ms === LONG_MS ? '' : ` ${ms / 1_000}s`);
  return history.map(({ name, target, pauseMs }) => `${name} ${target}${formatPause(pauseMs)}`).join(', ');
}

export function parseHistory(text: string): History {
  return text.split(',').map((move) => {
    const [name = '', target, pause] = move.trim().split(' ');
    const pauseMs = pause === undefined ? LONG_MS : parseDuration(pause);

    if (!isStepName(name) || target === undefined || pauseMs === undefined) {
      throw new Error(`"${move}" is not a step such as "power-off h1" or "boot all 12s".`);
    }
    return { name, target, pauseMs };
  });
}

/** The pause after a step. It can be played in parts, to look at the cluster in between. */
export class Pause {
  /** How many guests were called protected, and lost their node. */
  predictions = 0;
  readonly #run: Run;
  readonly #beganMs: number;
  #prediction: Prediction | undefined;

  /** Takes the step of a move, and returns its pause. */
  static async after(run: Run, move: Move): Promise<Pause> {
    if (listTargets(run, move).length === 0) run.fail(`history: ${formatHistory([move])} is not possible`);

    const prediction = await askPrediction(run, move);
    await takeStep(run, move);
    run.expectNoCommand(move.pauseMs);
    return new Pause(run, prediction);
  }

  private constructor(run: Run, prediction: Prediction) {
    this.#run = run;
    this.#beganMs = run.nowMs;
    this.#prediction = prediction;
  }

  /** Continues until this time after the step. */
  async until(ms: number): Promise<void> {
    if (this.#prediction !== undefined && ms >= RECOVERY_MS) {
      await this.#run.runUntil(this.#beganMs + RECOVERY_MS);
      this.predictions = checkPrediction(this.#run, this.#prediction);
      this.#prediction = undefined;
    }
    await this.#run.runUntil(this.#beganMs + ms);
  }
}

export async function playMove(run: Run, move: Move): Promise<void> {
  const pause = await Pause.after(run, move);
  await pause.until(move.pauseMs);
}

/** Returns the failures of a history that has been played. If it has none so far, the advice can be tried. */
export async function concludeHistory(run: Run, triesAdvice: boolean): Promise<readonly string[]> {
  if (triesAdvice && run.listFailures(true).length === 0) await followAdvice(run);
  return run.listFailures(true);
}
