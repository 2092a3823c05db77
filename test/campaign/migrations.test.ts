// Interrupts a migration in every way: each of its nodes and the master fails before, during and after the transfer.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { asScenario, checkSchedule } from './check-schedule.ts';

/** The master is always h1. */
const FAILURES = [
  { who: 'the source', source: 'h3', target: 'h2', victim: 'h3' },
  { who: 'the target', source: 'h3', target: 'h2', victim: 'h2' },
  { who: 'the master', source: 'h3', target: 'h2', victim: 'h1' },
  { who: 'the source, which is the master,', source: 'h1', target: 'h2', victim: 'h1' },
  { who: 'the target, which is the master,', source: 'h3', target: 'h1', victim: 'h1' },
  { who: 'the target of the master', source: 'h1', target: 'h2', victim: 'h2' },
  { who: 'the source of the master', source: 'h3', target: 'h1', victim: 'h3' },
] as const;

const MANNERS = { 'loses power': 'power-off', 'is cut off': 'cut' } as const;

const MOMENTS = {
  before: '500ms INSTANCE_MIGRATE',
  during: '2s its transfer to',
  after: '0ms migrates live',
} as const;

const CASES = FAILURES.flatMap((failure) =>
  Object.entries(MANNERS).flatMap(([manner, verb]) =>
    Object.entries(MOMENTS).map(([moment, trigger]) => ({
      ...failure,
      title: `${failure.who} ${manner} ${moment} the transfer`,
      fault: `when ${trigger} then ${verb} ${failure.victim}`,
    })),
  ),
);

/** It runs on its primary node, has no other process, and has taken no damage. */
const WELL = /^a1\S+ \w+ on (h\d)(?: h\d)?, up, runs on \1; data: (?!.*(?:DAMAGE|pending|incomplete))/m;

for (const template of ['sharedfile', 'drbd']) {
  describe(`a guest with ${template} disks runs once, with all its writes, after`, () => {
    for (const { title, fault, source, target } of CASES) {
      it(title, async () => {
        const instance = {
          name: 'a1',
          template,
          primary: source,
          ...(template === 'drbd' ? { secondary: target } : {}),
        };
        const schedule = {
          cluster: JSON.stringify({
            hosts: 3,
            tags: ['ganeti:watcher:autorepair:failover', 'ocf:repair:mirror-wait:0'],
            instances: [instance],
          }),
          commands: `0s ${fault}\n10s migrate-instance a1 ${target}\n140s end\n`,
        };
        const checked = await checkSchedule(schedule);
        const scenario = asScenario(schedule, checked);
        assert.deepEqual(checked.violations, [], scenario);
        assert.match(checked.text, /> (?:power-off|cut) /, scenario);
        assert.match(checked.text, WELL, scenario);
        if (template === 'drbd') assert.match(checked.text, /^a1.*data: .*good.*good/m, scenario);
      });
    }
  });
}
