// The only place where ganeti-ha asks Pacemaker to cut the power of a node.

import { type Attempt, failure } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import type { Ssconf } from '../ganeti/ssconf.ts';
import { switchPower } from '../pacemaker/fencing.ts';
import { queryVotes } from '../pacemaker/quorum.ts';
import { observeForCommand } from './observe.ts';
import { findNode } from './rules/node.ts';
import { findPowerBan, type PowerFacts, type PowerPurpose } from './rules/power.ts';
import { readOverrides } from './stored-overrides.ts';

export async function observePower(
  env: Env,
  { nodeList, clusterTags }: Ssconf,
  resting: readonly string[],
): Promise<PowerFacts> {
  const [cluster, votes, overrides] = await Promise.all([
    observeForCommand(env, nodeList),
    queryVotes(env),
    readOverrides(env),
  ]);
  return { cluster, votes, overrides, clusterTags, resting, nowMs: env.clock.now() };
}

/** Asks the rule itself, so that no caller can forget it. `facts` must be new. `node`: Ganeti's name. */
export async function cutPower(
  env: Env,
  node: string,
  purpose: PowerPurpose,
  facts: PowerFacts,
  timeoutMs?: number,
): Promise<Attempt> {
  const ban = findPowerBan(node, purpose, facts);
  if (ban !== undefined) return failure(ban);
  return await switchPower(
    env,
    findNode(facts.cluster, node).pacemaker?.name ?? '',
    'off',
    purpose,
    timeoutMs,
  );
}
