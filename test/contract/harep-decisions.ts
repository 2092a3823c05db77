// Reads the dry runs of harep and of gnt-ha into the same form.

import { PREFIX } from './harep-cluster.ts';

/** How a run would change the tags of an instance. This shows what it has decided. */
export interface Decision {
  /** Kind, type and outcome of the new tag, without id and time. Example: `result failover enoperm`. */
  readonly set: string | undefined;
  /** Complete tags, sorted. */
  readonly removed: readonly string[];
}

/** Parses the output of `harep --dry-run`. Key: instance name. */
export function decisionsOfHarep(output: string): ReadonlyMap<string, Decision> {
  const found = new Map<string, Decision>();
  for (const [, verb, name = '', quoted = ''] of output.matchAll(
    /^>>> (Adding|Removing) the following tags? (?:to|from) (\S+):\n((?:"[^"\n]*"\n)+)/gm,
  )) {
    const tags = [...quoted.matchAll(/"([^"]*)"/g)].map(([, tag = '']) => tag);
    const { set, removed } = found.get(name) ?? { set: undefined, removed: [] };
    found.set(
      name,
      verb === 'Adding'
        ? { set: gist(tags[0] ?? ''), removed }
        : { set, removed: [...removed, ...tags].sort() },
    );
  }
  return found;
}

interface OurInstance {
  readonly instance: string;
  readonly next: { readonly set?: readonly string[]; readonly remove?: readonly string[] };
}

/** Parses the output of `gnt-ha repair --dry-run -o json`. Key: instance name. */
export function ourDecisions(json: string): ReadonlyMap<string, Decision> {
  const { instances } = JSON.parse(json) as { readonly instances: readonly OurInstance[] };
  return new Map(
    instances.flatMap(({ instance, next: { set = [], remove = [] } }) => {
      const [tag] = set.filter((text) => text.startsWith(PREFIX));
      if (tag === undefined && remove.length === 0) return [];
      return [[instance, { set: tag === undefined ? undefined : gist(tag), removed: [...remove].sort() }]];
    }),
  );
}

function gist(tag: string): string {
  const [kind = '', type = '', , , outcome = ''] = tag.slice(PREFIX.length).split(':');
  return kind === 'result' ? `${kind} ${type} ${outcome}` : `${kind} ${type}`;
}
