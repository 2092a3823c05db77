// Checks that all nodes have the same version, because an older node might not understand what setup writes.

import { formatTruncatedList } from '../../env/format.ts';
import { hasCurrentFormat, listConfiguredAgents } from '../../pacemaker/cib.ts';
import { readClusterProperties } from '../../pacemaker/cluster-properties.ts';
import type { XmlElement } from '../../pacemaker/xml.ts';
import { DRBD_PROGRAM } from './drbd.ts';
import type { SetupFacts, SetupStep } from './facts.ts';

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

/**
 * Plans the step that converts the records of an older version. It fails unless all nodes are upgraded, including
 * the offline ones, and so keeps two versions from running armed together.
 */
export function planPropertyUpgrade(
  { self }: SetupFacts,
  present: XmlElement | undefined,
): readonly SetupStep[] {
  const isDue = listConfiguredAgents(present).length > 0 && !hasCurrentFormat(readClusterProperties(present));
  const text = 'convert the records of the previous version';
  return isDue ? [{ text, nodes: [self], command: `${DRBD_PROGRAM} upgrade` }] : [];
}
