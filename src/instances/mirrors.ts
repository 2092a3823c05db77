// Collects the input of the mirror rules from the nodes' answers and Ganeti's configuration.

import type { ClusterSnapshot } from '../cluster/rules/snapshot.ts';
import { hasMajority } from '../drbd/rules/authority.ts';
import type { GuestConfig } from '../ganeti/guest-config.ts';
import type { ConfiguredInstance } from '../ganeti/instances.ts';
import { type AskedCluster, listDisks } from './ask-nodes.ts';
import type { Guest, ObservedMirror } from './facts.ts';
import { type MirrorFacts, observeMirror } from './rules/mirror.ts';
import { isLeftover } from './rules/state.ts';

/** Returns the state of an instance's DRBD mirror. `cluster` is undefined without Pacemaker. */
export function concludeMirror(
  { name, template, primary, secondaries }: ConfiguredInstance,
  guests: readonly Guest[],
  { access, answers, records }: AskedCluster,
  cluster: ClusterSnapshot | undefined,
): ObservedMirror {
  if (template !== 'drbd') return { mirror: 'none' };

  const facts = {
    ...describeDisks(access?.config, name, primary),
    secondary: secondaries[0] ?? '',
    answers,
    records,
    hasMajority: cluster?.answer.kind === 'ok' && hasMajority(cluster.answer.value),
  };
  const hasGuest = !guests.every(isLeftover);
  return observeMirror(facts, hasGuest);
}

/** Returns the DRBD volumes of an instance, and whether Ganeti's configuration marks them as active. */
export function describeDisks(
  config: GuestConfig | undefined,
  name: string,
  primary: string,
): Pick<MirrorFacts, 'primary' | 'volumes' | 'isActive'> {
  const node = config?.nodes.get(primary);
  const volumes = node === undefined ? [] : listDisks(node, name).map(({ volume }) => volume);
  return { primary, volumes, isActive: config?.instance(name)?.object.disks_active !== false };
}
