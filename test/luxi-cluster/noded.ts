// What the nodes of the cluster behind this luxid answer about their guests and mirrors.

import * as v from 'valibot';
import type { NodedAnswer } from '../programs/noded-server.ts';
import { type Cluster, type ClusterInstance, type ClusterNode, isAnswering, type Qemu } from './cluster.ts';
import { formatDiskUuid } from './config-data.ts';

const RUNNING: Qemu = { status: 'running', hasRuntime: true };

function findProcess({ pnode, running, processes }: ClusterInstance, node: ClusterNode): Qemu | undefined {
  return processes.get(node.name) ?? (running && pnode === node.name ? RUNNING : undefined);
}

const INSTANCE_FIRST = v.looseTuple([v.object({ name: v.string() })]);

const DISKS = v.tuple([v.array(v.object({ uuid: v.string() }))]);

/** Answers one call of noded. Undefined for a function that has nothing to do with guests. */
export function answerOnNode(
  cluster: Cluster,
  node: ClusterNode,
  name: string,
  args: unknown,
): NodedAnswer | undefined {
  const named = (): ClusterInstance => cluster.instance(v.parse(INSTANCE_FIRST, args)[0].name);
  switch (name) {
    case 'instance_list':
      return [true, listGuests(cluster, node).map((guest) => guest.name)];
    case 'blockdev_getmirrorstatus_multi':
      return [true, describeMirrors(cluster, node, v.parse(DISKS, args)[0])];
    case 'hooks_runner':
      return [
        true,
        Array.isArray(args) && args[0] === 'maintd-guests' ? [runGuestsHook(cluster, node, args[2])] : [],
      ];
    case 'instance_shutdown':
      killProcess(named(), node);
      return [true, null];
    case 'migration_info':
      return findProcess(named(), node)?.hasRuntime === true ? [true, '[]'] : [false, 'no runtime file'];
    case 'instance_finalize_migration_dst':
      writeRuntime(named(), node);
      return [true, null];
    default:
      return undefined;
  }
}

function listGuests({ instances }: Cluster, node: ClusterNode) {
  return instances.flatMap((instance) => {
    const qemu = findProcess(instance, node);
    return qemu === undefined ? [] : [{ name: instance.name, ...qemu }];
  });
}

const HOOK_SUCCEEDED = 2;

function runGuestsHook(cluster: Cluster, node: ClusterNode, vars: unknown): readonly unknown[] {
  const output =
    'GANETI_MAINTD_FINGERPRINT' in Object(vars)
      ? takeFingerprint(cluster, node)
      : JSON.stringify({ guests: listGuests(cluster, node), userDown: [] });
  return ['maintd-guests-post.d/ganeti-ha', HOOK_SUCCEEDED, output];
}

function takeFingerprint(cluster: Cluster, node: ClusterNode): string {
  const mirrored = cluster.instances.filter(
    ({ pnode, snode }) => snode !== undefined && [pnode, snode].includes(node.name),
  );
  const disks = mirrored.map((instance) => ({ uuid: formatDiskUuid(instance) }));
  const devices = describeMirrors(cluster, node, disks).map((device) => JSON.stringify(device));
  // noded escapes the end of each line.
  return [...listGuests(cluster, node).map(({ name }) => name), ...devices, 'complete'].join('\\n');
}

function killProcess(instance: ClusterInstance, node: ClusterNode): void {
  instance.processes.delete(node.name);
  if (instance.pnode === node.name) instance.running = false;
}

function writeRuntime({ processes }: ClusterInstance, node: ClusterNode): void {
  const qemu = processes.get(node.name);
  if (qemu !== undefined) processes.set(node.name, { ...qemu, hasRuntime: true });
}

/** The disks of an instance are active while it runs. A disk without its peer is degraded, but up to date. */
function describeMirrors(
  cluster: Cluster,
  node: ClusterNode,
  disks: readonly { readonly uuid: string }[],
): readonly unknown[] {
  const here = cluster.instances.filter(({ pnode, snode }) => pnode === node.name || snode === node.name);
  const byDisk = new Map(here.map((instance) => [formatDiskUuid(instance), instance]));
  return disks.map(({ uuid }) => {
    const instance = byDisk.get(uuid);
    if (instance?.snode === undefined || !(instance.running || instance.processes.size > 0))
      return [false, `Can't find device ${uuid}`];
    const peer = cluster.node(instance.pnode === node.name ? instance.snode : instance.pnode);
    const isDegraded = instance.isMirrorCut || !isAnswering(peer);
    const device = { dev_path: '/dev/drbd0', major: 147, minor: 0 };
    return [true, { ...device, is_degraded: isDegraded, ldisk_status: 1 }];
  });
}
