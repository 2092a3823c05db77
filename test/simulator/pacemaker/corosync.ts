// The simulated corosync: memberships, their timeouts, and quorum.

import { COROSYNC_CONF_FILE } from '../../../src/pacemaker/corosync-conf.ts';
import type { Timer } from '../world/time.ts';
import { type SimHost, update, type World } from '../world/world.ts';

/** The quorum section of corosync.conf, see votequorum(5). */
interface VoteOptions {
  readonly twoNode: boolean;
  readonly waitForAll: boolean;
  readonly lastManStanding: boolean;
  /** Whether a quorum device with the algorithm `ffsplit` has one vote. */
  readonly hasDevice?: boolean;
}

/**
 * Whether these votes are a quorum. `hasSeenAll` says that all nodes were once members together, which
 * satisfies `wait_for_all`.
 */
export function hasQuorum(
  options: VoteOptions,
  votes: number,
  expectedVotes: number,
  hasSeenAll: boolean,
): boolean {
  if (options.waitForAll && !hasSeenAll) return false;
  return votes >= countNeededVotes(options, expectedVotes);
}

function countNeededVotes({ twoNode }: VoteOptions, expectedVotes: number): number {
  return twoNode && expectedVotes === 2 ? 1 : Math.floor(expectedVotes / 2) + 1;
}

/** Returns corosync.conf with these options. `gnt-ha status` reads it. */
function buildCorosyncConf(
  { twoNode, waitForAll, lastManStanding, hasDevice }: VoteOptions,
  tokenMs: number,
  names: readonly string[],
): string {
  const flag = (name: string, isOn: boolean): readonly string[] => (isOn ? [`  ${name}: 1`] : []);
  return [
    'totem {',
    '  crypto_cipher: aes256',
    '  crypto_hash: sha256',
    `  token: ${tokenMs}`,
    '  token_coefficient: 0',
    '}',
    'quorum {',
    ...flag('two_node', twoNode),
    // `two_node` switches on `wait_for_all` by itself.
    ...(waitForAll === twoNode ? [] : [`  wait_for_all: ${waitForAll ? 1 : 0}`]),
    ...flag('last_man_standing', lastManStanding),
    ...(hasDevice ? ['  device {', '    model: net', '  }'] : []),
    '}',
    'nodelist {',
    ...names.flatMap((name) => ['  node {', `    name: ${name}`, '  }']),
    '}',
    '',
  ].join('\n');
}

/** One corosync membership. A new one is formed whenever a host joins or leaves. */
export interface CorosyncMembership {
  readonly sequence: number;
  readonly hosts: readonly SimHost[];
  readonly quorate: boolean;
  readonly neededVotes: number;
  readonly deviceVotes: number;
}

export interface Corosync {
  start(host: SimHost): void;
  /** Stops corosync cleanly. The other hosts notice at once. */
  stop(host: SimHost): void;
  /** Kills corosync. The other hosts notice only after the token timeout. */
  kill(host: SimHost): void;
}

interface CorosyncOptions extends VoteOptions {
  /** The token timeout. The consensus timeout is 1.2 times as long. */
  readonly tokenMs: number;
  /** The hosts that run corosync. Default: all. */
  readonly hosts?: readonly SimHost[];
}

interface MembershipListener {
  /** Called for each new membership, with the hosts whose corosync has restarted since the previous one. */
  formed(membership: CorosyncMembership, restarted: readonly SimHost[]): void;
}

/**
 * Returns the default token timeout of corosync.conf(5): 3000 ms, plus 650 ms (`token_coefficient`) for each
 * node beyond two.
 */
export function getDefaultTokenMs(hosts: number): number {
  return 3_000 + 650 * Math.max(0, hosts - 2);
}

/** The time to form a membership after a join or a clean stop, neither of which waits for a timeout. */
const AGREEMENT_MS = 150;

/** The default of `last_man_standing_window` in votequorum(5). */
const LAST_MAN_STANDING_MS = 10_000;

/** The time until the quorum device has noticed a change, and votes again. */
const REVOTE_MS = 12_000;

interface Daemon {
  readonly host: SimHost;
  running: boolean;
  /** How often corosync was started on this host. */
  run: number;
  membership: CorosyncMembership | undefined;
  /** The `run` of each member when the membership was formed. */
  runs: ReadonlyMap<SimHost, number>;
  /** The time at which the next membership forms, if one is pending. */
  dueMs: number | undefined;
  allSeen: boolean;
  expectedVotes: number;
  lastSequence: number;
}

/** Simulates corosync on all hosts: their memberships and their quorum. */
export class SimCorosync implements Corosync {
  readonly #world: World;
  readonly #options: CorosyncOptions;
  readonly #listener: MembershipListener;
  readonly #daemons: readonly Daemon[];
  readonly #byHost: ReadonlyMap<SimHost, Daemon>;
  /** Hosts that were stopped cleanly. The other hosts do not wait for them. */
  readonly #cleanlyStopped = new Set<SimHost>();
  #timer: Timer | undefined;
  #isDeviceOn = true;

  constructor(world: World, options: CorosyncOptions, listener: MembershipListener) {
    this.#world = world;
    this.#options = options;
    this.#listener = listener;

    const listed = options.hosts ?? world.hosts;
    this.#daemons = listed.map((host) => createDaemon(host, listed.length));
    this.#byHost = new Map(this.#daemons.map((daemon) => [daemon.host, daemon]));

    const conf = buildCorosyncConf(
      options,
      options.tokenMs,
      listed.map(({ name }) => name),
    );
    for (const { disk } of listed) disk.write(COROSYNC_CONF_FILE, conf);

    world.hooks.push({
      poweredOff: (host) => this.#stopDaemon(host),
      networkChanged: () => this.#updateDueTimes(),
    });
  }

  /** Simulates `quorum.cancel_wait_for_all` with a new ring. The real corosync only recounts the votes. */
  cancelWaitForAll(host: SimHost): void {
    const component = this.#findComponent(host);
    if (component === undefined || component.some(({ allSeen }) => allSeen)) return;

    for (const daemon of component) daemon.allSeen = true;
    this.#form(component);
  }

  /** Simulates `corosync-quorumtool -e` with a new ring. The real corosync only recounts the votes. */
  setExpectedVotes(host: SimHost, votes: number): void {
    const component = this.#findComponent(host);
    if (component === undefined) return;

    for (const daemon of component) daemon.expectedVotes = votes;
    this.#form(component);
  }

  switchDevice(isOn: boolean): void {
    this.#isDeviceOn = isOn;
    this.#updateDueTimes();
  }

  /** Returns the votes that the quorum device gives these hosts. Hosts that are cut off do not reach it. */
  #countDeviceVotes(component: readonly Daemon[]): number {
    const isReached = this.#isDeviceOn && component.every(({ host }) => host.segment === 0);
    return Number(
      this.#options.hasDevice === true && isReached && 2 * component.length >= this.#daemons.length,
    );
  }

  #findComponent(host: SimHost): readonly Daemon[] | undefined {
    return this.#listComponents().find((daemons) => daemons.some((daemon) => daemon.host === host));
  }

  /** Forms each membership again with the same hosts, as corosync does while a link works in one direction only. */
  formAgain(): void {
    for (const component of this.#listComponents().filter(isSettled)) this.#form(component);
  }

  #listRunning(hosts: readonly SimHost[]): readonly Daemon[] {
    return hosts
      .map((host) => this.#byHost.get(host))
      .filter((daemon) => daemon !== undefined)
      .filter(isUp);
  }

  /** Groups the running daemons into sets that can reach each other. */
  #listComponents(): readonly (readonly Daemon[])[] {
    const open = new Set(this.#daemons.filter(isUp));
    const found: Daemon[][] = [];
    for (const first of open) {
      const component = [...open].filter((peer) => this.#world.linked(first.host, peer.host));
      for (const daemon of component) open.delete(daemon);
      found.push(component);
    }
    return found;
  }

  /**
   * Returns the time at which these hosts form a new membership. If a host is unreachable, they wait for the
   * token timeout and then the consensus timeout. A host that joins meanwhile ends the first wait.
   */
  #computeDueMs(component: readonly Daemon[]): number | undefined {
    const nowMs = this.#world.clock.now();
    if (isSettled(component)) {
      // A new ring stands for the changed vote. The real corosync only recounts the votes.
      const hasVoteChanged = component[0]?.membership?.deviceVotes !== this.#countDeviceVotes(component);
      return hasVoteChanged ? Math.min(nowMs + REVOTE_MS, ...listDueTimes(component)) : undefined;
    }

    const hasUnresponsive = component.some(({ membership }) =>
      membership?.hosts.some(
        (host) => !this.#cleanlyStopped.has(host) && !component.some((daemon) => daemon.host === host),
      ),
    );
    if (!hasUnresponsive) return nowMs + AGREEMENT_MS;

    const dueTimesMs = listDueTimes(component);
    if (dueTimesMs.length === 0) return nowMs + Math.round(2.2 * this.#options.tokenMs);

    const hasNewcomer = component.some(({ dueMs }) => dueMs === undefined);
    if (hasNewcomer) dueTimesMs.push(nowMs + Math.round(1.2 * this.#options.tokenMs));
    return Math.min(...dueTimesMs);
  }

  #updateDueTimes(): void {
    for (const component of this.#listComponents()) {
      const dueMs = this.#computeDueMs(component);
      for (const daemon of component) daemon.dueMs = dueMs;
    }
    this.#setTimer();
  }

  #setTimer(): void {
    this.#timer?.cancel();
    const dueTimesMs = listDueTimes(this.#daemons.filter(isUp));
    if (dueTimesMs.length === 0) return;

    this.#timer = this.#world.clock.after(Math.min(...dueTimesMs) - this.#world.clock.now(), () =>
      this.#formDueMemberships(),
    );
  }

  #formDueMemberships(): void {
    const nowMs = this.#world.clock.now();
    for (const component of this.#listComponents()) {
      if (component.some(({ dueMs }) => dueMs !== undefined && dueMs <= nowMs)) this.#form(component);
    }
    this.#setTimer();
  }

  #form(component: readonly Daemon[]): void {
    const restarted = component
      .filter(({ host, run }) => component.some(({ runs }) => runs.has(host) && runs.get(host) !== run))
      .map(({ host }) => host);
    const sequence = Math.max(...component.map(({ lastSequence }) => lastSequence)) + 4;
    const runs = new Map(component.map(({ host, run }) => [host, run]));

    const hasSeenAll =
      component.length === this.#daemons.length || component.some((daemon) => daemon.allSeen);
    const expectedVotes = Math.max(component.length, ...component.map((daemon) => daemon.expectedVotes));
    const deviceVotes = this.#countDeviceVotes(component);
    const isQuorate = hasQuorum(this.#options, component.length + deviceVotes, expectedVotes, hasSeenAll);
    const membership: CorosyncMembership = {
      sequence,
      hosts: component.map(({ host }) => host),
      quorate: isQuorate,
      deviceVotes,
      neededVotes: countNeededVotes(this.#options, expectedVotes),
    };

    for (const daemon of component) {
      update(daemon, {
        membership,
        runs,
        dueMs: undefined,
        allSeen: hasSeenAll,
        expectedVotes,
        lastSequence: sequence,
      });
      storeSequence(daemon, this.#world.hosts.indexOf(daemon.host) + 1);
    }

    this.#listener.formed(membership, restarted);
    if (this.#options.lastManStanding) {
      this.#world.clock.after(LAST_MAN_STANDING_MS, () => this.#lowerExpectedVotes(membership));
    }
  }

  #lowerExpectedVotes(membership: CorosyncMembership): void {
    const remaining = this.#listRunning(membership.hosts).filter(
      (daemon) => daemon.membership === membership,
    );
    if (!membership.quorate || remaining.length !== membership.hosts.length || remaining.length < 2) return;
    for (const daemon of remaining) daemon.expectedVotes = remaining.length;
  }

  #stopDaemon(host: SimHost): void {
    const daemon = this.#byHost.get(host);
    if (daemon === undefined) return;
    // `lastSequence` stays, because corosync keeps it on disk: each new ring id must be higher than all earlier ones.
    update(daemon, { running: false, membership: undefined, runs: new Map(), dueMs: undefined });
  }

  start(host: SimHost): void {
    const daemon = this.#byHost.get(host);
    if (daemon === undefined || daemon.running || !host.on) return;

    const expectedVotes = this.#daemons.length + (this.#options.hasDevice ? 1 : 0);
    update(daemon, { running: true, run: daemon.run + 1, allSeen: false, expectedVotes });
    this.#cleanlyStopped.delete(host);
    this.#updateDueTimes();
  }

  stop(host: SimHost): void {
    this.#stopDaemon(host);
    this.#cleanlyStopped.add(host);
    this.#updateDueTimes();
  }

  kill(host: SimHost): void {
    this.#stopDaemon(host);
    this.#updateDueTimes();
  }
}

function createDaemon(host: SimHost, expectedVotes: number): Daemon {
  return {
    host,
    running: false,
    run: 0,
    membership: undefined,
    runs: new Map(),
    dueMs: undefined,
    allSeen: false,
    expectedVotes,
    lastSequence: 0,
  };
}

function listDueTimes(daemons: readonly Daemon[]): number[] {
  return daemons.map(({ dueMs }) => dueMs).filter((dueMs) => dueMs !== undefined);
}

function isUp({ running, host }: Daemon): boolean {
  return running && host.on;
}

/** Whether exactly these hosts form one membership, and none of them was restarted since. */
function isSettled(component: readonly Daemon[]): boolean {
  const membership = component[0]?.membership;
  if (membership === undefined || membership.hosts.length !== component.length) return false;
  return component.every(
    (daemon) => daemon.membership === membership && daemon.runs.get(daemon.host) === daemon.run,
  );
}

/** Stores the ring id as corosync does (exec/main.c): a uint64 in the machine's byte order. */
function storeSequence({ host, lastSequence }: Daemon, id: number): void {
  const bytes = Buffer.alloc(8);
  bytes.writeBigUInt64LE(BigInt(lastSequence));
  host.disk.put(`/var/lib/corosync/ringid_${id}`, bytes.toString('base64'), { base64: true });
}
