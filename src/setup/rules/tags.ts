// Decides which cluster tags store the settings of the configuration file.

import {
  encodeSettingAsTags,
  filterTagsOfSetting,
  isSetByTag,
  readSetting,
  SETTING_KEYS,
} from '../../cluster/rules/setting-tags.ts';
import { SETTINGS, type Setting, type SettingKey } from '../../cluster/rules/settings.ts';
import type { ConfigFileEdits, ConfigFileValues } from './config-values.ts';
import type { SetupStep } from './facts.ts';

/**
 * The keys of all settings that are stored as cluster tags, except `mode`. `planObserveOrArmedModeSwitch` handles the tag
 * for `mode`, because that tag must change together with `stonith-enabled`.
 */
const WITHOUT_MODE = SETTING_KEYS.filter((key) => key !== 'mode');

/**
 * Lists the cluster tags that represent the settings of the configuration file.
 *
 * @param present The current cluster tags. They supply the setting `mode` if the file omits it.
 */
export function listClusterTagsForConfigFile(
  entries: ConfigFileValues,
  present: readonly string[],
): readonly string[] {
  const values = { mode: readSetting(present, 'mode'), ...entries };
  return SETTING_KEYS.flatMap((key) => encodeSettingAsTags(key, values[key]));
}

/**
 * Returns the edits that add to the configuration file the settings that so far exist only as cluster tags.
 * Only the first run of setup applies these edits.
 */
export function planSettingsImportFromTags(
  entries: ConfigFileValues,
  present: readonly string[],
): ConfigFileEdits {
  const edits: Record<string, ConfigFileEdits[string]> = {};

  for (const key of SETTING_KEYS) {
    const value = readSetting(present, key);
    if (key in entries || !isSetByTag(present, key)) continue;

    edits[key] = typeof value === 'object' ? value : String(value);
  }

  return edits;
}

/** Describes a changed setting for the administrator, with a warning if the new value can destroy data. */
function describeChange(key: SettingKey, present: readonly string[], wanted: readonly string[]): string {
  const rule: Setting = SETTINGS[key];
  const describeValue = (tags: readonly string[]): string =>
    String(readSetting(tags, key) ?? '') || `unset (${rule.unset})`;

  const from = describeValue(present);
  const to = describeValue(wanted);
  const isNewlyStored = isSetByTag(wanted, key) && !isSetByTag(present, key);
  if (from === to && isNewlyStored) return `keep ${key} at ${to}, also if its default changes`;
  if (from === to) return `remove the tags of ${key} that have no effect`;

  const warning = DANGERS[`${key}=${to}`] ?? '';
  return `change ${key} from ${from} to ${to}${warning}`;
}

const DANGERS: Readonly<Record<string, string>> = {
  'repairs.policy=reinstall': ': an instance whose only disks are on a failed node LOSES ALL ITS DATA',
  'repairs.prefer-availability=true': ': a failover to an outdated DRBD copy LOSES THE NEWER WRITES',
};

/** Plans the steps that change the tags of all settings, except the mode, from `present` to `wanted`. */
export function planClusterTagChanges(
  wanted: readonly string[],
  present: readonly string[],
): readonly SetupStep[] {
  const steps: SetupStep[] = [];

  for (const key of WITHOUT_MODE) {
    const text = describeChange(key, present, wanted);
    const added = filterTagsOfSetting(wanted, key).filter((tag) => !present.includes(tag));
    const removed = filterTagsOfSetting(present, key).filter((tag) => !wanted.includes(tag));

    // Add the new tag before removing the old one, so that the setting never falls back to its default. While
    // both tags exist, ganeti-ha uses the safer of the two values.
    if (added.length > 0) steps.push({ text, program: 'gnt-cluster', args: ['add-tags', ...added] });
    if (removed.length > 0) steps.push({ text, program: 'gnt-cluster', args: ['remove-tags', ...removed] });
  }

  return steps;
}
