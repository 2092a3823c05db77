// Finds the copies that wait for their promotion, although this node cannot know whether they are current.

import type { Env } from '../env/env.ts';
import { readClusterTags } from '../ganeti/ssconf.ts';
import { isForbiddenByObserveMode } from '../permissions/rules/table.ts';
import { readConnectionHistories } from './devices.ts';
import type { DrbdSnapshot } from './observe.ts';
import { isDoubtfulCopy } from './rules/doubtful-copies.ts';
import type { LocalDevice } from './rules/node.ts';
import { measurePartition } from './rules/write-quorum.ts';

/**
 * Returns those of the `waiting` devices that must not be promoted, because their peers may have newer writes.
 * Without write quorum it returns none, and the write guard decides.
 */
export async function listDoubtfulDevices(
  env: Env,
  { me, records, unrecorded, incomplete, writeQuorum }: DrbdSnapshot,
  waiting: readonly LocalDevice[],
): Promise<readonly LocalDevice[]> {
  if (waiting.length === 0 || writeQuorum.kind !== 'ok') return [];
  if (isForbiddenByObserveMode(readClusterTags(env.files), 'control-drbd')) return [];

  const facts = {
    records,
    unrecorded,
    partition: measurePartition(writeQuorum.value),
    histories: readConnectionHistories(env),
    peers: incomplete.filter((node) => node !== me),
  };
  const suspects = waiting.filter((device) => isDoubtfulCopy(device, facts));
  if (suspects.length === 0) return [];

  // Only Ganeti's configuration names a device's peer. It is large, and only master candidates have it.
  const { readInstancePlacementConfig } = await import('../ganeti/guest-config.ts');
  const config = readInstancePlacementConfig(env);
  if (config.kind !== 'ok') return suspects;

  const hasCopy = (node: string, { volume }: LocalDevice): boolean =>
    config.value.nodes.get(node)?.drbdDisks.some((disk) => disk.volume === volume) === true;

  return suspects.filter((device) => {
    const isConfigured = hasCopy(me, device);
    const peers = isConfigured ? facts.peers.filter((node) => hasCopy(node, device)) : facts.peers;
    return isDoubtfulCopy(device, { ...facts, peers });
  });
}
