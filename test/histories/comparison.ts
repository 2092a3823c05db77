// Checks that arming makes no outage longer: a guest that writes with Ganeti alone also writes in the armed cluster.

import type { RealInstance } from '../simulator/ganeti/instances.ts';
import type { SimCluster } from '../simulator/scenario/cluster.ts';
import { BOOT_MS } from './clusters.ts';
import { type ExceptionName, findException } from './exceptions.ts';
import type { Run } from './run.ts';

/** How much later a guest may write in the armed cluster. */
const ALLOWED_MS = 5 * 60_000 + BOOT_MS;

/** The interval at which the two clusters are compared. */
export const COMPARE_MS = 10_000;

/** A period in which a guest writes only with Ganeti alone, for one and the same reason. */
interface Outage {
  readonly sinceMs: number;
  readonly exception: ExceptionName | undefined;
}

export class Comparison {
  readonly alone: SimCluster;
  /** The exceptions that have kept a guest down for longer than is otherwise allowed. */
  readonly reached = new Set<ExceptionName>();
  /** By the name of the guest. */
  readonly #outages = new Map<string, Outage>();

  constructor(alone: SimCluster) {
    this.alone = alone;
  }

  /** Whether the allowed time of some guest is running. */
  get isGuestOverdue(): boolean {
    return [...this.#outages.values()].some(({ exception }) => exception === undefined);
  }

  /** Advances Ganeti alone to the time of the armed cluster, and compares the guests of both. */
  async catchUp(run: Run): Promise<void> {
    await this.alone.world.runUntil(run.nowMs);

    const writingAlone = this.alone.ganeti.instances().filter(isWriting);
    for (const guest of run.sim.ganeti.instances()) {
      const { name } = guest.entry;
      const isWorseOff = !isWriting(guest) && writingAlone.some(({ entry }) => entry.name === name);

      if (isWorseOff) {
        this.#judge(run, guest);
      } else {
        this.#outages.delete(name);
      }
    }
  }

  #judge(run: Run, guest: RealInstance): void {
    const { name } = guest.entry;
    const exception = findException({ run, alone: this.alone, guest });
    const outage = this.#outages.get(name);

    if (outage === undefined || outage.exception !== exception) {
      this.#outages.set(name, { sinceMs: run.nowMs, exception });
      return;
    }
    if (run.nowMs - outage.sinceMs < ALLOWED_MS) return;

    if (exception === undefined) {
      const since = `since ${Math.round((outage.sinceMs - run.beganMs) / 1_000)}s`;
      run.fail(`outage: ${name} writes with Ganeti alone (${since}), but ${describeOutage(run, guest)}`);
    } else {
      this.reached.add(exception);
    }
  }
}

function isWriting({ runsOn, suspendedOn }: RealInstance): boolean {
  return runsOn.some((host) => !suspendedOn.includes(host));
}

/** Describes the circumstances of an outage, by which the findings are grouped. */
function describeOutage({ sim: { world, ganeti } }: Run, { entry, runsOn }: RealInstance): string {
  if (runsOn.length > 0) return 'is frozen';
  if (ganeti.hostsWithLuxid().length === 0) return 'is down without a master';
  if (!world.host(entry.primary_node)?.on) return 'its node is off';
  return ganeti.isOffline(entry.primary_node) ? 'its node stays offline' : 'is down on an online node';
}
