// Waits with a time limit. The error says what was missing.

import { setTimeout as sleep } from 'node:timers/promises';
import { measureOverload } from './backend.ts';

/**
 * The error that `waitFor` throws on timeout. `lastSeen` is the last answer or error of the polled function.
 */
export class WaitTimeout extends Error {
  readonly description: string;
  readonly waitedMs: number;
  readonly lastSeen: string;

  constructor(description: string, waitedMs: number, lastSeen: string) {
    super(`waited ${(waitedMs / 1000).toFixed(1)} s in vain for: ${description}; last seen: ${lastSeen}`);
    this.name = 'WaitTimeout';
    this.description = description;
    this.waitedMs = waitedMs;
    this.lastSeen = lastSeen;
  }
}

/** An answer that means: keep waiting. `seen` is for the error message. */
export class NotYet {
  readonly seen: string;

  constructor(seen: string) {
    this.seen = seen;
  }
}

const MAX_PAUSE_MS = 3_000;

/**
 * Calls `question` every `intervalMs` until its answer is not false, undefined or NotYet. An error means "not
 * yet". Throws WaitTimeout after `timeoutMs`, or later on an overloaded machine. A slow question is asked
 * less often, because it takes its CPU time from the cluster that it watches.
 */
export async function waitFor<T>(
  description: string,
  question: () => Promise<T | NotYet | false | undefined> | T | NotYet | false | undefined,
  timeoutMs: number,
  intervalMs = 200,
): Promise<T> {
  const startedMs = performance.now();
  for (;;) {
    const askedMs = performance.now();
    let lastSeen: string;
    try {
      const answer = await question();
      if (answer instanceof NotYet) {
        lastSeen = answer.seen;
      } else if (answer !== false && answer !== undefined) {
        return answer;
      } else {
        lastSeen = String(answer);
      }
    } catch (error) {
      lastSeen = error instanceof Error ? error.message : String(error);
    }

    const waitedMs = performance.now() - startedMs;
    if (waitedMs > timeoutMs * measureOverload()) throw new WaitTimeout(description, waitedMs, lastSeen);

    const pollMs = performance.now() - askedMs;
    await sleep(Math.max(intervalMs, Math.min(MAX_PAUSE_MS, 2 * pollMs)));
  }
}
