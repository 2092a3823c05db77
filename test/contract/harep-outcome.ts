// Describes what harep or gnt-ha has done to a cluster, so that both can be compared.

import { isFormerNodeOrVolumeTag } from '../../src/state/former-node-tags.ts';
import type { ClusterInstance } from '../luxi-cluster/cluster.ts';
import type { LuxiCluster } from '../luxi-cluster/server.ts';
import { PREFIX } from './harep-cluster.ts';

/** The state of a cluster after the runs, in the same form for harep and gnt-ha. */
export interface Outcome {
  /** One line for each instance. Example: `web1 on h1+h2: FAILOVER, REPLACE_DISKS; result failover success (2)`. */
  readonly instances: readonly string[];
  readonly exits: readonly (number | undefined)[];
  /** Number of submitted opcodes that set or remove tags. */
  readonly tagOpcodes: number;
  /** Number of submitted opcodes that only wait, and lock the master node during that time. */
  readonly masterLocked: number;
  readonly clusterTags: readonly string[];
}

export function outcomeOf(luxid: LuxiCluster, exits: readonly (number | undefined)[]): Outcome {
  const opcodes = luxid.queue.jobs.flatMap(({ ops }) => ops);
  return {
    instances: luxid.cluster.instances.map((instance) => lineOf(luxid, instance)),
    exits,
    tagOpcodes: opcodes.filter(({ OP_ID }) => OP_ID.startsWith('OP_TAGS_')).length,
    masterLocked: opcodes.filter(({ OP_ID, no_locks: free }) => OP_ID === 'OP_TEST_DELAY' && free !== true)
      .length,
    clusterTags: luxid.cluster.tags.map(withoutPrefix),
  };
}

function lineOf(luxid: LuxiCluster, instance: ClusterInstance): string {
  const { name, pnode, snode, blank, adminState, running, tags } = instance;
  const short = (full: string): string => full.split('.')[0] ?? full;
  const place = [pnode, ...(snode === undefined ? [] : [snode])].map(short).join('+');
  const state = [
    ...(blank ? ['blank'] : []),
    ...(adminState === 'up' && !running ? ['not running'] : []),
    ...(adminState === 'up' ? [] : [adminState]),
  ];
  const words = [short(name), 'on', place, ...(state.length === 0 ? [] : [`(${state.join(', ')})`])].join(
    ' ',
  );
  const done = opcodesOn(luxid, name).join(', ');
  const tagText = tags
    .filter((tag) => !isFormerNodeOrVolumeTag(tag))
    .map(tagWords)
    .sort()
    .join(', ');
  return `${words}: ${done === '' ? 'nothing' : done}; ${tagText === '' ? 'no tag' : tagText}`;
}

/**
 * Lists the opcodes that were submitted for an instance, without tag opcodes. `asks` means a dry run, `!` failed or
 * canceled, and `…` not ended.
 */
function opcodesOn({ queue, cluster }: LuxiCluster, name: string): readonly string[] {
  return queue.jobs.flatMap(({ ops, opstatus }) =>
    ops.flatMap(({ OP_ID: id, instance_name: on, iallocator, dry_run: dry }, index) => {
      if (on !== name) return [];
      const mark = { success: '', error: '!', canceled: '!' }[String(opstatus[index])] ?? '…';
      const hasOtherAllocator = typeof iallocator === 'string' && iallocator !== cluster.defaultIallocator;
      const word = `${dry === true ? 'asks ' : ''}${id.replace('OP_INSTANCE_', '')}`;
      return [`${word}${mark}${hasOtherAllocator ? ` by ${iallocator}` : ''}`];
    }),
  );
}

/** Leaves out id and time, because they differ in each run. Jobs are only counted. */
function tagWords(tag: string): string {
  const [kind, type = '', id, , ...rest] = withoutPrefix(tag).split(':');
  const jobs = `(${(rest.at(-1) ?? '').split('+').filter((job) => job !== '').length})`;
  if (kind === 'pending' && rest.length === 1 && id !== undefined) return `pending ${type} ${jobs}`;
  if (kind === 'result' && rest.length === 2) return `result ${type} ${rest[0]} ${jobs}`;
  return withoutPrefix(tag);
}

function withoutPrefix(tag: string): string {
  return tag.startsWith(PREFIX) ? tag.slice(PREFIX.length) : tag;
}
