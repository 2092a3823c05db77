// The maintenance daemon's task that records guest crashes in the logbook and in the event log.

import type { Env } from '../env/env.ts';
import { RUNNING_GUESTS_FILE } from '../env/paths.ts';
import { queryInstanceJobs } from '../ganeti/instances.ts';
import { withLuxi } from '../ganeti/luxi.ts';
import { createJobShortNameExpander } from '../instances/observe.ts';
import type { Problem } from '../problems/problem.ts';
import type { RepairSnapshot } from '../repair/load.ts';
import { logEvents } from '../repair/log.ts';
import type { LogEvent } from '../state/event-log.ts';
import { readStateFile } from '../state/state-file.ts';
import type { PeriodicTask, RepairPassOutcomeForTask } from '../state/task.ts';
import type { LocalLogbook } from './logbook.ts';
import {
  detectGuestCrash,
  type ExitedGuestProcess,
  findRepeatedCrashes,
  type GuestCrash,
  type LastSeenGuestProcess,
  trackGuestProcesses,
  updateCrashRecords,
} from './rules/crashes.ts';

const LUXI_TIMEOUT_MS = 30_000;

/**
 * How long the stored list of running guests may be used to detect crashes after the daemon restarts.
 *
 * A running daemon rewrites the list every five minutes. If the list is much older, another node may have
 * been master in between, and may already have recorded the same crashes.
 */
const SEEN_VALID_MS = 600_000;

/** Detects guest crashes by comparing consecutive repair passes, and reports instances that keep crashing. */
export class GuestCrashRecordingTask implements PeriodicTask<RepairSnapshot> {
  readonly name = 'crashes';
  problems: readonly Problem[] = [];
  readonly #env: Env;
  readonly #logbook: LocalLogbook;
  /**
   * The queued snapshots of repair passes. All are processed in order, so that a guest's crash is recorded
   * before its restart.
   */
  readonly #passes: RepairSnapshot[] = [];
  #seen: ReadonlyMap<string, LastSeenGuestProcess>;

  constructor(env: Env, logbook: LocalLogbook) {
    this.#env = env;
    this.#logbook = logbook;

    // Load the guests that were running before the daemon restarted, to detect crashes during the restart.
    // Scenario: `a-crash-while-the-daemon-restarts-is-told`.
    const stored = readStateFile<{ guests: [string, LastSeenGuestProcess][] }>(env, RUNNING_GUESTS_FILE, {
      guests: Array.isArray,
    });
    this.#seen = new Map(stored?.guests.filter(([, { seenMs }]) => env.clock.now() - seenMs < SEEN_VALID_MS));
  }

  follow(outcome: RepairPassOutcomeForTask<RepairSnapshot>): void {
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

    // Logging the crashes also triggers a new repair pass. After that pass, `follow` reports any instance
    // that keeps crashing.
    logEvents(this.#env, 'maintd', crashed.map(toEvent));
  }

  async #selectCrashes(
    ended: readonly ExitedGuestProcess[],
    { instancesSnapshot, facts }: RepairSnapshot,
  ): Promise<readonly GuestCrash[]> {
    const answer = await withLuxi(this.#env, LUXI_TIMEOUT_MS, queryInstanceJobs);
    // Without luxid's job list, a crash looks the same as a stop by an administrator. Record nothing.
    if (answer.kind !== 'ok') return [];

    const jobs = answer.value.map(createJobShortNameExpander(instancesSnapshot.cluster));
    return ended
      .map((guest) => detectGuestCrash(guest, jobs, facts.nowMs))
      .filter((crash) => crash !== undefined);
  }
}

function toEvent({ instance, node, isReplaced }: GuestCrash): LogEvent {
  const restart = isReplaced ? '; ganeti-watcher or an administrator has started it again' : '';
  return { event: 'crashed', instance, node, text: `the guest has crashed on ${node}${restart}` };
}
