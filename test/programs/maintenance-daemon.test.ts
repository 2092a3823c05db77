// When the maintenance daemon starts and when it ends. What it repairs: repair-daemon.slow.test.ts.

import assert from 'node:assert/strict';
import { hostname } from 'node:os';
import { describe } from 'node:test';
import { runMaintenanceDaemon } from '../../src/daemon/daemon.ts';
import type { Env } from '../../src/env/env.ts';
import { isSameProcessRunning } from '../../src/env/process.ts';
import { createRealEnv } from '../../src/env/real.ts';
import { readOcfCall } from '../../src/ocf/call.ts';
import { SUCCESS } from '../../src/ocf/result.ts';
import { NO_SIMULATED_FAULTS } from '../../src/ocf/simulation.ts';
import { monitor } from '../../src/ocf-actions/master-monitor.ts';
import { assertExit, runAgent } from './agent-run.ts';
import { inWorld } from './in-world.ts';
import { NO_VOTING } from './maintenance-daemon.ts';
import { markMaster } from './monitor-states.ts';
import { cibNodesXml } from './pacemaker-xml.ts';
import { until } from './wait-until.ts';
import { MAINTD_PID_FILE, type World } from './world.ts';

describe('the monitor of a master without a living maintenance daemon', { concurrency: 2 }, () => {
  inWorld('starts ganeti-maintd', { maintained: false }, async (world) => {
    await markMaster(world);
    assertExit(await world.run('ganeti-master', 'monitor'), 0, /^$/);
    assert.deepEqual(
      world.calls().map(({ program, args }) => [program, args]),
      [['ganeti-maintd', NO_VOTING]],
    );
  });

  inWorld('starts ganeti-maintd if only the file of a dead daemon is left', {}, async (world) => {
    await markMaster(world);
    world.put(MAINTD_PID_FILE, '4194305 1\n');
    assertExit(await world.run('ganeti-master', 'monitor'), 0);
    assert.equal(world.calls('ganeti-maintd').length, 1);
  });

  inWorld('does not kill a ganeti-maintd that starts slowly', { maintained: false }, async (world) => {
    await markMaster(world);
    world.behave('ganeti-maintd', 'takes-6-s');
    assertExit(await world.run('ganeti-master', 'monitor', { meta: { timeout: '30000' } }), 0);
  });

  inWorld('returns "degraded" as long as ganeti-maintd fails', { maintained: false }, async (world) => {
    await markMaster(world);
    world.behave('ganeti-maintd', 'exits-1');
    const run = await world.run('ganeti-master', 'monitor');
    assertExit(run, 190);
    assert.match(run.reason, /^GNH408 ganeti-maintd does not start \(exit code 1 .* See: gnt-ha status$/);
    world.behave('ganeti-maintd', undefined);
    assertExit(await world.run('ganeti-master', 'monitor'), 0);
  });
});

inWorld(
  'a monitor in partial mode sees the progress of the maintenance daemon without starting a program',
  {},
  async (world) => {
    await markMaster(world);
    const real = createRealEnv({ GANETI_HA_ROOT: world.root }, () => {});
    const reads: string[] = [];
    const env: Env = {
      ...real,
      files: {
        ...real.files,
        read: (path, maxBytes) => {
          reads.push(path);
          return real.files.read(path, maxBytes);
        },
      },
      host: {
        ...real.host,
        processStart: (pid) => {
          reads.push(`/proc/${pid}/stat`);
          return real.host.processStart(pid);
        },
      },
      run: ({ program }) => assert.fail(`${program} was started`),
    };
    const vars = { OCF_RESKEY_CRM_meta_interval: '20000', OCF_RESKEY_CRM_meta_on_node: world.me };
    const result = await monitor({
      env,
      call: readOcfCall('ganeti-master', ['monitor'], vars),
      simulations: NO_SIMULATED_FAULTS,
    });
    assert.equal(result, SUCCESS);
    assert.deepEqual(reads, [
      '/var/lib/ganeti/ssconf_master_node',
      MAINTD_PID_FILE,
      `/proc/${process.pid}/stat`,
      `/proc/${process.pid}/stat`,
      '/run/ganeti-ha/maintd.progress',
      '/proc/uptime',
      '/run/ganeti-ha/maintd.restarts',
      '/var/lib/ganeti/ssconf_cluster_tags',
    ]);
  },
);

/** Without repairs the daemon submits no jobs. */
const IDLE = { tags: ['ocf:repair:off'] };

/** The daemon reads there which Ganeti node this host is. */
function putCib(world: World): void {
  const cib = `<cib><configuration>${cibNodesXml(hostname(), world.me)}</configuration></cib>`;
  world.put('/var/lib/pacemaker/cib/cib.xml', cib);
}

async function untilStarted(world: World): Promise<string> {
  await until(() => world.read(MAINTD_PID_FILE) !== undefined, 'the file of the maintenance daemon');
  return world.read(MAINTD_PID_FILE) ?? '';
}

describe('the maintenance daemon', { concurrency: 2 }, () => {
  inWorld('exits with 11 on a node that is not the master', { master: 2 }, async (world) => {
    const daemon = world.maintenanceDaemon();
    assert.equal(await daemon.ended, 11, daemon.log());
    assert.equal(world.read(MAINTD_PID_FILE), undefined);
  });

  inWorld('moves and closes its port when the web tags change', IDLE, async (world) => {
    const address = world.address('h1');
    const setPort = (port: number): void => {
      const tags = [...IDLE.tags, `ocf:web:address:${address}`, `ocf:web:port:${port}`];
      world.put('/var/lib/ganeti/ssconf_cluster_tags', `${tags.join('\n')}\n`);
    };
    const isOpen = async (port: number) =>
      (await createRealEnv({}, () => {}).net.probeTcp(address, port, 5_000)).kind === 'ok';
    setPort(18_161);
    world.maintenanceDaemon();
    await until(() => isOpen(18_161), 'the first port');
    setPort(18_162);
    await until(() => isOpen(18_162), 'the second port');
    setPort(0);
    await until(async () => !(await isOpen(18_161)) && !(await isOpen(18_162)), 'closed ports');
  });

  inWorld(
    'reports a web address on which it cannot listen',
    { tags: [...IDLE.tags, 'ocf:web:address:203.0.113.9'] },
    async (world) => {
      world.maintenanceDaemon();
      const read = () => world.read('/run/ganeti-ha/problems/own-web.json') ?? '';
      await until(() => /GNH113.*not served.*EADDRNOTAVAIL/.test(read()), 'the problem');
    },
  );

  inWorld('ends when ssconf names another master', IDLE, async (world) => {
    const daemon = world.maintenanceDaemon();
    await untilStarted(world);
    world.put('/var/lib/ganeti/ssconf_master_node', 'h2.lab.test\n');
    assert.equal(await daemon.ended, 11, daemon.log());
  });

  inWorld(
    'exits with 11 if most nodes do not confirm the master',
    { ...IDLE, maintained: false },
    async (world) => {
      putCib(world);
      const warnings: string[] = [];
      const real = createRealEnv({ GANETI_HA_ROOT: world.root }, (_, text) => void warnings.push(text));
      const env: Env = { ...real, clock: { ...real.clock, sleep: async () => {} } };
      assert.equal(await runMaintenanceDaemon(env), 11);
      assert.match(warnings.join(' '), /most nodes do not confirm that this node is the master/);
      assert.equal(world.read(MAINTD_PID_FILE), undefined);
    },
  );

  inWorld('refuses to start while another one runs', IDLE, async (world) => {
    const first = world.maintenanceDaemon();
    const owner = await untilStarted(world);
    const second = world.maintenanceDaemon();
    assert.equal(await second.ended, 1);
    assert.match(second.log(), / error: .*already runs/);
    assert.equal(world.read(MAINTD_PID_FILE), owner);
    await first.kill();
    const third = world.maintenanceDaemon();
    await until(() => world.read(MAINTD_PID_FILE) !== owner, 'a daemon in place of the killed one');
    assert.equal(Number.parseInt(world.read(MAINTD_PID_FILE) ?? '', 10), third.pid);
  });

  inWorld(
    'runs in the background without -f, until ganeti-master stop deletes its file',
    { ...IDLE, maintained: false },
    async (world) => {
      putCib(world);
      const run = await runAgent('ganeti-maintd', NO_VOTING, { GANETI_HA_ROOT: world.root });
      assert.deepEqual([run.code, run.stdout, run.stderr], [0, '', '']);
      const owner = await untilStarted(world);
      await markMaster(world);
      assertExit(await world.run('ganeti-master', 'stop'), 0);
      assert.equal(world.read(MAINTD_PID_FILE), undefined);
      const env = createRealEnv({}, () => {});
      await until(() => !isSameProcessRunning(env, owner), 'the end of the daemon');
      assert.match(world.read('/var/log/ganeti-ha/maintd.log') ?? '', /the maintenance daemon ends/);
    },
  );
});
