// A small HTTP server, for the maintenance daemon.

import { createServer } from 'node:http';
import type { Log } from './env.ts';

export interface HttpAnswer {
  readonly status: number;
  /** The header `Content-Type`. */
  readonly type: string;
  /** For HEAD, only its length is sent. */
  readonly body: string;
}

/** An address may come up later than the program that wants to use it. */
const RETRY_MS = 5_000;

/** Requests are tiny and are answered at once. So a client that needs longer than this only blocks a connection. */
const TIMEOUT_MS = 10_000;

const MAX_CONNECTIONS = 100;

/**
 * Answers HTTP requests, as long as the process has other work. If the port cannot be used, it tries again. An error in
 * `answer` fails only its own request, because the process has more important work.
 */
export function serveHttp(
  log: Log,
  { host, port }: { readonly host: string; readonly port: number },
  answer: (method: string, path: string) => HttpAnswer | Promise<HttpAnswer>,
): void {
  const limits = { requestTimeout: TIMEOUT_MS, headersTimeout: TIMEOUT_MS };
  const server = createServer(limits, async ({ method = '', url = '' }, response) => {
    try {
      const { status, type, body } = await answer(method, url);
      response.writeHead(status, {
        'content-type': type,
        'cache-control': 'no-store',
        connection: 'close',
      });
      response.end(body);
    } catch (error) {
      log('error', `GNH011 an HTTP request failed: ${String(error)}`);
      response.writeHead(500).end();
    }
  });
  server.maxConnections = MAX_CONNECTIONS;
  server.unref();
  let reported = '';
  const listen = (): void => void server.listen({ host, port });
  server.on('error', ({ message }) => {
    if (message !== reported) log('warning', `HTTP requests are not answered yet: ${message}`);
    reported = message;
    setTimeout(listen, RETRY_MS).unref();
  });
  listen();
}
