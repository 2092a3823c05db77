// Debian's Prometheus reads the metrics and the alert rules.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { formatMetrics } from '../../src/monitoring/metrics.ts';
import { readText } from '../docs/project.ts';
import { runInLayer } from '../lab/layer/in-layer.ts';
import { CLUSTERS } from './monitoring/clusters.ts';
import { needsRoot } from './needs-root.ts';

describe("Debian's promtool", { skip: needsRoot }, () => {
  const promtool = (script: string, input = '') =>
    runInLayer(['sh', '-c', script], {
      agents: false,
      tools: ['prometheus'],
      cwd: '/project',
      check: false,
      input,
    });

  for (const name of ['guest-down', 'no-quorum'] as const) {
    it(`finds nothing wrong with the metrics of the cluster ${name}`, async () => {
      const metrics = formatMetrics(await CLUSTERS[name]());
      const { code, stdout, stderr } = await promtool('promtool check metrics', metrics);
      assert.deepEqual([code, stdout, stderr], [0, '', '']);
    });
  }

  it('finds nothing wrong with the alert rules', async () => {
    const { code, stderr } = await promtool(
      'promtool check rules --lint=all --lint-fatal packaging/monitoring/ganeti-ha.rules.yml',
    );
    assert.equal(code, 0, stderr);
  });

  it('accepts the documented configuration, and finds the alert rules through it', async () => {
    const [example] = /^scrape_configs:[^`]+/m.exec(readText('docs/how-to/monitoring.md')) ?? assert.fail();
    const { code, stdout, stderr } = await promtool(
      'cp packaging/monitoring/ganeti-ha.rules.yml /tmp && cat >/tmp/prometheus.yml && promtool check config /tmp/prometheus.yml',
      example,
    );
    assert.equal(code, 0, stdout + stderr);
    assert.match(stdout, /[1-9]\d* rules found/);
  });

  it('sees each alert when it is needed, and not earlier', async () => {
    const { code, stdout, stderr } = await promtool(
      'promtool test rules test/contract/monitoring/alerts.yml',
    );
    assert.equal(code, 0, stdout + stderr);
  });
});
