// The monitor of ganeti-node, with real processes and files.

import assert from 'node:assert/strict';
import { mkdirSync, rmSync, symlinkSync } from 'node:fs';
import { createServer as createHttpServer } from 'node:http';
import { describe } from 'node:test';
import { CIB_FILE } from '../../src/pacemaker/cib.ts';
import { assertExit } from './agent-run.ts';
import { inWorld } from './in-world.ts';
import { DOUBT, FULL, markNode, type Preparation, votesFor } from './monitor-states.ts';
import { fence, monitor, onMaster, postStop } from './watching-master.ts';
import type { RunOptions, World } from './world.ts';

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
  for (const [title, , prepare] of DOUBT) {
    inWorld(`never returns "not running" for a started node if ${title}`, {}, async (world) => {
      await markNode(world);
      await prepare(world);
      const run = await monitor(world);
      assert.ok(run.code === 0 || run.code === 190 || run.code === 1, run.stderr);
      if (/ssconf|node list/.test(title)) {
        assertExit(run, 190);
        assert.match(run.reason, /^GNH00[56] /);
      }
    });
  }

  const offline = (world: World): void => {
    for (const node of world.nodes) world.confdNow(node, { roles: { 'h3.lab.test': 2 } });
  };
  const offlineWithoutNotify = (world: World): void => {
    offline(world);
    withoutNotify(world);
  };
  const BOTH = /^GNH330 .* \(also: GNH204\)\. .*gnt-ha readmit --bring-back h3\.lab\.test$/;
  const DEGRADED: readonly [what: string, me: number, RegExp, Preparation, RunOptions?][] = [
    ['notify is not set on the clone', 1, /^GNH204 /, withoutNotify],
    ['fencing is off', 1, /^GNH205 /, (world) => world.pacemaker({ stonith: false })],
    ['this node is offline in Ganeti', 3, /^GNH330 /, offline],
    ['this node is offline and notify is not set', 3, BOTH, offlineWithoutNotify],
    ['crm_mon fails', 1, /^GNH301 /, (world) => world.behave('crm_mon', 'exits-1')],
    ['crm_mon prints invalid output', 1, /^GNH301 /, (world) => world.behave('crm_mon', 'prints-garbage')],
    ['its Ganeti name is unknown', 1, /^GNH007 .*somebody/, () => {}, { meta: { on_node: 'somebody' } }],
  ];
  for (const [title, ownNumber, reason, prepare, options] of DEGRADED) {
    inWorld(`returns "degraded" with a reason if ${title}`, { me: ownNumber }, async (world) => {
      await markNode(world);
      await votesFor(world);
      await prepare(world);
      for (const _ of [1, 2]) assertExit(await monitor(world, options), 190, reason);
    });
  }
});

inWorld('the monitor of ganeti-node fails if its state file cannot be read', {}, async (world) => {
  const path = `${world.root}/run/ganeti-ha/node.started`;
  mkdirSync(`${world.root}/run/ganeti-ha`, { recursive: true });
  symlinkSync('node.started', path);
  assertExit(await monitor(world), 1, /^GNH008 .*ELOOP/);
  rmSync(path);
  assertExit(await monitor(world), 7);
});

/** A metad with a process, but without its socket. */
function metad(world: World): void {
  world.put('/proc/4711/comm', 'ganeti-metad\n');
  world.put('/proc/4711/stat', `4711 (ganeti-metad) S 1${' 0'.repeat(40)}\n`);
  world.put('/var/run/ganeti/ganeti-metad.pid', '4711\n');
}

function stoppedMetad(world: World): void {
  metad(world);
  world.remove('/proc/4711/comm');
}

function enableKvmd(world: World): void {
  world.put('/usr/sbin/ganeti-kvmd', '');
  world.put('/var/lib/ganeti/ssconf_enabled_user_shutdown', 'True\n');
  world.put('/var/lib/ganeti/ssconf_hypervisor_list', 'kvm\n');
}

describe('full mode of ganeti-node never fails for an optional part', { concurrency: 3 }, () => {
  const problems: readonly [string, Preparation, RegExp?][] = [
    ['no problem on a healthy node', () => {}],
    ['no problem if metad is not running', stoppedMetad],
    ['a kvmd that should run but does not', enableKvmd, /^GNH368 ganeti-kvmd is dead /],
    [
      'a metad that runs but does not answer',
      metad,
      /^GNH113 ganeti-metad is dead .*instances get no metadata\. Run: .*daemon-util stop ganeti-metad$/,
    ],
  ];
  for (const [title, prepare, reason] of problems) {
    inWorld(`it reports ${title}`, {}, async (world) => {
      await markNode(world);
      await votesFor(world);
      await world.luxid();
      await world.noded('h1');
      world.put('/usr/sbin/ganeti-mond', '');
      const mond = createHttpServer((_, response) => void response.end('[1]'));
      await world.listen(mond, 'h1', 1815);
      await prepare(world);
      assertExit(await monitor(world, FULL), reason === undefined ? 0 : 190, reason ?? /^$/);
    });
  }
});

describe('both agents at the same time', () => {
  inWorld('submit only one job for a fenced node', {}, async (world) => {
    await votesFor(world);
    const luxid = await world.luxid();
    // luxid answers slowly. So without a lock, each agent would find no job yet and submit its own.
    luxid.delayMs = 300;
    await world.run('ganeti-node', 'start');
    fence(world, 'h3');
    const runs = await Promise.all([
      world.run('ganeti-node', 'notify', { meta: postStop('h3') }),
      world.run('ganeti-master', 'start', { meta: { timeout: '300000' } }),
      monitor(world),
    ]);
    assert.deepEqual(
      runs.map(({ code }) => code),
      [0, 0, 0],
      runs.map(({ stderr }) => stderr).join('\n'),
    );
    assert.deepEqual(
      luxid.jobs.map(({ ops }) => ops.map(({ node_name }) => node_name)),
      [['h3.lab.test']],
    );
    assert.equal(world.read('/run/ganeti-ha/pass.lock'), undefined);
  });
});

onMaster('the monitor succeeds if the saved observations contain an invalid timestamp', {}, async (world) => {
  fence(world, 'h3');
  await monitor(world);
  const path = '/run/ganeti-ha/observations.json';
  world.put(path, (world.read(path) ?? '').replace(/"firstSeenMs":\d+/g, '"firstSeenMs":1e20'));
  world.remove('/run/ganeti-ha/unchanged.json');
  const run = await monitor(world);
  assert.ok(run.code === 0 || run.code === 190, run.stderr);
});
