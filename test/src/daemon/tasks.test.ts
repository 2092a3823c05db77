// The tasks of a whole maintenance daemon in the simulator, as its metrics show them.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { REPAIR_STATE_FILE } from '../../../src/env/paths.ts';
import { formatMetrics } from '../../../src/monitoring/metrics.ts';
import type { RepairState } from '../../../src/state/repair-state.ts';
import { parseSchedule } from '../../campaign/schedule.ts';
import { runScenario } from '../../simulator/scenario/scenario.ts';
import type { World } from '../../simulator/world/world.ts';
import { viewOf } from '../monitoring/views.ts';

it('the metrics show the last success of each task that has run, also from after the last pass', async () => {
  let world: World | undefined;
  await runScenario(parseSchedule({ cluster: '{"hosts": 3}', commands: '200s end\n' }), (simulated) => {
    world = simulated.world;
  });
  const stored = world?.hosts[0]?.disk.read(REPAIR_STATE_FILE);
  assert.ok(stored?.kind === 'ok');
  const repairs: RepairState = JSON.parse(stored.value);
  const samples = formatMetrics(viewOf({ repairs }).seen ?? assert.fail()).matchAll(
    /^ganeti_ha_task_last_success.*task="(.*)"\} (.*)$/gm,
  );
  const seconds = new Map([...samples].map(([, task, value]) => [task, Number(value)]));
  for (const task of ['job-queue', 'shunning', 'pacemaker-cleanup', 'node-problems', 'faults']) {
    assert.ok(1_000 * (seconds.get(task) ?? 0) > repairs.atMs, task);
  }
  assert.equal(seconds.has('upgrade-pause'), false);
});
