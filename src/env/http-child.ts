// Runs the daemon's HTTP server as an untrusted child process, and supplies the content that it serves.

import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { isDeepStrictEqual } from 'node:util';
import type { Log } from './env.ts';
import type { DaemonMessage, HttpAnswer, ListenAddress } from './http-server.ts';

/**
 * The delay before a failed HTTP server is restarted. A retry can succeed, because the IP address on which
 * the server listens may be assigned only after the daemon has started.
 */
const RETRY_MS = 5_000;

/**
 * The minimum interval between two reads from the HTTP server process, so that a compromised server cannot
 * keep the daemon busy by flooding it with requests.
 */
const READ_EVERY_MS = 100;

/**
 * The daemon builds at most one response for each URL path in this interval.
 *
 * Only a misbehaving HTTP server process asks more often. A correct one caches each response for a second.
 */
const ANSWER_EVERY_MS = 500;

/** The daemon stops sending responses when the HTTP server process has left more than this unread. */
const MAX_UNREAD_BYTES = 4 * 1024 * 1024;

const MAX_ERROR_LENGTH = 200;

interface HttpChildOptions {
  /** The command line of the program that calls `serveHttp`. The address and the port are appended. */
  readonly command: readonly string[];
  readonly log: Log;
  /** Called whenever the server fails for the same reason as on its previous start. */
  readonly onLastingFailure?: (why: string, place: ListenAddress) => void;
  /** One function for each URL path, which builds its response. The order must match `serveHttp`'s paths. */
  readonly answers: readonly (() => Promise<HttpAnswer>)[];
}

/** Supervises the HTTP server process: starts it, restarts it, and answers its requests for content. */
export class HttpServerProcess {
  readonly #options: HttpChildOptions;
  readonly #busy = new Set<number>();
  #place: ListenAddress | undefined;
  #allowed: readonly string[] = [];
  #child: ChildProcessWithoutNullStreams | undefined;
  #reported: string | undefined;

  constructor(options: HttpChildOptions) {
    this.#options = options;
  }

  /** Moves the server to this address and port. It no longer listens at the old ones. */
  listenAt(place: ListenAddress): void {
    if (place.host === this.#place?.host && place.port === this.#place.port) return;

    this.stop();
    this.#place = place;
    this.#start(place);
  }

  /** Replaces the addresses and networks whose requests the server answers. At first there are none. */
  allow(allowed: readonly string[]): void {
    if (isDeepStrictEqual(allowed, this.#allowed)) return;

    this.#allowed = allowed;
    send(this.#child, { allowed });
  }

  stop(): void {
    this.#place = undefined;
    this.#child?.kill('SIGKILL');
  }

  #start(place: ListenAddress): void {
    if (place !== this.#place) return;

    // With `--no-new-privs`, a compromised server gains nothing from setuid programs such as sudo.
    const args = ['--no-new-privs', ...this.#options.command, place.host, String(place.port)];
    const child = spawn('setpriv', args, { env: { MALLOC_ARENA_MAX: '1' } });
    this.#child = child;

    let why = 'its server has ended';
    // If file descriptors have run out, `spawn` creates no pipes and only emits `error` and `close`. The
    // child's streams may therefore be undefined below.
    child.on('error', ({ message }) => {
      why = message;
    });
    child.on('close', () => this.#startAgain(place, why));
    child.stdin?.on('error', () => {});
    child.stderr?.once('data', (text: Buffer) => {
      why = text.toString('latin1', 0, MAX_ERROR_LENGTH).replaceAll(/[^ -~]/g, ' ');
      child.stderr.destroy();
    });

    send(child, { allowed: this.#allowed });
    child.stdout?.on('data', (asked: Buffer) => {
      child.stdout.pause();
      setTimeout(() => child.stdout.resume(), READ_EVERY_MS);
      for (const index of new Set(asked)) void this.#answer(child, index);
    });
  }

  #startAgain(place: ListenAddress, why: string): void {
    if (place !== this.#place) return;

    if (why !== this.#reported) {
      this.#options.log('warning', `HTTP requests are not answered yet: ${why}`);
    } else {
      this.#options.onLastingFailure?.(why, place);
    }
    this.#reported = why;

    setTimeout(() => this.#start(place), RETRY_MS).unref();
  }

  async #answer(child: ChildProcessWithoutNullStreams, index: number): Promise<void> {
    const { answers, log } = this.#options;
    const build = answers[index];
    const isBacklogged = child.stdin.writableLength > MAX_UNREAD_BYTES;
    if (build === undefined || this.#busy.has(index) || isBacklogged) return;

    this.#busy.add(index);
    const answer = await build().catch((error: unknown) => {
      log('error', `GNH011 an HTTP request failed: ${String(error)}`);
      return { status: 500, type: 'text/plain', body: '' };
    });

    send(child, { index, answer });
    setTimeout(() => this.#busy.delete(index), ANSWER_EVERY_MS).unref();
  }
}

function send(child: ChildProcessWithoutNullStreams | undefined, message: DaemonMessage): void {
  child?.stdin?.write(`${JSON.stringify(message)}\n`);
}
