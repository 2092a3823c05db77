// The timers of loops that only look for changes. Slowing them down makes an idle cluster cheap to simulate.

import type { Timer, VirtualClock } from './time.ts';

/** How long all loops keep their normal pace after a new log line. It exceeds a monitor interval. */
const ALERT_MS = 23_000;

/**
 * The length of the first rest after a new log line. The rest is short because a monitor makes a full pass
 * once a minute, and many waits last as long.
 */
const FIRST_REST_MS = 39_000;

/**
 * The length of later rests. A rest plus a monitor interval must stay below the three minutes after which the
 * agents forget what they observed.
 */
const REST_MS = 145_000;

/** The time between two rests. The maintenance daemon needs a few turns for a pass and its tasks. */
const AWAKE_MS = 3_000;

/**
 * Runs the timers of monitors, of the daemon's loop, and of other pollers. After `skipIdleTime`, these timers
 * fire only between long rests while the log shows nothing new. All other timers stay exact.
 */
export class Polling {
  /** False if the loops keep a lease, which a rest would end. */
  mayRest = true;
  readonly #clock: VirtualClock;
  readonly #knownLines = new Set<string>();
  readonly #postponed: (() => void)[] = [];
  #skipUntilMs = 0;
  #awakeUntilMs = 0;
  #restMs = FIRST_REST_MS;
  #endOfRest: Timer | undefined;

  constructor(clock: VirtualClock) {
    this.#clock = clock;
  }

  /** Calls back after this many milliseconds, or at the end of the rest into which that time falls. */
  after(ms: number, call: () => void): Timer {
    let isCancelled = false;
    const callUnlessCancelled = (): void => {
      if (!isCancelled) call();
    };

    this.#clock.after(ms, () => this.#callOrPostpone(callUnlessCancelled));
    return {
      cancel: () => {
        isCancelled = true;
      },
    };
  }

  /** Allows rests during the next `ms` milliseconds. */
  skipIdleTime(ms: number): void {
    this.#skipUntilMs = this.#clock.now() + ms;
    this.#knownLines.clear();
    this.#wake(ALERT_MS, FIRST_REST_MS);
  }

  /** Ends the rest if this log line is new. Lines that differ only in numbers count as the same. */
  noteLogLine(line: string): void {
    if (this.#clock.now() >= this.#skipUntilMs) return;

    const withoutNumbers = line.replaceAll(/\b\d+/g, '');
    if (this.#knownLines.has(withoutNumbers)) return;

    this.#knownLines.add(withoutNumbers);
    this.#wake(ALERT_MS, FIRST_REST_MS);
  }

  #callOrPostpone(call: () => void): void {
    const nowMs = this.#clock.now();
    const isResting = this.mayRest && nowMs >= this.#awakeUntilMs && nowMs < this.#skipUntilMs;
    if (!isResting) {
      call();
      return;
    }

    this.#postponed.push(call);
    this.#endOfRest ??= this.#clock.after(Math.min(this.#restMs, this.#skipUntilMs - nowMs), () =>
      this.#wake(AWAKE_MS, REST_MS),
    );
  }

  #wake(forMs: number, nextRestMs: number): void {
    this.#restMs = nextRestMs;
    this.#awakeUntilMs = this.#clock.now() + forMs;
    this.#endOfRest?.cancel();
    this.#endOfRest = undefined;
    for (const call of this.#postponed.splice(0)) this.#clock.after(0, call);
  }
}
