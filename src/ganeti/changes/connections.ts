// Closes the TCP connections in which Ganeti or QEMU waits for a dead node.

import { type Attempt, discardResultValue, failure } from '../../env/attempt.ts';
import type { Env } from '../../env/env.ts';
import { runTool } from '../../env/tools.ts';
import { addressFamily } from '../addresses.ts';
import { NODED_PORT } from '../noded.ts';

export type CloseConnectionsResult =
  /** The call has closed `count` connections. */
  | { readonly kind: 'ended'; readonly count: number }
  /** The `ss` command is not installed or not permitted, so jobs that wait for a dead node keep hanging. */
  | { readonly kind: 'failed'; readonly message: string };

const SS_TIMEOUT_MS = 3_000;

/**
 * Closes this host's connections to the given addresses, by default those to noded. Call it only for nodes
 * that are proven dead.
 *
 * A job that waits for a dead node would hang for up to an hour and keep its locks. A firewall rule does not
 * help, because a waiting job sends nothing.
 */
export async function closeNodedConnections(
  env: Env,
  addresses: readonly string[],
  port = NODED_PORT,
): Promise<CloseConnectionsResult> {
  const localAddresses = new Set(env.host.addresses());
  let count = 0;

  for (const address of addresses) {
    // Skip invalid and local addresses. With an empty address, ss would close all connections of this host.
    if (addressFamily(address) === undefined || localAddresses.has(address)) continue;

    const outcome = await env.run({
      program: 'ss',
      args: ['--kill', '--tcp', '--numeric', '--no-header', 'dst', address, 'dport', '=', `${port}`],
      timeoutMs: SS_TIMEOUT_MS,
    });
    if (outcome.kind !== 'exited') return failure(`ss: ${outcome.kind}`);
    // If the kernel cannot kill sockets, ss prints an error but exits with 0.
    if (outcome.code !== 0 || outcome.stderr.trim() !== '') {
      const reason = outcome.stderr.trim() || `exit ${outcome.code}`;
      return failure(`ss: ${reason}`);
    }

    // ss prints a line for each closed connection. The waiting job fails at once with "Software caused
    // connection abort" and cleans up (observed with Ganeti 3.0.2).
    count += outcome.stdout.split('\n').filter((line) => line.trim() !== '').length;
  }

  return { kind: 'ended', count };
}

const SOCKET_TIMEOUT_MS = 5_000;

/** Closes one TCP connection of this host. `local` and `remote` have the form `ADDRESS:PORT`. */
export async function closeSocket(env: Env, local: string, remote: string): Promise<Attempt> {
  const words = ['ss', '--no-header', '--numeric', '--tcp', '--kill', 'src', local, 'dst', remote] as const;
  return discardResultValue(await runTool(env, words, SOCKET_TIMEOUT_MS));
}
