// The groups of `gnt-ha --help`, with one line and one example for each command.

interface HelpEntry {
  readonly summary: string;
  readonly example: string;
}

const BMCS = 'node1=10.0.9.1,node2=10.0.9.2,node3=10.0.9.3';

/** By group and by command, in the order of the help and the man page. */
const HELP: Readonly<Record<string, Readonly<Record<string, HelpEntry>>>> = {
  'Set up:': {
    setup: {
      summary: 'make this Ganeti cluster highly available',
      example: `setup --fence ipmilan --bmc ${BMCS} --user admin --password-file /root/bmc --autorepair failover --notify mailto:ops@example.org`,
    },
    check: { summary: 'would the next failure be handled?', example: 'check --fail node3' },
    rehearse: { summary: 'empty a node, fence it, and bring it back', example: 'rehearse node3' },
  },
  'Look:': {
    status: { summary: 'the health of the cluster, its nodes and instances', example: 'status --watch' },
    report: { summary: 'the last failure, from its beginning to its end', example: 'report node3' },
    why: { summary: 'what is decided about a node, and why', example: 'why node3' },
    incidents: { summary: 'faults that nodes have reported, and their end', example: 'incidents' },
  },
  'After a failure:': {
    recover: {
      summary: 'bring back the instances of a node that you know to be off',
      example: 'recover node3',
    },
    readmit: { summary: 'set a repaired node online', example: 'readmit --bring-back node3' },
    repair: { summary: 'repair instances now, or show how their repairs stand', example: 'repair --dry-run' },
    fence: { summary: 'cut the power of a node', example: 'fence node3' },
  },
  'Planned work:': {
    maintenance: { summary: 'empty a node for a reboot, and use it again', example: 'maintenance node3' },
    switchover: { summary: 'move the master role', example: 'switchover node2' },
    pause: { summary: 'hold back repairs and fencing', example: 'pause --for 2h --reason "new switches"' },
    resume: { summary: 'end a pause', example: 'resume' },
  },
};

/** Undefined for a name that is no command of `gnt-ha` itself. */
export function findHelp(name: string): (HelpEntry & { readonly group: string }) | undefined {
  return Object.entries(HELP).flatMap(([group, { [name]: entry }]) =>
    entry ? [{ ...entry, group }] : [],
  )[0];
}
