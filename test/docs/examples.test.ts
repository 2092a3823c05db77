// The real parsers must accept every `gnt-ha` command line, tag and configuration example in the written pages.

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Command } from 'commander';
import { SUBCOMMANDS } from '../../src/cli/main.ts';
import type { SetupFlags } from '../../src/cli/setup-options.ts';
import type { Subcommand } from '../../src/cli/shared.ts';
import { listIgnoredTags } from '../../src/cluster/rules/setting-tags.ts';
import { listTagWarnings } from '../../src/repair/rules/policy.ts';
import { editConfigFile, parseConfigFile } from '../../src/setup/config-file.ts';
import { explainUnknownKey } from '../../src/setup/rules/config-schema.ts';
import { findConfigMistake } from '../../src/setup/rules/config-values.ts';
import { filesOf } from '../runner/files.ts';
import { taggedCluster } from '../src/repair/small-cluster.ts';
import { readText } from './project.ts';

const PAGES = ['tutorials', 'how-to', 'explanation'].flatMap((folder) => filesOf(`docs/${folder}/*.md`));
const BLOCK = /^```(\w*)\n([\s\S]*?)^```$/gm;
const SETTING = /^(?:agents|balance|corosync|fencing|nodes|notifications|repairs|web)\.(?!conf$)\S+$/;
const FIRST_DEVICE = 'fencing:\n  devices:\n    - agent: ipmilan\n';

function checkFile(text: string): void {
  const { entries, mistakes } = parseConfigFile(text);
  assert.deepEqual(mistakes, []);
  assert.equal(findConfigMistake(entries, ['node1', 'node2', 'node3']), undefined);
}

/** `isMention`: running text may name a command or an option without its argument. */
function checkCommand(line: string, isMention = false): void {
  const add = (parent: Command, subcommand: Subcommand): void => {
    const command = subcommand.describe().copyInheritedSettings(parent);
    for (const child of subcommand.subcommands ?? []) add(command, child);
    command.action(() => {
      const { bmc, set } = command.opts<SetupFlags>();
      checkFile(editConfigFile(`${FIRST_DEVICE}    - agent: apc\n`, { ...bmc, ...set }));
    });
    parent.addCommand(command);
  };
  const program = new Command().exitOverride().enablePositionalOptions();
  program.configureOutput({ writeErr: () => {} });
  for (const subcommand of SUBCOMMANDS) add(program, subcommand);
  const words = [...line.matchAll(/"([^"]*)"|\S+/g)].map(([word, quoted]) => quoted ?? word);
  try {
    program.parse(words.slice(1), { from: 'user' });
  } catch (error) {
    if (!isMention || !/missing required argument|argument missing/.test(String(error))) throw error;
  }
}

/** `gnt-ha check` must not report the tags of this `add-tags` command as misspelled or misplaced. */
function checkTags(line: string): void {
  const [program, , ...words] = line.replace(/\$\(date .*\)/, '1763740800').split(' ');
  const cluster = taggedCluster({
    cluster: program === 'gnt-cluster' ? words : [],
    group: program === 'gnt-group' ? words.slice(1) : [],
    instances: { web: program === 'gnt-instance' ? words.slice(1) : [] },
  });
  assert.deepEqual([...listTagWarnings(cluster), ...listIgnoredTags(cluster.clusterTags)], []);
}

function findCommands(text: string): readonly string[] {
  return text.replaceAll('\\\n', '').match(/\bgnt-ha [^#|;\n]+/g) ?? [];
}

for (const page of ['README.md', ...PAGES]) {
  describe(`the examples in ${page}`, () => {
    const text = readText(page);
    for (const [, language, block = ''] of text.matchAll(BLOCK)) {
      for (const line of findCommands(block)) it(line, () => checkCommand(line));
      for (const line of block.match(/^gnt-\w+ add-tags .*/gm) ?? []) it(line, () => checkTags(line));
      // Ansible and Prometheus use YAML too.
      if (language !== 'yaml' || /^(?:- hosts|scrape_configs):/.test(block)) continue;
      const file = block.startsWith('- ') ? FIRST_DEVICE + block.replaceAll(/^/gm, '    ') : block;
      it(`the configuration that begins with ${block.split('\n')[0]}`, () => checkFile(file));
    }
    for (const [, span = ''] of text.replaceAll(BLOCK, '').matchAll(/`([^`]+)`/g)) {
      for (const line of findCommands(span)) it(line, () => checkCommand(line, true));
      if (/^--(?:set|bmc|mode|autorepair) /.test(span)) it(span, () => checkCommand(`gnt-ha setup ${span}`));
      if (!SETTING.test(span)) continue;
      if (span.includes('=')) {
        it(span, () => checkCommand(`gnt-ha setup --set ${span}`));
      } else {
        it(span, () => assert.equal(explainUnknownKey(span), undefined));
      }
    }
  });
}

describe('the commands in the texts of the reason codes', () => {
  // Setup validates its values, so it would reject the placeholders.
  const lines = filesOf('docs/reference/reasons/*.md')
    .flatMap((page) => readText(page).match(/(?<=`|^ {4})gnt-ha [^`#;\n]+/gm) ?? [])
    .filter((line) => !/^gnt-ha setup .*[A-Z]{4}/.test(line));
  for (const line of new Set(lines)) it(line, () => checkCommand(line, true));
});

describe('the check of the examples', () => {
  for (const line of [
    'gnt-instance add-tags db ocf:repair:prio:90',
    'gnt-cluster add-tags ocf:ganeti-node:mode:ful',
  ]) {
    it(`rejects ${line}`, () => assert.throws(() => checkTags(line)));
  }
  for (const words of ['explain', 'status --al', 'setup --set web.prot=0', 'setup --set web.port=none']) {
    it(`rejects gnt-ha ${words}`, () => assert.throws(() => checkCommand(`gnt-ha ${words}`, true)));
  }
});
