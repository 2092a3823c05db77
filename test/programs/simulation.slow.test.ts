// How the files in simulate.d change what the real programs do.

import assert from 'node:assert/strict';
import { describe } from 'node:test';
import { type AgentRun, assertExit } from './agent-run.ts';
import { inWorld } from './in-world.ts';
import { FULL, markMaster, markNode, PROBE, votesFor } from './monitor-states.ts';
import { fence, monitor } from './watching-master.ts';
import type { AgentName, RunOptions, World } from './world.ts';

interface Setup extends RunOptions {
  /** The number of this node. h1 is the master. */
  readonly me?: number;
  readonly isH3Fenced?: boolean;
}

const STRICT_PROBE: Setup = { ...PROBE, parameters: { non_candidate: 'error' }, me: 2 };

/** Each condition with an action that it changes, the exit codes without and with its file, and the reason. */
const CASES: readonly [AgentName, string, string, number, number, string, Setup?][] = [
  ['ganeti-node', 'monitor-fails', 'monitor', 0, 1, 'GNH009'],
  ['ganeti-node', 'start-fails', 'start', 0, 1, 'GNH009'],
  ['ganeti-node', 'stop-fails', 'stop', 0, 1, 'GNH009'],
  ['ganeti-node', 'luxi-hangs', 'monitor', 0, 190, 'GNH302', { isH3Fenced: true }],
  ['ganeti-node', 'fencing-unproven', 'monitor', 0, 190, 'GNH303', { isH3Fenced: true }],
  ['ganeti-master', 'monitor-fails', 'monitor', 0, 1, 'GNH009'],
  ['ganeti-master', 'start-fails', 'start', 0, 1, 'GNH009'],
  ['ganeti-master', 'stop-fails', 'stop', 0, 1, 'GNH009'],
  ['ganeti-master', 'master-daemon-down', 'monitor', 0, 1, 'GNH111', FULL],
  ['ganeti-master', 'master-ip-missing', 'monitor', 0, 1, 'GNH114', FULL],
  ['ganeti-master', 'luxi-hangs', 'monitor', 0, 1, 'GNH111', FULL],
  ['ganeti-master', 'votes-unreachable', 'monitor', 0, 1, 'GNH110', PROBE],
  ['ganeti-master', 'not-candidate', 'start', 0, 1, 'GNH101', { me: 2 }],
  ['ganeti-master', 'not-candidate', 'monitor', 7, 5, 'GNH101', STRICT_PROBE],
];

describe('a simulation file', { concurrency: 3 }, () => {
  for (const [agent, condition, action, normal, simulated, reason, setup = {}] of CASES) {
    const { me = 1, isH3Fenced = false } = setup;
    const runOnHealthyNode = async (world: World): Promise<AgentRun> => {
      await votesFor(world);
      await world.luxid();
      await markNode(world);
      if (me === 1) await markMaster(world);
      if (isH3Fenced) {
        await world.run('ganeti-node', 'start');
        fence(world, 'h3');
      }
      return await world.run(agent, action, setup);
    };
    inWorld(`${action} of ${agent} ends with ${normal} without ${condition}`, { me }, async (world) => {
      const run = await runOnHealthyNode(world);
      assertExit(run, normal);
      assert.doesNotMatch(run.stderr, /SIMULATED/);
    });
    inWorld(`${agent}.${condition} makes ${action} end with ${simulated}`, { me }, async (world) => {
      world.simulate(`${agent}.${condition}`);
      const run = await runOnHealthyNode(world);
      assertExit(run, simulated);
      assert.match(run.reason, new RegExp(`^SIMULATED ${reason} `));
    });
  }

  inWorld('not-candidate sets the node attribute to false', { me: 2 }, async (world) => {
    await votesFor(world);
    world.simulate('not-candidate');
    await world.run('ganeti-node', 'start');
    assert.deepEqual(
      world.calls('attrd_updater').map(({ args }) => args.at(-1)),
      ['false'],
    );
  });

  inWorld('is reported before real problems', { size: 7 }, async (world) => {
    await votesFor(world);
    await world.luxid();
    await world.run('ganeti-node', 'start');
    fence(world, 'h2', 'h3', 'h4');
    world.simulate('luxi-hangs');
    const run = await monitor(world, { addTags: ['ocf:node-offline:max:1'] });
    assert.match(run.reason, /^SIMULATED GNH302 /);
    assert.match(run.reason, /GNH304/);
  });

  inWorld('for one agent does not affect the other', {}, async (world) => {
    world.simulate('ganeti-master.stop-fails');
    assertExit(await world.run('ganeti-node', 'stop'), 0);
  });

  inWorld('without an agent name affects both agents', {}, async (world) => {
    world.simulate('stop-fails');
    assertExit(await world.run('ganeti-node', 'stop'), 1);
    assertExit(await world.run('ganeti-master', 'stop'), 1);
  });

  inWorld('that is writable for others is rejected, and named in the log', {}, async (world) => {
    world.put('/etc/ganeti-ha/simulate.d/ganeti-node.stop-fails', '', 0o666);
    const run = await world.run('ganeti-node', 'stop');
    assertExit(run, 0);
    assert.match(run.stderr, /GNH010 .*ganeti-node\.stop-fails/);
  });

  for (const agent of ['ganeti-node', 'ganeti-master'] as const) {
    inWorld(`with a very long duration does not make stop of ${agent} fail`, {}, async (world) => {
      world.simulate(`${agent}.monitor-fails`, 'for 99999999999h');
      assertExit(await world.run(agent, 'stop'), 0, /^$/);
    });

    inWorld(`with a misspelt name is reported by ${agent}`, {}, async (world) => {
      world.simulate('ganeti-node.moniter-fails');
      assert.match(
        (await world.run(agent, 'stop')).stderr,
        /GNH010 .*moniter-fails is not the name of a condition/,
      );
    });
  }
});
