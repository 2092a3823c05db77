// Pacemaker's configuration: our resources and where they run, and our cluster properties.

import { failure, type Result } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { getCurrentFormat, migrateStored } from '../env/formats.ts';
import { readFileOrEmpty } from '../env/process.ts';
import { parseDuration } from '../env/typed-times.ts';
import { GANETI_NAME_ATTRIBUTE } from '../ganeti/names.ts';
import { childOf, childrenOf, parseXml, queryXml, type XmlElement } from './xml.ts';

/** The copy of Pacemaker's configuration on each member. Pacemaker rewrites it on every change. */
export const CIB_FILE = '/var/lib/pacemaker/cib/cib.xml';

/**
 * Whether the CIB on disk contains one of our resource agents. Pacemaker need not be running.
 * - A CIB that exists but is unreadable gives true.
 * - The empty cluster that Debian starts when Pacemaker is installed gives false.
 */
export function isGanetiManagedByPacemaker(env: Pick<Env, 'files'>): boolean {
  const read = env.files.read(CIB_FILE);
  return read.kind === 'ok' ? read.value.includes('type="ganeti-') : read.kind !== 'missing';
}

/**
 * Returns our cluster properties whose names begin with `prefix`, as pairs of the rest of the name and the value.
 * The CIB on disk is searched as text, because parsing XML is too slow for a resource agent's monitor action.
 */
export function readPropertiesFromDisk(env: Env, prefix: string): readonly (readonly [string, string])[] {
  const pairs = readFileOrEmpty(env, CIB_FILE).matchAll(
    new RegExp(` name="${prefix}(.*?)" value="(.*?)"`, 'g'),
  );
  return [...pairs].map(([, name = '', value = '']) => [name, value]);
}

/**
 * Returns the `configuration` element of the CIB on disk, or undefined if the file cannot be read.
 *
 * @param neededText If the file lacks this text, parsing is skipped and the result is undefined.
 */
export async function readCibConfigurationFromDisk(
  { files }: Pick<Env, 'files'>,
  neededText = '',
): Promise<XmlElement | undefined> {
  const file = files.read(CIB_FILE);
  if (file.kind !== 'ok' || !file.value.includes(neededText)) return undefined;
  return childOf(await parseXml(file.value), 'configuration');
}

/**
 * Maps each node's Pacemaker name to its attribute `ganeti-name`. The map is empty if the CIB is unreadable.
 *
 * The values come from the CIB on disk, because crm_mon prints no attributes for offline nodes.
 */
export async function readGanetiNameAttributes(env: Env): Promise<ReadonlyMap<string, string>> {
  const configuration = await readCibConfigurationFromDisk(env, `"${GANETI_NAME_ATTRIBUTE}"`);

  const names = new Map<string, string>();
  for (const node of childrenOf(childOf(configuration, 'nodes'), 'node')) {
    const pacemakerName = node.attributes.uname;
    const ganetiName = readGanetiName(node);
    if (pacemakerName && ganetiName) names.set(pacemakerName, ganetiName);
  }
  return names;
}

function readGanetiName(node: XmlElement): string | undefined {
  const pair = childrenOf(node, 'instance_attributes')
    .flatMap((set) => childrenOf(set, 'nvpair'))
    .find(({ attributes }) => attributes.name === GANETI_NAME_ATTRIBUTE);
  return pair?.attributes.value;
}

/** The TCP port of Pacemaker Remote. */
export const REMOTE_PORT = 3121;

/** The base command line of crm_mon. It prints only the sections that a further `--include` names. */
export const CRM_MON_COMMAND = ['crm_mon', '--one-shot', '--output-as=xml', '--exclude=all'] as const;

/** Where the resources of our agents run, and on which nodes they must not run. */
export interface ResourcePlacement {
  readonly instances: readonly ResourceAgentInstance[];
  readonly bans: readonly ResourceBan[];
  /** Ids of the fence devices that are disabled, or that Pacemaker has given up after their failures. */
  readonly brokenDevices: readonly string[];
  /** The failed stops of all resources, including those of the site. Pacemaker normally fences their nodes. */
  readonly failedStops?: readonly { readonly resource: string; readonly node: string }[];
}

/** The current state of a Pacemaker resource, or clone instance, that uses one of our resource agents. */
export interface ResourceAgentInstance {
  readonly id: string;
  /** The agent's name: `ganeti-node`, `ganeti-master` or `ganeti-master-promotable`. */
  readonly type: string;
  readonly role: string;
  /** Whether an administrator has disabled the resource. */
  readonly disabled: boolean;
  /** Whether Pacemaker is configured not to start, stop or move the resource. */
  readonly unmanaged?: true;
  /** Whether a stop has failed, so that Pacemaker leaves the resource alone until a cleanup. */
  readonly blocked?: true;
  /** Whether the resource's last action has failed. Its role stays `Started` until Pacemaker stops it. */
  readonly failed?: true;
  /** The IDs of the clones and groups that contain the resource. A ban of one of them applies to it, too. */
  readonly containers: readonly string[];
  /** The Pacemaker names of the nodes on which the resource is active. */
  readonly nodes: readonly string[];
}

/** A node on which a resource must not run. */
export interface ResourceBan {
  readonly resource: string;
  readonly node: string;
  readonly kind: 'banned' | 'failed';
  /** The ID of the constraint or rule that bans the resource, unless the ban is due to a failure. */
  readonly constraint?: string | undefined;
  /**
   * The reason for the ban, as shown in messages: `banned by CONSTRAINT-ID`, or `failed there` with the
   * number of failures if known.
   */
  readonly why: string;
}

const AGENT_PREFIX = 'ocf:ganeti:';

/** Pacemaker's score for "always". The negative value means "never". */
export const INFINITY = 1_000_000;

/** Parses a score. Some versions of Pacemaker print `INFINITY`, and others its numeric value. */
export function parseScore(text = ''): number {
  return text.endsWith('INFINITY') ? Number(text.replace('INFINITY', String(INFINITY))) : Number(text);
}

/** Returns where our resources run and where they are banned, or undefined if Pacemaker does not answer. */
export async function queryResourcePlacement(
  env: Env,
  timeoutMs: number,
): Promise<ResourcePlacement | undefined> {
  const sections = '--include=resources,bans,failcounts,failures';
  const { value: root } = await queryXml(env, [...CRM_MON_COMMAND, sections], timeoutMs);
  const resources = childOf(root, 'resources');
  if (resources === undefined) return undefined;

  const bans: ResourceBan[] = [];
  for (const ban of childrenOf(childOf(root, 'bans'), 'ban')) {
    const { id = '', resource = '', node = '', weight } = ban.attributes;
    if (parseScore(weight) <= -INFINITY) {
      bans.push({ resource, node, kind: 'banned', constraint: id, why: `banned by ${id}` });
    }
  }

  const failures = childrenOf(childOf(root, 'failures'), 'failure');
  const failed = childrenOf(childOf(root, 'node_history'), 'node')
    .flatMap(failuresOn)
    .map((ban) => addExitReason(ban, failures));

  // Being stopped does not make a device broken, because it also stops briefly when it moves to another node.
  const hasFailed = (id: string): boolean => failed.some(({ resource }) => resource === id);
  const brokenDevices = listFenceDeviceStates(resources)
    .filter(([id, state]) => state === 'disabled' || (state !== 'started' && hasFailed(id)))
    .map(([id]) => id);

  const failedStops = failures
    .filter(({ attributes }) => attributes.task === 'stop')
    .map(({ attributes: { op_key: key = '', node = '' } }) => ({
      resource: key.replace(/_stop_0$/, ''),
      node,
    }));

  const placement = { instances: readInstances(resources), bans: [...bans, ...failed], brokenDevices };
  return failedStops.length === 0 ? placement : { ...placement, failedStops };
}

export type FenceDeviceState = 'started' | 'stopped' | 'failed' | 'disabled';

/** Returns the ID and the state of each fence device in the `resources` element of crm_mon. */
export function listFenceDeviceStates(element: XmlElement): readonly (readonly [string, FenceDeviceState])[] {
  const devices: (readonly [string, FenceDeviceState])[] = [];

  for (const child of element.children) {
    if (child.name !== 'resource') {
      devices.push(...listFenceDeviceStates(child));
    } else if (child.attributes.resource_agent?.startsWith('stonith:')) {
      devices.push([child.attributes.id ?? '', readDeviceState(child)]);
    }
  }

  return devices;
}

function readDeviceState({ attributes }: XmlElement): FenceDeviceState {
  if (attributes.target_role === 'Stopped') return 'disabled';
  if (attributes.failed === 'true') return 'failed';
  return attributes.role === 'Started' ? 'started' : 'stopped';
}

function addExitReason(ban: ResourceBan, failures: readonly XmlElement[]): ResourceBan {
  const failedAction = failures.find(
    ({ attributes }) => attributes.node === ban.node && attributes.op_key?.startsWith(`${ban.resource}_`),
  );

  // crm_mon escapes the exit reason twice.
  const reason = failedAction?.attributes.exitreason?.replaceAll('&apos;', "'").replaceAll('&quot;', '"');
  if (!reason) return ban;

  // Our resource agents append advice for the administrator after "..." in their exit reason. Remove that
  // advice, because the caller prints its own.
  const withoutRemedy = reason.replace(/\.\.\. .*/, '...');
  return { ...ban, why: `${ban.why}: ${withoutRemedy}` };
}

/** Returns the instances of our agents below an element of crm_mon, including those in clones and groups. */
function readInstances(
  element: XmlElement,
  containers: readonly string[] = [],
): readonly ResourceAgentInstance[] {
  const instances: ResourceAgentInstance[] = [];

  for (const child of element.children) {
    if (child.name !== 'resource') {
      instances.push(...readInstances(child, [...containers, child.attributes.id ?? '']));
    } else if (child.attributes.resource_agent?.startsWith(AGENT_PREFIX)) {
      instances.push(toAgentInstance(child, containers));
    }
  }

  return instances;
}

function toAgentInstance(resource: XmlElement, containers: readonly string[]): ResourceAgentInstance {
  const { id = '', resource_agent: agent = '', role = '', ...flags } = resource.attributes;
  const unmanaged = flags.managed === 'false';
  const failed = flags.failed === 'true';
  const blocked = failed && flags.blocked === 'true';

  return {
    id,
    type: agent.slice(AGENT_PREFIX.length),
    role,
    disabled: flags.target_role === 'Stopped',
    ...(unmanaged && { unmanaged }),
    ...(blocked && { blocked }),
    ...(failed && { failed }),
    containers,
    nodes: childrenOf(resource, 'node')
      .map(({ attributes }) => attributes.name)
      .filter((name) => name !== undefined),
  };
}

/**
 * Returns a ban for each resource whose fail count on a node has reached `migration-threshold`. Such a ban
 * lasts until a cleanup.
 */
function failuresOn(nodeHistory: XmlElement): readonly ResourceBan[] {
  const node = nodeHistory.attributes.name ?? '';
  const bans: ResourceBan[] = [];

  for (const { attributes } of nodeHistory.children) {
    const { id: resource = '', 'fail-count': count, 'migration-threshold': threshold } = attributes;
    // A threshold of 0 never moves a resource away.
    const mayStillRun = count === undefined || threshold === '0' || parseScore(count) < parseScore(threshold);
    if (mayStillRun) continue;

    // A failed start sets the fail count to INFINITY at once, so the number is not the real count.
    const countText = parseScore(count) >= INFINITY ? '' : ` ${count} times`;
    bans.push({ resource, node, kind: 'failed', why: `failed there${countText}` });
  }

  return bans;
}

/**
 * Returns the Pacemaker names of the nodes that run the Ganeti master role. On such a node:
 * - `ganeti-master` is started, or
 * - `ganeti-master-promotable` is promoted (role `Master` before Pacemaker 2.1).
 */
export function findPacemakerMasters({ instances }: Pick<ResourcePlacement, 'instances'>): readonly string[] {
  const holders = instances.filter(isMasterInstance).flatMap(({ nodes }) => nodes);
  return [...new Set(holders)].sort();
}

function isMasterInstance({ type, role }: ResourceAgentInstance): boolean {
  if (type === 'ganeti-master') return role === 'Started';
  return type === 'ganeti-master-promotable' && (role === 'Promoted' || role === 'Master');
}

/** A resource as written in the configuration. */
export interface ConfiguredResource {
  readonly id: string;
  /** The agent's name, such as `ganeti-node`, `ganeti-master` or `fence_ipmilan`. */
  readonly type: string;
  /**
   * The resource's XML, merged with that of its template. The template's settings come first, so that the
   * resource overrides them.
   */
  readonly settings: XmlElement;
  /** The clones and groups that contain the resource, outermost first. */
  readonly containers: readonly XmlElement[];
}

/** Finds the resources of our agents. */
export function listConfiguredAgents(configuration: XmlElement | undefined): readonly ConfiguredResource[] {
  return listConfiguredResources(configuration).filter(
    ({ settings }) => settings.attributes.provider === 'ganeti',
  );
}

/**
 * The `description` that marks an `ocf:pacemaker:remote` resource as created by `gnt-ha setup`. Setup never
 * removes a remote resource without this description.
 */
export const REMOTE_RESOURCE_DESCRIPTION = 'Made by gnt-ha setup';

/** Finds the connections to Pacemaker Remote nodes. Each has the name of its node. */
export function listRemoteConnections(configuration: XmlElement | undefined): readonly ConfiguredResource[] {
  return listConfiguredResources(configuration).filter(
    ({ type, settings }) => type === 'remote' && settings.attributes.provider === 'pacemaker',
  );
}

/** Returns all primitive resources, including those in clones and groups, with their templates applied. */
export function listConfiguredResources(
  configuration: XmlElement | undefined,
): readonly ConfiguredResource[] {
  const resources = childOf(configuration, 'resources');
  const templates = childrenOf(resources, 'template');

  const found: ConfiguredResource[] = [];
  const collect = (element: XmlElement, containers: readonly XmlElement[]): void => {
    for (const child of element.children) {
      if (child.name === 'primitive') {
        const settings = applyTemplate(child, templates);
        const { id = '', type = '' } = settings.attributes;
        found.push({ id, type, settings, containers });
      } else if (child.name !== 'template') {
        collect(child, [...containers, child]);
      }
    }
  };

  if (resources !== undefined) collect(resources, []);
  return found;
}

function applyTemplate(primitive: XmlElement, templates: readonly XmlElement[]): XmlElement {
  const template = templates.find(({ attributes }) => attributes.id === primitive.attributes.template);
  if (template === undefined) return primitive;

  return {
    name: primitive.name,
    attributes: { ...template.attributes, ...primitive.attributes },
    children: [...template.children, ...primitive.children],
  };
}

/**
 * Whether the CIB has a `ganeti-master` or `ganeti-master-promotable` resource. Without one, our agents must
 * not stop Ganeti's master daemons. The CIB is read from disk, because a host that is cut off from the
 * cluster must decide quickly, and Pacemaker may not answer there.
 */
export async function isMasterResourceConfigured(env: Env): Promise<boolean> {
  return listConfiguredAgents(await readCibConfigurationFromDisk(env)).some(({ type }) =>
    isMasterAgent(type),
  );
}

/**
 * The ID of the `cluster_property_set` in which ganeti-ha stores its own state, as the SAPHanaSR agents do.
 * The set is available on every node, and survives a power failure of all hosts. Pacemaker (2.1.5) ignores
 * property names that it does not know, so changing them starts no resource actions.
 */
export const PROPERTY_SET_ID = 'ganeti-ha-orders';

/**
 * The prefix of all our cluster properties. It prevents name clashes, because all property sets share one
 * namespace in Pacemaker.
 */
export const PROPERTY_PREFIX = 'ganeti-ha-';

/** The property with the format version of all our properties. Without it, they have format 1. */
export const FORMAT_PROPERTY = `${PROPERTY_PREFIX}format`;

type Properties = Readonly<Record<string, string>>;

/** Reads ganeti-ha's cluster properties, converted to the current format. */
export async function queryGanetiHaProperties(env: Env, timeoutMs: number): Promise<Result<Properties>> {
  const stored = await queryStoredProperties(env, timeoutMs);
  return stored.kind === 'ok' ? migrateProperties(stored.value) : stored;
}

/**
 * Reads ganeti-ha's cluster properties from this node's live CIB, as they are stored. cib.xml is not used,
 * because it is outdated if the disk is full.
 */
export async function queryStoredProperties(env: Env, timeoutMs: number): Promise<Result<Properties>> {
  const read = await queryXml(env, ['cibadmin', '--query', '--local', '--scope', 'crm_config'], timeoutMs);
  if (read.kind === 'failed') return read;
  if (read.value.name !== 'crm_config') return failure('cibadmin printed no crm_config');

  const pairs = childrenOf(read.value, 'cluster_property_set')
    .filter(({ attributes }) => attributes.id === PROPERTY_SET_ID)
    .flatMap((set) => childrenOf(set, 'nvpair'))
    .map(({ attributes: { name = '', value = '' } }) => [name, value]);
  return { kind: 'ok', value: Object.fromEntries(pairs) };
}

/** Whether the properties are stored in the current format, which every node then knows. */
export function hasCurrentFormat(properties: Properties): boolean {
  return properties[FORMAT_PROPERTY] === String(getCurrentFormat('properties'));
}

/** Converts the stored properties. `FORMAT_PROPERTY` keeps its value, to show what is stored. */
export function migrateProperties(stored: Properties): Result<Properties> {
  const format = stored[FORMAT_PROPERTY] ?? '1';
  const properties = migrateStored('properties', { ...stored, format: Number(format) });
  if (properties !== undefined) return { kind: 'ok', value: properties as Properties };
  return failure(`the records in Pacemaker have format ${format}, which needs a newer version of ganeti-ha`);
}

const TIMEOUT_MS = 5_000;

/** How our resource agents are set up in Pacemaker. */
export interface AgentConfiguration {
  /** Whether the clone of `ganeti-node` receives notifications. */
  readonly notify: boolean;
  readonly hasRemoteNodes: boolean;
  /** Whether the master role uses `ganeti-master-promotable`. */
  readonly promotable: boolean;
}

/**
 * Reads from the CIB on disk how our agents are configured. If several resources use the same agent, the
 * settings of the running resource are returned.
 *
 * @returns Undefined if there is no CIB, or no `ganeti-node` in it.
 */
export async function readAgentConfiguration(env: Env): Promise<AgentConfiguration | undefined> {
  const configuration = await readCibConfigurationFromDisk(env);
  const agents = listConfiguredAgents(configuration);
  if (!agents.some(({ type }) => isNodeAgent(type))) return undefined;

  const placement = await queryResourcePlacement(env, TIMEOUT_MS);
  const active = new Set(placement?.instances.filter(({ nodes }) => nodes.length > 0).map(({ id }) => id));
  const findUsed = (isType: (type: string) => boolean): ConfiguredResource | undefined => {
    const ofType = agents.filter(({ type }) => isType(type));
    return ofType.find(({ id }) => active.has(id)) ?? ofType[0];
  };

  const containers = findUsed(isNodeAgent)?.containers ?? [];
  return {
    notify: containers.some((container) => isTrue(readNvpairs(container, 'meta_attributes').notify)),
    hasRemoteNodes: listRemoteConnections(configuration).length > 0,
    promotable: findUsed(isMasterAgent)?.type === 'ganeti-master-promotable',
  };
}

function isNodeAgent(type: string): boolean {
  return type === 'ganeti-node';
}

function isMasterAgent(type: string): boolean {
  return type.startsWith('ganeti-master');
}

/**
 * Returns the name/value pairs in an element's sets of one kind, such as `meta_attributes`. Sets with a rule
 * are skipped, because only Pacemaker can evaluate it.
 */
export function readNvpairs(element: XmlElement | undefined, set: string): Readonly<Record<string, string>> {
  const pairs = childrenOf(element, set)
    .filter((pairSet) => childOf(pairSet, 'rule') === undefined)
    .flatMap((pairSet) => childrenOf(pairSet, 'nvpair'));

  const values = new Map<string, string>();
  for (const pair of pairs) {
    const { name, value } = pair.attributes;
    if (name !== undefined && value !== undefined) values.set(name, value);
  }
  return Object.fromEntries(values);
}

/** Whether Pacemaker reads this value as true. */
export function isTrue(value: string | undefined): boolean {
  return value !== undefined && /^(?:true|on|yes|y|1)$/i.test(value);
}

/**
 * Parses one of Pacemaker's durations, such as `20`, `20s`, `500ms`, `1min` or `1h`, into seconds. Returns
 * undefined for any other form, because Pacemaker knows neither days nor a sum such as `1h30m`.
 */
export function parseSeconds(interval: string | undefined): number | undefined {
  const [, count, unit = 's'] = /^(\d+)([hms][a-z]*)?$/.exec(interval ?? '') ?? [];
  const ms = Number(count) === 0 ? 0 : parseDuration(`${count}${unit}`);
  return ms === undefined ? undefined : ms / 1_000;
}

/**
 * Returns the nodes with the master role, except for those on which it has failed and is about to be stopped.
 * Scenario: `a-cold-start-with-a-replaced-master-brings-its-successor-back`.
 */
export function listNodesWithHealthyMasterRole(placement: ResourcePlacement | undefined): readonly string[] {
  return findPacemakerMasters({ instances: placement?.instances.filter(({ failed }) => !failed) ?? [] });
}
