// Removes the disks that Ganeti's configuration no longer has from the list of DRBD copies.

import { isRecordKept } from '../drbd/rules/listing.ts';
import { listMirrorRecords, planMirrorRecords, toAheadPropertyName } from '../drbd/rules/properties.ts';
import { CIB_TIMEOUT_MS, changeList } from '../drbd/store.ts';
import type { Env } from '../env/env.ts';
import { readInstancePlacementConfig } from '../ganeti/guest-config.ts';
import { askGuestsHook } from '../ganeti/guests-hook.ts';
import { deleteProperties } from '../permissions/records.ts';
import type { InstancesSnapshot } from './observe.ts';

/** The most volumes in one request, which is passed in an environment variable. */
const MAX_REMOVED_VOLUMES = 500;

/**
 * Removes the entries of disks that no longer exist.
 * Scenario: `a-record-goes-away-with-its-disk`.
 */
export async function pruneList(env: Env, { access, answers, list }: InstancesSnapshot): Promise<void> {
  if (list === undefined || list.mirrors.size + list.ahead.size === 0) return;

  const config = access?.config ?? readInstancePlacementConfig(env).value;
  if (config === undefined) return;

  // An `ahead` entry outlives the mirror records of its volume, which would look good without it.
  const ended = [...list.ahead.values()]
    .flat()
    .filter(({ volume }) => !config.mirroredVolumes.has(volume) && !list.mirrors.has(volume));
  await deleteProperties(env, ended.map(toAheadPropertyName), CIB_TIMEOUT_MS);
  if (list.mode !== 'complete') return;

  const removed = [...list.mirrors.keys()]
    .filter((volume) => !config.mirroredVolumes.has(volume))
    .slice(0, MAX_REMOVED_VOLUMES);
  const records = removed.flatMap((volume) => list.mirrors.get(volume) ?? []);
  const owners = records
    .filter((record) => !isRecordKept(list, removed, record))
    .map(({ primary }) => primary);

  // A node in service changes its records itself, because the master could overwrite what it has just written.
  for (const owner of new Set(owners)) {
    const node = config.nodes.get(owner);
    if (node === undefined || node.offline) {
      // The node could return with its old configuration, and use its copy of a disk that has been converted.
      // Drill: `lone-boot`.
      const kept = listMirrorRecords(list, owner).filter((record) => isRecordKept(list, removed, record));
      await changeList(env, list, planMirrorRecords(owner, kept));
    } else if (answers.get(owner)?.kind !== 'no-reply') {
      await askGuestsHook({ env, address: node.primaryIp }, { kind: 'update-list', removed });
    }
  }
}
