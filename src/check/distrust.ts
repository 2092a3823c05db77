// Keeps Pacemaker from using the fence devices that a check has found to be wrong.

import { askIfNodesAreUp } from '../cluster/peers.ts';
import { ganetiNameOf } from '../cluster/rules/node.ts';
import { hasQuorum, isFencingOn, type NodesSnapshot } from '../cluster/rules/snapshot.ts';
import type { Env } from '../env/env.ts';
import { distrustDevice, trustDevice } from '../fencing/distrust.ts';
import type { DistrustedDevice } from '../pacemaker/distrust.ts';
import { readRingSequence } from '../pacemaker/membership.ts';
import { type CheckFacts, isOnMaster, listPacemakerNodes } from './rules/facts.ts';
import { collectFencingFacts } from './rules/fencing-plan.ts';
import { planDistrust } from './rules/wrong-devices.ts';

/**
 * Updates the list of distrusted fence devices after a check on the master. Returns whether the list changed.
 */
export async function updateDistrust(env: Env, facts: CheckFacts): Promise<boolean> {
  const { setup, snapshot } = facts;
  const canFence = hasQuorum(snapshot.cluster) && isFencingOn(snapshot.cluster);
  if (!canFence || !isOnMaster(facts) || setup === undefined) return false;

  const nodes = listPacemakerNodes(snapshot).map(({ name }) => name);
  const { added, ended } = planDistrust(collectFencingFacts(facts, setup), nodes);

  // New records come first, so that a device with another fault is not usable in between.
  const stored = await Promise.all(added.map((record) => storeIfCertain(env, snapshot, record)));
  const deleted = await Promise.all(ended.map((record) => trustDevice(env, record)));
  return [...stored, ...deleted].includes(true);
}

async function storeIfCertain(env: Env, snapshot: NodesSnapshot, record: DistrustedDevice): Promise<boolean> {
  const isCertain = record.fault !== 'says-off' || (await hasStayedUp(env, snapshot, record.node));
  if (!isCertain) return false;

  return await distrustDevice(env, record);
}

/**
 * Whether a node has been running since the snapshot. A node that has just lost its power is still a member
 * for some seconds, and its device rightly says "off".
 * Scenario: `a-node-that-dies-during-a-check-is-fenced-by-its-bmc`.
 */
async function hasStayedUp(env: Env, { cluster, ssconf }: NodesSnapshot, name: string): Promise<boolean> {
  const [asked] = await askIfNodesAreUp(env, [ganetiNameOf(cluster, name) ?? name], ssconf);
  return asked?.answers === true && readRingSequence(env) === cluster.ring;
}
