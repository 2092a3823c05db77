// The table in docs/reference/ganeti-interfaces.md that maps Ganeti's design documents to ganeti-ha.

import { table } from './markdown.ts';

type DesignRow = readonly [design: string, implementation: string, reasonForDifference?: string];

const LINUX_HA: readonly DesignRow[] = [
  [
    'A master agent and a node agent are configured by cluster tags and simulation files.',
    '[`ganeti-master` and `ganeti-node`](agents.md) implement this, but a [simulation](../how-to/agents.md#simulate-a-fault) expires.',
    'A forgotten file must not disable a node permanently.',
  ],
  [
    'The agents always succeed in partial mode, and check the daemons in full mode.',
    'Both [modes](../how-to/agents.md#partial-and-full-mode) exist. Even in partial mode, an unusable master hands over its role, and an agent that cannot determine its state reports an error.',
    'A hung master would block every recovery, and a guess could create a second master.',
  ],
  [
    'The master marks a node offline when Pacemaker reports its failure. Fencing and quorum are optional.',
    'Quorum is required, and by default so is [fencing](../how-to/fencing.md). `nodes.max-offline` limits how many nodes are marked offline within ten minutes.',
    'A node that is only unreachable still runs its instances, which would then run twice.',
  ],
  [
    'The master agent reports an error on a node that is not a master candidate.',
    'It reports "not running", and a location rule keeps the role away. `non_candidate=error` restores the error.',
    'Such a node is healthy, and the design itself warns that an error can get it fenced.',
  ],
  [
    '`use-poweroff` powers off a node that is being marked offline.',
    'The [power-off](../how-to/agents.md#power-off-or-reboot-a-failed-node) follows once the node is offline, and does not replace fencing.',
    'Without `--ignore-status`, Ganeti powers off only offline nodes.',
  ],
  [
    '`use-powercycle` reboots a node that is being marked offline.',
    'It reboots a lost node that still answers and cannot be fenced.',
    'The request goes to the node itself, so a fenced node cannot receive it.',
  ],
  [
    'Future work: a stateful master agent, draining, hooks, fencing through OOB, and shunning.',
    'These are the [promotable agent](../how-to/pcs-crmsh.md), [maintenance](../how-to/maintenance.md), the [hooks](#hooks), [`fence_ganeti`](agents.md#fence_ganeti) and [shunning](../how-to/agents.md#shun-a-failed-node). Shunning does not count as fencing.',
    'A shunned node can still write to shared storage.',
  ],
];

const AUTOREPAIR: readonly DesignRow[] = [
  [
    'Tags allow four types of repair, suspend repairs, and record their progress.',
    'The [repair policy](../how-to/repair-policy.md) uses the same [tags](tags.md), with the same precedence. `fix-storage` also restarts crashed instances, and a faulty node is evacuated without a policy.',
    'The design covers only offline and drained nodes.',
  ],
  [
    'A periodic tool, `harep`, repairs the instances on offline or drained nodes.',
    'The maintenance daemon does so as soon as the cluster changes, and also restarts crashed instances. You can [use `harep` instead](../how-to/repair-policy.md#use-ganetis-harep-instead).',
    'Waiting for cron prolongs the outage.',
  ],
  [
    'The offline flag of a node is enough for a failover.',
    'The node must be [proven dead](../explanation/data-safety.md), and a DRBD copy must be current.',
    'Otherwise an instance can run twice or lose writes.',
  ],
  [
    'A repair begins as soon as it is possible.',
    'A new mirror waits for an offline node for `repairs.mirror-wait`, and a reinstallation for at least a minute.',
    'The node may return with its data.',
  ],
  [
    'The `pending` tag is set before a repair begins.',
    'For a start or a failover, the daemon records the repair in the job, and writes the tags later.',
    'Writing tags delays the instances that are still down.',
  ],
  [
    'A `failure` tag blocks repairs until somebody removes it.',
    'Starts and failovers are [retried indefinitely](../how-to/repair-policy.md#retry-a-failed-repair). Except after a reinstallation, the tag is removed once the instance is healthy.',
    'An old failure must not leave an instance unprotected.',
  ],
];

const REPAIRD: readonly DesignRow[] = [
  [
    'A daemon on the master evacuates or repairs nodes that report a fault, tags them, and balances the cluster.',
    'The package provides its own `ganeti-maintd`, which handles [hardware faults](../how-to/hardware-faults.md) and runs `hbal`.',
    'Ganeti 3.0 and 3.1 contain the design, but not the daemon.',
  ],
  [
    'mond runs a diagnose script and signs its report.',
    'A hook runs all diagnose scripts of a node through noded.',
    "Ganeti's mond has no such collector, and noded already authenticates the connection.",
  ],
  [
    'The strongest response to a fault is an evacuation by failover.',
    'A diagnose script can also have its node fenced.',
    'A node that has lost its storage can send old writes when the storage returns.',
  ],
  [
    "The daemon keeps its state in a section of Ganeti's configuration.",
    'It keeps its state in tags and in the reason trails of jobs.',
    'Ganeti stays unmodified.',
  ],
  [
    'After one failed job, the daemon gives up on the incident.',
    'A failed move is tried on other nodes, and is retried.',
    'One unsuitable target must not leave an instance on failing hardware.',
  ],
  [
    'A new round begins when all jobs of the previous one have finished.',
    'The daemon does not wait for unrelated jobs.',
    'A long disk copy must not delay the next failover.',
  ],
];

const MAINTD_MANUAL: readonly DesignRow[] = [
  [
    'The daemon has the options `-f`, `-d`, `-p` and `-b`, and starts after a vote unless you pass `--no-voting --yes-do-it`.',
    'The options are the same. The master agent starts the daemon without a vote.',
    'The agent has already verified that its node is the master.',
  ],
  [
    'The daemon submits exactly the jobs that `harep` would.',
    'It [repairs every disk template](repair-decisions.md), and does not treat a drained node as dead.',
    '`harep` ignores shared storage, and can reinstall an instance whose disks are intact.',
  ],
  [
    'The daemon listens on port 1816 of all addresses, and `/1/status` shows complete reports.',
    'By default, the [HTTP interface](http.md) listens only on the master IP, answers only the nodes, and shows only the `status` of a report.',
    'The interface has no login, and a report may contain secrets.',
  ],
  [
    '`/1/evacuated` lists Xen instances that have no load data yet.',
    'It lists recently moved instances of any hypervisor.',
    'The daemon keeps no load data, because `hbal` collects it.',
  ],
];

const DAEMONS: readonly DesignRow[] = [
  [
    'luxid and wconfd replace the master daemon, alongside rapi, confd, noded and mond. Each job is a process.',
    'Ganeti itself implements this design. The master role consists of luxid, wconfd, rapi and the master IP, and full mode checks all six daemons.',
  ],
  [
    'Clients send their requests to luxid.',
    'ganeti-ha submits its jobs there, but also [calls noded](#noded-rpcs) and confd directly.',
    'The agents must work while there is no master.',
  ],
];

const DESIGNS = {
  'Linux HA': LINUX_HA,
  'Auto-repair': AUTOREPAIR,
  'Maintenance daemon': REPAIRD,
  'ganeti-maintd(8)': MAINTD_MANUAL,
  Daemons: DAEMONS,
};

/** Returns the heading, the introduction and the table. */
export function designsSection(): readonly string[] {
  const rows = Object.entries(DESIGNS).flatMap(([document, designRows]) =>
    designRows.map(([design, implementation, reason = 'There is no difference.']) => [
      document,
      design,
      implementation,
      reason,
    ]),
  );

  return [
    "## Ganeti's design documents",
    "ganeti-ha follows four documents in Ganeti's `doc` directory: Linux HA integration (`design-linuxha`), instance auto-repair (`design-autorepair`), the maintenance daemon (`design-repaird`) and the structure of the daemons (`design-daemons`). It also follows the man page that Ganeti wrote for `ganeti-maintd`.",
    table(['document', 'the design', 'ganeti-ha', 'reason for the difference'], rows),
  ];
}
