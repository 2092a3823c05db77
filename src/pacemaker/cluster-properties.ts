// Reads Pacemaker's own cluster properties from its configuration, under their old and their new names.

import { pairsOf, parseSeconds } from './cib.ts';
import { childOf, type XmlElement } from './tools.ts';

/** Pacemaker 3.0.2 has renamed these properties. It still reads the old name, but only if the new one is not set. */
export const NEW_PROPERTY_NAMES: ReadonlyMap<string, string> = new Map(
  ['enabled', 'action', 'timeout', 'max-attempts', 'watchdog-timeout'].map((end) => [
    `stonith-${end}`,
    `fencing-${end}`,
  ]),
);

/** Whether this text names a Pacemaker that knows `NEW_PROPERTY_NAMES`. Undefined if it has no version. */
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
  const properties = { ...pairsOf(childOf(configuration, 'crm_config'), 'cluster_property_set') };
  if (knowsNewPropertyNames(properties['dc-version']) === false) return properties;
  for (const [oldName, newName] of NEW_PROPERTY_NAMES) {
    const value = properties[newName];
    if (value !== undefined) properties[oldName] = value;
  }
  return properties;
}

/**
 * How many seconds Pacemaker waits until it assumes that a node has reset itself. Undefined if it never assumes that.
 * 0 if the time is not in the configuration: a negative value lets each node compute it.
 */
export function readWatchdogSeconds(configuration: XmlElement | undefined): number | undefined {
  const text = readClusterProperties(configuration)['stonith-watchdog-timeout'] ?? '0';
  return Number.parseInt(text, 10) === 0 ? undefined : (parseSeconds(text) ?? 0);
}
