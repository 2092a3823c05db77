// Bans the fence devices that `gnt-ha check` has found faulty, so that Pacemaker does not use them.

import { askIfNodesAreUp } from '../cluster/peers.ts';
import { ganetiNameOf } from '../cluster/rules/node.ts';
import { hasQuorum, isFencingOn, type NodesSnapshot } from '../cluster/rules/snapshot.ts';
import type { Env } from '../env/env.ts';
import { banFenceDevice, liftFenceDeviceBan } from '../fencing/device-bans.ts';
import type { FenceDeviceBan } from '../pacemaker/fence-device-bans.ts';
import { readRingSequence } from '../pacemaker/membership.ts';
import { type CheckFacts, isOnMaster, listPacemakerNodes } from './rules/facts.ts';
import { planFenceDeviceBans } from './rules/faulty-fence-devices.ts';
import { collectFencingFacts } from './rules/fencing-plan.ts';

/**
 * Bans the fence devices that a check on the master has found faulty, and lifts the bans of corrected ones.
 * Returns whether any ban has changed.
 */
export async function updateFenceDeviceBans(env: Env, facts: CheckFacts): Promise<boolean> {
  const { setup, snapshot } = facts;
  const canFence = hasQuorum(snapshot.cluster) && isFencingOn(snapshot.cluster);
  if (!canFence || !isOnMaster(facts) || setup === undefined) return false;

  const nodes = listPacemakerNodes(snapshot).map(({ name }) => name);
  const { added, ended } = planFenceDeviceBans(collectFencingFacts(facts, setup), nodes);

  // Add new bans before lifting old ones. A fence device may lose one ban and get another for a different
  // fault, and must not be usable in between.
  const stored = await Promise.all(added.map((record) => storeIfCertain(env, snapshot, record)));
  const deleted = await Promise.all(ended.map((record) => liftFenceDeviceBan(env, record)));
  return [...stored, ...deleted].includes(true);
}

async function storeIfCertain(env: Env, snapshot: NodesSnapshot, record: FenceDeviceBan): Promise<boolean> {
  const isCertain = record.fault !== 'says-off' || (await hasStayedUp(env, snapshot, record.node));
  if (!isCertain) return false;

  return await banFenceDevice(env, record);
}

/**
 * Whether a node has kept running since the cluster state was read.
 *
 * Call this before banning a fence device for reporting a member as "off". The device may be right, because a
 * node that loses power remains a member for some seconds.
 * Scenario: `a-node-that-dies-during-a-check-is-fenced-by-its-bmc`.
 */
async function hasStayedUp(env: Env, { cluster, ssconf }: NodesSnapshot, name: string): Promise<boolean> {
  const [asked] = await askIfNodesAreUp(env, [ganetiNameOf(cluster, name) ?? name], ssconf);
  return asked?.answers === true && readRingSequence(env) === cluster.ring;
}
