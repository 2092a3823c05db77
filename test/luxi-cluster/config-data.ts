// The file config.data of the cluster behind this luxid, with the fields that Ganeti 3.0 writes for nodes and disks.

import type { Cluster, ClusterInstance } from './cluster.ts';

const MIGRATION_PORT = 8102;

const FIRST_DRBD_PORT = 11_000;

/** `addressOf` gets the full name of a node. */
export function formatConfigData(cluster: Cluster, addressOf: (node: string) => string): string {
  const nodes = cluster.nodes.map(({ uuid, name, group, offline, drained, vmCapable, tags }) => ({
    uuid,
    name,
    group: group.uuid,
    primary_ip: addressOf(name),
    secondary_ip: addressOf(name),
    offline,
    drained,
    vm_capable: vmCapable,
    master_capable: true,
    master_candidate: !offline && !drained,
    ndparams: {},
    serial_no: 1,
    tags,
  }));
  return JSON.stringify({
    version: 3_000_000,
    serial_no: 10,
    cluster: {
      cluster_name: cluster.name,
      master_node: cluster.findNode(cluster.master)?.uuid,
      master_netdev: 'lo',
      enabled_hypervisors: [cluster.hypervisor],
      hvparams: { fake: {}, kvm: { acpi: true, migration_port: MIGRATION_PORT } },
      beparams: { default: { vcpus: 1, auto_balance: true } },
      nicparams: { default: { mode: 'routed' } },
      tags: cluster.tags,
    },
    nodes: byUuid(nodes),
    instances: byUuid(cluster.instances.map((instance) => describeInstance(instance, cluster))),
    disks: byUuid(
      cluster.instances.flatMap((instance, index) =>
        instance.disks.map((size) => describeDisk(instance, size, index, cluster)),
      ),
    ),
  });
}

function byUuid(objects: readonly { readonly uuid: string }[]): Readonly<Record<string, unknown>> {
  return Object.fromEntries(objects.map((object) => [object.uuid, object]));
}

/** An instance has one disk at most. */
export function formatDiskUuid({ uuid }: ClusterInstance): string {
  return `dddddddd${uuid.slice(8)}`;
}

const TIMES = { ctime: 1_700_000_000.123456, mtime: 1_700_000_000.654321, serial_no: 2 };

function describeInstance(instance: ClusterInstance, cluster: Cluster) {
  const { uuid, name, pnode, adminState, memory, tags } = instance;
  return {
    ...TIMES,
    uuid,
    name,
    primary_node: cluster.node(pnode).uuid,
    os: 'debootstrap+default',
    hypervisor: cluster.hypervisor,
    hvparams: { vnc_password_file: '/etc/ganeti/the-secret-of-vnc' },
    beparams: { minmem: memory, maxmem: memory },
    osparams: { token: 'the-secret-of-a-public-parameter' },
    osparams_private: { password: 'the-secret-of-root' },
    admin_state: adminState,
    admin_state_source: 'admin',
    disks: instance.disks.map(() => formatDiskUuid(instance)),
    disks_active: instance.running || instance.processes.size > 0,
    nics: [{ uuid: `eeeeeeee${uuid.slice(8)}`, mac: 'aa:00:00:12:34:56', nicparams: {} }],
    forthcoming: false,
    tags,
  };
}

function describeDisk(instance: ClusterInstance, size: number, minor: number, cluster: Cluster) {
  const { template, pnode, snode } = instance;
  const uuid = formatDiskUuid(instance);
  const nodes = (snode === undefined ? [pnode] : [pnode, snode]).map((name) => cluster.node(name).uuid);
  const disk = { ...TIMES, uuid, size, nodes, mode: 'rw', iv_name: 'disk/0', params: {} };
  if (template !== 'drbd') return { ...disk, dev_type: template, logical_id: ['xenvg', `${uuid}.disk0`] };
  const children = ['data', 'meta'].map((part) => ({
    ...disk,
    dev_type: 'plain',
    logical_id: ['xenvg', `${uuid}.disk0_${part}`],
  }));
  const id = [...nodes, FIRST_DRBD_PORT + minor, minor, minor, 'the-secret-of-this-mirror'];
  return { ...disk, dev_type: 'drbd', logical_id: id, children };
}
