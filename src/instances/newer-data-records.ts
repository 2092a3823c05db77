// The master's changes to the CIB's records of which DRBD copy is ahead: accepting the loss of a copy's
// writes, and removing the records of disks that no longer exist.

import {
  deleteAbsenceRecords,
  retireNewerDataRecords,
  updateAbsenceRecords,
} from '../drbd/absence-records.ts';
import { findReplacedMirrorRecord } from '../drbd/rules/doubtful-copies.ts';
import {
  type DrbdCibState,
  findNewerDataRecord,
  findPeerNewerDataRecord,
  formatNewerDataRecord,
  type NewerDataRecord,
  toComparisonPropertyName,
  WRITE_GUARD_EXEMPT_VOLUMES_PROPERTY,
} from '../drbd/rules/newer-data-records.ts';
import { CIB_TIMEOUT_MS, checkQuorumForCibWrite, commitCibProperties } from '../drbd/store.ts';
import { type Attempt, DONE, failure } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { type DrbdDisk, readInstancePlacementConfig } from '../ganeti/guest-config.ts';
import { isGanetiManagedByPacemaker } from '../pacemaker/cib.ts';
import { requestGuestOrDrbdChangeOnNode } from '../permissions/nodes.ts';
import { deleteProperties, setProperties } from '../permissions/records.ts';
import { findPermissionRefusal, type PermissionContext } from '../permissions/rules/table.ts';
import { listDrbdDisks, toDrbdMetadataLocations, toNodedEndpoint } from './ask-nodes.ts';
import type { UnusableDrbdCopy } from './facts.ts';
import type { InstancesSnapshot, PacemakerMembership } from './observe.ts';

/**
 * Makes an outdated DRBD copy promotable, at the cost of the writes that it lacks. An administrator or a
 * policy tag must have agreed to that loss.
 *
 * The other copy's newer-data record stays in the CIB, marked as given up. Reports use it to say where the
 * lost writes are.
 * Scenario: `a-person-gives-up-the-writes-of-a-dead-node`.
 *
 * @param aheadNode The node whose copy has the writes.
 */
export async function giveUpUnreplicatedWrites(
  { access, records }: InstancesSnapshot,
  permissionContext: PermissionContext,
  instance: string,
  { node, sinceMs }: UnusableDrbdCopy,
  aheadNode: string,
): Promise<Attempt> {
  const target = access?.config.nodes.get(node);
  if (access === undefined || target === undefined) return failure(`config.data does not have ${node}`);

  const refusal = findPermissionRefusal(permissionContext, 'choose-copy');
  if (refusal !== undefined) return failure(refusal.text);

  const { env } = access;
  const disks = listDrbdDisks(target, instance);
  if (records !== undefined && isGanetiManagedByPacemaker(env)) {
    const writeQuorum = await checkQuorumForCibWrite(env);
    if (writeQuorum.kind === 'failed') return writeQuorum;

    const volumes = disks.map(({ volume }) => volume);
    const writes = { node: aheadNode, sinceMs: sinceMs ?? env.clock.now() };
    const recorded = await recordConsent(env, records, volumes, node, writes);
    if (recorded.kind === 'failed') return recorded;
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

/** Marks the writes of all copies but the `chosen` node's as given up, and ends the doubt about that mirror. */
async function recordConsent(
  env: Env,
  records: DrbdCibState,
  volumes: readonly string[],
  chosen: string,
  peerWrites: Pick<NewerDataRecord, 'node' | 'sinceMs'>,
): Promise<Attempt> {
  const nodes = [chosen, peerWrites.node];
  const ofPeer = volumes.map((volume) => ({ volume, ...peerWrites }));
  const outsideMirror = records.ahead.filter(
    ({ volume, node }) => volumes.includes(volume) && !nodes.includes(node),
  );

  const givenUp = [...ofPeer, ...outsideMirror].map((record) =>
    formatNewerDataRecord({ ...record, isGivenUp: true }),
  );
  const committed = await commitCibProperties(env, givenUp);
  if (committed.kind === 'failed') return committed;

  const absences = records.absences.filter(
    ({ volume, node }) => volumes.includes(volume) && nodes.includes(node),
  );
  return await deleteAbsenceRecords(env, absences);
}

/**
 * Brings the CIB's DRBD state in line with Ganeti's configuration:
 * - Removes the newer-data records of disks that no longer exist on their node.
 * - Updates the absence records.
 * - Removes the comparisons of disks that are active again, or belong to no instance.
 * - Updates the list of volumes whose instances are tagged to prefer availability. The nodes need this list,
 *   because only the master knows the tags.
 * Scenario: `a-record-goes-away-with-its-disk`.
 *
 * @param exemptInstances The names of the instances that prefer availability.
 */
export async function pruneRecordsAndStoreExemptVolumes(
  env: Env,
  snapshot: InstancesSnapshot,
  { cluster }: PacemakerMembership,
  exemptInstances: ReadonlySet<string>,
): Promise<void> {
  const { access, records, instances } = snapshot;
  if (records === undefined) return;

  const config = access?.config ?? readInstancePlacementConfig(env).value;
  if (config === undefined) return;

  // A configuration that still has a replaced mirror does not know which nodes have the disk.
  const mirrors = config.mirroredVolumes;
  const orphaned = records.ahead.filter(({ volume, node }) => {
    const nodes = mirrors.get(volume) ?? [];
    return !nodes.includes(node) && findReplacedMirrorRecord(records, volume, nodes) === undefined;
  });
  await retireNewerDataRecords(env, records, orphaned);

  const disks = [...config.nodes.values()].flatMap(({ drbdDisks }) => drbdDisks);
  const instanceOf = new Map(disks.map(({ volume, instance }) => [volume, instance]));
  const ended = records.comparisons.filter(
    ({ volume }) => config.instance(instanceOf.get(volume) ?? '')?.object.disks_active !== false,
  );
  await deleteProperties(env, ended.map(toComparisonPropertyName), CIB_TIMEOUT_MS);

  if (cluster?.answer.kind === 'ok') {
    const inSync = disks.filter(({ instance }) => instances.get(instance)?.mirror === 'in-sync');
    const inUse = disks.filter(({ instance }) => instances.get(instance)?.state.kind === 'running');
    await updateAbsenceRecords(env, records, cluster.answer.value, {
      mirrors,
      volumesInSync: new Set(inSync.map(({ volume }) => volume)),
      volumesInUse: new Set(inUse.map(({ volume }) => volume)),
    });
  }

  // Remove a volume from the exempt list only while its mirror is in sync. A node that is cut off still uses
  // the old list, and may be writing to the volume alone without recording that.
  const isExempt = ({ instance, volume }: DrbdDisk): boolean =>
    exemptInstances.has(instance) ||
    (records.exempt.includes(volume) && instances.get(instance)?.mirror !== 'in-sync');
  const exempt = [...new Set(disks.filter(isExempt).map(({ volume }) => volume))].sort();

  if (records.siteHelper !== undefined && exempt.join() !== records.exempt.join()) {
    await setProperties(env, [[WRITE_GUARD_EXEMPT_VOLUMES_PROPERTY, exempt.join(' ')]], CIB_TIMEOUT_MS);
  }
}

/**
 * Sets DRBD's `Outdated` flag on abandoned copies. Example: node A wrote without its peer and died, and the
 * instance was forced over to node B. When A answers again, its copy gets the flag.
 *
 * A's metadata still say that B is outdated. Without the flag, DRBD would therefore promote A's copy without
 * calling the fence-peer handler.
 * Drill: `drbd-fencing`.
 */
export async function markSupersededDrbdCopiesOutdated(
  { access, answers, records }: InstancesSnapshot,
  permissionContext: PermissionContext,
): Promise<void> {
  if (access === undefined || records?.siteHelper === undefined) return;

  for (const node of access.config.nodes.values()) {
    const answer = answers.get(node.name);
    if (answer?.kind !== 'answered') continue;

    const replaced = node.drbdDisks.filter(({ volume, instance }) => {
      const record = findNewerDataRecord(records, volume, node.name);
      if (record === undefined) return false;

      const isAbandoned = record.isGivenUp || node.primaries?.includes(instance) === false;
      const isPeerAhead = findPeerNewerDataRecord(records, volume, node.name) !== undefined;
      const isMarked = answer.drbd.get(volume)?.device?.disk === 'Outdated';
      return isAbandoned && isPeerAhead && !isMarked;
    });
    if (replaced.length === 0) continue;

    const request = { kind: 'mark-outdated', copies: toDrbdMetadataLocations(replaced) } as const;
    await requestGuestOrDrbdChangeOnNode(toNodedEndpoint(access, node), permissionContext, request);
  }
}
