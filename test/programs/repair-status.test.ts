// Runs `gnt-ha status --all`, `repair --dry-run` and `status` as real processes, with a simulated Ganeti cluster.

import assert from 'node:assert/strict';
import { describe } from 'node:test';
import * as v from 'valibot';
import { IDLE_REPAIR_STATE } from '../../src/state/repair-state.ts';
import { REPAIR_SHAPE, REPAIR_STATUS_SHAPE, STATUS_SHAPE } from '../src/cli/json-shapes.ts';
import { WEB, withRepairs } from './repair-world.ts';
import { MAINTD_PID_FILE, TEST_PROCESS } from './world.ts';

const HEALTHY = { ...WEB, name: 'fine.lab.test', pnode: 'h1.lab.test', snode: 'h2.lab.test' };

describe('gnt-ha status --all', { concurrency: 2 }, () => {
  withRepairs(
    'prints what an unhealthy instance waits for',
    { instances: [HEALTHY, WEB] },
    async (world, luxid) => {
      const run = await world.gntHa('status', '--all', '-o', 'json');
      const shown = v.parse(REPAIR_STATUS_SHAPE, JSON.parse(run.stdout).repairPlan);
      assert.equal(shown.counts.healthy, 1);
      const [first, ...others] = shown.instances;
      assert.deepEqual(
        [first?.instance, first?.state, first?.policy.type, first?.next.kind, others],
        ['web.lab.test', 'needs-repair', 'failover', 'repair', []],
      );
      assert.deepEqual(luxid.queue.jobs, []);
      assert.equal(world.read('/var/lib/ganeti-ha/events.jsonl'), undefined);
    },
  );
});

describe('gnt-ha repair --dry-run', { concurrency: 2 }, () => {
  withRepairs(
    'prints only the named instances',
    { instances: [WEB, { ...WEB, name: 'db.lab.test' }] },
    async (world) => {
      const run = await world.gntHa('repair', '--dry-run', '-o', 'json', 'db');
      const shown = v.parse(REPAIR_SHAPE, JSON.parse(run.stdout));
      assert.deepEqual(
        shown.instances.map(({ instance }) => instance),
        ['db.lab.test'],
      );
      assert.deepEqual([shown.dryRun, shown.events, shown.left], [true, [], false]);
    },
  );

  for (const name of ['', 'nobody', 'twin']) {
    withRepairs(
      `exits with 2 if "${name}" is not the name of exactly one instance`,
      { instances: [WEB, { ...WEB, name: 'twin.a.test' }, { ...WEB, name: 'twin.b.test' }] },
      async (world) => {
        const run = await world.gntHa('repair', '--dry-run', 'web', name);
        assert.deepEqual([run.code, run.stdout], [2, '']);
        assert.match(
          run.stderr,
          new RegExp(`Unknown or ambiguous instance name: "${name}"\\. Nothing was done`),
        );
      },
    );
  }
});

describe('gnt-ha status', { concurrency: 2 }, () => {
  const state = (fields: Readonly<Record<string, unknown>>): string =>
    JSON.stringify({ owner: TEST_PROCESS, atMs: Date.now(), ...IDLE_REPAIR_STATE, ...fields });
  const FILE = '/run/ganeti-ha/repair.json';

  withRepairs('prints the state of the repairs at the last pass in one line', {}, async (world) => {
    const counts = { ...IDLE_REPAIR_STATE.counts, pending: 2, suspended: 1 };
    world.put(FILE, state({ open: true, counts }));
    const text = (await world.gntHa('status')).stdout;
    assert.match(text, /work in progress$/m);
    assert.match(text, /^repairs +2 pending, 1 suspended$/m);
    const run = await world.gntHa('status', '-o', 'json');
    const shown = v.parse(STATUS_SHAPE, JSON.parse(run.stdout));
    assert.deepEqual([run.code, shown.repairs], [1, counts]);
  });

  withRepairs('lists the problems that the maintenance daemon found', {}, async (world) => {
    const text = 'web.lab.test: its repair failed';
    world.put(FILE, state({ reasons: [{ code: 'GNH401', text, sinceMs: Date.now() }] }));
    const { stdout } = await world.gntHa('status');
    assert.match(stdout, /^ {2}[A-Z]+ +GNH401 web\.lab\.test: its repair failed\.\n {18}\S/m);
    assert.match(stdout, /^WARNING: /);
  });

  withRepairs('prints no state of repairs from a dead maintenance daemon', {}, async (world) => {
    world.put(FILE, state({ open: true, owner: '4194305 1\n' }));
    const { stdout } = await world.gntHa('status');
    assert.match(stdout, /^instances +unknown$/m);
    assert.doesNotMatch(stdout, /work in progress|^repairs/m);
  });

  withRepairs('reports a maintenance daemon that runs, but reports no progress', {}, async (world) => {
    world.remove('/run/ganeti-ha/maintd.progress');
    assert.match((await world.gntHa('status')).stdout, /^ {2}[A-Z]+ +GNH409 .*it reports no progress/m);
  });

  withRepairs('reports a master without a living maintenance daemon', {}, async (world) => {
    world.remove(MAINTD_PID_FILE);
    assert.match((await world.gntHa('status')).stdout, /^ {2}[A-Z]+ +GNH408 ganeti-maintd does not run/m);
  });
});
