// All keys of the configuration file: the settings that are stored as cluster tags, and those that only setup
// needs. The validation, docs/reference/settings.md, the example file and the JSON Schema are derived from
// these tables.

import { SETTINGS, type SettingValueSchema } from '../../cluster/rules/settings.ts';
import { SETUP_EXAMPLE_FILE } from '../../env/paths.ts';
import { MIN_TOKEN_MS } from '../../pacemaker/failure-detection.ts';
import { DEFAULT_MAX_COROSYNC_MEMBERS } from './remote.ts';

/** The validation rule of a configuration key. `mapOf` marks a map, and says what the map's keys are. */
export type ConfigKeyRule = SettingValueSchema & { readonly mapOf?: 'NODE' | 'OPTION' };

function text(pattern: RegExp, expected: string): { type: 'text'; pattern: RegExp; expected: string } {
  return { type: 'text', pattern, expected };
}

const ANY_TEXT = text(/^.+$/, 'one line of text');

const PATH = text(/^\/.+$/, 'an absolute path');

/** The value of `repairs.policy` that asks for no policy. No tag stores it. */
export const NO_REPAIR_POLICY = 'none';

/**
 * The validation rules of the configuration file, except for fence devices. Nested keys are joined by dots.
 */
export const CONFIG_KEYS = {
  ...SETTINGS,
  // If the file omits `mode`, the current mode stays. With a default value, a file deployed by Ansible could
  // re-enable automatic failover after an administrator has switched it off.
  mode: { ...SETTINGS.mode, unset: 'unchanged; armed in a new cluster' },
  'repairs.policy': {
    ...SETTINGS['repairs.policy'],
    values: [NO_REPAIR_POLICY, ...SETTINGS['repairs.policy'].values],
    unset: 'none; the first arming writes failover',
  },
  'fencing.watchdog': {
    type: 'choice',
    values: ['true', 'false'],
    unset: 'unchanged; false in a new cluster',
    description: 'A node without quorum resets itself. Used if fence devices are absent or all fail.',
  },
  'notifications.receivers': {
    type: 'list',
    pattern: /^(?:mailto:\w[\w.+-]*(?:@[\w.-]+)?|file:\/.+)$/,
    expected: 'mailto:ADDRESS, or file:/PATH of a file with the secret URL of a webhook',
    description: 'Who is notified of failures.',
  },
  'corosync.qdevice': {
    // The pattern is strict, because the host name is written into corosync.conf.
    ...text(/^[A-Za-z0-9:][\w.:-]*$/, 'a host name, an address, or none'),
    unset: 'unchanged; none in a new cluster',
    description: 'A third machine with corosync-qnetd, which gives a cluster of two nodes a third vote.',
  },
  'corosync.members': {
    type: 'number',
    // Fewer than three members have no quorum after a failure. Pacemaker supports up to 32.
    min: 3,
    max: 32,
    default: DEFAULT_MAX_COROSYNC_MEMBERS,
    description: 'How many nodes become full members. Further nodes become remote nodes.',
  },
  'corosync.token': {
    type: 'number',
    min: MIN_TOKEN_MS,
    max: 30_000,
    unset: 'unchanged; 3000 in a new cluster',
    description: 'The token timeout in milliseconds. A value below 3000 requires two networks.',
  },
  'agents.non-candidate': {
    type: 'choice',
    values: ['stopped', 'error'],
    unset: 'unchanged; stopped in a new cluster',
    description: 'What the master agent reports on a node that is not a master candidate.',
  },
} as const satisfies Record<string, ConfigKeyRule>;

/** The key of the list of fence devices. The second device is used if the first one fails. */
export const FENCE_DEVICES_KEY = 'fencing.devices';

export const MAX_FENCE_DEVICES = 2;

/** The validation rules for the settings of one fence device in the configuration file. */
export const FENCE_DEVICE_KEY_RULES = {
  agent: {
    ...text(/^(?:\w+|ganeti-oob)$/, 'the name of a fence agent, such as ipmilan'),
    unset: 'required',
    description: "The fence agent. ganeti-oob uses Ganeti's out-of-band program.",
  },
  nodes: {
    // The pattern is strict, because the address is used in the name of a password file and in a command.
    ...text(/^[\w[][\w.:%[\]-]*(?:\/.+)?$/, 'ADDRESS[:PORT], followed by /PLUG in the second device'),
    mapOf: 'NODE',
    unset: 'setup proposes the BMC addresses that the nodes report',
    description: 'The BMC of each node, or its plug in the second device. Join several plugs with +.',
  },
  network: {
    ...text(/^\d{1,3}(?:\.\d{1,3}){3}\/(?:[89]|[12]\d|30)$/, 'an IPv4 network, such as 10.0.9.0/24'),
    unset: 'you confirm each address',
    description:
      'Accept the BMC address that a new node reports if it is in this network. First device only.',
  },
  user: { ...ANY_TEXT, description: 'The user name for the device.' },
  'password-file': { ...PATH, description: 'The file with the password. Setup copies it to each member.' },
  'node-users': { ...ANY_TEXT, mapOf: 'NODE', description: 'User names that differ from `user`.' },
  'node-password-files': {
    ...PATH,
    mapOf: 'NODE',
    description: 'Password files that differ from `password-file`. First device only.',
  },
  options: { ...ANY_TEXT, mapOf: 'OPTION', description: 'Further options of the fence agent.' },
  'options-file': { ...PATH, description: 'A file with lines NAME=VALUE, for options that are secret.' },
} as const satisfies Record<string, ConfigKeyRule>;

/**
 * Returns the dotted key of a fence device setting, such as `fencing.devices.0.nodes.node1`. For a setting
 * that is a map, `name` is the node or option within that map.
 */
export function toFenceDeviceConfigKey(
  index: number,
  key: keyof typeof FENCE_DEVICE_KEY_RULES,
  name?: string,
): string {
  const fullKey = `${FENCE_DEVICES_KEY}.${index}.${key}`;
  return name === undefined ? fullKey : `${fullKey}.${name}`;
}

/** The validation rule of each key of the configuration file, by its dotted path. */
export const VALIDATION_RULE_BY_CONFIG_KEY: ReadonlyMap<string, ConfigKeyRule> = new Map<
  string,
  ConfigKeyRule
>([
  ...Object.entries(CONFIG_KEYS),
  ...Array.from({ length: MAX_FENCE_DEVICES }).flatMap((_, index) =>
    Object.entries(FENCE_DEVICE_KEY_RULES).map(
      ([key, rule]) => [`${FENCE_DEVICES_KEY}.${index}.${key}`, rule] as const,
    ),
  ),
]);

/**
 * Splits a dotted key into its parts. The node or option name at the end of a key such as
 * `fencing.devices.0.nodes.node1.example.org` stays one part, even if it contains dots.
 */
export function splitConfigKey(key: string): readonly string[] {
  const [map] =
    [...VALIDATION_RULE_BY_CONFIG_KEY].find(([known, { mapOf }]) => mapOf && key.startsWith(`${known}.`)) ??
    [];
  return map === undefined ? key.split('.') : [...map.split('.'), key.slice(map.length + 1)];
}

/** All valid keys, and all groups that contain them. */
const KNOWN = [...VALIDATION_RULE_BY_CONFIG_KEY.keys()].flatMap((key) =>
  key.split('.').map((_, index, words) => words.slice(0, index + 1).join('.')),
);

/** No valid key is nearly as long, and the comparison of a huge key would be slow. */
const MAX_COMPARED_LENGTH = 100;

/** Returns an error message with the most similar key, or undefined if the key is valid. */
export function explainUnknownKey(key: string): string | undefined {
  const parent = splitConfigKey(key).slice(0, -1).join('.');
  if (KNOWN.includes(key) || VALIDATION_RULE_BY_CONFIG_KEY.get(parent)?.mapOf) return undefined;

  const indexed = key.replace(/^fencing\.devices\.(?=\D)/, `${FENCE_DEVICES_KEY}.0.`);
  if (indexed !== key && !explainUnknownKey(indexed)) return `unknown key (did you mean ${indexed}?)`;

  if (/:|\s/.test(key)) return 'unknown key (write KEY: VALUE, with a blank after the colon)';

  // Also compare the keys without their sections, so that `fencing.token` suggests `corosync.token`. A wrong
  // section counts as one typo.
  const typed = key.slice(0, MAX_COMPARED_LENGTH).toLowerCase();
  const distances = KNOWN.map((known) =>
    Math.min(countEdits(typed, known), 1 + countEdits(typed.replace(/.*\./, ''), known.replace(/.*\./, ''))),
  );
  const least = Math.min(...distances);

  const hint = least <= 2 ? `did you mean ${KNOWN[distances.indexOf(least)]}?` : `see ${SETUP_EXAMPLE_FILE}`;
  return `unknown key (${hint})`;
}

/** Returns the Levenshtein distance between two strings. */
function countEdits(from: string, to: string): number {
  let row = Array.from({ length: to.length + 1 }, (_, index) => index);

  for (const letter of from) {
    let left = Infinity;
    row = row.map((above, index, previous) => {
      const diagonal = (previous[index - 1] ?? Infinity) + Number(letter !== to[index - 1]);
      left = Math.min(above + 1, left + 1, diagonal);
      return left;
    });
  }

  return row.at(-1) ?? 0;
}
