// The nodes, instances and tags of which the comparisons with harep are made.

import type { ClusterDescription, InstanceDescription } from '../luxi-cluster/description.ts';

export const PREFIX = 'ganeti:watcher:autorepair:';

/** h1, h2 and h7 are healthy. h3 and h5 are marked offline, and they are dead unless a case lists them in `alive`. */
export const NODES: ClusterDescription['nodes'] = [
  { name: 'h1.lab.test' },
  { name: 'h2.lab.test' },
  { name: 'h3.lab.test', offline: true },
  { name: 'h4.lab.test', drained: true },
  { name: 'h5.lab.test', offline: true },
  { name: 'h6.lab.test', vmCapable: false },
  { name: 'h7.lab.test' },
];

/**
 * Returns a cluster with NODES and these instances. `tags` are cluster tags without PREFIX. By default, all repairs
 * are allowed.
 */
export function clusterWith(
  instances: readonly InstanceDescription[],
  { tags = ['reinstall'], ...more }: Partial<ClusterDescription> = {},
): ClusterDescription {
  return { nodes: NODES, instances, tags: tags.map((tag) => PREFIX + tag), ...more };
}

/** `tags` are without PREFIX. All other fields are the same as in InstanceDescription. */
export type InstanceFields = Omit<Partial<InstanceDescription>, 'name' | 'template' | 'pnode' | 'snode'>;

export function drbd(
  name: string,
  pnode: string,
  snode: string,
  fields: InstanceFields = {},
): InstanceDescription {
  return instance('drbd', name, pnode, { ...fields, snode: `${snode}.lab.test` });
}

export function instance(
  template: InstanceDescription['template'],
  name: string,
  pnode: string,
  { tags = [], ...more }: InstanceFields & { readonly snode?: string } = {},
): InstanceDescription {
  return {
    name: `${name}.lab.test`,
    template,
    pnode: `${pnode}.lab.test`,
    ...more,
    tags: tags.map((tag) => PREFIX + tag),
  };
}

/** Returns the tag of a repair that was started earlier, without PREFIX. */
export function pending(
  type: string,
  jobs: readonly number[],
  id = 'earlier',
  seconds = 1_700_000_000,
): string {
  return `pending:${type}:${id}:${seconds}:${jobs.join('+')}`;
}

export function ended(type: string, result: string, jobs: readonly number[], id = 'earlier'): string {
  return `result:${type}:${id}:1700000000:${result}:${jobs.join('+')}`;
}
