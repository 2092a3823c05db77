// The part of the check hook that reports a node's addresses, and keeps the list of Ceph's OSDs and clients.

import * as v from 'valibot';
import type { Env } from '../env/env.ts';
import { readFileOrEmpty } from '../env/process.ts';
import { findIpOfCephAddress } from '../ganeti/ceph.ts';
import { CEPH_OWNERS_SCHEMA, writeCephOwners } from './store.ts';

/** The schema of the request that `listOwnAddresses` answers. */
export const ADDRESSES_REQUEST_SCHEMA = v.object({ kind: v.literal('report-addresses') });

/** The schema of the request that `storeCephOwners` answers. */
export const STORE_OWNERS_REQUEST_SCHEMA = v.object({
  kind: v.literal('store-ceph-owners'),
  owners: CEPH_OWNERS_SCHEMA,
});

const RBD_DEVICES_DIR = '/sys/bus/rbd/devices';

/**
 * Returns the IP addresses of this node's interfaces, and those under which Ceph knows its kernel. The latter
 * differ behind a NAT, and then reveal that two nodes share an address. Ganeti maps each image in the kernel,
 * even if QEMU opens it itself (lib/storage/bdev.py).
 */
export function listOwnAddresses(env: Env): readonly string[] {
  const ofKernel = env.files
    .list(RBD_DEVICES_DIR)
    .map((device) => readFileOrEmpty(env, `${RBD_DEVICES_DIR}/${device}/client_addr`).trim())
    .flatMap((address) => findIpOfCephAddress(address) ?? []);
  return [...new Set([...env.host.addresses(), ...ofKernel])];
}

/** Keeps the master's list, in case this node becomes the next master. */
export function storeCephOwners(
  env: Env,
  { owners }: v.InferOutput<typeof STORE_OWNERS_REQUEST_SCHEMA>,
): { readonly isStored: boolean } {
  return { isStored: writeCephOwners(env, owners).kind === 'done' };
}
