// The man pages, and the completion script in a real bash.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { describe, it, test } from 'node:test';
import { AGENTS } from '../../ocf-metadata/agents.ts';
import { bashCompletion } from '../../packaging/completion/bash.ts';
import { agentPage } from '../../packaging/docs/man/agent-page.ts';
import { gntHaPage } from '../../packaging/docs/man/gnt-ha-page.ts';
import { maintdPage } from '../../packaging/docs/man/maintd-page.ts';
import { SUBCOMMANDS } from '../../src/cli/main.ts';
import type { Subcommand } from '../../src/cli/shared.ts';
import { readSetting } from '../../src/cluster/rules/setting-tags.ts';
import { createMaintdCommand } from '../../src/daemon/options.ts';
import { SIMULATED_FAULT_NAMES } from '../../src/ocf/simulation.ts';

const PAGE = gntHaPage({ version: '0.2.0', date: '2026-11-21' });

/** Returns all commands and subcommands with their options. */
function commands(
  verbs: readonly Subcommand[],
  parentPath: string,
): readonly (readonly [string, readonly string[]])[] {
  return verbs.flatMap(({ describe: reported, subcommands: below = [] }) => {
    const command = reported();
    const name = `${parentPath} ${command.name()}`;
    const flags = command.options.filter(({ hidden }) => !hidden).map((option) => option.flags);
    return [[name, flags] as const, ...commands(below, name)];
  });
}

describe('the man page of gnt-ha', () => {
  for (const [name, flags] of commands(SUBCOMMANDS, 'gnt-ha')) {
    it(`has a section for ${name} with all its options`, () => {
      const escaped = name.replaceAll('-', '\\-');
      const section = PAGE.split('.SS ').find((part) => part.startsWith(`${escaped}\n`));
      assert.ok(section !== undefined);
      assert.ok(section.includes(`Examples:\n  ${escaped}`));
      assert.doesNotMatch(section, /-cron|-nodes\\-only/);
      for (const flag of flags) assert.ok(section.includes(`.B ${flag.replaceAll('-', '\\-')}\n`), flag);
    });
  }
});

test('the man page of ganeti-maintd has all its options', () => {
  const page = maintdPage({ version: '0.2.0', date: '2026-11-21' });
  const section = page.split('.SH OPTIONS\n')[1]?.split('.SH ')[0] ?? '';
  const { options } = createMaintdCommand();
  assert.ok(options.length > 0);
  for (const { flags } of options) assert.ok(section.includes(`.B ${flags.replaceAll('-', '\\-')}\n`), flags);
});

for (const agent of AGENTS) {
  test(`the man page of ${agent.name} explains its modes and each simulated condition, and lists no codes`, () => {
    const page = agentPage(agent, { version: '0.2.0', date: '2026-11-21' }).replaceAll('\\-', '-');
    const modes = page.split('.SH ').find((section) => section.startsWith('PARTIAL AND FULL MODE')) ?? '';
    assert.match(modes, /In partial mode.*In full mode/s);

    const tags = modes.match(/(?<=add-tags )\S+/g) ?? [];
    assert.equal(
      readSetting(tags, agent.name === 'ganeti-node' ? 'agents.node-mode' : 'agents.master-mode'),
      'full',
    );

    for (const condition of SIMULATED_FAULT_NAMES) assert.ok(page.includes(`.B ${condition}\n`), condition);
    assert.doesNotMatch(page, /^\.B GNH/m);
  });
}

/** Returns what bash offers for the last word. `lists` has the contents of Ganeti's ssconf files. */
function offered(words: readonly string[], lists: Readonly<Record<string, string>> = {}): readonly string[] {
  const script = `
    cat() { case "$1" in ${Object.entries(lists)
      .map(([name, text]) => `*/ssconf_${name}) echo '${text}' ;;`)
      .join(' ')} esac; }
    ${bashCompletion()}
    COMP_WORDS=("$@") COMP_CWORD=$(($# - 1))
    _gnt_ha
    printf '%s\\n' "\${COMPREPLY[@]}"`;
  const reported = execFileSync('bash', ['-c', script, 'bash', ...words], { encoding: 'utf8' });
  return reported.split('\n').filter((word) => word !== '');
}

describe('completion for bash', () => {
  it('offers every command', () => {
    assert.deepEqual(
      offered(['gnt-ha', '']),
      SUBCOMMANDS.map((verb) => verb.describe().name()),
    );
  });

  it('offers commands that start with the typed letters, and the values of an option', () => {
    assert.deepEqual(offered(['gnt-ha', 'sta']), ['status']);
    assert.deepEqual(offered(['gnt-ha', 'status', '-o', '']), ['text', 'json', 'prometheus']);
    assert.deepEqual(offered(['gnt-ha', 'status', '--output', '=', 'j']), ['json']);
  });

  it('offers only the options of the given command', () => {
    assert.deepEqual(offered(['gnt-ha', 'readmit', '--dry']), ['--dry-run']);
    assert.deepEqual(offered(['gnt-ha', 'why', '--dry']), []);
    assert.deepEqual(offered(['gnt-ha', 'check', '--cr']), []);
    assert.deepEqual(offered(['gnt-ha', 'why', '--h']), ['--here', '--help']);
  });

  it('offers the Ganeti nodes from ssconf on this host', () => {
    const lists = { node_list: 'h1.lab.test\nh2.lab.test' };
    assert.deepEqual(offered(['gnt-ha', 'why', 'h2'], lists), ['h2.lab.test']);
    assert.deepEqual(offered(['gnt-ha', 'readmit', ''], lists), ['h1.lab.test', 'h2.lab.test']);
  });

  it('offers instances or subcommands, and then only the options that fit', () => {
    const lists = { instance_list: 'web.lab.test\nstore.lab.test' };
    assert.deepEqual(offered(['gnt-ha', 'repair', 's'], lists), ['store.lab.test']);
    assert.deepEqual(offered(['gnt-ha', 'incidents', 'c'], lists), ['cancel']);
    assert.deepEqual(offered(['gnt-ha', 'incidents', 'cancel', '--out'], lists), []);
    assert.deepEqual(offered(['gnt-ha', 'repair', 'web.lab.test', '--dry'], lists), ['--dry-run']);
  });

  it('neither runs nor offers an instance name that a shell would interpret', () => {
    const lists = { instance_list: '$(echo ran)\n`echo ran`\n/e*\na;b\n-x.lab.test\nweb.lab.test' };
    assert.deepEqual(offered(['gnt-ha', 'repair', ''], lists), ['web.lab.test']);
  });

  it('offers the reason codes to explain', () => {
    assert.deepEqual(offered(['gnt-ha', 'why', 'GNH47']), ['GNH470']);
  });

  it('offers nothing for free text', () => {
    assert.deepEqual(offered(['gnt-ha', 'pause', '--reason', '']), []);
  });

  it('offers no nodes on a host without Ganeti', () => {
    assert.deepEqual(offered(['gnt-ha', 'why', '']), []);
  });
});
