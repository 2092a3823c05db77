// A second network for the lab's hosts, so that Corosync can have two links.

import type { Lab } from './cluster.ts';
import { clusterDevice, fullName, replicationAddress } from './network.ts';

/** Gives each node a secondary address in Ganeti. It is on the same device, and `host/network.sh` restores it. */
export async function addSecondNetwork(lab: Lab): Promise<void> {
  for (const host of lab.hosts) {
    const address = `${replicationAddress(host)}/24`;
    await lab.exec(host, ['touch', '/etc/lab/second-address']);
    await lab.exec(host, ['ip', 'address', 'add', address, 'dev', clusterDevice]);
  }
  // Ganeti wants the master first, and `--force` for it.
  for (const host of lab.hosts) {
    const modify = ['gnt-node', 'modify', '--force', `--secondary-ip=${replicationAddress(host)}`];
    await lab.exec('h1', [...modify, fullName(host)], { timeoutMs: 60_000 });
  }
}
