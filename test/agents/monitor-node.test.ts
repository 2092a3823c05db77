import assert from 'node:assert/strict';
import { mkdirSync, rmSync, symlinkSync } from 'node:fs';
import { describe } from 'node:test';
import { CIB_FILE } from '../../src/pacemaker/cib.ts';
import { inWorld } from './in-world.ts';
import { DOUBT, markNode, type Preparation, RECURRING, votesFor } from './monitor-states.ts';
import type { RunOptions, World, WorldOptions } from './world.ts';

/**
 * Removes `notify` from the clone in the CIB. The agent can see this only in the CIB: a recurring monitor keeps the
 * environment of its first call.
 */
function withoutNotify(world: World): void {
  const node = '<primitive id="ganeti-node" class="ocf" provider="ganeti" type="ganeti-node"/>';
  const resources = `<resources><clone id="ganeti-node-clone">${node}</clone></resources>`;
  world.put(CIB_FILE, `<cib><configuration><nodes/>${resources}</configuration></cib>`);
}

describe('the monitor of ganeti-node', { concurrency: 3 }, () => {
  for (const { what, prepare } of DOUBT) {
    inWorld(`never returns "not running" for a started node if ${what}`, {}, async (world) => {
      await markNode(world);
      await prepare(world);
      const run = await world.run('ganeti-node', 'monitor', RECURRING);
      assert.ok(run.code === 0 || run.code === 190 || run.code === 1, run.stderr);
      if (/ssconf|node list/.test(what)) {
        assert.equal(run.code, 190);
        assert.match(run.reason, /^GNH00[56] /);
      }
    });
  }

  const DEGRADED: readonly {
    readonly what: string;
    readonly reason: RegExp;
    readonly world?: WorldOptions;
    readonly options?: RunOptions;
    readonly prepare: Preparation;
  }[] = [
    {
      what: 'notify is not set on the clone',
      reason: /^GNH204 /,
      prepare: async (world) => {
        await votesFor(world);
        withoutNotify(world);
      },
    },
    {
      what: 'fencing is off',
      reason: /^GNH205 /,
      prepare: async (world) => {
        await votesFor(world);
        world.pacemaker({ stonith: false });
      },
    },
    {
      what: 'this node is offline in Ganeti',
      reason: /^GNH206 /,
      world: { me: 3 },
      prepare: async (world) => {
        for (const node of ['h1', 'h2', 'h3']) await world.confd(node, { roles: { 'h3.lab.test': 2 } });
      },
    },
    {
      what: 'this node is offline in Ganeti and notify is not set: both codes, one remedy',
      reason: /^GNH206 .* \(also: GNH204\)\. .*gnt-ha readmit h3\.lab\.test$/,
      world: { me: 3 },
      prepare: async (world) => {
        withoutNotify(world);
        for (const node of ['h1', 'h2', 'h3']) await world.confd(node, { roles: { 'h3.lab.test': 2 } });
      },
    },
    {
      what: 'crm_mon fails',
      reason: /^GNH301 /,
      prepare: async (world) => {
        await votesFor(world);
        world.behave('crm_mon', 'exits-1');
      },
    },
    {
      what: 'crm_mon prints invalid output',
      reason: /^GNH301 /,
      prepare: async (world) => {
        await votesFor(world);
        world.behave('crm_mon', 'prints-garbage');
      },
    },
    {
      what: 'the Ganeti name of this node is unknown',
      reason: /^GNH007 .*somebody/,
      options: { meta: { on_node: 'somebody' } },
      prepare: votesFor,
    },
  ];

  for (const { what, reason, prepare, world: worldOptions = {}, options = {} } of DEGRADED) {
    inWorld(`returns "degraded" with a reason if ${what}`, worldOptions, async (world) => {
      await markNode(world);
      await prepare(world);
      for (const _ of [1, 2]) {
        const run = await world.run('ganeti-node', 'monitor', options);
        assert.equal(run.code, 190, run.stderr);
        assert.match(run.told, reason);
      }
    });
  }

  const DEAD_MASTER = { name: 'h1', online: false, unclean: true, expectedUp: true };
  inWorld(
    'reports on the other nodes that fencing of the lost master has failed',
    { me: 2 },
    async (world) => {
      await markNode(world);
      for (const node of ['h2', 'h3']) await world.confd(node);
      const pending = { target: 'h1', status: 'pending' } as const;
      world.pacemaker({ nodes: [DEAD_MASTER], fencings: [pending] });
      const first = await world.run('ganeti-node', 'monitor', RECURRING);
      assert.equal(first.code, 0, first.stderr);

      // The membership stays the same. Only the fencing history has a new entry.
      const answer = world.read('/answers/crm_mon') ?? '';
      const failed =
        '<fence_event status="failed" action="off" target="h1" client="c" origin="h2" completed="2026-11-21 03:19:45Z"/>';
      world.put('/answers/crm_mon', answer.replace('</fence_history>', `${failed}</fence_history>`));
      const second = await world.run('ganeti-node', 'monitor', RECURRING);
      assert.equal(second.code, 190, second.stderr);
      assert.match(
        second.reason,
        /^GNH303 h1 is gone .*fencing \(off\) has failed.*stonith history show h1$/,
      );
    },
  );

  inWorld('returns "degraded" until ConfD on this candidate answers', {}, async (world) => {
    await markNode(world);
    for (const node of ['h2', 'h3']) await world.confd(node);
    const silent = await world.run('ganeti-node', 'monitor', RECURRING);
    assert.equal(silent.code, 190, silent.stderr);
    assert.match(silent.told, /^GNH202 /);
    await world.confd('h1');
    const answers = await world.run('ganeti-node', 'monitor', RECURRING);
    assert.equal(answers.code, 0, answers.stderr);
  });
});

describe('the monitor of ganeti-node on a replaced master', { concurrency: 3 }, () => {
  const successor = async (world: World, roles: Readonly<Record<string, number>>): Promise<void> => {
    await markNode(world);
    for (const node of ['h2', 'h3']) {
      await world.confd(node, { master: 'h2.lab.test', serial: 50, roles });
    }
  };

  inWorld('recommends redist-conf if this node is online in Ganeti', {}, async (world) => {
    await successor(world, { 'h1.lab.test': 1 });
    const run = await world.run('ganeti-node', 'monitor', RECURRING);
    assert.equal(run.code, 190, run.stderr);
    assert.match(run.told, /^GNH109 .*redist-conf/);
  });

  inWorld('recommends only gnt-ha readmit if this node is offline in Ganeti', {}, async (world) => {
    await successor(world, { 'h1.lab.test': 2 });
    const run = await world.run('ganeti-node', 'monitor', RECURRING);
    assert.equal(run.code, 190, run.stderr);
    assert.match(run.told, /^GNH206 .*gnt-ha readmit h1\.lab\.test$/);
    assert.doesNotMatch(run.stderr, /GNH109/);
  });
});

inWorld('the monitor of ganeti-node fails if its state file cannot be read', {}, async (world) => {
  const path = `${world.root}/run/ganeti-ha/node.started`;
  mkdirSync(`${world.root}/run/ganeti-ha`, { recursive: true });
  symlinkSync('node.started', path);
  const run = await world.run('ganeti-node', 'monitor', RECURRING);
  assert.equal(run.code, 1, run.stderr);
  assert.match(run.told, /^GNH008 .*ELOOP/);
  rmSync(path);
  assert.equal((await world.run('ganeti-node', 'monitor', RECURRING)).code, 7);
});
