// Runs `gnt-ha why` and `gnt-ha report --log` as real processes.

import assert from 'node:assert/strict';
import { describe } from 'node:test';
import * as v from 'valibot';
import { WHY_SHAPE } from '../src/cli/json-shapes.ts';
import { assertExit } from './agent-run.ts';
import { inWorld } from './in-world.ts';
import { EVENTS, fence, monitor, onMaster } from './watching-master.ts';
import type { World } from './world.ts';

const H3 = 'h3.lab.test';
const MEMORY = '/run/ganeti-ha/observations.json';
const CONDITIONS = '/run/ganeti-ha/conditions.json';

/** Returns the JSON output, checked against the documented shape. */
async function why(world: World, node = H3): Promise<v.InferOutput<typeof WHY_SHAPE>> {
  const run = await world.gntHa('why', node, '-o', 'json');
  assertExit(run, 0);
  return v.parse(WHY_SHAPE, JSON.parse(run.stdout)[0]);
}

describe('gnt-ha why', { concurrency: 3 }, () => {
  onMaster('prints the evidence, the rule and the decision', {}, async (world) => {
    fence(world, 'h3');
    const reported = await why(world, 'h3');
    assert.deepEqual(
      [reported.name, reported.state, reported.reasons?.[0]?.rule, reported.decision?.kind],
      [H3, 'fenced', 'fencing-proven', 'offline'],
    );
    assert.deepEqual(
      reported.evidence?.map(({ source }) => source),
      ['fencing-history', 'own-memory', 'pacemaker', 'corosync', 'ganeti', 'network'],
    );
    assert.deepEqual(reported.gaps, []);
  });

  onMaster('makes the same decision as the pass, and changes nothing', {}, async (world, luxid) => {
    fence(world, 'h3');
    const kept = (): readonly unknown[] => [EVENTS, MEMORY, CONDITIONS].map((path) => world.read(path));
    const before = kept();
    await why(world);
    assert.deepEqual(kept(), before);
    assert.ok(
      luxid.methods.every((method) => method.startsWith('Query')),
      luxid.methods.join(' '),
    );
    await monitor(world);
    assert.equal((await why(world)).decision?.rule, 'job-pending');
  });
});

describe('gnt-ha report --log', { concurrency: 3 }, () => {
  inWorld('skips an incomplete line, and prints an entry of a newer version', {}, async (world) => {
    world.put(EVENTS, '{"at":1,"trigger":"monitor","event":"moonrise","text":"full"}\n{"at":2,"trig');
    const run = await world.gntHa('report', '--log');
    assert.equal(
      run.stdout,
      '1970-01-01 00:00:00 UTC  {"at":1,"trigger":"monitor","event":"moonrise","text":"full"}  [monitor]\n',
    );
  });
});
