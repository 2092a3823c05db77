// The texts of `gnt-ha --help` and of the man page: the first steps, and a summary and examples for each command.

import { Reason } from '../problems/codes.ts';

/** The part of the help that leads a new user from the installation through the first failure. */
export const FIRST_STEPS_HELP = `  1. Observe, without acting:
       gnt-ha setup --mode observe --autorepair failover
       gnt-ha status
     To read the status page at http://CLUSTER:1816/ui, allow your network:
       gnt-ha setup --set web.allow+=192.0.2.0/24
  2. Arm: power off failed nodes, and restart their instances elsewhere:
       gnt-ha setup --fence ipmilan --user admin --password-file /root/bmc
       gnt-ha check
  3. A node has failed. See what happened, and why an instance is down:
       gnt-ha report
       gnt-ha why web1
     In observe mode, or if fencing failed, power the node off and run:
       gnt-ha recover node3
  4. Fix the node, then return it and its instances to service:
       gnt-ha readmit --bring-back node3
  5. To add a node, install ganeti-ha on it and run:
       gnt-node add node4`;

/** The part of the help that lists the exit codes. */
export const EXIT_STATUS_HELP = `  status, check   0 OK, 1 warning, 2 critical, 3 unknown or usage error
  all others      0 done, 1 failed or refused, 2 usage error`;

/** The summary of a command and its examples. An example consists of the arguments after the command's name. */
type HelpEntry = readonly [summary: string, ...examples: string[]];

/** The help entries, by the heading of their group and by command. */
const HELP: Readonly<Record<string, Readonly<Record<string, HelpEntry>>>> = {
  'Set up:': {
    setup: [
      'configure the cluster, arm it, or change a setting',
      '--mode observe --autorepair failover --notify mailto:ops@example.org',
      '--fence ipmilan --user admin --password-file /root/bmc',
      '--set nodes.on-shutdown=stay',
    ],
    check: ['check whether the next failure would be handled', '', '--fail node3', '--notify'],
    rehearse: ['test fencing: empty a node, power it off, bring it back', 'node3'],
  },
  'Inspect:': {
    status: ['show the health of the cluster, and what to do', '', '--all', '-o json'],
    report: ['show the last failure, or the event log', '', 'node3', '--log --since 2h'],
    why: [
      'explain the state of an instance or a node, or a code',
      'web1',
      '--verbose node3',
      Reason.nodeBackButOffline,
    ],
    incidents: ['list the hardware faults that nodes report', '', 'cancel 3f2a91c0'],
    'incidents cancel': ['stop handling a fault', '3f2a91c0'],
  },
  'After a failure:': {
    recover: ['confirm that a node is off, and restart its instances', 'node3', '--ignore-limit node4 node5'],
    readmit: ['return a node to service after a failure or maintenance', 'node3', '--bring-back node3'],
    repair: [
      'repair instances now, or retry a repair',
      '--dry-run',
      '--retry web1',
      '--stop-copy node3 web1',
    ],
    fence: ['cut the power of a node', 'node3'],
  },
  'Planned work:': {
    maintenance: ['empty a node before a reboot or a repair', 'node3', '--rolling -- reboot'],
    switchover: ['move the master role', 'node2'],
    pause: ['hold back repairs and fencing for a while', '--for 2h --reason "new switches"'],
    resume: ['end pauses and other holds, and let Pacemaker retry', '', '--dry-run', '4f0d16'],
  },
};

/** What the help and the man page say about one command, besides its options. */
interface CommandHelp {
  readonly group: string;
  readonly summary: string;
  /** Examples of the command, each a complete command line that begins with `gnt-ha`. */
  readonly examples: readonly string[];
}

/**
 * Returns the group, the summary and the examples of a command.
 *
 * @param name The words after `gnt-ha`, such as `incidents cancel`.
 * @throws If the command has no help entry.
 */
export function findHelp(name: string): CommandHelp {
  for (const [group, entries] of Object.entries(HELP)) {
    const entry = entries[name];
    if (entry === undefined) continue;

    const [summary, ...examples] = entry;
    return { group, summary, examples: examples.map((args) => `gnt-ha ${name} ${args}`.trimEnd()) };
  }

  throw new Error(`gnt-ha ${name} has no help`);
}
