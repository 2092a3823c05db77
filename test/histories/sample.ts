// Draws random histories. They are longer than the enumerated ones, and have more kinds of pauses.

import { hash } from 'node:crypto';
import { type History, LONG_MS, type Move, playMove } from './history.ts';
import { OUTAGES } from './plan.ts';
import type { Run } from './run.ts';
import { listSteps } from './steps.ts';

export const SAMPLE_STEPS = 8;

/** The last pause also outlasts the records that the agents keep for an hour. */
const PAUSES_MS = [2_000, 5_000, 9_000, 15_000, 40_000, LONG_MS, LONG_MS, LONG_MS, 65 * 60_000];

/** Plays the history that follows from the seed, up to its first failure, and returns it. */
export async function playSample(run: Run, seed: string): Promise<History> {
  const history: Move[] = [];
  const draw = <Item>(subject: string, items: readonly Item[]): Item => {
    const random = hash('sha1', `${seed} ${history.length} ${subject}`, 'buffer').readUInt32BE();
    const item = items[random % items.length];
    if (item === undefined) throw new Error(`There is no ${subject} to draw.`);
    return item;
  };

  while (history.length < SAMPLE_STEPS && run.listFailures(false).length === 0) {
    // The kind is drawn first, because the steps that end an outage have fewer targets.
    const byKind = Map.groupBy(listSteps(run, OUTAGES), ({ name }) => name);
    const step = draw('target', draw('kind', [...byKind.values()]));
    const isLast = history.length === SAMPLE_STEPS - 1;
    const move = { ...step, pauseMs: isLast ? LONG_MS : draw('pause', PAUSES_MS) };

    history.push(move);
    await playMove(run, move);
  }
  return history;
}
