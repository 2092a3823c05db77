// Generates the JSON Schema with which an editor completes and checks the configuration file.

import { isValidValue } from '../../../src/cluster/rules/setting-tags.ts';
import { type ConfigKeyRule, MAX_FENCE_DEVICES } from '../../../src/setup/rules/config-schema.ts';
import { ABOUT_DEVICES, describeDefault, KEY_TREE, type KeyNode } from './tree.ts';

export const SCHEMA_FILE = '/usr/share/ganeti-ha/setup.schema.json';

export function jsonSchema(): string {
  const head = { $schema: 'http://json-schema.org/draft-07/schema#', title: 'ganeti-ha configuration file' };
  return `${JSON.stringify({ ...head, ...describeGroup(KEY_TREE) }, null, 2)}\n`;
}

/** A group with only comments below it is null. */
function describeGroup(nodes: readonly KeyNode[]): object {
  const properties = Object.fromEntries(nodes.map((node) => [node.name, describeNode(node)]));
  return { type: ['object', 'null'], additionalProperties: false, properties };
}

function describeNode(node: KeyNode): object {
  if (node.kind === 'leaf') return describeLeaf(node.rule);
  if (node.kind === 'group') return describeGroup(node.children);
  const items = { ...describeGroup(node.children), type: 'object', required: ['agent'] };
  return { description: ABOUT_DEVICES, type: ['array', 'null'], maxItems: MAX_FENCE_DEVICES, items };
}

function describeLeaf(rule: ConfigKeyRule): object {
  const description = `${rule.description} Default: ${describeDefault(rule)}.`;
  const value = describeValue(rule);
  if (rule.mapOf !== undefined) return { description, type: ['object', 'null'], additionalProperties: value };
  return { description, ...(rule.type === 'list' ? { type: ['array', 'null'], items: value } : value) };
}

/** Setup reads each value as text, but an editor takes `3` for a number and `true` for a boolean. */
function describeValue(rule: ConfigKeyRule): object {
  switch (rule.type) {
    case 'flag':
      return { enum: [rule.default, rule.tagged] };
    case 'choice':
      return rule.values.includes('true') ? { type: 'boolean' } : { enum: rule.values };
    case 'number':
      return { type: rule.isDecimal ? 'number' : 'integer', minimum: rule.min, maximum: rule.max };
    default: {
      const others = [1, true].filter((sample) => isValidValue(rule, String(sample)));
      return { type: ['string', ...others.map((sample) => typeof sample)], pattern: rule.pattern.source };
    }
  }
}
