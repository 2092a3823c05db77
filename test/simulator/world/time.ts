// The interface of the simulator's clock.

export interface VirtualClock {
  /** Returns the milliseconds since the scenario began. */
  now(): number;
  /** Calls back after this many milliseconds. Callbacks for the same time run in the order of request. */
  after(ms: number, call: () => void): Timer;
  sleep(ms: number): Promise<void>;
}

export interface Timer {
  cancel(): void;
}
