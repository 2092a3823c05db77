// Compares the two DRBD copies of a stopped instance, and seals them if they are equal. Either copy can then
// be used without the other, until the disks are activated again.
// See "Sealing a stopped mirror" in docs/internals/drbd-records.md.

import { deleteAbsenceRecords } from '../drbd/absence-records.ts';
import { canEqualizeInOrder, type Generations } from '../drbd/rules/generation.ts';
import { type DrbdCibState, formatComparison, hasSealRecord } from '../drbd/rules/newer-data-records.ts';
import { areSealsAllowed, withdrawSeals } from '../drbd/seal.ts';
import { CIB_TIMEOUT_MS, checkQuorumForCibWrite, queryNewerDataRecords } from '../drbd/store.ts';
import { readOriginalUsermodeHelper } from '../drbd/usermode-helper.ts';
import { type Attempt, DONE, failure, type Result } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import {
  type DrbdDisk,
  type InstancePlacementConfig,
  type NodeWithInstances,
  readInstancePlacementConfig,
} from '../ganeti/guest-config.ts';
import { askGuestsHook } from '../ganeti/guests-hook.ts';
import { findOpcodeOfCurrentHook } from '../ganeti/jobs.ts';
import { isGanetiManagedByPacemaker } from '../pacemaker/cib.ts';
import { readPermissionContextFromTags } from '../permissions/guard.ts';
import { requestEqualDrbdMetadata } from '../permissions/nodes.ts';
import { setProperties } from '../permissions/records.ts';
import { listDrbdDisks } from './ask-nodes.ts';

/** The DRBD mirror of an instance whose disks are inactive. */
interface StoppedMirror {
  readonly instance: string;
  readonly maySeal: boolean;
  /**
   * The instance's serial number, which Ganeti raises whenever it activates or deactivates the disks. It has a
   * suffix in observe mode, so that the copies are compared again after arming.
   */
  readonly serial: string;
  readonly volumes: readonly string[];
  readonly nodes: readonly [NodeWithInstances, NodeWithInstances];
}

/** Returns the mirror of an instance if its disks are inactive, and both of its nodes are online. */
export function findStoppedMirror(
  config: InstancePlacementConfig | undefined,
  instance: string,
  maySeal: boolean,
): StoppedMirror | undefined {
  const stored = config?.instance(instance)?.object;
  if (config === undefined || stored?.disks_active !== false) return undefined;

  const [first, second] = [...config.nodes.values()].filter(
    (node) => !node.offline && listDrbdDisks(node, instance).length > 0,
  );
  if (first === undefined || second === undefined) return undefined;

  const volumes = listDrbdDisks(first, instance).map(({ volume }) => volume);
  const serial = String(stored.serial_no) + (maySeal ? '' : '-observed');
  return { instance, maySeal, serial, volumes, nodes: [first, second] };
}

function readStoppedMirror(env: Env, instance: string): StoppedMirror | undefined {
  return findStoppedMirror(readInstancePlacementConfig(env).value, instance, areSealsAllowed(env));
}

/** Seals the copies from the post-hook of a shutdown job. Does nothing on a node other than the master. */
export async function sealAfterShutdownJob(env: Env, instance: string): Promise<void> {
  const isMaster = findOpcodeOfCurrentHook(env, 'instance_name', instance) !== undefined;
  if (isMaster && isGanetiManagedByPacemaker(env)) await sealStoppedMirror(env, instance);
}

/**
 * Seals the copies of a stopped instance if they are equal, and stores the result in the CIB. Without write
 * quorum or in observe mode, it only removes a false `Outdated` mark.
 * Scenarios: `a-stopped-instance-that-was-moved-starts-without-its-old-node`,
 * `a-stopped-instance-fails-over-after-a-shutdown-of-the-cluster`, `a-stop-in-observe-mode-leaves-no-false-mark`.
 */
export async function sealStoppedMirror(env: Env, instance: string): Promise<Attempt> {
  const mirror = readStoppedMirror(env, instance);
  if (mirror === undefined) return DONE;

  // Observe mode corrects only what our own fencing policy causes until setup has removed it.
  const { maySeal, serial, volumes } = mirror;
  if (!maySeal && readOriginalUsermodeHelper(env) === undefined) return DONE;

  const [first, second, records, writeQuorum] = await Promise.all([
    readEnd(env, mirror.nodes[0], instance),
    readEnd(env, mirror.nodes[1], instance),
    queryNewerDataRecords(env),
    checkQuorumForCibWrite(env),
  ]);
  if (first.kind === 'failed') return first;
  if (second.kind === 'failed') return second;

  const ends = orderEqualEnds(mirror, first.value, second.value);
  const canRecord = records?.siteHelper !== undefined && writeQuorum.kind === 'ok';
  if (!canRecord) return await removeFalseMarks(env, ends);

  const changed = maySeal ? await sealEnds(env, mirror, ends, records) : await removeFalseMarks(env, ends);
  if (changed.kind === 'failed') return changed;

  // The daemon holds no lock on the instance, so a job may have used the disks in the meantime.
  if (readStoppedMirror(env, instance)?.serial !== serial) return failure('the instance has just changed');

  if (ends.length > 0) await clearAbsences(env, mirror);

  const isSealed = maySeal && ends.length > 0;
  const results = volumes.map((volume) => formatComparison({ volume, serial, isSealed }));
  return await setProperties(env, results, CIB_TIMEOUT_MS);
}

/**
 * Deletes the records that a node of this mirror may have missed a resync, because its copy equals its peer's.
 * Scenario: `an-absence-record-ends-when-the-stopped-copies-are-equal`.
 */
async function clearAbsences(env: Env, { volumes, nodes }: StoppedMirror): Promise<void> {
  // Read the records again, because the sealing may have added some.
  const records = await queryNewerDataRecords(env);
  const names = nodes.map(({ name }) => name);
  const disproved = (records?.absences ?? []).filter(
    ({ kind, volume, node }) => kind === 'absent' && volumes.includes(volume) && names.includes(node),
  );

  await deleteAbsenceRecords(env, disproved);
}

/** One node's copies of an instance's disks. */
interface MirrorEnd {
  readonly node: NodeWithInstances;
  readonly copies: DrbdDisk[];
  readonly generations: Generations;
}

async function readEnd(env: Env, node: NodeWithInstances, instance: string): Promise<Result<MirrorEnd>> {
  const copies = [...listDrbdDisks(node, instance)];
  const read = await askGuestsHook({ env, address: node.primaryIp }, { kind: 'read-generations', copies });
  if (read.kind === 'failed') return read;

  const { generations, isComplete } = read.value;
  return isComplete
    ? { kind: 'ok', value: { node, copies, generations } }
    : failure(`its copy on ${node.name} is active or unreadable`);
}

/** Returns both ends in the order in which their metadata may be changed, or none if their data differ. */
function orderEqualEnds({ volumes }: StoppedMirror, one: MirrorEnd, other: MirrorEnd): readonly MirrorEnd[] {
  if (canEqualizeInOrder(volumes, one.generations, other.generations)) return [one, other];
  return canEqualizeInOrder(volumes, other.generations, one.generations) ? [other, one] : [];
}

async function sealEnds(
  env: Env,
  { volumes }: StoppedMirror,
  ends: readonly MirrorEnd[],
  records: DrbdCibState,
): Promise<Attempt> {
  const recorded = volumes.filter((volume) => hasSealRecord(records, volume));
  const areSealsIntact = ends.every(({ generations }) =>
    Object.values(generations).every(({ isSealed }) => isSealed),
  );
  if (areSealsIntact && recorded.length === volumes.length) return DONE;

  // Withdraw the record of an earlier stop. It would vouch for the first new seal before the second node has
  // made its promise.
  const withdrawn = await withdrawSeals(env, recorded);
  if (withdrawn.kind === 'failed') return withdrawn;

  return await equalizeEnds(env, ends, { shouldSeal: true });
}

function removeFalseMarks(env: Env, ends: readonly MirrorEnd[]): Promise<Attempt> {
  const marked = ends.filter(({ generations }) =>
    Object.values(generations).some(({ claimsNewerData, isOutdated }) => claimsNewerData || isOutdated),
  );
  return equalizeEnds(env, marked, { shouldSeal: false });
}

async function equalizeEnds(
  env: Env,
  ends: readonly MirrorEnd[],
  { shouldSeal }: { readonly shouldSeal: boolean },
): Promise<Attempt> {
  for (const { node, copies, generations } of ends) {
    const uuids = Object.fromEntries(Object.entries(generations).map(([volume, { uuid }]) => [volume, uuid]));
    const result = await requestEqualDrbdMetadata(
      { env, address: node.primaryIp },
      readPermissionContextFromTags(env),
      {
        kind: 'equalize-copies',
        node: node.name,
        copies,
        uuids,
        shouldSeal,
      },
    );

    if (result.kind === 'failed') return result;
    if (!result.value.isDone) return failure(`${node.name} has not changed the metadata of its copy`);
  }
  return DONE;
}
