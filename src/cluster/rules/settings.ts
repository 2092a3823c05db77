// The table of all cluster-wide settings that are stored as cluster tags. This module imports very little,
// because every OCF monitor loads it and must start quickly.

import { isIpAddress, isIpAddressOrNetwork } from '../../env/ip-addresses.ts';
import { HAREP_TAG_PREFIX, REPAIRS_OFF_TAG } from '../../permissions/rules/conditions.ts';

/**
 * The definition of a setting that is stored as a cluster tag.
 *
 * A flag is stored as `tag` itself, any other value as `tag` followed by the value. If several tags give one
 * setting different values, the safest applies: the earliest in `values`, or the smaller or larger number as
 * `safer` specifies.
 */
export type Setting = SettingValueSchema & { readonly tag: string };

/** What a setting means, and which values it takes. */
export type SettingValueSchema = {
  readonly description: string;
  /** A description of what applies if the setting has no value and no `default`. */
  readonly unset?: string;
} & (
  | { readonly type: 'flag'; readonly default: boolean | string; readonly tagged: boolean | string }
  | { readonly type: 'choice'; readonly default?: string; readonly values: readonly string[] }
  | {
      readonly type: 'number';
      readonly default?: number;
      readonly min: number;
      readonly max: number;
      readonly isDecimal?: true;
      readonly safer?: 'smaller' | 'larger';
    }
  | {
      readonly type: 'text' | 'list';
      readonly default?: undefined;
      readonly pattern: RegExp;
      /** A further test of a text that matches `pattern`. */
      readonly isValid?: (text: string) => boolean;
      /** A description of the valid texts that follows "must be" in error messages. */
      readonly expected: string;
    }
);

const OFF_BY_DEFAULT = { type: 'flag', default: false, tagged: true } as const;

const AGENT_MODE = { type: 'choice', values: ['partial', 'full'], default: 'partial' } as const;

interface NumberSettingRange {
  readonly type: 'number';
  readonly min: number;
  readonly max: number;
  readonly safer: 'smaller' | 'larger';
}

function range(min: number, max: number, safer: 'smaller' | 'larger'): NumberSettingRange {
  return { type: 'number', min, max, safer };
}

/** The warnings of `gnt-ha check` that a site can accept. */
const ACCEPTABLE = [
  'bmc-only',
  'dns',
  'harep',
  'no-encryption',
  'no-fencing-wait',
  'no-notifications',
  'single-link',
];

/** All settings, by their key in the configuration file. A dot separates a group from its key. */
export const SETTINGS = {
  mode: {
    tag: 'ocf:observe-only',
    type: 'flag',
    default: 'armed',
    tagged: 'observe',
    description: 'Whether a failed node waits for `gnt-ha recover` (observe) or is fenced (armed).',
  },
  'agents.master-mode': {
    tag: 'ocf:ganeti-master:mode:',
    ...AGENT_MODE,
    description: 'In full mode, Pacemaker restarts luxid and wconfd on the master if they fail.',
  },
  'agents.node-mode': {
    tag: 'ocf:ganeti-node:mode:',
    ...AGENT_MODE,
    description: 'In full mode, Pacemaker restarts noded and confd on any node if they fail.',
  },
  'nodes.max-offline': {
    tag: 'ocf:node-offline:max:',
    type: 'text',
    pattern: /^\d{1,4}(?:\/[1-9]\d{0,3})?$/,
    expected: 'a count such as 2 or a fraction such as 1/3',
    unset: 'fewer than half of the nodes, but at least one; nodes that have rejoined do not count',
    description: 'How many nodes may be marked offline within ten minutes.',
  },
  'nodes.cooldown': {
    tag: 'ocf:node-offline:cooldown:',
    // The maximum is six hours, because the agent reads the event log only that far back to find the mass
    // failure that began the cooldown.
    ...range(0, 21_600, 'larger'),
    default: 600,
    description: 'Seconds after a mass failure before more nodes are marked offline.',
  },
  'nodes.return-wait': {
    tag: 'ocf:node-offline:return-wait:',
    ...range(0, 900, 'larger'),
    default: 60,
    description: 'Seconds to wait for a lost node to rejoin before fencing it, if it still answers.',
  },
  'nodes.on-return': {
    tag: 'ocf:node-offline:on-return:',
    type: 'choice',
    values: ['offline', 'needed', 'readmit'],
    default: 'needed',
    description:
      'Which nodes are switched on and readmitted automatically, after the fencing has cut their power. offline: none. needed: those without which a guest stays down. readmit: all.',
  },
  'nodes.readmit-after': {
    tag: 'ocf:node-offline:readmit-after:',
    ...range(60, 86_400, 'larger'),
    // Ten minutes give a fault caused by load or temperature time to recur before the node is readmitted.
    default: 600,
    description:
      'Seconds that a node must be healthy before it is readmitted automatically, if it came back by itself and no guest needs it.',
  },
  'nodes.on-shutdown': {
    tag: 'ocf:node-offline:on-shutdown:',
    type: 'choice',
    values: ['stay', 'migrate', 'failover'],
    default: 'migrate',
    description:
      'What happens to the instances of a node that is shut down or rebooted. migrate: they migrate if they can, and return after its boot; the others are shut down. stay: all are shut down, and wait for the node. failover: all are shut down, and start elsewhere if the node stays down and has been fenced.',
  },
  'nodes.shutdown-timeout': {
    tag: 'ocf:node-offline:shutdown-timeout:',
    ...range(60, 86_400, 'larger'),
    default: 600,
    description:
      'Seconds that a shutdown waits for migrations (migrate; at most 1500 are used), or that the node may stay down (failover).',
  },
  'nodes.use-poweroff': {
    tag: 'ocf:node-offline:use-poweroff',
    ...OFF_BY_DEFAULT,
    description: "Power off a node with Ganeti's out-of-band program when it is marked offline.",
  },
  'nodes.use-powercycle': {
    tag: 'ocf:node-offline:use-powercycle',
    ...OFF_BY_DEFAULT,
    description: 'Reboot a lost node through its noded if it still answers and cannot be fenced.',
  },
  'repairs.enabled': {
    tag: REPAIRS_OFF_TAG,
    type: 'flag',
    default: true,
    tagged: false,
    description:
      'Whether the maintenance daemon repairs instances, balances, and reacts to faults. It reports problems in either case.',
  },
  'repairs.policy': {
    tag: HAREP_TAG_PREFIX,
    type: 'choice',
    values: ['fix-storage', 'migrate', 'failover', 'reinstall'],
    unset: 'no repairs',
    description:
      'Which repairs are allowed. Each value includes those before it. Use failover; reinstall erases the data of an instance.',
  },
  'repairs.priority': {
    tag: 'ocf:repair:priority:',
    ...range(0, 100, 'larger'),
    unset: '50; tags are not capped',
    description: 'The default priority, and the highest that an instance tag can set. Higher starts first.',
  },
  'repairs.max-parallel': {
    tag: 'ocf:repair:max:',
    ...range(1, 9_999, 'smaller'),
    default: 8,
    description: 'How many failovers of one disk template run at a time.',
  },
  'repairs.max-parallel-per-node': {
    tag: 'ocf:repair:max-node:',
    ...range(1, 9_999, 'smaller'),
    default: 2,
    description: 'How many failovers of one disk template run to the same node at a time.',
  },
  'repairs.mirror-wait': {
    tag: 'ocf:repair:mirror-wait:',
    ...range(0, 86_400, 'smaller'),
    // The default leaves time for the reboot of a large server.
    default: 900,
    description: 'Seconds to wait for an offline node before its DRBD mirrors are rebuilt elsewhere.',
  },
  'repairs.prefer-availability': {
    tag: 'ocf:repair:prefer-availability',
    ...OFF_BY_DEFAULT,
    description: 'Fail over to an outdated DRBD copy rather than stay down. The newer writes are lost.',
  },
  'repairs.keep-exports': {
    tag: 'ocf:repair:keep-exports',
    ...OFF_BY_DEFAULT,
    description: 'Never abort a backup for a recovery. No instance is protected while a backup runs.',
  },
  'repairs.storage': {
    tag: 'ocf:repair:storage:',
    type: 'list',
    pattern: /^[\w.+*/@-]+:(?:shared|local)$/,
    expected: 'PROVIDER:shared or PROVIDER:local',
    unset: 'instances on such storage do not count as protected',
    description: 'Whether all nodes reach the same volumes of an `ext` provider, or of `blockdev`.',
  },
  'balance.enabled': {
    tag: 'ocf:balance:on',
    ...OFF_BY_DEFAULT,
    description: 'Balance the cluster with `hbal`.',
  },
  'balance.threshold': {
    tag: 'ocf:balance:threshold:',
    ...range(0.01, 1_000, 'larger'),
    isDecimal: true,
    // The default is that of Ganeti's former maintenance daemon. It is ten times hbal's, because a small gain
    // in balance is not worth moving an instance.
    default: 0.1,
    description: 'A move must lower the score of `hbal` by more than this.',
  },
  'balance.interval': {
    tag: 'ocf:balance:interval:',
    // The minimum is the ten minutes over which MonD averages the load. If hbal ran more often, it would not
    // see the effect of its last moves.
    ...range(600, 86_400, 'larger'),
    default: 600,
    description: 'Seconds between two runs of `hbal`.',
  },
  'balance.disk-moves': {
    tag: 'ocf:balance:disk-moves',
    ...OFF_BY_DEFAULT,
    description: 'Allow moving DRBD mirrors to other nodes, which copies their disks.',
  },
  'balance.load': {
    tag: 'ocf:balance:load:',
    type: 'choice',
    // `mond-xen` adds MonD's Xen collector, without which hbal would see only the load of dom0.
    values: ['mond-xen', 'mond'],
    unset: 'only memory, disks and virtual CPUs count',
    description: 'Also compare the CPU load that `ganeti-mond` measures. Use mond-xen with Xen.',
  },
  'web.allow': {
    tag: 'ocf:web:allow:',
    type: 'list',
    pattern: /^[\da-fA-F:./]+$/,
    isValid: isIpAddressOrNetwork,
    expected: 'an IP address or a network such as 192.0.2.0/24',
    unset: 'none',
    description: 'Who may read the status page and the metrics, besides the nodes. There is no login.',
  },
  'web.address': {
    tag: 'ocf:web:address:',
    type: 'text',
    pattern: /^[\da-fA-F:.]+$/,
    isValid: isIpAddress,
    expected: 'an IP address',
    unset: 'the master IP',
    description: 'The address of the status page and the metrics.',
  },
  'web.port': {
    tag: 'ocf:web:port:',
    ...range(0, 65_535, 'smaller'),
    unset: 'the port of `ganeti-maintd` in `/etc/services`, or 1816',
    description: 'The TCP port of the status page and the metrics. 0 closes it.',
  },
  'web.show-reports': {
    tag: 'ocf:web:show-reports',
    ...OFF_BY_DEFAULT,
    description: 'Show the complete reports of diagnose scripts in `/1/status`.',
  },
  accept: {
    tag: 'ocf:check:accept:',
    type: 'list',
    pattern: new RegExp(`^(?:${ACCEPTABLE.join('|')})$`),
    expected: `one of ${ACCEPTABLE.join(', ')}`,
    unset: 'none',
    description: 'Warnings of `gnt-ha check` whose risk you accept.',
  },
} as const satisfies Record<string, Setting>;

export type SettingKey = keyof typeof SETTINGS;

/**
 * The setting that allows marking a lost node offline without fencing. It is meant for clusters without fence
 * devices, which are configured by hand, so the configuration file has no key for it.
 */
export const OFFLINE_WITHOUT_FENCING_SETTING = {
  tag: 'ocf:node-offline:evidence:',
  type: 'choice',
  values: ['fenced', 'lost'],
  default: 'fenced',
  description: 'A lost node is marked offline without fencing. Its instances may then run twice.',
} as const satisfies Setting;
