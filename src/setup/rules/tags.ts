// Decides which cluster tags store the settings of the configuration file.

import {
  readSetting,
  SETTING_KEYS,
  tagsForSetting,
  tagsOfSetting,
} from '../../cluster/rules/setting-tags.ts';
import { SETTINGS, type Setting, type SettingKey } from '../../cluster/rules/settings.ts';
import type { Edits, Entries } from './entries.ts';
import type { SetupStep } from './facts.ts';

/** The tag of the mode must change in step with the fencing: see `planMode`. */
const WITHOUT_MODE = SETTING_KEYS.filter((key) => key !== 'mode');

/** The tags that the file asks for. `present`: the cluster tags, whose mode counts if the file names none. */
export function listWantedTags(entries: Entries, present: readonly string[]): readonly string[] {
  const values = { mode: readSetting(present, 'mode'), ...entries };
  return SETTING_KEYS.flatMap((key) => {
    const rule: Setting = SETTINGS[key];
    return values[key] === String(rule.default) ? [] : [...new Set(tagsForSetting(key, values[key]))];
  });
}

/** For the first setup: copies each setting that was made with a tag into the file, unless the file has that key. */
export function planAdoption(entries: Entries, present: readonly string[]): Edits {
  const adopted = SETTING_KEYS.flatMap((key) => {
    const value = readSetting(present, key);
    if (key in entries || tagsForSetting(key, value).length === 0) return [];
    return [[key, typeof value === 'object' ? value : String(value)]];
  });
  return Object.fromEntries(adopted);
}

/** For the plan. A value that can destroy data says so, because this is the last line before the confirmation. */
function describeChange(key: SettingKey, present: readonly string[], wanted: readonly string[]): string {
  const rule: Setting = SETTINGS[key];
  const [from, to] = [present, wanted].map(
    (tags) => String(readSetting(tags, key) ?? '') || `unset (${rule.unset})`,
  );
  if (from === to) return `remove the tags of ${key} that have no effect`;
  return `change ${key} from ${from} to ${to}${DANGERS[`${key}=${to}`] ?? ''}`;
}

const DANGERS: Readonly<Record<string, string>> = {
  'repairs.policy=reinstall': ': an instance whose only disks are on a failed node LOSES ALL ITS DATA',
  'repairs.prefer-availability=true': ': a failover to an outdated DRBD copy LOSES THE NEWER WRITES',
};

/** New tags come first. While a setting has two tags the safer one counts, so its default never applies in between. */
export function planTags(wanted: readonly string[], present: readonly string[]): readonly SetupStep[] {
  const change = (key: SettingKey, verb: string, from: readonly string[], without: readonly string[]) => {
    const tags = tagsOfSetting(from, key).filter((tag) => !without.includes(tag));
    const text = describeChange(key, present, wanted);
    return tags.length === 0 ? [] : [{ text, program: 'gnt-cluster', args: [verb, ...tags] }];
  };
  return WITHOUT_MODE.flatMap((key) => [
    ...change(key, 'add-tags', wanted, present),
    ...change(key, 'remove-tags', present, wanted),
  ]);
}
