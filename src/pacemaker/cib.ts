// Pacemaker's configuration: our resources and where they run, and our cluster properties.

import { failure, type Result } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { GANETI_NAME_ATTRIBUTE } from '../ganeti/names.ts';
import { childOf, childrenOf, parseXml, queryXml, type XmlElement } from './tools.ts';

/** The configuration, stored on every cluster node. Pacemaker writes the file again on each change. */
export const CIB_FILE = '/var/lib/pacemaker/cib/cib.xml';

/**
 * Whether Pacemaker manages Ganeti: one of our agents is configured. True also if Pacemaker does not run now or the
 * file cannot be read. Debian starts a Pacemaker cluster of one node as soon as the package is installed. That
 * cluster does not count.
 */
export function isInPacemaker(env: Pick<Env, 'files'>): boolean {
  const read = env.files.read(CIB_FILE);
  return read.kind === 'text' ? read.text.includes('type="ganeti-') : read.kind !== 'missing';
}

/**
 * The element `configuration` of this member's copy. Undefined if it cannot be read. With `neededText`, a file without
 * that text is not parsed and gives undefined, too.
 */
export async function readStoredConfiguration(
  { files }: Pick<Env, 'files'>,
  neededText = '',
): Promise<XmlElement | undefined> {
  const file = files.read(CIB_FILE);
  if (file.kind !== 'text' || !file.text.includes(neededText)) return undefined;
  return childOf(await parseXml(file.text), 'configuration');
}

/**
 * Returns the permanent node attribute `ganeti-name` of all nodes, by Pacemaker name. For offline nodes crm_mon
 * prints no attributes, so this reads the file on disk. The file is parsed only if it contains the attribute. Empty
 * if the file cannot be read.
 */
export async function permanentGanetiNames(env: Env): Promise<ReadonlyMap<string, string>> {
  const nodes = childOf(await readStoredConfiguration(env, `"${GANETI_NAME_ATTRIBUTE}"`), 'nodes');
  return new Map(childrenOf(nodes, 'node').flatMap(ganetiNameOf));
}

function ganetiNameOf(node: XmlElement): [string, string][] {
  const name = node.attributes.uname ?? '';
  const pair = childrenOf(node, 'instance_attributes')
    .flatMap((set) => childrenOf(set, 'nvpair'))
    .find(({ attributes }) => attributes.name === GANETI_NAME_ATTRIBUTE);
  const value = pair?.attributes.value ?? '';
  return name === '' || value === '' ? [] : [[name, value]];
}

/** Prints only the sections that a further argument includes. */
export const CRM_MON = ['crm_mon', '--one-shot', '--output-as=xml', '--exclude=all'] as const;

/** Where the resources of our agents run, and on which nodes they must not run. */
export interface ResourcePlacement {
  readonly instances: readonly AgentInstance[];
  readonly bans: readonly ResourceBan[];
  /** Ids of the fence devices that are disabled, or that Pacemaker has given up after their failures. */
  readonly brokenDevices: readonly string[];
}

/** An instance of one of our agents, in its current state. */
export interface AgentInstance {
  readonly id: string;
  /** `ganeti-node`, `ganeti-master` or `ganeti-master-promotable`. */
  readonly type: string;
  readonly role: string;
  /** An administrator has disabled the resource. */
  readonly disabled: boolean;
  /** Pacemaker was told not to start, stop or move it. */
  readonly unmanaged?: true;
  /** Its stop has failed, and Pacemaker leaves it alone until a cleanup. */
  readonly blocked?: true;
  /** Its last action has failed. Pacemaker shows it as started until it has been stopped. */
  readonly failed?: true;
  /** Ids of the clones and groups that contain it. A ban of one of them also applies here. */
  readonly containers: readonly string[];
  /** Pacemaker's names of the nodes on which it is active. */
  readonly nodes: readonly string[];
}

/** A node on which a resource must not run. */
export interface ResourceBan {
  readonly resource: string;
  readonly node: string;
  readonly kind: 'banned' | 'failed';
  /** `banned by CONSTRAINT-ID`, or `failed there`, with the number of failures if it is known. */
  readonly why: string;
}

const AGENT_PREFIX = 'ocf:ganeti:';

/** Pacemaker's score for "always". The negative value means "never". */
export const INFINITY = 1_000_000;

/** Some versions of Pacemaker print the number, some print INFINITY. */
export function scoreOf(text = ''): number {
  return text.endsWith('INFINITY') ? Number(text.replace('INFINITY', String(INFINITY))) : Number(text);
}

/** Asks Pacemaker for the state of our resources. Undefined if it does not answer. */
export async function queryPlacement(env: Env, timeoutMs: number): Promise<ResourcePlacement | undefined> {
  const sections = '--include=resources,bans,failcounts,failures';
  const { value: root } = await queryXml(env, [...CRM_MON, sections], timeoutMs);
  const resources = childOf(root, 'resources');
  if (resources === undefined) return undefined;
  const bans = childrenOf(childOf(root, 'bans'), 'ban').flatMap(({ attributes }): readonly ResourceBan[] => {
    const { id = '', resource = '', node = '', weight } = attributes;
    return scoreOf(weight) <= -INFINITY ? [{ resource, node, kind: 'banned', why: `banned by ${id}` }] : [];
  });
  const failures = childrenOf(childOf(root, 'failures'), 'failure');
  const failed = childrenOf(childOf(root, 'node_history'), 'node')
    .flatMap(failuresOn)
    .map((ban) => addExitReason(ban, failures));
  // A device is also stopped for a moment while it moves to another node.
  const brokenDevices = devicesIn(resources).flatMap(([id, state]) =>
    state === 'disabled' || (state !== 'started' && failed.some(({ resource }) => resource === id))
      ? [id]
      : [],
  );
  return { instances: readInstances(resources), bans: [...bans, ...failed], brokenDevices };
}

export type DeviceState = 'started' | 'stopped' | 'failed' | 'disabled';

/** Takes the element `resources` of crm_mon. Returns the id and the state of each fence device. */
export function devicesIn(element: XmlElement): readonly (readonly [string, DeviceState])[] {
  return element.children.flatMap((child) => {
    const { id = '', resource_agent: agent = '', role, failed, target_role: target } = child.attributes;
    if (child.name !== 'resource') return devicesIn(child);
    if (!agent.startsWith('stonith:')) return [];
    const running = role === 'Started' ? 'started' : 'stopped';
    return [[id, target === 'Stopped' ? 'disabled' : failed === 'true' ? 'failed' : running] as const];
  });
}

function addExitReason(ban: ResourceBan, failures: readonly XmlElement[]): ResourceBan {
  // crm_mon escapes the exit reason twice.
  const reason = failures
    .find(
      ({ attributes: { node, op_key: key = '' } }) => node === ban.node && key.startsWith(`${ban.resource}_`),
    )
    ?.attributes.exitreason?.replaceAll('&apos;', "'")
    .replaceAll('&quot;', '"');
  // What follows "..." in the exit reason is the agent's remedy. It is cut off, because the caller gives its own.
  return reason ? { ...ban, why: `${ban.why}: ${reason.replace(/\.\.\. .*/, '...')}` } : ban;
}

/** Finds instances also in clones and groups. */
function readInstances(element: XmlElement, containers: readonly string[] = []): readonly AgentInstance[] {
  return element.children.flatMap((child): readonly AgentInstance[] => {
    const { id = '', resource_agent: agent = '', role = '', target_role: target } = child.attributes;
    if (child.name !== 'resource') return readInstances(child, [...containers, id]);
    if (!agent.startsWith(AGENT_PREFIX)) return [];
    const nodes = childrenOf(child, 'node').flatMap(({ attributes }) => attributes.name ?? []);
    const disabled = target === 'Stopped';
    const flags =
      child.attributes.managed === 'false' ? ({ disabled, unmanaged: true } as const) : { disabled };
    const { blocked, failed } = child.attributes;
    const block = blocked === 'true' && failed === 'true' && ({ blocked: true } as const);
    const failure = failed === 'true' && ({ failed: true } as const);
    return [
      { id, type: agent.slice(AGENT_PREFIX.length), role, ...flags, ...block, ...failure, containers, nodes },
    ];
  });
}

/** When the fail count reaches `migration-threshold`, the resource must not run on the node until a cleanup. */
function failuresOn({ attributes: { name: node = '' }, children }: XmlElement): readonly ResourceBan[] {
  return children.flatMap(({ attributes }): readonly ResourceBan[] => {
    const { id: resource = '', 'fail-count': count, 'migration-threshold': threshold } = attributes;
    // A threshold of 0 never moves a resource away.
    if (count === undefined || threshold === '0' || scoreOf(count) < scoreOf(threshold)) return [];
    // A failed start sets the fail count to INFINITY at once, so the number is not the real count.
    const countText = scoreOf(count) >= INFINITY ? '' : ` ${count} times`;
    return [{ resource, node, kind: 'failed', why: `failed there${countText}` }];
  });
}

/**
 * Returns the nodes that have the master role according to Pacemaker, by Pacemaker name. There `ganeti-master` is
 * started, or `ganeti-master-promotable` is promoted (role `Master` before 2.1).
 */
export function findPacemakerMasters({ instances }: Pick<ResourcePlacement, 'instances'>): readonly string[] {
  const holders = instances.filter(isMasterInstance).flatMap(({ nodes }) => nodes);
  return [...new Set(holders)].sort();
}

function isMasterInstance({ type, role }: AgentInstance): boolean {
  if (type === 'ganeti-master') return role === 'Started';
  return type === 'ganeti-master-promotable' && (role === 'Promoted' || role === 'Master');
}

/** A resource as written in the configuration. */
export interface ConfiguredResource {
  readonly id: string;
  /** Of our agents: `ganeti-node`, `ganeti-master` or `ganeti-master-promotable`. */
  readonly type: string;
  /** Includes the settings of its template. They come first, so that the resource's own settings override them. */
  readonly settings: XmlElement;
  /** The clones and groups that contain it, outermost first. */
  readonly containers: readonly XmlElement[];
}

/** Finds the resources of our agents. */
export function configuredAgents(configuration: XmlElement | undefined): readonly ConfiguredResource[] {
  return configuredResources(configuration).filter(
    ({ settings }) => settings.attributes.provider === 'ganeti',
  );
}

/** The description of a connection that `gnt-ha setup` made. Only such a connection is removed later. */
export const OWN_CONNECTION = 'Made by gnt-ha setup';

/** Finds the connections to Pacemaker Remote nodes. Each has the name of its node. */
export function configuredConnections(configuration: XmlElement | undefined): readonly ConfiguredResource[] {
  return configuredResources(configuration).filter(
    ({ type, settings }) => type === 'remote' && settings.attributes.provider === 'pacemaker',
  );
}

/** Finds all resources, also inside clones and groups, and if only a template names the agent. */
export function configuredResources(configuration: XmlElement | undefined): readonly ConfiguredResource[] {
  const resources = childOf(configuration, 'resources');
  const templates = childrenOf(resources, 'template');
  const resourcesIn = (
    element: XmlElement | undefined,
    containers: readonly XmlElement[],
  ): readonly ConfiguredResource[] =>
    (element?.children ?? []).flatMap((child): readonly ConfiguredResource[] => {
      if (child.name === 'template') return [];
      if (child.name !== 'primitive') return resourcesIn(child, [...containers, child]);
      const template = templates.find(({ attributes }) => attributes.id === child.attributes.template);
      const attributes = { ...template?.attributes, ...child.attributes };
      const { id = '', type = '' } = attributes;
      const settings = {
        ...child,
        attributes,
        children: [...(template?.children ?? []), ...child.children],
      };
      return [{ id, type, settings, containers }];
    });
  return resourcesIn(resources, []);
}

/**
 * Whether Pacemaker manages the master role, in either form. If not, our agents must not stop the master daemons.
 * Reads the file on disk, because an isolated host has no time to ask Pacemaker and may get no answer.
 */
export async function isMasterConfigured(env: Env): Promise<boolean> {
  return configuredAgents(await readStoredConfiguration(env)).some(({ type }) => isMasterAgent(type));
}

/**
 * Our own set of cluster properties; SAPHanaSR has one too. It is available on every node, and survives a power
 * failure of all hosts. Pacemaker (2.1.5) ignores the unknown names, and a change starts no actions.
 */
export const PROPERTY_SET_ID = 'ganeti-ha-orders';

/** All our property names start with this, because Pacemaker does not separate the names of different sets. */
export const PROPERTY_PREFIX = 'ganeti-ha-';

/**
 * Returns all properties of our set from Pacemaker on this node. The file on disk is not used, because it is outdated
 * if the disk is full.
 */
export async function readProperties(env: Env, timeoutMs: number): Promise<Result<Record<string, string>>> {
  const read = await queryXml(env, ['cibadmin', '--query', '--local', '--scope', 'crm_config'], timeoutMs);
  if (read.kind === 'failed') return read;
  if (read.value.name !== 'crm_config') return failure('cibadmin printed no crm_config');
  const pairs = childrenOf(read.value, 'cluster_property_set')
    .filter(({ attributes }) => attributes.id === PROPERTY_SET_ID)
    .flatMap((set) => childrenOf(set, 'nvpair'))
    .map(({ attributes: { name = '', value = '' } }) => [name, value]);
  return { kind: 'ok', value: Object.fromEntries(pairs) };
}

const TIMEOUT_MS = 5_000;

/**
 * Reads from the file on disk how our agents are configured. If several resources use the same agent, the active one
 * counts. Undefined if there is no configuration or no ganeti-node in it.
 */
export async function roleConfiguration(env: Env) {
  const configuration = await readStoredConfiguration(env);
  const agents = configuredAgents(configuration);
  if (!agents.some(({ type }) => isNodeAgent(type))) return undefined;
  const instances = (await queryPlacement(env, TIMEOUT_MS))?.instances ?? [];
  const active = new Set(instances.flatMap(({ id, nodes }) => (nodes.length > 0 ? [id] : [])));
  const findUsed = (isType: (type: string) => boolean) => {
    const ofType = agents.filter(({ type }) => isType(type));
    return ofType.find(({ id }) => active.has(id)) ?? ofType[0];
  };
  const containers = findUsed(isNodeAgent)?.containers ?? [];
  return {
    notify: containers.some((container) => isTrue(pairsOf(container, 'meta_attributes').notify)),
    hasRemoteNodes: configuredConnections(configuration).length > 0,
    promotable: findUsed(isMasterAgent)?.type === 'ganeti-master-promotable',
  };
}

function isNodeAgent(type: string): boolean {
  return type === 'ganeti-node';
}

function isMasterAgent(type: string): boolean {
  return type.startsWith('ganeti-master');
}

/** Skips sets that have a rule: only Pacemaker can evaluate it. */
export function pairsOf(element: XmlElement | undefined, set: string): Readonly<Record<string, string>> {
  const pairs = childrenOf(element, set)
    .filter((pairSet) => childOf(pairSet, 'rule') === undefined)
    .flatMap((pairSet) => childrenOf(pairSet, 'nvpair'));
  return Object.fromEntries(
    pairs.flatMap(({ attributes: { name, value } }) =>
      name === undefined || value === undefined ? [] : [[name, value]],
    ),
  );
}

/** All values that Pacemaker accepts as true. */
export function isTrue(value: string | undefined): boolean {
  return value !== undefined && /^(?:true|on|yes|y|1)$/i.test(value);
}

const SECONDS_BY_UNIT: Readonly<Record<string, number>> = {
  ms: 0.001,
  msec: 0.001,
  s: 1,
  sec: 1,
  m: 60,
  min: 60,
  h: 3_600,
  hr: 3_600,
};

/** Reads `20`, `20s`, `500ms`, `1min` and `1h`. Undefined for any other form. */
export function parseSeconds(interval: string | undefined): number | undefined {
  const [, number, unit = 's'] = /^(\d+)([a-z]+)?$/.exec(interval ?? '') ?? [];
  const seconds = Number(number) * (SECONDS_BY_UNIT[unit] ?? Number.NaN);
  return Number.isNaN(seconds) ? undefined : seconds;
}

/**
 * Returns the nodes with the master role, except for those on which it has failed and is about to be stopped.
 * Scenario: `a-cold-start-with-a-replaced-master-brings-its-successor-back`.
 */
export function findWorkingMasters(placement: ResourcePlacement | undefined): readonly string[] {
  return findPacemakerMasters({ instances: placement?.instances.filter(({ failed }) => !failed) ?? [] });
}
