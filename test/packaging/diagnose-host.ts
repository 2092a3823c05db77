// A made-up node for the shipped diagnose scripts.

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  rmSync,
  statSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { after } from 'node:test';

const SCRIPTS = join(import.meta.dirname, '../../agents/diagnose');

/** Programs of Debian's essential packages. The scripts find no others, so that a tool of this host cannot help them. */
const ESSENTIAL = [
  'awk',
  'cat',
  'cksum',
  'cut',
  'date',
  'find',
  'flock',
  'grep',
  'readlink',
  'rm',
  'sh',
  'sort',
  'timeout',
  'touch',
  'tr',
];

const RUN_DIR = 'run/ganeti-ha';

const folder = mkdtempSync(join(tmpdir(), 'diagnose-test-'));
after(() => rmSync(folder, { recursive: true, force: true }));

/** Contents by path. */
export type Files = Readonly<Record<string, string>>;

export interface Report {
  readonly status: string;
  readonly details: string;
  readonly code: number | null;
  readonly fence?: true;
  readonly unchecked?: true;
}

export interface Host {
  readonly root: string;
  put(files: Files): void;
  link(path: string, target: string): void;
  diagnose(script: string): Report;
  /** Makes all files below /run older. */
  pass(minutes: number): void;
  /** Empties /run, as a boot does. */
  reboot(): void;
}

/** `tools` has the shell code of each program that is installed besides the essential ones. */
export function makeHost(files: Files, tools: Files = {}): Host {
  const root = mkdtempSync(join(folder, 'host-'));
  const run = join(root, RUN_DIR);
  mkdirSync(run, { recursive: true });
  const write = (path: string, content: string, mode: number): void => {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), content, { mode });
  };
  const writeFiles = (contents: Files): void => {
    for (const [path, content] of Object.entries(contents)) write(path, content, 0o644);
  };
  writeFiles(files);
  for (const [name, code] of Object.entries(tools)) write(`tools/${name}`, `#!/bin/sh\n${code}\n`, 0o755);
  mkdirSync(join(root, 'tools'), { recursive: true });
  for (const name of ESSENTIAL.filter((program) => !(program in tools))) {
    const program = [`/usr/bin/${name}`, `/bin/${name}`].find(existsSync) ?? assert.fail(`no ${name}`);
    symlinkSync(program, join(root, 'tools', name));
  }
  return {
    root,
    put: writeFiles,
    link: (path, target) => {
      mkdirSync(dirname(join(root, path)), { recursive: true });
      symlinkSync(target, join(root, path));
    },
    diagnose: (script) => diagnose(root, script),
    pass: (minutes) => {
      for (const file of readdirSync(run).map((name) => join(run, name))) {
        const olderSeconds = statSync(file).mtimeMs / 1000 - minutes * 60;
        utimesSync(file, olderSeconds, olderSeconds);
      }
    },
    reboot: () => {
      rmSync(run, { recursive: true });
      mkdirSync(run);
    },
  };
}

function diagnose(root: string, script: string): Report {
  const env = { PATH: join(root, 'tools'), DIAGNOSE_ROOT: root };
  const { stdout, status: code, error } = spawnSync(join(SCRIPTS, script), { env, encoding: 'utf8' });
  assert.equal(error, undefined);
  assert.match(stdout, /^[ -~]+\n$/, 'one line in ASCII');
  const { status, details, ...others } = JSON.parse(stdout);
  assert.match(JSON.stringify(others), /^\{("(fence|unchecked)":true)?\}$/);
  return { status, details, code, ...others };
}
