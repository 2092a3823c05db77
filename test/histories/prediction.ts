// Checks that the prediction is true: a guest that status called protected runs again after its node has been fenced.

import type { Run } from './run.ts';
import { findConsole, type Step, type StepName } from './steps.ts';

/** The time for the fencing, a new master, and the failovers. */
export const RECOVERY_MS = 180_000;

const NODE_FAILURES: readonly StepName[] = ['power-off', 'unplug', 'cut'];

export interface Prediction {
  readonly atMs: number;
  readonly protectedGuests: readonly { readonly guest: string; readonly host: string }[];
}

/** Asks `gnt-ha status` before a step, if that step is the failure of a single node. */
export async function askPrediction(run: Run, { name, target }: Step): Promise<Prediction> {
  const host = findConsole(run);
  const isPredicted = run.cluster.isArmed && NODE_FAILURES.includes(name) && target !== 'all';
  const status = isPredicted && host !== undefined ? await run.gntHa(host.name, 'status') : '';

  const rows = [...status.matchAll(/^(\S+) +(h\d+)\S* +running +protected$/gm)];
  return {
    atMs: run.nowMs,
    protectedGuests: rows.map(([, guest = '', node = '']) => ({ guest, host: node })),
  };
}

/** Call this `RECOVERY_MS` after the step, unless another step has followed. Returns how many guests it has checked. */
export function checkPrediction(run: Run, { atMs, protectedGuests }: Prediction): number {
  const { world, ganeti } = run.sim;
  const promised = protectedGuests.filter(({ host }) =>
    world.lines.some(({ ms, text }) => ms >= atMs && text === `fencing: off ${host} done`),
  );

  for (const { guest, host } of promised) {
    const isRunning = ganeti
      .instances()
      .some(
        ({ entry, runsOn, suspendedOn }) =>
          entry.name === guest && runsOn.some((node) => !suspendedOn.includes(node)),
      );
    if (!isRunning) {
      run.fail(`prediction: ${guest} was called protected, but does not run after the fencing of ${host}`);
    }
  }
  return promised.length;
}
