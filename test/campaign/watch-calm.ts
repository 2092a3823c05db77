// Invariant 21: a recovery or planned work that is on time is one problem without a remedy, and never for long.

import type { StatusView } from '../../src/cli/status-json.ts';
import { Reason } from '../../src/problems/codes.ts';
import { CALM, type Watched } from './violation.ts';

/** The commands of a scenario that only look, or that let time pass. */
const HARMLESS =
  /^> (?:gnt-ha \S+ (?:status|why|report|incidents)|cron|skip-idle-time|instances|receiver works|transfers-take)|--dry-run/;

const DEATH = /^> power-off (\S+)$/;

const PLANNED = /^> gnt-ha \S+ (maintenance|readmit|rehearse|switchover)\b/;

/** The recovery from a single death takes less time than this in each simulated cluster that promises one. */
const RECOVERY_MS = 100_000;

/** A fence device that needs longer cannot be told from a dead one, so its fencing is not on time. */
const DEVICE_MS = 20_000;

/** Longer than any step may take without a running job. The longest is a boot. */
const OVERDUE_MS = 660_000;

/** The detection of a death leaves no line in the log, so the status is also read at this interval. */
const QUIET_STEP_MS = 6_000;

/** Work that the simulated world expects to go well, whatever ganeti-ha reports. */
type Work =
  | {
      readonly kind: 'death';
      readonly host: string;
      readonly guests: readonly string[];
      readonly atMs: number;
    }
  | { readonly kind: 'planned'; readonly complaints: Set<string> };

/** Follows a cluster that began healthy, for as long as only one plain thing happens to it at a time. */
export class CalmWatch {
  readonly #watched: Watched;
  #first: StatusView | undefined;
  #history: 'none' | 'plain' | 'other' = 'none';
  #work: Work | undefined;
  /** How many harmless commands are running. They end before the planned work does. */
  #readers = 0;
  /** When Corosync noticed the death, or infinity once the node was fenced in time. */
  #unfencedSinceMs: number | undefined;
  #shown: { readonly text: string; readonly sinceMs: number } | undefined;

  constructor(watched: Watched) {
    this.#watched = watched;
  }

  /** Whether work is running during which the status must be calm. */
  get isExpected(): boolean {
    const { world, ganeti, pacemaker } = this.#watched.simCluster;
    const work = this.#work;
    if (work?.kind !== 'death') return work !== undefined;
    if (world.clock.now() - work.atMs > RECOVERY_MS || this.#isFencingLate) return false;

    // A node that the fencing has rebooted is not marked offline.
    if (world.host(work.host)?.on) return false;

    const isGuestDown = ganeti
      .instances()
      .some(({ entry, runsOn }) => work.guests.includes(entry.name) && runsOn.length === 0);
    return isGuestDown || !ganeti.isOffline(work.host) || pacemaker.masterOn().length === 0;
  }

  get #isFencingLate(): boolean {
    const nowMs = this.#watched.simCluster.world.clock.now();
    return nowMs - (this.#unfencedSinceMs ?? nowMs) >= DEVICE_MS;
  }

  #followFencing(text: string): void {
    const { clock } = this.#watched.simCluster.world;
    if (text.startsWith('corosync: ring')) this.#unfencedSinceMs ??= clock.now();

    // A late fencing stays late, because an answer that is under way may still show it.
    const isFenced = /^fencing: \S+ \S+ done/.test(text);
    if (isFenced && !this.#isFencingLate) this.#unfencedSinceMs = Infinity;
  }

  /** Follows the log of the scenario. */
  see(text: string): void {
    const work = this.#work;
    if (work?.kind === 'death') this.#followFencing(text);
    if (text.startsWith('> ') && !HARMLESS.test(text)) this.#begin(text);

    if (text.startsWith('> gnt-ha') && HARMLESS.test(text)) this.#readers += 1;
    if (!text.startsWith('gnt-ha: exit')) return;

    if (this.#readers > 0) {
      this.#readers -= 1;
    } else if (work?.kind === 'planned') {
      // Only the exit code shows whether planned work has gone well.
      if (text === 'gnt-ha: exit 0') for (const found of work.complaints) this.#watched.report(CALM, found);
      this.#work = undefined;
    }
  }

  #begin(text: string): void {
    const command = PLANNED.exec(text)?.[1];
    const isReturn = this.#history === 'plain' && !this.isExpected && command === 'readmit';
    const isPlain = isReturn || (this.#history === 'none' && this.#first?.health === 'ok');

    const planned: Work | undefined =
      command === undefined ? undefined : { kind: 'planned', complaints: new Set() };
    this.#work = isPlain ? (planned ?? this.#expectRecovery(DEATH.exec(text)?.[1])) : undefined;
    this.#history = this.#work === undefined ? 'other' : 'plain';
  }

  /** Returns the recovery from the death of this host, if the healthy cluster had promised it. */
  #expectRecovery(host: string | undefined): Work | undefined {
    const node = this.#watched.simCluster.world.host(host ?? '')?.ganetiName;
    if (host === undefined || this.#first === undefined) return undefined;

    const { mode, mayFail, limit, instances } = this.#first;
    const guests = (instances ?? []).filter((line) => line.node === node && line.protection !== 'not-needed');
    const isPromised =
      mode === 'armed' &&
      (mayFail ?? 0) > 0 &&
      limit.slots > 0 &&
      guests.every(({ protection }) => protection === 'protected');

    const atMs = this.#watched.simCluster.world.clock.now();
    return isPromised
      ? { kind: 'death', host, atMs, guests: guests.map(({ instance }) => instance) }
      : undefined;
  }

  /** Checks one answer. Returns after how many milliseconds the next one is needed, even without a change. */
  check(status: StatusView): number | undefined {
    this.#first ??= status;
    const { problems } = status;
    const isCalm = problems.length <= 1 && problems.every(({ remedy }) => remedy.length === 0);

    if (this.isExpected && !isCalm) {
      const codes = problems.map(({ code }) => code).join(' ');
      const text = `the work is on time, but the status asks for an action, with ${codes}`;
      if (this.#work?.kind === 'planned') {
        this.#work.complaints.add(text);
      } else {
        this.#watched.report(CALM, text);
      }
    }

    const overdueInMs = this.#checkOverdue(status);
    return this.isExpected && this.#work?.kind === 'death' ? QUIET_STEP_MS : overdueInMs;
  }

  #checkOverdue({ problems }: StatusView): number | undefined {
    const { simCluster, report } = this.#watched;
    const nowMs = simCluster.world.clock.now();
    const work = problems.find(({ code, cause }) => code === Reason.workInProgress && cause === 'recovery');
    if (work?.text !== this.#shown?.text) this.#shown = work && { text: work.text, sinceMs: nowMs };
    if (this.#shown === undefined) return undefined;

    const leftMs = this.#shown.sinceMs + OVERDUE_MS - nowMs;
    if (leftMs > 0) return leftMs;

    report(CALM, `a step is overdue, but the status still says: ${this.#shown.text}`);
    return undefined;
  }
}
