// Tests that a monitor which finds no change loads only the modules that it needs.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import { fileURLToPath } from 'node:url';
import { inWorld } from '../programs/in-world.ts';
import { markMaster, votesFor } from '../programs/monitor-states.ts';
import type { AgentName, World } from '../programs/world.ts';
import { filesOf, PROJECT } from '../runner/files.ts';

const HOOK = join(import.meta.dirname, 'record-modules.mjs');

// Runs the agents from source. The binary ignores NODE_OPTIONS, and its modules cannot be distinguished.
delete process.env.GANETI_HA_TEST_BINARY;

/**
 * Runs an action, which must succeed. Returns the modules that it loads: paths in the project, and `node:NAME` for
 * Node's own.
 */
async function evaluatedBy(world: World, agent: AgentName, action: string): Promise<readonly string[]> {
  const record = join(world.root, 'modules.json');
  const vars = { NODE_OPTIONS: `--import ${HOOK}`, RECORD_MODULES: record };
  const run = await world.run(agent, action, { vars });
  assert.equal(run.code, 0, run.stderr);
  const loaded = JSON.parse(readFileSync(record, 'utf8')) as readonly string[];
  return loaded.map((url) => (url.startsWith('file:') ? relative(PROJECT, fileURLToPath(url)) : url));
}

const HEAVY = /^node:(net|tls|https?|http2|dgram|dns|child_process|crypto|worker_threads)$/;

/** All that a quiet monitor may load of the project. A list of forbidden modules would miss new and moved ones. */
const NEEDED = filesOf(
  'agents/*.ts',
  'src/{env,ocf,problems}/**/*.ts',
  'src/ocf-actions/*-monitor.ts',
  'src/ocf-actions/actions.ts',
  'src/ocf-actions/publish.ts',
  'src/cluster/node-pass-cache.ts',
  'src/permissions/rules/observe-only.ts',
  'src/cluster/rules/near-miss-tags.ts',
  'src/cluster/rules/pass-settings.ts',
  'src/cluster/rules/setting-tags.ts',
  'src/cluster/rules/settings.ts',
  'src/cluster/self.ts',
  'src/ganeti/daemons.ts',
  'src/ganeti/names.ts',
  'src/ganeti/ssconf.ts',
  'src/master/score.ts',
  'src/pacemaker/attributes.ts',
  'src/pacemaker/cib.ts',
  'src/pacemaker/membership.ts',
  'src/pacemaker/xml.ts',
  'src/ganeti/json.ts',
  'src/permissions/rules/{table,conditions}.ts',
  'src/state/problems.ts',
  'src/state/daemon-progress.ts',
  'src/state/repair-state.ts',
  'src/state/run-state.ts',
  'src/state/host-faults.ts',
  'src/state/state-file.ts',
);

function isTooMuch(module: string): boolean {
  return module.startsWith('node:') ? HEAVY.test(module) : !NEEDED.includes(module);
}

for (const agent of ['ganeti-node', 'ganeti-master'] as const) {
  inWorld(
    `a monitor of ${agent} loads no package, network module or module of a full pass if nothing changed`,
    {},
    async (world) => {
      await markMaster(world);
      await votesFor(world);
      await world.luxid();
      assert.equal((await world.run('ganeti-node', 'start')).code, 0);
      const evaluated = await evaluatedBy(world, agent, 'monitor');
      assert.ok(
        evaluated.includes(`src/ocf-actions/${agent.replace('ganeti-', '')}-monitor.ts`),
        evaluated.join(' '),
      );
      assert.deepEqual(evaluated.filter(isTooMuch), []);
    },
  );
}

inWorld('the modules that a monitor loads for a full pass are recorded', {}, async (world) => {
  await markMaster(world);
  await votesFor(world);
  await world.luxid();
  assert.equal((await world.run('ganeti-node', 'start')).code, 0);
  world.remove('/run/ganeti-ha/unchanged.json');
  const evaluated = (await evaluatedBy(world, 'ganeti-node', 'monitor')).join('\n');
  for (const expected of [
    /node_modules\/execa\//,
    /node_modules\/xml2js\//,
    /src\/ocf-actions\/node-pass\.ts/,
    /^node:net$/m,
  ]) {
    assert.match(evaluated, expected);
  }
});

inWorld('a monitor of an unpromoted node loads none of these modules', { master: 2 }, async (world) => {
  await votesFor(world);
  assert.equal((await world.run('ganeti-master-promotable', 'start')).code, 0);
  const evaluated = await evaluatedBy(world, 'ganeti-master-promotable', 'monitor');
  assert.ok(evaluated.includes('src/ocf-actions/promotable-monitor.ts'), evaluated.join(' '));
  assert.deepEqual(evaluated.filter(isTooMuch), []);
});
