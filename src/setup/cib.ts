// Builds the XML that `gnt-ha setup` adds to Pacemaker's configuration, and compares it with the current CIB.

import { getCurrentFormat } from '../env/formats.ts';
import {
  FENCE_DELAY_AGENT_NAME,
  formatFenceDelayDeviceId,
  isFenceDelayDevice,
  listFenceResources,
} from '../fencing/devices.ts';
import type { FenceDevice } from '../fencing/rules.ts';
import { escapeXml } from '../ocf/metadata.ts';
import {
  FORMAT_PROPERTY,
  isTrue,
  listConfiguredAgents,
  PROPERTY_SET_ID,
  REMOTE_RESOURCE_DESCRIPTION,
  readNvpairs,
} from '../pacemaker/cib.ts';
import { listSettingsStoppingResources, readClusterProperties } from '../pacemaker/cluster-properties.ts';
import { childOf, childrenOf, type XmlElement } from '../pacemaker/xml.ts';

/**
 * Pacemaker's configuration for our two agents. The ids match those that the documented `pcs` commands
 * create, so it does not matter which tool configured the agents. docs/how-to/pcs-crmsh.md explains the
 * settings.
 */
export const AGENT_RESOURCES_XML = `<configuration>
  <crm_config>
    <cluster_property_set id="cib-bootstrap-options">
      <nvpair id="cib-bootstrap-options-stonith-action" name="stonith-action" value="off"/>
      <nvpair id="cib-bootstrap-options-concurrent-fencing" name="concurrent-fencing" value="true"/>
      <nvpair id="cib-bootstrap-options-load-threshold" name="load-threshold" value="0%"/>
      <nvpair id="cib-bootstrap-options-no-quorum-policy" name="no-quorum-policy" value="stop"/>
    </cluster_property_set>
  </crm_config>
  <resources>
    <clone id="ganeti-node-clone">
      <primitive id="ganeti-node" class="ocf" provider="ganeti" type="ganeti-node">
        <meta_attributes id="ganeti-node-meta_attributes">
          <nvpair id="ganeti-node-meta_attributes-failure-timeout" name="failure-timeout" value="10min"/>
        </meta_attributes>
        <operations>
          <op id="ganeti-node-monitor-interval-20s" name="monitor" interval="20s" timeout="30s"/>
          <op id="ganeti-node-notify-interval-0s" name="notify" interval="0s" timeout="60s"/>
          <op id="ganeti-node-start-interval-0s" name="start" interval="0s" timeout="60s"/>
          <op id="ganeti-node-stop-interval-0s" name="stop" interval="0s" timeout="60s" on-fail="block"/>
        </operations>
      </primitive>
      <meta_attributes id="ganeti-node-clone-meta_attributes">
        <nvpair id="ganeti-node-clone-meta_attributes-interleave" name="interleave" value="true"/>
        <nvpair id="ganeti-node-clone-meta_attributes-notify" name="notify" value="true"/>
      </meta_attributes>
    </clone>
    <primitive id="ganeti-master" class="ocf" provider="ganeti" type="ganeti-master">
      <meta_attributes id="ganeti-master-meta_attributes">
        <nvpair id="ganeti-master-meta_attributes-failure-timeout" name="failure-timeout" value="10min"/>
        <nvpair id="ganeti-master-meta_attributes-migration-threshold" name="migration-threshold" value="3"/>
        <nvpair id="ganeti-master-meta_attributes-resource-stickiness" name="resource-stickiness" value="1000"/>
      </meta_attributes>
      <operations>
        <op id="ganeti-master-monitor-interval-20s" name="monitor" interval="20s" timeout="30s"/>
        <op id="ganeti-master-start-interval-0s" name="start" interval="0s" timeout="300s"/>
        <op id="ganeti-master-stop-interval-0s" name="stop" interval="0s" timeout="60s"/>
      </operations>
    </primitive>
  </resources>
  <constraints>
    <rsc_order id="order-ganeti-node-clone-ganeti-master-Optional" kind="Optional"
      first="ganeti-node-clone" first-action="start" then="ganeti-master" then-action="start"/>
    <rsc_colocation id="colocation-ganeti-master-ganeti-node-clone-INFINITY" score="INFINITY"
      rsc="ganeti-master" with-rsc="ganeti-node-clone"/>
    <rsc_location id="location-ganeti-master" rsc="ganeti-master">
      <rule id="location-ganeti-master-rule" score="-INFINITY">
        <expression id="location-ganeti-master-rule-expr"
          attribute="ganeti-master-candidate" operation="eq" value="false"/>
      </rule>
    </rsc_location>
    <rsc_location id="location-ganeti-master-1" rsc="ganeti-master">
      <rule id="location-ganeti-master-1-rule" score="5000">
        <expression id="location-ganeti-master-1-rule-expr"
          attribute="ganeti-master-moved" operation="eq" value="true"/>
      </rule>
    </rsc_location>
  </constraints>
</configuration>
`;

/**
 * Returns `AGENT_RESOURCES_XML` without the cluster properties that are already set in the CIB. Other
 * resources may depend on their current values.
 *
 * `conflicts` has a message for each current value that differs from the recommended one.
 */
export function buildAgentResourcesXml(present: XmlElement | undefined): {
  xml: string;
  conflicts: string[];
} {
  const properties = readClusterProperties(present);
  const conflicts = listSettingsStoppingResources(present).map(
    ({ text }) => `In Pacemaker, ${text}. To remove it, run: gnt-ha resume`,
  );

  const property = /^ *<nvpair id="cib-bootstrap-options-.*" name="(.*)" value="(.*)"\/>\n/gm;
  const xml = AGENT_RESOURCES_XML.replace(property, (line: string, name: string, wanted: string) => {
    const value = properties[name];
    if (value === undefined) return line;

    if (value !== wanted) {
      conflicts.push(`Your property ${name}=${value} stays. For ganeti-ha the value ${wanted} is better.`);
    }
    return '';
  });

  return { xml, conflicts };
}

/**
 * A constraint that keeps ganeti-master off remote nodes. It also disables probes there, so that a new master
 * does not wait for a probe on a dead remote node.
 */
export const MASTER_ON_MEMBERS_ONLY_XML = `<configuration>
  <constraints>
    <rsc_location id="location-ganeti-master-members" rsc="ganeti-master" resource-discovery="never">
      <rule id="location-ganeti-master-members-rule" score="-INFINITY">
        <expression id="location-ganeti-master-members-rule-expr" attribute="#kind" operation="ne" value="cluster"/>
      </rule>
    </rsc_location>
  </constraints>
</configuration>
`;

/**
 * Returns the XML that makes Pacemaker plan every 30 seconds instead of every 15 minutes, or undefined if the
 * site has chosen an interval.
 *
 * After a remote node's daemon has stopped normally, Pacemaker connects again only with its next plan. That stop
 * does not always cause one (observed with 3.0.0).
 */
export function buildRecheckXml(present: XmlElement | undefined): string | undefined {
  const property = 'cluster-recheck-interval';
  if (property in readClusterProperties(present)) return undefined;
  return `<configuration>\n${formatPropertiesXml({ [property]: '30s' })}</configuration>\n`;
}

/**
 * Returns the XML that switches clone notifications on or off. A cluster with remote nodes needs them off.
 *
 * Pacemaker sends a remote node's notifications through the member that holds its connection, even if that
 * member is dead (`pcmk__connection_host_for_action`, 2.1.5 and 3.0.0). This delays the new master by two
 * minutes: the `notify` timeout plus `cluster-delay`.
 *
 * Without notifications, ganeti-node notices the failure at its next monitor operation, which is sooner.
 */
export function buildCloneNotifyXml(isEnabled: boolean): string {
  const meta = formatAttributesXml('ganeti-node-clone', { notify: String(isEnabled) }, 'meta');
  return formatResourcesXml(`    <clone id="ganeti-node-clone">\n${meta}    </clone>\n`);
}

/**
 * Returns the XML of the connection resources for the remote nodes.
 *
 * The master role cannot start while Pacemaker tries to connect to a dead node. Three settings limit this
 * delay:
 * - a short start timeout ends each attempt quickly;
 * - a long `reconnect_interval` makes attempts rare;
 * - `on-fail=stop` keeps the other members from trying too.
 */
export function buildRemoteNodesXml(
  nodes: readonly { readonly name: string; readonly address: string }[],
): string {
  const connections = nodes.map(({ name, address }) => {
    const options = formatAttributesXml(name, { server: address, reconnect_interval: '120s' });
    const meta = formatAttributesXml(name, { 'resource-stickiness': '1' }, 'meta');

    return `    <primitive id="${name}" class="ocf" provider="pacemaker" type="remote" description="${REMOTE_RESOURCE_DESCRIPTION}">
${options}${meta}      <operations>
        <op id="${name}-monitor-interval-10s" name="monitor" interval="10s" timeout="20s"/>
        <op id="${name}-start-interval-0s" name="start" interval="0s" timeout="15s" on-fail="stop"/>
      </operations>
    </primitive>
`;
  });

  return formatResourcesXml(connections.join(''));
}

/**
 * Returns the ids of resources that run our agents under a custom id. Setup must not add duplicates of them.
 */
export function listCustomAgentResourceIds(configuration: XmlElement | undefined): readonly string[] {
  return listConfiguredAgents(configuration)
    .map(({ id }) => id)
    .filter((id) => !/^ganeti-(?:node|master)$/.test(id));
}

export function hasFenceDevices(configuration: XmlElement | undefined): boolean {
  return listFenceResources(configuration).length > 0;
}

export function isFencingEnabled(configuration: XmlElement | undefined): boolean {
  return isTrue(readClusterProperties(configuration)['stonith-enabled'] ?? 'true');
}

/** Whether fencing is enabled and at least one fence device is configured. */
export function usesFenceDevices(configuration: XmlElement | undefined): boolean {
  return isFencingEnabled(configuration) && hasFenceDevices(configuration);
}

/** Lists the fence devices that are not in a group or clone. This includes all that setup has created. */
function listTopDevices(configuration: XmlElement | undefined): readonly XmlElement[] {
  return childrenOf(childOf(configuration, 'resources'), 'primitive').filter(
    ({ attributes }) => attributes.class === 'stonith',
  );
}

/** Returns the resource id that setup gives to a fence device. */
export function toFenceDeviceId({ node, cord }: Pick<FenceDevice, 'node' | 'cord'>): string {
  return cord === undefined ? `fence-${node}` : `fence2-${node}-${cord}`;
}

/**
 * Reads from the CIB the primary (`first`) or fallback (`second`) fence devices that setup has created.
 *
 * @param isOffIncluded Whether to list the devices even if fencing is disabled. The default is false, because
 *   a Ganeti hook that rewrote the devices would also enable fencing.
 */
export function readManagedFenceDevices(
  configuration: XmlElement | undefined,
  level: 'first' | 'second' = 'first',
  isOffIncluded = false,
): readonly FenceDevice[] {
  if (!isOffIncluded && !usesFenceDevices(configuration)) return [];

  const devices: FenceDevice[] = [];
  for (const element of listTopDevices(configuration)) {
    const { id = '', type: agent = '' } = element.attributes;
    const { pcmk_host_list: node = '', ...options } = readNvpairs(element, 'instance_attributes');
    const cord = Number(id.split('-').at(-1));
    const device = level === 'second' ? { node, agent, options, cord } : { node, agent, options };

    if (id === toFenceDeviceId(device)) devices.push(device);
  }

  return devices;
}

function formatPairs(prefix: string, pairs: Readonly<Record<string, string>>, indent: string): string {
  const lines = Object.entries(pairs).map(([name, value]) => {
    const id = escapeXml(`${prefix}-${name}`);
    return `${indent}<nvpair id="${id}" name="${escapeXml(name)}" value="${escapeXml(value)}"/>\n`;
  });

  return lines.join('');
}

function formatPropertiesXml(
  properties: Readonly<Record<string, string>>,
  set = 'cib-bootstrap-options',
): string {
  return `  <crm_config>
    <cluster_property_set id="${set}">
${formatPairs(set, properties, '      ')}    </cluster_property_set>
  </crm_config>
`;
}

/** Returns the XML that records the format of our cluster properties. */
export function buildFormatPropertyXml(): string {
  const properties = { [FORMAT_PROPERTY]: String(getCurrentFormat('properties')) };
  return `<configuration>\n${formatPropertiesXml(properties, PROPERTY_SET_ID)}</configuration>\n`;
}

function formatAttributesXml(id: string, pairs: FenceDevice['options'], kind = 'instance'): string {
  const tag = `${kind}_attributes`;
  const content = formatPairs(`${id}-${tag}`, pairs, '        ');
  return `      <${tag} id="${id}-${tag}">\n${content}      </${tag}>\n`;
}

function formatResourcesXml(resources: string, properties = ''): string {
  return `<configuration>\n${properties}  <resources>\n${resources}  </resources>\n</configuration>\n`;
}

function formatParametersXml(id: string, parameters: FenceDevice['options']): string {
  return `    <primitive id="${id}">\n${formatAttributesXml(id, parameters)}    </primitive>\n`;
}

/** Returns the XML that sets parameters of an existing resource. */
export function buildResourceParametersXml(id: string, parameters: FenceDevice['options']): string {
  return formatResourcesXml(formatParametersXml(id, parameters));
}

/** Returns the XML that sets meta attributes of existing resources. */
export function buildMetaAttributesXml(ids: readonly string[], pairs: FenceDevice['options']): string {
  const format = (id: string): string =>
    `    <primitive id="${id}">\n${formatAttributesXml(id, pairs, 'meta')}    </primitive>\n`;
  return formatResourcesXml(ids.map(format).join(''));
}

/** Returns the XML for the fence devices. The XML disables fencing if there is no device and no watchdog. */
export function buildFenceDevicesXml(devices: readonly FenceDevice[], hasWatchdog = false): string {
  const properties = formatPropertiesXml({ 'stonith-enabled': String(hasWatchdog || devices.length > 0) });
  return formatResourcesXml(devices.map(formatDeviceXml).join(''), properties);
}

/** Returns the XML for the fence devices alone, which neither enables nor disables fencing. */
export function buildFenceResourcesXml(devices: readonly FenceDevice[]): string {
  return formatResourcesXml(devices.map(formatDeviceXml).join(''));
}

function formatDeviceXml(device: FenceDevice): string {
  const { node, agent, options } = device;
  const id = toFenceDeviceId(device);
  const parameters = formatAttributesXml(id, { pcmk_host_list: node, ...options });

  return `    <primitive id="${id}" class="stonith" type="${escapeXml(agent)}">
${parameters}${formatRetryXml(id)}      <operations>
        <op id="${id}-monitor-interval-60s" name="monitor" interval="60s"/>
      </operations>
    </primitive>
`;
}

/**
 * Returns the meta attributes that make Pacemaker retry a fence device ten minutes after a failed start.
 *
 * The device may have started on another node by then. `resource-stickiness` keeps it from moving back to the
 * node where it failed.
 */
function formatRetryXml(id: string): string {
  return formatAttributesXml(id, { 'failure-timeout': '10min', 'resource-stickiness': '1' }, 'meta');
}

/** A fencing level of a node. Pacemaker tries the levels in the order of their index. */
export interface PlannedFencingLevel {
  readonly node: string;
  readonly index: number;
  /** The resource ids of the level's devices. */
  readonly devices: readonly string[];
}

/** Options to add to an existing fence device. */
export interface ExtraFenceDeviceOptions {
  readonly id: string;
  readonly options: FenceDevice['options'];
}

/** Returns the id that setup gives to a fencing level. */
export function toFencingLevelId({ node, index }: Pick<PlannedFencingLevel, 'node' | 'index'>): string {
  return `gnt-ha-level-${node}-${index}`;
}

/**
 * Returns the XML of the pseudo fence device that delays fencing in level `index`.
 *
 * The device delays a fencing by failing on purpose, so retries are disabled. It has no monitor, and its
 * start cannot fail.
 */
function formatWaitDeviceXml(index: number): string {
  const id = formatFenceDelayDeviceId(index);
  const options = {
    level: String(index),
    pcmk_host_check: 'none',
    pcmk_action_limit: '-1',
    pcmk_off_retries: '1',
    pcmk_off_timeout: '60s',
  };

  return `    <primitive id="${id}" class="stonith" type="${FENCE_DELAY_AGENT_NAME}">\n${formatAttributesXml(id, options)}${formatRetryXml(id)}    </primitive>\n`;
}

function formatLevelXml(level: PlannedFencingLevel): string {
  const { node, index, devices } = level;
  return `    <fencing-level id="${toFencingLevelId(level)}" target="${node}" index="${index}" devices="${devices.join()}"/>\n`;
}

/**
 * Returns the XML for the fencing levels, together with what they need: the pseudo devices that delay
 * fencing, extra device options and cluster properties.
 */
export function buildFencingLevelsXml(
  levels: readonly PlannedFencingLevel[],
  added: readonly ExtraFenceDeviceOptions[],
  properties: Readonly<Record<string, string>>,
): string {
  const changedDevices = added
    .filter(({ options }) => Object.keys(options).length > 0)
    .map(({ id, options }) => formatParametersXml(id, options));
  const waitIndexes = levels
    .filter((level) => level.devices.some(isFenceDelayDevice))
    .map(({ index }) => index);
  const waitDevices = [...new Set(waitIndexes)].map(formatWaitDeviceXml);

  const resources = `  <resources>\n${changedDevices.join('')}${waitDevices.join('')}  </resources>\n`;
  const topology = `  <fencing-topology>\n${levels.map(formatLevelXml).join('')}  </fencing-topology>\n`;
  const fencing = levels.length > 0 ? resources + topology : '';

  return `<configuration>\n${formatPropertiesXml(properties)}${fencing}</configuration>\n`;
}

/**
 * Compares two CIB trees. Returns the ids of the elements in `wanted` that are missing or different in
 * `present`. If an element differs, its children are not compared.
 */
export function listDifferingCibElementIds(
  wanted: XmlElement,
  present: XmlElement | undefined,
): readonly string[] {
  const { id = wanted.name } = wanted.attributes;
  const isEqual =
    present !== undefined &&
    Object.entries(wanted.attributes).every(([name, value]) => present.attributes[name] === value);
  if (!isEqual) return [id];

  return wanted.children.flatMap((child) => {
    const candidates = childrenOf(present, child.name);
    const same = candidates.find(({ attributes }) => attributes.id === child.attributes.id);
    return listDifferingCibElementIds(child, same);
  });
}
