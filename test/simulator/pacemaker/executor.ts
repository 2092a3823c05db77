// Calls the agents on a member: actions, notifications and recurring monitors.

import { runAgent } from '../../../src/ocf/run-agent.ts';
import {
  masterAgentActions,
  nodeAgentActions,
  promotableAgentActions,
} from '../../../src/ocf-actions/actions.ts';
import { type SimProcess, update } from '../world/world.ts';
import {
  type AgentInvocation,
  type CallResult,
  type Cluster,
  type Configuration,
  getAgentName,
  getResourceRecord,
  isAttributeOn,
  listRunningMembers,
  type Member,
  type NotifyLists,
  type Partition,
  RESOURCES,
  type RecurringMonitor,
  type ResourceId,
} from './model.ts';
import { isAsExpected, recordResult } from './results.ts';

/** Returns the actions of ganeti-ha's real agents, by resource. */
export function getRealAgents(masterForm: Cluster['configuration']['masterForm']): Cluster['agents'] {
  return {
    'ganeti-node': nodeAgentActions,
    'ganeti-master': masterForm === 'promotable' ? promotableAgentActions : masterAgentActions,
  };
}

const metadata = (): Promise<string> => Promise.resolve('');

/** Timeouts of the documented configuration. */
const NODE_TIMEOUTS_MS: Timeouts = { start: 60_000, stop: 60_000, monitor: 30_000, notify: 60_000 };

const MASTER_TIMEOUTS_MS = {
  primitive: { start: 300_000, stop: 60_000, monitor: 30_000 },
  promotable: { start: 60_000, stop: 60_000, promote: 300_000, demote: 300_000, monitor: 30_000 },
} as const satisfies Readonly<Record<string, Timeouts>>;

type Timeouts = Readonly<Record<string, number>>;

const DEFAULT_TIMEOUT_MS = 20_000;

/** Time from the DC's request to the start of the agent's process. */
const DISPATCH_MS = 10;

const GENERIC_ERROR = 1;

interface CallOptions {
  readonly intervalMs?: number;
  readonly lists?: NotifyLists;
  /** Called with the new process, so that the caller can kill it. */
  readonly began?: (process: SimProcess) => void;
}

/** Runs one action of a real agent on a host, with the environment variables that Pacemaker would set. */
export async function callAgent(
  cluster: Cluster,
  member: Member,
  resource: ResourceId,
  action: string,
  { intervalMs = 0, lists, began }: CallOptions = {},
): Promise<CallResult> {
  const { world, configuration, faults, agents } = cluster;
  const { run } = member;
  await world.clock.sleep(DISPATCH_MS);
  if (!member.host.on || member.run !== run) return { code: GENERIC_ERROR, reason: 'Pacemaker is gone here' };

  const { masterForm } = configuration;
  const timeouts: Timeouts = resource === 'ganeti-node' ? NODE_TIMEOUTS_MS : MASTER_TIMEOUTS_MS[masterForm];
  const timeoutMs = timeouts[action] ?? DEFAULT_TIMEOUT_MS;
  const facts: AgentInvocation = { node: member.name, resource, action, intervalMs };
  const dieAtStep = faults.dieAtStep?.(facts);
  const name = getAgentName(resource, masterForm);

  let result: CallResult | undefined;
  const beganMs = world.clock.now();
  faults.began?.(facts);
  const handle = world.start(member.host, {
    vars: {
      ...buildCallVariables(member, resource, configuration, { action, intervalMs, timeoutMs }),
      ...(lists === undefined
        ? {}
        : buildNotifyVariables(lists, (node) => toInstanceName(cluster, resource, node))),
    },
    timeoutMs,
    ...(dieAtStep === undefined ? {} : { dieAtStep }),
    run: async (env) => {
      const answer = await runAgent({ name, metadata, ...agents[resource] }, env, [action]);
      await env.sendLog();
      const reason = /(?:.*^ocf-exit-reason:)([^\n]*)/ms.exec(answer.stderr)?.[1] ?? '';
      result = { code: answer.code, reason };
    },
  });
  began?.(handle);

  const ending = await handle.ended;
  const reason = ending === 'timed-out' ? 'timed out' : 'the agent died';
  const ended = ending === 'finished' && result !== undefined ? result : { code: GENERIC_ERROR, reason };
  faults.ended?.({ ...facts, ...ended, how: ending, beganMs });
  return ended;
}

/** Returns the numbered name of a clone instance. Anonymous clones have numbers only in notifications. */
function toInstanceName({ members }: Cluster, resource: ResourceId, node: string): string {
  const id = members.find(({ name }) => name === node)?.id ?? 0;
  return `${resource}:${id - 1}`;
}

/** Notifications of the clone about one operation. The transition waits until all of them have ended. */
export interface NotificationBatch
  extends Pick<NotifyLists, 'type' | 'operation' | 'key' | 'start' | 'stop' | 'active'> {
  readonly to: readonly string[];
}

/**
 * Sends a batch of notifications. As in Pacemaker, results are not recorded, and a lost notification is never
 * repeated.
 */
export async function notifyAll(
  cluster: Cluster,
  partition: Partition,
  batch: NotificationBatch,
): Promise<void> {
  const running = listRunningMembers(partition, cluster.members);
  const { to, ...lists } = batch;
  const all = [...partition.nodes.values()].map(({ member }) => member.name);
  const inactive = [...partition.nodes.values()]
    .filter(({ history }) => !getResourceRecord(history, 'ganeti-node').active)
    .map(({ member }) => member.name);
  const available = running.map(({ name }) => name);
  const allLists: NotifyLists = { ...lists, inactive, available, all };

  await Promise.all(
    running.filter(({ name }) => to.includes(name)).map((member) => notifyMember(cluster, member, allLists)),
  );
}

async function notifyMember(cluster: Cluster, member: Member, lists: NotifyLists): Promise<void> {
  const { type, operation, key } = lists;
  const names = operation === 'stop' ? lists.stop : lists.start;
  const delivery = cluster.faults.notify?.({ node: member.name, type, operation, key, names }) ?? 'deliver';
  const text = `pacemaker: notify ${type}/${operation} ${names.join(' ')} (${key})`;
  if (delivery === 'lose') {
    cluster.world.log(member.host, `${text} lost`);
    return;
  }

  if (delivery === 'twice') cluster.world.log(member.host, `${text} delivered twice`);
  for (let times = delivery === 'twice' ? 2 : 1; times > 0; times--) {
    const call = callAgent(cluster, member, 'ganeti-node', 'notify', { lists });
    member.calls.add(call);
    await call;
    member.calls.delete(call);
  }
}

/** Reports a change, so that a new transition is computed for the partition. */
type ChangeCallback = (partition: Partition) => void;

/**
 * Starts the recurring monitors of active, managed resources, and stops all others. The interval begins when the
 * previous monitor has ended. A failed monitor triggers a new transition in the member's current partition.
 */
export function updateMonitors(cluster: Cluster, member: Member, changed: ChangeCallback): void {
  const { configuration } = cluster;
  const isUnmanaged =
    configuration.maintenanceMode || isAttributeOn(configuration, member.name, 'maintenance');

  for (const resource of RESOURCES) {
    const { active, failed: broken } = getResourceRecord(member.history, resource);
    const isWanted = active && !broken && !isUnmanaged && configuration.configured;
    if (!isWanted) {
      stopMonitor(member, resource);
    } else if (!member.monitors.has(resource)) {
      scheduleMonitor(cluster, member, resource, changed);
    }
  }
}

export function stopMonitors(member: Member): void {
  for (const resource of RESOURCES) stopMonitor(member, resource);
}

/** Cancels a recurring monitor and kills its running call, as Pacemaker's executor does. */
export function stopMonitor(member: Member, resource: ResourceId): void {
  const monitor = member.monitors.get(resource);
  member.monitors.delete(resource);
  monitor?.timer?.cancel();
  monitor?.call?.kill();
}

function scheduleMonitor(
  cluster: Cluster,
  member: Member,
  resource: ResourceId,
  changed: ChangeCallback,
): void {
  const { run, history } = member;
  const intervalMs = getMonitorIntervalMs(cluster, member, resource);
  const monitor: RecurringMonitor = { timer: undefined, call: undefined };
  const isCurrent = (): boolean =>
    member.monitors.get(resource) === monitor && member.run === run && member.history === history;

  monitor.timer = cluster.world.polling.after(intervalMs, async () => {
    if (!isCurrent() || !member.host.on) return;
    const result = await callAgent(cluster, member, resource, 'monitor', {
      intervalMs,
      began: (call) => {
        monitor.call = call;
        if (!isCurrent()) call.kill();
      },
    });
    // The monitor was cancelled meanwhile, so its result is ignored.
    if (!isCurrent()) return;

    if (isAsExpected(result, getResourceRecord(history, resource))) {
      logDegraded(cluster, member, resource, result.reason);
      scheduleMonitor(cluster, member, resource, changed);
      return;
    }

    stopMonitor(member, resource);
    recordResult(cluster, member, resource, 'monitor', result);
    requestTransition(member, changed);
  });
  member.monitors.set(resource, monitor);
}

function requestTransition({ partition }: Member, changed: ChangeCallback): void {
  if (partition !== undefined) changed(partition);
}

/** Returns the monitor interval. The roles of a promotable clone need different ones (20 s and 25 s). */
function getMonitorIntervalMs({ configuration }: Cluster, { history }: Member, resource: ResourceId): number {
  const { monitorMs, masterForm } = configuration;
  const isUnpromoted =
    resource === 'ganeti-master' &&
    masterForm === 'promotable' &&
    !getResourceRecord(history, resource).promoted;
  return isUnpromoted ? monitorMs * 1.25 : monitorMs;
}

/** Logs a degraded state only when its reason changes. */
function logDegraded(
  cluster: Cluster,
  { host, history }: Member,
  resource: ResourceId,
  reason: string,
): void {
  const reasons = lastReasons.get(history) ?? new Map<ResourceId, string>();
  lastReasons.set(history, reasons);
  const last = reasons.get(resource) ?? '';
  reasons.set(resource, reason);

  if (reason === last) return;
  cluster.world.log(host, `pacemaker: ${resource} ${reason === '' ? 'fine again' : `degraded: ${reason}`}`);
}

/** The last logged reason of each resource, by the history of its node. */
const lastReasons = new WeakMap<object, Map<ResourceId, string>>();

/** Returns the environment variables of one agent call, as Pacemaker 2.1.5 sets them. */
function buildCallVariables(
  { name, id, isRemote }: Member,
  resource: ResourceId,
  configuration: Configuration,
  call: { readonly action: string; readonly intervalMs: number; readonly timeoutMs: number },
): Record<string, string> {
  const meta: Record<string, string> = {
    name: call.action,
    timeout: String(call.timeoutMs),
    on_node: name,
    on_node_uuid: String(id),
    ...(call.intervalMs > 0 || call.action === 'monitor' ? { interval: String(call.intervalMs) } : {}),
  };

  const isPromotable = resource === 'ganeti-master' && configuration.masterForm === 'promotable';
  if (resource === 'ganeti-node' || isPromotable) {
    update(meta, {
      clone: String(id - 1),
      clone_max: String(configuration.permanent.size),
      clone_node_max: '1',
      notify: String(configuration.cloneNotify && !isPromotable),
      globally_unique: 'false',
      ...(isPromotable ? { promotable: 'true', promoted_max: '1', promoted_node_max: '1' } : {}),
    });
  }

  return {
    OCF_ROOT: '/usr/lib/ocf',
    OCF_RA_VERSION_MAJOR: '1',
    OCF_RA_VERSION_MINOR: '1',
    OCF_RESOURCE_INSTANCE: resource,
    OCF_RESOURCE_TYPE: getAgentName(resource, configuration.masterForm),
    OCF_RESOURCE_PROVIDER: 'ganeti',
    OCF_RESKEY_crm_feature_set: '3.16.1',
    HA_LOGFACILITY: 'daemon',
    PCMK_service: isRemote ? 'pacemaker-remoted' : 'pacemaker-execd',
    ...toMetaVariables('', meta),
  };
}

/**
 * Returns the environment variables of a notification. Pacemaker passes an empty list as one blank. The n-th
 * node name belongs to the n-th resource.
 */
function buildNotifyVariables(
  lists: NotifyLists,
  instanceOf: (node: string) => string,
): Record<string, string> {
  const { type, operation, key } = lists;
  const variables: Record<string, string> = {
    type,
    operation,
    key_type: type === 'pre' ? 'pre' : 'confirmed-post',
    key_operation: key,
    inactive_resource: joinNames(lists.inactive.map(instanceOf)),
    available_uname: joinNames(lists.available),
    all_uname: joinNames(lists.all),
  };

  const pairs = { start: lists.start, stop: lists.stop, active: lists.active, promote: [], demote: [] };
  const roles = { promoted: [], master: [], unpromoted: lists.active, slave: lists.active };
  for (const [list, nodes] of Object.entries({ ...pairs, ...roles })) {
    variables[`${list}_resource`] = joinNames(nodes.map(instanceOf));
    variables[`${list}_uname`] = joinNames(nodes);
  }
  return toMetaVariables('notify_', variables);
}

function toMetaVariables(prefix: string, values: Readonly<Record<string, string>>): Record<string, string> {
  return Object.fromEntries(
    Object.entries(values).map(([key, value]) => [`OCF_RESKEY_CRM_meta_${prefix}${key}`, value]),
  );
}

function joinNames(words: readonly string[]): string {
  return words.length === 0 ? ' ' : words.join(' ');
}
