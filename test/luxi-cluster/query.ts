// The tables of luxid. They have only the fields and filters that ganeti-ha and the real harep use.

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import {
  type Cluster,
  type ClusterInstance,
  type ClusterNode,
  diskInUse,
  diskUsage,
  memoryInUse,
} from './cluster.ts';
import { DISK_TEMPLATES } from './description.ts';
import { summaryOf } from './opcode.ts';
import type { ClusterJob, JobQueue } from './queue.ts';

/** One cell in the answer to `Query` (Constants.hs:3836). */
type Cell = readonly [status: 0 | 1 | 2 | 3 | 4, value: unknown];

const UNKNOWN_FIELD: Cell = [1, null];
/** The node does not answer. */
const NO_DATA: Cell = [2, null];
const UNAVAILABLE: Cell = [3, null];
/** The node is marked offline, so Ganeti does not ask it. */
const OFFLINE: Cell = [4, null];

/** Returns a field of one object. */
type Row = (field: string) => Cell;

export function queryRows(
  cluster: Cluster,
  queue: JobQueue,
  tableName: unknown,
  filter: unknown,
): readonly Row[] {
  return table(cluster, queue, tableName, filter).filter((row) => matches(row, filter));
}

function table(cluster: Cluster, queue: JobQueue, tableName: unknown, filter: unknown): readonly Row[] {
  switch (tableName) {
    case 'node':
      return cluster.nodes.map((node) => nodeRow(node, cluster));
    case 'instance':
      return cluster.instances.map((instance) => instanceRow(instance, cluster));
    case 'group':
      return cluster.groups.map((group) => rowOf({ ...group, alloc_policy: 'preferred', ipolicy: IPOLICY }));
    case 'job':
      return jobRows(queue, idsIn(filter));
    default:
      return [];
  }
}

function rowOf(values: Readonly<Record<string, unknown>>, missing = UNKNOWN_FIELD): Row {
  return (field) => (field in values ? [0, values[field]] : missing);
}

/** A part of Ganeti's query language (Language.hs:205). */
function matches(row: Row, filter: unknown): boolean {
  if (filter === null || filter === undefined) return true;
  const [operator, ...terms]: readonly unknown[] = Array.isArray(filter) ? filter : [];
  if (operator === '|') return terms.some((term) => matches(row, term));
  const [field, wanted] = terms;
  const cell = row(String(field));
  if (cell === UNKNOWN_FIELD) throw new Error(`Unknown field in filter: ${field}`);
  const [, value] = cell;
  if (operator === '==' || operator === '=') return value === wanted;
  if (operator === '?') return value === true;
  if (operator === '=[]') return Array.isArray(value) && value.includes(wanted);
  throw new Error(`this luxid does not support the filter ${JSON.stringify(filter)}`);
}

/** Returns the ids in a filter such as `["|", ["==", "id", 7], …]`. Undefined if it compares anything else. */
function idsIn(filter: unknown): readonly unknown[] | undefined {
  const [operator, ...terms]: readonly unknown[] = Array.isArray(filter) ? filter : [];
  if ((operator === '==' || operator === '=') && terms[0] === 'id') return [terms[1]];
  if (operator !== '|') return undefined;
  const ids = terms.map(idsIn);
  return ids.includes(undefined) ? undefined : ids.flat();
}

/** Fields for which luxid asks the node. */
const LIVE: Readonly<Record<string, (node: ClusterNode, cluster: Cluster) => number>> = {
  mtotal: ({ memory }) => memory,
  mnode: () => 0,
  mfree: (node, cluster) => node.memory - memoryInUse(cluster, node),
  dtotal: ({ disk }) => disk,
  dfree: (node, cluster) => node.disk - diskInUse(cluster, node),
  sptotal: () => 0,
  spfree: () => 0,
  ctotal: () => 64,
  cnos: () => 1,
};

/** See Query/Node.hs:186. */
function nodeRow(node: ClusterNode, cluster: Cluster): Row {
  const { name, uuid, offline, drained, tags } = node;
  const role = name === cluster.master ? 'M' : offline ? 'O' : drained ? 'D' : 'C';
  const configured = rowOf({
    name,
    uuid,
    offline,
    drained,
    tags,
    role,
    serial_no: 1,
    mtime: 1,
    master_candidate: role === 'M' || role === 'C',
    master_capable: true,
    vm_capable: node.vmCapable,
    'group.uuid': node.group.uuid,
    'ndp/spindle_count': 1,
    'ndp/exclusive_storage': false,
    'ndp/cpu_speed': 1,
  });
  return (field) => {
    const live = LIVE[field];
    if (live === undefined) return field === 'powered' ? UNAVAILABLE : configured(field);
    if (offline) return OFFLINE;
    if (!node.vmCapable) return UNAVAILABLE;
    return node.unresponsive ? NO_DATA : [0, live(node, cluster)];
  };
}

/** See Query/Instance.hs. */
function instanceRow(instance: ClusterInstance, cluster: Cluster): Row {
  const { name, pnode, snode, tags, disks, memory } = instance;
  return rowOf({
    name,
    pnode,
    tags,
    forthcoming: false,
    snodes: snode === undefined ? [] : [snode],
    admin_state: instance.adminState,
    status: instanceStatus(instance, cluster.node(pnode)),
    disk_template: instance.template,
    disk_usage: diskUsage(instance),
    'disk.sizes': disks,
    'disk.spindles': disks.map(() => null),
    'be/memory': memory,
    'be/minmem': memory,
    'be/vcpus': 1,
    'be/auto_balance': true,
    'be/spindle_use': 1,
  });
}

/** Same rules as determineInstanceStatus in Query/Instance.hs. */
function instanceStatus({ adminState, running }: ClusterInstance, primary: ClusterNode): string {
  if (primary.offline) return 'ERROR_nodeoffline';
  if (primary.unresponsive) return 'ERROR_nodedown';
  if (adminState === 'up') return running ? 'running' : 'ERROR_down';
  return running ? 'ERROR_up' : `ADMIN_${adminState}`;
}

/** A query by id also finds archived jobs, and returns a row even for an unknown id. */
export function jobRows({ jobs, find }: JobQueue, ids: readonly unknown[] | undefined): readonly Row[] {
  if (ids === undefined) return jobs.filter(({ archived }) => !archived).map(jobRow);
  return ids.map(Number).map((id) => {
    const job = find(id);
    return job === undefined ? rowOf({ id }, UNAVAILABLE) : jobRow(job);
  });
}

function jobRow({ id, status, ops, opstatus, opresult, receivedMs, endedMs }: ClusterJob): Row {
  const times = { received_ts: timestamp(receivedMs), end_ts: timestamp(endedMs) };
  return rowOf({ id, status, ops, opstatus, opresult, summary: ops.map(summaryOf), ...times });
}

/** Ganeti's format: seconds and microseconds. */
function timestamp(ms: number | undefined): readonly [number, number] | null {
  return ms === undefined ? null : [Math.floor(ms / 1000), (ms % 1000) * 1000];
}

export const RECORDED = recorded();

const IPOLICY = { ...object(RECORDED.ipolicy), 'disk-templates': DISK_TEMPLATES };

/** Returns the recorded answer of a real luxid, with the name, master and tags of this cluster. */
export function clusterInfo({ name, master, tags, defaultIallocator }: Cluster): unknown {
  return {
    ...RECORDED,
    name,
    master,
    tags,
    default_iallocator: defaultIallocator,
    ipolicy: IPOLICY,
    enabled_disk_templates: DISK_TEMPLATES,
  };
}

function recorded(): Readonly<Record<string, unknown>> {
  const file = join(import.meta.dirname, '..', 'fixtures', 'luxi', 'cluster-info.luxi');
  const [, answer = ''] = readFileSync(file, 'utf8').split('\n< ');
  return object(object(JSON.parse(answer.split('\x03')[0] ?? '')).result);
}

function object(value: unknown): Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null ? { ...value } : {};
}
