// Generates docs/reference/metrics.md.

import { METRICS } from '../../../src/monitoring/metrics.ts';
import { code, page, plain, table } from './markdown.ts';

export function metricsPage(): string {
  const rows = METRICS.map(({ name, labels = [], help, knownBy }) => [
    code(name),
    ['cluster', ...labels].map(code).join(', '),
    plain(help),
    knownBy,
  ]);
  return page(
    '# Prometheus metrics',
    'The maintenance daemon on the master serves these metrics at [`/metrics`](http.md), by default on port 1816. `gnt-ha status -o prometheus` prints those that are available on the local node. See [monitoring](../how-to/monitoring.md) for the scrape configuration, alerts and dashboard.',
    'The label `cluster` holds the name of the Ganeti cluster. The supplied alerts group by it, so keep it if you relabel the metrics.',
    table(['metric', 'labels', 'meaning', 'reported by'], rows),
  );
}
