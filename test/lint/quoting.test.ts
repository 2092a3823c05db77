// Tests that values reach an advised command only through `shell`, and that no process is found by its name.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { readText } from '../docs/project.ts';
import { filesOf } from '../runner/files.ts';

/** Returns the code that matches, as `FILE: CODE`. Comments are left out. */
function findCode(files: readonly string[], pattern: RegExp): readonly string[] {
  return files.flatMap((file) => {
    const code = readText(file).replace(/^\s*(\*|\/\/|\/\*|#).*$/gm, '');
    return [...code.matchAll(pattern)].map(([found]) => `${file}: ${found}`);
  });
}

/** Setup's commands contain only the administrator's own settings and the names of nodes. */
const ADVISING_FILES = filesOf('src/**/*.ts', 'agents/*.ts').filter((file) => !file.startsWith('src/setup/'));

/** Matches a command with a value in a plain template: at the template's beginning, or after a colon. */
const UNQUOTED_COMMAND =
  /(?:(?<!shell)`|: )(?:gnt-(?!ha \$)[a-z]+|hbal -L|ssh \$\{\w+\}) (?:[\w=.+-]+ )+[\w=.+-]*\$\{/g;

/** Matches a plain template with a value as the second argument of `advise`. */
const UNQUOTED_ADVICE = /\badvise\(\s*(?:'[^'\n]*'|`[^`\n]*`|\w+),\s*`[^`\n]*\$\{/g;

it('an advised command gets its values through the template tag shell', () => {
  assert.deepEqual(findCode(ADVISING_FILES, UNQUOTED_COMMAND), []);
  assert.deepEqual(findCode(ADVISING_FILES, UNQUOTED_ADVICE), []);
});

it('the patterns find the unsafe ways to write a command', () => {
  const value = ['$', '{name}'].join('');
  assert.ok(`\`gnt-instance startup ${value}\``.match(UNQUOTED_COMMAND));
  assert.ok(`\`It is down. Run: gnt-ha repair --retry ${value}\``.match(UNQUOTED_COMMAND));
  assert.ok(`advise('Run', \`rbd info ${value}\`)`.match(UNQUOTED_ADVICE));
});

it('no program or script looks for a process with pidof or pgrep', () => {
  const files = filesOf(
    'src/**/*.ts',
    'agents/*.ts',
    'agents/*/*-hook',
    'agents/hooks/*.d/*',
    'agents/diagnose/*',
  );
  assert.deepEqual(findCode(files, /\b(?:pidof|pgrep|killall)\b/g), []);
});
