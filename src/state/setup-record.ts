// The record of what `gnt-ha setup` last applied on this node.

import * as v from 'valibot';
import type { Env } from '../env/env.ts';
import { SETUP_FILE, SETUP_RECORD } from '../env/paths.ts';
import { parseAs, parseJson } from '../ganeti/json.ts';

/** The files that setup keeps equal on all nodes. Their names become parts of commands. */
export const COPY_PATH =
  /^\/etc\/ganeti-ha\/(?:setup\.yaml|(?:bmc|second)-password|bmc-password\.[\w.:%[\]-]+|(?:fence|second)-options|webhook-[\w.-]*[0-9a-f]{8})$/;

/** What a setup has applied. Each node has the record of the last one that reached it. */
export const RECORD = v.object({
  /** The name of the cluster at its first setup. A node may come from another cluster, with its files. */
  cluster: v.string(),
  /** It grows with each change, so it shows which node has missed one. */
  timeMs: v.number(),
  /** By path. `source`: the file that was copied there. */
  copies: v.record(
    v.pipe(v.string(), v.regex(COPY_PATH)),
    v.object({ source: v.string(), hash: v.string() }),
  ),
  /** The options that the file has ever given to fence devices. An option with another name is that of a person. */
  optionNames: v.pipe(v.array(v.string()), v.readonly()),
  /** The cluster tags that store the settings of the file. Any other value of a setting is drift. */
  tags: v.pipe(v.array(v.string()), v.readonly()),
});

export type SetupRecord = v.InferOutput<typeof RECORD>;

/** Undefined if the record is missing or cannot be parsed. */
export function readRecord({ files }: Pick<Env, 'files'>): SetupRecord | undefined {
  return parseAs(RECORD, parseJson(files.read(SETUP_RECORD).text));
}

/** Whether the configuration file with this hash is not the one that setup has applied. A missing file is not edited. */
export function isEdited(hash: string | undefined, record: SetupRecord | undefined): boolean {
  return hash !== undefined && hash !== record?.copies[SETUP_FILE]?.hash;
}
