// The example file and the JSON Schema agree with what setup accepts.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { exampleFile } from '../../packaging/docs/settings/example.ts';
import { jsonSchema } from '../../packaging/docs/settings/json-schema.ts';
import { editConfigFile, parseConfigFile } from '../../src/setup/config-file.ts';
import { VALIDATION_RULE_BY_CONFIG_KEY } from '../../src/setup/rules/config-schema.ts';

interface SchemaNode {
  readonly properties?: Readonly<Record<string, SchemaNode>>;
  readonly items?: SchemaNode;
}

/** Each key of a fence device counts, and a map or a list of plain values counts once. */
function listLeaves({ properties, items }: SchemaNode, path: readonly string[] = []): readonly string[] {
  if (items?.properties) return listLeaves(items, [...path, '0']);
  if (properties === undefined) return [path.join('.')];
  return Object.entries(properties).flatMap(([name, node]) => listLeaves(node, [...path, name]));
}

const LEAVES = listLeaves(JSON.parse(jsonSchema()));

it('the JSON Schema has each key that setup accepts, and there are at most 46', () => {
  const accepted = new Set([...VALIDATION_RULE_BY_CONFIG_KEY.keys()].map((key) => key.replace('.1.', '.0.')));
  assert.deepEqual(new Set(LEAVES), accepted);
  assert.ok(LEAVES.length <= 46, `${LEAVES.length} keys`);
});

it('the example file sets nothing as it is', () => {
  const { entries, mistakes } = parseConfigFile(exampleFile());
  assert.deepEqual([entries, mistakes], [{ devices: [] }, []]);
});

it('the example file has a valid value for each key', () => {
  const { lines, mistakes } = parseConfigFile(exampleFile().replaceAll(/^( *)#(?! \S)/gm, '$1'));
  assert.deepEqual([mistakes, LEAVES.filter((key) => !lines.has(key))], [[], []]);
});

it('a copy of the example file keeps all comments when options edit it', () => {
  const edits = { mode: 'armed', 'web.port': '0', 'corosync.token': '4000' };
  const edited = editConfigFile(exampleFile(), { ...edits, 'fencing.devices.0.agent': 'ipmilan' });
  assert.deepEqual(parseConfigFile(edited).entries, { ...edits, devices: [{ agent: 'ipmilan' }] });
  assert.deepEqual(edited.match(/#.+/g), exampleFile().match(/#.+/g));
});
