// Comparisons with harep: cases in which gnt-ha does the same.

import { runsLong } from '../luxi-cluster/queue.ts';
import type { HarepCase } from './harep-case.ts';
import { clusterWith, drbd, ended, instance, pending } from './harep-cluster.ts';

const DAY_S = 86_400;
const future = (days: number): number => Math.floor(Date.now() / 1000) + days * DAY_S;

const CASES: readonly Omit<HarepCase, 'ours'>[] = [
  {
    title: 'does not change healthy instances',
    cluster: clusterWith([drbd('web1', 'h1', 'h2'), instance('plain', 'db1', 'h2')]),
    harep: { instances: ['web1 on h1+h2: nothing; no tag', 'db1 on h2: nothing; no tag'] },
  },
  {
    title: 'replaces the secondary of a DRBD instance if it is offline',
    cluster: clusterWith([drbd('web1', 'h1', 'h3')]),
    harep: { instances: ['web1 on h1+h2: REPLACE_DISKS; result fix-storage success (1)'] },
  },
  {
    title: 'replaces the secondary of a DRBD instance if it is drained',
    cluster: clusterWith([drbd('web1', 'h1', 'h4')], { tags: ['fix-storage'] }),
    harep: { instances: ['web1 on h1+h2: REPLACE_DISKS; result fix-storage success (1)'] },
  },
  {
    title: 'replaces the secondary of a DRBD instance if it is not vm_capable',
    cluster: clusterWith([drbd('web1', 'h1', 'h6')], { tags: ['fix-storage'] }),
    harep: { instances: ['web1 on h1+h2: REPLACE_DISKS; result fix-storage success (1)'] },
  },
  {
    title: 'also repairs a stopped instance',
    cluster: clusterWith([drbd('web1', 'h1', 'h3', { adminState: 'down' })]),
    harep: { instances: ['web1 on h1+h2 (down): REPLACE_DISKS; result fix-storage success (1)'] },
  },
  {
    title: 'reinstalls a stopped plain instance if its node is offline',
    cluster: clusterWith([instance('plain', 'db1', 'h3', { adminState: 'down' })]),
    harep: { instances: ['db1 on h1 (down): RECREATE_DISKS, REINSTALL; result reinstall success (1)'] },
  },
  {
    title: 'reinstalls a stopped DRBD instance if both of its nodes are offline',
    cluster: clusterWith([drbd('web1', 'h3', 'h5', { adminState: 'down' })]),
    harep: { instances: ['web1 on h1+h2 (down): RECREATE_DISKS, REINSTALL; result reinstall success (1)'] },
  },
  {
    title: 'repairs nothing without a policy tag',
    cluster: clusterWith([drbd('web1', 'h1', 'h3')], { tags: [] }),
    harep: { instances: ['web1 on h1+h3: nothing; no tag'], tagOpcodes: 0 },
  },
  {
    title: 'uses the least destructive of several policies on one object',
    cluster: clusterWith([drbd('web1', 'h3', 'h1')], { tags: ['reinstall', 'fix-storage'] }),
    runs: 1,
    harep: { instances: ['web1 on h3+h1: nothing; result failover enoperm (0)'] },
  },
  {
    title:
      'prefers the policy of the instance to that of the group, and that of the group to that of the cluster',
    cluster: clusterWith(
      [
        drbd('web1', 'h1', 'h3', { tags: ['fix-storage'] }),
        instance('plain', 'db1', 'h3', { adminState: 'down' }),
        instance('plain', 'db2', 'h5', { adminState: 'down', tags: ['reinstall'] }),
      ],
      { groups: [{ name: 'default', tags: ['ganeti:watcher:autorepair:failover'] }] },
    ),
    runs: 2,
    harep: {
      instances: [
        'web1 on h1+h2: REPLACE_DISKS; fix-storage, result fix-storage success (1)',
        'db1 on h3 (down): nothing; result reinstall enoperm (0)',
        'db2 on h2 (down): RECREATE_DISKS, REINSTALL; reinstall, result reinstall success (1)',
      ],
    },
  },
  {
    title: 'skips all instances if the cluster is suspended, except those with their own policy',
    cluster: clusterWith([drbd('web1', 'h1', 'h3'), drbd('web2', 'h1', 'h3', { tags: ['fix-storage'] })], {
      tags: ['suspend', 'reinstall'],
    }),
    harep: {
      instances: [
        'web1 on h1+h3: nothing; no tag',
        'web2 on h1+h2: REPLACE_DISKS; fix-storage, result fix-storage success (1)',
      ],
    },
  },
  {
    title: 'skips an instance that is suspended until a future time, even if it has its own policy',
    cluster: clusterWith([drbd('web1', 'h1', 'h3', { tags: [`suspend:${future(1)}`, 'fix-storage'] })]),
    harep: { instances: [`web1 on h1+h3: nothing; fix-storage, suspend:${future(1)}`], tagOpcodes: 0 },
  },
  {
    title: 'does not repair an instance with a failure tag until the tag is removed',
    cluster: clusterWith([drbd('web1', 'h1', 'h3', { tags: [ended('fix-storage', 'failure', [7])] })]),
    between: ({ cluster }, run) => {
      if (run === 3) cluster.instance('web1').tags = [];
    },
    runs: 4,
    harep: { instances: ['web1 on h1+h2: REPLACE_DISKS; result fix-storage success (1)'] },
  },
  {
    title: 'waits for the jobs of a pending repair',
    cluster: clusterWith([drbd('web1', 'h1', 'h3', { tags: [pending('fix-storage', [1])] })]),
    prepare: ({ queue }) => {
      queue.script = runsLong('OP_INSTANCE_REPLACE_DISKS');
      queue.submit([{ OP_ID: 'OP_INSTANCE_REPLACE_DISKS', instance_name: 'web1.lab.test' }]);
    },
    harep: { instances: ['web1 on h1+h3: REPLACE_DISKS…; pending fix-storage (1)'], tagOpcodes: 0 },
  },
  {
    title: 'completes a pending repair whose jobs succeeded, and lists them in the result tag',
    cluster: clusterWith([drbd('web1', 'h1', 'h2', { tags: [pending('fix-storage', [1])] })]),
    prepare: ({ queue }) => {
      queue.submit([{ OP_ID: 'OP_TEST_DELAY', duration: 1 }]);
    },
    harep: { instances: ['web1 on h1+h2: nothing; result fix-storage success (1)'] },
  },
  {
    title: 'replaces the result tag of the earlier repair when it repairs an instance again',
    cluster: clusterWith([drbd('web1', 'h1', 'h3', { tags: [ended('fix-storage', 'success', [7])] })]),
    harep: { instances: ['web1 on h1+h2: REPLACE_DISKS; result fix-storage success (1)'] },
  },
  {
    title: 'does not start a requested repair while the instance has a failure tag',
    cluster: clusterWith([
      drbd('web1', 'h1', 'h3', {
        tags: [ended('failover', 'failure', [3], 'old'), pending('fix-storage', [], 'new', 1_700_000_001)],
      }),
    ]),
    harep: { instances: ['web1 on h1+h3: nothing; pending fix-storage (0), result failover failure (1)'] },
  },
];

export const SAME = CASES.map((harepCase): HarepCase => ({ ...harepCase, ours: 'same' }));
