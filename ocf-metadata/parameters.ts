// Describes the resource parameters that all agents share.

import type { ParameterDescription } from '../src/ocf/metadata.ts';

/** `mode` of one agent: what is checked in either mode. */
export function modeParameter(
  agent: string,
  checks: { partial: string; full: string },
): ParameterDescription {
  return {
    name: 'mode',
    shortdesc: 'How much monitor checks: partial or full',
    longdesc: [
      `partial: ${checks.partial}`,
      `full: ${checks.full} If an essential part does not work, monitor fails. Other problems are reported as degraded, with a reason.`,
      'A monitor operation with OCF_CHECK_LEVEL=10 always checks as in full mode.',
      `Default: full if the cluster has the tag ocf:${agent}:mode:full, otherwise partial.`,
    ],
    type: 'string',
  };
}

/** What both agents need for the pass, and where Ganeti lives. */
export const PASS_PARAMETERS: readonly ParameterDescription[] = [
  {
    name: 'evidence',
    shortdesc: 'Evidence needed to mark a node offline: fenced or lost',
    longdesc: [
      'fenced: a node is marked offline in Ganeti only if Pacemaker has fenced it successfully, and it is not back.',
      'lost: a node is also marked offline without proof that it is down. It must have left the cluster without a clean shutdown, while this partition kept quorum. Its instances may then run twice. Use this only for clusters that cannot fence.',
      'Set it to the same value in ganeti-master and ganeti-node, or use the tag, which is valid for both.',
      'Default: the value of the cluster tag ocf:node-offline:evidence:fenced or ocf:node-offline:evidence:lost, otherwise fenced.',
    ],
    type: 'string',
  },
  {
    name: 'max_offline',
    shortdesc: 'How many nodes may be marked offline within ten minutes',
    longdesc: [
      'A number, such as 2, or a fraction of all nodes of the Ganeti cluster, such as 1/3. Further nodes are not marked offline, and the reason is reported. So a fault of the fencing or of the network cannot stop the whole cluster.',
      'Set it to the same value in ganeti-master and ganeti-node, or use the tag, which is valid for both.',
      'Default: the value of the cluster tag ocf:node-offline:max:VALUE, otherwise fewer than half of the nodes, but at least one.',
    ],
    type: 'string',
  },
  {
    name: 'on_return',
    shortdesc: 'What happens to a node that is back, but offline in Ganeti: offline or readmit',
    longdesc: [
      'offline: it stays offline. The monitor on the master is degraded, and names the command that helps: gnt-ha readmit.',
      'readmit: it is set online when it has been healthy for readmit_after seconds. ganeti-ha must have marked it offline, and it must be unchanged in Ganeti since. All checks of gnt-ha readmit must succeed. This happens at most once a day for each node.',
      'Set it to the same value in ganeti-master and ganeti-node, or use the tag, which is valid for both.',
      'Default: the value of the cluster tag ocf:node-offline:on-return:offline or ocf:node-offline:on-return:readmit, otherwise offline.',
    ],
    type: 'string',
  },
  {
    name: 'readmit_after',
    shortdesc: 'How many seconds a node must be healthy before it is set online again',
    longdesc: [
      '60 to 86400, only with on_return=readmit. If any node joins or leaves, the time starts again.',
      'Default: the value of the cluster tag ocf:node-offline:readmit-after:SECONDS, otherwise 600.',
    ],
    type: 'string',
  },
];
