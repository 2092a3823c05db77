// Full mode reports problems of optional parts of a node. They never make the monitor fail.
import assert from 'node:assert/strict';
import { createServer as createHttpServer } from 'node:http';
import { describe } from 'node:test';
import { inWorld } from './in-world.ts';
import { markNode } from './monitor-states.ts';
import type { World } from './world.ts';

const FULL = { parameters: { mode: 'full' } };

/** Starts noded, MonD and luxid on h1, and ConfD on all nodes. The caller closes the returned servers. */
async function wholeNode(world: World): Promise<readonly { close(): unknown }[]> {
  await markNode(world);
  for (const node of ['h1', 'h2', 'h3']) await world.confd(node);
  await world.luxid();
  world.put('/usr/sbin/ganeti-mond', '');
  const host = world.address('h1');
  await world.noded('h1');
  const mond = createHttpServer((_, response) => void response.end('[1]'));
  await new Promise<void>((resolve) => mond.listen(1815, host, resolve));
  return [mond];
}

/** A metad with a process, but without its socket. */
function metad(world: World): void {
  world.put('/proc/4711/comm', 'ganeti-metad\n');
  world.put('/proc/4711/stat', `4711 (ganeti-metad) S 1${' 0'.repeat(40)}\n`);
  world.put('/var/run/ganeti/ganeti-metad.pid', '4711\n');
}

describe('full mode of ganeti-node', { concurrency: 3 }, () => {
  const problems: readonly {
    readonly what: string;
    readonly reason: RegExp;
    readonly prepare: (world: World) => unknown;
  }[] = [
    { what: 'no problem on a healthy node', reason: /^$/, prepare: () => {} },
    {
      what: 'a kvmd that should run but does not',
      reason: /^GNH368 ganeti-kvmd is dead /,
      prepare: (world) => {
        world.put('/usr/sbin/ganeti-kvmd', '');
        world.put('/var/lib/ganeti/ssconf_enabled_user_shutdown', 'True\n');
        world.put('/var/lib/ganeti/ssconf_hypervisor_list', 'kvm\n');
      },
    },
    {
      what: 'a metad that runs but does not answer',
      reason:
        /^GNH369 ganeti-metad is dead .*instances get no metadata\. Run: .*daemon-util stop ganeti-metad$/,
      prepare: metad,
    },
    {
      what: 'no problem if metad is not running',
      reason: /^$/,
      prepare: (world) => {
        metad(world);
        world.remove('/proc/4711/comm');
      },
    },
    {
      what: 'that no file can be written below /var/lib',
      reason: /^GNH371 No file can be written below \/var\/lib .*(EISDIR|EPERM|ENOTEMPTY)/,
      prepare: (world) => world.put('/var/lib/ganeti-ha/write-probe/in-the-way', ''),
    },
  ];

  for (const { what, reason, prepare } of problems) {
    inWorld(`reports ${what}`, {}, async (world) => {
      const servers = await wholeNode(world);
      try {
        await prepare(world);
        const run = await world.run('ganeti-node', 'monitor', FULL);
        assert.match(run.told, reason, run.stderr);
        assert.equal(run.code, run.told === '' ? 0 : 190, run.stderr);
      } finally {
        for (const server of servers) server.close();
      }
    });
  }
});
