// The health of the cluster, with what the maintenance daemon knows about instances.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { UnfinishedJob } from '../../../../src/ganeti/jobs.ts';
import { withoutMaster } from '../../../../src/health/rules/health.ts';
import { formatProblem } from '../../../../src/health/texts.ts';
import { NO_REPAIRS, type RepairState } from '../../../../src/state/repair-state.ts';
import { NOW, type SnapshotChanges, snapshotOf } from '../../cluster/rules/small-snapshot.ts';
import { clusterView, type Given, lineOf } from '../../monitoring/views.ts';

function assess(given: Given, changes: SnapshotChanges = {}) {
  const { state, problems } = clusterView(changes, given).health;
  return { state, problems: problems.map(formatProblem) };
}

const repairsOf = (given: Partial<RepairState>): RepairState => ({ ...NO_REPAIRS, atMs: NOW, ...given });

describe('the health of a cluster', () => {
  it('is good while instances run, are stopped, or have a job', () => {
    const instances = (['running', 'stopped', 'user-down', 'busy'] as const).map((state) =>
      lineOf(state, { state }),
    );
    assert.equal(assess({ instances }).state, 'healthy');
  });

  it('is unknown while Corosync does not name its votes', () => {
    assert.equal(assess({ mayFail: null }).state, 'unknown');
  });

  it('has one problem before setup', () => {
    const { state, problems } = assess({ isSetUp: false, mayFail: 0 }, { quorum: false });
    assert.deepEqual([state, problems.length], ['unknown', 1]);
    assert.match(problems.join(), /gnt-ha setup$/);
  });

  for (const state of ['down', 'unknown', 'paused'] as const)
    it(`is degraded while an instance is ${state}, even without a reason of the daemon`, () => {
      const health = assess({ instances: [lineOf('web', { state }), lineOf('db', { state })] });
      assert.equal(health.state, 'degraded');
      assert.match(
        health.problems.join('\n'),
        new RegExp(`^GNH43. web is ${state}\\. Also not well: db\\.[^\\n]*$`),
      );
    });

  it('names an instance that no tag lets fail over beside its dead node', () => {
    const instances = [
      lineOf('web', { state: 'down', repair: 'needs-repair-disallowed', because: 'no tag' }),
    ];
    const { problems } = assess({ instances }, { state: 'fenced fencing-proven', node: { offline: true } });
    assert.equal(problems.at(-1), 'GNH433 web is down: no tag. See: gnt-ha repair status');
  });

  it('has one problem for a node that was shut down for its maintenance', () => {
    const found = [{ code: 'GNH335', node: 'b', text: 'x' }] as const;
    assert.deepEqual(assess({ found }, { state: 'left clean-stop' }).problems, ['GNH335 x']);
    assert.match(assess({}, { state: 'left clean-stop' }).problems.join(), /GNH376 b was shut down/);
  });

  it('names a second copy before all other problems', () => {
    const reasons = (['GNH400', 'GNH430'] as const).map((code) => ({ code, text: 'web', sinceMs: NOW }));
    const { problems } = assess({ repairs: repairsOf({ reasons }), mayFail: 0 });
    assert.deepEqual(
      problems.map((problem) => problem.slice(0, 6)),
      ['GNH430', 'GNH400', 'GNH375'],
    );
  });
});

describe('an instance that the planner would fail over is not protected', () => {
  const cases: readonly (readonly [string, Given, string])[] = [
    ['if the next failure costs the quorum', { mayFail: 0 }, 'no-quorum'],
    ['if the votes are not known', { mayFail: null }, 'not-checked'],
    ['if Pacemaker has lost a monitor', { found: [{ code: 'GNH381', text: '' }] }, 'not-checked'],
    ['if the daemon is stuck', { found: [{ code: 'GNH409', text: '' }] }, 'repairs-stopped'],
  ];
  for (const [title, given, protection] of cases)
    it(title, () => {
      const { instances } = clusterView({}, { ...given, instances: [lineOf('web')] }).health;
      assert.equal(instances?.[0]?.protection, protection);
    });
});

describe('a fence device that Pacemaker has stopped', () => {
  const stopped = (options: Record<string, string>): Given => ({
    brokenDevices: [{ id: 'bmc', options }],
    instances: [lineOf('web', { node: 'b' }), lineOf('db', { node: 'c' })],
  });
  const cases = [
    ['with a list', { pcmk_host_list: 'b' }, 'b', ['not-checked', 'protected']],
    ['with a map', { pcmk_host_map: 'a:1;c:2,3' }, 'a, c', ['protected', 'not-checked']],
    ['for all nodes', {}, 'a, b, c', ['not-checked', 'not-checked']],
  ] as const;
  for (const [title, options, nodes, protections] of cases)
    it(`${title} is a problem, and the instances of its nodes do not count as protected`, () => {
      const { state, problems, instances } = clusterView({}, stopped(options)).health;
      assert.deepEqual(
        [state, problems.map(formatProblem), instances?.map(({ protection }) => protection)],
        [
          'degraded',
          [`GNH379 Pacemaker has stopped bmc, so the fencing of ${nodes} may fail. See: gnt-ha check`],
          protections,
        ],
      );
    });

  it('is no second problem while its node is down', () => {
    const { problems } = assess(stopped({ pcmk_host_list: 'b' }), { state: 'fenced fencing-proven' });
    assert.doesNotMatch(problems.join(), /GNH379/);
  });
});

it('a node that waits for a lost monitor to mark it offline is no sign of work', () => {
  const fenced = { state: 'fenced fencing-proven' } as const;
  assert.equal(assess({}, fenced).state, 'acting');
  assert.equal(assess({ found: [{ code: 'GNH381', text: 'x' }] }, fenced).state, 'degraded');
});

it('a node in the maintenance mode of Pacemaker is a problem, and its instances are not protected', () => {
  const instances = [lineOf('web', { node: 'b' }), lineOf('db', { node: 'c' })];
  const { health } = clusterView({ state: 'member maintenance' }, { instances });
  assert.match(health.problems.map(formatProblem).join(), /GNH335 b is in the maintenance mode of Pacemaker/);
  assert.deepEqual(
    health.instances?.map(({ protection }) => protection),
    ['no-fencing', 'protected'],
  );
});

it('a node that has asked the master in vain does not say "healthy"', () => {
  const { state, problems } = withoutMaster(clusterView().health, 'a');
  assert.deepEqual([state, problems.map(({ code }) => code)], ['unknown', ['GNH380']]);
});

describe('an offline job that waits for another job', () => {
  const text = 'Job 7 to mark b offline has waited for the locks of job 5';

  function problemsWith(id: number, status: UnfinishedJob['status']): readonly string[] {
    const snapshot = snapshotOf({
      entries: [{ at: NOW, trigger: 'monitor', event: 'problem', code: 'GNH346', text }],
    });
    assert.ok(snapshot.ganeti !== undefined);
    const job = { id, status, summary: [], about: [], offlines: [], powers: [], source: undefined };
    return assess({ snapshot: { ...snapshot, ganeti: { ...snapshot.ganeti, jobs: [job] } } }).problems;
  }

  it('is a problem', () => assert.deepEqual(problemsWith(7, 'waiting'), [`GNH346 ${text}`]));

  it('is no problem once it has its locks', () => assert.deepEqual(problemsWith(7, 'running'), []));

  it('is no problem after its end', () => assert.deepEqual(problemsWith(70, 'waiting'), []));
});

it('repairs are not under way while the daemon is stuck', () => {
  const repairs = repairsOf({ open: true });
  assert.equal(assess({ repairs }).state, 'acting');
  assert.deepEqual(assess({ repairs, found: [{ code: 'GNH409', text: 'stuck' }] }), {
    state: 'degraded',
    problems: ['GNH409 stuck'],
  });
});
