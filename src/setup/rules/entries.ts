// The content of the configuration file, and the mistakes in it that the rule of a single key cannot find.

import type { Failure } from '../../env/attempt.ts';
import { findUnsafeDevice, isHarmless } from '../../fencing/rules.ts';
import { resolveName } from '../../ganeti/names.ts';
import { type DEVICE_KEYS, deviceKey, KEY_RULES, type KEYS, splitKey } from './schema.ts';

export type Pairs = Readonly<Record<string, string>>;

type ValuesOf<Rules> = {
  readonly [Key in keyof Rules]?: Rules[Key] extends { mapOf: string }
    ? Pairs
    : Rules[Key] extends { type: 'list' }
      ? readonly string[]
      : string;
};

export type DeviceEntry = ValuesOf<typeof DEVICE_KEYS>;

/** The values of a valid file, as text. */
export type Entries = ValuesOf<typeof KEYS> & { readonly devices: readonly DeviceEntry[] };

/** Changes to the file, by full key. An empty value removes the key. A key that ends in + extends its list. */
export type Edits = Readonly<Record<string, string | readonly string[]>>;

/** `key`: the full key that causes the failure, so that the message can name its line. */
export interface Mistake extends Failure {
  readonly key?: string | undefined;
}

export function mistake(message: string, key?: string): Mistake {
  return { kind: 'failed', message, key };
}

/** The name with which these pairs refer to a node. A node that is not in Ganeti has a short and a full name, too. */
export function findKey(
  pairs: Pairs | undefined,
  node: string,
  nodes: readonly string[],
): string | undefined {
  const keys = Object.keys(pairs ?? {});
  const full = [...keys, node].filter((name) => name.includes('.') && resolveName(name, nodes) === undefined);
  const toName = (key: string): string =>
    resolveName(key, nodes) ?? resolveName(key, [...new Set(full)]) ?? key;
  return keys.find((key) => toName(key) === toName(node));
}

/** All pairs of the file whose name is a node. */
export function listNodePairs({ devices }: Entries) {
  return devices.flatMap((device, index) =>
    (['nodes', 'node-users', 'node-password-files'] as const).flatMap((map) =>
      Object.keys(device[map] ?? {}).map((node) => ({ device, map, node, key: deviceKey(index, map, node) })),
    ),
  );
}

/** Returns the key of an edit, with the name of its node spelled as in the file. `nodes`: Ganeti's names. */
export function respellKey(key: string, entries: Entries, nodes: readonly string[]): string {
  const [group, name = ''] = [splitKey(key).slice(0, -1).join('.'), splitKey(key).at(-1)];
  if (KEY_RULES.get(group)?.mapOf !== 'NODE') return key;
  const pair = listNodePairs(entries).find((known) => known.key.startsWith(`${group}.`));
  return `${group}.${findKey(pair?.device[pair.map], name, nodes) ?? name}`;
}

/** Finds a key of a device that is unsafe, or that would have no effect. `nodes`: Ganeti's names. */
export function findDeviceMistake(entries: Entries, nodes: readonly string[]): Mistake | undefined {
  for (const { device, map, node, key } of listNodePairs(entries)) {
    const first = findKey(device[map], node, nodes);
    if (first !== node) return mistake(`${node} and ${first} are the same node`, key);
    if ((findKey(device.nodes, node, nodes) ?? resolveName(node, nodes)) === undefined) {
      return mistake(`${node} is not a node of this cluster, and has no address`, key);
    }
  }
  return entries.devices.map(checkDevice).find((found) => found !== undefined);
}

/** The form of an address in the first and in the second device. */
const ADDRESS_FORMS = [/^[^/]+$/, /^[^/+]+\/[^+]+(?:\+[^/+]+\/[^+]+)*$/];

function checkDevice(device: DeviceEntry, index: number): Mistake | undefined {
  if (device.agent === undefined) {
    return mistake(`is required${index === 0 ? '. Add: --fence AGENT' : ''}`, deviceKey(index, 'agent'));
  }
  const unused = (['network', 'node-password-files'] as const).find((key) => index > 0 && key in device);
  if (unused !== undefined) {
    return mistake('only the first device can have this key', deviceKey(index, unused));
  }
  for (const [node, address] of Object.entries(device.nodes ?? {})) {
    if (!ADDRESS_FORMS[index]?.test(address)) {
      return mistake(`must be ADDRESS[:PORT]${index > 0 ? '/PLUG' : ''}`, deviceKey(index, 'nodes', node));
    }
  }
  for (const [name, value] of Object.entries(device.options ?? {})) {
    // Agents have many names for secrets, so the file accepts only options that are known to be harmless.
    const secret = isHarmless(name)
      ? undefined
      : `${name} may be a secret. Move it to the device's options-file`;
    const message = findUnsafeDevice([{ node: '', agent: '', options: { [name]: value } }]) ?? secret;
    if (message !== undefined) return mistake(message, deviceKey(index, 'options', name));
  }
  return undefined;
}
