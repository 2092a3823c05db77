// Describes the node agent for Pacemaker and for its man page.

import type { AgentDescription } from '../src/ocf/metadata.ts';
import { DEBUG_PARAMETER, describeModes, VALIDATE_ALL_TEXT } from './parameters.ts';

export const NODE_MODES = describeModes('node', {
  partial: 'the resource runs as long as the node is up. A failed daemon does not stop it.',
  full: 'monitor fails if noded or, on a master candidate, confd does not answer. Pacemaker then restarts the resource, which restarts that daemon. Problems with mond, metad or kvmd, an outdated configuration in confd and a full disk are reported as degraded.',
});

/** `ocf:ganeti:ganeti-node`. */
export const ganetiNode: AgentDescription = {
  name: 'ganeti-node',
  shortdesc: 'Monitors a Ganeti node, and marks fenced nodes offline in Ganeti',
  longdesc: [
    'Resource agent for the node role of a Ganeti cluster. It is a clone with notify=true that runs on all nodes.',
    'On the Ganeti master, the notify and monitor actions check all nodes of the Ganeti cluster. If Pacemaker has fenced a node and it has not returned, they mark it offline in Ganeti. The cluster tag ocf:node-offline:evidence:lost removes the requirement for fencing. A node is never marked offline merely because it was shut down cleanly, is in standby or maintenance, or lost its resources. The master and current members of the cluster are never marked offline. Nothing is done without quorum, or beyond the limit nodes.max-offline.',
    'The start and stop actions normally leave the Ganeti daemons alone. In full mode, start restarts noded or confd if it does not answer. Without quorum, stop stops the master daemons.',
    'The monitor action reports the resource as degraded, with a reason, if the clone lacks notify=true, if fencing is required but disabled, or if this node is offline in Ganeti.',
    'With the cluster tag ocf:node-offline:use-poweroff, Ganeti also powers off each node that is marked offline. If this fails, the node is still marked offline. With ocf:node-offline:use-powercycle, a lost node that still answers and cannot be fenced is rebooted through its noded.',
    ...NODE_MODES,
    VALIDATE_ALL_TEXT,
  ],
  parameters: [DEBUG_PARAMETER],
  actions: [
    { name: 'start', timeoutSeconds: 60 },
    { name: 'stop', timeoutSeconds: 60 },
    { name: 'monitor', timeoutSeconds: 30, intervalSeconds: 20, depth: 0 },
    { name: 'notify', timeoutSeconds: 60 },
    { name: 'meta-data', timeoutSeconds: 10 },
    { name: 'validate-all', timeoutSeconds: 20 },
  ],
  examples: {
    crmsh: `primitive ganeti-node ocf:ganeti:ganeti-node \\
    op start timeout=60s interval=0 op stop timeout=60s interval=0 on-fail=block \\
    op monitor interval=20s timeout=30s op notify timeout=60s interval=0 \\
    meta failure-timeout=600s
clone ganeti-node-clone ganeti-node meta notify=true interleave=true`,
    pcs: `pcs resource create ganeti-node ocf:ganeti:ganeti-node \\
    op start timeout=60s op stop timeout=60s on-fail=block \\
    op monitor interval=20s timeout=30s op notify timeout=60s \\
    meta failure-timeout=10min
pcs resource clone ganeti-node meta notify=true interleave=true`,
  },
};
