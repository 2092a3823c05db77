// Converts between the values of settings and the cluster tags that store them.

import { Reason } from '../../problems/codes.ts';
import type { Problem } from '../../problems/problem.ts';
import { advise } from '../../problems/remedy.ts';
import { EVIDENCE, SETTINGS, type Setting, type SettingKey, type SettingRule } from './settings.ts';

const ROWS = { ...SETTINGS, evidence: EVIDENCE };

type RowKey = keyof typeof ROWS;

type ValueOf<Row extends Setting> = Row extends { type: 'list' }
  ? readonly string[]
  : TaggedValue<Row> | (Row extends { default: infer Default } ? Default : undefined);

type TaggedValue<Row> = Row extends { tagged: infer Value } | { values: readonly (infer Value)[] }
  ? Value
  : Row extends { type: 'number' }
    ? number
    : string;

export type SettingValue = boolean | number | string | readonly string[] | undefined;

/** Returns the value that the cluster tags set, or the default. `nodeCount` compares a count with a fraction. */
export function readSetting<Key extends RowKey>(
  tags: readonly string[],
  key: Key,
  nodeCount?: number,
): ValueOf<(typeof ROWS)[Key]>;
export function readSetting(tags: readonly string[], key: RowKey, nodeCount = 1): SettingValue {
  const row: Setting = ROWS[key];
  if (row.type === 'flag') return tags.includes(row.tag) ? row.tagged : row.default;
  const values = listValues(tags, key, nodeCount);
  if (row.type === 'list') return values;
  if (values[0] === undefined) return row.default;
  return row.type === 'number' ? Number(values[0]) : values[0];
}

/** Returns the tags that store a valid value. The default needs none. */
export function tagsForSetting(key: SettingKey, value: SettingValue): readonly string[] {
  const row: Setting = ROWS[key];
  if (value === undefined || value === row.default) return [];
  return row.type === 'flag' ? [row.tag] : [value].flat().map((item) => `${row.tag}${item}`);
}

/** Returns those of `tags` that belong to a setting, including those with an invalid value. */
export function tagsOfSetting(tags: readonly string[], key: RowKey): readonly string[] {
  const row: Setting = ROWS[key];
  const own = tags.filter((tag) => (row.type === 'flag' ? tag === row.tag : tag.startsWith(row.tag)));
  // Suspensions have the same prefix as the policy.
  return key === 'repairs.policy' ? own.filter((tag) => isValidValue(row, tag.slice(row.tag.length))) : own;
}

export const SETTING_KEYS = Object.keys(SETTINGS) as readonly SettingKey[];

/** Says which settings were changed with a tag, and what to do. `applied`: the tags that the last setup wrote. */
export function findDrift(applied: readonly string[], present: readonly string[]) {
  const show = (tags: readonly string[], key: SettingKey): string => String(readSetting(tags, key) ?? '');
  // A second tag changes nothing now, but would count as soon as the first one is removed.
  const showAll = (tags: readonly string[], key: SettingKey): string =>
    (SETTINGS[key].type === 'choice' && listValues(tags, key, 1).join(' and ')) || show(tags, key) || 'unset';
  const keys = SETTING_KEYS.filter((key) => showAll(applied, key) !== showAll(present, key));
  if (keys.length === 0) return undefined;
  const changes = keys.map((key) => `${key} is ${showAll(present, key)} instead of ${showAll(applied, key)}`);
  const options = keys.map((key) => `--set ${key}=${show(present, key)}`);
  return {
    text: `cluster tags differ from the configuration file: ${changes.join('; ')}`,
    remedy: advise('To keep the change', `gnt-ha setup ${options.join(' ')}`),
  };
}

/** Checks one value, or one item of a list. */
export function isValidValue(row: SettingRule, text: string): boolean {
  switch (row.type) {
    case 'flag':
      return text === String(row.default) || text === String(row.tagged);
    case 'choice':
      return row.values.includes(text);
    case 'number': {
      const form = row.isDecimal ? /^\d{1,5}(?:\.\d{1,4})?$/ : /^\d{1,5}$/;
      return form.test(text) && Number(text) >= row.min && Number(text) <= row.max;
    }
    default:
      return row.pattern.test(text) && (readFraction(text) ?? 0) <= 1;
  }
}

/** Describes the valid values, after "must be". */
export function describeValues(row: SettingRule): string {
  switch (row.type) {
    case 'flag':
      return `${row.tagged} or ${row.default}`;
    case 'choice':
      return `${row.values.slice(0, -1).join(', ')} or ${row.values.at(-1)}`;
    case 'number':
      return `a number from ${row.min} to ${row.max}`;
    default:
      return row.expected;
  }
}

function readFraction(text: string): number | undefined {
  const match = /^(\d+)\/(\d+)$/.exec(text);
  return match === null ? undefined : Number(match[1]) / Number(match[2]);
}

/** The valid values in the tags, the safest first. Ganeti does not order tags, so their order never decides. */
function listValues(tags: readonly string[], key: RowKey, nodeCount: number): readonly string[] {
  const row: Setting = ROWS[key];
  const risk = (text: string): number => {
    if (row.type === 'choice') return row.values.indexOf(text);
    if (row.type === 'number') return row.safer === 'smaller' ? Number(text) : -Number(text);
    return key === 'nodes.max-offline' ? (readFraction(text) ?? Number(text) / nodeCount) : 0;
  };
  return tagsOfSetting(tags, key)
    .map((tag) => tag.slice(row.tag.length))
    .filter((text) => isValidValue(row, text))
    .sort()
    .sort((left, right) => risk(left) - risk(right));
}

/** Returns the setting that a cluster tag belongs to. */
export function findSettingOfTag(tag: string): RowKey | undefined {
  return (Object.keys(ROWS) as RowKey[]).find((key) => tagsOfSetting([tag], key).length > 0);
}

/** An unknown tag with one of these prefixes is probably misspelled, and the administrator relies on it. */
const OWN_PREFIX = /^ocf:(?:ganeti-master|ganeti-node|node-offline|repair|balance|web|check):/;

/** Returns one problem for each of our cluster tags that is unknown, invalid, or overridden by a safer one. */
export function listIgnoredTags(tags: readonly string[], nodeCount = 1): readonly Problem[] {
  return [...new Set(tags.filter((tag) => OWN_PREFIX.test(tag)))].sort().flatMap((tag) => {
    const why = explainIgnoredTag(tags, tag, nodeCount);
    if (why === undefined) return [];
    const text = `The cluster tag ${tag} has no effect: ${why}`;
    return {
      code: Reason.invalidClusterTag,
      text,
      remedy: advise('Run', `gnt-cluster remove-tags ${tag}`),
      topic: tag,
    };
  });
}

function explainIgnoredTag(tags: readonly string[], tag: string, nodeCount: number): string | undefined {
  const key = findSettingOfTag(tag);
  if (key === undefined) return 'there is no such setting';
  const row: Setting = ROWS[key];
  if (row.type === 'flag') return undefined;
  const text = tag.slice(row.tag.length);
  if (!isValidValue(row, text)) return `its value must be ${describeValues(row)}`;
  const [safest] = listValues(tags, key, nodeCount);
  return row.type === 'list' || text === safest ? undefined : `${row.tag}${safest} overrides it`;
}
