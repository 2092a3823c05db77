// Which repairs start if limits or free resources do not allow all of them.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { listIgnoredTags } from '../../../../src/cluster/rules/setting-tags.ts';
import { advise } from '../../../../src/problems/remedy.ts';
import type { RepairInstance, RepairJob } from '../../../../src/repair/facts.ts';
import { readRepairLimits } from '../../../../src/repair/tags.ts';
import {
  clusterOf,
  instance,
  job,
  NOW_MS,
  P,
  planned,
  plans,
  STATES,
  withEvacuation,
} from '../small-cluster.ts';

const PENDING = `${P}pending:reinstall:once:1600000000:`;
const wanted = (name: string, given: Partial<RepairInstance> = {}) =>
  instance(name, { tags: [PENDING], ...given });
const resources = (...free: [host: string, memory: number, disk: number][]) =>
  new Map(free.map(([host, memory, disk]) => [`${host}.lab.test`, { memory, disk }]));

/** Returns the action for each instance, or what it waits for. The most important instance is first. */
function actions(...given: Parameters<typeof clusterOf>): string {
  return planned(clusterOf(...given))
    .instances.map(
      ({ instance: name, action }) => `${name} ${action.kind === 'wait' ? action.wait : action.kind}`,
    )
    .join(', ');
}

describe('the limits for repairs at the same time', () => {
  const moving = (...names: readonly string[]) =>
    names.map((name) => wanted(name, { template: 'drbd', primary: 'h2.lab.test', secondary: 'h3.lab.test' }));

  it('start the most important repairs, up to the limit of the cluster', () => {
    const found = actions(moving('a', 'b', 'c', 'd'), { limits: { cluster: 2, node: 9 } });
    assert.equal(found, 'a repair, b repair, c limit-cluster, d limit-cluster');
  });

  it('count a repair that is already running, also if harep set its tag', () => {
    const runs = wanted('web1', { tags: [`${P}pending:failover:harep:1600000000:7`] });
    const jobs = [job(7, { status: 'unfinished', endedMs: undefined })];
    const found = actions([runs, ...moving('web2')], { jobs, limits: { cluster: 1, node: 9 } });
    assert.equal(found, 'web1 jobs-running, web2 limit-cluster');
  });

  it('apply to both nodes of a mirrored instance', () => {
    const found = actions(moving('a', 'b', 'c'), { limits: { cluster: 9, node: 2 } });
    assert.equal(found, 'a repair, b repair, c limit-node');
  });

  it('do not block failovers: Ganeti limits how many of them run at once', () => {
    const found = actions([wanted('a'), wanted('b')], { limits: { cluster: 1, node: 1 } });
    assert.equal(found, 'a repair, b repair');
  });

  it('block every repair if the limit of the cluster is 0', () => {
    assert.equal(actions([wanted('a')], { limits: { cluster: 0, node: 2 } }), 'a limit-cluster');
  });
});

describe('free resources for only one of two instances', () => {
  const pending = (jobs: string) => `${P}pending:failover:x:1:${jobs}`;
  const failed = job(7, { endedMs: NOW_MS - 1_000 });
  const refused = (id: number) => ({ ...failed, id, noResources: true });
  const running = job(7, { status: 'unfinished', endedMs: undefined });
  const done = job(7, { status: 'success', repair: 'x' });
  type Row = readonly [what: string, tags: string[], jobs: RepairJob[], action: string];
  const reserved: readonly Row[] = [
    ['can be repaired now', [pending('')], [], 'repair'],
    ['waits for its next attempt', [pending('7')], [failed], 'retry-later'],
    ['Ganeti has just refused for a lack of resources', [pending('7')], [refused(7)], 'no-resources'],
    ['has a running repair job', [pending('7')], [running], 'jobs-running'],
    ['waits for a job of another program', [`${P}failover`], [running], 'other-job'],
    ['has duplicate pending tags to clean up', [pending('7'), pending('')], [done], 'tag'],
  ];
  const notReserved: readonly Row[] = [
    ['Ganeti has refused three times', [pending('5+6+7')], [5, 6, 7].map(refused), 'no-resources'],
    ['has no repair policy', [], [], 'none'],
    ['has a failed repair', [`${P}result:failover:x:1:failure:7`], [], 'none'],
    ['needs more than its pending repair allows', [`${P}pending:migrate:x:1:`], [], 'tag'],
  ];
  for (const [are, rows, otherAction] of [
    ['are', reserved, 'no-resources'],
    ['are not', notReserved, 'repair'],
  ] as const) {
    for (const [title, tags, jobs, action] of rows) {
      it(`${are} reserved for a more important instance that ${title}`, () => {
        for (const disks of [{}, { template: 'drbd', secondary: 'h3.lab.test' }] as const) {
          const important = instance('web1', { ...disks, tags: ['ocf:repair:priority:90', ...tags] });
          const free = resources(['h3', 1_500, 0], ['h4', 100, 0]);
          const found = actions([wanted('other', disks), important], { jobs, freeResources: free });
          assert.equal(found, `web1 ${action}, other ${otherAction}`);
        }
      });
    }
  }
});

describe('free resources', () => {
  const alone = (given: Partial<RepairInstance>, ...free: Parameters<typeof resources>) =>
    actions([wanted('web1', given)], { freeResources: resources(...free) });

  it('do not block a repair if they are not known for all nodes', () => {
    assert.equal(actions([wanted('web1')], { freeResources: undefined }), 'web1 repair');
    assert.equal(alone({}, ['h3', 0, 0]), 'web1 repair');
    assert.equal(alone({}, ['h3', 0, 0], ['h4', 0, 0]), 'web1 no-resources');
  });

  it('are needed only on the secondary for a failover of a DRBD instance', () => {
    const mirrored = { template: 'drbd', secondary: 'h4.lab.test' } as const;
    assert.equal(alone(mirrored, ['h3', 9_000, 0], ['h4', 1_023, 0]), 'web1 no-resources');
    assert.equal(alone(mirrored, ['h3', 9_000, 0], ['h4', 1_024, 0]), 'web1 repair');
  });

  it('are not needed for a failover of an instance that is down', () => {
    assert.equal(alone({ adminState: 'down' }, ['h3', 0, 0], ['h4', 0, 0]), 'web1 repair');
  });

  it('are needed on two nodes to reinstall a DRBD instance', () => {
    const lost = { template: 'drbd', adminState: 'down', secondary: 'h1.lab.test' } as const;
    assert.equal(alone(lost, ['h3', 0, 10_240], ['h4', 0, 10_240]), 'web1 repair');
    assert.equal(alone(lost, ['h3', 0, 90_000], ['h4', 0, 0]), 'web1 no-resources');
  });

  it('decide where a local instance moves to, and it waits if no node is known to have enough', () => {
    const local = wanted('web1', { template: 'plain', primary: 'h2.lab.test' });
    const target = (free: ReturnType<typeof resources> | undefined) => {
      const action = plans(withEvacuation(clusterOf([local], { freeResources: free }))).web1?.action;
      return action?.kind === 'repair' ? action.target : action;
    };
    assert.equal(target(resources(['h3', 2_000, 20_000], ['h4', 2_000, 30_000])), 'h4.lab.test');
    assert.deepEqual(target(undefined), { kind: 'wait', wait: 'no-resources' });
    assert.deepEqual(target(resources(['h3', 0, 90_000])), { kind: 'wait', wait: 'no-resources' });
  });

  it('are reported as missing before the first job of a repair', () => {
    const announced = instance('web1', { tags: [`${P}failover`] });
    const plan = plans(clusterOf([announced], { freeResources: resources(['h3', 0, 0], ['h4', 0, 0]) })).web1;
    assert.equal(plan?.action.kind, 'tag');
    assert.match(plan?.because ?? '', /, and no online node of its group has 1024 MiB of memory free/);
  });

  it('are missing in a group without enough other online nodes', () => {
    const drained = { ...STATES, 'h3.lab.test': 'drained', 'h4.lab.test': 'drained' } as const;
    const plan = plans(clusterOf([wanted('web1')], {}, drained)).web1;
    assert.match(plan?.because ?? '', /its group has too few other online nodes/);
  });
});

const DEFAULTS = { cluster: 8, node: 2 };

describe('the limits for simultaneous repairs', () => {
  it('are eight in the cluster and two on a node by default', () => {
    assert.deepEqual(readRepairLimits(['production']), DEFAULTS);
  });

  it('come from the cluster tags, and are never 0, which would stop all failovers unseen', () => {
    assert.deepEqual(readRepairLimits(['ocf:repair:max:20', 'ocf:repair:max-node:0']), {
      cluster: 20,
      node: DEFAULTS.node,
    });
  });

  it('use the smallest valid tag, and warn about the others', () => {
    const tags = ['ocf:repair:max:4', 'ocf:repair:max:x', 'ocf:repair:max:3'];
    assert.deepEqual(readRepairLimits(tags), { cluster: 3, node: 2 });
    assert.deepEqual(
      listIgnoredTags(tags).map(({ text }) => text),
      [
        'The cluster tag ocf:repair:max:4 has no effect: ocf:repair:max:3 overrides it',
        'The cluster tag ocf:repair:max:x has no effect: its value must be a number from 1 to 9999',
      ],
    );
  });

  for (const text of ['', '-1', 'many', '1.5', '1/3', '10000']) {
    it(`use the default and warn if the value of the tag is "${text}"`, () => {
      const tag = `ocf:repair:max-node:${text}`;
      assert.deepEqual(readRepairLimits([tag]), DEFAULTS);
      assert.deepEqual(listIgnoredTags([tag])[0]?.remedy, advise('Run', `gnt-cluster remove-tags ${tag}`));
    });
  }
});
