// Invariant 20: the guests recover as they do in a control run, which has no hostile instance.

import type { SimCluster } from '../simulator/scenario/cluster.ts';
import { ISOLATION, type Violation } from './violation.ts';

const LOOK_MS = 1_000;

/** How much longer a guest may be down. A crash is noticed only by a poll, whose phase may differ between runs. */
const TOLERANCE_MS = 15_000;

/** What has become of one guest. */
interface Fate {
  readonly name: string;
  downMs: number;
  hasMoved: boolean;
}

/** The fate of each instance, in the order of the configuration. */
export type Fates = readonly Fate[];

/** Returns the fate of each instance, and keeps it up to date. */
export function watchFates({ world, ganeti }: SimCluster): Fates {
  const before = ganeti.instances();
  const fates = before.map(({ entry }): Fate => ({ name: entry.name, downMs: 0, hasMoved: false }));

  const look = (): void => {
    for (const { entry, runsOn } of ganeti.instances()) {
      const index = fates.findIndex(({ name }) => name === entry.name);
      const fate = fates[index];
      if (fate === undefined) continue;

      if (runsOn.length === 0) fate.downMs += LOOK_MS;
      if (runsOn.some((host) => !before[index]?.runsOn.includes(host))) fate.hasMoved = true;
    }
    world.clock.after(LOOK_MS, look);
  };
  look();
  return fates;
}

/** Returns a violation for each of the `compared` instances that has fared worse than in the control run. */
export function compareFates(
  fates: Fates,
  control: Fates,
  compared: readonly number[],
): readonly Violation[] {
  const texts: string[] = [];

  for (const index of compared) {
    const fate = fates[index];
    const expected = control[index];
    if (fate === undefined || expected === undefined) throw new Error(`there is no instance ${index}`);

    if (fate.downMs > expected.downMs + TOLERANCE_MS) {
      texts.push(
        `${fate.name} was down for ${fate.downMs} ms, and in the control run for ${expected.downMs} ms`,
      );
    } else if (expected.hasMoved && !fate.hasMoved) {
      texts.push(`${fate.name} has not left its node, as it does in the control run`);
    }
  }
  return texts.map((text) => ({ invariant: ISOLATION, atMs: 0, text }));
}
