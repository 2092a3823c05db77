// The output of `corosync-quorumtool -s -i`, and of `corosync-cmapctl`.

import { getDefaultTokenMs } from './corosync.ts';
import type { Cluster, Partition } from './model.ts';

/** Returns the output of `corosync-quorumtool -s -i`, in the format of Corosync 3.1. */
export function formatQuorumStatus(
  { members }: Cluster,
  { hosts, neededVotes, deviceVotes, quorate }: Partition,
): string {
  const ids = members
    .filter(({ host, isRemote }) => !isRemote && hosts.includes(host))
    .map(({ id }) => String(id));

  return [
    `Quorate:          ${quorate ? 'Yes' : 'No'}`,
    `Total votes:      ${ids.length + deviceVotes}`,
    `Quorum:           ${neededVotes}  `,
    '    Nodeid      Votes Name',
    ...ids.map((id) => `${id.padStart(10)}          1 192.0.2.${id}`),
    '',
  ].join('\n');
}

/** Returns the consensus and token timeouts as `corosync-cmapctl` prints them. */
export function formatTimeouts({ members }: Cluster): string {
  const tokenMs = getDefaultTokenMs(members.filter(({ isRemote }) => !isRemote).length);
  const line = (name: string, ms: number): string =>
    `runtime.config.totem.${name} (u32) = ${Math.round(ms)}\n`;
  return line('consensus', 1.2 * tokenMs) + line('token', tokenMs);
}
