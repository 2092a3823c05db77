// Finds what a person has set in Pacemaker, and what keeps ganeti-ha from its work until somebody ends it.

import { findNode } from '../../cluster/rules/node.ts';
import type { ClusterSnapshot } from '../../cluster/rules/snapshot.ts';
import type { CommandLine } from '../../env/tools.ts';
import { isWaitDevice } from '../../fencing/devices.ts';
import { configuredAgents, configuredResources, INFINITY, isTrue, scoreOf } from '../../pacemaker/cib.ts';
import { childOf, childrenOf, deleteElement, type XmlElement } from '../../pacemaker/tools.ts';

export interface CleanupFacts {
  readonly configuration: XmlElement;
  readonly cluster: Pick<ClusterSnapshot, 'answer' | 'notInGaneti' | 'states'>;
  /** Ganeti's name. */
  readonly master: string;
  /** Ganeti's names of the nodes that are known not to be in a `gnt-ha maintenance`, which ends its standby itself. */
  readonly inService: readonly string[];
  /** The ids in corosync.conf. Empty if they are not known. */
  readonly memberIds: readonly string[];
}

/** One setting. `text` says what it is, and `change` ends it. With an `obstacle` that would do harm now. */
export interface Hindrance {
  readonly text: string;
  readonly change: CommandLine;
  readonly obstacle?: string | undefined;
}

/** Leaves out all settings of resources that are neither our agents nor fence devices. */
export function listHindrances(facts: CleanupFacts): readonly Hindrance[] {
  return [
    ...listOldEntries(facts),
    ...listBans(facts),
    ...listResourceSettings(facts),
    ...listNodeSettings(facts),
    // The maintenance mode is the last, so that Pacemaker acts only on the result.
    ...listProperties(facts),
  ];
}

function listDevices(configuration: XmlElement) {
  return configuredResources(configuration).filter(({ settings }) => settings.attributes.class === 'stonith');
}

/** Returns a text if this name and value are a hindrance. */
type Describe = (name: string, value: string) => string | false;

function listPairs(element: XmlElement | undefined, set: string, describe: Describe): readonly Hindrance[] {
  return childrenOf(element, set)
    .flatMap((pairs) => childrenOf(pairs, 'nvpair'))
    .flatMap(({ attributes: { id = '', name = '', value = '' } }) => {
      const text = describe(name, value);
      return text === false ? [] : { text, change: deleteElement('nvpair', id) };
    });
}

function listProperties(facts: CleanupFacts): readonly Hindrance[] {
  const list = (describe: Describe) =>
    listPairs(childOf(facts.configuration, 'crm_config'), 'cluster_property_set', describe);
  const unsafe = list(
    (name, value) =>
      ((name === 'startup-fencing' && !isTrue(value)) ||
        (name === 'no-quorum-policy' && value === 'ignore')) &&
      `the property ${name}=${value} is set`,
  );
  const modes = list(
    (name, value) => name === 'maintenance-mode' && isTrue(value) && 'the cluster is in maintenance mode',
  );
  return [...unsafe, ...modes.map((mode) => ({ ...mode, obstacle: findUnwatchedMaster(facts) }))];
}

/** When Pacemaker stops, it leaves running what it does not manage. If it managed the role again, it would start a second master. */
function findUnwatchedMaster({ cluster, master }: CleanupFacts): string | undefined {
  const { state, pacemaker } = findNode(cluster, master);
  return state === 'left' || pacemaker?.pending === true
    ? `Pacemaker is stopped on the master ${master}, so a second master could start. First run there: systemctl start pacemaker`
    : undefined;
}

function listNodeSettings(facts: CleanupFacts): readonly Hindrance[] {
  const { configuration, cluster, master, inService } = facts;
  const entries = childrenOf(childOf(configuration, 'nodes'), 'node');
  return cluster.states.flatMap(({ node, pacemaker }) => {
    const entry = entries.find(({ attributes }) => attributes.uname === pacemaker?.name);
    const list = (wanted: string, text: string) =>
      listPairs(entry, 'instance_attributes', (name, value) => name === wanted && isTrue(value) && text);
    const obstacle = node === master ? findUnwatchedMaster(facts) : undefined;
    return [
      ...(inService.includes(node) ? list('standby', `${node} is in standby`) : []),
      ...list('maintenance', `${node} is in maintenance mode`).map((mode) => ({ ...mode, obstacle })),
    ];
  });
}

function listResourceSettings(facts: CleanupFacts): readonly Hindrance[] {
  const { configuration } = facts;
  const obstacle = findUnwatchedMaster(facts);
  const resources = [...configuredAgents(configuration), ...listDevices(configuration)];
  const elements = new Set(resources.flatMap(({ settings, containers }) => [...containers, settings]));
  return [...elements].flatMap((element) => {
    const { id } = element.attributes;
    const describeDisabled: Describe = (name, value) =>
      name === 'target-role' && /^(stopped|unpromoted|slave)$/i.test(value) && `${id} is disabled`;
    const describeUnmanaged: Describe = (name, value) =>
      (name === 'is-managed' ? !isTrue(value) : name === 'maintenance' && isTrue(value)) &&
      `${id} is unmanaged`;
    return [
      ...listPairs(element, 'meta_attributes', describeDisabled),
      ...listPairs(element, 'meta_attributes', describeUnmanaged).map((found) => ({ ...found, obstacle })),
    ];
  });
}

/**
 * `cli-` begins the constraints that a move or a ban leaves behind. Other bans may be wanted: of a fence device from its
 * own node, or of our agents from a host that is not in Ganeti.
 */
function listBans({ configuration, cluster }: CleanupFacts): readonly Hindrance[] {
  const agents = configuredAgents(configuration).flatMap(({ id, containers }) => [
    id,
    ...containers.map(({ attributes }) => attributes.id),
  ]);
  const devices = listDevices(configuration).map(({ id }) => id);
  return childrenOf(childOf(configuration, 'constraints'), 'rsc_location').flatMap(({ attributes }) => {
    const { id = '', rsc = '', node = '', score } = attributes;
    const isLeftOver = id.startsWith('cli-') && [...agents, ...devices].includes(rsc);
    const isNeededThere = isWaitDevice(rsc) || (agents.includes(rsc) && !cluster.notInGaneti.includes(node));
    return isLeftOver || (isNeededThere && scoreOf(score) <= -INFINITY)
      ? {
          text: `the constraint ${id} limits where ${rsc} may run`,
          change: deleteElement('rsc_location', id),
        }
      : [];
  });
}

/** A node that was installed again with another id has two entries. Only the id tells them apart (2.1.5 and 3.0, tried). */
function listOldEntries({ cluster: { answer }, memberIds }: CleanupFacts): readonly Hindrance[] {
  const nodes = answer.kind === 'ok' && memberIds.length > 0 ? answer.state.nodes : [];
  return nodes
    .filter(({ type, id }) => type === 'member' && !memberIds.includes(id))
    .filter(({ online, pending, unclean }) => !(online || pending || unclean))
    .map(({ name, id }) => ({
      text: `Pacemaker has an old entry of ${name}, whose id ${id} is not in corosync.conf`,
      change: ['crm_node', '--force', `--remove=${id}`],
    }));
}
