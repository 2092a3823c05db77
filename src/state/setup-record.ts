// The record of what `gnt-ha setup` last applied on this node.

import * as v from 'valibot';
import type { Env } from '../env/env.ts';
import { LAST_APPLIED_SETUP_FILE, SETUP_YAML_FILE } from '../env/paths.ts';
import { parseAs } from '../ganeti/json.ts';
import { backUpIfRewriteWouldLoseData, type PersistentFile, readPersistentFile } from './state-file.ts';

/**
 * Matches the paths of the files that setup copies to all nodes. The pattern is strict, because these paths
 * become part of command lines.
 */
export const DISTRIBUTED_FILE_PATH_PATTERN =
  /^\/etc\/ganeti-ha\/(?:setup\.yaml|(?:bmc|second)-password|bmc-password\.[\w.:%[\]-]+|(?:fence|second)-options|webhook-[\w.-]*[0-9a-f]{8})$/;

/** The schema of the file in which each node stores what `gnt-ha setup` last applied to it. */
export const SETUP_RECORD_SCHEMA = v.object({
  /**
   * The cluster's name at its first setup. A different name shows that a node has brought its setup record
   * from another cluster.
   */
  cluster: v.string(),
  /**
   * When setup last changed the configuration. The value always increases, so a node with a lower value than
   * the others has missed a change.
   */
  timeMs: v.number(),
  /** The source file and the hash of each copied file, by its destination path. */
  copies: v.record(
    v.pipe(v.string(), v.regex(DISTRIBUTED_FILE_PATH_PATTERN)),
    v.object({ source: v.string(), hash: v.string() }),
  ),
  /**
   * The names of all fence device options that the configuration file has ever set. Setup leaves any other
   * option alone, because an administrator has set it by hand.
   */
  optionNames: v.pipe(v.array(v.string()), v.readonly()),
  /** The cluster tags that setup has written. They are kept to detect settings changed outside setup. */
  tags: v.pipe(v.array(v.string()), v.readonly()),
  /** Whether the cluster has ever been armed. */
  wasArmed: v.optional(v.boolean()),
  /** Whether the repair policy is the one that the first arming has written. */
  hasDefaultPolicy: v.optional(v.boolean()),
});

/** What `gnt-ha setup` last applied on a node. */
export type SetupRecord = v.InferOutput<typeof SETUP_RECORD_SCHEMA>;

const FILE: PersistentFile = {
  path: LAST_APPLIED_SETUP_FILE,
  kind: 'setup',
  rewrite: (content) => parseAs(SETUP_RECORD_SCHEMA, content),
};

/** Reads this node's setup record, or returns undefined if it is missing or cannot be parsed. */
export function readSetupRecord({ files }: Pick<Env, 'files'>): SetupRecord | undefined {
  return parseAs(SETUP_RECORD_SCHEMA, readPersistentFile({ files }, FILE));
}

/**
 * Reads the setup record before a run of setup replaces it. If the file has fields from a newer version of
 * ganeti-ha, it is backed up first.
 */
export function backUpAndReadSetupRecord({ files }: Pick<Env, 'files'>): SetupRecord | undefined {
  backUpIfRewriteWouldLoseData({ files }, FILE);
  return readSetupRecord({ files });
}

/** Whether the configuration file, given by its hash, exists and differs from the one that setup applied. */
export function isSetupFileEdited(hash: string | undefined, record: SetupRecord | undefined): boolean {
  return hash !== undefined && hash !== record?.copies[SETUP_YAML_FILE]?.hash;
}
