import type { Agent } from '../ocf/run-agent.ts';
import type { CallResult } from './pacemaker-controller.ts';
import type { SimHost, SimProcess, Timer, World } from './world.ts';
import { update } from './world.ts';

export type ResourceId = 'ganeti-node' | 'ganeti-master';

export const RESOURCES: readonly ResourceId[] = ['ganeti-node', 'ganeti-master'];

/** A recurring monitor that waits for its next run, or is running. */
export interface RecurringMonitor {
  timer: Timer | undefined;
  call: SimProcess | undefined;
}

/** What Pacemaker has recorded about a resource on a node. */
export interface ResourceRecord {
  probed: boolean;
  active: boolean;
  /** Used only by the promotable form. */
  promoted: boolean;
  /** Needs recovery: it is stopped, then started on this or another node. */
  failed: boolean;
  /** The node has to be fenced. Without fencing the resource is blocked. */
  stopFailed: boolean;
  failCount: number;
  lastFailureMs: number;
  /** The exit code excludes this node until a cleanup (2, 4, 5). */
  banned: boolean;
  /** The exit code excludes all nodes (6). */
  fatal: boolean;
}

type History = Map<ResourceId, ResourceRecord>;

/** A node in the status section, as the DC of one partition sees it. */
export interface NodeStatus {
  readonly member: Member;
  /** False if the cluster has not seen the node since its last complete shutdown. Then startup-fencing applies. */
  seen: boolean;
  inCcm: boolean;
  crmd: boolean;
  join: 'down' | 'pending' | 'member';
  expected: 'down' | 'member';
  shutdown: boolean;
  history: History;
  /** The rest is for remote nodes. The last connection: to which start of the daemon, and when it last answered. */
  connection?: { readonly run: number; readonly heardMs: number };
  /** A member tries to connect. crm_mon shows the node as online meanwhile. */
  connecting?: boolean;
  /** Fenced since the last connection. */
  fenced?: boolean;
}

/** Pacemaker on one host. */
export interface Member {
  readonly host: SimHost;
  readonly name: string;
  readonly id: number;
  /** It runs Pacemaker Remote, and no corosync. */
  readonly isRemote: boolean;
  pacemaker: 'stopped' | 'starting' | 'running';
  /** Counts the starts. A callback compares it, so that it does not act on a later start. */
  run: number;
  startedMs: number;
  partition: Partition | undefined;
  /** What Pacemaker's executor on this host knows. Each start of Pacemaker gets a new object. */
  history: History;
  readonly monitors: Map<ResourceId, RecurringMonitor>;
  /** Running agent calls, except recurring monitors. */
  readonly calls: Set<Promise<unknown>>;
  /** Transient node attributes. */
  readonly attributes: Map<string, string>;
  fencings: FencingEvent[];
  /** Property sets of other programs, in this node's copy of the configuration. Only replaced as a whole. */
  properties: {
    readonly version: number;
    readonly sets: ReadonlyMap<string, ReadonlyMap<string, string>>;
  };
}

export interface FencingEvent {
  readonly target: string;
  readonly action: string;
  readonly client: string;
  readonly origin: string;
  readonly delegate: string;
  status: 'pending' | 'success' | 'failed';
  /** Milliseconds since the epoch, by the clock of the host that requested the fencing. */
  completedMs: number | undefined;
}

/** The hosts of a partition, and what they knew about all nodes. */
export interface PartitionSnapshot {
  readonly hosts: readonly SimHost[];
  readonly nodes: ReadonlyMap<string, NodeStatus>;
}

/** Hosts that can reach each other, with one DC and one view of all nodes. */
export interface Partition {
  sequence: number;
  hosts: readonly SimHost[];
  quorate: boolean;
  dc: Member | undefined;
  readonly nodes: Map<string, NodeStatus>;
  /** Another partition has replaced this one. */
  over: boolean;
  /** Increases with every change that `crm_mon` shows. Its output is cached by this number. */
  version: number;
  planning: boolean;
  /** The running plan was computed from an outdated state. */
  stale: boolean;
  timer: Timer | undefined;
  recheck: Timer | undefined;
  /** Failed fencing attempts, by target. */
  readonly attempts: Map<string, number>;
  readonly fencingNow: Map<string, Promise<boolean>>;
  /** The state before the last membership change, for hosts that are no longer in this partition. */
  split: PartitionSnapshot | undefined;
  /** The node on which the fence device of each host runs. */
  devices: ReadonlyMap<string, string>;
  crmMon: { readonly key: string; readonly text: string } | undefined;
}

interface Rule {
  readonly resource: ResourceId;
  readonly node: string;
  readonly score: 'prefer' | 'ban';
}

/** The configuration section. The whole cluster shares it. */
export interface Configuration {
  /** There is one fence device for each host. */
  readonly fenceDevices: boolean;
  stonithEnabled: boolean;
  stonithAction: 'off' | 'reboot';
  concurrentFencing: boolean;
  startupFencing: boolean;
  noQuorumPolicy: 'stop' | 'ignore' | 'freeze';
  maintenanceMode: boolean;
  configured: boolean;
  masterForm: 'primitive' | 'promotable';
  cloneNotify: boolean;
  monitorMs: number;
  /** After so many failures, the master role does not run on the node any more. */
  migrationThreshold: number;
  readonly parameters: Record<ResourceId, Readonly<Record<string, string>>>;
  readonly disabled: Set<ResourceId>;
  rules: readonly Rule[];
  /** Permanent node attributes, including `standby` and `maintenance`. */
  readonly permanent: Map<string, Map<string, string>>;
  epoch: number;
}

interface NotifyFacts {
  readonly node: string;
  readonly type: 'pre' | 'post';
  readonly operation: 'start' | 'stop';
  readonly key: string;
  /** The nodes that start or stop, as far as the notification names them. */
  readonly names: readonly string[];
}

export interface CallFacts {
  readonly node: string;
  readonly resource: ResourceId;
  readonly action: string;
  readonly intervalMs: number;
}

/** An agent call that has ended, by itself or by force. */
export interface EndedCall extends CallFacts {
  readonly how: 'finished' | 'killed' | 'timed-out';
  readonly code: number;
  readonly reason: string;
  /** Start of the process, without the time to dispatch it. */
  readonly beganMs: number;
}

/** Faults that tests inject, and callbacks that inform tests. May be changed while the scenario runs. */
interface Faults {
  began?: (call: CallFacts) => void;
  ended?: (call: EndedCall) => void;
  notify?: (facts: NotifyFacts) => 'deliver' | 'lose' | 'twice';
  /** The agent dies instead of its n-th step. */
  dieAtStep?: (facts: CallFacts) => number | undefined;
  /** For the simulated command line programs of Pacemaker. */
  program?: (host: SimHost, program: string) => 'hang' | 'fail' | undefined;
  /** `effect`: whether the power is really switched. The default is the value of `ok`. */
  fence?: (
    target: string,
    attempt: number,
  ) => { readonly ok: boolean; readonly ms?: number; readonly effect?: boolean } | undefined;
}

/** State that all parts of the simulated Pacemaker share. */
export interface Cluster {
  readonly world: World;
  readonly members: readonly Member[];
  readonly configuration: Configuration;
  readonly agents: Readonly<Record<ResourceId, Pick<Agent, 'actions' | 'giveUp'>>>;
  readonly faults: Faults;
  readonly fenceMs: number;
  readonly dcDeadtimeMs: number;
  /** Writes each notification to the scenario log. */
  readonly logNotifications: boolean;
}

/** The status section looks the same for a node that was never seen and for a node that was fenced. */
export function downStatus(): Pick<
  NodeStatus,
  'inCcm' | 'crmd' | 'join' | 'expected' | 'shutdown' | 'history'
> {
  return {
    inCcm: false,
    crmd: false,
    join: 'down',
    expected: 'down',
    shutdown: false,
    history: newHistory(),
  };
}

export function newHistory(): History {
  return new Map(RESOURCES.map((resource) => [resource, emptyRecord()]));
}

function emptyRecord(): ResourceRecord {
  return {
    probed: false,
    active: false,
    promoted: false,
    failed: false,
    stopFailed: false,
    failCount: 0,
    lastFailureMs: 0,
    banned: false,
    fatal: false,
  };
}

export function copyHistory(history: History): History {
  return new Map([...history].map(([resource, recorded]) => [resource, { ...recorded }]));
}

export function getRecord(history: History, resource: ResourceId): ResourceRecord {
  const recorded = history.get(resource);
  if (recorded === undefined) throw new Error(`nothing is recorded of ${resource}`);
  return recorded;
}

/** Must be called after each change that `crm_mon` shows. */
export function markChanged(partition: Partition): void {
  partition.version++;
}

/** Members of the partition on which Pacemaker runs. */
export function runningMembers(partition: Partition, members: readonly Member[]): readonly Member[] {
  return members.filter((one) => one.partition === partition && one.pacemaker === 'running' && one.host.on);
}

/** The same without remote nodes. Only these can be DC or fence a node. */
export function fullMembers(partition: Partition, members: readonly Member[]): readonly Member[] {
  return runningMembers(partition, members).filter(({ isRemote }) => !isRemote);
}

/** A dead DC is still listed until corosync reports its loss, but it decides nothing. */
export function hasLivingDc({ dc }: Partition): boolean {
  return dc?.host.on === true && dc.pacemaker === 'running';
}

export function isAttributeOn(configuration: Configuration, node: string, attribute: string): boolean {
  const value = configuration.permanent.get(node)?.get(attribute);
  return value === 'on' || value === 'true';
}

export interface PacemakerOptions {
  /** Names of the Pacemaker Remote nodes. */
  readonly remote?: readonly string[];
  readonly stonithEnabled?: boolean;
  readonly stonithAction?: 'off' | 'reboot';
  readonly concurrentFencing?: boolean;
  readonly startupFencing?: boolean;
  /** The resources of the documented configuration exist from the start. */
  readonly configured?: boolean;
  /** The form of the master role: the documented primitive, or the promotable clone. */
  readonly masterForm?: 'primitive' | 'promotable';
  /** `notify=true` on the clone. */
  readonly cloneNotify?: boolean;
  readonly monitorMs?: number;
  /** For the master role. The default is 3, as documented. */
  readonly migrationThreshold?: number;
  /** Resource parameters (`OCF_RESKEY_…`). */
  readonly parameters?: {
    readonly node?: Readonly<Record<string, string>>;
    readonly master?: Readonly<Record<string, string>>;
  };
  /** Sets the permanent node attribute `ganeti-name` on each node. */
  readonly ganetiNameAttributes?: boolean;
  readonly twoNode?: boolean;
  readonly waitForAll?: boolean;
  readonly lastManStanding?: boolean;
  readonly tokenMs?: number;
  readonly dcDeadtimeMs?: number;
  /** How long a fence device takes. */
  readonly fenceMs?: number;
  /** Starts corosync and Pacemaker when a host boots. This is the default. */
  readonly startAtBoot?: boolean;
  /** Replaces the real agents, for tests of this model. */
  readonly agents?: Partial<Cluster['agents']>;
  readonly faults?: Faults;
  readonly logNotifications?: boolean;
}

/** Controls the simulated Pacemaker and shows its state. Node names are Pacemaker's. */
export interface SimPacemaker {
  setStandby(node: string, on: boolean): void;
  setNodeMaintenance(node: string, on: boolean): void;
  setMaintenanceMode(on: boolean): void;
  setStonithEnabled(on: boolean): void;
  setNoQuorumPolicy(policy: Configuration['noQuorumPolicy']): void;
  /** Adds the resources, if `configured` was false. */
  configure(): void;
  /** Shuts Pacemaker down cleanly, and then corosync, unless `corosync` is false. */
  stop(node: string, options?: { readonly corosync?: boolean }): void;
  start(node: string): void;
  /** Kills all daemons of Pacemaker. Corosync continues to run. */
  kill(node: string): void;
  /** Kills corosync, and Pacemaker ends with it. The host continues to run. */
  killWithCorosync(node: string): void;
  /** Shuts down Pacemaker, then corosync, then the host. */
  shutdownHost(node: string): void;
  disable(resource: ResourceId): void;
  enable(resource: ResourceId): void;
  move(resource: ResourceId, node: string): void;
  ban(resource: ResourceId, node: string): void;
  /** Removes the constraints that `move` and `ban` have added. */
  clear(resource: ResourceId): void;
  /** Forgets failures on all nodes and probes failed resources again. Default: all resources. */
  cleanup(resource?: ResourceId): void;
  /** Like `cleanup`, but probes all resources again, also healthy ones. */
  refresh(resource?: ResourceId): void;
  updateParameters(resource: ResourceId, parameters: Readonly<Record<string, string>>): void;
  setAttribute(node: string, name: string, value: string | undefined): void;
  setPermanentAttribute(node: string, name: string, value: string | undefined): void;
  /** Runs `stonith_admin --fence` or `--reboot` on the member `by`. */
  fence(node: string, by: string, action?: 'off' | 'reboot' | 'on'): void;
  /** Runs `stonith_admin --confirm TYPED` on the member `by`. */
  confirm(node: string, by: string, typed?: string): void;
  readonly faults: Faults;
  /** Where the master role and the clone run, according to the nodes that run them. */
  masterOn(): readonly string[];
  cloneOn(): readonly string[];
  /** Whether `node` is in the same partition as `seenBy`. */
  isMember(node: string, seenBy: string): boolean;
  hasQuorum(node: string): boolean;
  dcOf(node: string): string | undefined;
  crmMon(node: string): string | undefined;
}

/** The configuration at the start of the scenario. */
export function makeConfiguration(options: PacemakerOptions, hosts: readonly SimHost[]): Configuration {
  const names = options.ganetiNameAttributes === true;
  return {
    fenceDevices: options.stonithEnabled ?? true,
    stonithEnabled: options.stonithEnabled ?? true,
    stonithAction: options.stonithAction ?? 'off',
    concurrentFencing: options.concurrentFencing ?? true,
    startupFencing: options.startupFencing ?? true,
    noQuorumPolicy: 'stop',
    maintenanceMode: false,
    configured: options.configured ?? true,
    masterForm: options.masterForm ?? 'primitive',
    cloneNotify: options.cloneNotify ?? true,
    monitorMs: options.monitorMs ?? 20_000,
    migrationThreshold: options.migrationThreshold ?? 3,
    parameters: {
      'ganeti-node': options.parameters?.node ?? {},
      'ganeti-master': options.parameters?.master ?? {},
    },
    disabled: new Set(),
    rules: [],
    permanent: new Map(
      hosts.map(({ name, ganetiName }) => [name, new Map(names ? [['ganeti-name', ganetiName]] : [])]),
    ),
    epoch: 1,
  };
}

/** Content of a notification. All lists contain node names. */
export interface NotifyLists {
  readonly type: 'pre' | 'post';
  readonly operation: 'start' | 'stop';
  readonly key: 'start' | 'running' | 'stop' | 'stopped' | 'stonith';
  readonly start: readonly string[];
  readonly stop: readonly string[];
  readonly active: readonly string[];
  readonly inactive: readonly string[];
  readonly available: readonly string[];
  readonly all: readonly string[];
}

/** Environment variables of one agent call, as Pacemaker 2.1.5 sets them. */
export function callVariables(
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
  const promotable = resource === 'ganeti-master' && configuration.masterForm === 'promotable';
  if (resource === 'ganeti-node' || promotable) {
    update(meta, {
      clone: String(id - 1),
      clone_max: String(configuration.permanent.size),
      clone_node_max: '1',
      notify: String(configuration.cloneNotify && !promotable),
      globally_unique: 'false',
      ...(promotable ? { promotable: 'true', promoted_max: '1', promoted_node_max: '1' } : {}),
    });
  }
  const parameters = Object.entries(configuration.parameters[resource]);
  return {
    OCF_ROOT: '/usr/lib/ocf',
    OCF_RA_VERSION_MAJOR: '1',
    OCF_RA_VERSION_MINOR: '1',
    OCF_RESOURCE_INSTANCE: resource,
    OCF_RESOURCE_TYPE: agentName(resource, configuration.masterForm),
    OCF_RESOURCE_PROVIDER: 'ganeti',
    OCF_RESKEY_crm_feature_set: '3.16.1',
    HA_LOGFACILITY: 'daemon',
    PCMK_service: isRemote ? 'pacemaker-remoted' : 'pacemaker-execd',
    ...Object.fromEntries(parameters.map(([key, value]) => [`OCF_RESKEY_${key}`, value])),
    ...prefixed('', meta),
  };
}

/** Pacemaker passes an empty list as one blank. The n-th node name belongs to the n-th resource. */
export function notifyVariables(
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
  return prefixed('notify_', variables);
}

function prefixed(what: string, values: Readonly<Record<string, string>>): Record<string, string> {
  return Object.fromEntries(
    Object.entries(values).map(([key, value]) => [`OCF_RESKEY_CRM_meta_${what}${key}`, value]),
  );
}

function joinNames(words: readonly string[]): string {
  return words.length === 0 ? ' ' : words.join(' ');
}

export function agentName(resource: ResourceId, form: Configuration['masterForm']): string {
  return resource === 'ganeti-master' && form === 'promotable' ? 'ganeti-master-promotable' : resource;
}

/** State of a node, as the scheduler computes it and `crm_mon` prints it (test/fixtures/crm_mon). */
export interface NodeFlags {
  /** With fencing: the status section lists the node in corosync's membership. */
  readonly online: boolean;
  readonly pending: boolean;
  readonly unclean: boolean;
  readonly standby: boolean;
  readonly maintenance: boolean;
  readonly shutdown: boolean;
  readonly expectedUp: boolean;
  /** The membership of the node allows resources to run there. */
  readonly usable: boolean;
  /** Resources that are recorded as active here still count: the node is a member, or its death is not confirmed. */
  readonly counts: boolean;
}

export function flagsOf(status: NodeStatus, configuration: Configuration): NodeFlags {
  const { stonithEnabled, startupFencing } = configuration;
  const { inCcm, crmd, join, expected, seen } = status;
  const stoppedCleanly = inCcm && !crmd && expected === 'down';
  const member = inCcm && crmd && join === 'member';
  const stopFailed = RESOURCES.some((resource) => getRecord(status.history, resource).stopFailed);
  const gone = seen ? !(inCcm && crmd) && expected === 'member' : startupFencing;
  const unclean = stonithEnabled && (gone || stopFailed);
  return {
    online: stonithEnabled ? inCcm : member,
    pending: stoppedCleanly || (inCcm && crmd && join !== 'member'),
    unclean,
    // Pacemaker 2.1.5 also shows standby for a node on which Pacemaker is stopped (pacemaker-stopped.xml).
    standby: stoppedCleanly || isAttributeOn(configuration, status.member.name, 'standby'),
    maintenance: isAttributeOn(configuration, status.member.name, 'maintenance'),
    shutdown: status.shutdown,
    expectedUp: expected === 'member' && !status.member.isRemote,
    usable: member && !unclean,
    counts: member || unclean,
  };
}

/** Pacemaker's INFINITY. A failed start sets the failure count to this value. */
export const INFINITY = 1_000_000;

const NOT_RUNNING = 7;

const FAILED_PROMOTED = 9;

/** Exit codes for success and for a degraded state. The second list is for promoted resources. */
const SUCCESS_CODES: readonly number[] = [0, 190];

const PROMOTED_CODES: readonly number[] = [8, 191];

/** Hard errors. Pacemaker does not run the resource on this node any more. */
const HARD_ERRORS: readonly number[] = [2, 4, 5];

const FATAL_ERROR = 6;

function isSuccess({ code }: CallResult): boolean {
  return SUCCESS_CODES.includes(code);
}

/** Whether a recurring monitor found the state that Pacemaker expects. */
export function isAsExpected({ code }: CallResult, { promoted }: ResourceRecord): boolean {
  return (promoted ? PROMOTED_CODES : SUCCESS_CODES).includes(code);
}

export type ResourceAction = 'start' | 'stop' | 'promote' | 'demote';

/** Records the result of an action in the node's history, as Pacemaker's controller does. */
export function recordResult(
  cluster: Cluster,
  member: Member,
  resource: ResourceId,
  action: 'probe' | 'monitor' | ResourceAction,
  result: CallResult,
): void {
  const recorded = getRecord(member.history, resource);
  const log = (text: string): void => cluster.world.log(member.host, `pacemaker: ${resource} ${text}`);
  const failed = (): void => {
    log(`${action} failed: ${result.code}${result.reason === '' ? '' : ` ${result.reason}`}`);
    recordErrorCode(recorded, result.code);
  };
  const now = cluster.world.clock.now();
  const countFailure = (): void => {
    recorded.failed = true;
    recorded.failCount = Math.min(INFINITY, recorded.failCount + 1);
    recorded.lastFailureMs = now;
    failed();
  };
  switch (action) {
    case 'probe':
      recorded.probed = true;
      if (result.code === NOT_RUNNING) return;
      recorded.active = result.code !== 5;
      recorded.promoted = PROMOTED_CODES.includes(result.code) || result.code === FAILED_PROMOTED;
      recorded.failed = recorded.active && !isAsExpected(result, recorded);
      if (recorded.failed || !recorded.active) failed();
      else log(recorded.promoted ? 'found promoted' : 'found running');
      return;
    case 'start':
      recorded.active = true;
      if (isSuccess(result)) {
        recorded.failed = false;
        log('started');
        return;
      }
      update(recorded, { failed: true, failCount: INFINITY, lastFailureMs: now });
      failed();
      return;
    case 'stop':
      if (isSuccess(result)) {
        update(recorded, { active: false, promoted: false, failed: false, stopFailed: false });
        log('stopped');
        return;
      }
      recorded.stopFailed = true;
      failed();
      return;
    case 'promote':
    case 'demote':
      // A failed promotion may be half complete. So the resource counts as promoted, and is demoted first.
      recorded.promoted = action === 'promote' || !isSuccess(result);
      if (isSuccess(result)) log(action === 'promote' ? 'promoted' : 'demoted');
      else countFailure();
      return;
    case 'monitor':
      if (!isAsExpected(result, recorded)) countFailure();
      return;
    default:
      action satisfies never;
  }
}

function recordErrorCode(recorded: ResourceRecord, code: number): void {
  if (HARD_ERRORS.includes(code)) recorded.banned = true;
  if (code === FATAL_ERROR) recorded.fatal = true;
}
