// What the nodes of the cluster behind this luxid answer about their guests and mirrors.

import * as v from 'valibot';
import { getCurrentFormat } from '../../src/env/formats.ts';
import type { GuestsHookRequest, ShellAnsweredHookRequest } from '../../src/ganeti/guests-hook.ts';
import type { NodedAnswer } from '../programs/noded-server.ts';
import {
  type Cluster,
  type ClusterInstance,
  type ClusterNode,
  diskInUse,
  isAnswering,
  type Qemu,
} from './cluster.ts';

const RUNNING: Qemu = { status: 'running', hasRuntime: true };

function findProcess({ pnode, running, processes }: ClusterInstance, node: ClusterNode): Qemu | undefined {
  return processes.get(node.name) ?? (running && pnode === node.name ? RUNNING : undefined);
}

const INSTANCE_FIRST = v.looseTuple([v.object({ name: v.string() })]);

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
    case 'hooks_runner':
      return [true, Array.isArray(args) ? runHooks(cluster, node, args) : []];
    case 'node_info':
      return [true, ['boot', [{ name: 'xenvg', storage_free: measureFreeSpace(cluster, node) }]]];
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

/** JSON has no Infinity, and `null` would mean that the volume group is missing. */
function measureFreeSpace(cluster: Cluster, node: ClusterNode): number {
  return Math.min(node.disk - diskInUse(cluster, node), Number.MAX_SAFE_INTEGER);
}

function listGuests({ instances }: Cluster, node: ClusterNode) {
  return instances.flatMap((instance) => {
    const qemu = findProcess(instance, node);
    return qemu === undefined ? [] : [{ name: instance.name, ...qemu }];
  });
}

const HOOK_SUCCEEDED = 2;

function runHooks(cluster: Cluster, node: ClusterNode, [name, , vars]: unknown[]): readonly unknown[] {
  if (name === 'maintd-check') return [['maintd-check-post.d/ganeti-ha', HOOK_SUCCEEDED, '{"missing":[]}']];
  return name === 'maintd-guests' ? [runGuestsHook(cluster, node, vars)] : [];
}

function runGuestsHook(cluster: Cluster, node: ClusterNode, vars: unknown): readonly unknown[] {
  return [
    'maintd-guests-post.d/ganeti-ha',
    HOOK_SUCCEEDED,
    formatHookOutput(cluster, node, JSON.parse(Object(vars).GANETI_MAINTD_REQUEST)),
  ];
}

function formatHookOutput(
  cluster: Cluster,
  node: ClusterNode,
  { kind }: GuestsHookRequest | ShellAnsweredHookRequest,
): string {
  const guests = listGuests(cluster, node);
  const ends = listEnds(cluster, node);
  const devices = ends.flatMap(({ minor, state }) =>
    state
      ? ` ${minor}: ${state} ds:UpToDate/${state.includes('Unknown') ? 'DUnknown' : 'UpToDate'} C r-----`
      : [],
  );
  // noded escapes the end of each line.
  const complete = (...lines: readonly string[]): string => [...lines, 'complete'].join('\\n');
  if (kind === 'take-fingerprint') return complete(...guests.map(({ name }) => name), ...devices);
  if (kind === 'report-guests') return JSON.stringify({ guests, userDown: [], poweredOff: [] });
  if (kind === 'report-format') return JSON.stringify({ format: getCurrentFormat('properties') });
  if (kind !== 'report-mirrors') {
    return JSON.stringify({ incomplete: [], outdated: [], kind: 'ended', count: 0 });
  }
  return complete(...devices);
}

function killProcess(instance: ClusterInstance, node: ClusterNode): void {
  instance.processes.delete(node.name);
  if (instance.pnode === node.name) instance.running = false;
}

function writeRuntime({ processes }: ClusterInstance, node: ClusterNode): void {
  const qemu = processes.get(node.name);
  if (qemu !== undefined) processes.set(node.name, { ...qemu, hasRuntime: true });
}

interface End {
  readonly minor: number;
  /** The connection and the roles, as in /proc/drbd. A stopped instance has no device. */
  readonly state?: string;
}

/** The disks of an instance are active while it runs. */
function listEnds(cluster: Cluster, node: ClusterNode): readonly End[] {
  return cluster.instances.flatMap(({ pnode, snode, running, processes, isMirrorCut }, minor): End[] => {
    if (snode === undefined || ![pnode, snode].includes(node.name)) return [];
    if (!running && processes.size === 0) return [{ minor }];
    const [role, peerRole, peer] =
      pnode === node.name ? ['Primary', 'Secondary', snode] : ['Secondary', 'Primary', pnode];
    if (!isMirrorCut && isAnswering(cluster.node(peer))) {
      return [{ minor, state: `cs:Connected ro:${role}/${peerRole}` }];
    }
    return [{ minor, state: `cs:StandAlone ro:${role}/Unknown` }];
  });
}
