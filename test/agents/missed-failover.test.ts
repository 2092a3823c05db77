import assert from 'node:assert/strict';
import { describe } from 'node:test';
import { inWorld } from './in-world.ts';
import { watchingMaster } from './watching-master.ts';
import type { World } from './world.ts';

const H2 = 'h2.lab.test';

/**
 * h1 is the master here, and its luxid works. h2 names itself as master, with a newer configuration that h1 has not
 * received.
 */
async function rival(world: World): Promise<void> {
  await watchingMaster(world);
  world.confdNow(H2, { master: H2, serial: 11 });
  world.pacemaker({});
}

describe('another candidate names itself as master with a newer configuration, while luxid works here', {
  concurrency: 3,
}, () => {
  inWorld('ganeti-master fails if most nodes name that candidate', { candidates: [1, 2] }, async (world) => {
    await rival(world);
    await world.noded(H2, { master: H2 });
    await world.noded('h3.lab.test', { master: H2 });
    const node = await world.run('ganeti-node', 'monitor');
    assert.match(node.told, /^GNH109 .*h2\.lab\.test names h2\.lab\.test, and luxid works here, too/);
    const master = await world.run('ganeti-master', 'monitor');
    assert.equal(master.code, 1);
    assert.match(master.reason, /^GNH109 /);
  });

  for (const { title, third } of [
    { title: 'ganeti-master does not fail if the third node names this node', third: 'h1.lab.test' },
    { title: 'ganeti-master does not fail if the third node does not answer', third: undefined },
  ]) {
    inWorld(title, { candidates: [1, 2] }, async (world) => {
      await rival(world);
      await world.noded(H2, { master: H2 });
      if (third !== undefined) await world.noded('h3.lab.test', { master: third });
      const node = await world.run('ganeti-node', 'monitor');
      assert.match(node.told, /^GNH109 .* submits no jobs/);
      assert.equal((await world.run('ganeti-master', 'monitor')).code, 0);
    });
  }
});
