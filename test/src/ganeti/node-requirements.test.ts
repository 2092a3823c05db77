// What a node answers about the things that instances need, and how the master asks for that.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import * as v from 'valibot';
import {
  checkRequirementsOnNode,
  readFreeHugeMemory,
  readNodeRequirements,
} from '../../../src/ganeti/node-requirements.ts';
import type { ClusterOnWorld } from '../../luxi-cluster/on-world.ts';
import type { World } from '../../programs/world.ts';
import { makeDisk } from '../../simulator/world/disk.ts';
import { H2, withInstance } from '../instances/on-cluster.ts';
import { mortal } from '../repair/on-master.ts';

const PATHS = Array.from({ length: 1_200 }, (_, index) => `/dev/disk/by-id/lun-${index}`);

const LAST = '/dev/disk/by-id/lun-1199';

const HOOK_CALL = v.tuple([v.string(), v.string(), v.object({ GANETI_MAINTD_REQUEST: v.string() })]);

const ASKED = v.object({ paths: v.array(v.string()) });

/** The node has every path but the last. `atLast`: what its hook does when it is asked for that one. */
function ask(luxid: ClusterOnWorld, world: World, atLast: 'answers' | 'fails') {
  luxid.noded(H2).answer = (_, args) => {
    const { paths } = v.parse(ASKED, JSON.parse(v.parse(HOOK_CALL, args)[2].GANETI_MAINTD_REQUEST));
    const missing = paths.filter((path) => path === LAST);
    if (missing.length > 0 && atLast === 'fails') return [false, 'no luck'];
    return [true, [['maintd-check-post.d/ganeti-ha', 2, JSON.stringify({ missing })]]];
  };
  return checkRequirementsOnNode(
    { env: mortal(world.root).env, address: world.address(H2), timeoutMs: 30_000 },
    PATHS,
  );
}

withInstance('a node is asked for the last of 1,200 paths, too', async (luxid, world) => {
  assert.deepEqual((await ask(luxid, world, 'answers')).value?.missing, [LAST]);
});

withInstance(
  'noded is not asked about a hanging folder, which does not count as missing',
  async (luxid, world) => {
    luxid.noded(H2).answer = (_, args) => {
      if (!v.is(HOOK_CALL, args)) return [true, { 'shared-file-storage-path': 'not writable' }];
      return [true, [['maintd-check-post.d/ganeti-ha', 2, '{"missing": [], "unanswered": ["/hangs"]}']]];
    };

    const noded = { env: mortal(world.root).env, address: world.address(H2), timeoutMs: 30_000 };
    const report = await checkRequirementsOnNode(noded, [
      'the storage folder /hangs',
      'the storage folder /b',
    ]);
    assert.deepEqual(report.value?.missing, ['the storage folder /b']);
  },
);

withInstance('the question fails if the node has not looked at all paths', async (luxid, world) => {
  assert.deepEqual(await ask(luxid, world, 'fails'), { kind: 'failed', message: 'hooks_runner: no luck' });
});

it('a node reports the free huge pages of the file system in which a mem_path lies', () => {
  const files = makeDisk(() => 0);
  files.put(
    '/proc/mounts',
    'none /dev/hugepages hugetlbfs rw,pagesize=2M 0 0\nnone /mnt/huge hugetlbfs rw,pagesize=1024M 0 0\n',
  );
  files.put('/sys/kernel/mm/hugepages/hugepages-2048kB/free_hugepages', '10\n');
  files.put('/sys/kernel/mm/hugepages/hugepages-1048576kB/free_hugepages', '3\n');
  const paths = ['/dev/hugepages', '/mnt/huge/guests', '/mnt/hugely'];
  assert.deepEqual(
    paths.map((path) => readFreeHugeMemory({ files }, [path])),
    [20, 3_072, undefined],
  );
});

it('the hypervisor parameters of an OS override those of the cluster, and an instance overrides both', () => {
  const instance = (name: string, os: string, hvparams = {}) => ({
    name,
    os,
    hvparams,
    hypervisor: 'kvm',
    primary_node: 'n',
  });
  const cluster = {
    master_node: 'n',
    master_netdev: 'eth0',
    enabled_hypervisors: ['kvm'],
    hvparams: { kvm: { kernel_path: '/boot/kernel' } },
    os_hvp: { 'image+default': { kvm: { kernel_path: '', mem_path: '/dev/hugepages' } } },
  };
  const instances = {
    a: instance('plain', 'image'),
    b: instance('huge', 'image+default'),
    c: instance('own', 'image+default', { mem_path: '/mnt/huge' }),
  };
  const files = makeDisk(() => 0);
  files.put(
    '/var/lib/ganeti/config.data',
    JSON.stringify({
      serial_no: 1,
      cluster,
      nodes: {
        n: {
          name: 'h1',
          primary_ip: '192.0.2.11',
          secondary_ip: '192.0.2.11',
          offline: false,
          vm_capable: true,
        },
      },
      instances,
    }),
  );

  assert.deepEqual(Object.fromEntries(readNodeRequirements({ files }).value?.ofInstances ?? []), {
    plain: ['/boot/kernel'],
    huge: ['/dev/hugepages'],
    own: ['/mnt/huge'],
  });
});
