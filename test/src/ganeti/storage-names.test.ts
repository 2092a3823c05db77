// The names of shared storage, which appear in jobs and messages.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { readInstancePlacementConfig } from '../../../src/ganeti/guest-config.ts';
import { GANETI_CONFIG_FILE } from '../../../src/ganeti/ssconf.ts';
import { nameSharedStorage } from '../../../src/ganeti/storage-names.ts';
import { makeDisk } from '../../simulator/world/disk.ts';

it('the name of a storage is short printable ASCII, whatever the parameters of a disk contain', () => {
  const pool = `b\u00fcro\n\u001b${'x'.repeat(10_000)}`;
  const stored = {
    serial_no: 1,
    cluster: { master_node: 'h1', master_netdev: '', enabled_hypervisors: [] },
    nodegroups: {},
    nodes: {
      h1: { name: 'h1', group: 'a', primary_ip: '', secondary_ip: '', offline: false, vm_capable: true },
    },
    instances: { web: { name: 'web', hypervisor: 'kvm', primary_node: 'h1', disks: ['x'] } },
    disks: { x: { dev_type: 'ext', logical_id: ['san', 'x'], params: { pool } } },
  };
  const files = makeDisk(() => 0);
  files.put(GANETI_CONFIG_FILE, JSON.stringify(stored));

  const config = readInstancePlacementConfig({ files }).value;
  assert.ok(config);
  assert.match(nameSharedStorage(config, 'web') ?? '', /^the provider san \(pool b\?ro [ -~]{1,500}$/);
});
