// Converts between the values of settings and the cluster tags that store them.

import { shell } from '../../env/quote.ts';
import { Reason } from '../../problems/codes.ts';
import type { Problem } from '../../problems/problem.ts';
import { advise, type Remedy } from '../../problems/remedy.ts';
import { looksProtective, resemblesOwnTag } from './near-miss-tags.ts';
import {
  OFFLINE_WITHOUT_FENCING_SETTING,
  SETTINGS,
  type Setting,
  type SettingKey,
  type SettingValueSchema,
} from './settings.ts';

const ROWS = { ...SETTINGS, evidence: OFFLINE_WITHOUT_FENCING_SETTING };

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

/**
 * Returns the value of a setting according to the cluster tags, or its default.
 *
 * @param nodeCount The size of the cluster, which is needed to compare a count with a fraction.
 */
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

/**
 * Returns the cluster tags that store a setting's value. A value that equals the default gets a tag too, so that
 * it stays in force if a later version changes the default. Only a flag has no tag for its default.
 */
export function encodeSettingAsTags(key: SettingKey, value: SettingValue): readonly string[] {
  const row: Setting = ROWS[key];
  if (row.type === 'flag') return String(value) === String(row.tagged) ? [row.tag] : [];

  const items = [value ?? []].flat().map(String);
  return [...new Set(items)].filter((item) => isValidValue(row, item)).map((item) => `${row.tag}${item}`);
}

/** Whether a valid cluster tag gives the setting its value. */
export function isSetByTag(tags: readonly string[], key: SettingKey): boolean {
  return SETTINGS[key].type === 'flag'
    ? tags.includes(SETTINGS[key].tag)
    : listValues(tags, key, 1).length > 0;
}

/** Returns those of `tags` that belong to a setting, including those with an invalid value. */
export function filterTagsOfSetting(tags: readonly string[], key: RowKey): readonly string[] {
  const row: Setting = ROWS[key];
  const matching = tags.filter((tag) => (row.type === 'flag' ? tag === row.tag : tag.startsWith(row.tag)));
  if (key !== 'repairs.policy') return matching;

  // The tags of the repair policy share their prefix with Ganeti's tags for suspending repairs. Tell them
  // apart by their values.
  return matching.filter((tag) => isValidValue(row, tag.slice(row.tag.length)));
}

export const SETTING_KEYS = Object.keys(SETTINGS) as readonly SettingKey[];

interface SettingsDrift {
  readonly text: string;
  readonly remedy: Remedy;
}

/**
 * Describes the settings that were changed with cluster tags since the last setup, if there are any.
 *
 * @param applied The tags that the last setup wrote.
 * @param present The tags that the cluster has now.
 */
export function findSettingsDrift(
  applied: readonly string[],
  present: readonly string[],
): SettingsDrift | undefined {
  const keys = SETTING_KEYS.filter((key) => formatValues(applied, key) !== formatValues(present, key));
  if (keys.length === 0) return undefined;

  const changes = keys.map(
    (key) => `${key} is ${formatValues(present, key)} instead of ${formatValues(applied, key)}`,
  );
  const options = keys.map((key) => shell`--set ${`${key}=${readSetting(present, key) ?? ''}`}`);
  return {
    text: `cluster tags differ from the configuration file: ${changes.join('; ')}`,
    remedy: advise('To keep the change', ['gnt-ha setup', ...options].join(' ')),
  };
}

function formatValues(tags: readonly string[], key: SettingKey): string {
  // If several tags give this setting different values, show them all. The safest value applies now, but
  // removing its tag would activate another.
  const choices = SETTINGS[key].type === 'choice' ? listValues(tags, key, 1) : [];
  if (choices.length > 0) return choices.join(' and ');

  return String(readSetting(tags, key) ?? '') || 'unset';
}

/** Whether the text is a valid value of a setting, or a valid item if the setting is a list. */
export function isValidValue(row: SettingValueSchema, text: string): boolean {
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
      return row.pattern.test(text) && row.isValid?.(text) !== false && (readFraction(text) ?? 0) <= 1;
  }
}

/** Describes the valid values of a setting, as a phrase that follows "must be". */
export function describeValidValues(row: SettingValueSchema): string {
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

/** Returns all valid values that the cluster tags give one setting, sorted with the safest first. */
function listValues(tags: readonly string[], key: RowKey, nodeCount: number): readonly string[] {
  const row: Setting = ROWS[key];
  const risk = (text: string): number => {
    if (row.type === 'choice') return row.values.indexOf(text);
    if (row.type === 'number') return row.safer === 'smaller' ? Number(text) : -Number(text);
    return key === 'nodes.max-offline' ? (readFraction(text) ?? Number(text) / nodeCount) : 0;
  };

  return filterTagsOfSetting(tags, key)
    .map((tag) => tag.slice(row.tag.length))
    .filter((text) => isValidValue(row, text))
    .sort()
    .sort((left, right) => risk(left) - risk(right));
}

/** Returns the setting that a cluster tag belongs to. */
export function findSettingOfTag(tag: string): RowKey | undefined {
  return (Object.keys(ROWS) as RowKey[]).find((key) => filterTagsOfSetting([tag], key).length > 0);
}

/**
 * Returns one problem for each of our cluster tags that is unknown, invalid, or overridden by a safer one.
 */
export function listIgnoredTags(tags: readonly string[], nodeCount = 1): readonly Problem[] {
  const ownTags = [...new Set(tags.filter(resemblesOwnTag))].sort();
  const problems: Problem[] = [];

  for (const tag of ownTags) {
    const why = explainIgnoredTag(tags, tag, nodeCount);
    if (why === undefined) continue;

    const isBlocking = isBlockingClusterTag(tag);
    problems.push({
      code: Reason.invalidClusterTag,
      text: `The cluster tag ${tag} ${isBlocking ? 'blocks all repairs' : 'has no effect'}: ${why}`,
      remedy: advise(
        isBlocking ? 'Add the correct tag, then run' : 'Run',
        shell`gnt-cluster remove-tags ${tag}`,
      ),
      topic: tag,
    });
  }
  return problems;
}

/** Whether a cluster tag is no valid setting, but looks like one that restricts the handling of failures. */
export function isBlockingClusterTag(tag: string): boolean {
  return resemblesOwnTag(tag) && looksProtective(tag) && explainIgnoredTag([tag], tag, 1) !== undefined;
}

function explainIgnoredTag(tags: readonly string[], tag: string, nodeCount: number): string | undefined {
  const key = findSettingOfTag(tag);
  if (key === undefined) return 'there is no such setting';

  const row: Setting = ROWS[key];
  if (row.type === 'flag') return undefined;

  const text = tag.slice(row.tag.length);
  if (!isValidValue(row, text)) return `its value must be ${describeValidValues(row)}`;

  const [safest] = listValues(tags, key, nodeCount);
  return row.type === 'list' || text === safest ? undefined : `${row.tag}${safest} overrides it`;
}
