// The clusters on which histories run.

export interface HistoryCluster {
  /** For example `3-armed`. */
  readonly name: string;
  readonly nodes: number;
  readonly isArmed: boolean;
  /** The section `cluster` of a scenario file. */
  readonly json: string;
}

/** Returns a cluster as `gnt-ha setup` configures it, with one guest each on shared storage, DRBD and local disks. */
function makeCluster(nodes: number, mode: 'armed' | 'observing'): HistoryCluster {
  const isArmed = mode === 'armed';
  const third = nodes === 2 ? 'h1' : 'h3';

  const json = JSON.stringify({
    hosts: nodes,
    fencing_waits: true,
    stonith_enabled: isArmed,
    tags: ['ganeti:watcher:autorepair:failover', ...(isArmed ? [] : ['ocf:observe-only'])],
    instances: [
      { name: 'web', template: 'sharedfile', primary: 'h1' },
      { name: 'db', template: 'drbd', primary: 'h2', secondary: third },
      { name: 'cache', template: 'plain', primary: third, tags: ['ocf:repair:unprotected'] },
    ],
  });
  return { name: `${nodes}-${mode}`, nodes, isArmed, json };
}

export const CLUSTERS: readonly HistoryCluster[] = [2, 3, 5].flatMap((nodes) => [
  makeCluster(nodes, 'armed'),
  makeCluster(nodes, 'observing'),
]);

/** Shortens the names of all nodes and guests in a text. */
export function withoutDomain(text: string): string {
  return text.replaceAll('.lab.test', '');
}
