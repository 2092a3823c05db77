// The settings of balancing, when hbal runs and with which arguments, and what becomes of its failures.

import assert from 'node:assert/strict';
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { describe, it, test } from 'node:test';
import {
  type BalancingResult,
  balanceCluster,
  loadInstanceMoveEvents,
} from '../../../src/balancing/balance.ts';
import {
  type BalanceSettings,
  type BalancingFacts,
  type BalancingPlan,
  planBalancing,
  readBalanceSettings,
} from '../../../src/balancing/rules.ts';
import { listIgnoredTags } from '../../../src/cluster/rules/setting-tags.ts';
import type { Env } from '../../../src/env/env.ts';
import { LUXI_SOCKET_PATH } from '../../../src/env/paths.ts';
import { createRealEnv } from '../../../src/env/real.ts';
import { GANETI_CONFIG_FILE } from '../../../src/ganeti/ssconf.ts';
import { formatRollingMaintenanceDoneTag } from '../../../src/maintenance/rules/rolling.ts';
import type { RepairFacts, RepairInstance } from '../../../src/repair/facts.ts';
import { describeLogEntry } from '../../../src/state/event-texts.ts';
import { formatConfigData } from '../../luxi-cluster/config-data.ts';
import type { ClusterOpcode } from '../../luxi-cluster/opcode.ts';
import { type LuxiCluster, luxiCluster } from '../../luxi-cluster/server.ts';
import { scriptRoot } from '../env/scripts.ts';
import { permissionContextWith } from '../permissions/contexts.ts';
import {
  clusterOf,
  instance,
  job,
  offliningBy,
  P,
  planned,
  STATES,
  withObserved,
} from '../repair/small-cluster.ts';

const SETTINGS: BalanceSettings = {
  threshold: 0.1,
  intervalSeconds: 600,
  diskMoves: false,
  load: undefined,
};

describe('the settings of balancing', () => {
  const ON = 'ocf:balance:on';

  for (const tags of [[], ['production'], ['ocf:balance:threshold:1']]) {
    it(`are missing with the tags [${tags.join(', ')}], so it is off`, () => {
      assert.equal(readBalanceSettings(tags), undefined);
    });
  }

  it('have defaults', () => {
    assert.deepEqual(readBalanceSettings(['production', ON]), SETTINGS);
  });

  it('come from the cluster tags', () => {
    const tags = ['on', 'threshold:0.25', 'interval:3600', 'disk-moves', 'load:mond'];
    assert.deepEqual(readBalanceSettings(tags.map((word) => `ocf:balance:${word}`)), {
      threshold: 0.25,
      intervalSeconds: 3600,
      diskMoves: true,
      load: 'mond',
    });
  });

  it('move fewer instances if two tags contradict each other', () => {
    const words = ['threshold:0.2', 'threshold:0.5', 'interval:900', 'interval:7200', 'load:mond-xen'];
    const tags = [ON, ...words.map((word) => `ocf:balance:${word}`), 'ocf:balance:load:mond'];
    const settings = readBalanceSettings(tags);
    const expected = { threshold: 0.5, intervalSeconds: 7200, diskMoves: false, load: 'mond-xen' };
    assert.deepEqual(settings, expected);
    assert.deepEqual(
      listIgnoredTags(tags).map(({ topic }) => topic),
      ['ocf:balance:interval:900', 'ocf:balance:load:mond', 'ocf:balance:threshold:0.2'],
    );
  });

  for (const [word, why] of [
    ['threshold:', 'its value must be a number from 0.01 to 1000'],
    ['threshold:0', 'its value must be a number from 0.01 to 1000'],
    ['threshold:.5', 'its value must be a number from 0.01 to 1000'],
    ['threshold:1e2', 'its value must be a number from 0.01 to 1000'],
    ['interval:60', 'its value must be a number from 600 to 86400'],
    ['interval:10min', 'its value must be a number from 600 to 86400'],
    ['disk-moves:on', 'there is no such setting'],
    ['load:cpu', 'its value must be mond-xen or mond'],
    ['', 'there is no such setting'],
  ] as const) {
    it(`ignore the tag ocf:balance:${word}, with a warning`, () => {
      const tag = `ocf:balance:${word}`;
      assert.deepEqual(readBalanceSettings([ON, tag]), SETTINGS);
      assert.equal(listIgnoredTags([ON, tag])[0]?.text, `The cluster tag ${tag} has no effect: ${why}`);
    });
  }
});

/** An instance that may move between h3 and h4, the two online nodes of the cluster. */
function movable(name: string, given: Partial<RepairInstance> = {}): RepairInstance {
  return instance(name, { primary: 'h3.lab.test', ...given });
}

function decide(facts: RepairFacts, rest: Partial<BalancingFacts> = {}): BalancingPlan {
  return planBalancing({
    settings: SETTINGS,
    facts,
    plan: planned(facts),
    lastMs: 0,
    pinned: new Set(),
    ...rest,
  });
}

/** Returns the instances that hbal must not move. Undefined if it does not run. */
function excluded(plan: BalancingPlan): string | undefined {
  const args = plan.kind === 'run' ? plan.runs[0]?.args : undefined;
  return args?.[args.indexOf('--exclude-instances') + 1];
}

function withNodeTag(facts: RepairFacts, name: string, tag: string): RepairFacts {
  const node = facts.nodes.get(name) ?? assert.fail(name);
  return { ...facts, nodes: new Map(facts.nodes).set(name, { ...node, tags: [tag] }) };
}

describe('hbal', () => {
  const web = movable('web');

  it('plans the first set of moves, without moving disks', () => {
    const args =
      '-L -X --first-job-group -G default -l 1 -g 0.1 --min-gain-limit 1000000 --priority low --reason';
    assert.deepEqual(decide(clusterOf([web])), {
      kind: 'run',
      runs: [{ group: 'default', args: [...args.split(' '), 'gnt:daemon:maintd', '--no-disk-moves'] }],
    });
  });

  it('gets no name with a comma, which it would take for two', () => {
    const plan = decide(clusterOf([web, movable('db,web')]));
    assert.deepEqual(plan.kind === 'run' && plan.runs[0]?.args.slice(-2), ['--select-instances', web.name]);
    assert.equal(decide(clusterOf([movable('db,web')])).kind, 'wait');
  });

  it('may move disks and use the load, if tags say so', () => {
    const online = { 'h3.lab.test': 'online', 'h4.lab.test': 'online' } as const;
    const facts = clusterOf([web], {}, online);
    const plan = decide(facts, { settings: { ...SETTINGS, diskMoves: true, load: 'mond-xen' } });
    assert.deepEqual(plan.kind === 'run' && plan.runs[0]?.args.slice(-3), [
      '--mond=yes',
      '--exit-on-missing-mond-data',
      '--mond-xen',
    ]);
  });

  it('runs for each node group in which an instance may move', () => {
    const states = ['a1', 'a2', 'a3', 'a4', 'b1', 'b2', 'c1'].map((name) => [name, 'online'] as const);
    const { nodes, ...facts } = clusterOf(
      ['a1', 'b1', 'c1'].map((node) => movable(`on-${node}`, { primary: node })),
      { groups: new Map(['a', 'b', 'c'].map((name) => [name, { uuid: name, name, tags: [] }])) },
      Object.fromEntries(states),
    );
    const grouped = [...nodes].map(([name, node]) => [name, { ...node, group: name.slice(0, 1) }] as const);
    const plan = decide({ ...facts, nodes: new Map(grouped) });
    assert.deepEqual(
      plan.kind === 'run' && plan.runs.map(({ group, args }) => [group, args[args.indexOf('-l') + 1]]),
      [
        ['a', '2'],
        ['b', '1'],
      ],
    );
  });

  for (const [why, given] of [
    ['that is stopped on an offline node', { primary: 'h1.lab.test', adminState: 'down' }],
    ['that its user has shut down', { observed: { state: { kind: 'user-down' }, mirror: 'none' } }],
    [
      'without a runtime file',
      { observed: { state: { kind: 'running', hasRuntime: false }, mirror: 'none' } },
    ],
    ['whose node is drained', { primary: 'h2.lab.test' }],
    ['whose secondary is drained', { template: 'drbd', secondary: 'h2.lab.test' }],
    ['whose secondary is offline', { template: 'drbd', secondary: 'h1.lab.test' }],
    ['with its disks on one node', { template: 'plain' }],
    ['with an unknown disk template', { template: 'unknown' }],
    ['with suspended repairs', { tags: [`${P}suspend`] }],
    ['with a failed repair', { tags: [`${P}result:reinstall:id:1700000000:failure:7`] }],
    ['with an unclear permission', { tags: [`${P}no-failover`] }],
    ['with an unclear repair', { tags: [`${P}pending:failover`] }],
  ] as const) {
    it(`does not move an instance ${why}`, () => {
      assert.equal(excluded(decide(clusterOf([], { instances: [web, movable('fixed', given)] }))), 'fixed');
    });
  }

  it('does not run while a stopped instance has an old copy, to which Ganeti would move it', () => {
    const observed = { state: { kind: 'stopped' }, mirror: 'behind' } as const;
    const instances = [web, movable('old', { template: 'drbd', secondary: 'h4.lab.test', observed })];
    assert.match(JSON.stringify(decide(clusterOf([], { instances }))), /do not report old as healthy/);
  });

  it('does not move instances that were moved a short time ago', () => {
    const facts = clusterOf(['a', 'b', 'c'].map((name) => movable(name)));
    assert.equal(excluded(decide(facts, { pinned: new Set(['a', 'c', 'deleted']) })), 'a,c');
  });

  const oneOnline = { 'h3.lab.test': 'online', 'h4.lab.test': 'drained' } as const;
  const unknown = { ...STATES, 'h4.lab.test': 'unknown' } as const;
  const allowed = { clusterTags: [`${P}failover`] };
  const nothing = /^no instance may move/;
  const waits: readonly (readonly [string, RegExp, RepairFacts, Partial<BalancingFacts>?])[] = [
    [
      'repairs are paused',
      /^repairs are paused, switched off or not possible now$/,
      clusterOf([web], { permissionContext: permissionContextWith({ pause: 'paused by root' }) }),
    ],
    ['a repair starts', /^the repair of db has/, clusterOf([web, instance('db')], allowed)],
    [
      'a repair is pending',
      /^the repair of db has/,
      clusterOf([web, movable('db', { template: 'plain', tags: [`${P}pending:failover:id:1700000000:`] })]),
    ],
    [
      'a job works on an instance',
      /^job 7 works on new/,
      clusterOf([web], { jobs: [job(7, { status: 'unfinished', instances: ['new'] })] }),
    ],
    ['the state of a node is unknown', /whether h4\.lab\.test is up/, clusterOf([web], {}, unknown)],
    ['a node is being marked offline', /^job 9 marks h1\.lab\.test/, offliningBy(clusterOf([web]), 9)],
    [
      'a node cannot report its load',
      /^h1\.lab\.test is offline, and hbal needs the load/,
      clusterOf([web]),
      { settings: { ...SETTINGS, load: 'mond' } },
    ],
    [
      'the last balancing has just ended',
      /^the next run of hbal is not due before /,
      clusterOf([web]),
      { lastMs: clusterOf([]).nowMs - 599_000 },
    ],
    ['an instance is down', /do not report db as healthy/, clusterOf([web, instance('db')])],
    [
      'a migration is interrupted',
      /do not report db as healthy/,
      withObserved(clusterOf([movable('db')]), {
        state: { kind: 'interrupted', because: '', remedy: undefined },
        mirror: 'none',
      }),
    ],
    [
      'a mirror is catching up',
      /do not report db as healthy/,
      withObserved(clusterOf([movable('db')]), {
        state: { kind: 'running', hasRuntime: true },
        mirror: 'syncing',
      }),
    ],
    [
      'a node is emptied because of a fault',
      /^h4\.lab\.test has reported a fault/,
      withNodeTag(clusterOf([web]), 'h4.lab.test', `maintd:event:${'0'.repeat(36)}:evacuate:1`),
    ],
    [
      'a node is in a rehearsal',
      /^h4\.lab\.test is in a rehearsal/,
      withNodeTag(clusterOf([web]), 'h4.lab.test', 'ocf:maintenance:rehearsal'),
    ],
    [
      'a rolling maintenance is between two nodes',
      /^a rolling maintenance/,
      withNodeTag(
        clusterOf([web]),
        'h4.lab.test',
        formatRollingMaintenanceDoneTag('run', clusterOf([web]).nowMs - 60_000),
      ),
    ],
    ['no instance may move', nothing, clusterOf([web]), { pinned: new Set(['web']) }],
    ['there is no instance', nothing, clusterOf([])],
    ['only one node can take instances', nothing, clusterOf([web], {}, oneOnline)],
  ];
  for (const [why, because, facts, rest] of waits) {
    it(`does not run while ${why}`, () => {
      const plan = decide(facts, rest);
      assert.ok(plan.kind === 'wait', JSON.stringify(plan));
      assert.match(plan.because, because);
    });
  }

  it('runs although a rolling maintenance was given up an hour ago', () => {
    const facts = clusterOf([web]);
    assert.equal(
      decide(
        withNodeTag(facts, 'h4.lab.test', formatRollingMaintenanceDoneTag('run', facts.nowMs - 3_600_000)),
      ).kind,
      'run',
    );
  });

  it('runs although a finished job and a job for a node are in the queue', () => {
    const jobs = [job(1, { status: 'success' }), job(2, { status: 'unfinished', instances: [] })];
    assert.equal(decide(clusterOf([web], { jobs })).kind, 'run');
  });

  it('runs although a running instance may not leave its drained node', () => {
    assert.equal(excluded(decide(clusterOf([web, instance('db', { primary: 'h2.lab.test' })]))), 'db');
  });
});

const { root, script, lines } = scriptRoot();
const HOUR_MS = 3_600_000;

/** Runs `body` with a real luxid client, and with the program `hbal` as this shell script. */
function balancing(
  title: string,
  hbal: string,
  body: (luxid: LuxiCluster, run: (env?: Env) => Promise<BalancingResult>, env: Env) => Promise<void>,
): void {
  test(title, async () => {
    const names = ['a.lab.test', 'b.lab.test'];
    await using luxid = await luxiCluster(root + LUXI_SOCKET_PATH, {
      nodes: [{ name: 'h3.lab.test' }, { name: 'h4.lab.test' }],
      instances: names.map((name) => ({ name, template: 'diskless', pnode: 'h3.lab.test' })),
    });
    mkdirSync(dirname(root + GANETI_CONFIG_FILE), { recursive: true });
    writeFileSync(
      root + GANETI_CONFIG_FILE,
      formatConfigData(luxid.cluster, () => '127.0.0.1'),
    );
    script('/usr/bin/hbal', `echo "$@" >> "$GANETI_HA_ROOT/calls"\n${hbal}`);
    const real = createRealEnv({ GANETI_HA_ROOT: root }, () => {});
    const facts = clusterOf(
      names.map((name) => movable(name)),
      { nowMs: Date.now() },
    );
    const input = { settings: SETTINGS, facts, plan: planned(facts), lastMs: 0 };
    await body(luxid, (env = real) => balanceCluster(env, input), real);
  });
}

function migration(name: string): ClusterOpcode {
  return { OP_ID: 'OP_INSTANCE_MIGRATE', instance_name: name, reason: [['hbal', 'balancing', 1]] };
}

balancing(
  'the jobs that hbal submits are returned, and an instance that was moved is excluded for six hours',
  'echo "Executing jobset for instances b"; echo "Got job IDs 49, 50"',
  async ({ queue }, run) => {
    const [old, recent] = ['b.lab.test', 'a.lab.test'].map((name) => queue.submit([migration(name)]));
    for (const [id, hours] of [
      [old, 6.1],
      [recent, 5.9],
    ] as const) {
      const moved = queue.find(id ?? 0);
      assert.ok(moved?.endedMs !== undefined);
      moved.endedMs -= hours * HOUR_MS;
    }
    assert.deepEqual(await run(), { kind: 'ran', jobs: [49, 50], failures: [] });
    assert.match(lines('/calls').at(-1) ?? '', /^-L -X .* --exclude-instances a\.lab\.test$/);
  },
);

balancing('each move is told with its instance and its nodes', 'true', async ({ queue }, _, env) => {
  const facts = clusterOf([movable('a.lab.test'), movable('b.lab.test')]);
  const jobs = [
    queue.submit([{ ...migration('a.lab.test'), target_node: 'h4.lab.test' }]),
    queue.submit([{ OP_ID: 'OP_INSTANCE_REPLACE_DISKS', instance_name: 'b.lab.test' }]),
  ];
  const events = await loadInstanceMoveEvents(env, jobs, facts);
  assert.deepEqual(
    events.map((event) => describeLogEntry(event)),
    [
      'a.lab.test: job 1: a migration from h3.lab.test to h4.lab.test, for balancing',
      'b.lab.test: job 2 failed: a move with its data from h3.lab.test to other nodes, for balancing',
    ],
  );
});

balancing('hbal may find nothing to move', 'echo "No solution found"', async (_, run) => {
  assert.deepEqual(await run(), { kind: 'ran', jobs: [], failures: [] });
});

balancing(
  'a failed job is returned with the error of hbal',
  `echo "Got job IDs 49"
echo "Warning: cluster has inconsistent data:" >&2
echo "Error: hbal: Not all jobs completed successfully: [49]" >&2
echo "Aborting." >&2
exit 1`,
  async (_, run) => {
    const error = 'exit code 1 (hbal: Not all jobs completed successfully: [49])';
    assert.deepEqual(await run(), {
      kind: 'ran',
      jobs: [49],
      failures: [`hbal did not balance the node group default: ${error}. Try it by hand: hbal -L -G default`],
    });
  },
);

/** Shortens the time limit, and submits these opcodes when hbal starts. */
function impatient(env: Env, queue: LuxiCluster['queue'], ops: readonly ClusterOpcode[]): Env {
  return {
    ...env,
    run: (command) => {
      if (ops.length > 0) queue.submit(ops);
      return env.run({ ...command, timeoutMs: 300 });
    },
  };
}

balancing(
  'if hbal still waits for its jobs at the time limit, it is killed and the jobs go on',
  'exec sleep 60',
  async ({ queue }, run, env) => {
    queue.script = () => ({ kind: 'running' });
    assert.deepEqual(await run(impatient(env, queue, [migration('a.lab.test')])), {
      kind: 'ran',
      jobs: [1],
      failures: [],
    });
    assert.equal(queue.find(1)?.status, 'running');
  },
);

balancing(
  'it is a failure if hbal has submitted nothing at the time limit',
  'exec sleep 60',
  async ({ queue }, run, env) => {
    const result = await run(impatient(env, queue, []));
    assert.ok(result.kind === 'ran' && result.jobs.length === 0);
    assert.match(result.failures.join(), /default: no answer in time\./);
  },
);

balancing('hbal does not run if luxid does not name the last moves', 'true', async (luxid, run) => {
  const before = lines('/calls').length;
  luxid.before = async () => 'hang-up';
  const result = await run();
  assert.ok(result.kind === 'ran' && result.jobs.length === 0);
  assert.match(result.failures.join(), /closed the connection .* No instance was balanced\.$/);
  assert.equal(lines('/calls').length, before);
});

balancing('hbal does not run if all instances were moved a short time ago', 'true', async (luxid, run) => {
  const before = lines('/calls').length;
  for (const name of ['a.lab.test', 'b.lab.test']) luxid.queue.submit([migration(name)]);
  assert.deepEqual(await run(), { kind: 'wait', because: 'no instance may move to another node now' });
  assert.equal(lines('/calls').length, before);
});
