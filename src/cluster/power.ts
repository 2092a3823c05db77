// Fences a running node, after checking against the current state of the cluster that this is allowed.

import type { Attempt } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { readClusterTags, type Ssconf } from '../ganeti/ssconf.ts';
import { queryVotes } from '../pacemaker/quorum.ts';
import { cutPower } from '../permissions/power.ts';
import { buildPermissionContext } from '../permissions/rules/context.ts';
import type { ActionInitiator } from '../permissions/rules/table.ts';
import { readAdminOverrides } from '../permissions/stored-overrides.ts';
import { observeClusterForCli } from './observe.ts';
import { toFencingTarget } from './rules/fencing-target.ts';

/**
 * Takes a fresh snapshot of the cluster, and fences a node if the permissions table allows it.
 *
 * @param node The node's name in Ganeti.
 * @param resting The nodes that are in maintenance.
 */
export async function fenceNodeIfPermitted(
  env: Env,
  ssconf: Ssconf,
  purpose: ActionInitiator,
  node: string,
  resting: readonly string[],
): Promise<Attempt> {
  const [cluster, votes, overrides] = await Promise.all([
    observeClusterForCli(env, ssconf.nodeList),
    queryVotes(env),
    readAdminOverrides(env),
  ]);

  // Read the cluster tags again, because the caller's ssconf may be hours old in a long `gnt-ha rehearse`.
  const clusterTags = readClusterTags(env.files);
  const permissionContext = buildPermissionContext(purpose, {
    clusterTags,
    cluster,
    overrides,
    nowMs: env.clock.now(),
    observedMs: cluster.observedMs,
  });

  return await cutPower(env, permissionContext, 'fence', toFencingTarget(node, { cluster, votes, resting }));
}
