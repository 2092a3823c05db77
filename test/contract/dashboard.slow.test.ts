// Debian's Prometheus scrapes simulated clusters, and answers the queries of the dashboard and of the alerts.

import assert from 'node:assert/strict';
import { mkdtempDisposableSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { before, describe, it } from 'node:test';
import { PANELS } from '../../packaging/docs/dashboard.ts';
import { formatMetrics } from '../../src/monitoring/metrics.ts';
import { packageLayer } from '../lab/layer/build.ts';
import { runInLayer } from '../lab/layer/in-layer.ts';
import { CLUSTERS } from './monitoring/clusters.ts';
import { needsRoot } from './needs-root.ts';

interface Series {
  readonly metric: Readonly<Record<string, string>>;
  readonly value: readonly [number, string];
}

const NO_DATA = 'no data (gray)';

/** The health, the mode, the instances that are down, and those that are not protected. */
const FIRST_ROWS: Readonly<Record<keyof typeof CLUSTERS | 'outdated' | 'silent', readonly string[]>> = {
  healthy: ['OK (green)', 'armed (green)', '0 (green)', '0 (green)'],
  'fencing-off': ['CRITICAL (red)', 'not armed (orange)', '0 (green)', '2 (orange)'],
  observing: ['OK (green)', 'observe (orange)', '0 (green)', '2 (orange)'],
  'guest-paused': ['CRITICAL (red)', 'armed (green)', '1 (red)', '0 (green)'],
  'guest-runs-twice': ['CRITICAL (red)', 'not armed (orange)', '0 (green)', '2 (orange)'],
  'guest-down': ['CRITICAL (red)', 'armed (green)', '1 (red)', '1 (orange)'],
  'healthy-without-the-master': [NO_DATA, 'armed (green)', NO_DATA, NO_DATA],
  'no-quorum': ['CRITICAL (red)', 'armed (green)', NO_DATA, NO_DATA],
  outdated: [NO_DATA, NO_DATA, NO_DATA, NO_DATA],
  silent: [NO_DATA, NO_DATA, NO_DATA, NO_DATA],
};

const ALERTS = 'ALERTS{cluster="$cluster"}';

const answers = new Map<string, readonly Series[]>();

async function writeMetrics(folder: string): Promise<void> {
  const targets = [
    ...Object.entries(CLUSTERS),
    ['outdated', CLUSTERS.healthy],
    // A second target of the same cluster must neither hide the master nor double a number.
    ['healthy', CLUSTERS['healthy-without-the-master']],
    ['guest-down', CLUSTERS['guest-down']],
  ] as const;
  for (const [index, [cluster, simulate]] of targets.entries()) {
    const view = await simulate();
    const nowMs = Date.now() + (cluster === 'outdated' ? -3_600_000 : TIMEOUT_MS);
    writeFileSync(
      join(folder, `${index}.prom`),
      formatMetrics({ ...view, cluster, snapshot: { ...view.snapshot, nowMs } }),
    );
  }
}

/** The metrics stay fresh for this time. */
const TIMEOUT_MS = 300_000;

async function askPrometheus(): Promise<void> {
  // The first build of the layer can take longer than the metrics stay fresh.
  const tools = ['prometheus'];
  await packageLayer(tools);

  using folder = mkdtempDisposableSync(join(tmpdir(), 'dashboard-'));
  await writeMetrics(folder.path);
  const templates = [ALERTS, ...PANELS.flatMap(({ targets }) => targets.map(({ expr }) => expr))];
  const queries = Object.keys(FIRST_ROWS).flatMap((name) =>
    templates.map((expr) => expr.replaceAll('$cluster', name)),
  );
  const { stdout } = await runInLayer(['sh', '/project/test/contract/monitoring/ask-prometheus.sh'], {
    agents: false,
    tools,
    binds: [{ source: folder.path, target: '/data' }],
    input: `${queries.join('\n')}\n`,
    timeoutMs: TIMEOUT_MS,
  });
  const lines = stdout.split('\n');
  for (const [index, query] of queries.entries()) answers.set(query, JSON.parse(lines[index] ?? ''));
}

function answerOf(cluster: string, expr = ''): readonly Series[] {
  return answers.get(expr.replaceAll('$cluster', cluster)) ?? assert.fail(`not asked: ${expr}`);
}

/** What a panel shows, one line for each series. As in Grafana, a mapping has priority over the thresholds. */
function show(cluster: string, title: string): string {
  const { type, targets, fieldConfig } = PANELS.find((panel) => panel.title === title) ?? assert.fail(title);
  const { defaults } = fieldConfig;
  const steps = 'thresholds' in defaults ? defaults.thresholds.steps : [];
  const format = (raw: string): string => {
    const mapped = defaults.mappings[0]?.options[raw];
    const { color = 'text' } =
      mapped ?? steps.findLast(({ value }) => value === null || Number(raw) >= value) ?? {};
    return `${mapped?.text ?? raw}${color === 'text' ? '' : ` (${color})`}`;
  };
  const rows = answerOf(cluster, targets[0]?.expr).map(({ metric, value: [, value] }) =>
    [...Object.values(metric), ...(type === 'table' ? [] : [value])].map(format).join(' | '),
  );
  return rows.sort().join('\n');
}

describe('the dashboard in a real Prometheus', { skip: needsRoot }, () => {
  before(askPrometheus);

  for (const [cluster, expected] of Object.entries(FIRST_ROWS)) {
    it(`begins with ${expected.join(', ')} for the cluster ${cluster}`, () => {
      const shown = PANELS.filter(({ gridPos }) => gridPos.y === 0).map(({ title }) => show(cluster, title));
      assert.deepEqual(shown, expected);
    });
  }

  it('shows nothing in green without fresh data', () => {
    for (const cluster of ['outdated', 'silent']) {
      for (const { title, type } of PANELS) {
        assert.equal(show(cluster, title), type === 'stat' ? NO_DATA : '', title);
      }
    }
  });

  it('lists each problem with its subject, its remedy and its severity', () => {
    assert.equal(show('healthy', 'Problems'), '');
    assert.match(show('guest-down', 'Problems'), /^GNH433 \| db\.lab\.test .* readmit --bring-back h3/m);
    assert.match(
      show('guest-runs-twice', 'Problems'),
      /^GNH430 \| db\.lab\.test .*gnt-ha .* CRITICAL \(red\)$/m,
    );
    assert.match(
      show('guest-down', 'Problems'),
      /^GNH376 \| h3\.lab\.test .*gnt-ha readmit.* WARNING \(orange\)$/m,
    );
  });

  it('shows the nodes and the reserves before and after a failure', () => {
    const reserves = (cluster: string) =>
      ['Nodes down', 'Nodes that may fail', 'Spare masters'].map((title) => show(cluster, title));
    assert.deepEqual(reserves('healthy'), ['0 (green)', '1 (green)', '2 (green)']);
    assert.deepEqual(reserves('guest-down'), ['1 (orange)', '0 (orange)', '1 (green)']);
    assert.equal(
      show('guest-down', 'Nodes'),
      'h1.lab.test | master (blue)\nh2.lab.test | online (green)\nh3.lab.test | down (red)',
    );
  });

  it('says in words why an instance is not protected', () => {
    assert.match(show('guest-down', 'Why instances are not protected'), /^web\.lab\.test \| .* the quorum$/);
  });

  for (const [cluster, [health]] of Object.entries(FIRST_ROWS).filter(([name]) => name in CLUSTERS)) {
    it(`agrees with the alerts about the cluster ${cluster}`, () => {
      const alerts = answerOf(cluster, ALERTS).map(({ metric }) => metric);
      if (health === 'CRITICAL (red)') {
        assert.ok(alerts.some(({ severity, code }) => severity === 'critical' && code));
      } else {
        assert.deepEqual(alerts, []);
      }
    });
  }
});
