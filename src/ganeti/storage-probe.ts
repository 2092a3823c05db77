// Examines this node's shared storage through agents/storage-probe. The probe is a separate program,
// because a system call on a hanging mount would block the whole process.

import * as v from 'valibot';
import type { Env } from '../env/env.ts';
import { GANETI_RUN_DIR, STORAGE_PROBE_LOCKS_DIR } from '../env/paths.ts';
import { runTool } from '../env/tools.ts';
import { parseAs, parseJson, toAsciiJson } from './json.ts';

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
});

export type CephPoolReport = v.InferOutput<typeof CEPH_POOL_REPORT_SCHEMA>;

interface ProbedPaths {
  readonly missing: string[];
  readonly unanswered: string[];
  readonly mounts: v.InferOutput<typeof USED_MOUNT_SCHEMA>[];
}

/** Finds the mount that holds each path. A hanging mount leaves only its own paths unanswered. */
export async function probePaths(env: Env, paths: readonly string[], waitMs: number): Promise<ProbedPaths> {
  const answers = paths.length === 0 ? [] : await runProbe(env, { paths }, waitMs, PATH_ANSWER);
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

  return { missing, mounts, unanswered: paths.filter((path) => !answered.has(path)) };
}

/** The time limit for all steps of a Ceph probe together. */
const CEPH_WAIT_MS = 15_000;

/**
 * Asks Ceph whether this node could break a dead node's locks in the given pools. A pool whose probe does not
 * end in time has no report.
 *
 * A recovery must not call this function, because the death of a node can itself stall Ceph.
 */
export async function probeCephPools(env: Env, pools: readonly string[]): Promise<CephPoolReport[]> {
  if (pools.length === 0) return [];

  const request = { pools, nodedPidFile: `${GANETI_RUN_DIR}/ganeti-noded.pid` };
  return await runProbe(env, request, CEPH_WAIT_MS, CEPH_POOL_REPORT_SCHEMA);
}

/** The time that the probe may need to start on a busy node. */
const START_MS = 5_000;

/** Returns the answers that arrive within `waitMs`. If the probe itself fails, there are none. */
async function runProbe<S extends v.GenericSchema>(
  env: Env,
  request: object,
  waitMs: number,
  answerSchema: S,
): Promise<v.InferOutput<S>[]> {
  const input = toAsciiJson({ ...request, seconds: waitMs / 1_000, locks: STORAGE_PROBE_LOCKS_DIR });
  const options = { directory: '/usr/share/ganeti-ha', input };

  const output = await runTool(env, ['storage-probe'], waitMs + START_MS, options);
  return parseAs(v.array(answerSchema), parseJson(output.value)) ?? [];
}
