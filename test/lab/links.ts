// A second network for the lab's hosts, so that Corosync can have two links.

import type { Lab } from './cluster.ts';
import { clusterDevice, fullName, replicationAddress } from './network.ts';

/**
 * Gives each node a secondary address in Ganeti. It is on the same device, and `host/network.sh` restores it.
 */
export async function addSecondNetwork(lab: Lab): Promise<void> {
  for (const host of lab.hosts) {
    const address = `${replicationAddress(host)}/24`;
    await lab.exec(host, ['touch', '/etc/lab/second-address']);
    await lab.exec(host, ['ip', 'address', 'add', address, 'dev', clusterDevice]);
  }

  // Ganeti requires the master to be changed first, and with `--force`.
  for (const host of lab.hosts) {
    const modify = ['gnt-node', 'modify', '--force', `--secondary-ip=${replicationAddress(host)}`];
    await lab.exec('h1', [...modify, fullName(host)], { timeoutMs: 60_000 });
  }

  // Ganeti writes ssconf, from which setup takes the addresses, only after the job has ended.
  const isWritten = async (): Promise<boolean> => {
    const { stdout } = await lab.exec('h1', ['cat', '/var/lib/ganeti/ssconf_node_secondary_ips']);
    return lab.hosts.every((host) => stdout.includes(replicationAddress(host)));
  };
  await lab.waitFor('the secondary addresses in ssconf', isWritten, 120_000, 1_000);
}

/** Drops Corosync's packets on a host, until `healCorosync` or a boot. noded still answers. */
export async function cutCorosync(lab: Lab, host: string): Promise<void> {
  const chain = (hook: string): string =>
    `chain ${hook} { type filter hook ${hook} priority -5; udp dport 5405-5406 drop; }`;
  const input = `table inet lab_corosync {\n${chain('input')}\n${chain('output')}\n}\n`;
  await lab.exec(host, ['nft', '-f', '-'], { input });
}

export async function healCorosync(lab: Lab, host: string): Promise<void> {
  await lab.exec(host, 'nft add table inet lab_corosync; nft delete table inet lab_corosync');
}

/** Drops all traffic of a host on the primary network, until `healPrimaryNetwork` or a boot. */
export async function cutPrimaryNetwork(lab: Lab, host: string): Promise<void> {
  const chain = (hook: string, match: string): string =>
    `chain ${hook} { type filter hook ${hook} priority -5; ${match} 192.0.2.0/24 drop; }`;
  const chains = [
    chain('input', `iif ${clusterDevice} ip saddr`),
    chain('output', `oif ${clusterDevice} ip daddr`),
  ];
  await lab.exec(host, ['nft', '-f', '-'], { input: `table inet lab_primary {\n${chains.join('\n')}\n}\n` });
}

export async function healPrimaryNetwork(lab: Lab, host: string): Promise<void> {
  await lab.exec(host, 'nft delete table inet lab_primary');
}
