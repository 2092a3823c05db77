// Keeps large jobs out of luxid's answers, and reads them from the files of the queue instead.
//
// A RAPI user chooses the size of a job. luxid needs 0.2 s to parse each megabyte, in every query that may match
// the job, and an answer beyond 64 MiB would fail every repair pass.

import * as v from 'valibot';
import type { Files } from '../env/env.ts';
import { GANETI_DATA_DIR } from '../env/paths.ts';
import { parseAs, parseJson } from './json.ts';

const QUEUE_DIR = `${GANETI_DATA_DIR}/queue`;

const MIB = 1024 * 1024;

/** The largest job file that is left to luxid. An ordinary one has a few kilobytes. */
const MAX_LUXID_JOB_BYTES = MIB / 4;

/** The most that is left to luxid in one query. The smallest jobs come first. */
const MAX_LUXID_BYTES = 32 * MIB;

/** The most that one query reads from the other files. The largest jobs, which exceed it, are ignored. */
const MAX_FILE_BYTES = 64 * MIB;

type JobRow = Readonly<Record<string, unknown>>;

interface LargeJobs {
  /** The jobs that luxid must not load. */
  readonly ids: readonly number[];
  /** Those of them that were read, as luxid would describe them. */
  readonly rows: readonly JobRow[];
}

/** Finds and reads the large jobs among `wanted`, by default among all that are not archived. */
export function readLargeJobs(files: Files, wanted = listQueuedJobIds(files)): LargeJobs {
  const smallestFirst = wanted
    .map((id) => ({ id, size: measureJobFile(files, id) }))
    .sort((left, right) => left.size - right.size);

  const ids: number[] = [];
  const rows: JobRow[] = [];
  let luxidBytes = 0;
  let fileBytes = 0;
  for (const { id, size } of smallestFirst) {
    luxidBytes += size;
    if (size <= MAX_LUXID_JOB_BYTES && luxidBytes <= MAX_LUXID_BYTES) continue;

    ids.push(id);
    fileBytes += size;
    const row = fileBytes <= MAX_FILE_BYTES ? readRow(files, id) : undefined;
    if (row !== undefined) rows.push(row);
  }
  return { ids, rows };
}

function listQueuedJobIds(files: Files): readonly number[] {
  return files
    .list(QUEUE_DIR)
    .filter((name) => /^job-\d+$/.test(name))
    .map((name) => Number(name.slice('job-'.length)));
}

/** Returns the size of a job's file in bytes, or 0 if the job is archived or unknown. */
export function measureJobFile(files: Files, id: number): number {
  const stat = files.stat(`${QUEUE_DIR}/job-${id}`);
  return stat.kind === 'file' ? stat.size : 0;
}

const ANYTHING = v.optional(v.unknown(), null);

const JOB_FILE = v.object({
  ops: v.array(
    v.object({
      input: v.looseObject({ OP_ID: v.string() }),
      status: v.string(),
      result: ANYTHING,
      log: ANYTHING,
      exec_timestamp: ANYTHING,
    }),
  ),
  received_timestamp: ANYTHING,
  end_timestamp: ANYTHING,
});

/** Returns the fields of Query/Job.hs for a job file, or undefined if the file is gone or invalid. */
function readRow(files: Files, id: number): JobRow | undefined {
  const job = parseAs(JOB_FILE, parseJson(files.read(`${QUEUE_DIR}/job-${id}`, MAX_FILE_BYTES).value));
  if (job === undefined) return undefined;

  const { ops } = job;
  const opstatus = ops.map(({ status }) => status);
  return {
    id,
    status: computeStatus(opstatus),
    ops: ops.map(({ input }) => input),
    opstatus,
    opresult: ops.map(({ result }) => result),
    opexec: ops.map(({ exec_timestamp: time }) => time),
    oplog: ops.map(({ log }) => log),
    summary: ops.map(({ input }) => summarize(input)),
    received_ts: job.received_timestamp,
    end_ts: job.end_timestamp,
  };
}

/** Returns the status of a job. Its opcodes run in order, so the first that has not succeeded decides. */
function computeStatus(opstatus: readonly string[]): string {
  return opstatus.find((status) => status !== 'success') ?? 'success';
}

function summarize({ OP_ID: id, instance_name: instance, node_name: node }: JobRow): string {
  const name = String(id).replace(/^OP_/, '');
  const subject = instance ?? node;
  return typeof subject === 'string' ? `${name}(${subject})` : name;
}
