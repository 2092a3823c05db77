// Decides which parts Pacemaker's configuration must have after `gnt-ha setup`, and in which order they are
// added.

import { formatCount, formatTruncatedList } from '../../env/format.ts';
import type { FenceDevice } from '../../fencing/rules.ts';
import { listConfiguredAgents, listRemoteConnections } from '../../pacemaker/cib.ts';
import type { XmlElement } from '../../pacemaker/xml.ts';
import {
  buildAgentResourcesXml,
  buildCloneNotifyXml,
  buildFenceDevicesXml,
  buildFenceResourcesXml,
  buildFormatPropertyXml,
  buildRecheckXml,
  buildRemoteNodesXml,
  listCustomAgentResourceIds,
  MASTER_ON_MEMBERS_ONLY_XML,
} from '../cib.ts';
import type { MembershipPlan, SetupStep } from './facts.ts';
import { toPacemakerName } from './remote.ts';

/** A part of Pacemaker's configuration. */
export interface CibFragment {
  /** The description that the plan shows to the administrator. */
  readonly text: string;
  readonly xml: string;
  /** Whether setup must wait for all remote nodes to connect before it adds this part. */
  readonly needsConnections?: boolean;
}

/**
 * Plans the parts of Pacemaker's configuration, in the order in which they are added.
 *
 * @param devices The fence devices, or undefined to leave fencing unchanged.
 * @param present The current configuration, or undefined if the cluster does not exist yet.
 * @param departed The remote nodes that this run removes.
 * @returns The parts, and Pacemaker's names of the remote nodes.
 */
export function planCibFragments(
  membership: Extract<MembershipPlan, { kind: 'planned' }>,
  devices: readonly FenceDevice[] | undefined,
  present: XmlElement | undefined,
  isNodesOnly: boolean,
  departed: readonly string[] = [],
): { readonly wanted: readonly CibFragment[]; readonly remote: readonly string[] } {
  const connections = membership.remote.map((node) => ({
    name: toPacemakerName(node),
    address: node.addresses[0] ?? node.name,
  }));
  const remote = connections.map(({ name }) => name);
  const kept = isNodesOnly ? listRemoteConnections(present).map(({ id }) => id) : [];
  const changed = connections.filter(({ name }) => !kept.includes(name));

  // Pacemaker fences a new remote node that it cannot reach, for example because of a firewall. To keep that
  // from powering off a healthy node, the node's fence device is added only after the node has connected.
  const late = devices?.filter(({ node }) => remote.includes(node)) ?? [];
  const early = devices?.filter((device) => !late.includes(device));
  const hasWatchdog = membership.waitSeconds !== undefined;

  const wanted: CibFragment[] = [];
  if (early !== undefined && (early.length > 0 || late.length === 0)) {
    wanted.push({ ...planFencingPart(early, hasWatchdog, isNodesOnly), needsConnections: false });
  }
  if (changed.length > 0) {
    const text = `connect ${formatCount(changed.length, 'remote node')}`;
    wanted.push({ text, xml: buildRemoteNodesXml(changed), needsConnections: false });
  }

  const needsConnections = remote.length > 0;
  const recheck = buildRecheckXml(present);
  if (needsConnections && recheck !== undefined) {
    wanted.push({ text: 'look for returned remote nodes every 30 seconds', xml: recheck });
  }
  if (late.length > 0) wanted.push({ ...planFencingPart(late, false, isNodesOnly), needsConnections });
  for (const part of planAgents(present, remote.length > 0, isNodesOnly, departed)) {
    wanted.push({ ...part, needsConnections });
  }

  return { wanted, remote };
}

/** Plans the fence devices. A run from a hook leaves fencing off if an administrator has switched it off. */
function planFencingPart(
  devices: readonly FenceDevice[],
  hasWatchdog: boolean,
  isNodesOnly: boolean,
): CibFragment {
  const xml = isNodesOnly ? buildFenceResourcesXml(devices) : buildFenceDevicesXml(devices, hasWatchdog);
  return { text: describeFencing(devices, hasWatchdog), xml };
}

/**
 * Turns configuration parts into setup steps, and adds the steps that wait for nodes and agents.
 *
 * @param remote Pacemaker's names of the remote nodes.
 */
export function planStepsToApplyCibFragments(
  parts: readonly CibFragment[],
  remote: readonly string[],
): readonly SetupStep[] {
  const connect = {
    text: 'wait until the remote nodes are connected',
    until: 'joined',
    names: remote,
  } as const;

  return [
    { text: 'wait until all nodes are members', until: 'formed', names: remote },
    ...parts.flatMap((part) => (part.needsConnections ? [connect, part] : [part])),
    { text: 'wait until the agents run', until: 'started', names: remote },
  ];
}

/**
 * Plans the configuration of our agents. Agents that an administrator has given custom ids are left alone.
 */
function planAgents(
  present: XmlElement | undefined,
  getsRemoteNodes: boolean,
  isNodesOnly: boolean,
  departed: readonly string[],
): readonly Pick<CibFragment, 'text' | 'xml'>[] {
  if (listCustomAgentResourceIds(present).length > 0) return [];

  const hasRemoteNodes =
    getsRemoteNodes || listRemoteConnections(present).some(({ id }) => !departed.includes(id));
  const roles = buildAgentResourcesXml(present).xml.replace(
    '"notify" value="true"',
    `"notify" value="${!hasRemoteNodes}"`,
  );
  const hasClone = listConfiguredAgents(present).some(({ containers }) =>
    containers.some(({ attributes }) => attributes.id === 'ganeti-node-clone'),
  );

  const parts: CibFragment[] = [];
  if (!isNodesOnly) {
    parts.push({ text: AGENTS, xml: roles });
  } else if (hasClone && (hasRemoteNodes || departed.length > 0)) {
    parts.push({ text: hasRemoteNodes ? NO_NOTIFY : NOTIFY, xml: buildCloneNotifyXml(!hasRemoteNodes) });
  }

  // Agents that are already configured may have stored data in an older format. `upgradeProperties` converts those.
  if (!isNodesOnly && listConfiguredAgents(present).length === 0) {
    parts.push({ text: AGENTS, xml: buildFormatPropertyXml() });
  }
  if (getsRemoteNodes) {
    parts.push({ text: 'keep the master role on full members', xml: MASTER_ON_MEMBERS_ONLY_XML });
  }

  return parts;
}

const AGENTS = 'start the agents of ganeti-ha, which watch the nodes and the master role';
const NOTIFY = 'enable clone notifications, because no remote node is left';
const NO_NOTIFY = 'disable clone notifications, so that remote nodes cannot delay a failover';

function describeFencing(devices: readonly FenceDevice[], hasWatchdog: boolean): string {
  if (devices.length === 0) {
    return hasWatchdog ? 'rely on the watchdog for fencing' : 'run with fencing OFF: no node is powered off';
  }

  const targets = devices.map(({ node, options }) => (options.ip ? `${node} at ${options.ip}` : node));
  const agents = [...new Set(devices.map(({ agent }) => agent))].join(' and ');
  const count = formatCount(devices.length, 'device');
  return `let Pacemaker switch off a node that fails, with ${count} of ${agents}: ${formatTruncatedList(targets)}`;
}
