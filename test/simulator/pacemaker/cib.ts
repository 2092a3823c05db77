// Pacemaker's configuration, as its file and cibadmin show it.

import { CIB_FILE } from '../../../src/pacemaker/cib.ts';
import { MAX_ATTEMPTS } from '../../../src/pacemaker/holds.ts';
import type { Cluster, Configuration, Member } from './model.ts';

/** Writes the configuration to a member's disk, as Pacemaker does after each change. */
export function writeCib(cluster: Cluster, member: Member): void {
  if (member.isRemote || member.unwrittenRun === member.run) return;
  const { disk } = member.host;
  const before = disk.read(CIB_FILE);
  const text = cibXml(cluster, member);
  if (before.kind === 'text' && before.text === text) return;
  if (disk.checkWritable('/var/lib/pacemaker').kind === 'failed') {
    member.unwrittenRun = member.run;
  } else {
    disk.put(CIB_FILE, text, { mode: 0o600 });
  }
}

export function cibXml({ configuration, members }: Cluster, member: Member): string {
  const nodes = members.map(({ name, id }) => {
    const pairs = [...(configuration.permanent.get(name) ?? [])];
    return `<node id="${id}" uname="${name}"><instance_attributes id="nodes-${id}">${nvpairs(`nodes-${id}`, pairs)}</instance_attributes></node>`;
  });
  return `<cib crm_feature_set="3.16.1" epoch="${configuration.epoch + member.properties.version}" num_updates="0" admin_epoch="${member.properties.adminEpoch}"><configuration>${crmConfigXml(configuration, member)}<nodes>${nodes.join('')}</nodes>${resourcesXml(configuration, members)}${configuration.fencingWaits ? levelsXml(members) : ''}<constraints>${MOVED_RULE}${listAddedConstraints(member).join('')}</constraints></configuration></cib>\n`;
}

/** The scheduler has all documented constraints. This one is also read, before a switchover. */
const MOVED_RULE =
  '<rsc_location rsc="ganeti-master"><rule><expression attribute="ganeti-master-moved" operation="eq" value="true"/></rule></rsc_location>';

/** The constraints that programs add travel between the members like a property set. It maps each id to its XML. */
export const CONSTRAINT_SET = 'constraints';

function listAddedConstraints({ properties }: Member): readonly string[] {
  return [...(properties.sets.get(CONSTRAINT_SET)?.values() ?? [])];
}

/** Whether an added constraint keeps the fencer of this member from using the device. */
export function isBanned(member: Member, device: string): boolean {
  return listAddedConstraints(member).some((xml) => {
    const pattern = /rsc-pattern="(.*?)".* score="-INFINITY"/.exec(xml)?.[1];
    return pattern !== undefined && new RegExp(pattern).test(device);
  });
}

function levelsXml(members: readonly Member[]): string {
  const levels = members.map(
    ({ name }) => `<fencing-level target="${name}" index="1" devices="ganeti-wait-1,bmc"/>`,
  );
  return `<fencing-topology>${levels.join('')}</fencing-topology>`;
}

const MONITOR = '<operations><op name="monitor" interval="20s"/></operations>';

const BLOCKING_STOP = '<operations><op name="stop" on-fail="block"/></operations>';

/** Only shows that the resources exist, and whether the clone has `notify`. */
function resourcesXml(
  { configured, cloneNotify, fenceDevices, fencingWaits }: Configuration,
  members: readonly Member[],
): string {
  if (!configured) return '<resources/>';
  const [node, master] = ['ganeti-node', 'ganeti-master'].map(
    (type) =>
      `<primitive id="${type}" class="ocf" provider="ganeti" type="${type}">${MONITOR}${fencingWaits && type === 'ganeti-node' ? BLOCKING_STOP : ''}</primitive>`,
  );
  const notify = nvpairs('ganeti-node-clone', [['notify', String(cloneNotify)]]);
  const meta = `<meta_attributes id="ganeti-node-clone-meta">${notify}</meta_attributes>`;
  const device = fenceDevices
    ? `<primitive id="bmc" class="stonith" type="fence_bmc">${MONITOR}</primitive>`
    : '';
  const connections = members.flatMap(({ name, isRemote }) =>
    isRemote ? [`<primitive id="${name}" class="ocf" provider="pacemaker" type="remote"/>`] : [],
  );
  return `<resources><clone id="ganeti-node-clone">${meta}${node}</clone>${master}${device}${connections.join('')}</resources>`;
}

/** The cluster options, and the property sets that other programs keep in Pacemaker's configuration. */
export function crmConfigXml(configuration: Configuration, { properties }: Member): string {
  const options = {
    'stonith-enabled': String(configuration.stonithEnabled),
    'stonith-action': configuration.stonithAction,
    'no-quorum-policy': 'stop',
    'maintenance-mode': String(configuration.maintenanceMode),
    ...(configuration.fencingWaits && { [MAX_ATTEMPTS.property]: String(MAX_ATTEMPTS.value) }),
    ...(configuration.watchdogMs && { 'stonith-watchdog-timeout': `${configuration.watchdogMs / 1_000}s` }),
  };
  const sets = [...properties.sets]
    .filter(([id]) => id !== CONSTRAINT_SET)
    .map(([id, set]) => propertySet(id, [...set]));
  return `<crm_config>${propertySet('cib-bootstrap-options', Object.entries(options))}${sets.join('')}</crm_config>`;
}

/** Sets a property on all members of a partition, because they share one configuration. Undefined deletes it. */
export function setProperty(
  members: readonly Member[],
  set: string,
  name: string,
  value: string | undefined,
): void {
  const { adminEpoch, version, sets } = newestProperties(members);
  const pairs = new Map(sets.get(set));
  if (value === undefined) {
    pairs.delete(name);
  } else {
    pairs.set(name, value);
  }
  const properties = { adminEpoch, version: version + 1, sets: new Map([...sets, [set, pairs]]) };
  for (const member of members) member.properties = properties;
}

/** When members meet, all of them copy the configuration with the highest `admin_epoch`, and then the most changes. */
export function shareProperties(members: readonly Member[]): void {
  const properties = newestProperties(members);
  for (const member of members) member.properties = properties;
}

function newestProperties(members: readonly Member[]): Member['properties'] {
  const [newest] = members
    .map(({ properties }) => properties)
    .toSorted((a, b) => b.adminEpoch - a.adminEpoch || b.version - a.version);
  return newest ?? { adminEpoch: 0, version: 0, sets: new Map() };
}

function propertySet(id: string, pairs: readonly (readonly [string, string])[]): string {
  return `<cluster_property_set id="${id}">${nvpairs(id, pairs)}</cluster_property_set>`;
}

function nvpairs(id: string, pairs: readonly (readonly [string, string])[]): string {
  return pairs
    .map(([name, value]) => `<nvpair id="${id}-${name}" name="${name}" value="${escapeXml(value)}"/>`)
    .join('');
}

export function escapeXml(text: string): string {
  return text.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('"', '&quot;');
}
