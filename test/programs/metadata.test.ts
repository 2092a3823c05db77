// The action meta-data of each agent as a real process, and the refusal of an unsafe test root.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { needsRoot } from '../contract/needs-root.ts';
import { assertExit, runAgent } from './agent-run.ts';
import { inWorld } from './in-world.ts';

const METADATA = join(import.meta.dirname, '..', '..', 'ocf-metadata');

for (const agent of ['ganeti-node', 'ganeti-master', 'ganeti-master-promotable'] as const) {
  const xml = readFileSync(join(METADATA, `${agent}.xml`), 'utf8');

  test(`${agent} meta-data prints the checked-in XML with an empty environment`, async () => {
    const run = await runAgent(agent, ['meta-data'], {});
    assert.deepEqual([run.code, run.stdout, run.stderr], [0, xml, '']);
  });

  test(`${agent} meta-data works without network and DNS`, {
    skip: needsRoot,
  }, async () => {
    const run = await runAgent(agent, ['meta-data'], { PATH: '/usr/bin:/bin' }, ['unshare', '--net']);
    assert.deepEqual([run.code, run.stdout], [0, xml]);
  });

  inWorld(
    `${agent} meta-data and usage work without Ganeti and start no process`,
    { ganeti: 'absent' },
    async (world) => {
      assert.equal((await world.run(agent, 'meta-data')).stdout, xml);
      const usage = await world.run(agent, 'usage');
      assertExit(usage, 0);
      assert.match(usage.stdout, new RegExp(`^usage: ${agent} \\{start\\|.*stop\\|monitor\\|.*meta-data`));
      assert.deepEqual(world.calls(), []);
    },
  );

  const absent = agent === 'ganeti-master-promotable' ? 'migrate_to' : 'promote';
  for (const action of ['reload', absent, '', 'constructor', '__proto__']) {
    inWorld(
      `${agent} exits 3 with a reason if ${action === '' ? 'no action is given' : `the action is ${action}`}`,
      {},
      async (world) => {
        const run = await world.run(agent, action);
        assert.deepEqual([run.code, run.stdout], [3, '']);
        assert.match(run.reported, /^GNH001 /);
      },
    );
  }

  inWorld(`${agent} ignores arguments after the action`, {}, async (world) => {
    assertExit(await runAgent(agent, ['usage', 'stop', '--help'], { GANETI_HA_ROOT: world.root }), 0);
  });

  inWorld(
    `${agent} validate-all checks the parameters at level 0 and also the installation at level 10`,
    { ganeti: 'absent' },
    async (world) => {
      assertExit(await world.run(agent, 'validate-all'), 0, /^$/);
      assertExit(await world.run(agent, 'validate-all', { vars: { OCF_CHECK_LEVEL: '10' } }), 5, /^GNH004 /);
      const wrong = await world.run(agent, 'validate-all', { parameters: { non_candidate: 'half' } });
      assertExit(wrong, 6, /^GNH002 non_candidate=/);
    },
  );

  test(`${agent} refuses a test root that other users can write to`, async () => {
    const run = await runAgent(agent, ['monitor'], { GANETI_HA_ROOT: '/tmp' });
    assertExit(run, 1);
    assert.match(run.reason, /^GNH011 GANETI_HA_ROOT=\/tmp is refused/);
  });
}
