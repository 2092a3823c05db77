// Setup changes nothing until all nodes have the same version. An older node could not run or obey what it writes.

import { listSome } from '../../env/format.ts';
import type { SetupFacts } from './facts.ts';

/**
 * Says which nodes have another version than the master. Undefined if no node has reported another one. A version is the
 * first line of `gnt-ha --version`, such as `ganeti-ha 0.2.0`.
 */
export function findOtherVersions({ nodes, self }: SetupFacts): string | undefined {
  const known = nodes.flatMap(({ name, report }) => (report ? [{ name, version: report.version }] : []));
  const own = known.find(({ name }) => name === self)?.version;
  const others = known.filter(({ version }) => version !== own);
  if (own === undefined || others.length === 0) return undefined;
  const texts = others.map(({ name, version }) => `${name} has ${version}`);
  return `${listSome(texts)}, and ${self} has ${own}. First install the same version on all nodes`;
}
