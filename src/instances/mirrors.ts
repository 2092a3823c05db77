// Collects the facts about the mirror of an instance from an observation.

import type { ClusterSnapshot } from '../cluster/rules/snapshot.ts';
import { hasMajority } from '../drbd/rules/authority.ts';
import type { GuestConfig } from '../ganeti/guest-config.ts';
import type { ConfiguredInstance } from '../ganeti/instances.ts';
import { type AskedCluster, listDisks } from './ask-nodes.ts';
import type { Guest, ObservedMirror } from './facts.ts';
import { type MirrorFacts, observeMirror } from './rules/mirror.ts';
import { isLeftover } from './rules/state.ts';

export function concludeMirror(
  { name, template, primary, secondaries: [secondary = ''] }: ConfiguredInstance,
  guests: readonly Guest[],
  { access, answers, records }: AskedCluster,
  view: ClusterSnapshot | undefined,
): ObservedMirror {
  if (template !== 'drbd') return { mirror: 'none' };
  const isMajority = view?.answer.kind === 'ok' && hasMajority(view.answer.state);
  const disks = describeDisks(access?.config, name, primary);
  const facts = { ...disks, secondary, answers, records, hasMajority: isMajority };
  return observeMirror(facts, !guests.every(isLeftover));
}

/** What Ganeti's configuration says about the DRBD disks of an instance. */
export function describeDisks(
  config: GuestConfig | undefined,
  name: string,
  primary: string,
): Pick<MirrorFacts, 'primary' | 'volumes' | 'isActive'> {
  const node = config?.nodes.get(primary);
  const volumes = node === undefined ? [] : listDisks(node, name).map(({ volume }) => volume);
  return { primary, volumes, isActive: config?.instance(name)?.object.disks_active !== false };
}
