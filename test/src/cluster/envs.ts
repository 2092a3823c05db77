// Helpers for tests that call one function with the `Env` of a simulated host.

import assert from 'node:assert/strict';
import { isIP } from 'node:net';
import type { Env } from '../../../src/env/env.ts';
import { readSsconf, type Ssconf } from '../../../src/ganeti/ssconf.ts';
import { readOcfCall } from '../../../src/ocf/call.ts';
import type { ActionContext } from '../../../src/ocf/run-agent.ts';
import { NO_SIMULATED_FAULTS } from '../../../src/ocf/simulation.ts';
import { writePause } from '../../../src/permissions/stored-overrides.ts';

export function ssconfOf(env: Env): Ssconf {
  return readSsconf(env.files).value ?? assert.fail('ssconf cannot be read');
}

/** Returns the context of a start of the master role. */
export function contextOf(env: Env): ActionContext {
  return { env, call: readOcfCall('ganeti-master', ['start'], {}), simulations: NO_SIMULATED_FAULTS };
}

/** Returns an `Env` that appends its log messages to `lines`. */
export function withLog(env: Env, lines: string[]): Env {
  return { ...env, log: (_, text) => lines.push(text) };
}

/** Returns an `Env` in which the standard output of one program passes through `edit`. */
export function withOutput(env: Env, program: string, edit: (stdout: string) => string): Env {
  const run: Env['run'] = async (command) => {
    const outcome = await env.run(command);
    if (command.program !== program || outcome.kind !== 'exited') return outcome;
    return { ...outcome, stdout: edit(outcome.stdout) };
  };
  return { ...env, run };
}

/** Returns an `Env` in which one program is not installed. */
export function withoutProgram(env: Env, program: string): Env {
  const run: Env['run'] = async (command) =>
    command.program === program ? { kind: 'not-found', program } : await env.run(command);
  return { ...env, run };
}

/** Returns an `Env` in which one network operation always fails with this error code. */
export function withNetError(env: Env, operation: 'probeTcp' | 'httpsPost', code: string): Env {
  return { ...env, net: { ...env.net, [operation]: async () => ({ kind: 'failed', code, message: code }) } };
}

/** Pauses the automatic actions of the cluster for some minutes, and returns when the pause ends. */
export async function pause(env: Env, minutes = 60): Promise<number> {
  const sinceMs = Math.floor(env.clock.now() / 1_000) * 1_000;
  const untilMs = sinceMs + minutes * 60_000;
  await writePause(env, { id: `for-${minutes}`, sinceMs, untilMs, who: 'root', why: '' });
  return untilMs;
}

/** Returns an `Env` in which noded can be reached only by its IP address. */
export function withoutDns(env: Env): Env {
  const { net } = withNetError(env, 'httpsPost', 'ENOTFOUND');
  return { ...env, net: { ...net, httpsPost: (post) => (isIP(post.host) ? env.net : net).httpsPost(post) } };
}
