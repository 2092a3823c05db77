// Lists the mirrors of this node that are in sync.
// See docs/internals/drbd-records.md.

import { findPacemakerNode } from '../cluster/rules/node.ts';
import { type Attempt, DONE } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { DRBD_HELPER_PATH, PACEMAKER_STOPPING_FILE } from '../env/paths.ts';
import { SEEN_MAJORITY_ATTRIBUTE } from '../pacemaker/attributes.ts';
import type { ClusterState } from '../pacemaker/crm-mon.ts';
import { queryVotes } from '../pacemaker/quorum.ts';
import { setLocalNodeAttribute } from '../permissions/records.ts';
import { toFreeFile } from './memory.ts';
import type { DrbdSnapshot } from './observe.ts';
import { planListing } from './rules/listing.ts';
import { listDistrustedProperties } from './rules/properties.ts';
import { isFailoverImpossible, mustNoteMajority } from './rules/write-quorum.ts';
import { commitListChange } from './store.ts';
import { readActiveUsermodeHelper } from './usermode-helper.ts';

/**
 * Lists both copies of each mirror that is in sync. The caller must hold the handler's lock.
 *
 * @param state The state of this partition, which has write quorum.
 * @param removed The volumes that belong to no instance any more.
 */
export async function listMirrorsInSync(
  env: Env,
  snapshot: DrbdSnapshot,
  state: ClusterState,
  removed: readonly string[],
): Promise<Attempt> {
  const { me, nodeList, list } = snapshot;

  const ownNode = findPacemakerNode(state.nodes, nodeList, me);
  if (list.mode === 'complete' && ownNode !== undefined && mustNoteMajority(state, ownNode)) {
    const noted = await setLocalNodeAttribute(env, SEEN_MAJORITY_ATTRIBUTE, '1');
    if (noted.kind === 'failed') return noted;
  }

  const plan = planListing({ ...snapshot, removed, isReleased: await isReleased(env, snapshot, state) });
  for (const device of plan.current.filter(({ isFree }) => isFree)) {
    const bound = env.files.remove(toFreeFile(device));
    if (bound.kind === 'failed') return bound;
  }

  // Without the handler a node can write alone unnoticed, so no entry may be left when it is enabled again.
  const mustEmpty = list.mode === 'unenforced' && listDistrustedProperties(list).length > 0;
  if (plan.set.length + plan.remove.length === 0 && !mustEmpty) return DONE;

  const committed = await commitListChange(env, list, plan);
  if (committed.kind === 'failed') return committed;

  for (const device of plan.free) env.files.write(toFreeFile(device), '');
  return DONE;
}

/**
 * Whether running guests should be able to write alone without asking. That is so during planned work, and
 * while no automatic failover could follow the loss of this node.
 * Scenarios: `guests-write-on-while-pacemaker-is-stopped`, `a-guest-does-not-wait-for-a-failover-that-cannot-happen`.
 */
async function isReleased(
  env: Env,
  { isPaused, devices }: DrbdSnapshot,
  state: ClusterState,
): Promise<boolean> {
  const isStopping = env.files.stat(PACEMAKER_STOPPING_FILE).kind === 'file';
  const hasHandler = readActiveUsermodeHelper(env) === DRBD_HELPER_PATH;
  if (isPaused || isStopping || !state.stonithEnabled || !hasHandler || devices.length === 0) return true;

  // A remote node gets no answer. It has no vote, so the quorum survives its loss.
  const votes = await queryVotes(env);
  return votes.kind === 'ok' && isFailoverImpossible(state, votes.value);
}
