// The keys of the configuration file as a tree, for the reference page, the example file and the JSON Schema.

import { describeValidValues } from '../../../src/cluster/rules/setting-tags.ts';
import {
  CONFIG_KEYS,
  type ConfigKeyRule,
  FENCE_DEVICE_KEY_RULES,
  FENCE_DEVICES_KEY,
} from '../../../src/setup/rules/config-schema.ts';

export const PRECEDENCE =
  'The most specific value wins: a tag on the instance, then a tag on its node group, then the cluster setting.';

export const ABOUT_DEVICES =
  'One or two fence devices. The second, such as a switched power strip, is used if the first fails.';

/** `key`: the full key. `name`: its last part. The children of `devices` are the keys of each item of that list. */
export type KeyNode = { readonly key: string; readonly name: string } & (
  | { readonly kind: 'leaf'; readonly rule: ConfigKeyRule }
  | { readonly kind: 'group' | 'devices'; readonly children: readonly KeyNode[] }
);

/** What a new user needs first. The other groups follow in the order of the schema. */
const FIRST = ['mode', 'fencing', 'repairs', 'notifications', 'nodes'];

/** Each setting with its full key. */
const LEAVES: readonly (readonly [key: string, rule: ConfigKeyRule])[] = [
  ...Object.entries(FENCE_DEVICE_KEY_RULES).map(
    ([name, rule]) => [`${FENCE_DEVICES_KEY}.${name}`, rule] as const,
  ),
  ...Object.entries(CONFIG_KEYS),
];

function listBelow(prefix: string, first: readonly string[] = []): readonly KeyNode[] {
  const below = LEAVES.flatMap(([key]) =>
    key.startsWith(prefix) ? key.slice(prefix.length).split('.', 1) : [],
  );
  return [...new Set([...first, ...below])].map((name) => {
    const key = prefix + name;
    const [, rule] = LEAVES.find(([known]) => known === key) ?? [];
    if (rule !== undefined) return { kind: 'leaf', key, name, rule };
    return {
      kind: key === FENCE_DEVICES_KEY ? 'devices' : 'group',
      key,
      name,
      children: listBelow(`${key}.`),
    };
  });
}

export const KEY_TREE = listBelow('', FIRST);

export function describeForm(rule: ConfigKeyRule): string {
  if (rule.mapOf !== undefined) return `for each ${rule.mapOf.toLowerCase()}: ${describeValidValues(rule)}`;
  return rule.type === 'list'
    ? `a list; each item is ${describeValidValues(rule)}`
    : describeValidValues(rule);
}

export function describeDefault(rule: ConfigKeyRule): string {
  return String(rule.unset ?? rule.default ?? 'none');
}
