// The maintenance daemon's task that waits for the end of the file locks which keep guests from starting.

import { mapDiskFiles } from '../ganeti/guest-config.ts';
import { askGuestsHook } from '../ganeti/guests-hook.ts';
import { type NodeQueryContext, toNodedEndpoint } from '../instances/ask-nodes.ts';
import type { PeriodicTask, RepairPassOutcomeForTask } from '../state/task.ts';
import type { FailedStartMemory, RepairInstance, RepairJob } from './facts.ts';
import type { RepairInputs } from './load.ts';
import { hasFileLock } from './rules/restart.ts';

/** How long one request waits on a node. It is answered as soon as a lock ends. */
const WAIT_MS = 10_000;

/**
 * Requests a repair pass as soon as the storage would allow a start that a lock has prevented. This costs one
 * request for each node every `WAIT_MS`, and no job, however many guests wait.
 * Scenario: `twenty-guests-start-when-the-nfs4-lease-ends`.
 */
export class DiskLockTask implements PeriodicTask<RepairInputs>, FailedStartMemory {
  readonly name = 'disk-locks';
  changes = 0;
  #access: NodeQueryContext | undefined;
  /** The instances whose last start has failed, by name. */
  #failed = new Map<string, RepairInstance>();
  /**
   * The ID of the job whose lock has ended, by instance name. An instance gets only one early attempt until
   * it runs, so that no flood of jobs follows if QEMU still finds a lock.
   */
  readonly #unlocked = new Map<string, number | undefined>();

  follow(pass: RepairPassOutcomeForTask<RepairInputs>): void {
    if (pass.kind !== 'ok') return;

    const { facts, instancesSnapshot } = pass.value;
    const failed = facts.instances.filter(({ failedStart }) => failedStart !== undefined);
    this.#access = instancesSnapshot.access;
    this.#failed = new Map(failed.map((instance) => [instance.name, instance]));

    for (const name of this.#unlocked.keys()) {
      if (!this.#failed.has(name)) this.#unlocked.delete(name);
    }
  }

  recall({ id, instances: [name = ''] }: RepairJob): RepairJob | undefined {
    const known = this.#failed.get(name)?.failedStart;
    return known?.id === id ? known : undefined;
  }

  hasLockEnded({ id, instances: [name = ''] }: RepairJob): boolean {
    return this.#unlocked.get(name) === id;
  }

  isDue(): boolean {
    return this.#failed.size > 0;
  }

  /** Returns the nodes on which a guest waits for a lock. */
  listSubjects(): readonly string[] {
    return [...new Set(this.#listWaiting().map(({ primary }) => primary))];
  }

  async run(nodeName: string): Promise<boolean> {
    const access = this.#access;
    const node = access?.config.nodes.get(nodeName);
    if (access === undefined || node === undefined) return false;

    const { clock } = access.env;
    const endMs = clock.monotonic() + WAIT_MS;
    const waiting = this.#listWaiting().filter(({ primary }) => primary === nodeName);
    const disks = mapDiskFiles(
      access.config,
      waiting.map(({ name }) => name),
    );
    const answer = await askGuestsHook(toNodedEndpoint(access, node), {
      kind: 'await-unlock',
      disks,
      waitMs: WAIT_MS,
    });

    const unlocked = waiting.filter(({ name }) => answer.value?.unlocked.includes(name));
    for (const { name } of unlocked) this.#unlocked.set(name, this.#failed.get(name)?.failedStart?.id);
    this.changes += unlocked.length;

    // A node that fails at once is not asked more often than one that waits.
    if (unlocked.length === 0) await clock.sleep(Math.max(0, endMs - clock.monotonic()));
    return answer.kind === 'ok';
  }

  #listWaiting(): readonly RepairInstance[] {
    return [...this.#failed.values()]
      .filter(({ failedStart, observed }) => hasFileLock(failedStart) && observed.state.kind === 'down')
      .filter(({ name }) => !this.#unlocked.has(name));
  }
}
