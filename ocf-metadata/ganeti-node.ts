// Describes the node agent for Pacemaker and for its man page.

import type { AgentDescription } from '../src/ocf/metadata.ts';
import { DEBUG_PARAMETER, describeModes } from './parameters.ts';

/** `ocf:ganeti:ganeti-node`. */
export const ganetiNode: AgentDescription = {
  name: 'ganeti-node',
  shortdesc: 'Monitors a Ganeti node, and marks fenced nodes offline in Ganeti',
  longdesc: [
    'Resource agent for the node role of a Ganeti cluster. It is a clone with notify=true that runs on all nodes.',
    'On the Ganeti master, notify and each recurring monitor check all nodes of the Ganeti cluster. They mark nodes offline in Ganeti that Pacemaker has fenced and that are not back. The cluster tag ocf:node-offline:evidence:lost drops the need for fencing. A node is never marked offline because it was shut down cleanly, is in standby or maintenance, or lost its resources. The master and the members of the cluster are never marked offline. Nothing is done without quorum, or beyond the limit nodes.max-offline.',
    'start and stop do not start or stop the Ganeti daemons. Only in full mode, start restarts noded or confd if it does not answer.',
    'monitor reports the resource as degraded, with a reason, in these cases: the clone has no notify=true; fencing is off, but needed; this node is offline in Ganeti.',
    'With the cluster tag ocf:node-offline:use-poweroff, Ganeti also powers off each node that is marked offline. If this fails, the node is still marked offline. With ocf:node-offline:use-powercycle, a lost node that still answers and cannot be fenced is rebooted through its noded.',
    ...describeModes('node', {
      partial: 'the resource runs as long as the node is up. A daemon that failed does not stop it.',
      full: 'monitor also checks that noded answers, and confd on master candidates. Problems of mond, metad or kvmd, an old configuration in confd and a full disk are reported as degraded.',
    }),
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
