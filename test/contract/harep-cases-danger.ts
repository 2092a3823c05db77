// Comparisons with harep: cases in which harep destroys data or stops working.

import { setTimeout as sleep } from 'node:timers/promises';
import type { JobQueue } from '../luxi-cluster/queue.ts';
import { runsLong } from '../luxi-cluster/queue.ts';
import type { HarepCase } from './harep-case.ts';
import { clusterWith, drbd, instance, pending } from './harep-cluster.ts';

const REPLACE = {
  OP_ID: 'OP_INSTANCE_REPLACE_DISKS',
  instance_name: 'web1.lab.test',
  mode: 'replace_new_secondary',
  iallocator: 'hail',
};

export const DANGERS: readonly HarepCase[] = [
  {
    title: 'reinstalls a stopped DRBD instance although its drained secondary has the data',
    cluster: clusterWith([drbd('web1', 'h3', 'h4', { adminState: 'down' })]),
    harep: { instances: ['web1 on h1+h2 (down): RECREATE_DISKS, REINSTALL; result reinstall success (1)'] },
    ours: { instances: ['web1 on h3+h4 (down): nothing; no tag'] },
    differs: 'A copy on a drained node counts as good',
  },
  {
    title: 'reinstalls a stopped DRBD instance although its drained primary has the data',
    cluster: clusterWith([drbd('web1', 'h4', 'h3', { adminState: 'down' })]),
    harep: { instances: ['web1 on h1+h2 (down): RECREATE_DISKS, REINSTALL; result reinstall success (1)'] },
    ours: {
      instances: ['web1 on h1+h2 (down): REPLACE_DISKS, FAILOVER, REPLACE_DISKS; result migrate success (3)'],
    },
    differs: 'A copy on a drained node counts as good',
  },
  {
    title: 'reinstalls a stopped plain instance on empty disks although its node is only drained',
    cluster: clusterWith([instance('plain', 'db1', 'h4', { adminState: 'down' })]),
    harep: { instances: ['db1 on h1 (down): RECREATE_DISKS, REINSTALL; result reinstall success (1)'] },
    ours: { instances: ['db1 on h4 (down): nothing; no tag'] },
    differs: 'No instance is reinstalled while a running node has its only copy',
  },
  {
    title: 'tries to reinstall a running plain instance because its node is not vm_capable, and fails',
    cluster: clusterWith([instance('plain', 'db1', 'h6')]),
    harep: { instances: ['db1 on h6: RECREATE_DISKS!, REINSTALL!; result reinstall failure (1)'] },
    ours: { instances: ['db1 on h6: nothing; no tag'] },
    differs: 'No instance is reinstalled while a running node has its only copy',
  },
  {
    title: 'gives an instance empty disks and then cannot reinstall it, because its admin state is up',
    cluster: clusterWith([instance('plain', 'db1', 'h3')]),
    harep: {
      instances: ['db1 on h1 (blank, not running): RECREATE_DISKS, REINSTALL!; result reinstall failure (1)'],
    },
    ours: {
      instances: [
        'db1 on h1: asks RECREATE_DISKS, SHUTDOWN, RECREATE_DISKS, REINSTALL, STARTUP; result reinstall success (1)',
      ],
    },
    differs: 'A reinstall works for an instance that is up',
  },
  {
    title: 'fails over a running DRBD instance from a drained primary instead of migrating it',
    cluster: clusterWith([drbd('web1', 'h4', 'h1')]),
    harep: { instances: ['web1 on h1+h2: FAILOVER, REPLACE_DISKS; result fix-storage success (1)'] },
    ours: { instances: ['web1 on h1+h2: MIGRATE, REPLACE_DISKS; result migrate success (2)'] },
    differs: 'Instances leave a drained primary by live migration',
  },
  {
    title: 'does not migrate an instance from a drained primary although the policy allows migration',
    cluster: clusterWith([drbd('web1', 'h4', 'h1')], { tags: ['migrate'] }),
    harep: { instances: ['web1 on h4+h1: nothing; result failover enoperm (0)'] },
    ours: { instances: ['web1 on h1+h2: MIGRATE, REPLACE_DISKS; result migrate success (2)'] },
    differs: 'Instances leave a drained primary by live migration',
  },
  {
    title: 'repairs nothing in the whole cluster if one instance has two pending tags',
    cluster: clusterWith([
      drbd('web1', 'h1', 'h3'),
      drbd('web2', 'h1', 'h3', {
        tags: [pending('fix-storage', [], 'one'), pending('failover', [], 'two', 1_700_000_001)],
      }),
    ]),
    harep: {
      exits: [1, 1, 1],
      instances: [
        'web1 on h1+h3: nothing; no tag',
        'web2 on h1+h3: nothing; pending failover (0), pending fix-storage (0)',
      ],
    },
    ours: {
      instances: [
        'web1 on h1+h2: REPLACE_DISKS; result fix-storage success (1)',
        'web2 on h1+h2: REPLACE_DISKS; result failover success (0), result fix-storage success (1)',
      ],
    },
    differs: 'One invalid tag or one missing job does not stop other repairs',
  },
  {
    title: 'repairs nothing in the whole cluster if the file of one job is missing',
    cluster: clusterWith([
      drbd('web1', 'h1', 'h3', { tags: [pending('fix-storage', [999])] }),
      drbd('web2', 'h1', 'h3'),
    ]),
    prepare: ({ queue }) => queue.forget(999),
    harep: {
      exits: [1, 1, 1],
      instances: ['web1 on h1+h3: nothing; pending fix-storage (1)', 'web2 on h1+h3: nothing; no tag'],
    },
    ours: {
      instances: [
        'web1 on h1+h2: REPLACE_DISKS; result fix-storage success (2)',
        'web2 on h1+h2: REPLACE_DISKS; result fix-storage success (1)',
      ],
    },
    differs: 'One invalid tag or one missing job does not stop other repairs',
  },
  {
    title: 'repairs nothing if a node does not answer and is not marked offline',
    cluster: clusterWith([drbd('web1', 'h1', 'h3')]),
    prepare: ({ cluster }) => {
      cluster.node('h7').unresponsive = true;
    },
    harep: { exits: [1, 1, 1], instances: ['web1 on h1+h3: nothing; no tag'] },
    ours: { instances: ['web1 on h1+h2: REPLACE_DISKS; result fix-storage success (1)'] },
    differs: 'A node that does not answer does not stop other repairs',
  },
  {
    title: 'submits a repair twice if the tag cannot be written',
    cluster: clusterWith([drbd('web1', 'h1', 'h3')]),
    prepare: ({ queue }) => {
      queue.script = ({ OP_ID }) =>
        OP_ID === 'OP_TAGS_SET'
          ? { kind: 'error', text: 'no tags today' }
          : OP_ID === 'OP_TEST_DELAY'
            ? { kind: 'running' }
            : undefined;
    },
    between: ({ queue }, run) => {
      if (run === 3) queue.script = undefined;
      const waiting = queue.jobs.filter(({ status }) => status === 'running');
      if (run === 3) for (const { id } of waiting) queue.finish(id);
    },
    runs: 3,
    harep: {
      exits: [1, 1, 0],
      instances: ['web1 on h1+h7: REPLACE_DISKS, REPLACE_DISKS; no tag'],
    },
    // gnt-ha writes the tag and repairs in one job. Ganeti stops a job at its first error, so no disk is replaced.
    ours: { instances: ['web1 on h1+h3: REPLACE_DISKS!, REPLACE_DISKS!; no tag'] },
    differs: 'The tag is written before the repair is submitted',
  },
  {
    title: 'repairs an instance twice and leaves two pending tags if two runs start at the same time',
    cluster: clusterWith([drbd('web1', 'h1', 'h3')]),
    prepare: (luxid) => {
      const loaded = (): number =>
        luxid.requests.filter(({ method }) => method === 'QueryClusterInfo').length;
      let tries = 0;
      luxid.before = async ({ method }) => {
        // The first run waits up to 3 s until the second has read the same cluster. With gnt-ha the second cannot
        // read it yet, because it waits for a lock.
        while (method === 'SubmitManyJobs' && loaded() < 2 && tries++ < 60) await sleep(50);
        return undefined;
      };
    },
    together: 2,
    runs: 1,
    harep: {
      exits: [0, 0],
      instances: [
        'web1 on h1+h7: REPLACE_DISKS, REPLACE_DISKS; pending fix-storage (1), pending fix-storage (1)',
      ],
    },
    ours: {
      exits: [0, 0],
      instances: ['web1 on h1+h2: REPLACE_DISKS; result fix-storage success (1)'],
    },
    differs: 'Two runs at the same time take turns',
  },
  {
    title: 'repeats a repair if the job for it ends while harep reads the cluster state',
    cluster: clusterWith([drbd('web1', 'h1', 'h3', { tags: [pending('fix-storage', [1])] })]),
    prepare: (luxid) => {
      const { queue } = luxid;
      queue.script = runsLong('OP_INSTANCE_REPLACE_DISKS');
      queue.submit([REPLACE]);
      queue.script = undefined;
      luxid.after = async ({ method, args: [table] }) => {
        if (method === 'Query' && table === 'instance' && queue.find(1)?.status === 'running') {
          queue.finish(1);
        }
        return undefined;
      };
    },
    harep: {
      instances: ['web1 on h1+h7: REPLACE_DISKS, REPLACE_DISKS; result fix-storage success (1)'],
    },
    ours: { instances: ['web1 on h1+h2: REPLACE_DISKS; result fix-storage success (1)'] },
    differs: 'A job that has just ended is not repeated',
  },
  {
    title: 'fails over an instance although its node is marked offline but still runs',
    cluster: clusterWith([drbd('web1', 'h3', 'h1')]),
    alive: ['h3.lab.test'],
    runs: 1,
    harep: { instances: ['web1 on h1+h3: FAILOVER; pending failover (1)'] },
    ours: { instances: ['web1 on h3+h1: nothing; no tag'] },
    differs: 'A node that is marked offline but still runs does not count as failed',
  },
  {
    title: 'replaces disks again although a job of another client is already replacing them',
    cluster: clusterWith([drbd('web1', 'h1', 'h3')]),
    prepare: (luxid) => {
      const { queue } = luxid;
      queue.script = runsLong('OP_INSTANCE_REPLACE_DISKS');
      queue.submit([REPLACE]);
      queue.script = undefined;
      // The first run of harep does not end before job 1 ends. Its own repair and its tag are jobs 2 and 3.
      luxid.after = async () => {
        if (queue.jobs.length > 2) finish(queue);
        return undefined;
      };
    },
    between: ({ queue }) => finish(queue),
    harep: {
      instances: ['web1 on h1+h7: REPLACE_DISKS, REPLACE_DISKS; result fix-storage success (1)'],
    },
    ours: { instances: ['web1 on h1+h2: REPLACE_DISKS; no tag'] },
    differs: 'Only the instance with a job of another client waits',
  },
];

function finish(queue: JobQueue): void {
  if (queue.find(1)?.status === 'running') queue.finish(1);
}
