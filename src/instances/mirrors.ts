// Collects the input of the mirror rules from the nodes' answers and Ganeti's configuration.

import type { ClusterSnapshot } from '../cluster/rules/snapshot.ts';
import { measurePartition } from '../drbd/rules/write-quorum.ts';
import type { InstancePlacementConfig } from '../ganeti/guest-config.ts';
import type { ConfiguredInstance } from '../ganeti/instances.ts';
import { type InstanceQueryResults, listDrbdDisks } from './ask-nodes.ts';
import type { Guest, ObservedMirror } from './facts.ts';
import { type MirrorFacts, summarizeMirror } from './rules/mirror.ts';
import { isMigrationLeftover } from './rules/state.ts';

/** Returns the state of an instance's DRBD mirror. `cluster` is undefined without Pacemaker. */
export function determineMirrorState(
  { name, template, primary, secondaries }: ConfiguredInstance,
  guests: readonly Guest[],
  { access, answers, records }: InstanceQueryResults,
  cluster: ClusterSnapshot | undefined,
): ObservedMirror {
  if (template !== 'drbd') return { mirror: 'none' };

  const facts = {
    ...readMirrorConfig(access?.config, name, primary),
    secondary: secondaries[0] ?? '',
    answers,
    records,
    ...(cluster?.answer.kind === 'ok' ? measurePartition(cluster.answer.value) : { hasMajority: false }),
  };
  const hasGuest = !guests.every(isMigrationLeftover);
  return summarizeMirror(facts, hasGuest);
}

/** Returns the DRBD volumes of an instance, whether they are marked as active, and the offline nodes. */
export function readMirrorConfig(
  config: InstancePlacementConfig | undefined,
  name: string,
  primary: string,
): Pick<MirrorFacts, 'primary' | 'volumes' | 'isActive' | 'offlineNodes'> {
  const node = config?.nodes.get(primary);
  const volumes = node === undefined ? [] : listDrbdDisks(node, name).map(({ volume }) => volume);
  const isActive = config?.instance(name)?.object.disks_active !== false;
  const offlineNodes = [...(config?.nodes.values() ?? [])]
    .filter(({ offline }) => offline)
    .map(({ name }) => name);

  return { primary, volumes, isActive, offlineNodes };
}
