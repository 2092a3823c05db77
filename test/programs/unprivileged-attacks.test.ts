// Attacks by another user of this host, or by another machine. None of them may make a node fail, stop or get fenced.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { rmSync, symlinkSync } from 'node:fs';
import { createServer as createHttpServer } from 'node:http';
import { connect, createServer } from 'node:net';
import { describe } from 'node:test';
import { createServer as createTlsServer } from 'node:tls';
import { certificate } from '../src/ganeti/machine.ts';
import { assertExit } from './agent-run.ts';
import { inWorld } from './in-world.ts';
import { FULL, markMaster, markNode, votesFor } from './monitor-states.ts';
import { fence, gone, monitor, offlined, onMaster } from './watching-master.ts';
import type { World } from './world.ts';

const DAEMONS = ['luxid', 'wconfd', 'rapi', 'noded', 'confd'];

/** Accepts connections to the port of noded and never answers, like the kernel does for a busy daemon. */
function unresponsiveServer(world: World, node: string): Promise<void> {
  return world.listen(createServer(), node, 1811);
}

async function healthyNode(world: World): Promise<void> {
  await markNode(world);
  await votesFor(world);
  await world.luxid();
}

describe('attacks by local users and other machines', { concurrency: 3 }, () => {
  inWorld('FIFOs in place of pid files make neither monitor nor stop fail', {}, async (world) => {
    await healthyNode(world);
    await markMaster(world);
    for (const daemon of DAEMONS) {
      const path = `${world.root}/var/run/ganeti/ganeti-${daemon}.pid`;
      rmSync(path, { force: true });
      execFileSync('mkfifo', [path]);
    }
    for (const [agent, action] of [
      ['ganeti-node', 'monitor'],
      ['ganeti-master', 'monitor'],
      ['ganeti-master', 'stop'],
      ['ganeti-node', 'stop'],
    ] as const) {
      const run = await world.run(agent, action);
      assert.ok(run.code === 0 || run.code === 190, `${agent} ${action}: ${run.code} ${run.stderr}`);
    }
  });

  inWorld('idle connections that keep noded busy make neither monitor nor start fail', {}, async (world) => {
    await healthyNode(world);
    await unresponsiveServer(world, 'h1');
    // The agent has to see the idle connections, so it reads the kernel's real table.
    rmSync(`${world.root}/proc/net`, { recursive: true, force: true });
    symlinkSync('/proc/net', `${world.root}/proc/net`);
    const idle = Array.from({ length: 60 }, () => connect(1811, world.address('h1')).on('error', () => {}));
    await Promise.all(idle.map((socket) => once(socket, 'connect')));
    assertExit(await monitor(world, FULL), 190, /^GNH208 ganeti-noded is busy .*nothing was done/);
    assertExit(await world.run('ganeti-node', 'start', FULL), 0);
    assert.deepEqual(world.calls('daemon-util'), []);
  });

  inWorld(
    'so many sockets that the kernel lists too much make no daemon look dead or hung',
    {},
    async (world) => {
      await healthyNode(world);
      await unresponsiveServer(world, 'h1');
      rmSync(`${world.root}/proc/net`, { recursive: true, force: true });
      for (const protocol of ['tcp', 'udp']) {
        world.put(
          `/proc/net/${protocol}`,
          `${' 0: 0100007F:9C40 00000000:0000 07 0:0'.padEnd(149)}\n`.repeat(20_000),
        );
        world.put(`/proc/net/${protocol}6`, 'header\n');
      }
      assertExit(await monitor(world, FULL), 190, /^GNH208 ganeti-noded is busy .*too many sockets/);
    },
  );

  inWorld('another process on the port of a stopped noded is not mistaken for noded', {}, async (world) => {
    await healthyNode(world);
    world.remove('/var/run/ganeti/ganeti-noded.pid');
    const own = await certificate(world.root);
    const stranger = createTlsServer(own, (socket) => void socket.on('error', () => {}));
    await world.listen(stranger, 'h1', 1811);
    const run = await monitor(world, FULL);
    assertExit(run, 1, /^GNH201 ganeti-noded is dead .*another process uses TCP port 1811/);
  });

  onMaster('another machine at its address does not keep a fenced node online', {}, async (world, luxid) => {
    await unresponsiveServer(world, 'h3');
    fence(world, 'h3');
    const run = await monitor(world);
    assert.deepEqual(offlined(luxid), ['h3.lab.test'], run.stderr);
    assert.match(run.stderr, /GNH209 Another machine answers at the address of h3\.lab\.test/);
  });

  onMaster(
    'a node without confirmed fencing is not marked offline while its address accepts connections',
    { tags: ['ocf:node-offline:evidence:lost'] },
    async (world, luxid) => {
      await unresponsiveServer(world, 'h3');
      world.pacemaker({
        nodes: [{ name: 'h3', online: false, unclean: true, expectedUp: true }],
        stonith: false,
      });
      const run = await monitor(world);
      assert.deepEqual(offlined(luxid), [], run.stderr);
    },
  );

  inWorld('the monitor reads at most 4 MiB of an endless answer', {}, async (world) => {
    await healthyNode(world);
    await world.noded('h1');
    world.put('/usr/sbin/ganeti-mond', '');
    const mond = createHttpServer((_, response) => {
      const flood = (): void => {
        while (response.writable && response.write('x'.repeat(65_536)));
        response.once('drain', flood);
      };
      flood();
    });
    await world.listen(mond, 'h1', 1815);
    const run = await monitor(world, FULL);
    assertExit(run, 190, /^GNH113 ganeti-mond is refusing .*longer than 4194304 bytes/);
  });

  onMaster('nodes named __proto__ or constructor do not break the monitor', {}, async (world, luxid) => {
    const named = [{ name: '__proto__' }, { name: 'constructor', online: false }];
    world.pacemaker({ nodes: [...named, ...gone('h3')], fencings: [{ target: 'h3' }] });
    const run = await monitor(world);
    assert.doesNotMatch(run.stderr, /GNH011/);
    assert.deepEqual(offlined(luxid), ['h3.lab.test'], run.stderr);
  });
});
