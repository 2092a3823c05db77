// Examines this node's shared storage through agents/storage-probe. The probe is a separate program,
// because a system call on a hanging mount would block the whole process.

import * as v from 'valibot';
import type { CommandOutcome, Env } from '../env/env.ts';
import { NODED_PID_FILE, SCRIPTS_DIR, STORAGE_PROBE_LOCKS_DIR } from '../env/paths.ts';
import { describeCommandFailure } from '../env/tools.ts';
import { parseAs, parseJson, toAsciiJson } from './json.ts';
import { quoteLog } from './start-errors.ts';

const MOUNT = v.object({ point: v.string(), type: v.string(), options: v.array(v.string()) });

/** A mounted file system, with the options that the kernel really uses. */
export type Mount = v.InferOutput<typeof MOUNT>;

/** The schema of a mount, with those of the probed paths that it holds. */
export const USED_MOUNT_SCHEMA = v.object({ ...MOUNT.entries, paths: v.array(v.string()) });

/** The schema of the answer for one path. A path without a mount is missing or unreadable. */
const PATH_ANSWER = v.object({ path: v.string(), mount: v.optional(MOUNT) });

/** The schema of a node's report on one Ceph pool. */
export const CEPH_POOL_REPORT_SCHEMA = v.object({
  pool: v.string(),
  /** The name of the key that Ganeti uses, such as `client.admin`. */
  user: v.string(),
  /** The ID of the Ceph cluster, if the node could connect. */
  fsid: v.optional(v.string()),
  /** The steps of a takeover that would fail, each with an error code such as EACCES. */
  errors: v.array(
    v.object({ step: v.picklist(['connect', 'blocklist', 'pool']), code: v.string(), message: v.string() }),
  ),
  /** Whether the key may mark OSDs down, which only makes a takeover faster. It is tested if there are no errors. */
  mayMarkOsdsDown: v.optional(v.boolean()),
});

export type CephPoolReport = v.InferOutput<typeof CEPH_POOL_REPORT_SCHEMA>;

/** The schema of an error that has ended the probe of some paths or pools, which are its subjects. */
export const STORAGE_PROBE_FAILURE_SCHEMA = v.object({ failure: v.string(), subjects: v.array(v.string()) });

export type StorageProbeFailure = v.InferOutput<typeof STORAGE_PROBE_FAILURE_SCHEMA>;

/** The result of a probe. A subject with neither an answer nor a failure is on storage that is silent. */
interface StorageProbeOutput<Answer> {
  readonly answers: Answer[];
  readonly failures: StorageProbeFailure[];
}

interface ProbedPaths {
  readonly pathFailures: StorageProbeFailure[];
  readonly missing: string[];
  readonly unanswered: string[];
  readonly mounts: v.InferOutput<typeof USED_MOUNT_SCHEMA>[];
}

/** Finds the mount that holds each path. A hanging mount leaves only its own paths unanswered. */
export async function probePaths(env: Env, paths: readonly string[], waitMs: number): Promise<ProbedPaths> {
  const { answers, failures } = await runProbe(
    env,
    { request: { paths }, subjects: paths, waitMs },
    PATH_ANSWER,
  );
  const answered = new Set(answers.map(({ path }) => path));

  const missing: string[] = [];
  const mounts: ProbedPaths['mounts'] = [];
  for (const group of Map.groupBy(answers, ({ mount }) => JSON.stringify(mount)).values()) {
    const mount = group[0]?.mount;
    const held = group.map(({ path }) => path);
    if (mount === undefined) {
      missing.push(...held);
    } else {
      mounts.push({ ...mount, paths: held });
    }
  }

  return { missing, mounts, unanswered: paths.filter((path) => !answered.has(path)), pathFailures: failures };
}

/** The time limit for all steps of a Ceph probe together. */
const CEPH_WAIT_MS = 15_000;

/**
 * Asks Ceph whether this node could break a dead node's locks in the given pools. A pool whose probe does not
 * end in time has no report.
 *
 * A recovery must not call this function, because the death of a node can itself stall Ceph.
 */
export async function probeCephPools(
  env: Env,
  pools: readonly string[],
): Promise<StorageProbeOutput<CephPoolReport>> {
  const request = { pools, nodedPidFile: NODED_PID_FILE };
  return await runProbe(env, { request, subjects: pools, waitMs: CEPH_WAIT_MS }, CEPH_POOL_REPORT_SCHEMA);
}

/**
 * Waits at most `waitMs` until all disk files of some instance are free of locks, and returns such instances.
 * If the probe fails, there are none, and the starts are retried after their usual delay.
 *
 * @param disks The paths of the disk files, by instance name.
 */
export async function awaitUnlockedDisks(
  env: Env,
  disks: Readonly<Record<string, readonly string[]>>,
  waitMs: number,
): Promise<{ unlocked: string[] }> {
  const query = { request: { disks }, subjects: Object.keys(disks), waitMs };
  const { answers } = await runProbe(env, query, v.object({ instance: v.string() }));
  return { unlocked: answers.map(({ instance }) => instance) };
}

/** The time that the probe may need to start on a busy node. */
const START_MS = 5_000;

interface StorageProbeQuery {
  readonly request: object;
  /** The paths, pools or instances that the request asks about. */
  readonly subjects: readonly string[];
  readonly waitMs: number;
}

/** Returns the answers that arrive within `waitMs`, and the errors that have prevented others. */
async function runProbe<Answer>(
  env: Env,
  { request, subjects, waitMs }: StorageProbeQuery,
  answerSchema: v.GenericSchema<Answer>,
): Promise<StorageProbeOutput<Answer>> {
  if (subjects.length === 0) return { answers: [], failures: [] };

  const outcome = await env.run({
    program: 'storage-probe',
    directory: SCRIPTS_DIR,
    args: [],
    input: toAsciiJson({ ...request, seconds: waitMs / 1_000, locks: STORAGE_PROBE_LOCKS_DIR }),
    timeoutMs: waitMs + START_MS,
  });

  const output = outcome.kind === 'exited' && outcome.code === 0 ? parseJson(outcome.stdout) : undefined;
  const entries: unknown[] = parseAs(
    v.array(v.union([answerSchema, STORAGE_PROBE_FAILURE_SCHEMA])),
    output,
  ) ?? [{ failure: describeCrash(outcome), subjects }];

  return {
    answers: entries.filter((entry) => v.is(answerSchema, entry)),
    failures: entries
      .filter((entry) => v.is(STORAGE_PROBE_FAILURE_SCHEMA, entry))
      .map((entry) => ({ ...entry, failure: quoteLog(entry.failure.replaceAll(/[()|]/g, ' ')) })),
  };
}

/** Returns why a run of one of our Python programs has no usable output. */
export function describeCrash(outcome: CommandOutcome): string {
  if (outcome.kind === 'not-started') return `python3 did not start: ${outcome.message}`;
  if (outcome.kind !== 'exited') return describeCommandFailure(outcome);
  if (outcome.code === 0) return 'its output is invalid';

  // The last line of a traceback names the error.
  return outcome.stderr.trim().split('\n').at(-1) || describeCommandFailure(outcome);
}
