import type { Command, Env, NetResult, Outcome, Stream } from '../env/env.ts';
import type { LogEvent } from '../state/event-log.ts';
import { type Disk, makeDisk } from './disk.ts';
import { SCENARIO_START_MS, startProcess, type TrackedProcess } from './process.ts';

/**
 * The simulated world: hosts with virtual time. The real agents run in it, with an `Env` that reaches nothing
 * outside. Pacemaker (pacemaker-*.ts) and Ganeti (ganeti-*.ts) are added to it as programs, services and hooks.
 */
export interface World {
  readonly clock: VirtualClock;
  readonly hosts: readonly SimHost[];
  /** Finds a host by its name in Pacemaker or Ganeti, or by its address. */
  host(name: string): SimHost | undefined;
  /** Whether both hosts are on and in the same network segment. A host reaches itself as long as it is on. */
  connected(from: SimHost, to: SimHost): boolean;
  /** Isolates these hosts: from now on they reach only each other. */
  cut(hosts: readonly SimHost[]): void;
  /** Brings these hosts back into the common network. */
  heal(hosts: readonly SimHost[]): void;
  /** Switches the host off at once. Its processes die and /run is lost, but its disk stays. */
  powerOff(host: SimHost): void;
  /** Switches the host on. Hooks start its services. */
  powerOn(host: SimHost): void;
  /** The programs that `Env.run` finds, by name. All others are `not-found`. */
  readonly programs: Map<string, Program>;
  readonly services: Service[];
  readonly hooks: Hooks[];
  /**
   * Runs code as a process on the host. It ends by itself, at its time limit, by `kill`, or when the host goes off.
   */
  start(host: SimHost, spec: ProcessSpec): SimProcess;
  /**
   * Adds a line to the golden log. `host`: undefined for the world itself. `entry`: set if the line shows an entry of
   * an event log.
   */
  log: (host: SimHost | undefined, what: string, entry?: LogEvent) => void;
  readonly lines: readonly LogLine[];
  /** Runs all events up to and including this time, in milliseconds since the scenario began. */
  runUntil(ms: number): Promise<void>;
}

export interface LogLine {
  readonly ms: number;
  readonly host: string | undefined;
  readonly text: string;
  /** Set if the line shows an entry of an event log. */
  readonly entry?: LogEvent;
}

interface VirtualClock {
  /** Milliseconds since the scenario began. */
  now(): number;
  /** Calls back after this many milliseconds. Callbacks for the same time run in the order of request. */
  after(ms: number, call: () => void): Timer;
  sleep(ms: number): Promise<void>;
}

export interface Timer {
  cancel(): void;
}

export interface SimHost {
  /** The name in Pacemaker. */
  readonly name: string;
  readonly ganetiName: string;
  readonly address: string;
  on: boolean;
  /** Counts boots from 1. A callback compares it to notice that the host has rebooted since. */
  boot: number;
  /** Hosts in the same network segment reach each other. In a healthy network all hosts are in segment 0. */
  segment: number;
  /** How far this host's clock is ahead of the world's clock, in milliseconds. */
  skewMs: number;
  readonly disk: Disk;
  /** Additional addresses of the host, such as the master IP. */
  readonly addresses: Set<string>;
  /** The running agents and daemons of this host, by process id. Their files in `/proc` are on the disk. */
  readonly pids: Map<number, PidOwner>;
  nextPid(): number;
}

interface PidOwner {
  signal(signal: 'SIGTERM' | 'SIGKILL'): void;
}

export type Program = (host: SimHost, command: Command) => Promise<Outcome> | Outcome;

/** A service in the network. A request goes to the first service that does not return undefined. */
interface Service {
  /** Opens a unix socket on its own host. `failed`: the socket exists, but nobody listens on it. */
  unix?(host: SimHost, path: string): NetResult<Stream> | undefined;
  /** The answer to a datagram, and after how many milliseconds it comes. Undefined: no answer. */
  udp?(
    to: SimHost,
    port: number,
    payload: string,
  ): { readonly afterMs: number; readonly payload: string } | undefined;
  /** Answers TCP, TLS and HTTP on a host that is on and reachable. */
  tcp?(to: SimHost, port: number, from: SimHost): TcpAnswer | undefined;
}

export type TcpAnswer =
  | {
      readonly kind: 'accepts';
      readonly tls: boolean;
      readonly http?: { readonly status: number; readonly body: string };
      /** Answers a POST, such as a call to noded. */
      readonly post?: (path: string, body: string) => { readonly status: number; readonly body: string };
    }
  | { readonly kind: 'refuses' }
  | { readonly kind: 'hangs' };

interface Hooks {
  booted?(host: SimHost): void;
  poweredOff?(host: SimHost): void;
  /** Called when hosts were isolated, reconnected, or switched on or off. */
  networkChanged?(): void;
}

export interface ProcessSpec {
  readonly vars: Readonly<Record<string, string>>;
  /** The process is killed after this time. */
  readonly timeoutMs: number;
  /** For tests of crashes: the process dies instead of its n-th step. Each `Env` call that leaves it is a step. */
  readonly dieAtStep?: number;
  readonly run: (env: Env) => Promise<void>;
}

export interface SimProcess {
  readonly host: SimHost;
  readonly alive: boolean;
  kill(): void;
  /** How the process ended; `killed` also if the host was switched off. Never rejects. */
  readonly ended: Promise<'finished' | 'killed' | 'timed-out'>;
}

interface ScheduledCall {
  readonly ms: number;
  readonly order: number;
  call: (() => void) | undefined;
}

interface DrivenClock extends VirtualClock {
  /** The time of the next event. Undefined if there is none. */
  next(): number | undefined;
  /** Sets the clock to this time and runs all callbacks that are due, in order. */
  advanceTo(ms: number): void;
}

/** Time passes only when `advanceTo` is called. A heap keeps the callbacks by time, then by order of request. */
function virtualClock(): DrivenClock {
  const heap: ScheduledCall[] = [];
  let now = 0;
  let order = 0;
  const after = (ms: number, call: () => void): Timer => {
    const entry: ScheduledCall = {
      ms: now + Math.max(0, Number.isFinite(ms) ? ms : 0),
      order: order++,
      call,
    };
    push(heap, entry);
    return {
      cancel: () => {
        entry.call = undefined;
      },
    };
  };
  const dropCancelled = (): void => {
    while (heap[0] !== undefined && heap[0].call === undefined) pop(heap);
  };
  return {
    now: () => now,
    after,
    sleep: (ms) => new Promise((resolve) => after(ms, resolve)),
    next: () => {
      dropCancelled();
      return heap[0]?.ms;
    },
    advanceTo: (ms) => {
      now = Math.max(now, ms);
      const last = order;
      for (;;) {
        dropCancelled();
        const [first] = heap;
        // New callbacks have to wait for the next call. The code that was just woken must run first.
        if (first === undefined || first.ms > now || first.order >= last) return;
        pop(heap);
        first.call?.();
      }
    },
  };
}

function before(a: ScheduledCall, b: ScheduledCall): boolean {
  return a.ms < b.ms || (a.ms === b.ms && a.order < b.order);
}

function push(heap: ScheduledCall[], entry: ScheduledCall): void {
  let at = heap.length;
  heap.push(entry);
  while (at > 0) {
    const parent = (at - 1) >> 1;
    const above = heap[parent];
    if (above === undefined || !before(entry, above)) break;
    heap[at] = above;
    at = parent;
  }
  heap[at] = entry;
}

function pop(heap: ScheduledCall[]): void {
  const last = heap.pop();
  if (last === undefined || heap.length === 0) return;
  let at = 0;
  for (;;) {
    const left = heap[2 * at + 1];
    const right = heap[2 * at + 2];
    const [child, index] =
      left !== undefined && right !== undefined && before(right, left)
        ? [right, 2 * at + 2]
        : [left, 2 * at + 1];
    if (child === undefined || before(last, child)) break;
    heap[at] = child;
    at = index;
  }
  heap[at] = last;
}

interface HostSpec {
  readonly name: string;
  readonly ganetiName: string;
  readonly address: string;
}

/** Loading the whole program from source takes some hundred turns. */
const MAX_TURNS = 100_000;

/**
 * Creates a world in which all hosts are off. Add Pacemaker and Ganeti to it, then start the scenario with `powerOn`.
 */
export function makeWorld(specs: readonly HostSpec[]): World {
  const clock = virtualClock();
  const lines: LogLine[] = [];
  const tracked = new Set<TrackedProcess>();
  const programs = new Map<string, Program>();
  const services: Service[] = [];
  const hooks: Hooks[] = [];
  const hosts = specs.map((spec) => makeHost(spec, () => SCENARIO_START_MS + clock.now()));
  const byName = new Map(
    hosts.flatMap((host) => [host.name, host.ganetiName, host.address].map((name) => [name, host] as const)),
  );
  const world: World = {
    ...{ clock, hosts, programs, services, hooks, lines },
    host: (name) => byName.get(name) ?? hosts.find(({ on, addresses }) => on && addresses.has(name)),
    connected: (from, to) => from.on && to.on && (from === to || from.segment === to.segment),
    ...switches(hooks, tracked),
    start: (host, spec) => {
      const one = startProcess(world, host, spec);
      tracked.add(one);
      void one.handle.ended.then(() => tracked.delete(one));
      return one.handle;
    },
    log: (host, text, entry) => {
      lines.push({ ms: clock.now(), host: host?.name, text, ...(entry === undefined ? {} : { entry }) });
    },
    runUntil: async (ms) => {
      for (;;) {
        await waitUntilIdle(tracked);
        const next = clock.next();
        if (next === undefined || next > ms) break;
        clock.advanceTo(next);
      }
      clock.advanceTo(ms);
    },
  };
  return world;
}

/** The network cables and power switches of the hosts. */
function switches(
  hooks: readonly Hooks[],
  tracked: ReadonlySet<TrackedProcess>,
): Pick<World, 'cut' | 'heal' | 'powerOff' | 'powerOn'> {
  let segments = 0;
  const networkChanged = (): void => {
    for (const hook of hooks) hook.networkChanged?.();
  };
  return {
    cut: (some) => {
      segments++;
      for (const host of some) host.segment = segments;
      networkChanged();
    },
    heal: (some) => {
      for (const host of some) host.segment = 0;
      networkChanged();
    },
    powerOff: (host) => {
      if (!host.on) return;
      host.on = false;
      for (const one of tracked) if (one.handle.host === host) one.handle.kill();
      host.pids.clear();
      host.addresses.clear();
      host.disk.clearRun();
      for (const hook of hooks) hook.poweredOff?.(host);
      networkChanged();
    },
    powerOn: (host) => {
      if (host.on) return;
      host.on = true;
      host.boot++;
      for (const hook of hooks) hook.booted?.(host);
      networkChanged();
    },
  };
}

/**
 * Waits until no process has code left to run at the current virtual time. One turn of the event loop runs all
 * waiting promises. A process that is still busy after that is loading a module, which takes more turns.
 */
async function waitUntilIdle(tracked: ReadonlySet<TrackedProcess>): Promise<void> {
  for (let turns = 0; turns < MAX_TURNS; turns++) {
    await new Promise((resolve) => setImmediate(resolve));
    if (![...tracked].some((one) => one.busy())) return;
  }
  throw new Error('a simulated process waits for something outside the simulated world');
}

function makeHost(spec: HostSpec, worldWallClock: () => number): SimHost {
  let lastPid = 1000;
  const host: SimHost = {
    ...spec,
    on: false,
    boot: 0,
    segment: 0,
    skewMs: 0,
    addresses: new Set(),
    pids: new Map(),
    nextPid: () => ++lastPid,
    disk: makeDisk(() => worldWallClock() + host.skewMs),
  };
  return host;
}

/** The agents log GNH011. CRASH marks a simulated process that ended with an uncaught error. */
const INTERNAL_ERROR = /^.*\b(?:GNH011|CRASH)\b.*$/m;

/** Returns the first log line that shows an error in the program itself. Undefined if there is none. */
export function internalErrorIn(log: string): string | undefined {
  return INTERNAL_ERROR.exec(log)?.[0].trim();
}

/** Like Object.assign, but only with properties that the object has. */
export function update<T extends object>(target: T, change: Partial<T>): void {
  Object.assign(target, change);
}
