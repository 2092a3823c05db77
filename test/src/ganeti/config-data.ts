// The smallest config.data that can be read.

type Fields = Readonly<Record<string, unknown>>;

/** `nodes`: by UUID, each at least with its name. The other fields are added to those that Ganeti always writes. */
export function smallConfig(master: string, nodes: Readonly<Record<string, Fields>>, cluster: Fields = {}) {
  const usual = { primary_ip: '', secondary_ip: '', offline: false, vm_capable: true };
  return {
    serial_no: 10,
    cluster: { master_node: master, master_netdev: 'lo', enabled_hypervisors: ['fake'], ...cluster },
    nodes: Object.fromEntries(Object.entries(nodes).map(([uuid, node]) => [uuid, { ...usual, ...node }])),
  };
}
