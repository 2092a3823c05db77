// The client of agents/ceph-shortcut, which talks to Ceph with the key that Ganeti uses on this node.

import * as v from 'valibot';
import { failure, type Result } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { NODED_PID_FILE, SCRIPTS_DIR } from '../env/paths.ts';
import { parseAs, parseJson, toAsciiJson } from './json.ts';
import type { RbdDisk } from './shared-disks.ts';
import { describeCrash } from './storage-probe.ts';

/**
 * The address of one process or kernel in Ceph: its IP address, a port, and a nonce that is new at each start.
 * The nonce 0 is refused, because on the blocklist it stands for the whole host (OSDMap::is_blocklisted).
 */
const CEPH_ADDRESS = /^(?:([\d.]+)|\[([\da-f:]+)\]):\d+\/[1-9]\d*$/;

export const CEPH_ADDRESS_SCHEMA = v.pipe(v.string(), v.regex(CEPH_ADDRESS));

/** Returns the IP address in a Ceph address, or undefined if the text does not name one process or kernel. */
export function findIpOfCephAddress(address: string): string | undefined {
  const [, ipv4, ipv6] = CEPH_ADDRESS.exec(address) ?? [];
  return ipv4 ?? ipv6;
}

/** The schema of one run of an OSD. `upFrom` is the version of the OSD map in which it has joined. */
export const OSD_SCHEMA = v.object({ id: v.number(), address: v.string(), upFrom: v.number() });

export type Osd = v.InferOutput<typeof OSD_SCHEMA>;

const LISTING = v.object({
  /** The OSDs that are up, each with the host name that it has reported. */
  osds: v.array(v.object({ ...OSD_SCHEMA.entries, host: v.string() })),
  /** The addresses of the clients that have each disk open, in the order of the request. */
  watchers: v.array(v.array(v.string())),
});

/** Ceph's answer to `listOsdsAndWatchers`. */
export type CephListing = v.InferOutput<typeof LISTING>;

/** Asks Ceph for its OSDs, and for the clients of these disks. */
export function listOsdsAndWatchers(env: Env, disks: readonly RbdDisk[]): Promise<Result<CephListing>> {
  return runCephShortcut(env, 'survey', { disks }, LISTING);
}

/** After this time, Ceph has noticed a dead node by itself. */
const TIMEOUT_MS = 45_000;

/** Runs one action of agents/ceph-shortcut. Only src/permissions/ceph.ts may choose one that changes Ceph. */
export async function runCephShortcut<Answer>(
  env: Env,
  action: 'survey' | 'mark-down' | 'blocklist',
  request: object,
  schema: v.GenericSchema<unknown, Answer>,
): Promise<Result<Answer>> {
  const outcome = await env.run({
    program: 'ceph-shortcut',
    directory: SCRIPTS_DIR,
    args: [action],
    input: toAsciiJson({ ...request, nodedPidFile: NODED_PID_FILE }),
    timeoutMs: TIMEOUT_MS,
  });

  const hasSucceeded = outcome.kind === 'exited' && outcome.code === 0;
  const value = hasSucceeded ? parseAs(schema, parseJson(outcome.stdout)) : undefined;
  return value === undefined ? failure(describeCrash(outcome)) : { kind: 'ok', value };
}
