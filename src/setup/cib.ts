// The XML that `gnt-ha setup` adds to Pacemaker's configuration, and how it differs from what is there.

import { isWaitDevice, listFenceResources, WAIT_AGENT, waitDeviceId } from '../fencing/devices.ts';
import type { FenceDevice } from '../fencing/rules.ts';
import { escapeXml } from '../ocf/metadata.ts';
import { configuredAgents, isTrue, OWN_CONNECTION, pairsOf } from '../pacemaker/cib.ts';
import { readClusterProperties } from '../pacemaker/cluster-properties.ts';
import { childOf, childrenOf, type XmlElement } from '../pacemaker/tools.ts';

/**
 * Pacemaker's configuration of our agents, as the documented `pcs` commands make it: the same ids, so that it makes no
 * difference who configured them. docs/how-to/pcs-crmsh.md explains the settings.
 */
export const ROLE_CONFIGURATION = `<configuration>
  <crm_config>
    <cluster_property_set id="cib-bootstrap-options">
      <nvpair id="cib-bootstrap-options-stonith-action" name="stonith-action" value="off"/>
      <nvpair id="cib-bootstrap-options-concurrent-fencing" name="concurrent-fencing" value="true"/>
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
 * Returns `ROLE_CONFIGURATION` without the cluster properties that are set already: other resources may need them.
 * `conflicts` has a message for each that has another value than ours.
 */
export function keepProperties(present: XmlElement | undefined): { xml: string; conflicts: string[] } {
  const properties = readClusterProperties(present);
  const conflicts: string[] = [];
  const property = /^ *<nvpair id="cib-bootstrap-options-.*" name="(.*)" value="(.*)"\/>\n/gm;
  const xml = ROLE_CONFIGURATION.replace(property, (line: string, name: string, wanted: string) => {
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
 * Keeps the master role from remote nodes. It is not even probed there, so that a dead one does not delay its start.
 */
export const MEMBERS_ONLY_CONFIGURATION = `<configuration>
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
 * For a cluster with remote nodes. A member that dies may have held a connection. Pacemaker still sends the notification
 * for that remote node through it (`pcmk__connection_host_for_action`, 2.1.5 and 3.0.0). It starts no master until
 * the timeout of `notify` and `cluster-delay` have passed: two minutes. The next monitor is faster.
 */
export const NO_NOTIFY_CONFIGURATION = resourcesXml(
  `    <clone id="ganeti-node-clone">\n${attributesXml('ganeti-node-clone', { notify: 'false' }, 'meta')}    </clone>\n`,
);

/**
 * The connections to these remote nodes. While Pacemaker tries to connect to a dead node, the master role cannot start.
 * So an attempt is short and rare, and with `on-fail=stop` the other members do not repeat it.
 */
export function remoteConfiguration(
  nodes: readonly { readonly name: string; readonly address: string }[],
): string {
  const connections = nodes.map(({ name, address }) => {
    const options = attributesXml(name, { server: address, reconnect_interval: '120s' });
    return `    <primitive id="${name}" class="ocf" provider="pacemaker" type="remote" description="${OWN_CONNECTION}">
${options}${attributesXml(name, { 'resource-stickiness': '1' }, 'meta')}      <operations>
        <op id="${name}-monitor-interval-10s" name="monitor" interval="10s" timeout="20s"/>
        <op id="${name}-start-interval-0s" name="start" interval="0s" timeout="15s" on-fail="stop"/>
      </operations>
    </primitive>
`;
  });
  return resourcesXml(connections.join(''));
}

/** Returns the ids of our agents that are configured under another name. A second one of them would do harm. */
export function findOtherAgents(configuration: XmlElement | undefined): readonly string[] {
  return configuredAgents(configuration).flatMap(({ id }) => (/^ganeti-(?:node|master)$/.test(id) ? [] : id));
}

export function hasFenceDevices(configuration: XmlElement | undefined): boolean {
  return listFenceResources(configuration).length > 0;
}

export function isFencingEnabled(configuration: XmlElement | undefined): boolean {
  return isTrue(readClusterProperties(configuration)['stonith-enabled'] ?? 'true');
}

export function usesFenceDevices(configuration: XmlElement | undefined): boolean {
  return isFencingEnabled(configuration) && hasFenceDevices(configuration);
}

/** Setup puts no device into a group or a clone. So those are not its own, and it copies none of them. */
function listTopDevices(configuration: XmlElement | undefined): readonly XmlElement[] {
  return childrenOf(childOf(configuration, 'resources'), 'primitive').filter(
    ({ attributes }) => attributes.class === 'stonith',
  );
}

export function deviceId({ node, cord }: Pick<FenceDevice, 'node' | 'cord'>): string {
  return cord === undefined ? `fence-${node}` : `fence2-${node}-${cord}`;
}

/**
 * Reads what `fencingConfiguration` wrote.
 * Without `isOffIncluded` it is empty while fencing is off, so that no hook switches it on again.
 */
export function readOwnDevices(
  configuration: XmlElement | undefined,
  level: 'first' | 'second' = 'first',
  isOffIncluded = false,
): readonly FenceDevice[] {
  if (!isOffIncluded && !usesFenceDevices(configuration)) return [];
  return listTopDevices(configuration).flatMap((element) => {
    const { id = '', type: agent = '' } = element.attributes;
    const { pcmk_host_list: node = '', ...options } = pairsOf(element, 'instance_attributes');
    const device = {
      node,
      agent,
      options,
      ...(level === 'second' && { cord: Number(id.split('-').at(-1)) }),
    };
    return id === deviceId(device) ? [device] : [];
  });
}

function formatPairs(prefix: string, pairs: Readonly<Record<string, string>>, indent: string): string {
  const lines = Object.entries(pairs).map(
    ([name, value]) =>
      `${indent}<nvpair id="${escapeXml(`${prefix}-${name}`)}" name="${escapeXml(name)}" value="${escapeXml(value)}"/>\n`,
  );
  return lines.join('');
}

function propertiesXml(properties: Readonly<Record<string, string>>): string {
  return `  <crm_config>
    <cluster_property_set id="cib-bootstrap-options">
${formatPairs('cib-bootstrap-options', properties, '      ')}    </cluster_property_set>
  </crm_config>
`;
}

function attributesXml(id: string, pairs: FenceDevice['options'], kind = 'instance'): string {
  const tag = `${kind}_attributes`;
  return `      <${tag} id="${id}-${tag}">\n${formatPairs(`${id}-${tag}`, pairs, '        ')}      </${tag}>\n`;
}

function resourcesXml(resources: string, properties = ''): string {
  return `<configuration>\n${properties}  <resources>\n${resources}  </resources>\n</configuration>\n`;
}

/** Sets parameters of a resource that exists. */
export function parameterConfiguration(id: string, parameters: FenceDevice['options']): string {
  return resourcesXml(`    <primitive id="${id}">\n${attributesXml(id, parameters)}    </primitive>\n`);
}

/** The configuration of these fence devices. Without any, and without a watchdog, fencing is switched off. */
export function fencingConfiguration(devices: readonly FenceDevice[], hasWatchdog = false): string {
  const properties = propertiesXml({ 'stonith-enabled': String(hasWatchdog || devices.length > 0) });
  return resourcesXml(devices.map(deviceXml).join(''), properties);
}

function deviceXml(device: FenceDevice): string {
  const { node, agent, options } = device;
  const id = deviceId(device);
  return `    <primitive id="${id}" class="stonith" type="${escapeXml(agent)}">
${attributesXml(id, { pcmk_host_list: node, ...options })}${retryXml(id)}      <operations>
        <op id="${id}-monitor-interval-60s" name="monitor" interval="60s"/>
      </operations>
    </primitive>
`;
}

/**
 * Without `failure-timeout` Pacemaker never tries a device again that has failed to start. Without stickiness the device
 * would then return, every ten minutes, to a node that cannot reach the BMC.
 */
function retryXml(id: string): string {
  return attributesXml(id, { 'failure-timeout': '10min', 'resource-stickiness': '1' }, 'meta');
}

/** Pacemaker tries the levels of a node by their index. `devices`: ids. */
export interface Level {
  readonly node: string;
  readonly index: number;
  readonly devices: readonly string[];
}

/** For a device that exists. */
export interface AddedOptions {
  readonly id: string;
  readonly options: FenceDevice['options'];
}

export function levelId({ node, index }: Pick<Level, 'node' | 'index'>): string {
  return `gnt-ha-level-${node}-${index}`;
}

/** Without a monitor, and with a start that cannot fail. With retries, the fencer would repeat each refusal. */
function waitDeviceXml(index: number): string {
  const id = waitDeviceId(index);
  const options = {
    level: String(index),
    pcmk_host_check: 'none',
    pcmk_action_limit: '-1',
    pcmk_off_retries: '1',
    pcmk_off_timeout: '60s',
  };
  return `    <primitive id="${id}" class="stonith" type="${WAIT_AGENT}">\n${attributesXml(id, options)}${retryXml(id)}    </primitive>\n`;
}

export function levelsConfiguration(
  levels: readonly Level[],
  added: readonly AddedOptions[],
  properties: Readonly<Record<string, string>>,
): string {
  const devices = added
    .filter(({ options }) => Object.keys(options).length > 0)
    .map(({ id, options }) => `    <primitive id="${id}">\n${attributesXml(id, options)}    </primitive>\n`);
  const waiting = levels.filter((level) => level.devices.some(isWaitDevice)).map(({ index }) => index);
  devices.push(...[...new Set(waiting)].map(waitDeviceXml));
  const lines = levels.map(
    (level) =>
      `    <fencing-level id="${levelId(level)}" target="${level.node}" index="${level.index}" devices="${level.devices.join()}"/>\n`,
  );
  const topology = `  <resources>\n${devices.join('')}  </resources>\n  <fencing-topology>\n${lines.join('')}  </fencing-topology>\n`;
  return `<configuration>\n${propertiesXml(properties)}${levels.length > 0 ? topology : ''}</configuration>\n`;
}

/**
 * Returns the ids of the elements of `wanted` that `present` does not have, or has with another value. Only the
 * outermost new element is named. Empty: nothing has to be changed.
 */
export function findDifferences(wanted: XmlElement, present: XmlElement | undefined): readonly string[] {
  const { id = wanted.name } = wanted.attributes;
  const isEqual =
    present !== undefined &&
    Object.entries(wanted.attributes).every(([name, value]) => present.attributes[name] === value);
  if (!isEqual) return [id];
  return wanted.children.flatMap((child) => {
    const candidates = childrenOf(present, child.name);
    const same = candidates.find(({ attributes }) => attributes.id === child.attributes.id);
    return findDifferences(child, same);
  });
}
