// Where the HTTP server of the maintenance daemon starts. Only that daemon starts it.

import { setFlagsFromString } from 'node:v8';
import { serveHttp } from '../src/env/http-server.ts';
import { HTTP_PATHS } from '../src/monitoring/http-paths.ts';

export async function main([host = '', port]: readonly string[]): Promise<void> {
  setFlagsFromString('--no-turbofan --no-maglev --no-sparkplug --semi-space-growth-factor=1');
  serveHttp({ host, port: Number(port) }, HTTP_PATHS);
}
