// Decides which cluster tags store the settings of the configuration file.

import {
  encodeSettingAsTags,
  filterTagsOfSetting,
  readSetting,
  SETTING_KEYS,
} from '../../cluster/rules/setting-tags.ts';
import { SETTINGS, type Setting, type SettingKey } from '../../cluster/rules/settings.ts';
import type { ConfigEdits, ConfigEntries } from './entries.ts';
import type { SetupStep } from './facts.ts';

/** All settings except `mode`, whose tag `planModeChange` changes together with fencing. */
const WITHOUT_MODE = SETTING_KEYS.filter((key) => key !== 'mode');

/**
 * Lists the cluster tags that represent the settings of the configuration file.
 *
 * @param present The current cluster tags. Their mode is kept if the file sets none.
 */
export function listWantedTags(entries: ConfigEntries, present: readonly string[]): readonly string[] {
  const values = { mode: readSetting(present, 'mode'), ...entries };
  const nonDefaultKeys = SETTING_KEYS.filter((key) => {
    const rule: Setting = SETTINGS[key];
    return values[key] !== String(rule.default);
  });

  return nonDefaultKeys.flatMap((key) => [...new Set(encodeSettingAsTags(key, values[key]))]);
}

/**
 * Returns the edits with which the first setup copies settings from cluster tags into a file that lacks them.
 */
export function planImportFromTags(entries: ConfigEntries, present: readonly string[]): ConfigEdits {
  const edits: Record<string, ConfigEdits[string]> = {};

  for (const key of SETTING_KEYS) {
    const value = readSetting(present, key);
    if (key in entries || encodeSettingAsTags(key, value).length === 0) continue;

    edits[key] = typeof value === 'object' ? value : String(value);
  }

  return edits;
}

/** Describes a changed setting for the plan, with a last warning if the new value can destroy data. */
function describeChange(key: SettingKey, present: readonly string[], wanted: readonly string[]): string {
  const rule: Setting = SETTINGS[key];
  const describeValue = (tags: readonly string[]): string =>
    String(readSetting(tags, key) ?? '') || `unset (${rule.unset})`;

  const from = describeValue(present);
  const to = describeValue(wanted);
  if (from === to) return `remove the tags of ${key} that have no effect`;

  const warning = DANGERS[`${key}=${to}`] ?? '';
  return `change ${key} from ${from} to ${to}${warning}`;
}

const DANGERS: Readonly<Record<string, string>> = {
  'repairs.policy=reinstall': ': an instance whose only disks are on a failed node LOSES ALL ITS DATA',
  'repairs.prefer-availability=true': ': a failover to an outdated DRBD copy LOSES THE NEWER WRITES',
};

/** Plans the steps that change the tags of all settings, except the mode, from `present` to `wanted`. */
export function planTags(wanted: readonly string[], present: readonly string[]): readonly SetupStep[] {
  const steps: SetupStep[] = [];

  for (const key of WITHOUT_MODE) {
    const text = describeChange(key, present, wanted);
    const added = filterTagsOfSetting(wanted, key).filter((tag) => !present.includes(tag));
    const removed = filterTagsOfSetting(present, key).filter((tag) => !wanted.includes(tag));

    // Add before removing, so that the default never applies in between. Of two tags, the safer one counts.
    if (added.length > 0) steps.push({ text, program: 'gnt-cluster', args: ['add-tags', ...added] });
    if (removed.length > 0) steps.push({ text, program: 'gnt-cluster', args: ['remove-tags', ...removed] });
  }

  return steps;
}
