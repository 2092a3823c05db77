// Decides which fence device each node gets: from the entries of setup's file, or from the devices that exist.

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
import { type Entries, findKey, type Mistake, mistake, type Pairs, type Place } from './entries.ts';
import type { MembershipStep, SetupFacts } from './facts.ts';
import { isCalled, isRemoteNow } from './remote.ts';
import { hasQuorumDevice } from './watchdog.ts';

export type DevicePlan = { readonly kind: 'planned'; readonly devices: readonly FenceDevice[] } | Mistake;

export const NO_DEVICES = { kind: 'planned', devices: [] } as const;

/** What setup was told, and the secrets that it has read. */
interface DeviceInput {
  readonly entries: Entries;
  readonly copies: Copies;
}

/** The entries of each level, and the copy of its file with options. */
const LEVELS = {
  first: {
    agent: 'fence',
    addresses: 'bmc',
    user: 'user',
    options: 'fenceOption',
    optionsFile: 'fenceOptionsFile',
    copy: FENCE_OPTIONS_FILE,
  },
  second: {
    agent: 'secondFence',
    addresses: 'secondPlugs',
    user: 'secondUser',
    options: 'secondOption',
    optionsFile: 'secondOptionsFile',
    copy: SECOND_OPTIONS_FILE,
  },
} as const;

/** Reads ADDRESS or ADDRESS:PORT. An IPv6 address has several colons, and no port. */
function bmcOptions(address: string): Pairs {
  const [, ip, ipport] = /^([^:]+):(\d+)$/.exec(address) ?? [];
  return ip === undefined || ipport === undefined ? { ip: address } : { ip, ipport };
}

/** The reverse of `bmcOptions`. */
function formatAddress({ ip, ipport }: Pairs): string | undefined {
  return ipport === undefined || ip?.includes(':') !== false ? ip : `${ip}:${ipport}`;
}

/** Where a BMC may have a password of its own, in the order in which packaging/fencing/bmc-password looks. */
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

/** The agent, and the options that all nodes have in common. No entry may hide another one. */
function planAgent({ entries, copies }: DeviceInput, level: keyof typeof LEVELS) {
  const names = LEVELS[level];
  const [fence, user, open = {}] = [entries[names.agent] || '', entries[names.user], entries[names.options]];
  const agent = fence === 'ganeti-oob' ? 'fence_ganeti' : fence.replace(/^(?!fence_)/, 'fence_');
  const unsafe = findUnsafeDevice([{ node: '', agent, options: {} }]);
  if (unsafe !== undefined) return mistake(unsafe, names.agent);
  const hidden = readOptionsFile(copies.get(names.copy)?.content) ?? {};
  const taken = [
    ...(entries[names.addresses] === undefined ? [] : ['ip', ...(level === 'second' ? ['plug'] : [])]),
    ...((user ?? (level === 'first' ? entries.bmcUser : undefined)) ? ['username', 'login'] : []),
  ];
  const twice = Object.keys(open).find((name) => taken.includes(name) || name in hidden);
  if (twice !== undefined) return mistake(`Another entry sets ${twice}, too`, names.options, twice);
  const name = [...taken, 'password', 'passwd'].find((known) => known in hidden);
  if (name !== undefined)
    return mistake(`Leave ${name} out there: it has an option of its own`, names.optionsFile);
  const wrong = findUnsafeDevice([{ node: '', agent, options: hidden }]);
  if (wrong !== undefined) return mistake(wrong, names.optionsFile);
  const shared: Pairs = {
    ...(agent === 'fence_ipmilan' ? { lanplus: '1' } : {}),
    ...(user === undefined ? {} : { username: user }),
    ...hidden,
    ...open,
  };
  return { kind: 'planned', agent, shared } as const;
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

/** Plans one fence device for each node. `present`: undefined if the cluster does not exist yet. */
export function planDevices(
  told: DeviceInput,
  facts: SetupFacts,
  present: XmlElement | undefined,
): DevicePlan {
  const { entries, copies } = told;
  if (entries.fence === undefined) return NO_DEVICES;
  const plan = planAgent(told, 'first');
  if (plan.kind === 'failed') return plan;
  const { agent, shared } = plan;
  const login = (['bmc', 'user', 'passwordFile'] as const).find((entry) => entries[entry] !== undefined);
  if (agent === 'fence_ganeti' && login !== undefined)
    return mistake("Ganeti's out-of-band program needs no address and no login. Remove this entry", login);
  const without = listOnline(facts).filter(({ name }) => entries.bmc && !findValue(entries.bmc, name, facts));
  const missing = without.map(({ name }) => `${name}=ADDRESS`).join();
  if (missing !== '') return mistake(`Each node needs an address. Add: --bmc ${missing}`, 'bmc');
  const devices = listOnline(facts).map(({ name, hostname }) => {
    const [address, username] = [entries.bmc, entries.bmcUser].map((pairs) => findValue(pairs, name, facts));
    const hasOwnPassword = listPasswordFiles(address).some((path) => copies.has(path));
    const script = hasOwnPassword ? `${BMC_PASSWORD_SCRIPT} ${address}` : BMC_PASSWORD_SCRIPT;
    const options = {
      ...headStart(facts, name, present),
      ...shared,
      ...(address === undefined ? {} : bmcOptions(address)),
      ...(username === undefined ? {} : { username }),
      ...(hasOwnPassword || entries.passwordFile !== undefined ? listPasswordOptions(agent, script) : {}),
    };
    return { node: hostname, agent, options };
  });
  return { kind: 'planned', devices };
}

/** Plans one device for each power cord. */
export function planSecondDevices(told: DeviceInput, facts: SetupFacts): DevicePlan {
  const { secondFence, secondPlugs, secondPasswordFile } = told.entries;
  if (!secondFence) return NO_DEVICES;
  const plan = planAgent(told, 'second');
  if (plan.kind === 'failed') return plan;
  const { agent, shared } = plan;
  if (isInsideNode(plan))
    return mistake(`${agent} talks to a BMC, which loses its power with the node`, 'secondFence');
  const password = secondPasswordFile === undefined ? {} : listPasswordOptions(agent, SECOND_PASSWORD_SCRIPT);
  const devices: FenceDevice[] = [];
  for (const { name, hostname: node } of listOnline(facts))
    for (const [index, text] of (findValue(secondPlugs, name, facts) ?? '').split('+').entries()) {
      const [, address, plug] = /^([^/]+)\/(.+)$/.exec(text) ?? [];
      if (address === undefined || plug === undefined)
        return mistake(
          `--second-plugs has no ADDRESS/PLUG for ${name}`,
          secondPlugs === undefined ? 'secondFence' : 'secondPlugs',
        );
      const options = { ...shared, ...bmcOptions(address), plug, ...password };
      devices.push({ node, agent, cord: index + 1, options });
    }
  return { kind: 'planned', devices };
}

/** The entry to which a message about this device points. `option`: the name of the option that it is about. */
export function findPlace(entries: Entries, facts: SetupFacts, device: FenceDevice, option?: string): Place {
  const { agent, addresses, options, optionsFile } = LEVELS[device.cord === undefined ? 'first' : 'second'];
  if (option !== undefined)
    return entries[options]?.[option] === undefined
      ? { entry: optionsFile }
      : { entry: options, key: option };
  const names = facts.nodes.map(({ name }) => name);
  const node = listOnline(facts).find(({ hostname }) => hostname === device.node)?.name ?? '';
  const key = findKey(entries[addresses], node, names);
  return key === undefined ? { entry: agent } : { entry: addresses, key };
}

/** What a planned device means for the one that Pacemaker has. */
export interface DeviceChange {
  /** As it will be: with the options that a person has added. */
  readonly device: FenceDevice;
  readonly isChanged: boolean;
  /** `cibadmin --modify` removes no option. */
  readonly removals: readonly MembershipStep[];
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
 * For a hook, or without the entry `fence`: plans only the devices of new nodes, and a head start. `described`: the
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
    const [kept, wanted] = [deviceFor(ownDevices, hostname), described.find(({ node }) => node === hostname)];
    // A new machine under an old name may have another BMC. The old address could switch off the wrong machine.
    const isReplaced = ownDevices.some(({ node }) => node === hostname) && isNewMachine(facts, name);
    const differs = wanted !== undefined && compareDevice(wanted, present, []).isChanged;
    const device = isReplaced && differs ? wanted : (kept ?? wanted);
    if (device === undefined)
      return failure(`The fence device of ${name} is not known. Run: gnt-ha setup --bmc ${name}=ADDRESS`);
    const delay = headStart(facts, name, present);
    if (!ownDevices.includes(device) || delay !== undefined)
      devices.push({ ...device, options: { ...delay, ...device.options } });
  }
  return { kind: 'planned', devices };
}

/**
 * Returns the options of setup without which a hook could not give this node its fence devices. `entries`: those that
 * setup has applied. `node`: Pacemaker's name, or Ganeti's for a new node.
 */
export function listMissingOptions(
  { bmc, secondFence, secondPlugs }: Entries,
  present: XmlElement | undefined,
  node: string,
): readonly string[] {
  if (!usesFenceDevices(present)) return [];
  const [first, second] = [readOwnDevices(present), readOwnDevices(present, 'second')];
  const isIn = (pairs: Pairs | undefined): boolean => findKey(pairs, node, [node]) !== undefined;
  const hasFirst = deviceFor(first, node) !== undefined || (first.length > 0 && isIn(bmc));
  const hasSecond = !secondFence || second.length === 0 || isIn(secondPlugs);
  return [
    ...(hasFirst ? [] : [`--bmc ${node}=ADDRESS`]),
    ...(hasSecond ? [] : [`--second-plugs ${node}=ADDRESS/PLUG`]),
  ];
}

function isNewMachine(facts: SetupFacts, name: string): boolean {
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
