// The maintenance daemon's task that records guest crashes in the logbook and in the event log.

import type { Env } from '../env/env.ts';
import { RUNNING_GUESTS_FILE } from '../env/paths.ts';
import { queryInstanceJobs } from '../ganeti/instances.ts';
import { withLuxi } from '../ganeti/luxi.ts';
import { createNameExpander } from '../instances/observe.ts';
import type { Problem } from '../problems/problem.ts';
import type { RepairSnapshot } from '../repair/load.ts';
import { logEvents } from '../repair/log.ts';
import type { LogEvent } from '../state/event-log.ts';
import { readStateFile } from '../state/state-file.ts';
import type { PassOutcome, Task } from '../state/task.ts';
import type { LocalLogbook } from './logbook.ts';
import {
  type Crash,
  type EndedGuest,
  findCrash,
  findRepeatedCrashes,
  type LastSeenGuest,
  trackGuestProcesses,
  updateCrashRecords,
} from './rules/crashes.ts';

const LUXI_TIMEOUT_MS = 30_000;

/**
 * How long the stored list of running guests stays valid. A pass runs every five minutes; after a longer gap,
 * another master may already have counted a crash.
 */
const SEEN_VALID_MS = 600_000;

/** Detects guest crashes by comparing consecutive repair passes, and reports instances that keep crashing. */
export class CrashTask implements Task<RepairSnapshot> {
  readonly name = 'crashes';
  problems: readonly Problem[] = [];
  readonly #env: Env;
  readonly #logbook: LocalLogbook;
  /** The passes that are yet to be processed. None is skipped, so a restart is recorded after its crash. */
  readonly #passes: RepairSnapshot[] = [];
  #seen: ReadonlyMap<string, LastSeenGuest>;

  constructor(env: Env, logbook: LocalLogbook) {
    this.#env = env;
    this.#logbook = logbook;

    // Scenario: `a-crash-while-the-daemon-restarts-is-told`.
    const stored = readStateFile<{ guests: [string, LastSeenGuest][] }>(env, RUNNING_GUESTS_FILE, {
      guests: Array.isArray,
    });
    this.#seen = new Map(stored?.guests.filter(([, { seenMs }]) => env.clock.now() - seenMs < SEEN_VALID_MS));
  }

  follow(outcome: PassOutcome<RepairSnapshot>): void {
    if (outcome.kind !== 'ok') return;
    const pass = outcome.value;

    this.problems = findRepeatedCrashes(this.#logbook.content.crashes, pass.facts);
    this.#passes.push(pass);
  }

  isDue(): boolean {
    return this.#passes.length > 0;
  }

  async run(): Promise<boolean> {
    for (const pass of this.#passes.splice(0)) await this.#recordCrashes(pass);
    return true;
  }

  async #recordCrashes(pass: RepairSnapshot): Promise<void> {
    const { seen, ended } = trackGuestProcesses(this.#seen, pass);
    this.#seen = seen;
    this.#env.files.write(RUNNING_GUESTS_FILE, JSON.stringify({ guests: [...seen] }));

    const crashed = ended.length === 0 ? [] : await this.#selectCrashes(ended, pass);
    const running = new Map([...seen].filter(([, { seenMs }]) => seenMs === pass.instancesSnapshot.askedMs));
    const { content } = this.#logbook;
    this.#logbook.replace({
      ...content,
      crashes: updateCrashRecords(content.crashes, crashed, running, pass.facts.nowMs),
    });

    // The new line in the event log also starts the pass that reports a repeated crash.
    logEvents(this.#env, 'maintd', crashed.map(toEvent));
  }

  async #selectCrashes(
    ended: readonly EndedGuest[],
    { instancesSnapshot, facts }: RepairSnapshot,
  ): Promise<readonly Crash[]> {
    const answer = await withLuxi(this.#env, LUXI_TIMEOUT_MS, queryInstanceJobs);
    // Without the job list, a crash cannot be distinguished from a restart by an administrator.
    if (answer.kind !== 'ok') return [];

    const jobs = answer.value.map(createNameExpander(instancesSnapshot.cluster));
    return ended.map((guest) => findCrash(guest, jobs, facts.nowMs)).filter((crash) => crash !== undefined);
  }
}

function toEvent({ instance, node, isReplaced }: Crash): LogEvent {
  const restart = isReplaced ? '; ganeti-watcher or an administrator has started it again' : '';
  return { event: 'crashed', instance, node, text: `the guest has crashed on ${node}${restart}` };
}
