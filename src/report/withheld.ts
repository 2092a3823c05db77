// Finds out when a lost node would have been fenced, if ganeti-ha did not only observe.

import { askIfAnswering } from '../cluster/hold-fencing.ts';
import { findHoldReason } from '../cluster/rules/hold.ts';
import { findNode } from '../cluster/rules/node.ts';
import { isObserveOnly } from '../cluster/rules/observe-only.ts';
import { activePauses } from '../cluster/rules/overrides.ts';
import { returnWaitMs } from '../cluster/rules/settings.ts';
import { type ClusterSnapshot, findNodeState } from '../cluster/rules/snapshot.ts';
import { readOverrides } from '../cluster/stored-overrides.ts';
import type { Env } from '../env/env.ts';
import type { Ssconf } from '../ganeti/ssconf.ts';
import type { FailedNode, Withheld } from './records.ts';

/** Asks what `holdFencing` asks. Key: Ganeti's name of the node. Empty in a cluster that is armed. */
export async function predictFencings(
  env: Env,
  failed: readonly FailedNode[],
  cluster: ClusterSnapshot,
  { clusterTags, masterNode, primaryIps }: Ssconf,
): Promise<ReadonlyMap<string, Withheld>> {
  const lost = failed.filter(({ node }) => findNodeState(cluster, node) === 'lost');
  if (!isObserveOnly(clusterTags) || lost.length === 0) return new Map();
  const [nowMs, overrides] = [env.clock.now(), await readOverrides(env)];
  const pauses = overrides.kind === 'known' ? activePauses(overrides.pauses, nowMs) : [];
  const pauseEndMs = Math.max(0, ...pauses.map(({ untilMs = 0 }) => untilMs));
  const waitMs = returnWaitMs(clusterTags);
  const predict = async ({ node, noticedMs }: FailedNode): Promise<Omit<Withheld, 'wasMaster'>> => {
    const heldFor = findHoldReason({
      isPaused: pauseEndMs > 0,
      canWait: waitMs > 0 && findNode(cluster, node).pacemaker?.type === 'member',
      // Nobody has seen it leave, so it has been missing since the agents started.
      isAfterRestart: noticedMs === null,
      isAnswering: await askIfAnswering(env, primaryIps.get(node)),
    });
    const sinceMs = noticedMs ?? nowMs;
    if (heldFor === undefined) return { atMs: sinceMs };
    return { atMs: heldFor === 'pause' ? pauseEndMs : sinceMs + waitMs, heldFor };
  };
  const predictions = lost.map(
    async (entry) =>
      [entry.node, { ...(await predict(entry)), wasMaster: entry.node === masterNode }] as const,
  );
  return new Map(await Promise.all(predictions));
}
