// The entry point of the HTTP server, which the maintenance daemon runs as a child process.

import { setFlagsFromString } from 'node:v8';
import { serveHttp } from '../src/env/http-server.ts';
import { HTTP_PATHS } from '../src/monitoring/http-paths.ts';

/** Serves HTTP on the address and port given as arguments. */
export async function main([host = '', port]: readonly string[]): Promise<void> {
  // Save memory: turn off V8's compilers, and keep its young heap from growing. The server is mostly idle.
  setFlagsFromString('--no-turbofan --no-maglev --no-sparkplug --semi-space-growth-factor=1');
  serveHttp({ host, port: Number(port) }, HTTP_PATHS);
}
