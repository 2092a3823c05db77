// Decides which parts Pacemaker's configuration must have after `gnt-ha setup`, and in which order they are added.

import { formatCount, listSome } from '../../env/format.ts';
import type { FenceDevice } from '../../fencing/rules.ts';
import { configuredAgents, configuredConnections } from '../../pacemaker/cib.ts';
import type { XmlElement } from '../../pacemaker/tools.ts';
import {
  fencingConfiguration,
  findOtherAgents,
  keepProperties,
  MEMBERS_ONLY_CONFIGURATION,
  NO_NOTIFY_CONFIGURATION,
  remoteConfiguration,
} from '../cib.ts';
import type { MembershipPlan, SetupStep } from './facts.ts';

/** A part of Pacemaker's configuration. */
export interface ConfigurationPart {
  /** What it does, for the administrator. */
  readonly text: string;
  readonly xml: string;
  /** It is added only when all remote nodes are connected. */
  readonly needsConnections?: boolean;
}

/**
 * `devices`: undefined if the fencing stays as it is. `present`: undefined if the cluster does not exist yet.
 * `remote`: Pacemaker's names of the remote nodes.
 */
export function planConfiguration(
  membership: Extract<MembershipPlan, { kind: 'planned' }>,
  devices: readonly FenceDevice[] | undefined,
  present: XmlElement | undefined,
  isNodesOnly: boolean,
): { readonly wanted: readonly ConfigurationPart[]; readonly remote: readonly string[] } {
  const connections = membership.remote.map(({ name, report, addresses: [address = name] }) => ({
    name: report?.hostname ?? name,
    address,
  }));
  const remote = connections.map(({ name }) => name);
  const kept = isNodesOnly ? configuredConnections(present).map(({ id }) => id) : [];
  const changed = connections.filter(({ name }) => !kept.includes(name));
  // Pacemaker fences a new remote node that it cannot reach. So its device comes later: a firewall must not kill it.
  const late = devices?.filter(({ node }) => remote.includes(node)) ?? [];
  const early = devices?.filter((device) => !late.includes(device));
  const hasWatchdog = membership.waitSeconds !== undefined;
  const first = [
    early !== undefined &&
      (early.length > 0 || late.length === 0) && {
        text: describeFencing(early, hasWatchdog),
        xml: fencingConfiguration(early, hasWatchdog),
      },
    changed.length > 0 && {
      text: `connect ${formatCount(changed.length, 'remote node')}`,
      xml: remoteConfiguration(changed),
    },
  ];
  const second = [
    late.length > 0 && { text: describeFencing(late, false), xml: fencingConfiguration(late) },
    ...planAgents(present, remote.length > 0, isNodesOnly),
  ];
  const wanted = [...first, ...second]
    .filter((part) => part !== false)
    .map((part) => ({ ...part, needsConnections: remote.length > 0 && second.includes(part) }));
  return { wanted, remote };
}

/** Surrounds the parts with the waits that they need. `remote`: Pacemaker's names of the remote nodes. */
export function addWaits(
  parts: readonly ConfigurationPart[],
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

/** Agents that the administrator has configured under other names stay as they are. */
function planAgents(
  present: XmlElement | undefined,
  getsRemoteNodes: boolean,
  isNodesOnly: boolean,
): readonly Pick<ConfigurationPart, 'text' | 'xml'>[] {
  if (findOtherAgents(present).length > 0) return [];
  const hasRemoteNodes = getsRemoteNodes || configuredConnections(present).length > 0;
  const roles = keepProperties(present).xml.replace(
    '"notify" value="true"',
    `"notify" value="${!hasRemoteNodes}"`,
  );
  const hasClone = configuredAgents(present).some(({ containers }) =>
    containers.some(({ attributes }) => attributes.id === 'ganeti-node-clone'),
  );
  return [
    !isNodesOnly && { text: AGENTS, xml: roles },
    isNodesOnly && hasRemoteNodes && hasClone && { text: NO_NOTIFY, xml: NO_NOTIFY_CONFIGURATION },
    getsRemoteNodes && { text: 'keep the master role on full members', xml: MEMBERS_ONLY_CONFIGURATION },
  ].filter((part) => part !== false);
}

const AGENTS = 'start the agents of ganeti-ha, which watch the nodes and the master role';
const NO_NOTIFY = 'disable clone notifications, so that remote nodes cannot delay a failover';

function describeFencing(devices: readonly FenceDevice[], hasWatchdog: boolean): string {
  if (devices.length === 0) {
    return hasWatchdog ? 'rely on the watchdog for fencing' : 'run with fencing OFF: no node is powered off';
  }
  const targets = devices.map(({ node, options }) => (options.ip ? `${node} at ${options.ip}` : node));
  const agents = [...new Set(devices.map(({ agent }) => agent))].join(' and ');
  return `let Pacemaker switch off a node that fails, with ${formatCount(devices.length, 'device')} of ${agents}: ${listSome(targets)}`;
}
