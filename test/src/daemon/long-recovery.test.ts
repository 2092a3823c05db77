// What the daemon leaves undone while many guests come back.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { parseSchedule } from '../../campaign/schedule.ts';
import { runScenario } from '../../simulator/scenario/scenario.ts';

it('no check runs before the last guest of a recovery that takes five minutes, and one runs after it', async () => {
  const names = Array.from({ length: 20 }, (_, index) => `w${index}`);
  const instances = names.map((name) => ({ name, template: 'diskless', primary: 'h3' }));
  const cluster = JSON.stringify({
    hosts: 3,
    node_memory: 65_536,
    tags: ['ganeti:watcher:autorepair:failover'],
    instances,
  });
  const commands = [...names.map((name) => `1s start-takes ${name} 50s`), '30s power-off h3', '8m end\n'];
  const runningAtChecks: number[] = [];
  await runScenario(parseSchedule({ cluster, commands: commands.join('\n') }), ({ world, ganeti }) => {
    world.onEffect = ({ text }) => {
      if (text.includes('report-readiness')) {
        runningAtChecks.push(
          ganeti.instances().filter(({ runsOn }) => runsOn.some((node) => !node.startsWith('h3'))).length,
        );
      }
    };
  });
  assert.deepEqual([...new Set(runningAtChecks)], [20]);
});
