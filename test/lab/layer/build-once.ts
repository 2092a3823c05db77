// Makes folders once and keeps them in the cache.

import { existsSync, mkdirSync, renameSync, rmSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { markUsed, removeStale, UNFINISHED_PREFIX } from '../cache.ts';
import { withLock } from '../lock.ts';

/** The folder is made under another name and renamed when it is complete. So a crash leaves no incomplete layer. */
export async function built(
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

export function proxies(): Record<string, string> {
  const names = ['http_proxy', 'https_proxy', 'no_proxy'];
  return Object.fromEntries(names.flatMap((name) => (process.env[name] ? [[name, process.env[name]]] : [])));
}
