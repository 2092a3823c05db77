// Decides which fence device each node gets: from the options of `gnt-ha setup`, or from the devices that exist.

import { type Failure, failure } from '../../env/attempt.ts';
import {
  BMC_PASSWORD_FILE,
  BMC_PASSWORD_SCRIPT,
  SECOND_PASSWORD_FILE,
  SECOND_PASSWORD_SCRIPT,
} from '../../env/paths.ts';
import {
  type FenceDevice,
  isInsideNode,
  listPasswordOptions,
  needsPasswordFile,
} from '../../fencing/rules.ts';
import { resolveName } from '../../ganeti/names.ts';
import type { XmlElement } from '../../pacemaker/tools.ts';
import { hasFenceDevices, readOwnDevices } from '../cib.ts';
import { planConf } from './corosync.ts';
import type { MembershipStep, SetupFacts } from './facts.ts';
import { copyTo } from './remote.ts';
import { hasQuorumDevice } from './watchdog.ts';

/** As the administrator typed them. */
export interface DeviceOptions {
  readonly fence?: string | undefined;
  readonly bmc?: string | undefined;
  readonly user?: string | undefined;
  readonly fenceOption: readonly string[];
}

/** `password`: it goes into a file on each node, and not into the devices. */
export type DevicePlan =
  | {
      readonly kind: 'planned';
      readonly devices: readonly FenceDevice[];
      readonly password?: string | undefined;
    }
  | Failure;

/** Reads ADDRESS or ADDRESS:PORT. An IPv6 address has several colons, and no port. */
function bmcOptions(address: string): Readonly<Record<string, string>> {
  const [, ip, ipport] = /^([^:]+):(\d+)$/.exec(address) ?? [];
  return ip === undefined || ipport === undefined ? { ip: address } : { ip, ipport };
}

/** The agent, and the options that all nodes have in common. `fromFile`: the content of the password file. */
function planAgent(
  { fence = '', user, fenceOption }: DeviceOptions,
  fromFile: string | undefined,
  passwordScript: string,
) {
  const agent = fence === 'ganeti-oob' ? 'fence_ganeti' : fence.replace(/^(?!fence_)/, 'fence_');
  if (!/^fence_\w+$/.test(agent)) return failure(`"${fence}" is no name of a fence agent`);
  const pairs = fenceOption.map((pair) => /^(\w+)=(.*)$/s.exec(pair));
  if (pairs.includes(null)) return failure('Each option of a fence agent needs the form NAME=VALUE');
  const {
    password = fromFile?.trim(),
    passwd,
    ...common
  }: FenceDevice['options'] = Object.fromEntries(
    pairs.flatMap((pair) => (pair === null ? [] : [[pair[1], pair[2]]])),
  );
  const secret = passwd ?? password;
  if (/\p{Cc}/u.test(secret ?? '')) return failure('The password has a line break or a control character');
  const shared: FenceDevice['options'] = {
    ...(agent === 'fence_ipmilan' ? { lanplus: '1' } : {}),
    ...(user === undefined ? {} : { username: user }),
    ...(secret === undefined ? {} : listPasswordOptions(agent, passwordScript)),
    ...common,
  };
  return { kind: 'planned', agent, shared, password: secret } as const;
}

/** The name of a node that is offline is not known. If it was set up before, it keeps its devices. */
function listOnline({ nodes }: SetupFacts): readonly { readonly name: string; readonly hostname: string }[] {
  return nodes.flatMap(({ name, report }) =>
    report === undefined ? [] : [{ name, hostname: report.hostname }],
  );
}

/** Plans one fence device for each node. `fromFile`: the content of `--password-file`. */
export function planDevices(
  given: DeviceOptions,
  fromFile: string | undefined,
  facts: SetupFacts,
): DevicePlan {
  if (given.fence === undefined) return { kind: 'planned', devices: [] };
  const plan = planAgent(given, fromFile, BMC_PASSWORD_SCRIPT);
  if (plan.kind === 'failed') return plan;
  const addresses = readAddresses(given.bmc ?? '', facts);
  const without = listOnline(facts).filter(({ name }) => given.bmc !== undefined && !addresses.has(name));
  if (without.length > 0)
    return failure(`--bmc has no address for ${without.map(({ name }) => name).join(', ')}`);
  const devices = listOnline(facts).map(({ name, hostname }) => {
    const address = addresses.get(name);
    const options = {
      ...(address === undefined ? {} : bmcOptions(address)),
      ...headStart(facts, name),
      ...plan.shared,
    };
    return { node: hostname, agent: plan.agent, options };
  });
  return { kind: 'planned', devices, password: plan.password };
}

/** Plans one device for each power cord. `given.bmc`: NODE=ADDRESS[:PORT]/PLUG+ADDRESS[:PORT]/PLUG,... */
export function planSecondDevices(
  given: DeviceOptions,
  fromFile: string | undefined,
  facts: SetupFacts,
): DevicePlan {
  if (given.fence === undefined)
    return [given.bmc, given.user, fromFile, ...given.fenceOption].every((value) => value === undefined)
      ? { kind: 'planned', devices: [] }
      : failure('The second devices need an agent: --second-fence');
  const plan = planAgent(given, fromFile, SECOND_PASSWORD_SCRIPT);
  if (plan.kind === 'failed') return plan;
  const { agent, shared, password } = plan;
  if (isInsideNode(plan)) return failure(`${agent} talks to a BMC, which loses its power with the node`);
  const plugs = readAddresses(given.bmc ?? '', facts);
  const devices: FenceDevice[] = [];
  for (const { name, hostname: node } of listOnline(facts))
    for (const [index, text] of (plugs.get(name) ?? '').split('+').entries()) {
      const [, address, plug] = /^([^/]+)\/(.+)$/.exec(text) ?? [];
      if (address === undefined || plug === undefined)
        return failure(`--second-plugs has no ADDRESS/PLUG for ${name}`);
      devices.push({ node, agent, cord: index + 1, options: { ...bmcOptions(address), plug, ...shared } });
    }
  return { kind: 'planned', devices, password };
}

/** Where each node has the password of a level, and where it reports the hash of that. */
export const PASSWORDS = {
  first: { file: BMC_PASSWORD_FILE, reported: 'passwordHash' },
  second: { file: SECOND_PASSWORD_FILE, reported: 'secondPasswordHash' },
} as const;

/**
 * Gives each node the password before a device needs it. `password`: undefined if that of the master stays. `hash`: of
 * that password.
 */
export function planPasswordFile(
  { nodes, self }: SetupFacts,
  { file, reported }: (typeof PASSWORDS)[keyof typeof PASSWORDS],
  password: string | undefined,
  hash: string,
): readonly MembershipStep[] {
  const stale = nodes.filter(
    ({ report }) => report !== undefined && hash !== '' && report[reported] !== hash,
  );
  const others = stale.filter(({ name }) => name !== self);
  const write = { text: `write ${file}`, file, isSecret: true, content: `${password}\n` } as const;
  return [...(stale.length > others.length ? [write] : []), ...copyTo(others, file)];
}

/** `cibadmin --modify` removes nothing. A password that was set by hand would stay in the device. */
export function planPasswordRemovals(
  devices: readonly FenceDevice[],
  present: XmlElement | undefined,
): readonly MembershipStep[] {
  const changed = readOwnDevices(present).filter(({ node }) =>
    devices.some((device) => device.node === node && device.cord === undefined && needsPasswordFile(device)),
  );
  return changed.flatMap(({ node, options }) =>
    ['password', 'passwd']
      .filter((name) => name in options)
      .map((name) => ({
        text: `remove the password from the fence device of ${node}`,
        program: 'crm_resource',
        args: ['-r', `fence-${node}`, '--delete-parameter', name],
      })),
  );
}

/** Reads NODE=ADDRESS,... The keys are Ganeti's names. */
function readAddresses(bmc: string, { nodes }: SetupFacts): ReadonlyMap<string, string> {
  return new Map(
    bmc.split(',').flatMap((pair) => {
      const [name = '', address = ''] = pair.split('=');
      const node = resolveName(
        name,
        nodes.map((entry) => entry.name),
      );
      return node === undefined || address === '' ? [] : [[node, address]];
    }),
  );
}

/** If two nodes lose contact, both fence each other at the same moment. The master gets a head start, unless a quorum device decides. */
function headStart(facts: SetupFacts, name: string): FenceDevice['options'] | undefined {
  return facts.nodes.length === 2 && name === facts.self && !hasQuorumDevice(planConf(facts))
    ? { pcmk_delay_base: '5s' }
    : undefined;
}

/** For a run without `--fence`: plans the devices that are new or change. */
export function deriveDevices(facts: SetupFacts, present: XmlElement | undefined): DevicePlan {
  if (!hasFenceDevices(present)) return { kind: 'planned', devices: [] };
  const ownDevices = readOwnDevices(present);
  const isDelayed = ownDevices.some(
    ({ node, options }) =>
      'pcmk_delay_base' in options && facts.nodes.some(({ report }) => report?.hostname === node),
  );
  const devices: FenceDevice[] = [];
  for (const { name, hostname } of listOnline(facts)) {
    const device = deviceFor(ownDevices, hostname);
    if (device === undefined)
      return failure(`The fence device of ${name} is not known. Run your whole gnt-ha setup command`);
    const delay = isDelayed ? undefined : headStart(facts, name);
    if (!ownDevices.includes(device) || delay !== undefined)
      devices.push({ ...device, options: { ...delay, ...device.options } });
  }
  return { kind: 'planned', devices };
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
