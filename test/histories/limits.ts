// The histories that cannot end well. docs/explanation/limits.md has the same list.

import type { Finding } from './findings.ts';

export interface Limit {
  /** The words in bold that begin its item in the documentation. */
  readonly title: string;
  /** A history that must still run into this limit. */
  readonly example: { readonly cluster: string; readonly history: string };
  /** The failures that this limit explains, in a history to which it applies. */
  readonly explains: RegExp;
  applies(finding: Finding): boolean;
}

export const LIMITS: readonly Limit[] = [
  {
    title: 'The other nodes form a majority without the node that has continued alone.',
    example: { cluster: '3-armed', history: 'power-off h1 2s, power-off h3, carry-on h2, cut h2, boot all' },
    explains: /^invariant (9: |3: luxid works on h\d and h\d)/,
    applies: isSurvivorLeftOut,
  },
];

/** Whether a node was told to run without a majority, and the first majority afterwards did not include it. */
function isSurvivorLeftOut({ cluster, scenario }: Finding): boolean {
  const [, survivor = '', laterLog = ''] = /> expect-votes (\S+)(.*)/s.exec(scenario) ?? [];
  const rings = [...laterLog.matchAll(/corosync: ring \d+: (h\d(?: h\d)*)/g)].map(([, hosts = '']) =>
    hosts.split(' '),
  );

  const majority = rings.find((hosts) => hosts.length * 2 > cluster.nodes);
  return majority !== undefined && !majority.includes(survivor);
}

/** Returns the limit that explains all failures of a history, if there is one. */
export function findLimit(finding: Finding): Limit | undefined {
  return LIMITS.find(
    (limit) => limit.applies(finding) && finding.failures.every((failure) => limit.explains.test(failure)),
  );
}
