// Tests that setup asks the table of permissions before each step, because its plan may be hours old.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { runSetupSteps } from '../../../src/setup/apply.ts';
import type { SetupFacts } from '../../../src/setup/rules/facts.ts';
import { parseSchedule } from '../../campaign/schedule.ts';
import { runScenario } from '../../simulator/scenario/scenario.ts';

it('a step of setup runs on the new master, but not on the one that it has replaced', async () => {
  const commands = '5s stop-daemon h1 noded\n6s master-failover h2\n8s end\n';
  const { world } = (await runScenario(parseSchedule({ cluster: '{"hosts": 3}', commands }))).simCluster;
  const step = { text: 'write a file', file: '/etc/ganeti-ha/trial', content: '' };
  const hosts = world.hosts.slice(0, 2);

  for (const host of hosts) {
    world.start(host, {
      vars: {},
      timeoutMs: 60_000,
      run: async (env) => void (await runSetupSteps(env, {} as SetupFacts, [step])),
    });
  }
  await world.runUntil(world.clock.now() + 2_000);

  assert.deepEqual(
    hosts.map(({ disk }) => disk.read(step.file).kind),
    ['missing', 'ok'],
  );
});
