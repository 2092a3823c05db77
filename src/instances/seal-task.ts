// The maintenance daemon's task that seals the mirrors of stopped instances.

import { areSealsAllowed } from '../drbd/seal.ts';
import type { Env } from '../env/env.ts';
import type { LastRunTiming, PeriodicTask, RepairPassOutcomeForTask } from '../state/task.ts';
import type { InstancesSnapshot } from './observe.ts';
import { findStoppedMirror, sealStoppedMirror } from './seals.ts';

interface Pass {
  readonly instancesSnapshot: InstancesSnapshot;
}

/** How long an instance waits after a failed attempt, so that it neither loads its nodes nor delays others. */
const RETRY_MS = 60_000;

/**
 * Seals the mirrors that the hook of `gnt-instance shutdown` has not sealed, one in each run. Many other jobs
 * deactivate disks too, and Ganeti has no hook for `deactivate-disks` or for a job that fails.
 * Scenario: `the-copies-of-a-failed-start-are-sealed-by-the-daemon`.
 */
export class SealMirrorsTask implements PeriodicTask<Pass> {
  readonly name = 'stopped-mirrors';
  readonly #env: Env;
  readonly #notBeforeMs = new Map<string, number>();
  #pending = new Set<string>();

  constructor(env: Env) {
    this.#env = env;
  }

  follow(pass: RepairPassOutcomeForTask<Pass>): void {
    this.#pending = new Set(
      pass.kind === 'ok' ? listUncomparedInstances(this.#env, pass.value.instancesSnapshot) : [],
    );

    for (const instance of this.#notBeforeMs.keys()) {
      if (!this.#pending.has(instance)) this.#notBeforeMs.delete(instance);
    }
  }

  isDue({ isRunning }: LastRunTiming): boolean {
    return !isRunning && this.#findNext() !== undefined;
  }

  async run(): Promise<boolean> {
    const instance = this.#findNext();
    if (instance === undefined) return true;
    this.#pending.delete(instance);

    const sealed = await sealStoppedMirror(this.#env, instance);
    if (sealed.kind === 'done') return true;

    this.#notBeforeMs.set(instance, this.#env.clock.monotonic() + RETRY_MS);
    this.#env.log('info', `the DRBD copies of ${instance} are compared again later: ${sealed.message}`);
    return false;
  }

  #findNext(): string | undefined {
    const nowMs = this.#env.clock.monotonic();
    return [...this.#pending].find((instance) => nowMs >= (this.#notBeforeMs.get(instance) ?? 0));
  }
}

/** Returns the idle instances whose copies can be compared now, and have not been since their last change. */
function listUncomparedInstances(
  env: Env,
  { access, answers, instances, jobs, records }: InstancesSnapshot,
): readonly string[] {
  if (records?.siteHelper === undefined) return [];

  const maySeal = areSealsAllowed(env);
  const busy = new Set(jobs.flatMap((job) => job.instances));
  const comparedSerials = new Map(records.comparisons.map(({ volume, serial }) => [volume, serial]));
  const isInactive = (node: string, volume: string): boolean => {
    const answer = answers.get(node);
    return answer?.kind === 'answered' && answer.drbd.get(volume)?.device === undefined;
  };

  return [...instances.keys()].filter((instance) => {
    const mirror = findStoppedMirror(access?.config, instance, maySeal);
    if (mirror === undefined || busy.has(instance)) return false;

    const { nodes, volumes, serial } = mirror;
    const isCompared = volumes.every((volume) => comparedSerials.get(volume) === serial);
    return !isCompared && nodes.every(({ name }) => volumes.every((volume) => isInactive(name, volume)));
  });
}
