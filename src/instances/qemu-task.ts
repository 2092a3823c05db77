// The maintenance daemon's task that notices when a running guest can no longer use its disks, or can again.

import type { Env } from '../env/env.ts';
import type { LastRunTiming, PeriodicTask, RepairPassOutcomeForTask } from '../state/task.ts';
import { askNodeForGuestsAndMirrors, type InstanceQueryResults } from './ask-nodes.ts';
import type { Guest } from './facts.ts';

/** The time after which each QEMU is asked again. It is long because the query starts a program on the node. */
const INTERVAL_MS = 30_000;

interface QemuPollBaseline {
  readonly instancesSnapshot: Pick<InstanceQueryResults, 'access' | 'answers'>;
}

/**
 * Asks each running QEMU for its state between repair passes, and requests a pass if it has changed.
 *
 * This is not part of `InstancePollTask`, whose rounds must not wait for a QEMU that hangs on its storage.
 */
export class QemuPollTask implements PeriodicTask<QemuPollBaseline> {
  readonly name = 'qemu';
  changes = 0;
  readonly #env: Env;
  #snapshot: QemuPollBaseline['instancesSnapshot'] | undefined;
  #passMs = 0;

  constructor(env: Env) {
    this.#env = env;
  }

  follow(pass: RepairPassOutcomeForTask<QemuPollBaseline>): void {
    this.#snapshot = pass.value?.instancesSnapshot;
    this.#passMs = this.#env.clock.monotonic();
  }

  isDue({ sinceStartMs }: LastRunTiming): boolean {
    const sincePassMs = this.#env.clock.monotonic() - this.#passMs;
    return Math.min(sinceStartMs, sincePassMs) >= INTERVAL_MS;
  }

  /** Returns the nodes on which the last repair pass found a running QEMU. */
  listSubjects(): readonly string[] {
    return [...(this.#snapshot?.answers.keys() ?? [])].filter((node) => this.#listRunning(node).length > 0);
  }

  async run(name: string): Promise<boolean> {
    const access = this.#snapshot?.access;
    const node = access?.config.nodes.get(name);
    if (access === undefined || node === undefined) return false;

    const withoutMirrors = { ...node, drbdDisks: [] };
    const answer = await askNodeForGuestsAndMirrors(access, withoutMirrors, 'inspect');
    if (answer.kind !== 'answered') return false;

    const isOutdated = this.#listRunning(name).some(([instance, before]) =>
      hasChanged(before, answer.guests.get(instance)),
    );
    if (isOutdated) this.changes += 1;
    return true;
  }

  #listRunning(node: string): readonly (readonly [instance: string, guest: Guest])[] {
    const answer = this.#snapshot?.answers.get(node);
    if (answer?.kind !== 'answered') return [];

    return [...answer.guests].filter(([, { activity }]) => activity === 'running');
  }
}

/** Whether a guest that ran is now paused or silent, or its disk requests have begun or ceased to fail. */
function hasChanged(before: Guest, now: Guest | undefined): boolean {
  // `InstancePollTask` notices the end of a process.
  if (now === undefined) return false;
  if (now.activity === 'paused' || now.activity === 'unknown') return true;

  return summarizeFailures(before) !== summarizeFailures(now);
}

function summarizeFailures({ diskFailures = [] }: Guest): string {
  return diskFailures?.map(({ disk, request }) => `${disk} ${request}`).join() ?? 'unknown';
}
