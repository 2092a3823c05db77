// Describes the promotable master agent for Pacemaker and for its man page.

import type { AgentDescription } from '../src/ocf/metadata.ts';
import { ganetiMaster, MASTER_MODES } from './ganeti-master.ts';
import { VALIDATE_ALL_TEXT } from './parameters.ts';

/** A node that is no candidate is unpromoted here, which is no error whatever one thinks of it. */
const NOT_HERE = ['non_candidate'];

/** `ocf:ganeti:ganeti-master-promotable`. */
export const ganetiMasterPromotable: AgentDescription = {
  name: 'ganeti-master-promotable',
  shortdesc: 'Ganeti master role as a promotable clone that drains the job queue before a switchover',
  longdesc: [
    'Resource agent for the master role of a Ganeti cluster, as a promotable clone. Use either this agent or ocf:ganeti:ganeti-master, never both. It runs together with a clone of ocf:ganeti:ganeti-node on all nodes. It needs promoted-max=1 and notify=false.',
    'The start action prepares a node for promotion. Each master candidate gets a promotion score, based on the serial number of its configuration and the health of its daemons. Other nodes have no score, so they are never promoted, and need no location rule.',
    "The promote action makes this node the Ganeti master, under the same conditions as the start action of ocf:ganeti:ganeti-master. It requires quorum, and fails if another candidate has a newer configuration. Ganeti's vote is skipped only if too few nodes remain to win it, the old master was fenced, and each offline node that is up accepts this node.",
    'The demote action gives up the role. If the node has quorum, it first drains the job queue and waits for running jobs, until 20 seconds before its own timeout. A job that is still running at that point is killed when the next master stops the daemons on this node. The demote timeout must therefore be longer than your longest job. Queued jobs run under the new master, which undrains the queue. If no node takes the role, this node undrains the queue after five minutes. If an administrator had drained the queue, the new master drains it again, unless the old master has failed.',
    'The stop action always succeeds and removes the score. Without quorum, stop and demote also stop the master daemons, so that an isolated master does not run alongside the new one.',
    'The monitor action reports whether this node is promoted, unpromoted or neither. If it cannot tell, it reports an error with a reason. It also updates the promotion score.',
    'If an administrator runs gnt-cluster master-failover, the scores change, and Pacemaker follows.',
    ...MASTER_MODES,
    VALIDATE_ALL_TEXT,
  ],
  parameters: ganetiMaster.parameters.filter(({ name }) => !NOT_HERE.includes(name)),
  actions: [
    { name: 'start', timeoutSeconds: 60 },
    { name: 'promote', timeoutSeconds: 300 },
    { name: 'demote', timeoutSeconds: 300 },
    { name: 'stop', timeoutSeconds: 60 },
    // Pacemaker tells operations apart by name and interval, so the two must differ.
    { name: 'monitor', timeoutSeconds: 30, intervalSeconds: 20, role: 'Promoted', depth: 0 },
    { name: 'monitor', timeoutSeconds: 30, intervalSeconds: 25, role: 'Unpromoted', depth: 0 },
    { name: 'meta-data', timeoutSeconds: 10 },
    { name: 'validate-all', timeoutSeconds: 20 },
  ],
  examples: {
    crmsh: `primitive ganeti-master ocf:ganeti:ganeti-master-promotable \\
    op start timeout=60s interval=0 op stop timeout=60s interval=0 \\
    op promote timeout=300s interval=0 op demote timeout=300s interval=0 \\
    op monitor role=Promoted interval=20s timeout=30s \\
    op monitor role=Unpromoted interval=25s timeout=30s \\
    meta migration-threshold=3 failure-timeout=600s
clone ganeti-master-clone ganeti-master \\
    meta promotable=true promoted-max=1 notify=false interleave=true`,
    pcs: `pcs resource create ganeti-master ocf:ganeti:ganeti-master-promotable \\
    op start timeout=60s op stop timeout=60s \\
    op promote timeout=300s op demote timeout=300s \\
    op monitor role=Promoted interval=20s timeout=30s \\
    op monitor role=Unpromoted interval=25s timeout=30s \\
    meta migration-threshold=3 failure-timeout=10min
pcs resource promotable ganeti-master meta promoted-max=1 notify=false interleave=true`,
  },
};
