// The actions that change the firewall of this host, or close its connections.

import type { Failure } from '../env/attempt.ts';
import type { CommandOutcome, Env } from '../env/env.ts';
import { type CloseConnectionsResult, closeNodedConnections } from '../ganeti/changes/connections.ts';
import { runIfAllowed } from './guard.ts';
import type { PermissionContextFor } from './rules/table.ts';

const NFT_TIMEOUT_MS = 5_000;

/** Loads a ruleset with `nft -f`, as one transaction. */
export function loadNftRuleset<Action extends 'block-dead-node' | 'block-hung-noded' | 'shun'>(
  env: Env,
  permissionContext: NoInfer<PermissionContextFor<Action>>,
  action: Action,
  input: string,
): Promise<CommandOutcome | Failure> {
  return runIfAllowed(env, permissionContext, action, () =>
    env.run({ program: 'nft', args: ['-f', '-'], input, timeoutMs: NFT_TIMEOUT_MS }),
  );
}

/** Closes this host's connections to noded on the fenced nodes with the given addresses. */
export function dropNodedConnections(
  env: Env,
  permissionContext: PermissionContextFor<'block-dead-node'>,
  addresses: readonly string[],
): Promise<CloseConnectionsResult> {
  return runIfAllowed(env, permissionContext, 'block-dead-node', () => closeNodedConnections(env, addresses));
}
