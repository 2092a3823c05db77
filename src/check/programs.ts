// Tries on a master candidate the programs that a master failover runs.

import type { Env, Outcome } from '../env/env.ts';
import { TRIED_PROGRAM } from '../env/paths.ts';
import { uptimeMs } from '../env/process.ts';
import { describeOutcome } from '../env/tools.ts';
import { isNumber, isText, readStateFile } from '../state/state-file.ts';

/** A clause that follows the name of the node. A doubt may be an obstacle, or only a busy node. */
export type Obstacle = string | { readonly doubt: string };

const TIMEOUT_MS = 15_000;

/** Returns an entry for each program, which is undefined if it starts. `mayRemember`: see `tryGntCluster`. */
export function tryMasterPrograms(env: Env, mayRemember: boolean): Promise<(Obstacle | undefined)[]> {
  return Promise.all([
    tryGntCluster(env, mayRemember),
    tryProgram(env, 'ganeti-wconfd'),
    tryProgram(env, 'ganeti-luxid'),
  ]);
}

async function tryProgram(env: Env, program: string): Promise<Obstacle | undefined> {
  return findObstacle(program, await env.run({ program, args: ['--version'], timeoutMs: TIMEOUT_MS }));
}

function findObstacle(program: string, outcome: Outcome): Obstacle | undefined {
  if (outcome.kind === 'timed-out') return { doubt: `gets no answer from ${program} in time` };
  if (outcome.kind === 'not-found') return `has no program ${program}`;
  return outcome.kind === 'exited' && outcome.code === 0
    ? undefined
    : `cannot run ${program}: ${describeOutcome(outcome).slice(-200)}`;
}

/** The last start of `gnt-cluster`, if it has succeeded. */
interface Success {
  /** Uptime in milliseconds. */
  readonly atMs: number;
  /** All that it has loaded, and the hash of their sizes, times and permissions. */
  readonly files: readonly string[];
  readonly hash: string;
}

/** The maintenance daemon starts the program again much sooner. */
const SUCCESS_VALID_MS = 600_000;

/** Python does not name the script, itself or the libraries of the system. Each new package changes one of the last three. */
const ALSO_LOADED = [
  '/usr/sbin/gnt-cluster',
  '/usr/bin/python3',
  '/etc/ld.so.cache',
  '/var/lib/dpkg/status',
  '/var/lib/rpm/rpmdb.sqlite',
];

/**
 * Loading the 300 modules of `gnt-cluster` is a quarter of what a check costs on a node. With `mayRemember` a recent
 * success counts, if no file that it has loaded has changed since. A failure is never remembered.
 */
async function tryGntCluster(env: Env, mayRemember: boolean): Promise<Obstacle | undefined> {
  const program = 'gnt-cluster';
  const atMs = uptimeMs(env) ?? Number.NaN;
  const last = readStateFile<Success>(env, TRIED_PROGRAM, {
    atMs: isNumber,
    files: Array.isArray,
    hash: isText,
  });
  const isRecent = mayRemember && last !== undefined && atMs - last.atMs < SUCCESS_VALID_MS;
  if (isRecent && last.hash === hashFiles(env, last.files)) return undefined;
  env.files.remove(TRIED_PROGRAM);
  // With this variable Python names each file that it loads.
  const vars = { PYTHONVERBOSE: '1' };
  const outcome = await env.run({ program, args: ['--version'], env: vars, timeoutMs: TIMEOUT_MS });
  if (outcome.kind !== 'exited') return findObstacle(program, outcome);
  // Those names would hide the error.
  if (outcome.code !== 0) return await tryProgram(env, program);
  const modules = new Set(outcome.stderr.match(/(?<=[ '])\/[^\s']+\.(?:pyc?|so)\b/g));
  const files = [...ALSO_LOADED, ...modules];
  const success: Success = { atMs, files, hash: hashFiles(env, files) };
  if (modules.size > 0) env.files.write(TRIED_PROGRAM, JSON.stringify(success));
  return undefined;
}

function hashFiles({ files, host }: Env, paths: readonly string[]): string {
  return host.hmacSha1('', JSON.stringify(paths.map((path) => files.stat(path))));
}
