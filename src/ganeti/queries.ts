// Queries to luxid about the cluster: nodes, settings, locks and job filters. Also drains the job queue.

import * as v from 'valibot';
import { asList } from './json.ts';
import { type LuxiCall, parseAnswer } from './luxi.ts';
import { NAME, queryRows, TEXTS } from './luxi-table.ts';
import { readOwnershipTags } from './node-roles.ts';

const CLUSTER_INFO = v.object({
  tags: TEXTS,
  default_iallocator: v.string(),
  enabled_hypervisors: v.array(v.string()),
  hvparams: v.record(v.string(), v.record(v.string(), v.unknown())),
  max_running_jobs: v.number(),
  candidate_pool_size: v.pipe(v.number(), v.integer()),
  master_netdev: v.string(),
  master_netmask: v.number(),
  primary_ip_version: v.picklist([4, 6]),
  use_external_mip_script: v.boolean(),
});

const FAMILIES = { 4: 2, 6: 10 } as const;

/** Returns what `gnt-cluster info` shows. luxid asks no node for it. Throws LuxiError. */
export async function queryClusterInfo(call: LuxiCall) {
  const info = parseAnswer('QueryClusterInfo', CLUSTER_INFO, await call('QueryClusterInfo', []));
  return {
    tags: info.tags,
    /** The default allocator. Undefined if the cluster has none. */
    iallocator: info.default_iallocator || undefined,
    /** The first enabled one is the default. */
    hypervisors: { enabled: info.enabled_hypervisors, parameters: info.hvparams },
    /** How many jobs run at once. Jobs that wait for a lock also use a slot, and a high priority does not help. */
    maxRunningJobs: info.max_running_jobs,
    /** How many master candidates Ganeti wants to have. */
    poolSize: info.candidate_pool_size,
    masterNetwork: {
      netdev: info.master_netdev,
      netmask: info.master_netmask,
      ip_family: FAMILIES[info.primary_ip_version],
      externalScript: info.use_external_mip_script,
    },
  };
}

export type ClusterInfo = Readonly<Awaited<ReturnType<typeof queryClusterInfo>>>;

/** A job filter that an administrator created with `gnt-filter`. */
export interface JobFilter {
  readonly uuid: string;
  readonly action: string;
  /** The reason that the administrator gave. Empty if there is none. */
  readonly why: string;
}

/** The properties of a job that a filter can check. */
interface FilteredJob {
  readonly id: number;
  readonly opcode: string;
  /** The source of the job's first reason. */
  readonly source: string | undefined;
}

const FILTER = v.object({
  uuid: v.string(),
  priority: v.number(),
  watermark: v.number(),
  action: v.unknown(),
  predicates: v.array(v.unknown()),
  reason_trail: v.array(v.unknown()),
});

/**
 * Returns the filter that prevents a job from running. Neither the job nor `gnt-job info` shows this filter. A filter
 * with an unknown condition is ignored, so that no administrator deletes the wrong filter. With `inDoubt: 'blocks'` it
 * counts. Throws LuxiError.
 */
export async function findBlockingFilter(
  call: LuxiCall,
  job: FilteredJob,
  inDoubt: 'blocks' | 'ignored' = 'ignored',
): Promise<JobFilter | undefined> {
  const sortedFilters = (await queryRows(call, 'filter', FILTER)).sort(
    (first, second) => first.priority - second.priority || first.watermark - second.watermark,
  );
  // A predicate is, for example, `["opcode", ["==", "OP_ID", "OP_NODE_SET_PARAMS"]]`.
  const subjects = new Map(
    Object.entries({ jobid: { id: job.id }, opcode: { OP_ID: job.opcode }, reason: { source: job.source } }),
  );
  for (const { uuid, action, predicates, watermark, reason_trail: trail } of sortedFilters) {
    const isTrueInDoubt = inDoubt === 'blocks' && action !== 'ACCEPT';
    const isMatch = predicates.map(asList).every(([subject, condition]) => {
      const fields = subjects.get(String(subject));
      return (fields && isConditionTrue(condition, fields, watermark)) ?? isTrueInDoubt;
    });
    // The first filter that matches decides. Only CONTINUE passes the job to the next filter.
    if (!isMatch || action === 'CONTINUE') continue;
    if (action === 'ACCEPT') return undefined;
    return { uuid, action: String(asList(action)[0] ?? action), why: String(asList(trail[0])[1] ?? '') };
  }
  return undefined;
}

/** Undefined for an unknown condition. */
function isConditionTrue(
  condition: unknown,
  fields: Readonly<Record<string, string | number | undefined>>,
  watermark: number,
): boolean | undefined {
  const [operator, ...operands] = asList(condition);
  if (operator === '|' || operator === '&' || operator === '!') {
    const results = operands.map((operand) => isConditionTrue(operand, fields, watermark));
    const deciding = operator !== '&';
    if (results.includes(deciding)) return operator === '|';
    return results.includes(undefined) ? undefined : operator !== '|';
  }
  const [field, given] = operands;
  const value = typeof field === 'string' ? fields[field] : undefined;
  const wanted = given === 'watermark' ? watermark : given;
  if (value === undefined) return undefined;
  if (operator === '=' || operator === '==') return value === wanted;
  if (operator === '!=') return value !== wanted;
  if (operator === '>') return Number(value) > Number(wanted);
  return operator === '<' ? Number(value) < Number(wanted) : undefined;
}

export interface ConfigValues {
  readonly masterNode: string;
  /** If true, Ganeti refuses new jobs with GenericError "Queue drained". */
  readonly queueDrained: boolean;
}

const ROLES = { M: 'master', C: 'candidate', R: 'regular', D: 'drained', O: 'offline' } as const;

/** All these fields are in the configuration (Query/Node.hs:186), so luxid does not wait for nodes that are down. */
const NODE_ROW = v.object({
  name: NAME,
  uuid: NAME,
  role: v.picklist(['M', 'C', 'R', 'D', 'O']),
  offline: v.boolean(),
  drained: v.boolean(),
  master_candidate: v.boolean(),
  master_capable: v.boolean(),
  powered: v.optional(v.boolean()),
  serial_no: v.pipe(v.number(), v.integer()),
  mtime: v.optional(v.nullable(v.number())),
  tags: TEXTS,
});

/** A node in the configuration of the master. The node itself was not asked. */
export type GanetiNode = Readonly<Awaited<ReturnType<typeof queryNodes>>[number]>;

/** Returns every node of the cluster. A new master has the same answer. Throws LuxiError. */
export async function queryNodes(call: LuxiCall) {
  return (await queryRows(call, 'node', NODE_ROW)).map(({ mtime, ...node }) => ({
    name: node.name,
    /** Part of the names of the node's locks. */
    uuid: node.uuid,
    role: ROLES[node.role],
    offline: node.offline,
    drained: node.drained,
    masterCandidate: node.master_candidate,
    masterCapable: node.master_capable,
    /**
     * The power state that Ganeti remembers from the last out-of-band command. Undefined if the node has no out-of-band
     * program.
     */
    powered: node.powered,
    /** Rises with every change of the node's entry. */
    serial: node.serial_no,
    /**
     * The last change of the node's entry, in milliseconds since the epoch. It uses the clock of the node that was
     * master then. Undefined if Ganeti has no time.
     */
    changedMs: typeof mtime === 'number' ? Math.round(mtime * 1000) : undefined,
    ownershipTags: readOwnershipTags(node.tags),
    tags: node.tags,
  }));
}

const CONFIG_VALUES = v.tuple([NAME, v.boolean()]);

/** The cheapest query that proves that luxid works. Throws LuxiError. */
export async function queryConfigValues(call: LuxiCall): Promise<ConfigValues> {
  const answer = await call('QueryConfigValues', [['master_node', 'drain_flag']]);
  const [masterNode, queueDrained] = parseAnswer('QueryConfigValues', CONFIG_VALUES, answer);
  return { masterNode, queueDrained };
}

/** A lock of wconfd. The lock of a node has the node's UUID in its name: `node/4837a0b6-…`. */
export interface GanetiLock {
  readonly name: string;
  /** The jobs that hold the lock. Other owners are left out. */
  readonly owners: readonly number[];
  /** The jobs that wait for the lock. */
  readonly waiting: readonly number[];
}

const CLIENTS = v.nullable(v.array(v.union([v.string(), v.number()])));

const LOCK_ROW = v.object({
  name: v.string(),
  owner: CLIENTS,
  pending: v.nullable(v.array(v.tuple([v.string(), CLIENTS]))),
});

/** Returns the locks that are held or requested. luxid returns the job ids as text (run, 3.0.2). Throws LuxiError. */
export async function queryLocks(call: LuxiCall): Promise<readonly GanetiLock[]> {
  return (await queryRows(call, 'lock', LOCK_ROW)).map(({ name, owner, pending }) => {
    const waiting = (pending ?? []).flatMap(([, clients]) => jobsOf(clients));
    return { name, owners: jobsOf(owner), waiting };
  });
}

function jobsOf(clients: v.InferOutput<typeof CLIENTS>): readonly number[] {
  return (clients ?? []).map(Number).filter((id) => Number.isInteger(id) && id > 0);
}

const INSTANCE_ROW = v.object({ name: NAME, pnode: NAME });

/** Returns the primary node of each instance, by the instance's name. Throws LuxiError. */
export async function queryPrimaries(call: LuxiCall): Promise<ReadonlyMap<string, string>> {
  return new Map((await queryRows(call, 'instance', INSTANCE_ROW)).map(({ name, pnode }) => [name, pnode]));
}
