// Tests that foreign text stays one word in a command, and one harmless word in a path, a line or a tag.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { describe, it } from 'node:test';
import { encodeName, joinFileName, quoteWord, shell } from '../../../src/env/quote.ts';

const ODD_NAMES = [
  '../../../etc/canary',
  '..',
  '$(echo ran)',
  '`echo ran`',
  'a; echo ran',
  "it's",
  "'\necho ran\n'",
  'a  b',
  'a|b',
  '*',
  '~',
  '#a',
  '!!',
  'a\\',
  '\x1b[2J\r\t1',
  'é',
  '',
];

/** Returns the arguments that a shell passes to the program `show`. */
function listArguments(program: string, command: string): readonly string[] {
  const script = `show() { printf '%s\\0' "$@"; }; ${command}`;
  return execFileSync(program, ['-c', script], { encoding: 'utf8' }).split('\0').slice(0, -1);
}

describe('a command', () => {
  it('has ordinary names as they are', () => {
    assert.equal(shell`gnt-ha recover ${['h1', 'h2.lab.test']} ${7}`, 'gnt-ha recover h1 h2.lab.test 7');
  });

  it('passes each odd name on as one argument', () => {
    assert.deepEqual(listArguments('bash', shell`show ${ODD_NAMES}`), ODD_NAMES);
    assert.deepEqual(listArguments('sh', `show ${ODD_NAMES.map(quoteWord).join(' ')}`), ODD_NAMES);
  });

  it('contains nothing that an output would replace', () => {
    assert.doesNotMatch(shell`show ${ODD_NAMES}`, /[^ -~]|\|| {2}/);
  });

  it("does not turn a name with a NUL into another instance's", () => {
    assert.notDeepEqual(listArguments('bash', shell`show ${'web\0x'}`), ['web']);
  });

  it('ends the options once, before the first name that looks like one', () => {
    assert.equal(shell`gnt-ha repair --retry ${'-x'} ${'-y'}`, 'gnt-ha repair --retry -- -x -y');
    assert.equal(
      shell`gnt-ha repair --stop-copy ${'h1'} ${'-x y'}`,
      "gnt-ha repair --stop-copy h1 -- '-x y'",
    );
    assert.equal(shell`hbal -G ${'-x'} --reason=${'-y'}`, 'hbal -G -x --reason=-y');
  });
});

describe('an encoded name', () => {
  it('is the name itself if that is ordinary', () => {
    for (const name of ['web', 'Web_1.lab.test', '-x.lab.test']) assert.equal(encodeName(name), name);
  });

  it('is a file name, a line and a valid tag, and differs from all others', () => {
    const names = [...ODD_NAMES, encodeName('..'), `${'x'.repeat(255)}a`, `${'x'.repeat(255)}b`];
    const encoded = names.map((name) => encodeName(name));
    for (const word of encoded) assert.match(word, /^\+[\da-f]{64}$/);
    assert.equal(new Set(encoded).size, names.length);
  });
});

it("a file that Ganeti names after an instance is never outside Ganeti's folder", () => {
  assert.equal(joinFileName('/pid', 'a b'), '/pid/a b');
  for (const name of ['../a', '/a', '..', '.', '']) {
    assert.match(joinFileName('/pid', name), /^\/pid\/\+\w+$/);
  }
});
