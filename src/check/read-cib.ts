// Reads what `gnt-ha check` needs from the CIB: agents, timeouts, constraints and fence devices.

import type { Env } from '../env/env.ts';
import { listFenceResources, listNeverRetried, readFencingSetup } from '../fencing/devices.ts';
import {
  type ConfiguredResource,
  configuredAgents,
  configuredConnections,
  INFINITY,
  isTrue,
  OWN_CONNECTION,
  pairsOf,
  parseSeconds,
  readStoredConfiguration,
  scoreOf,
} from '../pacemaker/cib.ts';
import { readClusterProperties } from '../pacemaker/cluster-properties.ts';
import { readDistrust } from '../pacemaker/distrust.ts';
import { MAX_ATTEMPTS } from '../pacemaker/holds.ts';
import { childOf, childrenOf, queryXml, type XmlElement } from '../pacemaker/tools.ts';

/** The parts of Pacemaker's configuration that `gnt-ha check` compares with the documentation. */
export type PacemakerSetup = Readonly<NonNullable<Awaited<ReturnType<typeof readSetup>>>>;

/** Reads the configuration on disk, and asks the agents how much time they need. Undefined if it cannot be read. */
export async function readSetup(env: Env, timeoutMs: number) {
  const configuration = await readStoredConfiguration(env);
  if (configuration === undefined) return undefined;
  const defaults = pairsOf(childOf(configuration, 'op_defaults'), 'meta_attributes');
  const properties = readClusterProperties(configuration);
  const fallbackSeconds = parseSeconds(defaults.timeout) ?? DEFAULT_TIMEOUT_SECONDS;
  const agents = configuredAgents(configuration);
  return {
    agents: await Promise.all(
      agents.map(async (agent) =>
        agentSetup(agent, await advertisedTimeouts(env, agent.type, timeoutMs), fallbackSeconds),
      ),
    ),
    hasRemoteNodes: configuredConnections(configuration).length > 0,
    /** The remote nodes that setup has added, each with the address that it has copied from Ganeti. */
    ownConnections: configuredConnections(configuration)
      .filter(({ settings }) => settings.attributes.description === OWN_CONNECTION)
      .map(({ id, settings }) => ({
        name: id,
        address: pairsOf(settings, 'instance_attributes').server ?? id,
      })),
    hasStartupFencing: isTrue(properties['startup-fencing'] ?? 'true'),
    /** Pacemaker gives up a fencing before the longest pause has ended. */
    givesUpFencing: !(scoreOf(properties[MAX_ATTEMPTS.property]) >= MAX_ATTEMPTS.value),
    /** A failed stop of ganeti-node gets its node fenced. */
    fencesForNodeAgent: agents.some((agent) => agent.type === 'ganeti-node' && isFencedAfterStop(agent)),
    constraints: constraintSetup(childOf(configuration, 'constraints'), agents),
    fencing: readFencingSetup(configuration),
    distrusted: readDistrust(env),
    /** Fence devices that Pacemaker never asks whether they answer. */
    unmonitored: listFenceResources(configuration).flatMap((device) =>
      hasMonitor(device) ? [] : [device.id],
    ),
    /** Fence devices and agents without `failure-timeout`. */
    neverRetried: listNeverRetried(configuration),
  };
}

/** Pacemaker's timeout for operations without one. */
const DEFAULT_TIMEOUT_SECONDS = 20;

function agentSetup(
  agent: ConfiguredResource,
  needed: ReadonlyMap<string, number> | undefined,
  fallbackSeconds: number,
) {
  const clone = agent.containers.find(({ name }) => name === 'clone' || name === 'master');
  const hasNotify = agent.containers.some((container) =>
    isTrue(pairsOf(container, 'meta_attributes').notify),
  );
  const operations = operationsOf(agent);
  const shortestOf = (name: string): number => {
    const named = operations.filter(({ attributes }) => attributes.name === name);
    const seconds = named.map(({ attributes }) => parseSeconds(attributes.timeout) ?? fallbackSeconds);
    return seconds.length === 0 ? fallbackSeconds : Math.min(...seconds);
  };
  const short = [...(needed ?? [])]
    .filter(([operation]) => hasNotify || operation !== 'notify')
    .map(([operation, neededSeconds]) => ({ operation, seconds: shortestOf(operation), neededSeconds }))
    .filter(({ seconds, neededSeconds }) => seconds < neededSeconds);
  return {
    /** The name for constraints. */
    id: clone?.attributes.id ?? agent.id,
    primitive: agent.id,
    type: agent.type,
    cloned: clone !== undefined,
    notify: hasNotify,
    /** Operations that have less time than the agent asks for. Undefined if its metadata cannot be read. */
    short: needed === undefined ? undefined : short,
    monitored: hasMonitor(agent),
  };
}

function operationsOf({ settings }: ConfiguredResource): readonly XmlElement[] {
  return childrenOf(settings, 'operations').flatMap((operations) => childrenOf(operations, 'op'));
}

function isFencedAfterStop(resource: ConfiguredResource): boolean {
  const stop = operationsOf(resource).findLast(({ attributes }) => attributes.name === 'stop');
  return !['ignore', 'block'].includes(stop?.attributes['on-fail'] ?? '');
}

function hasMonitor(resource: ConfiguredResource): boolean {
  return operationsOf(resource).some(
    ({ attributes: { name, interval = '0', enabled = 'true' } }) =>
      name === 'monitor' && !/^0+\D*$/.test(interval) && isTrue(enabled),
  );
}

/** Operations that Pacemaker runs without a person asking for them. */
const OPERATIONS: readonly string[] = ['start', 'stop', 'monitor', 'notify', 'promote', 'demote'];

/** Asks the installed agent, because another version may need other times. */
async function advertisedTimeouts(
  env: Env,
  type: string,
  timeoutMs: number,
): Promise<ReadonlyMap<string, number> | undefined> {
  const args = ['--show-metadata', `ocf:ganeti:${type}`];
  const { value: root } = await queryXml(env, ['crm_resource', ...args], timeoutMs);
  const actions = childrenOf(childOf(root, 'actions'), 'action');
  if (actions.length === 0) return undefined;
  return new Map(
    actions.flatMap(({ attributes: { name = '', timeout } }) => {
      const seconds = parseSeconds(timeout);
      return seconds === undefined || !OPERATIONS.includes(name) ? [] : [[name, seconds] as const];
    }),
  );
}

/** Whether the constraints between the master role and the node role are there. */
function constraintSetup(constraints: XmlElement | undefined, agents: readonly ConfiguredResource[]) {
  const namesOf = (isType: (type: string) => boolean): readonly string[] =>
    agents
      .filter(({ type }) => isType(type))
      .flatMap(({ id, containers }) => [id, ...containers.flatMap(({ attributes }) => attributes.id ?? [])]);
  const masters = namesOf((type) => type.startsWith('ganeti-master'));
  const nodes = namesOf((type) => type === 'ganeti-node');
  const joins = (constraint: XmlElement): boolean => {
    const named = resourcesNamedIn(constraint);
    return [masters, nodes].every((names) => named.some((name) => names.includes(name)));
  };
  const order = childrenOf(constraints, 'rsc_order').filter(joins);
  const rules = childrenOf(constraints, 'rsc_location')
    .filter((location) => resourcesNamedIn(location).some((name) => masters.includes(name)))
    .flatMap((location) => childrenOf(location, 'rule'));
  return {
    colocation: childrenOf(constraints, 'rsc_colocation')
      .filter(joins)
      .some(({ attributes }) => scoreOf(attributes.score) >= INFINITY),
    order: order.length === 0 ? 'none' : order.some(isMandatory) ? 'mandatory' : 'optional',
    /** The rule that keeps the role off nodes that are not master candidates. */
    candidates: rules.some(
      (rule) =>
        scoreOf(rule.attributes.score) <= -INFINITY && tests(rule, 'ganeti-master-candidate', 'false'),
    ),
    /** The rule that makes Pacemaker follow a manual failover. */
    manualFailover: rules.some((rule) => tests(rule, 'ganeti-master-moved', 'true')),
  } as const;
}

/** Constraints name two resources, or have sets of references. */
function resourcesNamedIn({ name, attributes, children }: XmlElement): readonly string[] {
  const { rsc, 'with-rsc': withRsc, first, then, id } = attributes;
  const named = name === 'resource_ref' ? [id] : [rsc, withRsc, first, then];
  return [...named.filter((resource) => resource !== undefined), ...children.flatMap(resourcesNamedIn)];
}

function isMandatory({ attributes: { kind, score } }: XmlElement): boolean {
  return kind === undefined ? score === undefined || scoreOf(score) > 0 : kind !== 'Optional';
}

function tests(rule: XmlElement, attribute: string, value: string): boolean {
  return childrenOf(rule, 'expression').some(
    ({ attributes }) =>
      attributes.attribute === attribute && attributes.operation === 'eq' && attributes.value === value,
  );
}
