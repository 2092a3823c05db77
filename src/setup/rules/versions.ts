// Checks that all nodes have the same version, because an older node might not understand what setup writes.

import { formatTruncatedList } from '../../env/format.ts';
import type { SetupFacts } from './facts.ts';

/**
 * Returns a message that names the nodes whose version differs from the master's, or undefined if there are
 * none. A version is the first line of `gnt-ha --version`, such as `ganeti-ha 0.2.0`.
 */
export function findVersionMismatch({ nodes, self }: SetupFacts): string | undefined {
  const masterVersion = nodes.find(({ name }) => name === self)?.report?.version;
  const others = nodes.filter(({ report }) => report !== undefined && report.version !== masterVersion);
  if (masterVersion === undefined || others.length === 0) return undefined;

  const texts = others.map(({ name, report }) => `${name} has ${report?.version}`);
  return `${formatTruncatedList(texts)}, and ${self} has ${masterVersion}. First install the same version on all nodes`;
}
