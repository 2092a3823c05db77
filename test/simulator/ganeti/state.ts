// The state that all parts of the simulated Ganeti share, its faults, and work that ends with its host.

import type { Daemon } from '../../../src/ganeti/daemons.ts';
import type { Opcode } from '../../../src/ganeti/opcodes.ts';
import type { LastDiskFailure } from '../../../src/instances/rules/disk-failures.ts';
import type { Timer } from '../world/time.ts';
import type { SimHost, World } from '../world/world.ts';
import type { Configuration } from './config.ts';

export const DATA_DIR = '/var/lib/ganeti';

/**
 * Ganeti's runtime directory. Ganeti itself uses `/var/run/ganeti`, but on Debian `/var/run` links to `/run`.
 */
export const RUN_DIR = '/run/ganeti';

export interface DaemonProcess {
  readonly daemon: Daemon;
  readonly pid: number;
  /**
   * How the daemon behaves. A `refusing` daemon answers with errors, a `stuck` one runs but does not answer,
   * and a `suspended` one was stopped by SIGSTOP.
   */
  state: 'working' | 'refusing' | 'stuck' | 'suspended';
  isRunning: boolean;
  /** Callbacks, called when the daemon works again and when it ends. Each callback removes itself. */
  readonly listeners: Set<() => void>;
}

/** A daemon that waits for the result of Ganeti's vote, or the init script. */
export interface StartingProcess {
  /** Resolves when a signal has ended the process. */
  readonly killed: Promise<'killed'>;
  isRunning: boolean;
}

export type JobStatus = 'queued' | 'waiting' | 'canceling' | 'running' | 'canceled' | 'success' | 'error';

/** A job as it is stored in the queue directory. Each change replaces the whole object. */
export interface SimJob {
  /** The times at which the job's opcodes began to run. */
  readonly begunMs?: readonly number[];
  readonly id: number;
  readonly ops: readonly Opcode[];
  readonly status: JobStatus;
  readonly opstatus: readonly JobStatus[];
  readonly opresult: readonly unknown[];
  /** The lines that the running or failed opcode has logged. */
  readonly log?: readonly string[] | undefined;
  /** The time of the submission, in milliseconds since the epoch on the master's clock. */
  readonly receivedMs: number;
  readonly endedMs: number | undefined;
}

/** The data of an instance in one place: on the disks of one node, or on shared storage. */
export interface DiskCopy {
  /**
   * The number of the installation. A reinstallation deletes the old data, and increases the number by one.
   */
  readonly installation: number;
  /**
   * The condition of the data.
   *
   * - `behind`: outdated, because the instance ran without this copy.
   * - `incomplete`: not yet synchronised. DRBD starts no instance on such a copy.
   * - `diverged`: has writes that were given up.
   * - `blank`: empty.
   */
  readonly state: 'good' | 'behind' | 'incomplete' | 'diverged' | 'blank';
  /** Whether the copy misses writes that a client has seen acknowledged. */
  readonly lacksWrites?: boolean;
  /** The size of the copy, in MiB. */
  readonly disk: number;
}

/** What can happen to a guest's writes. With `cease` it makes none, and with `hang` they block its QEMU. */
export const GUEST_WRITES = ['succeed', 'fail', 'cease', 'hang'] as const;

export type GuestWrites = (typeof GUEST_WRITES)[number];

/** The process of an instance on one host. */
export interface Qemu {
  /** QEMU's `MasterRoleRunState`. `inmigrate`: the target of a transfer. `postmigrate`: the source after the transfer. */
  status: 'running' | 'inmigrate' | 'postmigrate' | 'paused' | 'prelaunch' | 'io-error';
  /** Whether QEMU's command line has `-S`, which the target of a migration inherits. */
  startsPaused?: boolean;
  /** Whether the guest has noticed its power button. */
  isShuttingDown?: boolean;
  /** QEMU's `MigrationStatus`. */
  migration?: 'active' | 'completed' | 'failed';
  /** The outgoing migration, while the process sends its memory. */
  transfer?: { readonly to: GanetiHost; readonly beganMs: number } | undefined;
  /** The guest's current memory, in MiB. Default: its `maxmem`. */
  memory?: number | undefined;
  /** Whether the guest has run in another process since this one was paused. */
  hasOldMemory?: boolean;
  /** The counts of the guest's writes, and what the node has recorded about their failures. */
  writes?: { failed: number; succeeded: number; records: readonly LastDiskFailure[] };
}

/** A DRBD connection as one end sees it, with the states that this end last received. */
export interface DrbdLink {
  readonly peer: GanetiHost;
  readonly peerDevice: DrbdDevice;
  connection: string;
  peerRole: string;
  peerDisk: string;
  /** The timer that runs while the peer is silent, and the simulated time at which it ends the connection. */
  timeout?: { readonly timer: Timer; readonly endMs: number } | undefined;
}

/** One end of a mirror in the kernel. It ends with its host. */
export interface DrbdDevice {
  role: 'Primary' | 'Secondary';
  link: DrbdLink | undefined;
  /** The number of connections so far, by which the answer to an old call of the handler is recognised. */
  connections: number;
  /** Whether the device has the fencing policy `resource-and-stonith`. */
  hasPolicy: boolean;
  /** Whether the device was attached with the fencing policy, and does not know yet if its peer is newer. */
  isOnlyConsistent: boolean;
  isStandAlone: boolean;
  isSuspended: boolean;
  /** Whether a promotion is waiting for the handler. */
  isPromoting: boolean;
  allowsTwoPrimaries: boolean;
  /** Whether a `drbdsetup resize` waits for the pending writes. */
  isResizing?: boolean;
}

/** Harm to the data of an instance. It is never undone. */
export type Damage = 'old-memory' | 'old-copy' | 'two-writers';

/** The state of Ganeti on one host. */
export interface GanetiHost {
  readonly host: SimHost;
  readonly daemons: Map<Daemon, DaemonProcess>;
  /** How much longer than usual each answer on a daemon's Unix socket takes, also after a restart. */
  lagsMs?: Partial<Record<Daemon, number>>;
  /** The daemons that are still starting and the init script, by process id. None of them has a pid file. */
  readonly starting: Map<number, StartingProcess>;
  /** How many starting processes there have been. New process ids are made from this number. */
  startingCount: number;
  /** Sockets that killed daemons left behind. Connections to them are refused. */
  readonly staleSockets: Set<Daemon>;
  /** The configuration in wconfd's memory, or undefined if wconfd does not run. */
  wconfdConfig: Configuration | undefined;
  /** The ssconf files that last reached all nodes. If undefined, wconfd sends them with the next change. */
  distributedSsconf: string | undefined;
  /** Settles when wconfd has finished the current distribution of the configuration. */
  distributing: Promise<void> | undefined;
  /** The job that holds each lock. The key is a node name or `instance/NAME`. */
  readonly locks: Map<string, number>;
  /** The locks for which each job waits, by job id. */
  readonly pendingLocks: Map<number, readonly string[]>;
  /**
   * The job queue on this host's disk. On the master it is the original. On other master candidates it is the copy
   * that they received.
   */
  readonly jobs: Map<number, SimJob>;
  lastJob: number;
  /** Jobs that had begun before luxid started, and whose end it has not noticed. Their dependents stay queued. */
  inheritedJobs: readonly number[];
  /** Jobs that have a running process on this host. */
  readonly jobProcesses: Map<number, { cancelled: boolean; isCancelAsked?: boolean }>;
  /** The processes of instances, by instance name. */
  readonly guests: Map<string, Qemu>;
  /** Instances that have a runtime file here. The target of a migration gets it only at the very end. */
  readonly runtimes: Set<string>;
  /** Instances that their users have shut down here. */
  readonly userDown: Set<string>;
  /** The instances whose QEMU has ended after the power button. */
  readonly poweredOff: Set<string>;
  /** The instances in `poweredOff` whose QEMU had `-no-reboot`. */
  readonly exitsAtReboot: Set<string>;
  /** Whether the kernel does nothing when noded asks for a reboot. */
  ignoresPowerCycle?: boolean;
  /** The instances whose backup this host receives now. */
  readonly backups: Set<string>;
  /** The DRBD devices, by instance name. */
  readonly drbd: Map<string, DrbdDevice>;
  /** The usermode helper that the kernel calls. */
  drbdHelper: string;
  /** The instances whose local copy is marked as outdated in DRBD's metadata. The mark survives a boot. */
  readonly outdated: Set<string>;
  /** The instances whose peer is marked as outdated in DRBD's metadata. The mark survives a boot. */
  readonly peerOutdated: Set<string>;
  /** Instances whose volume here has had an error. DRBD has detached it. */
  readonly failedDisks: Set<string>;
  /** Instance data on the disks of this host, by instance name. It survives a power failure. */
  readonly copies: Map<string, DiskCopy>;
  /** Calls to noded on other hosts that have no answer yet. */
  readonly calls: Set<OpenCall>;
  /** Addresses to which nftables rejects TCP. Value: when the kernel removes the address, in simulated ms. */
  readonly blocked: Map<string, number>;
  /**
   * Addresses that nftables rejects because their noded hangs, with the simulated time at which each expires.
   * Nothing else ends such a block.
   */
  readonly skipped: Map<string, number>;
  bootedMs: number;
  /** Called when a daemon has ended but the host is still on. */
  daemonEnded: (daemon: Daemon) => void;
}

/** An open connection to a noded that does not answer. `ss --kill` closes it. */
export interface OpenCall {
  readonly address: string;
  end(): void;
}

/** Faults that a scenario or a test can cause. Each function is called when the fault would take effect. */
export interface GanetiFaults {
  /** Decides whether an opcode fails, is slow or is stuck. */
  job?: (
    op: Opcode,
    job: number,
  ) =>
    | { readonly error: readonly [className: string, args: readonly string[]] }
    | { readonly slowMs: number }
    | { readonly stuck: true }
    | undefined;
  /** Whether the job of an opcode keeps its node locks and waits for one more lock. */
  waitsForLock?: (op: Opcode) => boolean;
  /** An observer that is called when luxid receives a submission. It causes no fault. */
  onSubmission?: (host: SimHost, request: unknown) => void;
  /** An observer that is called when luxid accepts a job. It causes no fault. */
  onJobAccepted?: (host: SimHost, ops: readonly Opcode[], job: number) => void;
  /** Decides how `gnt-cluster master-failover` fails on a host. */
  failover?: (host: SimHost) => 'exit-1-after' | 'dies' | 'refused' | undefined;
  /** Whether every start of an instance fails on a host. */
  startFails?: (host: SimHost) => boolean;
  /** Whether the current start fails and leaves a process in `prelaunch`. */
  startHalfFails?: (host: SimHost) => boolean;
  /** The storage that keeps the locks of a host which loses its power. */
  locks?: 'none' | 'nfs3' | 'nfs4' | 'rbd-weak-key';
  /** The locks that no running guest holds, by instance name. Without `diedMs`, the holder is alive. */
  heldLocks?: Map<string, { readonly host: SimHost; readonly boot: number; readonly diedMs?: number }>;
  /** The parts that each node lacks, by its Ganeti name. */
  lacking?: Map<string, Set<NodePart>>;
  /** How each node uses the shared storage, by its Ganeti name. */
  storageClients?: Map<string, (typeof STORAGE_CLIENTS)[number]>;
  hail?: 'works' | 'hangs' | 'refuses';
  /** The duration of the memory transfer in new live migrations. */
  transferMs?: number;
  /** The duration of new resyncs. */
  resyncMs?: number;
  /** The time that a DRBD end needs to notice a silent peer, by its role. */
  drbdNoticeMs?: Readonly<Record<DrbdDevice['role'], number>>;
  /** Pacemaker names of the hosts whose network for DRBD is cut. */
  cutMirrors?: readonly string[];
  /** What happens to the writes of each instance, on any host. By default they succeed. */
  guestWrites?: ReadonlyMap<string, GuestWrites>;
  /** The instances whose QEMU gives invalid answers, on any host. */
  nonsenseQemus?: ReadonlySet<string>;
  /** The duration of the post hooks of a failover, by the Ganeti name of the target node. */
  postHookMs?: Readonly<Record<string, number>>;
  /** The time that noded needs to start an instance, by the instance's full name. */
  startMs?: ReadonlyMap<string, number>;
  /** The time that a guest needs to shut down after its power button, by the instance's full name. */
  shutdownMs?: Readonly<Record<string, number>>;
  /** How long each node needs to say which files and how much free memory it has. */
  surveyMs?: number;
  /** The storage that hangs (see `identifyStorage`), except while the instance `server` runs. */
  hangingStorage?: Map<string, { readonly server: string | undefined }>;
  /** The duration of site-specific hooks on the master, by their directory, such as `node-modify-post`. */
  siteHookMs?: Readonly<Record<string, number>>;
  /** Whether the out-of-band program succeeds for a host. */
  oob?: (target: SimHost) => boolean;
}

interface Resync {
  readonly target: GanetiHost;
  readonly timer: Timer;
  /** The simulated time at which the resync began. */
  readonly beganMs: number;
  readonly endMs: number;
}

/** The state of the whole simulated Ganeti cluster. */
export interface Ganeti {
  readonly world: World;
  readonly hosts: readonly GanetiHost[];
  readonly faults: GanetiFaults;
  /** The host that last became master: by a failover, or by starting luxid while no other host ran one. */
  latestMaster?: GanetiHost;
  /** Instance data on shared storage, by instance name. */
  readonly shared: Map<string, DiskCopy>;
  /** The nodes between which DRBD replicates an instance, as last configured. Key: instance name. */
  readonly mirrors: Map<string, readonly string[]>;
  readonly drbd: {
    /** The minor number of each instance's device, by instance name. Both ends have the same minor. */
    readonly minors: ReadonlyMap<string, number>;
    /** Whether Ganeti gives each new device the fencing policy. */
    hasPolicy: boolean;
    /** The protocol that all devices show. The simulator always replicates as with C. */
    protocol: string;
    /** Whether an activation waits for the handshake of the secondary, as in Ganeti's master branch. */
    readonly waitsForHandshake: boolean;
  };
  /** The synchronisations that DRBD runs now. Key: instance name. */
  readonly resyncs: Map<string, Resync>;
  /** The damage that each instance has suffered, by instance name. */
  readonly damages: Map<string, ReadonlySet<Damage>>;
  /** Returns the memory that a node has for instances, in MiB. */
  nodeMemory(host: SimHost): number;
  /** The disk space of each node, in MiB. */
  readonly nodeDisk: number;
  readonly startAtBoot: boolean;
  /** How long a host is off during a power cycle, in milliseconds. */
  readonly rebootMs: number;
  /** Updates all mirrors (see mirrors.ts). The devices call it when they change by themselves. */
  settleMirrors(): void;
  hostState(host: SimHost): GanetiHost;
  /** Finds a host by its Ganeti name. */
  findHost(name: string): GanetiHost | undefined;
}

/** Work that ends when its host goes down: a program, a job process or a starting daemon. */
export interface Task {
  readonly ganetiHost: GanetiHost;
  isRunning(): boolean;
  /** Waits in simulated time. Throws TaskEndedError if the work has ended in the meantime. */
  sleep(ms: number): Promise<void>;
}

/** The error that unwinds a task after its host has gone down or its process has ended. */
export class TaskEndedError extends Error {
  constructor() {
    super('what was under way here has ended');
    this.name = 'TaskEndedError';
  }
}

/** Creates a task that ends when its host goes down or `canContinue` returns false. */
export function createTask(
  { world }: Ganeti,
  ganetiHost: GanetiHost,
  canContinue: () => boolean = () => true,
): Task {
  const { boot } = ganetiHost.host;
  const isRunning = (): boolean => ganetiHost.host.on && ganetiHost.host.boot === boot && canContinue();

  return {
    ganetiHost,
    isRunning,
    sleep: async (ms) => {
      await world.clock.sleep(ms);
      if (!isRunning()) throw new TaskEndedError();
    },
  };
}

/** Runs work in the background until it finishes or its host goes down. */
export function runInBackground(work: Promise<unknown>): void {
  work.catch((error: unknown) => {
    if (!(error instanceof TaskEndedError)) throw error;
  });
}

/** Returns a host's clock in whole seconds since the epoch, as Ganeti stores it. */
export function wallClockSeconds(host: SimHost, nowMs: number, beganMs: number): number {
  return Math.floor((beganMs + nowMs + host.skewMs) / 1000);
}

/** Returns whether the daemon reacts to signals and connections. It may still answer with errors. */
export function isResponding({ state }: DaemonProcess): boolean {
  return state === 'working' || state === 'refusing';
}

/** Whether a daemon runs on a host and answers normally. */
export function isWorking(ganetiHost: GanetiHost, daemon: Daemon): boolean {
  return ganetiHost.daemons.get(daemon)?.state === 'working';
}

/**
 * Returns the object, or throws an Error if it does not exist. A scenario with a wrong name must stop, because its
 * result would be useless.
 */
export function mustExist<T>(value: T | undefined, name: string): T {
  if (value === undefined) throw new Error(`there is no ${name} in the simulated world`);
  return value;
}

/** The error of a failed opcode. `encoded` is the form in which Ganeti stores it with the job. */
export class OpcodeError extends Error {
  readonly encoded: readonly [className: string, args: readonly string[]];

  constructor(className: string, ...args: readonly string[]) {
    super(args[0] ?? className);
    this.name = 'OpcodeError';
    this.encoded = [className, args];
  }
}

/** An opcode that is being executed. */
export interface Operation {
  readonly ganeti: Ganeti;
  readonly task: Task;
  readonly op: Opcode;
  /** Adds a line to the log of the job. */
  log(text: string): void;
  /** Releases the job's node locks, except for those of `nodes`. */
  keepNodeLocks(nodes: readonly string[]): void;
  /** Returns the master's clock in seconds since the epoch. */
  now(): number;
  /** Returns wconfd's current configuration. Throws OpcodeError if wconfd does not run. */
  config(): Configuration;
  /** Saves the configuration and waits until the other nodes have it or have timed out. Throws OpcodeError. */
  save(config: Configuration): Promise<void>;
}

/**
 * The parts that a node can lack. No query detects the lack of the last two. Without `ext-volumes`, the
 * storage provider does not reach the volumes.
 */
export const NODE_PARTS = ['bridge', 'iso', 'storage', 'volume-group', 'ext-volumes', 'working-lvm'] as const;

export type NodePart = (typeof NODE_PARTS)[number];

/** What the storage probe can find on a node. */
export const STORAGE_CLIENTS = [
  'good',
  'nfs3',
  'nolock',
  'profile-rbd',
  'weak-key',
  'no-key',
  'silent',
] as const;
