// Reads the state of the cluster from crm_mon: quorum, nodes and the fencing history.

import type { Result } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { describeCommandFailure } from '../env/tools.ts';
import { GANETI_NAME_ATTRIBUTE, normalizeNodeNameCase } from '../ganeti/names.ts';
import { CRM_MON_COMMAND, readGanetiNameAttributes } from './cib.ts';
import { adjustFenceEventForDelay, type FencingAttempt, readFencingDelayRecords } from './fencing-delays.ts';
import { isCleanlyDown } from './node-flags.ts';
import { childOf, childrenOf, parseXml, queryXml, type XmlElement } from './xml.ts';

/** The state of the whole cluster, from one call of `crm_mon` on this node. */
export interface ClusterState {
  /** Whether this partition has quorum. The value is false while no DC is elected. */
  readonly quorum: boolean;
  /** The Pacemaker name of the Designated Controller, if one is elected. */
  readonly dc: string | undefined;
  readonly stonithEnabled: boolean;
  /** Whether the whole cluster is in maintenance mode, in which Pacemaker 2.1.5 does not even fence. */
  readonly maintenanceMode: boolean;
  /**
   * Whether the fencer answered. If it did not, an empty `fenceEvents` does not mean that no node was fenced.
   */
  readonly fenceHistoryKnown: boolean;
  readonly nodes: readonly PacemakerNode[];
  readonly fenceEvents: readonly FenceEvent[];
  /** The entries of the fencing history that switch a node on, if there are any. `fenceEvents` omits them. */
  readonly powerOnEvents?: readonly FenceEvent[];
}

/** A node as `crm_mon` reports it. */
export interface PacemakerNode {
  /**
   * The node's name in Pacemaker. It can differ from the Ganeti name, so match the two names only with the
   * helpers in ganeti/names.ts.
   */
  readonly name: string;
  readonly id: string;
  /** The node type: `member`, `remote`, `guest`, `ping`, or one that a later Pacemaker adds. */
  readonly type: string;
  /**
   * Whether Pacemaker lists the node as online.
   *
   * An online node may be unusable. With fencing enabled, it only has to be a Corosync member in the CIB.
   */
  readonly online: boolean;
  /**
   * Whether the node is joining, or runs Corosync after a clean stop of Pacemaker. The host is up in both
   * cases.
   */
  readonly pending: boolean;
  /** Whether Pacemaker wants to fence the node, even if it cannot do so. */
  readonly unclean: boolean;
  readonly standby: boolean;
  readonly maintenance: boolean;
  readonly shutdown: boolean;
  /** Whether Pacemaker expects the node to be a member. A clean shutdown and a fencing both clear this. */
  readonly expectedUp: boolean;
  /**
   * Whether the node was fenced, and the cluster has not reconnected to it since. Set only for remote nodes.
   */
  readonly fencedSinceConnected?: boolean;
  /**
   * The node attributes. crm_mon prints them only for online nodes (pe_output.c, node_attribute_list;
   * Pacemaker 2.1.5 and 3.0.2). `ganeti-name` is known for all nodes, from the CIB on disk.
   */
  readonly attributes: Readonly<Record<string, string>>;
}

/** An entry of Pacemaker's fencing history. */
export interface FenceEvent extends FencingAttempt {
  /**
   * An ID for the fencing event, valid on this host. It stays the same if the time zone, daylight saving time
   * or Pacemaker's version changes.
   */
  readonly id: string;
  /** The name of the fenced node, spelled exactly as in Pacemaker's node list (`ClusterState.nodes`). */
  readonly target: string;
  /** The requested action: `off`, `reboot`, `on`, or another action of the fence agent. */
  readonly action: string;
  readonly origin: string;
  readonly delegate?: string;
  /** The completion time as crm_mon prints it. A pending fencing has none. */
  readonly completed?: string;
  readonly exitReason?: string;
}

/** The result of `queryClusterState`. With `unavailable`, nothing is known about any node. */
export type ClusterStateAnswer = Result<
  ClusterState,
  {
    readonly kind: 'unavailable';
    readonly message: string;
    /** Set if Pacemaker does not run on this host, as opposed to one that hangs or answers with an error. */
    readonly isStopped?: true;
  }
>;

/**
 * Parses a `fence_event` element. Returns undefined if it has no target, action or known status, and so
 * proves nothing.
 */
function readFenceEvent(element: XmlElement): FenceEvent | undefined {
  const { target, action, client = '', origin = '', delegate, completed } = element.attributes;
  const status = (['success', 'failed', 'pending'] as const).find(
    (word) => word === element.attributes.status,
  );
  const exitReason = element.attributes['exit-reason'];
  if (!target || !action || !status) return undefined;

  const completedMs = completed === undefined ? undefined : parseFencingCompletionTime(completed);
  return {
    id: [target, action, origin, client, identityOfTime(completed, completedMs)].join('|'),
    target,
    action,
    status,
    client,
    origin,
    ...(delegate === undefined ? {} : { delegate }),
    ...(completed === undefined ? {} : { completed }),
    ...(completedMs === undefined ? {} : { completedMs }),
    ...(exitReason === undefined ? {} : { exitReason }),
  };
}

/**
 * Returns the part of a fencing event's ID that stands for its completion time.
 *
 * The time is rounded down to whole seconds to keep the ID stable: Pacemaker 3.0 prints fractions of a second
 * and 2.1.5 does not, and a fencer that got the event from another host may lack the fraction too.
 */
function identityOfTime(completed: string | undefined, completedMs: number | undefined): string {
  if (completed === undefined) return 'pending';
  return completedMs === undefined ? completed : String(Math.floor(completedMs / 1000));
}

/**
 * Parses the completion time of a fencing into milliseconds since the epoch, or undefined for an unknown
 * format.
 *
 * Examples: `2024-05-01 10:20:30Z`, `2024-05-01 12:20:30 +02:00`, `2024-05-01 10:20:30.123456Z`.
 */
export function parseFencingCompletionTime(text: string): number | undefined {
  const match = /^(\d{4}-\d\d-\d\d)[ T](\d\d:\d\d:\d\d)(\.\d{1,3})?\d* ?(Z|[+-]\d\d:\d\d)$/.exec(text.trim());
  if (match === null) return undefined;

  const [, date, time, fraction = '', zone] = match;
  const ms = Date.parse(`${date}T${time}${fraction}${zone}`);
  return Number.isNaN(ms) ? undefined : ms;
}

/**
 * The arguments that make crm_mon print only the sections that we read. After `--exclude=all`, `fencing` must
 * be included by name: with `--fence-history` alone, Pacemaker 2.1.5 prints no events at all.
 */
const ARGS = [
  ...CRM_MON_COMMAND.slice(1),
  '--include=dc,options,nodes,attributes,fencing',
  '--fence-history=3',
];

/** `CRM_EX_DISCONNECT` in Pacemaker's results.h. */
const EXIT_NOT_CONNECTED = 102;

/**
 * Asks Pacemaker on this node for the state of the cluster. Returns `unavailable` after a timeout,
 * an error such as exit code 102 (not connected), or output that cannot be read.
 */
export async function queryClusterState(env: Env, timeoutMs: number): Promise<ClusterStateAnswer> {
  // crm_mon runs in UTC, because the ID of a fencing event contains the printed time.
  const outcome = await env.run({ program: 'crm_mon', args: ARGS, timeoutMs, env: { TZ: 'UTC' } });
  if (outcome.kind !== 'exited' || outcome.code !== 0) {
    const message = `crm_mon did not report the state of the cluster: ${describeCommandFailure(outcome)}`;
    const isStopped = outcome.kind === 'exited' && outcome.code === EXIT_NOT_CONNECTED;
    return { kind: 'unavailable', message, ...(isStopped && { isStopped }) };
  }

  const answer = await parseClusterState(outcome.stdout, await readGanetiNameAttributes(env));
  if (answer.kind !== 'ok') return answer;

  const state = { ...answer.value, fenceEvents: applyHolds(env, answer.value.fenceEvents) };
  return hasRemoteNodes(answer) ? await addRemoteStatus(env, state, timeoutMs) : { kind: 'ok', value: state };
}

function unavailable(message: string): ClusterStateAnswer {
  return { kind: 'unavailable', message };
}

function applyHolds(env: Env, events: readonly FenceEvent[]): readonly FenceEvent[] {
  if (events.length === 0) return events;

  const holds = readFencingDelayRecords(env);
  const nowMs = env.clock.now();
  return events.flatMap((event) => adjustFenceEventForDelay(event, holds.get(event.target), nowMs));
}

/**
 * Whether the cluster has Pacemaker Remote nodes. They join and leave without a new Corosync ring, so an
 * unchanged ring does not prove that the same nodes are still up.
 */
export function hasRemoteNodes(answer: ClusterStateAnswer | undefined): boolean {
  return answer?.kind === 'ok' && answer.value.nodes.some(({ type }) => type === 'remote');
}

const STATUS_ARGS = ['--query', '--xpath', '/cib/status/node_state', '--no-children'] as const;

/**
 * Adds to each remote node whether it is connected or was fenced, from the CIB's status section.
 *
 * A fencing sets `node_fenced` to its time, and each new connection resets it to 0 (controld_remote_ra.c,
 * remote_node_up). The connection state comes from `in_ccm`, because crm_mon shows a dead remote node as
 * online while a member tries to reconnect.
 */
async function addRemoteStatus(
  env: Env,
  state: ClusterState,
  timeoutMs: number,
): Promise<ClusterStateAnswer> {
  const read = await queryXml(env, ['cibadmin', ...STATUS_ARGS], timeoutMs);
  if (read.kind === 'failed') {
    return unavailable(`the state of the remote nodes is not known: ${read.message}`);
  }

  const root = read.value;
  const entries = new Map([root, ...root.children].map(({ attributes }) => [attributes.uname, attributes]));
  const nodes = state.nodes.map((node) => {
    if (node.type !== 'remote') return node;

    const { in_ccm: connected, node_fenced: fenced } = entries.get(node.name) ?? {};
    // For a connected node, `in_ccm` is:
    // - `true` before Pacemaker 2.1.7;
    // - a timestamp since 2.1.7;
    // - 0 in 3.0.0. The node then counts as connected if `node_fenced` is 0.
    const isConnected = connected === '0' ? fenced === '0' : connected === 'true' || Number(connected) > 0;
    const online = node.online && isConnected;
    return { ...node, online, pending: node.pending && online, fencedSinceConnected: Number(fenced) > 0 };
  });

  return { kind: 'ok', value: { ...state, nodes } };
}

/**
 * Parses the output of `crm_mon --output-as=xml` from Pacemaker 2.1 or 3.0.
 *
 * @param ganetiNames The permanent attribute `ganeti-name` by Pacemaker name, which crm_mon omits for offline
 *   nodes.
 */
export async function parseClusterState(
  xml: string,
  ganetiNames: ReadonlyMap<string, string> = new Map(),
): Promise<ClusterStateAnswer> {
  const root = await parseXml(xml);
  const defect = findDefect(root);
  if (defect !== undefined) return unavailable(`crm_mon's output could not be used: ${defect}`);
  return { kind: 'ok', value: readState(root, ganetiNames) };
}

/**
 * The flags that determine a node's state. Each is required, because a missing one must not count as false.
 */
const STATE_FLAGS = ['online', 'pending', 'unclean', 'expected_up'];

/** Returns why the output of crm_mon is unusable, or undefined if it is complete. */
function findDefect(root: XmlElement | undefined): string | undefined {
  if (root?.name !== 'pacemaker-result') return 'no pacemaker-result element';

  const status = childOf(root, 'status')?.attributes;
  if (status?.code !== '0') return `status ${status?.code}: ${status?.message}`;

  const nodes = childOf(root, 'nodes');
  if (nodes === undefined || childOf(childOf(root, 'summary'), 'cluster_options') === undefined) {
    return 'the list of nodes or the cluster options are missing';
  }

  for (const { attributes } of childrenOf(nodes, 'node')) {
    if (!attributes.name) return 'a node without a name';
    const flag = STATE_FLAGS.find((name) => attributes[name] !== 'true' && attributes[name] !== 'false');
    if (flag !== undefined) return `node ${attributes.name}: ${flag} is ${attributes[flag] ?? 'missing'}`;
  }
  return undefined;
}

function readState(root: XmlElement | undefined, ganetiNames: ReadonlyMap<string, string>): ClusterState {
  const summary = childOf(root, 'summary');
  const dc = childOf(summary, 'current_dc')?.attributes;
  const options = childOf(summary, 'cluster_options')?.attributes ?? {};
  const hasDc = dc?.present === 'true';

  const attributes = childrenOf(childOf(root, 'node_attributes'), 'node');
  const nodes = childrenOf(childOf(root, 'nodes'), 'node').map((node) =>
    readNode(node, attributes, ganetiNames),
  );
  const listed = nodes.map(({ name }) => name);

  // `fence_history` is missing if there are no events. If the fencer did not answer, its status is not 0
  // (st_output.c, full_history_xml).
  const history = childOf(root, 'fence_history');
  const events = childrenOf(history, 'fence_event')
    .map(readFenceEvent)
    .filter((event) => event !== undefined)
    .map((event) => ({ ...event, target: normalizeNodeNameCase(listed, event.target) }));
  const powerOnEvents = events.filter(({ action }) => action === 'on');

  return {
    quorum: hasDc && dc.with_quorum === 'true',
    dc: hasDc ? dc.name : undefined,
    // Pacemaker 3.0.2 has renamed stonith-enabled to fencing-enabled, and deprecates the old name.
    stonithEnabled: (options['fencing-enabled'] ?? options['stonith-enabled']) === 'true',
    maintenanceMode: options['maintenance-mode'] === 'true',
    nodes,
    fenceHistoryKnown: (history?.attributes.status ?? '0') === '0',
    fenceEvents: events.filter((event) => event.action !== 'on' && !isAbandoned(event, nodes)),
    ...(powerOnEvents.length > 0 && { powerOnEvents }),
  };
}

/**
 * Whether a pending fencing was requested by a DC that has since been fenced or shut down. Nothing continues such
 * a request, but it stays in the history until that node rejoins (observed with Pacemaker 3.0.0). The next DC
 * makes its own request if one is still needed.
 */
function isAbandoned({ status, client, origin }: FenceEvent, nodes: readonly PacemakerNode[]): boolean {
  const requester = nodes.find(({ name }) => name === origin);
  const isRequesterGone = requester !== undefined && isCleanlyDown(requester);

  return status === 'pending' && client.startsWith('pacemaker-controld') && isRequesterGone;
}

function readNode(
  node: XmlElement,
  attributes: readonly XmlElement[],
  ganetiNames: ReadonlyMap<string, string>,
): PacemakerNode {
  const { name = '', id, type, ...flags } = node.attributes;

  const attributeList = attributes.find((element) => element.attributes.name === name);
  const pairs = childrenOf(attributeList, 'attribute').map((pair) => [
    pair.attributes.name ?? '',
    pair.attributes.value ?? '',
  ]);
  const ganetiName = ganetiNames.get(name);
  if (ganetiName !== undefined) pairs.unshift([GANETI_NAME_ATTRIBUTE, ganetiName]);

  return {
    name,
    id: id ?? '',
    // crm_mon also gives the type `remote` to guest nodes (virtual machines and containers). They get their
    // own type here, because unlike real remote nodes they are not fenced by a fence device.
    type: node.attributes.id_as_resource === undefined ? (type ?? '') : 'guest',
    online: flags.online === 'true',
    pending: flags.pending === 'true',
    unclean: flags.unclean === 'true',
    expectedUp: flags.expected_up === 'true',
    standby: flags.standby === 'true',
    maintenance: flags.maintenance === 'true',
    shutdown: flags.shutdown === 'true',
    attributes: Object.fromEntries(pairs),
  };
}
