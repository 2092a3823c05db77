// Comparisons with harep: cases in which harep does too little, or not what Ganeti's design document says.

import { fails, runsLong } from '../luxi-cluster/queue.ts';
import type { HarepCase } from './harep-case.ts';
import { clusterWith, drbd, instance, pending } from './harep-cluster.ts';

const SHARED = ['ext', 'rbd', 'sharedfile', 'gluster', 'blockdev', 'diskless'] as const;
const REDIST = { OP_ID: 'OP_CLUSTER_REDIST_CONF' };

export const OTHERS: readonly HarepCase[] = [
  {
    title: 'treats each step as a new repair, so the result tag lists only the last job',
    cluster: clusterWith([drbd('web1', 'h3', 'h1')]),
    harep: { instances: ['web1 on h1+h2: FAILOVER, REPLACE_DISKS; result fix-storage success (1)'] },
    ours: { instances: ['web1 on h1+h2: FAILOVER, REPLACE_DISKS; result failover success (2)'] },
    differs: 'One repair keeps one id, one timestamp and all its jobs',
  },
  {
    title: 'does not repair instances with disk templates other than DRBD and plain',
    cluster: clusterWith(
      [...SHARED, 'file' as const].map((template) => instance(template, template, 'h2')),
      { nodes: [{ name: 'h1.lab.test' }, { name: 'h2.lab.test', offline: true }] },
    ),
    harep: { instances: [...SHARED, 'file'].map((name) => `${name} on h2: nothing; no tag`) },
    ours: {
      instances: [
        ...SHARED.map((name) => `${name} on h1: FAILOVER; result failover success (1)`),
        'file on h1: asks RECREATE_DISKS, SHUTDOWN, RECREATE_DISKS, REINSTALL, STARTUP; result reinstall success (1)',
      ],
    },
    differs: 'Every disk template is repaired',
  },
  {
    title: 'does not migrate an RBD instance from a drained node',
    cluster: clusterWith([instance('rbd', 'rbd1', 'h4')], { tags: ['migrate'] }),
    harep: { instances: ['rbd1 on h4: nothing; no tag'] },
    ours: { instances: ['rbd1 on h1: MIGRATE; result migrate success (1)'] },
    differs: 'Every disk template is repaired',
  },
  {
    title: 'writes the tag for a missing permission again at each run',
    cluster: clusterWith([drbd('web1', 'h3', 'h1')], { tags: ['fix-storage'] }),
    harep: { instances: ['web1 on h3+h1: nothing; result failover enoperm (0)'], tagOpcodes: 5 },
    ours: { instances: ['web1 on h3+h1: nothing; result failover enoperm (0)'], tagOpcodes: 1 },
    differs: 'A missing permission is recorded once',
  },
  {
    title: 'treats unrelated jobs as part of a repair if its pending tag lists no jobs',
    cluster: clusterWith([drbd('web1', 'h1', 'h2', { tags: [pending('failover', [])] })]),
    prepare: ({ queue }) => {
      queue.script = () => ({ kind: 'error', text: 'somebody else' });
      queue.submit([REDIST]);
      queue.script = undefined;
    },
    harep: { instances: ['web1 on h1+h2: nothing; result failover failure (0)'] },
    ours: { instances: ['web1 on h1+h2: nothing; result failover success (0)'] },
    differs: 'A pending tag without jobs asks for a repair',
  },
  {
    title: 'does not start a repair that an administrator requests with a pending tag',
    cluster: clusterWith([drbd('web1', 'h1', 'h3', { tags: [pending('fix-storage', [])] })], { tags: [] }),
    harep: { instances: ['web1 on h1+h3: nothing; result fix-storage success (0)'] },
    ours: { instances: ['web1 on h1+h2: REPLACE_DISKS; result fix-storage success (1)'] },
    differs: 'A pending tag without jobs asks for a repair',
  },
  {
    title: 'reports a repair as failed if its job failed, although the instance is healthy',
    cluster: clusterWith([drbd('web1', 'h1', 'h2', { tags: [pending('fix-storage', [1])] })]),
    prepare: ({ queue }) => {
      queue.script = () => ({ kind: 'error', text: 'no luck' });
      queue.submit([{ OP_ID: 'OP_INSTANCE_REPLACE_DISKS', instance_name: 'web1.lab.test' }]);
      queue.script = undefined;
    },
    harep: { instances: ['web1 on h1+h2: REPLACE_DISKS!; result fix-storage failure (1)'] },
    ours: { instances: ['web1 on h1+h2: REPLACE_DISKS!; result fix-storage success (1)'] },
    differs: 'A repair has succeeded when the instance is healthy',
  },
  {
    title: 'gives up after one failed job',
    cluster: clusterWith([drbd('web1', 'h1', 'h3')]),
    prepare: ({ queue }) => {
      queue.script = fails('OP_INSTANCE_REPLACE_DISKS');
    },
    harep: { instances: ['web1 on h1+h3: REPLACE_DISKS!; result fix-storage failure (1)'] },
    ours: { instances: ['web1 on h1+h3: REPLACE_DISKS!; pending fix-storage (1)'] },
    differs: 'A failed job is tried again where that is safe',
  },
  {
    title: 'gives up if no node has enough free disk space',
    cluster: {
      ...clusterWith([drbd('web1', 'h1', 'h3')]),
      nodes: [
        { name: 'h1.lab.test' },
        { name: 'h2.lab.test', disk: 100 },
        { name: 'h3.lab.test', offline: true },
      ],
    },
    harep: { instances: ['web1 on h1+h3: REPLACE_DISKS!; result fix-storage failure (1)'] },
    ours: { instances: ['web1 on h1+h3: nothing; pending fix-storage (0)'] },
    differs: 'An instance waits for free resources',
  },
  {
    title: 'never removes expired suspend tags',
    cluster: clusterWith([drbd('web1', 'h1', 'h3', { tags: ['suspend:1700000000'] })], {
      tags: ['suspend:1700000000', 'fix-storage'],
    }),
    harep: {
      instances: ['web1 on h1+h2: REPLACE_DISKS; result fix-storage success (1), suspend:1700000000'],
      clusterTags: ['suspend:1700000000', 'fix-storage'],
    },
    ours: {
      instances: ['web1 on h1+h2: REPLACE_DISKS; result fix-storage success (1)'],
      clusterTags: ['fix-storage'],
    },
    differs: 'A suspend tag is removed when its time is over',
  },
  {
    title: 'ignores a suspend tag with an unreadable time',
    cluster: clusterWith([drbd('web1', 'h1', 'h3', { tags: ['suspend:tomorrow'] })]),
    harep: { instances: ['web1 on h1+h2: REPLACE_DISKS; result fix-storage success (1), suspend:tomorrow'] },
    ours: { instances: ['web1 on h1+h3: nothing; suspend:tomorrow'] },
    differs: 'A tag that cannot be read stops the repairs of its instance',
  },
  {
    title: 'ignores a pending tag with an unreadable time',
    cluster: clusterWith([drbd('web1', 'h1', 'h3', { tags: ['pending:fix-storage:id:yesterday:1'] })]),
    harep: {
      instances: ['web1 on h1+h2: REPLACE_DISKS; pending fix-storage (1), result fix-storage success (1)'],
    },
    ours: { instances: ['web1 on h1+h3: nothing; pending fix-storage (1)'] },
    differs: 'A tag that cannot be read stops the repairs of its instance',
  },
  {
    title: 'changes the tags of a suspended instance',
    cluster: clusterWith([drbd('web1', 'h1', 'h2', { tags: ['suspend', pending('fix-storage', [1])] })]),
    prepare: ({ queue }) => {
      queue.submit([REDIST]);
    },
    harep: { instances: ['web1 on h1+h2: nothing; result fix-storage success (1), suspend'] },
    ours: { instances: ['web1 on h1+h2: nothing; pending fix-storage (1), suspend'] },
    differs: 'The tags of a suspended instance are not changed',
  },
  {
    title: 'repairs an instance that its administrator has set offline',
    cluster: clusterWith([drbd('web1', 'h1', 'h3', { adminState: 'offline' })]),
    harep: { instances: ['web1 on h1+h2 (offline): REPLACE_DISKS; result fix-storage success (1)'] },
    ours: { instances: ['web1 on h1+h3 (offline): nothing; no tag'] },
    differs: 'An instance that is set offline is not repaired',
  },
  {
    title: 'uses the allocator hail instead of the default allocator of the cluster',
    cluster: { ...clusterWith([drbd('web1', 'h1', 'h3')]), defaultIallocator: 'own-allocator' },
    harep: { instances: ['web1 on h1+h2: REPLACE_DISKS by hail; result fix-storage success (1)'] },
    ours: { instances: ['web1 on h1+h2: REPLACE_DISKS; result fix-storage success (1)'] },
    differs: 'The default allocator of the cluster places instances',
  },
  {
    title: 'locks the master node while a repair waits',
    cluster: clusterWith([drbd('web1', 'h1', 'h3')]),
    harep: { masterLocked: 1 },
    ours: { masterLocked: 0 },
    differs: 'No job locks the master node while it waits',
  },
  {
    title: 'submits all repairs at once',
    cluster: clusterWith(['web1', 'web2', 'web3', 'web4'].map((name) => drbd(name, 'h1', 'h3'))),
    prepare: ({ queue }) => {
      queue.script = runsLong('OP_TEST_DELAY', 'OP_INSTANCE_REPLACE_DISKS');
    },
    harep: {
      instances: ['web1', 'web2', 'web3', 'web4'].map(
        (name) => `${name} on h1+h3: REPLACE_DISKS…; pending fix-storage (1)`,
      ),
    },
    ours: {
      instances: [
        // The same job writes the tag and repairs, so the tag cannot contain the job id yet.
        'web1 on h1+h3: REPLACE_DISKS…; pending fix-storage (0)',
        'web2 on h1+h3: REPLACE_DISKS…; pending fix-storage (0)',
        'web3 on h1+h3: nothing; pending fix-storage (0)',
        'web4 on h1+h3: nothing; pending fix-storage (0)',
      ],
    },
    differs: 'Few instances at a time move to the same node',
  },
];
