// Runs `gnt-ha why` and `gnt-ha history` as real processes.
import assert from 'node:assert/strict';
import { describe } from 'node:test';
import * as v from 'valibot';
import { WHY_SHAPE } from '../../src/cli/shapes.ts';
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
  return v.parse(WHY_SHAPE, JSON.parse(run.stdout));
}

describe('gnt-ha why', { concurrency: 3 }, () => {
  onMaster('prints the evidence, the rule, the decision and what would change it', {}, async (world) => {
    fence(world, 'h3');
    const reported = await why(world, 'h3');
    assert.deepEqual(
      [reported.node, reported.state, reported.reasons[0]?.rule, reported.decision.kind],
      [H3, 'fenced', 'fencing-proven', 'offline'],
    );
    assert.deepEqual(
      reported.evidence.map(({ source }) => source),
      ['fencing-history', 'own-memory', 'pacemaker', 'corosync', 'ganeti', 'network'],
    );
    assert.match(reported.wouldChange.state, /return as a member/);
    assert.deepEqual(reported.gaps, []);
    const text = (await world.gntHa('why', H3)).stdout;
    assert.match(text, /^h3\.lab\.test: fenced, to be marked offline\n/);
    assert.match(
      text,
      /\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ {2}fencing-history {2}off of h3 succeeded, done by h2/,
    );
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
    assert.equal((await why(world)).decision.rule, 'job-pending');
  });

  for (const [rule, options, more] of [
    ['limit', { tags: ['ocf:node-offline:max:0'] }, 'gnt-ha release h3.lab.test'],
    ['answers', {}, 'gnt-node modify -O yes h3.lab.test'],
    ['evidence', {}, 'a successful fencing'],
  ] as const) {
    onMaster(`prints that the rule ${rule} blocks the node, and what unblocks it`, options, async (world) => {
      fence(world, 'h3');
      if (rule === 'answers') world.confdNow('h3', { silent: false });
      if (rule === 'evidence')
        world.pacemaker({
          nodes: [{ name: 'h3', online: false, unclean: true, expectedUp: true }],
          fencings: [{ target: 'h3', status: 'failed' }],
        });
      const reported = await why(world);
      assert.deepEqual([reported.decision.kind, reported.decision.rule], ['blocked', rule]);
      assert.ok(reported.wouldChange.decision.includes(more), reported.wouldChange.decision);
    });
  }

  onMaster('uses the resource parameters from the Pacemaker configuration', {}, async (world) => {
    const nvpair = '<nvpair id="n" name="max_offline" value="0"/>';
    const primitive = `<primitive id="p" class="ocf" provider="ganeti" type="ganeti-node"><instance_attributes id="i">${nvpair}</instance_attributes></primitive>`;
    world.put(
      '/var/lib/pacemaker/cib/cib.xml',
      `<cib><configuration><nodes/><resources><clone id="c">${primitive}</clone></resources></configuration></cib>`,
    );
    fence(world, 'h3');
    assert.equal((await why(world)).decision.rule, 'limit');
  });

  inWorld('prints what it cannot know on a node that is not master', { me: 2 }, async (world) => {
    await world.run('ganeti-node', 'start');
    const reported = await why(world, 'h1');
    assert.deepEqual([reported.node, reported.state], ['h1.lab.test', 'member']);
    assert.match(reported.gaps.join(' '), /not the Ganeti master.* Run this on the master: h1\.lab\.test\./);
  });

  onMaster('reports a luxid that does not answer', {}, async (world, luxid) => {
    luxid.hung = true;
    assert.match((await why(world)).gaps.join(' '), /did not answer QueryConfigValues/);
  });

  inWorld('exits with 3 for a node that Ganeti does not know, and without a cluster', {}, async (world) => {
    const run = await world.gntHa('why', 'h9');
    assert.deepEqual([run.code, run.stdout], [3, '']);
    assert.match(run.stderr, /The node name "h9" is unknown or ambiguous/);
    world.remove('/var/lib/ganeti');
    assertExit(await world.gntHa('why', 'h1'), 3);
  });
});

describe('gnt-ha history', { concurrency: 3 }, () => {
  onMaster('prints events oldest first, filtered by node, number and age', {}, async (world) => {
    fence(world, 'h3');
    await monitor(world);
    const lines = (await world.gntHa('history', 'h3')).stdout.trimEnd().split('\n');
    assert.match(lines.at(0) ?? '', /^\d{4}-\S+Z {2}h3\.lab\.test: traffic blocked/);
    assert.match(lines.at(-2) ?? '', /^\d{4}-\S+Z {2}h3\.lab\.test: to be marked offline: h3 was fenced/);
    assert.match(lines.at(-1) ?? '', /h3\.lab\.test: job 1 to mark it offline: .* \[monitor\]$/);
    const last = await world.gntHa('history', '-n', '1', '-o', 'json');
    assert.deepEqual(
      JSON.parse(last.stdout).map(({ event }: { event: string }) => event),
      ['offline-submitted'],
    );
    assert.equal((await world.gntHa('history', 'h2')).stdout, '');
    assert.equal((await world.gntHa('history', '--since', '2099-01-01T00:00Z')).stdout, '');
    assert.equal(
      (await world.gntHa('history', '--since', '1h')).stdout.trimEnd().split('\n').length,
      lines.length,
    );
  });

  inWorld('skips an incomplete line, and prints an entry of a newer version', {}, async (world) => {
    world.put(EVENTS, '{"at":1,"trigger":"monitor","event":"moonrise","text":"full"}\n{"at":2,"trig');
    const run = await world.gntHa('history');
    assert.equal(run.stdout, '1970-01-01T00:00:00Z  moonrise full  [monitor]\n');
  });

  inWorld('rejects an ambiguous time', {}, async (world) => {
    for (const wrong of ['yesterday', '12:00', '-1h']) {
      const run = await world.gntHa('history', `--since=${wrong}`);
      assert.deepEqual([run.code, run.stdout], [64, ''], wrong);
    }
  });
});
