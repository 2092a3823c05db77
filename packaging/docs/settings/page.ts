// Generates docs/reference/settings.md: the reference of the configuration file.

import { SETUP_EXAMPLE_FILE, SETUP_YAML_FILE } from '../../../src/env/paths.ts';
import { SCHEMA_FILE } from './json-schema.ts';
import { ABOUT_DEVICES, describeDefault, describeForm, KEY_TREE, type KeyNode, PRECEDENCE } from './tree.ts';

const HEAD = `# Settings

This page lists all keys of the [configuration file](../how-to/configure.md), \`${SETUP_YAML_FILE}\`. Dots stand for nesting in the YAML file. A default of "unchanged" means that setup keeps the current value if you omit the key.
The package has a commented example, \`${SETUP_EXAMPLE_FILE}\`, and a JSON Schema for editors, \`${SCHEMA_FILE}\`.

${PRECEDENCE}
`;

export function settingsPage(): string {
  const sections = KEY_TREE.map(
    (node) =>
      `## ${node.name}\n\n| key | meaning | value | default |\n| --- | --- | --- | --- |\n${formatRows(node)}`,
  );
  return [HEAD, ...sections].join('\n');
}

function formatRows(node: KeyNode, key = node.key): string {
  if (node.kind === 'leaf') {
    return `| \`${key}\` | ${node.rule.description} | ${describeForm(node.rule)} | ${describeDefault(node.rule)} |\n`;
  }
  if (node.kind === 'group') return node.children.map((child) => formatRows(child)).join('');
  const items = node.children.map((child) => formatRows(child, `${key}.N.${child.name}`));
  return `| \`${key}\` | ${ABOUT_DEVICES} | a list; N below is 0 or 1 | unchanged |\n${items.join('')}`;
}
