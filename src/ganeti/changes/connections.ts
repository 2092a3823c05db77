// Closes the TCP connections in which Ganeti or QEMU waits for a dead node.

import { type Attempt, failure, toAttempt } from '../../env/attempt.ts';
import type { Env } from '../../env/env.ts';
import { runTool } from '../../env/tools.ts';
import { addressFamily } from '../addresses.ts';
import { NODED_PORT } from '../noded.ts';

export type CloseResult =
  /** Number of closed connections. */
  | { readonly kind: 'ended'; readonly count: number }
  /** ss is not installed or not permitted. Jobs that hang on a dead node keep hanging. */
  | { readonly kind: 'failed'; readonly message: string };

const SS_TIMEOUT_MS = 3_000;

/**
 * Closes this host's connections to these addresses, by default to noded. Call it only for nodes that are proven dead. A job that
 * waits for a dead node would hang for up to an hour and keep its locks. A firewall rule does not help here, because a
 * waiting job sends nothing.
 */
export async function closeConnections(
  env: Env,
  addresses: readonly string[],
  port = NODED_PORT,
): Promise<CloseResult> {
  const own = new Set(env.host.addresses());
  let count = 0;
  for (const address of addresses) {
    // Without an address, ss would close all connections of this host.
    if (addressFamily(address) === undefined || own.has(address)) continue;
    const outcome = await env.run({
      program: 'ss',
      args: ['--kill', '--tcp', '--numeric', '--no-header', 'dst', address, 'dport', '=', `${port}`],
      timeoutMs: SS_TIMEOUT_MS,
    });
    if (outcome.kind !== 'exited') return failure(`ss: ${outcome.kind}`);
    // If the kernel does not support this, ss prints an error but exits with 0.
    if (outcome.code !== 0 || outcome.stderr.trim() !== '') {
      return { kind: 'failed', message: `ss: ${outcome.stderr.trim() || `exit ${outcome.code}`}` };
    }
    // The job now fails at once with "Software caused connection abort" and cleans up (run, 3.0.2).
    count += outcome.stdout.split('\n').filter((line) => line.trim() !== '').length;
  }
  return { kind: 'ended', count };
}

const SOCKET_TIMEOUT_MS = 5_000;

/** Closes one TCP connection of this host. `local` and `remote` have the form `ADDRESS:PORT`. */
export async function closeSocket(env: Env, local: string, remote: string): Promise<Attempt> {
  const words = ['ss', '--no-header', '--numeric', '--tcp', '--kill', 'src', local, 'dst', remote] as const;
  return toAttempt(await runTool(env, words, SOCKET_TIMEOUT_MS));
}
