// The master's decisions about which DRBD copy counts: a consent, recreated disks, and the copy that has lost.

import { findEntries, isMirrorReplaced } from '../drbd/rules/list.ts';
import { planSoleCopies } from '../drbd/rules/properties.ts';
import { changeList, checkQuorumForCibWrite, commitListChange, queryCopyList } from '../drbd/store.ts';
import { type Attempt, DONE, discardResultValue, failure } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { readInstancePlacementConfig } from '../ganeti/guest-config.ts';
import { isGanetiManagedByPacemaker } from '../pacemaker/cib.ts';
import { requestGuestOrDrbdChangeOnNode } from '../permissions/nodes.ts';
import { findPermissionRefusal, type PermissionContext } from '../permissions/rules/table.ts';
import { listDrbdDisks, toDrbdMetadataLocations, toNodedEndpoint } from './ask-nodes.ts';
import type { UnusableDrbdCopy } from './facts.ts';
import type { InstancesSnapshot } from './observe.ts';

/**
 * Makes a DRBD copy the only good one, at the cost of the writes that it lacks. This is final. An administrator
 * or a policy tag must have agreed to that loss.
 * Scenario: `a-person-gives-up-the-writes-of-a-dead-node`.
 */
export async function acceptOldCopy(
  { access, list }: InstancesSnapshot,
  permissionContext: PermissionContext,
  instance: string,
  { node, sinceMs }: UnusableDrbdCopy,
): Promise<Attempt> {
  const target = access?.config.nodes.get(node);
  if (access === undefined || target === undefined) return failure(`config.data does not have ${node}`);

  const refusal = findPermissionRefusal(permissionContext, 'choose-copy');
  if (refusal !== undefined) return failure(refusal.text);

  const { env } = access;
  const disks = listDrbdDisks(target, instance);
  if (isGanetiManagedByPacemaker(env)) {
    if (list === undefined) return failure('the list of DRBD copies cannot be read');

    const chosen = disks.map(({ volume }) => ({ volume, node, sinceMs, isAccepted: true }));
    const committed = await changeList(env, list, planSoleCopies(list, chosen));
    if (committed.kind === 'failed') return committed;
  }

  const request = { kind: 'accept-outdated', copies: toDrbdMetadataLocations(disks) } as const;
  const result = await requestGuestOrDrbdChangeOnNode(
    toNodedEndpoint(access, target),
    permissionContext,
    request,
  );
  if (result.kind === 'failed') return result;

  return result.value.outdated.length === 0 ? DONE : failure(`DRBD on ${node} still calls its copy outdated`);
}

/**
 * Lists the primary copies of disks that `gnt-instance recreate-disks` has just created on other nodes. They keep
 * the names of their volumes, so the list would otherwise take them for a mirror that has been replaced.
 * Scenario: `recreated-disks-start-on-their-new-nodes`.
 */
export async function listRecreatedCopies(env: Env, instance: string, primary: string): Promise<Attempt> {
  const writeQuorum = await checkQuorumForCibWrite(env);
  if (writeQuorum.kind === 'failed') return writeQuorum;

  const node = readInstancePlacementConfig(env).value?.nodes.get(primary);
  const list = await queryCopyList(env, writeQuorum.value);
  if (node === undefined || list === undefined) return failure('config.data or the list cannot be read');

  const chosen = listDrbdDisks(node, instance)
    .filter(({ volume, peer = '' }) => isMirrorReplaced(list, volume, [primary, peer]))
    .map(({ volume }) => ({ volume, node: primary, sinceMs: env.clock.now() }));
  if (chosen.length === 0) return DONE;

  return discardResultValue(
    await commitListChange(env, list, planSoleCopies(list, chosen)),
    'nothing was listed',
  );
}

/**
 * Sets DRBD's `Outdated` flag on the copies whose writes a consent has given up, once their nodes answer.
 *
 * The metadata of such a copy may say that its peer is outdated. Without the flag, DRBD would therefore promote
 * it without calling the fence-peer handler.
 * Drill: `drbd-fencing`.
 */
export async function markGivenUpCopiesOutdated(
  { access, answers, list }: InstancesSnapshot,
  permissionContext: PermissionContext,
): Promise<void> {
  if (access === undefined || list === undefined) return;

  for (const node of access.config.nodes.values()) {
    const answer = answers.get(node.name);
    if (answer?.kind !== 'answered') continue;

    const givenUp = node.drbdDisks.filter(({ volume }) => {
      const { own, rival } = findEntries(list, volume, node.name);
      const end = answer.drbd.get(volume);
      const isMarked = (end?.device?.disk ?? end?.storedDisk) === 'Outdated';
      return own === undefined && rival?.isAccepted === true && !isMarked;
    });
    if (givenUp.length === 0) continue;

    const request = { kind: 'mark-outdated', copies: toDrbdMetadataLocations(givenUp) } as const;
    await requestGuestOrDrbdChangeOnNode(toNodedEndpoint(access, node), permissionContext, request);
  }
}
