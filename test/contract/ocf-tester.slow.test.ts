// Tests the installed resource agents with ocf-tester.

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { AGENTS } from '../../ocf-metadata/agents.ts';
import { closeLab, type Lab, openLab } from '../lab/lab.ts';
import { labPaths } from '../lab/paths.ts';
import { needsRoot } from './needs-root.ts';

/**
 * Runs on one host with a real Ganeti cluster and a real Pacemaker. Pacemaker has no resources, because ocf-tester
 * starts and stops the agents itself.
 */
describe('ocf-tester', { skip: needsRoot }, () => {
  let lab: Lab | undefined;

  before(async () => {
    lab = await openLab({ hosts: 1, dir: join(labPaths().dir, 'ocf-tester'), tied: true });
    // Without fencing, ganeti-node is degraded (GNH205) and exits with 190. ocf-tester treats this as a failure.
    await lab.exec('h1', ['crm_attribute', '--name', 'stonith-enabled', '--update', 'true']);
  });
  after(async () => {
    if (lab !== undefined) await closeLab(lab);
  });

  for (const { name } of AGENTS) {
    it(`accepts ${name}`, async () => {
      assert.ok(lab);
      const words = ['ocf-tester', '-v', '-n', name, `/usr/lib/ocf/resource.d/ganeti/${name}`];
      const { code, stdout, stderr } = await lab.exec('h1', words, { check: false, timeoutMs: 180_000 });
      const lines = `${stdout}\n${stderr}`.split('\n').filter((line) => !/^\s*<|^$/.test(line));
      assert.equal(code, 0, lines.join('\n'));
      assert.ok(stdout.includes(`${name} passed all tests`), lines.join('\n'));
    });
  }
});
