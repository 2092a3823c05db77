// The list of DRBD copies of the cluster behind this luxid.

import { FENCE_PEER_HANDLER_PROPERTY, planMirrorRecords } from '../../src/drbd/rules/properties.ts';
import { getCurrentFormat } from '../../src/env/formats.ts';
import { FORMAT_PROPERTY, PROPERTY_SET_ID } from '../../src/pacemaker/cib.ts';
import type { Cluster } from './cluster.ts';
import { formatDiskUuid } from './config-data.ts';

/** Returns what cibadmin prints in an armed cluster in which both copies of each mirror are current. */
export function formatListOfCopies({ instances }: Cluster): string {
  const records = instances.flatMap((instance) => {
    const { pnode: primary, snode: secondary } = instance;
    const volume = `${formatDiskUuid(instance)}.disk0_data`;
    return secondary === undefined ? [] : [{ volume, primary, secondary, state: 'current', seconds: 1 }];
  });
  const byPrimary = [...Map.groupBy(records, ({ primary }) => primary)];

  const pairs = [
    [FORMAT_PROPERTY, getCurrentFormat('properties')],
    [FENCE_PEER_HANDLER_PROPERTY, '/bin/true'],
    ...byPrimary.flatMap(([primary, own]) => planMirrorRecords(primary, own).set),
  ].map(([name, value]) => `<nvpair name="${name}" value="${value}"/>`);
  return `<crm_config><cluster_property_set id="${PROPERTY_SET_ID}">${pairs.join('')}</cluster_property_set></crm_config>`;
}
