// Queries to luxid about the cluster: nodes, settings, locks and job filters.

import * as v from 'valibot';
import type { HypervisorSettings } from './guest-config.ts';
import { asList } from './json.ts';
import { type LuxiCall, parseAnswer } from './luxi.ts';
import { NAME_SCHEMA, queryRows, STRING_LIST_SCHEMA } from './luxi-table.ts';
import type { CandidatePoolNode } from './node-roles.ts';
import type { MasterNetwork } from './noded.ts';

const CLUSTER_INFO = v.object({
  tags: STRING_LIST_SCHEMA,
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

/** Linux's numbers for AF_INET and AF_INET6, by IP version. */
const FAMILIES = { 4: 2, 6: 10 } as const;

/** The cluster-wide settings that ganeti-ha uses. */
export interface ClusterInfo {
  readonly tags: readonly string[];
  /** The default allocator, if the cluster has one. */
  readonly iallocator: string | undefined;
  /** The enabled hypervisors, of which the first is the default, and their parameters. */
  readonly hypervisors: HypervisorSettings;
  /**
   * The maximum number of jobs that Ganeti runs at once. Jobs that wait for a lock also use a slot, and even
   * a high-priority job must wait for a free one.
   */
  readonly maxRunningJobs: number;
  /** How many master candidates Ganeti wants to have. */
  readonly poolSize: number;
  readonly masterNetwork: MasterNetwork;
}

/**
 * Returns what `gnt-cluster info` shows. luxid answers from the configuration, without contacting any node.
 * Throws LuxiError.
 */
export async function queryClusterInfo(call: LuxiCall): Promise<ClusterInfo> {
  const info = parseAnswer('QueryClusterInfo', CLUSTER_INFO, await call('QueryClusterInfo', []));

  return {
    tags: info.tags,
    iallocator: info.default_iallocator || undefined,
    hypervisors: { enabled: info.enabled_hypervisors, parameters: info.hvparams },
    maxRunningJobs: info.max_running_jobs,
    poolSize: info.candidate_pool_size,
    masterNetwork: {
      netdev: info.master_netdev,
      netmask: info.master_netmask,
      ip_family: FAMILIES[info.primary_ip_version],
      externalScript: info.use_external_mip_script,
    },
  };
}

/** A job filter that an administrator created with `gnt-filter`. */
export interface JobFilter {
  readonly uuid: string;
  readonly action: string;
  /** The reason that the administrator gave, or an empty string. */
  readonly why: string;
}

/** The properties of a job that a filter can check. */
interface FilteredJob {
  readonly id: number;
  readonly opcode: string;
  /** The program that submitted the job, from the first entry of its reason trail. */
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
 * Returns the filter that keeps a job from running. The filter rules are evaluated here, because neither the
 * job nor `gnt-job info` names the responsible filter. Throws LuxiError.
 *
 * @param inDoubt How to treat a filter whose condition we cannot evaluate. By default it is ignored, so that
 *   an administrator is never advised to delete a filter that may be unrelated.
 */
export async function findBlockingFilter(
  call: LuxiCall,
  job: FilteredJob,
  inDoubt: 'blocks' | 'ignored' = 'ignored',
): Promise<JobFilter | undefined> {
  return matchJobFilters(await queryJobFilters(call), job, inDoubt);
}

type StoredJobFilters = readonly v.InferOutput<typeof FILTER>[];

/** Returns the filters of the job queue. Throws LuxiError. */
export function queryJobFilters(call: LuxiCall): Promise<StoredJobFilters> {
  return queryRows(call, 'filter', FILTER);
}

/** Like `findBlockingFilter`, for filters that were already fetched. */
export function matchJobFilters(
  filters: StoredJobFilters,
  job: FilteredJob,
  inDoubt: 'blocks' | 'ignored',
): JobFilter | undefined {
  const sortedFilters = filters.toSorted(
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

    // As in Ganeti, the action of the first matching filter applies, unless that action is CONTINUE.
    if (!isMatch || action === 'CONTINUE') continue;
    if (action === 'ACCEPT') return undefined;
    return { uuid, action: String(asList(action)[0] ?? action), why: String(asList(trail[0])[1] ?? '') };
  }

  return undefined;
}

/**
 * Evaluates a condition of a job filter. Returns undefined if the result depends on an unknown field or
 * operator.
 */
function isConditionTrue(
  condition: unknown,
  fields: Readonly<Record<string, string | number | undefined>>,
  watermark: number,
): boolean | undefined {
  const [operator, ...operands] = asList(condition);
  if (operator === '|' || operator === '&' || operator === '!') {
    const results = operands.map((operand) => isConditionTrue(operand, fields, watermark));
    return combineOperands(operator, results);
  }

  const [field, given] = operands;
  const value = typeof field === 'string' ? fields[field] : undefined;
  if (value === undefined) return undefined;

  const wanted = given === 'watermark' ? watermark : given;
  switch (operator) {
    case '=':
    case '==':
      return value === wanted;
    case '!=':
      return value !== wanted;
    case '>':
      return Number(value) > Number(wanted);
    case '<':
      return Number(value) < Number(wanted);
    default:
      return undefined;
  }
}

/** Applies a logical operator in three-valued logic, where undefined means "unknown". */
function combineOperands(
  operator: '|' | '&' | '!',
  operands: readonly (boolean | undefined)[],
): boolean | undefined {
  const unlessUnknown = (result: boolean): boolean | undefined =>
    operands.includes(undefined) ? undefined : result;

  switch (operator) {
    case '|':
      return operands.includes(true) ? true : unlessUnknown(false);
    case '&':
      return operands.includes(false) ? false : unlessUnknown(true);
    case '!':
      return operands.includes(true) ? false : unlessUnknown(true);
  }
}

/** luxid's answer to `QueryConfigValues`. */
export interface MasterNameAndDrainFlag {
  readonly masterNode: string;
  /** Whether the job queue is drained. Ganeti then refuses new jobs with GenericError "Queue drained". */
  readonly queueDrained: boolean;
}

const ROLES = { M: 'master', C: 'candidate', R: 'regular', D: 'drained', O: 'offline' } as const;

/**
 * The node fields that we query. All come from the configuration (Query/Node.hs:186), so luxid does not wait
 * for nodes that are down.
 */
const NODE_ROW = v.object({
  name: NAME_SCHEMA,
  uuid: NAME_SCHEMA,
  role: v.picklist(['M', 'C', 'R', 'D', 'O']),
  offline: v.boolean(),
  drained: v.boolean(),
  master_candidate: v.boolean(),
  master_capable: v.boolean(),
  powered: v.optional(v.boolean()),
  serial_no: v.pipe(v.number(), v.integer()),
  mtime: v.optional(v.nullable(v.number())),
  tags: STRING_LIST_SCHEMA,
});

/** A node as the master's configuration describes it, without live data. */
export interface GanetiNode extends CandidatePoolNode {
  /** The node's UUID, which also appears in the names of its locks. */
  readonly uuid: string;
  readonly role: (typeof ROLES)[keyof typeof ROLES];
  /** Ganeti's recorded power state of the node. Undefined if the node has no out-of-band program. */
  readonly powered: boolean | undefined;
  /** The serial number of the node's entry, which rises with every change. */
  readonly serial: number;
  /**
   * When the node's entry last changed, if Ganeti knows: milliseconds since the epoch, by the clock of the
   * master at that time.
   */
  readonly changedMs: number | undefined;
  readonly tags: readonly string[];
}

/** Returns every node in the cluster's configuration, without contacting the nodes. Throws LuxiError. */
export async function queryNodes(call: LuxiCall): Promise<GanetiNode[]> {
  const rows = await queryRows(call, 'node', NODE_ROW);

  return rows.map(({ mtime, ...node }) => ({
    name: node.name,
    uuid: node.uuid,
    role: ROLES[node.role],
    offline: node.offline,
    drained: node.drained,
    masterCandidate: node.master_candidate,
    masterCapable: node.master_capable,
    powered: node.powered,
    serial: node.serial_no,
    changedMs: typeof mtime === 'number' ? Math.round(mtime * 1000) : undefined,
    tags: node.tags,
  }));
}

const CONFIG_VALUES = v.tuple([NAME_SCHEMA, v.boolean()]);

/**
 * Returns the master's name and the drain flag. It is the cheapest query that proves that luxid works.
 * Throws LuxiError.
 */
export async function queryConfigValues(call: LuxiCall): Promise<MasterNameAndDrainFlag> {
  const answer = await call('QueryConfigValues', [['master_node', 'drain_flag']]);
  const [masterNode, queueDrained] = parseAnswer('QueryConfigValues', CONFIG_VALUES, answer);
  return { masterNode, queueDrained };
}

/** A lock of wconfd. The lock of a node has the node's UUID in its name: `node/4837a0b6-…`. */
export interface GanetiLock {
  readonly name: string;
  /** The jobs that hold the lock. Lock owners that are not jobs are left out. */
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

/**
 * Returns the locks that are held or requested. luxid returns the job ids as text (observed with Ganeti
 * 3.0.2). Throws LuxiError.
 */
export async function queryLocks(call: LuxiCall): Promise<readonly GanetiLock[]> {
  const rows = await queryRows(call, 'lock', LOCK_ROW);
  return rows.map(({ name, owner, pending }) => {
    const waiting = (pending ?? []).flatMap(([, clients]) => jobsOf(clients));
    return { name, owners: jobsOf(owner), waiting };
  });
}

function jobsOf(clients: v.InferOutput<typeof CLIENTS>): readonly number[] {
  return (clients ?? []).map(Number).filter((id) => Number.isInteger(id) && id > 0);
}

const INSTANCE_ROW = v.object({ name: NAME_SCHEMA, pnode: NAME_SCHEMA });

/** Returns the primary node of each instance, by the instance's name. Throws LuxiError. */
export async function queryPrimaryNodeByInstance(call: LuxiCall): Promise<ReadonlyMap<string, string>> {
  const rows = await queryRows(call, 'instance', INSTANCE_ROW);
  return new Map(rows.map(({ name, pnode }) => [name, pnode]));
}
