// Which Ceph pools the instances use, according to Ganeti's configuration.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { readNodeRequirements } from '../../../src/ganeti/node-requirements.ts';
import { GANETI_CONFIG_FILE } from '../../../src/ganeti/ssconf.ts';
import { makeDisk } from '../../simulator/world/disk.ts';

it('a disk overrides the pool of its group, and the group that of the cluster', () => {
  const withPool = (pool: string) => ({ diskparams: { rbd: { pool } } });
  const node = { primary_ip: '', secondary_ip: '', offline: false, vm_capable: true };
  const config = {
    serial_no: 1,
    cluster: { master_node: 'h1', master_netdev: '', enabled_hypervisors: [], ...withPool('of-cluster') },
    nodegroups: { a: { name: 'a' }, b: { name: 'b', ...withPool('of-group') } },
    nodes: { h1: { ...node, name: 'h1', group: 'a' }, h2: { ...node, name: 'h2', group: 'b' } },
    instances: {
      web: { name: 'web', hypervisor: 'kvm', primary_node: 'h1', disks: ['x'] },
      db: { name: 'db', hypervisor: 'kvm', primary_node: 'h2', disks: ['y', 'z'] },
    },
    disks: {
      x: { dev_type: 'rbd' },
      y: { dev_type: 'rbd', params: {} },
      z: { dev_type: 'rbd', params: { pool: 'of-disk' } },
    },
  };
  const files = makeDisk(() => 0);
  files.put(GANETI_CONFIG_FILE, JSON.stringify(config));

  const pools = readNodeRequirements({ files }).value?.sharedDisks.poolsByNode ?? [];
  assert.deepEqual(Object.fromEntries(pools), { h1: ['of-cluster'], h2: ['of-group', 'of-disk'] });
});
