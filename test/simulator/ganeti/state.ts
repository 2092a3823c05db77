// The state that all parts of the simulated Ganeti share, its faults, and work that ends with its host.

import type { Daemon } from '../../../src/ganeti/daemons.ts';
import type { Opcode } from '../../../src/ganeti/opcodes.ts';
import type { Timer } from '../world/time.ts';
import type { SimHost, World } from '../world/world.ts';
import type { Configuration } from './config.ts';

export const DATA_DIR = '/var/lib/ganeti';

/** Ganeti itself uses `/var/run/ganeti`. On Debian `/var/run` is a link to `/run`. */
export const RUN_DIR = '/run/ganeti';

export interface DaemonProcess {
  readonly daemon: Daemon;
  readonly pid: number;
  /** `refusing`: answers with errors. `stuck`: runs but does not answer. `suspended`: stopped by SIGSTOP. */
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
  /** When its opcodes have begun to run. */
  readonly begunMs?: readonly number[];
  readonly id: number;
  readonly ops: readonly Opcode[];
  readonly status: JobStatus;
  readonly opstatus: readonly JobStatus[];
  readonly opresult: readonly unknown[];
  /** The lines that the running opcode has logged. */
  readonly log?: readonly string[] | undefined;
  /** In milliseconds since the epoch, by the clock of the master at that time. */
  readonly receivedMs: number;
  readonly endedMs: number | undefined;
}

/** The data of an instance in one place: on the disks of one node, or on shared storage. */
export interface DiskCopy {
  /** Increases by one when the instance is reinstalled, because this deletes the old data. */
  readonly installation: number;
  /**
   * `behind`: outdated, because the instance ran without this copy. `incomplete`: its synchronisation has
   * not ended. DRBD starts no instance on it. `diverged`: it has writes that were given up. `blank`: empty.
   */
  readonly state: 'good' | 'behind' | 'incomplete' | 'diverged' | 'blank';
  /** It misses writes that a client has seen acknowledged. */
  readonly lacksWrites?: boolean;
  /** In MiB. */
  readonly disk: number;
}

/** The process of an instance on one host. */
export interface Qemu {
  /** QEMU's `RunState`. `inmigrate`: the target of a transfer. `postmigrate`: the source after the transfer. */
  status: 'running' | 'inmigrate' | 'postmigrate' | 'paused' | 'prelaunch' | 'io-error';
  /** Its command line has `-S`, which the target of a migration inherits. */
  startsPaused?: boolean;
  /** QEMU's `MigrationStatus`. */
  migration?: 'active' | 'completed' | 'failed';
  /** Only while it sends its memory. */
  transfer?: { readonly to: GanetiHost; readonly beganMs: number } | undefined;
  /** MiB, if that is less than its `maxmem`. */
  memory?: number | undefined;
  /** The guest has run in another process since this one was paused. */
  hasOldMemory?: boolean;
}

/** A connection as one end sees it. The states are those that it has last heard, in DRBD's words. */
export interface DrbdLink {
  readonly peer: GanetiHost;
  readonly peerDevice: DrbdDevice;
  connection: string;
  peerRole: string;
  peerDisk: string;
  /** Only while the peer is silent: when this end gives it up, in simulated ms. */
  timeout?: { readonly timer: Timer; readonly endMs: number } | undefined;
}

/** One end of a mirror in the kernel. It ends with its host. */
export interface DrbdDevice {
  role: 'Primary' | 'Secondary';
  link: DrbdLink | undefined;
  /** Counts its connections. By it the answer of an old call of the handler is recognised. */
  connections: number;
  /** It has the fencing policy `resource-and-stonith`. */
  hasPolicy: boolean;
  /** It was attached with that policy, and does not know yet whether its peer is newer. */
  isOnlyConsistent: boolean;
  isStandAlone: boolean;
  isSuspended: boolean;
  /** A promotion waits for the handler. */
  isPromoting: boolean;
  allowsTwoPrimaries: boolean;
}

/** Harm to the data of an instance. It is never undone. */
export type Damage = 'old-memory' | 'old-copy' | 'two-writers';

/** The state of Ganeti on one host. */
export interface GanetiHost {
  readonly host: SimHost;
  readonly daemons: Map<Daemon, DaemonProcess>;
  /** Daemons that are still starting, and the init script. Key: process id. None of them has a pid file. */
  readonly starting: Map<number, StartingProcess>;
  /** How many starting processes there have been. New process ids are made from this number. */
  startingCount: number;
  /** Sockets that killed daemons left behind. Connections to them are refused. */
  readonly staleSockets: Set<Daemon>;
  /** The configuration in wconfd's memory. Undefined if wconfd does not run. */
  memory: Configuration | undefined;
  /** The ssconf files that last reached all nodes. If undefined, wconfd sends them with the next change. */
  distributedSsconf: string | undefined;
  /** Settles when wconfd has finished the current distribution of the configuration. */
  distributing: Promise<void> | undefined;
  /** Key: a node name or `instance/NAME`. Value: the job that holds the lock. */
  readonly locks: Map<string, number>;
  /** Key: a job that waits for locks. Value: these locks. */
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
  readonly running: Map<number, { cancelled: boolean; isCancelAsked?: boolean }>;
  /** The processes of instances, by instance name. */
  readonly guests: Map<string, Qemu>;
  /** Instances that have a runtime file here. The target of a migration gets it only at the very end. */
  readonly runtimes: Set<string>;
  /** Instances that their users have shut down here. */
  readonly userDown: Set<string>;
  /** The instances whose QEMU has ended after the power button. */
  readonly poweredOff: Set<string>;
  /** Those of them whose QEMU had `-no-reboot`. */
  readonly exitsAtReboot: Set<string>;
  /** Its kernel does nothing when noded asks for a reboot. */
  ignoresPowerCycle?: boolean;
  /** The instances whose backup this host receives now. */
  readonly backups: Set<string>;
  /** The DRBD devices, by instance name. */
  readonly drbd: Map<string, DrbdDevice>;
  /** The usermode helper that the kernel calls. */
  drbdHelper: string;
  /** Two flags in DRBD's metadata, by instance name: this copy is outdated, or its peer is. They survive a boot. */
  readonly outdated: Set<string>;
  readonly peerOutdated: Set<string>;
  /** Instances whose volume here has had an error. DRBD has detached it. */
  readonly failedDisks: Set<string>;
  /** Instance data on the disks of this host, by instance name. It survives a power failure. */
  readonly copies: Map<string, DiskCopy>;
  /** Calls to noded on other hosts that have no answer yet. */
  readonly calls: Set<OpenCall>;
  /** Addresses to which nftables rejects TCP. Value: when the kernel removes the address, in simulated ms. */
  readonly blocked: Map<string, number>;
  /** The same for nodes whose noded hangs. Only the time ends this. */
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
  job?: (
    op: Opcode,
    job: number,
  ) =>
    | { readonly error: readonly [className: string, args: readonly string[]] }
    | { readonly slowMs: number }
    | { readonly stuck: true }
    | undefined;
  /** While this is true, the job keeps its node locks and waits for one more lock. */
  waitsForLock?: (op: Opcode) => boolean;
  /** These two cause no fault. They are called when luxid receives a submission, and when it accepts a job. */
  onSubmission?: (host: SimHost, request: unknown) => void;
  onJobAccepted?: (host: SimHost, ops: readonly Opcode[], job: number) => void;
  failover?: (host: SimHost) => 'exit-1-after' | 'dies' | 'refused' | undefined;
  /** If true, no instance starts on this host. */
  startFails?: (host: SimHost) => boolean;
  /** If true, this start fails, and leaves a process in `prelaunch`. */
  startHalfFails?: (host: SimHost) => boolean;
  /** What each node lacks. Key: its name in Ganeti. */
  lacking?: Map<string, Set<Part>>;
  hail?: 'works' | 'hangs' | 'refuses';
  /** How long the transfers of live migrations take that begin from now on. */
  transferMs?: number;
  /** How long the resyncs take that begin from now on. */
  resyncMs?: number;
  /** How long an end with this role needs to notice that its peer is silent. */
  drbdNoticeMs?: Readonly<Record<DrbdDevice['role'], number>>;
  /** Pacemaker names of the hosts whose network for DRBD is cut. */
  cutMirrors?: readonly string[];
  /** How long the post hooks of a failover need on this node. */
  postHookMs?: Readonly<Record<string, number>>;
  /** How long noded needs for the start of an instance. Key: its full name. */
  startMs?: Readonly<Record<string, number>>;
  /** How long each node needs to say which files it has. */
  surveyMs?: number;
  /** How long the hooks of the site take on the master. Key: their folder, such as `node-modify-post`. */
  siteHookMs?: Readonly<Record<string, number>>;
  /** If false, the out-of-band program fails. */
  oob?: (target: SimHost) => boolean;
}

interface Resync {
  readonly target: GanetiHost;
  readonly timer: Timer;
  /** In simulated ms. */
  readonly beganMs: number;
  readonly endMs: number;
}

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
    /** Key: instance name. Both ends have the same minor. */
    readonly minors: ReadonlyMap<string, number>;
    /** Ganeti gives each new device the fencing policy. */
    hasPolicy: boolean;
    /** The protocol that all devices show. The simulator always replicates as with C. */
    protocol: string;
    /** As in Ganeti's master branch: an activation waits for the handshake of the secondary. */
    readonly waitsForHandshake: boolean;
  };
  /** The synchronisations that DRBD runs now. Key: instance name. */
  readonly resyncs: Map<string, Resync>;
  /** Key: instance name. */
  readonly damages: Map<string, ReadonlySet<Damage>>;
  /** Memory and disk space of each node, in MiB. */
  nodeMemory(host: SimHost): number;
  readonly nodeDisk: number;
  readonly startAtBoot: boolean;
  /** How long a host is off during a power cycle, in milliseconds. */
  readonly rebootMs: number;
  /** See mirrors.ts. The devices call it when they change by themselves. */
  settleMirrors(): void;
  hostState(host: SimHost): GanetiHost;
  /** Finds a host by its Ganeti name. */
  findHost(name: string): GanetiHost | undefined;
}

/** Work that ends when its host goes down: a program, a job process or a starting daemon. */
export interface Task {
  readonly ganetiHost: GanetiHost;
  isRunning(): boolean;
  /** Throws TaskEndedError if the work has ended in the meantime. */
  sleep(ms: number): Promise<void>;
}

export class TaskEndedError extends Error {
  constructor() {
    super('what was under way here has ended');
    this.name = 'TaskEndedError';
  }
}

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
  /** Gives up the locks of all nodes but these. */
  keepNodeLocks(nodes: readonly string[]): void;
  /** Returns the master's clock in seconds since the epoch. */
  now(): number;
  /** Returns wconfd's current configuration. Throws OpcodeError if wconfd does not run. */
  config(): Configuration;
  /** Saves the configuration and waits until the other nodes have it or have timed out. Throws OpcodeError. */
  save(config: Configuration): Promise<void>;
}

/** What a node can lack. No question shows the last two. `ext-volumes`: the provider does not reach the volumes. */
export const PARTS = ['bridge', 'iso', 'storage', 'volume-group', 'ext-volumes', 'working-lvm'] as const;

export type Part = (typeof PARTS)[number];
