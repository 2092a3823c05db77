// The names of shared storage, which appear in jobs and messages.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { readInstancePlacementConfig } from '../../../src/ganeti/guest-config.ts';
import { GANETI_CONFIG_FILE } from '../../../src/ganeti/ssconf.ts';
import { nameSharedStorage, readFileServers } from '../../../src/ganeti/storage-names.ts';
import { makeDisk } from '../../simulator/world/disk.ts';

const MOUNTS = `nas1:/all /srv nfs4 rw 0 0
nas2:/a /srv/a nfs4 rw 0 0
nas2:/b /srv/b nfs4 rw 0 0
//nas3/c /srv/c cifs rw 0 0
`;

function nameStorageOf(disk: object): string {
  const stored = {
    serial_no: 1,
    cluster: { master_node: 'h1', master_netdev: '', enabled_hypervisors: [] },
    nodegroups: {},
    nodes: {
      h1: { name: 'h1', group: 'a', primary_ip: '', secondary_ip: '', offline: false, vm_capable: true },
    },
    instances: { web: { name: 'web', hypervisor: 'kvm', primary_node: 'h1', disks: ['x'] } },
    disks: { x: disk },
  };
  const files = makeDisk(() => 0);
  files.put(GANETI_CONFIG_FILE, JSON.stringify(stored));
  files.put('/proc/mounts', MOUNTS);

  const config = readInstancePlacementConfig({ files }).value;
  assert.ok(config);
  return nameSharedStorage(config, 'web', readFileServers({ files })) ?? '';
}

it('the name of a storage is short printable ASCII, whatever the parameters of a disk contain', () => {
  const pool = `b\u00fcro\n\u001b${'x'.repeat(10_000)}`;
  const name = nameStorageOf({ dev_type: 'ext', logical_id: ['san', 'x'], params: { pool } });
  assert.match(name, /^the provider san \(pool b\?ro [ -~]{1,500}$/);
});

for (const [type, path, name] of [
  ['sharedfile', '/srv/web/disk0', 'the folder /srv'],
  ['sharedfile', '/srv/a/disk0', 'the file server nas2'],
  ['sharedfile', '/srv/b/disk0', 'the file server nas2'],
  ['sharedfile', '/srv/c/disk0', 'the file server nas3'],
  ['blockdev', '/dev/disk/by-path/ip-192.0.2.1:3260-iscsi-iqn.a:b-lun-7', 'the iSCSI server 192.0.2.1'],
  ['blockdev', '/dev/disk/by-path/pci-0000:05:00.0-fc-0x500a09-lun-1', 'the SCSI target 0x500a09'],
  ['blockdev', '/dev/disk/by-id/wwn-0x600a098038', 'the block devices of the vendor 00a098'],
  ['blockdev', '/dev/disk/by-id/dm-uuid-mpath-36001405ab', 'the block devices of the vendor 001405'],
  ['blockdev', '/dev/disk/by-uuid/1234', 'shared block devices'],
]) {
  it(`${path} is on ${name}`, () => {
    assert.equal(nameStorageOf({ dev_type: type, logical_id: ['', path] }), name);
  });
}
