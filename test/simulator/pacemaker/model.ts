// The state that all parts of the simulated Pacemaker share, its options and its faults.

import type { Agent } from '../../../src/ocf/run-agent.ts';
import type { Timer } from '../world/time.ts';
import type { SimHost, SimProcess, World } from '../world/world.ts';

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
  /** The last action that raised the fail count, with the agent's exit reason. */
  lastFailure?: { readonly action: string; readonly reason: string };
  /** The exit code excludes this node until a cleanup, or until the failure expires (2, 4, 5). */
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
  connection?: { readonly run: number; readonly answeredMs: number };
  /** A member tries to connect. crm_mon shows the node as online meanwhile. */
  connecting?: boolean;
  /** Fenced since the last connection. */
  fenced?: boolean;
}

/** Pacemaker on one host. */
export interface Member {
  /** A boot starts neither Corosync nor Pacemaker. */
  isCorosyncBroken?: boolean;
  /** The `run` in which a write of the configuration has failed. Pacemaker tries no further one before a SIGPIPE. */
  unwrittenRun?: number | undefined;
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
    readonly adminEpoch: number;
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
  neededVotes: number;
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
  /** `stonith-watchdog-timeout`, if sbd stands behind the devices. sbd's own timeout is half of it. */
  readonly watchdogMs: number | undefined;
  /** A waiting device stands before the BMC, Pacemaker never gives up, and a failed stop of ganeti-node only blocks. */
  readonly fencingWaits: boolean;
  stonithEnabled: boolean;
  stonithAction: 'off' | 'reboot';
  concurrentFencing: boolean;
  startupFencing: boolean;
  maintenanceMode: boolean;
  configured: boolean;
  masterForm: 'primitive' | 'promotable';
  cloneNotify: boolean;
  monitorMs: number;
  /** After so many failures, the master role does not run on the node any more. */
  migrationThreshold: number;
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
export interface Faults {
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
  readonly agents: Readonly<Record<ResourceId, Pick<Agent, 'actions' | 'giveUp' | 'publish'>>>;
  readonly faults: Faults;
  readonly fenceMs: number;
  readonly dcDeadtimeMs: number;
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
  return members.filter(
    (member) => member.partition === partition && member.pacemaker === 'running' && member.host.on,
  );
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
  /** The cluster properties of ganeti-ha that exist from the start. */
  readonly properties?: Readonly<Record<string, string>>;
  readonly twoNode?: boolean;
  readonly waitForAll?: boolean;
  readonly lastManStanding?: boolean;
  readonly dcDeadtimeMs?: number;
  /** How long a fence device takes. */
  readonly fenceMs?: number;
  readonly watchdogMs?: number | undefined;
  readonly fencingWaits?: boolean;
  /** Starts corosync and Pacemaker when a host boots. This is the default. */
  readonly startAtBoot?: boolean;
  /** Replaces the real agents, for tests of this model. */
  readonly agents?: Partial<Cluster['agents']>;
  readonly faults?: Faults;
}

/** The configuration at the start of the scenario. */
export function makeConfiguration(options: PacemakerOptions, hosts: readonly SimHost[]): Configuration {
  return {
    fenceDevices: options.stonithEnabled ?? true,
    watchdogMs: options.watchdogMs,
    fencingWaits: options.fencingWaits ?? false,
    stonithEnabled: options.stonithEnabled ?? true,
    stonithAction: options.stonithAction ?? 'off',
    concurrentFencing: options.concurrentFencing ?? true,
    startupFencing: options.startupFencing ?? true,
    maintenanceMode: false,
    configured: options.configured ?? true,
    masterForm: options.masterForm ?? 'primitive',
    cloneNotify: options.cloneNotify ?? true,
    monitorMs: options.monitorMs ?? 20_000,
    migrationThreshold: options.migrationThreshold ?? 3,
    disabled: new Set(),
    rules: [],
    permanent: new Map(hosts.map(({ name }) => [name, new Map()])),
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
  const hasStoppedCleanly = inCcm && !crmd && expected === 'down';
  const isMember = inCcm && crmd && join === 'member';
  const hasFailedStop = RESOURCES.some(
    (resource) =>
      getRecord(status.history, resource).stopFailed &&
      !(configuration.fencingWaits && resource === 'ganeti-node'),
  );
  const isGone = seen ? !(inCcm && crmd) && expected === 'member' : startupFencing;
  const isUnclean = stonithEnabled && (isGone || hasFailedStop);
  return {
    online: stonithEnabled ? inCcm : isMember,
    pending: hasStoppedCleanly || (inCcm && crmd && join !== 'member'),
    unclean: isUnclean,
    // Pacemaker 2.1.5 also shows standby for a node on which Pacemaker is stopped (pacemaker-stopped.xml).
    standby:
      hasStoppedCleanly ||
      isAttributeOn(configuration, status.member.name, 'standby') ||
      status.member.attributes.get('standby') === 'on',
    maintenance: isAttributeOn(configuration, status.member.name, 'maintenance'),
    shutdown: status.shutdown,
    expectedUp: expected === 'member' && !status.member.isRemote,
    usable: isMember && !isUnclean,
    counts: isMember || isUnclean,
  };
}

/** Pacemaker's INFINITY. A failed start sets the failure count to this value. */
export const INFINITY = 1_000_000;

/** Result of an agent call. */
export interface CallResult {
  readonly code: number;
  /** Exit reason of the agent, or how its process was ended. */
  readonly reason: string;
}
