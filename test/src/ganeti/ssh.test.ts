// How ssh reaches a node.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import type { Env } from '../../../src/env/env.ts';
import { runOnNode } from '../../../src/ganeti/ssh.ts';
import { onMachine } from './on-machine.ts';

onMachine("ssh gets the node's address, so it needs no name server", async ({ env }) => {
  let given: readonly string[] = [];
  const run: Env['run'] = async ({ args }) => {
    given = args;
    return { kind: 'exited', code: 0, stdout: '', stderr: '', durationMs: 0 };
  };
  const targets = { sshPorts: new Map(), primaryIps: new Map([['h2.lab.test', '192.0.2.2']]) };
  await runOnNode({ ...env, run }, targets, { node: 'h2.lab.test', words: ['true'], timeoutMs: 1_000 });
  assert.ok(given.includes('-oHostName=192.0.2.2'), given.join(' '));
});

onMachine("the other node's shell takes each argument literally", async ({ env }) => {
  const texts = ['$(echo x)', '`echo x`', "';echo x;'", 'a\necho x', 'a b', '"', '\\', '*', '~', ''];
  let stdout = '';
  const run: Env['run'] = async ({ args }) => {
    stdout = execFileSync('sh', ['-c', args.slice(args.indexOf('--') + 1).join(' ')], { encoding: 'utf8' });
    return { kind: 'exited', code: 0, stdout, stderr: '', durationMs: 0 };
  };
  const command = { node: 'h2', words: ['printf', '%s|', ...texts], timeoutMs: 1_000 };
  await runOnNode({ ...env, run }, { sshPorts: new Map(), primaryIps: new Map() }, command);
  assert.equal(stdout, `${texts.join('|')}|`);
});
