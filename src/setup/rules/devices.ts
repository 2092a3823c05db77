// Decides which fence device each node gets: from the entries of the configuration file, or from the devices that exist.

import { failure } from '../../env/attempt.ts';
import {
  BMC_PASSWORD_FILE,
  BMC_PASSWORD_SCRIPT,
  FENCE_OPTIONS_FILE,
  SECOND_OPTIONS_FILE,
  SECOND_PASSWORD_FILE,
  SECOND_PASSWORD_SCRIPT,
} from '../../env/paths.ts';
import {
  type FenceDevice,
  findUnsafeDevice,
  isInsideNode,
  listPasswordOptions,
  needsPasswordFile,
} from '../../fencing/rules.ts';
import { isOwnConf } from '../../pacemaker/corosync-conf.ts';
import type { XmlElement } from '../../pacemaker/tools.ts';
import { deviceId, readOwnDevices, usesFenceDevices } from '../cib.ts';
import type { Copies } from './copies.ts';
import { planConf } from './corosync.ts';
import { type DeviceEntry, type Entries, findKey, type Mistake, mistake, type Pairs } from './entries.ts';
import type { SetupFacts, SetupStep } from './facts.ts';
import { isCalled, isRemoteNow } from './remote.ts';
import { deviceKey } from './schema.ts';
import { hasQuorumDevice } from './watchdog.ts';

export type DevicePlan = { readonly kind: 'planned'; readonly devices: readonly FenceDevice[] } | Mistake;

export const NO_DEVICES = { kind: 'planned', devices: [] } as const;

/** The configuration file, and the secrets that it names. */
interface DeviceInput {
  readonly entries: Entries;
  readonly copies: Copies;
}

/** Where each member has the secrets of the first and of the second device. `script` prints the password. */
export const DEVICE_FILES = [
  { password: BMC_PASSWORD_FILE, script: BMC_PASSWORD_SCRIPT, options: FENCE_OPTIONS_FILE },
  { password: SECOND_PASSWORD_FILE, script: SECOND_PASSWORD_SCRIPT, options: SECOND_OPTIONS_FILE },
] as const;

/** The program of a device, such as `fence_ipmilan`. */
export function toAgentName({ agent = '' }: DeviceEntry): string {
  return agent === 'ganeti-oob' ? 'fence_ganeti' : agent.replace(/^(?!fence_)/, 'fence_');
}

/** Reads ADDRESS or ADDRESS:PORT. An IPv6 address has several colons, and no port. */
function bmcOptions(address: string): Pairs {
  const [, ip, ipport] = /^([^:]+):(\d+)$/.exec(address) ?? [];
  return ip === undefined || ipport === undefined ? { ip: address } : { ip, ipport };
}

/** The reverse of `bmcOptions`. */
function formatAddress({ ip, ipport }: Pairs): string | undefined {
  return ipport === undefined || ip?.includes(':') !== false ? ip : `${ip}:${ipport}`;
}

/** Where a BMC may have a password of its own, in the order in which agents/fencing/bmc-password looks. */
export function listPasswordFiles(address: string | undefined): readonly string[] {
  const names = address === undefined ? [] : [address, bmcOptions(address).ip];
  return [...new Set(names)].map((name) => `${BMC_PASSWORD_FILE}.${name}`);
}

/** The files in which a device looks for its password. The first that exists counts. */
export function listFilesOf(device: FenceDevice): readonly string[] {
  if (!needsPasswordFile(device)) return [];
  if (device.cord !== undefined) return [SECOND_PASSWORD_FILE];
  return [...listPasswordFiles(formatAddress(device.options)), BMC_PASSWORD_FILE];
}

/** Reads lines NAME=VALUE, and skips comments. Undefined if a line has another form. */
export function readOptionsFile(text = ''): Pairs | undefined {
  const lines = text.split('\n').filter((line) => !/^\s*(?:#|$)/.test(line));
  const pairs = lines.map((line) => /^(\w+)=(.*)$/s.exec(line)?.slice(1));
  return pairs.every((pair) => pair !== undefined) ? Object.fromEntries(pairs) : undefined;
}

/** `hidden`: the options in its `options-file`. No key may override another one. */
function findAgentMistake(entry: DeviceEntry, index: number, hidden: Pairs): Mistake | undefined {
  const agent = toAgentName(entry);
  const unsafe = findUnsafeDevice([{ node: '', agent, options: {} }]);
  if (unsafe !== undefined) return mistake(unsafe, deviceKey(index, 'agent'));
  if (index > 0 && isInsideNode({ agent })) {
    return mistake(`${agent} talks to a BMC, which loses its power with the node`, deviceKey(index, 'agent'));
  }
  const login = (['nodes', 'user', 'password-file'] as const).find((key) => key in entry);
  if (agent === 'fence_ganeti' && login !== undefined) {
    return mistake('ganeti-oob needs no address and no login. Remove this key', deviceKey(index, login));
  }
  const taken = [
    ...(entry.nodes === undefined ? [] : ['ip', ...(index > 0 ? ['plug'] : [])]),
    ...((entry.user ?? entry['node-users']) ? ['username', 'login'] : []),
  ];
  const twice = Object.keys(entry.options ?? {}).find((name) => taken.includes(name) || name in hidden);
  if (twice !== undefined) {
    return mistake(`another key also sets ${twice}`, deviceKey(index, 'options', twice));
  }
  const name = [...taken, 'password', 'passwd'].find((known) => known in hidden);
  const wrong = name
    ? `remove ${name} from that file, because it has a key of its own`
    : findUnsafeDevice([{ node: '', agent, options: hidden }]);
  return wrong === undefined ? undefined : mistake(wrong, deviceKey(index, 'options-file'));
}

/** The name of a node that is offline is not known. If it was set up before, it keeps its devices. */
function listOnline({ nodes }: SetupFacts): readonly { readonly name: string; readonly hostname: string }[] {
  return nodes.flatMap(({ name, report }) =>
    report === undefined ? [] : [{ name, hostname: report.hostname }],
  );
}

/** `node`: Ganeti's name. */
function findValue(pairs: Pairs | undefined, node: string, { nodes }: SetupFacts): string | undefined {
  const names = nodes.map(({ name }) => name);
  return pairs?.[findKey(pairs, node, names) ?? ''];
}

/** The option of setup that gives a node its address in the first or the second device. */
function adviseAddress(index: number, node: string, address = 'ADDRESS'): string {
  return index === 0 ? `--bmc ${node}=${address}` : `--set ${deviceKey(index, 'nodes', node)}=ADDRESS/PLUG`;
}

/**
 * Plans the resources for one item of `fencing.devices`: one for each node, and in the second item one for each plug.
 * `present`: undefined if the cluster does not exist yet.
 */
export function planDevices(
  { entries, copies }: DeviceInput,
  facts: SetupFacts,
  present: XmlElement | undefined,
  index: 0 | 1 = 0,
): DevicePlan {
  const entry = entries.devices[index];
  const files = DEVICE_FILES[index];
  if (entry === undefined) return NO_DEVICES;
  const [agent, hidden = {}] = [toAgentName(entry), readOptionsFile(copies.get(files.options)?.content)];
  const wrong = findAgentMistake(entry, index, hidden);
  if (wrong !== undefined) return wrong;
  const without = listOnline(facts).filter(({ name }) => !findValue(entry.nodes, name, facts));
  const advice = without.map(({ name }) => adviseAddress(index, name)).join(' ');
  if (without.length > 0 && (index > 0 || entry.nodes || entry['node-password-files'])) {
    return mistake(`each node needs an address. Add: ${advice}`, deviceKey(index, 'nodes'));
  }
  const devices = listOnline(facts).flatMap(({ name, hostname: node }) =>
    (findValue(entry.nodes, name, facts) ?? '').split('+').map((target, cord) => {
      const [, address, plug] = /^([^/]+)(?:\/(.+))?$/.exec(target) ?? [];
      const username = findValue(entry['node-users'], name, facts) ?? entry.user;
      const hasOwnPassword = index === 0 && listPasswordFiles(address).some((path) => copies.has(path));
      const script = hasOwnPassword ? `${files.script} ${address}` : files.script;
      const options = {
        ...(index === 0 && headStart(facts, name, present)),
        ...(agent === 'fence_ipmilan' && { lanplus: '1' }),
        ...(username && { username }),
        ...hidden,
        ...entry.options,
        ...(address && bmcOptions(address)),
        ...(plug && { plug }),
        ...((hasOwnPassword || entry['password-file']) && listPasswordOptions(agent, script)),
      };
      return { node, agent, options, ...(index > 0 && { cord: cord + 1 }) };
    }),
  );
  return { kind: 'planned', devices };
}

/** The key to which a message about this device points. `option`: the name of the option that it is about. */
export function findDeviceKey(
  entries: Entries,
  facts: SetupFacts,
  device: FenceDevice,
  option?: string,
): string {
  const index = device.cord === undefined ? 0 : 1;
  const { options = {}, nodes } = entries.devices[index] ?? {};
  if (option !== undefined) {
    return option in options ? deviceKey(index, 'options', option) : deviceKey(index, 'options-file');
  }
  const names = facts.nodes.map(({ name }) => name);
  const node = listOnline(facts).find(({ hostname }) => hostname === device.node)?.name ?? '';
  const key = findKey(nodes, node, names);
  return key === undefined ? deviceKey(index, 'agent') : deviceKey(index, 'nodes', key);
}

/** What a planned device means for the one that Pacemaker has. */
export interface DeviceChange {
  /** As it will be: with the options that a person has added. */
  readonly device: FenceDevice;
  readonly isChanged: boolean;
  /** `cibadmin --modify` removes no option. */
  readonly removals: readonly SetupStep[];
}

/** `optionNames`: see `SetupRecord`. Another agent keeps only the options of Pacemaker. */
export function compareDevice(
  planned: FenceDevice,
  present: XmlElement | undefined,
  optionNames: readonly string[],
): DeviceChange {
  const id = deviceId(planned);
  const level = planned.cord === undefined ? 'first' : 'second';
  const old = readOwnDevices(present, level, true).find((device) => deviceId(device) === id);
  const isRemoved = ([name, value]: readonly [string, string]): boolean =>
    !(name in planned.options) &&
    ([...optionNames, 'ip', 'ipport', 'username'].includes(name) ||
      needsPasswordFile({ options: { [name]: value } }) ||
      (needsPasswordFile(planned) && ['password', 'passwd'].includes(name)) ||
      (old?.agent !== planned.agent && !name.startsWith('pcmk_')));
  const { removed = [], kept = [] } = Object.groupBy(Object.entries(old?.options ?? {}), (pair) =>
    isRemoved(pair) && !ADDED_BY_LEVELS.test(pair[0]) ? 'removed' : 'kept',
  );
  const isSame =
    old?.agent === planned.agent &&
    Object.entries(planned.options).every(([name, value]) => old.options[name] === value);
  return {
    device: { ...planned, options: { ...Object.fromEntries(kept), ...planned.options } },
    isChanged: !isSame || removed.length > 0 || readOwnDevices(present, level).length === 0,
    removals: removed.map(([name]) => ({
      text: `remove the option ${name} from ${id}`,
      program: 'crm_resource',
      args: ['-r', id, '--delete-parameter', name],
    })),
  };
}

/** The next run would add them again. */
const ADDED_BY_LEVELS = /^pcmk_(?:off|reboot)_(?:retries|timeout)$/;

/**
 * If two nodes lose contact, both fence each other at the same moment. The master gets a head start, unless a quorum
 * device decides. A head start stays with its node, or both would have one after a move of the master role.
 */
function headStart(facts: SetupFacts, name: string, present: XmlElement | undefined): Pairs | undefined {
  const isDelayed = readOwnDevices(present, 'first', true).some(
    ({ node, options }) => 'pcmk_delay_base' in options && facts.nodes.some((known) => isCalled(node, known)),
  );
  return facts.nodes.length === 2 && name === facts.self && !isDelayed && !hasQuorumDevice(planConf(facts))
    ? { pcmk_delay_base: '5s' }
    : undefined;
}

/**
 * For a hook, or if the file lists no device: plans only the devices of new nodes, and a head start. `described`: the
 * devices that the file asks for.
 */
export function deriveDevices(
  facts: SetupFacts,
  present: XmlElement | undefined,
  described: readonly FenceDevice[] = [],
): DevicePlan {
  if (!usesFenceDevices(present)) return NO_DEVICES;
  const ownDevices = readOwnDevices(present);
  const devices: FenceDevice[] = [];
  for (const { name, hostname } of listOnline(facts)) {
    const kept = deviceFor(ownDevices, hostname);
    const wanted = described.find(({ node }) => node === hostname);
    // A new machine under an old name may have another BMC. The old address could switch off the wrong machine.
    const isReplaced = ownDevices.some(({ node }) => node === hostname) && isNewMachine(facts, name);
    const differs = wanted !== undefined && compareDevice(wanted, present, []).isChanged;
    const device = isReplaced && differs ? wanted : (kept ?? wanted);
    if (device === undefined) {
      return failure(`The fence device of ${name} is not known. Run: gnt-ha setup --bmc ${name}=ADDRESS`);
    }
    const delay = headStart(facts, name, present);
    if (!ownDevices.includes(device) || delay !== undefined) {
      devices.push({ ...device, options: { ...delay, ...device.options } });
    }
  }
  return { kind: 'planned', devices };
}

/**
 * Returns the options of setup without which a hook could not give this node its fence devices. The entries are those
 * that setup has applied. `node`: Pacemaker's name, or Ganeti's for a new node. `bmc`: what the node reports.
 */
export function listMissingOptions(
  [firstEntry, secondEntry]: Entries['devices'],
  present: XmlElement | undefined,
  node: string,
  bmc?: { readonly address?: string; readonly isAccepted: boolean },
): readonly string[] {
  if (!usesFenceDevices(present)) return [];
  const first = readOwnDevices(present);
  const second = readOwnDevices(present, 'second');
  const isIn = (pairs: Pairs | undefined): boolean => findKey(pairs, node, [node]) !== undefined;
  const hasAddress = isIn(firstEntry?.nodes) || bmc?.isAccepted === true;
  const hasFirst = deviceFor(first, node) !== undefined || (first.length > 0 && hasAddress);
  const hasSecond = secondEntry === undefined || second.length === 0 || isIn(secondEntry.nodes);
  return [
    ...(hasFirst ? [] : [adviseAddress(0, node, bmc?.address)]),
    ...(hasSecond ? [] : [adviseAddress(1, node)]),
  ];
}

export function isNewMachine(facts: SetupFacts, name: string): boolean {
  return facts.nodes.some(
    (node) => node.name === name && !isOwnConf(node.report?.corosyncConf) && !isRemoteNow(facts, node),
  );
}

/**
 * Returns the device of a node. A new node gets a copy, but only if several devices exist and all are alike. A copy of
 * the address of a BMC would switch off the wrong machine.
 */
export function deviceFor(devices: readonly FenceDevice[], node: string): FenceDevice | undefined {
  const copies = devices.map(({ agent, options: { pcmk_delay_base: _, ...options } }) => ({
    node,
    agent,
    options,
  }));
  const areAlike = copies.length > 1 && new Set(copies.map((copy) => JSON.stringify(copy))).size === 1;
  return devices.find((device) => device.node === node) ?? (areAlike ? copies[0] : undefined);
}
