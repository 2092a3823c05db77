// The daemon's side of its HTTP server: starts that process, answers its questions, and trusts it with nothing.

import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import type { Log } from './env.ts';
import type { HttpAnswer, HttpPlace } from './http-server.ts';

/** An address may come up later than the program that wants to use it. */
const RETRY_MS = 5_000;

/** However often the server asks, the daemon reads from it only once in this time. */
const READ_EVERY_MS = 100;

/** The daemon makes each answer at most once in this time. A server that works properly asks only once a second. */
const ANSWER_EVERY_MS = 500;

/** If the server has left this many bytes unread, the daemon sends it no further answer. */
const MAX_UNREAD_BYTES = 4 * 1024 * 1024;

const MAX_ERROR_LENGTH = 200;

interface HttpChildOptions {
  /** Starts the program that calls `serveHttp`. Address and port are appended. */
  readonly command: readonly string[];
  readonly log: Log;
  /** Called for each start that fails as the one before it did. */
  readonly onLastingFailure?: (why: string, place: HttpPlace) => void;
  /** In the order of the paths of that program. */
  readonly answers: readonly (() => Promise<HttpAnswer>)[];
}

export class HttpChild {
  readonly #options: HttpChildOptions;
  readonly #busy = new Set<number>();
  #place: HttpPlace | undefined;
  #child: ChildProcessWithoutNullStreams | undefined;
  #reported: string | undefined;

  constructor(options: HttpChildOptions) {
    this.#options = options;
  }

  /** Moves the server to this address and port. It no longer listens at the old ones. */
  listenAt(place: HttpPlace): void {
    if (place.host === this.#place?.host && place.port === this.#place.port) return;
    this.stop();
    this.#place = place;
    this.#start(place);
  }

  stop(): void {
    this.#place = undefined;
    this.#child?.kill('SIGKILL');
  }

  #start(place: HttpPlace): void {
    if (place !== this.#place) return;
    const [program = '', ...args] = this.#options.command;
    const child = spawn(program, [...args, place.host, String(place.port)], {
      env: { MALLOC_ARENA_MAX: '1' },
    });
    this.#child = child;
    let why = 'its server has ended';
    // Without free file descriptors there are no pipes, and only the events `error` and `close` follow.
    child.on('error', ({ message }) => {
      why = message;
    });
    child.on('close', () => this.#startAgain(place, why));
    child.stdin?.on('error', () => {});
    child.stderr?.once('data', (text: Buffer) => {
      why = text.toString('latin1', 0, MAX_ERROR_LENGTH).replaceAll(/[^ -~]/g, ' ');
      child.stderr.destroy();
    });
    child.stdout?.on('data', (asked: Buffer) => {
      child.stdout.pause();
      setTimeout(() => child.stdout.resume(), READ_EVERY_MS);
      for (const index of new Set(asked)) void this.#answer(child, index);
    });
  }

  #startAgain(place: HttpPlace, why: string): void {
    if (place !== this.#place) return;
    if (why !== this.#reported) {
      this.#options.log('warning', `HTTP requests are not answered yet: ${why}`);
    } else {
      this.#options.onLastingFailure?.(why, place);
    }
    this.#reported = why;
    setTimeout(() => this.#start(place), RETRY_MS).unref();
  }

  async #answer({ stdin }: ChildProcessWithoutNullStreams, index: number): Promise<void> {
    const { answers, log } = this.#options;
    const build = answers[index];
    if (build === undefined || this.#busy.has(index) || stdin.writableLength > MAX_UNREAD_BYTES) return;
    this.#busy.add(index);
    const answer = await build().catch((error: unknown) => {
      log('error', `GNH011 an HTTP request failed: ${String(error)}`);
      return { status: 500, type: 'text/plain', body: '' };
    });
    stdin.write(`${JSON.stringify([index, answer])}\n`);
    setTimeout(() => this.#busy.delete(index), ANSWER_EVERY_MS).unref();
  }
}
