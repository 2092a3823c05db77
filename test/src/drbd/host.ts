// The node `a` of three, with a simulated disk and clock. Stand-ins answer for Pacemaker, DRBD and QEMU, and record
// each change.

import assert from 'node:assert/strict';
import { answerFencePeerCalls, syncDrbd } from '../../../src/drbd/sync.ts';
import type { Command, CommandOutcome, Env, NetResult, SocketStream } from '../../../src/env/env.ts';
import { DRBD_FENCE_PEER_CALLS_DIR, DRBD_TWO_PRIMARIES_DIR } from '../../../src/env/paths.ts';
import { createRealEnv } from '../../../src/env/real.ts';
import { crmMonXml, type MonNode } from '../../programs/pacemaker-xml.ts';
import { makeDisk } from '../../simulator/world/disk.ts';
import { DATA } from '../ganeti/machine.ts';
import { answerQmp } from '../instances/qmp-server.ts';
import { type DeviceState, formatDevice, formatSettings, SINCE_MS, VOLUME } from './devices.ts';

export const KERNEL_HELPER = '/sys/module/drbd/parameters/usermode_helper';

const SSCONF = {
  cluster_name: 'cluster',
  master_node: 'a',
  master_ip: '192.0.2.10',
  master_netdev: 'eth0',
  node_list: 'a\nb\nc',
  online_nodes: 'a\nb\nc',
  offline_nodes: '',
  master_candidates: 'a\nb\nc',
  node_primary_ips: 'a 192.0.2.12\nb 192.0.2.13\nc 192.0.2.14',
  node_secondary_ips: 'a 192.0.2.12\nb 192.0.2.13\nc 192.0.2.14',
  cluster_tags: '',
};

/** The volume of the device with minor 1. */
export const SECOND_VOLUME = 'db.disk0_data';

// Properties in the CIB, and entries of `changes`.
export const HANDLER = { format: '2', 'drbd-handler': '/bin/true' };
export const OWN_LIST = 'drbd-list-a';
export const LISTED = { ...HANDLER, [OWN_LIST]: `current/1/b/${VOLUME}` };
export const OWN = `drbd-ahead-${VOLUME}-a`;
export const PEER_RECORD = `drbd-ahead-${VOLUME}-b`;
export const SET_OWN = `set ${OWN} ahead`;
export const RAISE = 'raise admin_epoch';

export const recordOf = (node: string): string => `ahead 2023-11-14T22:13:20Z ${VOLUME} ${node}`;

/** The only process that has ended. */
export const DEAD_PID = 78;

const START_MS = SINCE_MS + 86_400_000;

const BASE_ENV = createRealEnv({}, () => {});

/** A node whose device 0 has the peer `b`. If it has a device 1, the peer of that is `c`. */
export class DrbdHost {
  elapsedMs = 0;
  readonly disk = makeDisk(() => START_MS + this.elapsedMs);
  readonly env: Env = {
    ...BASE_ENV,
    files: this.disk,
    host: {
      ...BASE_ENV.host,
      pid: 100,
      nodename: 'a',
      processStart: (pid) => (pid === DEAD_PID ? undefined : '1'),
    },
    clock: {
      now: () => START_MS + this.elapsedMs,
      monotonic: () => this.elapsedMs,
      sleep: async (ms) => {
        this.elapsedMs += ms;
        assert.ok(this.elapsedMs < 60_000, 'the process waits forever');
      },
    },
    net: { ...BASE_ENV.net, connectUnix: async () => this.connectQemu() },
    log: (level, message) => this.log.push(`${level}: ${message}`),
    run: async (command) => this.run(command),
  };
  /** The properties in the CIB, without the prefix `ganeti-ha-`. */
  readonly properties: Map<string, string>;
  readonly changes: string[] = [];
  /** All command lines, including those that only read or that have failed. */
  readonly commands: string[] = [];
  readonly log: string[] = [];
  pacemaker: 'quorum' | 'no quorum' | 'stopped' = 'quorum';
  /** How each of Pacemaker's nodes differs from a healthy one. */
  nodes: Record<string, Partial<MonNode>> = { a: {}, b: {}, c: {} };
  hasFencing = true;
  hasPolicy = true;
  /** What `drbdsetup show all` prints, if it is not the usual text. */
  settings: string | undefined;
  /** What `drbdmeta dstate` prints. */
  metadata = 'Consistent';
  /** What `corosync-quorumtool` prints. */
  votes: string | undefined;
  /** What `ss` prints. */
  sockets = '';
  /** The run state of the guest. Undefined if its QEMU does not answer. */
  qemu: string | undefined;
  /** Matches the command lines that fail. */
  failing: RegExp | undefined;
  /** Runs before each command. */
  beforeCommand = (_line: string): void => {};
  /** Runs after each write to the CIB. */
  afterWrite = (): void => {};

  constructor(state: DeviceState, properties: Readonly<Record<string, string>> = {}) {
    this.properties = new Map(Object.entries(properties));
    for (const [name, text] of Object.entries(SSCONF)) {
      this.disk.put(`${DATA}/ssconf_${name}`, text && `${text}\n`);
    }
    this.disk.put(KERNEL_HELPER, '/bin/true\n');
    this.setState(state);
    for (const [minor, volume] of [VOLUME, SECOND_VOLUME].entries()) {
      this.disk.put(`/sys/block/drbd${minor}/slaves/dm-0/dm/name`, 'xenvg-other.disk0_meta\n');
      this.disk.put(`/sys/block/drbd${minor}/slaves/dm-1/dm/name`, `xenvg-${volume}\n`);
    }
  }

  /** Replaces the devices, beginning with minor 0. */
  setState(...states: readonly DeviceState[]): void {
    this.disk.put('/proc/drbd', states.map((state, minor) => formatDevice(state, minor)).join(''));
  }

  /** Notes a live migration on device 0, as the wrapper around `drbdsetup` does. */
  allowTwoPrimaries(): void {
    this.disk.put(`${DRBD_TWO_PRIMARIES_DIR}/resource0`, '');
  }

  /** Files a call as the handler does. */
  call(minor = 0): void {
    for (const answer of ['allow', 'refuse']) {
      this.disk.remove(`${DRBD_FENCE_PEER_CALLS_DIR}/${minor}.77.${answer}`);
    }
    this.disk.put(`${DRBD_FENCE_PEER_CALLS_DIR}/${minor}.77.call`, '');
  }

  /** The answers to the calls, in the order of the minors. A call without an answer is `call`. */
  get verdict(): string {
    return this.disk
      .list(DRBD_FENCE_PEER_CALLS_DIR)
      .join()
      .replaceAll(/\d+\.77\./g, '');
  }

  private connectQemu(): NetResult<SocketStream> {
    const { qemu } = this;
    if (qemu === undefined) return { kind: 'failed', code: 'ETIMEDOUT', message: 'no answer' };

    const value = ['qmp_capabilities', 'query-migrate', 'query-status']
      .map((name) => answerQmp(name, qemu))
      .join('');
    return {
      kind: 'ok',
      value: { write: () => {}, read: async () => ({ kind: 'ok', value }), close: () => {} },
    };
  }

  private run(command: Command): CommandOutcome {
    const line = [command.program, ...command.args].join(' ');
    this.commands.push(line);
    this.beforeCommand(line);

    const stdout = this.failing?.test(line) ? undefined : this.answer(command);
    return {
      kind: 'exited',
      code: stdout === undefined ? 1 : 0,
      stdout: stdout ?? '',
      stderr: '',
      durationMs: 1,
    };
  }

  /** Returns undefined for a failure. */
  private answer(command: Command): string | undefined {
    const { program, args } = command;
    switch (program) {
      case 'drbdsetup':
        return args[0] === 'show' ? (this.settings ?? this.showSettings()) : this.note(args.join(' '));
      case 'attrd_updater':
        return this.note(args.join(' '));
      case 'corosync-quorumtool':
        return this.votes;
      case 'drbdmeta':
        return args.includes('dstate') ? this.metadata : this.note(args.join(' '));
      case 'ss':
        return args.includes('--kill')
          ? this.note(`${args.slice(-5).join(' ')} at ${this.verdict}`)
          : this.sockets;
      case 'sh':
        this.disk.put(KERNEL_HELPER, `${args.at(-1)}\n`);
        return this.note(`helper ${args.at(-1)}`);
      default:
        return this.pacemaker === 'stopped' ? undefined : this.answerPacemaker(command);
    }
  }

  private showSettings(): string {
    const first = formatSettings(0, VOLUME, this.hasPolicy);
    return first + formatSettings(1, SECOND_VOLUME, true, '192.0.2.14');
  }

  private answerPacemaker(command: Command): string {
    const { program, args } = command;
    const quorum = this.pacemaker === 'quorum';
    const nodes = Object.entries(this.nodes).map(([name, node]) => ({
      name,
      online: quorum || name === 'a',
      ...node,
    }));

    if (program === 'crm_mon') return crmMonXml({ nodes, quorum, stonith: this.hasFencing });
    if (program !== 'crm_node') return this.answerCibadmin(command);
    if (args[0] === '-q') return quorum ? '1' : '0';
    return nodes.map(({ name, online }, id) => `${id} ${name} ${online ? 'member' : 'lost'}`).join('\n');
  }

  private answerCibadmin({ args, input = '' }: Command): string {
    if (args.includes('--no-children')) return '<cib admin_epoch="0" epoch="7"/>';
    if (args.includes('--xml-text')) return this.note('raise admin_epoch');
    for (const [, name = ''] of args.join().matchAll(/@name='ganeti-ha-(.*?)'/g)) {
      if (this.properties.delete(name)) this.note(`delete ${name}`);
    }
    for (const [, name = '', value = ''] of input.matchAll(/name="ganeti-ha-(.*?)" value="(.*?)"/g)) {
      this.properties.set(name, value);
      this.note(`set ${name} ${value.split(/[ /]/)[0]}`);
      this.afterWrite();
    }
    const pairs = [...this.properties].map(
      ([name, value]) => `<nvpair name="ganeti-ha-${name}" value="${value}"/>`,
    );
    return `<crm_config><cluster_property_set id="ganeti-ha-orders">${pairs.join('')}</cluster_property_set></crm_config>`;
  }

  private note(change: string): string {
    this.changes.push(change);
    return '';
  }
}

/** Returns a node that has done one round with a mirror in sync. */
export async function settled(properties: Readonly<Record<string, string>> = HANDLER): Promise<DrbdHost> {
  const host = new DrbdHost('primary', properties);
  assert.deepEqual(await syncDrbd(host.env), { kind: 'done' });
  host.changes.length = 0;
  host.commands.length = 0;
  return host;
}

/** Lets the primary lose its peer. Returns the answer to its call after one round. */
export async function losePeer(host: DrbdHost): Promise<string> {
  host.setState('suspended');
  host.call();
  await answerFencePeerCalls(host.env);
  return host.verdict;
}
