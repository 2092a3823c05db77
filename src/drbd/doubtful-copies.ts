// Finds the copies that wait for their promotion, although this node cannot know whether they are current.

import type { Env } from '../env/env.ts';
import { readClusterTags } from '../ganeti/ssconf.ts';
import { isForbiddenByObserveMode } from '../permissions/rules/table.ts';
import { readConnectionHistories } from './devices.ts';
import type { DrbdSnapshot } from './observe.ts';
import { hasConnectedSinceBoot } from './rules/connection-history.ts';
import { isDoubtfulCopy } from './rules/doubtful-copies.ts';
import type { LocalDevice } from './rules/node.ts';
import { measurePartition, type PartitionSize } from './rules/write-quorum.ts';

/**
 * A node without write quorum assumes the worst. Its write guard alone would not stop the promotion, because a
 * clean shutdown or a pause has released that guard.
 * Scenario: `a-doubtful-copy-is-not-promoted-without-quorum-either`.
 */
const MINORITY: PartitionSize = { hasMajority: false, isMajorityAbsent: true };

/** Returns those of the `waiting` devices that must not be promoted, because their peers may have newer writes. */
export async function listDoubtfulDevices(
  env: Env,
  { me, records, unrecorded, incomplete, writeQuorum }: DrbdSnapshot,
  waiting: readonly LocalDevice[],
): Promise<readonly LocalDevice[]> {
  if (waiting.length === 0) return [];
  if (isForbiddenByObserveMode(readClusterTags(env.files), 'control-drbd')) return [];

  const histories = readConnectionHistories(env);
  const hasNodeConnected = hasConnectedSinceBoot(Object.values(histories));
  const partition = writeQuorum.kind === 'ok' ? measurePartition(writeQuorum.value) : MINORITY;
  const isDoubtful = ({ volume, role, disk, minor }: LocalDevice, peers: readonly string[]): boolean =>
    isDoubtfulCopy(
      {
        volume,
        node: me,
        isPrimary: role === 'Primary',
        disk,
        history: histories[minor],
        hasUnrecordedWrites: volume in unrecorded,
      },
      { records, partition, hasNodeConnected, peers },
    );

  const others = incomplete.filter((node) => node !== me);
  const suspects = waiting.filter((device) => isDoubtful(device, others));
  if (suspects.length === 0 || others.length === 0) return suspects;

  // Only Ganeti's configuration names a device's peer. It is large, and only master candidates have it.
  const { readInstancePlacementConfig } = await import('../ganeti/guest-config.ts');
  const config = readInstancePlacementConfig(env);
  if (config.kind !== 'ok') return suspects;

  const hasCopy = (node: string, { volume }: LocalDevice): boolean =>
    config.value.nodes.get(node)?.drbdDisks.some((disk) => disk.volume === volume) === true;

  return suspects.filter((device) => {
    const isConfigured = hasCopy(me, device);
    const peers = isConfigured ? others.filter((node) => hasCopy(node, device)) : others;
    return isDoubtful(device, peers);
  });
}
