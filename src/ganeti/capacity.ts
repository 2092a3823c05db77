// Queries what nodes can hold, what the node groups allow, and how large instances are.

import * as v from 'valibot';
import { parseAs } from './json.ts';
import type { LuxiCall } from './luxi.ts';
import { queryTable } from './luxi-table.ts';

/** What a node reports about itself. Sizes are in MiB. */
export interface NodeResources {
  /** Free now. */
  readonly memory: number;
  /**
   * Free space in the volume group. Infinite if the node has no volume group, because an instance that needs none
   * must not wait for space.
   */
  readonly disk: number;
  /** Undefined if the hypervisor does not report all of it. No failover waits for such a detail. */
  readonly size?: v.InferOutput<typeof NODE_SIZE> | undefined;
}

const POSITIVE = v.pipe(v.number(), v.minValue(1));

/** Memory and processors: all that the node has, and what it uses itself. */
const NODE_SIZE = v.object({ mtotal: POSITIVE, mnode: v.number(), ctotal: POSITIVE, cnos: v.number() });

/**
 * Returns the reports of these nodes. Nodes that do not answer are left out. Pass only nodes that are online, because
 * luxid asks each of them and waits for a node that is down. Throws LuxiError.
 */
export async function queryNodeReports(
  call: LuxiCall,
  nodes: readonly string[],
): Promise<ReadonlyMap<string, NodeResources>> {
  // Without a filter luxid would ask every node.
  if (nodes.length === 0) return new Map();
  const fields = ['name', 'mfree', 'dfree', ...Object.keys(NODE_SIZE.entries)];
  const reports = new Map<string, NodeResources>();
  for (const row of await queryTable(call, 'node', fields, ['|', ...nodes.map(isNamed)])) {
    if (typeof row.mfree !== 'number') continue;
    const disk = typeof row.dfree === 'number' ? row.dfree : Number.POSITIVE_INFINITY;
    reports.set(String(row.name), { memory: row.mfree, disk, size: parseAs(NODE_SIZE, row) });
  }
  return reports;
}

function isNamed(name: string): readonly string[] {
  return ['==', 'name', name];
}

const LIMITS = v.record(v.string(), v.number());

const INSTANCE_POLICY = v.object({
  'vcpu-ratio': v.number(),
  'disk-templates': v.array(v.string()),
  /** An instance must fit one of these ranges. The keys are such as `memory-size`. */
  minmax: v.array(v.object({ min: LIMITS, max: LIMITS })),
});

export type InstancePolicy = v.InferOutput<typeof INSTANCE_POLICY>;

/** Returns the instance policy of each node group, with the cluster's defaults. Key: UUID. Throws LuxiError. */
export async function queryInstancePolicies(call: LuxiCall): Promise<ReadonlyMap<string, InstancePolicy>> {
  const policies = new Map<string, InstancePolicy>();
  for (const { uuid, ipolicy } of await queryTable(call, 'group', ['uuid', 'ipolicy'])) {
    if (v.is(INSTANCE_POLICY, ipolicy)) policies.set(String(uuid), ipolicy);
  }
  return policies;
}

const INSTANCE_SPEC = v.object({
  name: v.string(),
  forthcoming: v.boolean(),
  pnode: v.string(),
  tags: v.array(v.string()),
  disk_template: v.string(),
  'be/maxmem': v.number(),
  'be/vcpus': v.number(),
  'be/spindle_use': v.number(),
  'disk.sizes': v.array(v.number()),
  'nic.count': v.number(),
});

export type InstanceSpec = v.InferOutput<typeof INSTANCE_SPEC>;

/**
 * Returns what an instance policy limits, for these instances and for all forthcoming ones. Ganeti only reserves
 * resources for those. Throws LuxiError.
 */
export async function queryInstanceSpecs(
  call: LuxiCall,
  names: readonly string[],
): Promise<readonly InstanceSpec[]> {
  const filter = ['|', ['?', 'forthcoming'], ...names.map(isNamed)];
  const rows = await queryTable(call, 'instance', Object.keys(INSTANCE_SPEC.entries), filter);
  return rows.flatMap((row) => parseAs(INSTANCE_SPEC, row) ?? []);
}
