// Tests that ARCHITECTURE.md stays short, and true of the code.

import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { it } from 'node:test';
import { INVARIANTS } from '../campaign/violation.ts';
import { filesOf } from '../runner/files.ts';
import { PROJECT, readText } from './project.ts';

const PAGE = readText('ARCHITECTURE.md');

function listMatches(pattern: RegExp): readonly (readonly string[])[] {
  const found = [...PAGE.matchAll(pattern)].map((match) => match.slice(1));
  assert.notEqual(found.length, 0);
  return found;
}

it('ARCHITECTURE.md has at most 200 lines', () => {
  assert.ok(PAGE.split('\n').length <= 200);
});

it('each file and each function that it names exists', () => {
  for (const [path = ''] of listMatches(/`(\w[\w/.-]*\/[\w.-]*)`/g)) {
    assert.ok(
      [path, `src/${path}`].some((name) => existsSync(join(PROJECT, name))),
      path,
    );
  }
  for (const [file, name] of listMatches(/`([\w/-]+\.ts)` \| `(\w+)` \|$/gm)) {
    assert.match(readText(`src/${file}`), new RegExp(`function ${name}\\(`), name);
  }
});

it('its invariants are those of the scenarios, the campaign and the drills, with the same numbers', () => {
  assert.deepEqual(listMatches(/^\| (\d+)\. (.*?) \|/gm), Object.entries(INVARIANTS));
});

it('each watcher that it names for an invariant reports that number', () => {
  const constants = readText('test/campaign/violation.ts');

  for (const [number, file = ''] of listMatches(/^\| (\d+)\. .*`(test\/campaign\/watch[\w-]*\.ts)`/gm)) {
    const name = new RegExp(`const (\\w+) = ${number};`).exec(constants)?.[1] ?? number;
    assert.match(readText(file), new RegExp(`(report\\(|invariant:)\\s*${name},`), `${number} in ${file}`);
  }
});

it('it names each file that cuts power, or that builds a job which can start a guest', () => {
  const calls =
    /\b(cutPower|fenceNodeIfPermitted|buildStepOpcodes|cleanUpMigration|startup|failover|migrate)\(\w/;
  // These only define the calls, or pass them on.
  const helpers = /^src\/(ganeti\/|cluster\/power|repair\/step-opcodes)/;
  const callers = filesOf('src/**/*.ts').filter((file) => !helpers.test(file) && calls.test(readText(file)));
  assert.ok(callers.length > 5);
  assert.deepEqual(
    callers.filter((file) => !PAGE.includes(`\`${file.slice('src/'.length)}\``)),
    [],
  );
});
