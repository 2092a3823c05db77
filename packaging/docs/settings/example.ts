// Generates the commented example of the configuration file. As it is, it sets nothing.

import { SETUP_YAML_FILE } from '../../../src/env/paths.ts';
import { SCHEMA_FILE } from './json-schema.ts';
import { ABOUT_DEVICES, describeDefault, describeForm, KEY_TREE, type KeyNode, PRECEDENCE } from './tree.ts';

/** For the keys that have no default to show. */
const EXAMPLES: Readonly<Record<string, string | number | boolean>> = {
  mode: 'observe',
  'fencing.devices.agent': 'ipmilan',
  'fencing.devices.nodes': '{node1: 10.0.9.1, node2: 10.0.9.2, node3: 10.0.9.3}',
  'fencing.devices.network': '10.0.9.0/24',
  'fencing.devices.user': 'admin',
  'fencing.devices.password-file': '/root/bmc',
  'fencing.devices.node-users': '{node2: root}',
  'fencing.devices.node-password-files': '{node2: /root/bmc-node2}',
  'fencing.devices.options': '{cipher: 3}',
  'fencing.devices.options-file': '/root/bmc-options',
  'fencing.watchdog': false,
  'repairs.policy': 'failover',
  'repairs.priority': 50,
  'repairs.storage': '["blockdev:shared"]',
  'notifications.receivers': '["mailto:ops@example.org"]',
  'nodes.max-offline': '1/3',
  'agents.non-candidate': 'stopped',
  'balance.load': 'mond',
  'web.allow': '[192.0.2.0/24]',
  'web.address': '127.0.0.1',
  'web.port': 1816,
  accept: '[single-link]',
  'corosync.qdevice': 'quorum.example.org',
  'corosync.token': 3000,
};

export function exampleFile(): string {
  const usage = `All settings of ganeti-ha. Copy what you need to ${SETUP_YAML_FILE} on the Ganeti master, remove the # before each key, and run: gnt-ha setup`;
  const head = `# yaml-language-server: $schema=${SCHEMA_FILE}\n${comment(usage)}${comment(PRECEDENCE)}`;
  return [head, ...KEY_TREE.map((node) => formatNode(node, ''))].join('\n');
}

function comment(text: string, indent = ''): string {
  const lines = text.replaceAll('`', '').match(/\S.{0,84}(?= |$)/g) ?? [];
  return lines.map((line) => `${indent}# ${line}\n`).join('');
}

/** `lead`: what stands before the key in an item of a list. */
function formatNode(node: KeyNode, indent: string, lead = ''): string {
  if (node.kind === 'leaf') {
    const { rule, key, name } = node;
    const value = EXAMPLES[key] ?? rule.default;
    if (value === undefined) throw new Error(`${key} has no default, so it needs a value in EXAMPLES.`);
    const help = [rule.description, `Value: ${describeForm(rule)}. Default: ${describeDefault(rule)}.`];
    return `${help.map((text) => comment(text, indent)).join('')}${indent}#${lead}${name}: ${value}\n`;
  }
  const isList = node.kind === 'devices';
  const children = node.children.map((child, index) =>
    formatNode(child, `${indent}  `, isList ? (index === 0 ? '- ' : '  ') : ''),
  );
  return `${isList ? comment(ABOUT_DEVICES, indent) : ''}${indent}${node.name}:\n${children.join('\n')}`;
}
