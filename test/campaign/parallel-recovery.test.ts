// Interrupts the recovery of several instances at each moment, also while their tags are still deferred.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { asScenario, checkSchedule } from './check-schedule.ts';

const INSTANCES = [
  ...['a1', 'a2', 'a3'].map((name) => ({ name, template: 'sharedfile', primary: 'h5' })),
  ...['a4', 'a5', 'a6'].map((name) => ({ name, template: 'drbd', primary: 'h5', secondary: 'h2' })),
];

const CLUSTER = JSON.stringify({
  hosts: 5,
  tags: ['ganeti:watcher:autorepair:failover', 'ocf:repair:mirror-wait:0'],
  instances: INSTANCES,
});

/** The master is h1. */
const FAULTS = {
  'the master loses power': 'power-off h1',
  'a target loses power': 'power-off h3',
  'the jobs are killed': 'kill-jobs',
  'the maintenance daemon is killed': 'kill-maintd h1',
} as const;

/** From the first job until the last tag is written. */
const DELAYS_MS = Array.from({ length: 14 }, (_, index) => index * 700);

describe('each instance runs once, knows where it came from, and has its result', () => {
  for (const [title, fault] of Object.entries(FAULTS)) {
    it(`if ${title} at any moment of failovers side by side`, async () => {
      for (const delayMs of DELAYS_MS) {
        const trigger = `when ${delayMs}ms INSTANCE_SET_PARAMS then ${fault}`;
        const commands = `0s drbd-notices-after 16s\n0s ${trigger}\n10s power-off h5\n7m end\n`;
        const schedule = { cluster: CLUSTER, commands };
        const checked = await checkSchedule(schedule);
        const scenario = asScenario(schedule, checked);
        assert.deepEqual(checked.violations, [], scenario);
        for (const { name } of INSTANCES) {
          const runs = new RegExp(`^${name}\\S+ \\w+ on (h\\d)(?: h\\d)?, up, runs on \\1; .*`, 'm');
          const [line = ''] = runs.exec(checked.text) ?? [];
          assert.match(line, /ocf:repair:from:1:h5/, scenario);
          assert.match(line, /:result:\S+:success:/, scenario);
          assert.doesNotMatch(line, /DAMAGE|pending/, scenario);
        }
      }
    });
  }
});
