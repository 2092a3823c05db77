// Debian's Prometheus reads the metrics and the alert rules.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { inLayer } from '../lab/layer/in-layer.ts';
import { needsRoot } from './needs-root.ts';

const PROJECT = join(import.meta.dirname, '../..');

describe("Debian's promtool", { skip: needsRoot }, () => {
  const promtool = (script: string, input = '') =>
    inLayer(['sh', '-c', script], {
      agents: false,
      tools: ['prometheus'],
      cwd: '/project',
      check: false,
      input,
    });

  for (const name of ['master', 'other-node'])
    it(`finds nothing wrong with the metrics of the ${name}`, async () => {
      const recorded = readFileSync(join(PROJECT, `test/fixtures/metrics/${name}.prom`), 'utf8');
      const { code, stdout, stderr } = await promtool('promtool check metrics', recorded);
      assert.deepEqual([code, stdout, stderr], [0, '', '']);
    });

  it('finds nothing wrong with the alert rules', async () => {
    const { code, stderr } = await promtool(
      'promtool check rules --lint=all --lint-fatal packaging/monitoring/ganeti-ha.rules.yml',
    );
    assert.equal(code, 0, stderr);
  });

  it('sees each alert when it is needed, and no alert for a healthy cluster', async () => {
    const { code, stdout, stderr } = await promtool(
      'promtool test rules test/contract/monitoring/alerts.yml',
    );
    assert.equal(code, 0, stdout + stderr);
  });
});
