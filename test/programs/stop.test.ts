// The stop of each agent must succeed, also on a full or read-only disk.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { type TestContext, test } from 'node:test';
import { needsRoot } from '../contract/needs-root.ts';
import { type AgentRun, assertExit } from './agent-run.ts';
import { inWorld } from './in-world.ts';
import { hungLuxid } from './monitor-states.ts';
import { withinLimit } from './timing.ts';
import { type AgentName, makeWorld, type RunOptions, type World, type WorldOptions } from './world.ts';

const STOP_LIMIT_MS = 1000;
const STARTED = {
  'ganeti-node': '/run/ganeti-ha/node.started',
  'ganeti-master': '/run/ganeti-ha/master.started',
  'ganeti-master-promotable': '/run/ganeti-ha/promotable.started',
};

/** Skips tests that mount file systems in their own namespace, if this is not possible here. */
const needsMounts = { skip: needsRoot };

interface State {
  readonly name: string;
  readonly world?: WorldOptions;
  readonly options?: RunOptions;
  prepare?(world: World): void | Promise<void>;
}

const STATES: readonly State[] = [
  { name: 'on the master' },
  { name: 'on a node that is not master', world: { master: 2 } },
  { name: 'on a node without Ganeti', world: { ganeti: 'absent' } },
  { name: 'on a node that is not in a Ganeti cluster', world: { ganeti: 'unused' } },
  {
    name: 'without ssconf_master_node',
    prepare: (world) => world.remove('/var/lib/ganeti/ssconf_master_node'),
  },
  {
    name: 'with garbage in ssconf',
    prepare: (world) => world.put('/var/lib/ganeti/ssconf_master_node', '\0\x01\n\nh1 h2\n'),
  },
  {
    name: 'with a luxid that accepts connections and never answers',
    prepare: hungLuxid,
  },
  { name: 'with a crm_node and a crm_mon that hang', prepare: (world) => hangPacemaker(world) },
  {
    name: 'without Pacemaker’s programs',
    prepare: (world) => {
      for (const name of ['crm_mon', 'crm_node', 'attrd_updater']) world.remove(`/usr/sbin/${name}`);
    },
  },
  {
    name: "with FIFOs instead of Ganeti's pid files",
    prepare: (world) => {
      for (const daemon of ['luxid', 'wconfd', 'rapi']) {
        execFileSync('mkfifo', [`${world.root}/var/run/ganeti/ganeti-${daemon}.pid`]);
      }
    },
  },
  { name: 'without quorum', prepare: (world) => world.pacemaker({ quorum: false }) },
  { name: 'with invalid parameters', options: { parameters: { non_candidate: 'half' } } },
  { name: 'without environment variables', options: { bare: true } },
];

for (const agent of ['ganeti-node', 'ganeti-master', 'ganeti-master-promotable'] as const) {
  for (const { name, world: worldOptions = {}, options, prepare } of STATES) {
    for (const isStarted of [true, false]) {
      inWorld(
        `${agent} stop succeeds within a second ${name}, ${isStarted ? 'started' : 'not started'}`,
        worldOptions,
        async (world) => {
          await prepare?.(world);
          const stop = await withinLimit(world, agent, STOP_LIMIT_MS, () => {
            if (isStarted) world.put(STARTED[agent], '1\n');
            return world.run(agent, 'stop', options);
          });
          assert.deepEqual([stop.code, stop.stdout, stop.reason], [0, '', '']);
          assert.equal(world.read(STARTED[agent]), undefined);
        },
      );
    }
  }

  inWorld(`${agent} stop succeeds if its log cannot be written`, {}, async (world) => {
    world.put(STARTED[agent], '1\n');
    // The invalid parameter makes the agent write to the log.
    const stop = await world.run(agent, 'stop', {
      parameters: { non_candidate: 'half' },
      wrapper: ['sh', '-c', 'exec "$@" 2>/dev/full', 'sh'],
    });
    assertExit(stop, 0);
    assert.equal(world.read(STARTED[agent]), undefined);
  });

  inWorld(`${agent} stop succeeds on an instance that is already stopped`, {}, async (world) => {
    world.put(STARTED[agent], '1\n');
    for (let times = 0; times < 3; times++) assertExit(await world.run(agent, 'stop'), 0);
    assertExit(await world.run(agent, 'monitor'), 7);
  });

  test(`${agent} stop succeeds on a full disk, and removes its marker`, needsMounts, async (t) => {
    assert.equal((await inNamespace(t, agent, FULL_DISK)).stdout, 'gone\n');
  });

  test(`${agent} stop succeeds on a read-only disk, and reports its marker`, needsMounts, async (t) => {
    const { stdout, stderr } = await inNamespace(t, agent, READ_ONLY);
    assert.equal(stdout, 'there\n');
    assert.match(stderr, /GNH008 .*EROFS/);
  });
}

function hangPacemaker(world: World): void {
  world.behave('crm_node', 'hangs');
  world.behave('crm_mon', 'hangs');
}

/** $R is the test root. The marker is on the file system that gets full. */
const FULL_DISK = `
mkdir -p $R/run $R/var/lib/ganeti-ha
mount -t tmpfs -o size=64k none $R/run
mkdir $R/run/ganeti-ha
echo 1 >$MARKER
mount --bind $R/run $R/var/lib/ganeti-ha
cat /dev/zero >$R/run/filler 2>/dev/null`;

const READ_ONLY = `
mkdir -p $R/run/ganeti-ha $R/var/lib/ganeti-ha
echo 1 >$MARKER
for folder in run var; do mount --bind $R/$folder $R/$folder; mount -o remount,bind,ro $R/$folder; done`;

/** Runs a stop after `prepare`. Its output says whether the marker of the started role is still there. */
async function inNamespace(t: TestContext, agent: AgentName, prepare: string): Promise<AgentRun> {
  const world = await makeWorld();
  t.after(() => world.close());
  const marker = `${world.root}${STARTED[agent]}`;
  const script = `R=${world.root} MARKER=${marker}${prepare}
"$@"; code=$?
if [ -e "$MARKER" ]; then echo there; else echo gone; fi
exit $code`;
  const wrapper = ['unshare', '--mount', 'sh', '-c', script, 'sh'];
  const vars = { PATH: '/usr/sbin:/usr/bin:/sbin:/bin' };
  const stop = await withinLimit(world, agent, STOP_LIMIT_MS, () =>
    world.run(agent, 'stop', { wrapper, vars }),
  );
  assertExit(stop, 0, /^$/);
  return stop;
}
