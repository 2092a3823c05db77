// A host outside the cluster. It is the lab's switch, with an address of its own in the nodes' network.

import { join } from 'node:path';
import type { Lab } from './cluster.ts';
import { runCommand } from './command.ts';
import { findHolder } from './holder/client.ts';
import { clusterAddress } from './network.ts';
import { mountPoint } from './paths.ts';

export const outsiderAddress = '192.0.2.50';

/** Runs a script on the outsider, which reaches only the master IP. Returns its output, even if it fails. */
export async function runOnOutsider(lab: Lab, script: string): Promise<string> {
  const holder = findHolder(lab.paths);
  if (holder === undefined) throw new Error('the lab is down: nothing was run');

  const connect = `set -e; ip address replace ${outsiderAddress}/32 dev br0
    ip route replace ${clusterAddress} dev br0; ip neigh flush dev br0; set +e`;
  const enter = [
    'nsenter',
    '-t',
    String(holder.pid),
    '--mount',
    '--net',
    'chroot',
    join(mountPoint, 'tools'),
  ];
  const { stdout, stderr } = await runCommand([...enter, 'sh', '-c', `${connect}; ${script}`], {
    check: false,
    timeoutMs: 60_000,
  });
  return stdout + stderr;
}
