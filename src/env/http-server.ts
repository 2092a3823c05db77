// The maintenance daemon's HTTP server: a separate process that drops root privileges and limits its load.

import { STATUS_CODES } from 'node:http';
import { createServer, type Socket } from 'node:net';
import { setPriority } from 'node:os';
import { createInterface } from 'node:readline';

/** A response that the daemon supplies for one path. */
export interface HttpAnswer {
  readonly status: number;
  /** The header `Content-Type`. */
  readonly type: string;
  /** The response body. A HEAD request gets only its length. */
  readonly body: string;
}

export interface ListenAddress {
  readonly host: string;
  readonly port: number;
}

/** The maximum lifetime of a connection. It equals Prometheus's default scrape timeout. */
const TIMEOUT_MS = 10_000;

const MAX_CONNECTIONS = 100;

const MAX_HEAD_BYTES = 8_192;

/** How many connections are accepted in each second. Further ones are closed unread. */
const PER_SECOND = { fromOneAddress: 50, fromAll: 200 } as const;

/** How long an answer from the daemon is cached. */
const FRESH_MS = 1_000;

/**
 * Serves GET and HEAD requests for the given paths, without root privileges, until the daemon exits.
 *
 * The content comes from the daemon. The server writes the index of a path to standard output as one byte,
 * and the daemon replies with one line on standard input.
 */
export function serveHttp(place: ListenAddress, paths: readonly string[]): void {
  setPriority(19);
  const answerFor = connectToDaemon(paths);
  const admit = createRateLimiter();
  const open = new Set<Socket>();

  const server = createServer({ pauseOnConnect: true, allowHalfOpen: true }, (socket) => {
    socket.on('error', () => {});
    const isAdmitted = admit(socket.remoteAddress ?? '');
    if (!isAdmitted) {
      socket.destroy();
      return;
    }

    // At the limit, close the oldest connection, so that idle clients cannot lock everybody else out.
    const [oldest] = open;
    if (open.size >= MAX_CONNECTIONS && oldest !== undefined) {
      open.delete(oldest);
      oldest.destroy();
    }

    open.add(socket);
    const timer = setTimeout(() => socket.destroy(), TIMEOUT_MS);
    socket.on('close', () => {
      clearTimeout(timer);
      open.delete(socket);
    });

    readRequestLine(socket, (line) => void respond(socket, line, answerFor));
  });

  server.on('error', ({ message }) => {
    process.stderr.write(message);
    process.exit(1);
  });
  server.listen(place, giveUpRoot);
}

/**
 * Switches to the user `nobody`. It must run after `listen`, so that ports below 1024 work, and before the
 * first connection.
 */
function giveUpRoot(): void {
  if (process.getuid?.() !== 0) return;

  process.setgroups?.([]);
  process.setgid?.(NOBODY);
  process.setuid?.(NOBODY);
}

/** The kernel's overflow ID: `nobody` on Debian and on RHEL. */
const NOBODY = 65_534;

/** Returns a function that counts a new connection, and says whether it is within `PER_SECOND`. */
function createRateLimiter(): (address: string) => boolean {
  const counts = new Map<string, number>();
  let total = 0;
  let second = 0;

  return (address) => {
    const now = Math.floor(performance.now() / 1_000);
    if (now !== second) {
      counts.clear();
      total = 0;
      second = now;
    }

    const count = counts.get(address) ?? 0;
    if (count >= PER_SECOND.fromOneAddress || total >= PER_SECOND.fromAll) return false;

    counts.set(address, count + 1);
    total += 1;
    return true;
  };
}

/**
 * Reads the headers of one HTTP request, and calls `use` with the request line. `node:http` is avoided,
 * because it would also parse any number of pipelined requests on the same connection.
 */
function readRequestLine(socket: Socket, use: (line: string) => void): void {
  let head = '';
  const onData = (chunk: Buffer): void => {
    head += chunk.toString('latin1', 0, MAX_HEAD_BYTES);
    const isComplete = /\n\r?\n/.test(head);
    if (!isComplete && head.length < MAX_HEAD_BYTES) return;

    socket.pause().off('data', onData);
    use(isComplete ? head.slice(0, head.indexOf('\n')) : '');
  };

  socket.on('data', onData).resume();
}

/** A response encoded as bytes. All clients share the same buffers, so slow clients cost no extra memory. */
interface Encoded {
  readonly head: Buffer;
  readonly body: Buffer;
}

function encode({ status, type, body }: HttpAnswer): Encoded {
  const bytes = Buffer.from(body);
  const lines = [
    `HTTP/1.1 ${status} ${STATUS_CODES[status]}`,
    `content-type: ${type}`,
    `content-length: ${bytes.length}`,
    'cache-control: no-store',
    'connection: close',
  ];

  return { head: Buffer.from(`${lines.join('\r\n')}\r\n\r\n`), body: bytes };
}

function encodeText(status: number, text: string): Encoded {
  return encode({ status, type: 'text/plain; charset=utf-8', body: `${text}\n` });
}

type AnswerFor = (path: string) => Encoded | Promise<Encoded>;

async function respond(socket: Socket, line: string, answerFor: AnswerFor): Promise<void> {
  // Keep the parts of this pattern from overlapping, or backtracking over a long line would take quadratic
  // time.
  const [, method, path = ''] = /^(\S+) ([^\s?]*)(?:\?\S*)? HTTP\/1\.[01]\r?$/.exec(line) ?? [];
  const refusal =
    method === undefined
      ? encodeText(400, 'The request is not valid HTTP, or it is too long.')
      : encodeText(405, 'Only GET and HEAD are answered. Nothing was changed.');
  const { head, body } = method === 'GET' || method === 'HEAD' ? await answerFor(path) : refusal;

  socket.write(head);
  if (method !== 'HEAD') socket.write(body);
  socket.destroySoon();
}

/**
 * How long to wait for the daemon before answering 503. An expired response is not served instead, because
 * that would hide a stuck daemon.
 */
const DAEMON_TIMEOUT_MS = 8_000;

/** Returns a function that fetches the answer for a path from the daemon, and caches it for `FRESH_MS`. */
function connectToDaemon(paths: readonly string[]): AnswerFor {
  const notFound = encodeText(404, `Not found. There are: ${paths.join(' ')}`);
  const stuck = encodeText(503, 'ganeti-maintd does not answer. Run on the master: gnt-ha status');
  const current = new Map<number, PromiseWithResolvers<Encoded>>();

  createInterface({ input: process.stdin })
    .on('line', (line) => {
      const [index, answer] = JSON.parse(line) as [number, HttpAnswer];
      current.get(index)?.resolve(encode(answer));
    })
    .on('close', () => process.exit(0));

  return (path) => {
    const index = paths.indexOf(path);
    if (index < 0) return notFound;

    const known = current.get(index);
    if (known !== undefined) return known.promise;

    const asked = Promise.withResolvers<Encoded>();
    current.set(index, asked);
    const timer = setTimeout(asked.resolve, DAEMON_TIMEOUT_MS, stuck);
    void asked.promise.then(() => {
      clearTimeout(timer);
      setTimeout(() => current.delete(index), FRESH_MS);
    });

    process.stdout.write(Buffer.of(index));
    return asked.promise;
  };
}
