// Reads Pacemaker's own cluster properties from its configuration, under their old and their new names.

import { parseSeconds, readNvpairs } from './cib.ts';
import { childOf, type XmlElement } from './xml.ts';

/**
 * The new names of the properties that Pacemaker 3.0.2 has renamed, by old name. Pacemaker reads an old name
 * only if the new one is not set.
 */
export const NEW_PROPERTY_NAMES: ReadonlyMap<string, string> = new Map(
  ['enabled', 'action', 'timeout', 'max-attempts', 'watchdog-timeout'].map((end) => [
    `stonith-${end}`,
    `fencing-${end}`,
  ]),
);

/**
 * Whether the Pacemaker version in a text knows `NEW_PROPERTY_NAMES`. Returns undefined if the text has no
 * version.
 */
export function knowsNewPropertyNames(text = ''): boolean | undefined {
  const [version] = /\d+\.\d+\.\d+/.exec(text) ?? [];
  if (version === undefined) return undefined;

  const [major = 0, minor = 0, patch = 0] = version.split('.').map(Number);
  return major > 3 || (major === 3 && (minor > 0 || patch >= 2));
}

/** Returns the cluster properties. The old name of a renamed property has the value that Pacemaker obeys. */
export function readClusterProperties(
  configuration: XmlElement | undefined,
): Readonly<Record<string, string>> {
  const properties = { ...readNvpairs(childOf(configuration, 'crm_config'), 'cluster_property_set') };
  if (knowsNewPropertyNames(properties['dc-version']) === false) return properties;

  for (const [oldName, newName] of NEW_PROPERTY_NAMES) {
    const value = properties[newName];
    if (value !== undefined) properties[oldName] = value;
  }
  return properties;
}

/**
 * Returns how many seconds Pacemaker waits before it assumes that a lost node has reset itself.
 *
 * @returns Undefined if Pacemaker never assumes that, and 0 if the setting gives no time: a negative value
 *   lets each node compute it.
 */
export function readWatchdogSeconds(configuration: XmlElement | undefined): number | undefined {
  const text = readClusterProperties(configuration)['stonith-watchdog-timeout'] ?? '0';
  return Number.parseInt(text, 10) === 0 ? undefined : (parseSeconds(text) ?? 0);
}
