// Makes folders once and keeps them in the cache.

import { existsSync, mkdirSync, renameSync, rmSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { markUsed, removeStale, UNFINISHED_PREFIX } from '../cache.ts';
import { withLock } from '../lock.ts';

/**
 * Returns the cached folder `dir`, and calls `make` to build it if it is missing. The folder is built under
 * another name and then renamed, so a crash leaves no incomplete layer.
 *
 * @param maxAgeDays The time after which unused folders beside `dir` are removed.
 */
export async function buildOnce(
  dir: string,
  maxAgeDays: number,
  description: string,
  make: (keep: string) => Promise<void>,
): Promise<string> {
  if (existsSync(dir)) return markUsed(dir);

  const parent = dirname(dir);
  await withLock(`${parent}.lock`, async () => {
    if (existsSync(dir)) return;
    mkdirSync(parent, { recursive: true });
    removeStale(parent, maxAgeDays);

    const startedMs = Date.now();
    const temporary = join(parent, `${UNFINISHED_PREFIX}${basename(dir)}`);
    await make(temporary);
    rmSync(join(temporary, 'work'), { recursive: true, force: true });
    renameSync(temporary, dir);
    console.error(`lab: layer with ${description} made in ${((Date.now() - startedMs) / 1000).toFixed(1)} s`);
  });
  return dir;
}

/** Returns the proxy variables that are set in this process's environment. */
export function readProxyVariables(): Record<string, string> {
  const variables: Record<string, string> = {};
  for (const name of ['http_proxy', 'https_proxy', 'no_proxy']) {
    const value = process.env[name];
    if (value) variables[name] = value;
  }
  return variables;
}
