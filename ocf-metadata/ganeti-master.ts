// Describes the master agent for Pacemaker and for its man page.

import type { AgentDescription } from '../src/ocf/metadata.ts';
import { DEBUG_PARAMETER, describeModes, VALIDATE_ALL_TEXT } from './parameters.ts';

/** Both forms of the master role check the same. */
export const MASTER_MODES = describeModes('master', {
  partial:
    'monitor only checks whether this node has the master role. A failed daemon does not fail it, but ganeti-node restarts that daemon if the fault lasts.',
  full: 'monitor also fails if luxid or wconfd does not answer, or if the master IP address has disappeared. Pacemaker then restarts the resource, which restores them. A failed rapi and a drained job queue are only reported as degraded.',
});

/** `ocf:ganeti:ganeti-master`. */
export const ganetiMaster: AgentDescription = {
  name: 'ganeti-master',
  shortdesc: 'Keeps the Ganeti master role on one healthy master candidate',
  longdesc: [
    'Resource agent for the master role of a Ganeti cluster. It runs on one node, together with a clone of ocf:ganeti:ganeti-node on all nodes.',
    "The start action makes this node the Ganeti master. Pacemaker must have quorum, and the node must be a master candidate. The action fails if another candidate has a newer configuration. Ganeti's vote is skipped only if too few nodes remain to win it, the old master was fenced, and each offline node that is up accepts this node. The action succeeds if this node is the master afterwards.",
    'The stop action gives up the role on this node, and always succeeds. Without quorum, it also stops the master daemons, so that an isolated master does not run alongside the new one.',
    'The monitor action reports whether this node has the role. If it cannot tell, it reports an error with a reason, never "running" or "not running".',
    'The agent sets two node attributes for location rules. ganeti-master-candidate is true on master candidates and false elsewhere. ganeti-master-moved is true on the node to which an administrator moved the role with gnt-cluster master-failover, so that Pacemaker can follow the move.',
    'After a failover, fenced nodes are marked offline in Ganeti.',
    ...MASTER_MODES,
    VALIDATE_ALL_TEXT,
  ],
  parameters: [
    {
      name: 'non_candidate',
      shortdesc: 'Result of monitor on a node that is not a master candidate: stopped or error',
      longdesc: [
        'With the value stopped, monitor on a node that is not a master candidate reports "not running". The node attribute ganeti-master-candidate=false keeps Pacemaker from starting the role there.',
        'With the value error, it reports an error instead.',
        'Default: stopped.',
      ],
      type: 'string',
      default: 'stopped',
    },
    DEBUG_PARAMETER,
  ],
  actions: [
    { name: 'start', timeoutSeconds: 300 },
    { name: 'stop', timeoutSeconds: 60 },
    { name: 'monitor', timeoutSeconds: 30, intervalSeconds: 20, depth: 0 },
    { name: 'meta-data', timeoutSeconds: 10 },
    { name: 'validate-all', timeoutSeconds: 20 },
  ],
  examples: {
    crmsh: `primitive ganeti-master ocf:ganeti:ganeti-master \\
    op start timeout=300s interval=0 op stop timeout=60s interval=0 \\
    op monitor interval=20s timeout=30s \\
    meta resource-stickiness=1000 migration-threshold=3 failure-timeout=600s
colocation master-with-node inf: ganeti-master ganeti-node-clone
order node-before-master Optional: ganeti-node-clone:start ganeti-master:start
location master-on-candidates ganeti-master \\
    rule -inf: ganeti-master-candidate eq false
location master-follows-hand ganeti-master rule 5000: ganeti-master-moved eq true`,
    pcs: `pcs resource create ganeti-master ocf:ganeti:ganeti-master \\
    op start timeout=300s op stop timeout=60s \\
    op monitor interval=20s timeout=30s \\
    meta resource-stickiness=1000 migration-threshold=3 failure-timeout=10min
pcs constraint order start ganeti-node-clone then start ganeti-master kind=Optional
pcs constraint colocation add ganeti-master with ganeti-node-clone
pcs constraint location ganeti-master rule score=-INFINITY \\
    ganeti-master-candidate eq false
pcs constraint location ganeti-master rule score=5000 \\
    ganeti-master-moved eq true`,
  },
};
