// Stores which OSDs and Ceph clients belong to which node.

import * as v from 'valibot';
import type { Attempt } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { CEPH_OWNERS_FILE } from '../env/paths.ts';
import { readFileOrEmpty } from '../env/process.ts';
import { CEPH_ADDRESS_SCHEMA, OSD_SCHEMA } from '../ganeti/ceph.ts';
import { parseAs, parseJson } from '../ganeti/json.ts';
import type { CephOwner } from './rules/owners.ts';

export const CEPH_OWNERS_SCHEMA = v.array(
  v.object({ node: v.string(), osds: v.array(OSD_SCHEMA), clients: v.array(CEPH_ADDRESS_SCHEMA) }),
);

/** Returns this host's copy of the list. It is empty if the file is missing or damaged. */
export function readCephOwners(env: Env): readonly CephOwner[] {
  return parseAs(CEPH_OWNERS_SCHEMA, parseJson(readFileOrEmpty(env, CEPH_OWNERS_FILE))) ?? [];
}

export function writeCephOwners({ files }: Env, owners: readonly CephOwner[]): Attempt {
  return files.write(CEPH_OWNERS_FILE, JSON.stringify(owners));
}
