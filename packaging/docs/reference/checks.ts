// Generates docs/reference/checks.md. test/docs/gnt-ha.test.ts compares it with the checks in src.

import { definitions, page } from './markdown.ts';

const CHECKS = {
  fencing: [
    'Fencing is enabled, including `startup-fencing`.',
    '[Configure fencing](../how-to/fencing.md). A warning is expected in observe mode.',
  ],
  'fencing-device': [
    'Each node has a fence device that another member can use, or runs sbd. No device is known to be wrong.',
    'Create or correct the device, reset a faulty BMC, or remove your constraint that bans it.',
  ],
  'fencing-answer': [
    'Each fence device responds in time when queried from two other members.',
    'Check its network, address and password.',
  ],
  'fencing-power': [
    'Each node can be fenced even if its BMC has lost power.',
    'Add a watchdog or a second device, or accept `bmc-only`.',
  ],
  'fencing-wait': [
    'Fencing of a node with healthy guests is delayed during a pause or a Corosync restart.',
    'Run `gnt-ha setup`, or accept `no-fencing-wait`.',
  ],
  'fencing-secret': [
    'No secret appears in program arguments or in the Pacemaker log.',
    'Move the secret into a file.',
  ],
  'fencing-last': [
    'The last attempt to fence each node succeeded.',
    'Fix the cause, then test with `gnt-ha rehearse`, which cuts the power of the node.',
  ],
  failover: [
    'Pacemaker would fence each node, and there would be a master afterwards.',
    'Follow the advice in the output.',
  ],
  offline: ['A fenced node would be marked offline.', 'End the pause, or raise `nodes.max-offline`.'],
  isolation: ['A node without quorum would not act against the others.', 'Set `no-quorum-policy=stop`.'],
  successor: [
    'Each master candidate is a full member and has the programs, files and votes that a master needs.',
    'Repair the node, or add a master candidate.',
  ],
  instances: [
    'Each instance would start on another node, despite the Ceph or NFS locks of a dead one.',
    'Set a [repair policy](../how-to/repair-policy.md), free memory, or wait for the resync. The instance tag `ocf:repair:unprotected` accepts the risk.',
  ],
  maintenance: [
    'No node is in maintenance or in a rehearsal, and `harep` prevents no migration before a shutdown.',
    'Run `gnt-ha readmit NODE` when the work is done.',
  ],
  simulations: ['No node has a simulation file.', 'Remove the file.'],
  agents: [
    'Pacemaker manages exactly one `ganeti-node` and one `ganeti-master` resource.',
    'Add the missing resource, or delete the duplicate.',
  ],
  'clone-notify': [
    'Pacemaker reports a fenced node immediately.',
    'Set `notify=true` on `ganeti-node-clone`, or `notify=false` with remote nodes.',
  ],
  timeouts: [
    'Operation timeouts are long enough, and Pacemaker retries failed resources.',
    'Set the timeout named in the output.',
  ],
  monitors: ['The monitors run on all nodes and report no problem.', 'Follow the advice in the output.'],
  constraints: [
    'The order, colocation and location constraints are [as documented](../how-to/pcs-crmsh.md).',
    'Add the constraint named in the output.',
  ],
  quorum: [
    'The cluster has quorum and would keep it after one more failure.',
    'Bring back the missing nodes, or start the quorum device.',
  ],
  'two-nodes': [
    'The two-node settings match the cluster.',
    'See [two-node clusters](../how-to/two-nodes.md).',
  ],
  detection: [
    'Corosync reports how quickly it detects a dead member.',
    'Start Corosync. `corosync.token` controls the detection time.',
  ],
  links: [
    'Corosync has two working links to each member, on the addresses that Ganeti uses.',
    'Repair or add a link, run `gnt-ha setup`, or accept `single-link`.',
  ],
  encryption: [
    'Corosync authenticates and encrypts its messages, according to `corosync.conf`.',
    '[Enable both](../explanation/security.md#corosync-needs-authentication-and-encryption), or accept `no-encryption`.',
  ],
  names: ['Each Ganeti node matches exactly one Pacemaker node.', 'Set the node attribute `ganeti-name`.'],
  master: [
    'Ganeti and Pacemaker agree on the master.',
    'See `gnt-ha status`, and wait if a failover is in progress.',
  ],
  pause: ['Neither a pause nor maintenance mode is active.', 'Run `gnt-ha resume` when the work is done.'],
  'job-queue': [
    'Jobs run, job slots are free, and no job filter blocks ganeti-ha.',
    'Undrain the queue, delete the filter, or allow more jobs.',
  ],
  'maintenance-daemon': [
    'The daemon makes progress, repairs are enabled or left to `harep`, and no instance has a problem.',
    'See `gnt-ha status` and the log of the daemon.',
  ],
  clocks: ['The clocks of all nodes agree within 10 seconds.', 'Fix time synchronization.'],
  dns: [
    'The names of the nodes, the cluster and the fence devices resolve without DNS.',
    'Run `gnt-ha setup`, which offers entries for `/etc/hosts`, or accept `dns`.',
  ],
  certificates: [
    'The Ganeti certificates are valid for 30 more days.',
    'Run the command named in the output. In full mode, start a [pause](../how-to/maintenance.md) first.',
  ],
  versions: [
    'All nodes have the same software versions, the current setup and all hooks.',
    'Finish the upgrade, or run `gnt-ha setup`.',
  ],
  drbd: [
    'No DRBD device could lose a write in a failover or after a split brain.',
    'Run `gnt-ha setup`. Use protocol C and no `--after-sb-*` options, and restart the instances after changing either.',
  ],
  tags: [
    'All tags are ASCII, and those for ganeti-ha are valid and match the configuration file.',
    'Correct or remove the tag.',
  ],
  notifications: [
    'Each node has a receiver for notifications.',
    '[Add a receiver](../how-to/monitoring.md), or accept `no-notifications`.',
  ],
};

export function checksPage(): string {
  return page(
    '# Readiness checks',
    '`gnt-ha check` predicts whether the failure of any one node would be handled, and `--fail NODE` shows the prediction in detail. It fences nothing: it queries the fence devices and runs one Ganeti job that has no effect. The maintenance daemon repeats the checks, without that job, after each change and every four minutes.',
    'The checks cannot detect a BMC that answers but refuses to cut the power, a storage server that one node cannot reach, or a hook of your own that refuses a job. They detect swapped BMCs only on nodes with `/dev/ipmi0`, so [test your fencing](../how-to/fencing.md) as well.',
    'Where a remedy says "accept", you can silence the warning by adding the given value to the setting [`accept`](settings.md#accept). The [exit codes](commands.md#exit-codes) are those of a Nagios plugin.',
    definitions(['check', 'passes if', 'remedy'], CHECKS),
  );
}
