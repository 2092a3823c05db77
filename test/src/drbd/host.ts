// The node `a` of three, with real files. Stand-ins answer for Pacemaker and DRBD, and record each change.

import type { Command, Env } from '../../../src/env/env.ts';
import { DRBD_CALLS_DIR } from '../../../src/env/paths.ts';
import { crmMonXml } from '../../programs/pacemaker-xml.ts';
import { DATA } from '../ganeti/machine.ts';
import { scopedMachine } from '../ganeti/on-machine.ts';
import { type DeviceState, formatDevice, formatSettings, VOLUME } from './devices.ts';

const NODES = ['a', 'b', 'c'];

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

/** It has one device, whose peer is `b`. */
export class DrbdHost {
  readonly machine = scopedMachine();
  readonly env: Env = {
    ...this.machine.withHost({ nodename: 'a', processStart: () => '1' }),
    run: async (command) => {
      const stdout = this.answer(command);
      return {
        kind: 'exited',
        code: stdout === undefined ? 1 : 0,
        stdout: stdout ?? '',
        stderr: '',
        durationMs: 1,
      };
    },
  };
  /** The properties in the CIB, without the prefix `ganeti-ha-`. */
  readonly properties: Map<string, string>;
  readonly changes: string[] = [];
  pacemaker: 'quorum' | 'no quorum' | 'stopped' = 'quorum';
  /** Nodes that were stopped on purpose. */
  stopped: readonly string[] = [];
  hasPolicy = true;
  allowsTwoPrimaries = false;
  /** What `ss` prints. */
  sockets = '';
  /** Runs after each write to the CIB. */
  afterWrite = (): void => {};

  constructor(state: DeviceState, properties: Readonly<Record<string, string>>) {
    this.properties = new Map(Object.entries(properties));
    for (const [name, text] of Object.entries(SSCONF)) {
      this.machine.put(`${DATA}/ssconf_${name}`, text && `${text}\n`);
    }
    this.machine.put(KERNEL_HELPER, '/bin/true\n');
    this.setState(state);
  }

  setState(state: DeviceState): void {
    this.machine.put('/proc/drbd', formatDevice(state));
  }

  /** Files a call as the handler does. */
  call(): void {
    for (const answer of ['allow', 'refuse']) this.env.files.remove(`${DRBD_CALLS_DIR}/0.77.${answer}`);
    this.machine.put(`${DRBD_CALLS_DIR}/0.77.call`, '');
  }

  /** `call` as long as the call has no answer. */
  get verdict(): string {
    return this.env.files.list(DRBD_CALLS_DIR).join().replace('0.77.', '');
  }

  /** Returns undefined for a failure. */
  private answer(command: Command): string | undefined {
    const { program, args } = command;
    if (program === 'drbdsetup' && args[0] === 'show') {
      const net = this.allowsTwoPrimaries ? 'net {\nallow-two-primaries yes;' : 'net {';
      return formatSettings(0, VOLUME, this.hasPolicy).replace('net {', net);
    }
    if (program === 'ss') {
      return args.includes('--kill')
        ? this.note(`${args.slice(-5).join(' ')} at ${this.verdict}`)
        : this.sockets;
    }
    if (program === 'drbdsetup') return this.note(args.join(' '));
    if (program === 'sh') {
      this.machine.put(KERNEL_HELPER, args.at(-1) ?? '');
      return this.note(`helper ${args.at(-1)}`);
    }
    if (this.pacemaker === 'stopped') return undefined;
    const quorum = this.pacemaker === 'quorum';
    const nodes = NODES.map((name) => ({
      name,
      online: (quorum || name === 'a') && !this.stopped.includes(name),
    }));
    if (program === 'crm_mon') return crmMonXml({ nodes, quorum });
    if (program !== 'crm_node') return this.answerCibadmin(command);
    if (args[0] === '-q') return quorum ? '1' : '0';
    return nodes.map(({ name, online }, id) => `${id} ${name} ${online ? 'member' : 'lost'}`).join('\n');
  }

  private answerCibadmin({ args, input = '' }: Command): string {
    if (args.includes('--no-children')) return '<cib admin_epoch="0"/>';
    if (args.includes('--xml-text')) return this.note('raise admin_epoch');
    for (const [, name = ''] of args.join().matchAll(/@name='ganeti-ha-(.*?)'/g)) {
      if (this.properties.delete(name)) this.note(`delete ${name}`);
    }
    for (const [, name = '', value = ''] of input.matchAll(/name="ganeti-ha-(.*?)" value="(.*?)"/g)) {
      this.properties.set(name, value);
      this.note(`set ${name} ${value.split(' ')[0]}`);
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
