// The alert rules and the dashboard for Prometheus and Grafana.

import assert from 'node:assert/strict';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { DOCS_DIR } from '../../src/env/paths.ts';
import { METRICS } from '../../src/monitoring/metrics.ts';
import { REASON_CODE_DEFINITIONS } from '../../src/problems/reasons.ts';

const PROJECT = join(import.meta.dirname, '../..');
const read = (path: string): string => readFileSync(join(PROJECT, path), 'utf8');

const RULES = read('packaging/monitoring/ganeti-ha.rules.yml');
const DASHBOARD = read('packaging/monitoring/ganeti-ha-dashboard.json');

/** Checks all queries with the metrics and labels that they use. */
function assertIsKnown(text: string): void {
  const used = [...text.matchAll(/\bganeti_ha_\w+/g)].map(([name]) => name);
  assert.ok(used.length > 5);
  const known = METRICS.map(({ name }) => name);
  assert.deepEqual(
    used.filter((name) => !known.includes(name)),
    [],
  );
  for (const [, name = '', selected = ''] of text.matchAll(/\b(ganeti_ha_\w+)\{([^}]*)\}/g)) {
    const labels = METRICS.find((metric) => metric.name === name)?.labels ?? [];
    for (const [, label = ''] of selected.matchAll(/(\w+)[=!]/g)) {
      assert.ok([...labels, 'cluster'].includes(label), `${name} has no label ${label}`);
    }
  }
}

describe('the alert rules', () => {
  it('use only metrics that exist', () => assertIsKnown(RULES));

  it('name a summary, a remedy and a page that the package installs for each alert', () => {
    const alerts = RULES.split('- alert: ').slice(1);
    assert.equal(alerts.length, 9);
    for (const alert of alerts) {
      assert.match(alert, /summary: "\S/);
      assert.match(alert, /description: ".*(: \S+ \S|Run there|Run on|labels\.remedy)/);
      const page = /page: "?([^"\n]+)/.exec(alert)?.[1] ?? '';
      const pages = Object.keys(REASON_CODE_DEFINITIONS).map((code) =>
        page.replace('{{ $labels.code }}', code),
      );
      assert.deepEqual(
        pages.filter(
          (path) =>
            !path.startsWith(DOCS_DIR) || !existsSync(join(PROJECT, 'docs', path.slice(DOCS_DIR.length))),
        ),
        [],
        alert,
      );
    }
  });
});

describe('the dashboard', () => {
  it('uses only metrics that exist', () => assertIsKnown(DASHBOARD.replaceAll('\\"', '"')));

  it('asks for one cluster in each query', () => {
    const queries = [...DASHBOARD.matchAll(/"expr": "(.*)"/g)].map(([, query = '']) => query);
    assert.ok(queries.length > 10);
    for (const query of queries) {
      assert.equal(query.split('ganeti_ha_').length, query.split('cluster=\\"$cluster\\"').length, query);
    }
  });
});
