// Where `gnt-ha setup` gets its fence devices from, and how it tries them.

import type { Env } from '../env/env.ts';
import { resolveName } from '../ganeti/names.ts';
import { describeOutcome, type XmlElement } from '../pacemaker/tools.ts';
import { tryFenceDevice } from '../setup/apply.ts';
import { deviceFor, type FenceDevice, hasFenceDevices, readOwnDevices } from '../setup/cib.ts';
import type { MembershipStep, SetupFacts } from '../setup/rules/facts.ts';
import { type CommandIo, USAGE_ERROR } from './shared.ts';

export interface FencingOptions {
  readonly nodesOnly?: boolean;
  /** False: the administrator agreed to work without fencing. */
  readonly fencing: boolean;
  readonly fence?: string;
  readonly bmc?: string;
  readonly user?: string;
  readonly passwordFile?: string;
  readonly fenceOption: readonly string[];
}

/** Reads the fence devices from the options, and tries each. If that fails, prints why and returns the exit code. */
export async function findWorkingDevices(
  env: Env,
  options: FencingOptions,
  {
    facts,
    present,
    steps,
  }: {
    readonly facts: SetupFacts;
    readonly present: XmlElement | undefined;
    readonly steps: readonly MembershipStep[];
  },
  io: CommandIo,
): Promise<readonly FenceDevice[] | number> {
  const { warn } = io;
  const isKept = options.nodesOnly === true;
  const devices = isKept ? deriveDevices(facts, present) : readFenceDevices(env, options, facts);
  if (typeof devices === 'string') {
    warn(`${devices}. Nothing was changed. See: gnt-ha setup --help\n`);
    return USAGE_ERROR;
  }
  const hasFencing = hasFenceDevices(present);
  if (!isKept && devices.length === 0 && options.fencing && (!hasFencing || steps.length > 0)) {
    warn(`${hasFencing ? NODES_CHANGED : WITHOUT_FENCING}\nNothing was changed.\n`);
    return USAGE_ERROR;
  }
  if (!(await tryDevices(env, devices, io))) {
    warn('Nothing was changed. Correct the options of the fence devices.\n');
    return 1;
  }
  return devices;
}

const NODES_CHANGED =
  'The nodes have changed, and each needs a fence device. Give the same options for fencing as the first time.';

const WITHOUT_FENCING = `Pacemaker has no fence devices. Without them no dead node is marked offline, and no instance fails over.
Give a fence agent: --fence ipmilan --bmc NODE=ADDRESS,... --user NAME --password-file FILE
Or agree to work without: --no-fencing`;

/** Reads ADDRESS or ADDRESS:PORT. An IPv6 address has several colons, and no port. */
function bmcOptions(address: string): Readonly<Record<string, string>> {
  const [, ip, ipport] = /^([^:]+):(\d+)$/.exec(address) ?? [];
  return ip === undefined || ipport === undefined ? { ip: address } : { ip, ipport };
}

/** Returns the fence devices, one for each node, or an error message. */
function readFenceDevices(
  { files }: Pick<Env, 'files'>,
  { fence, bmc, user, passwordFile, fenceOption }: FencingOptions,
  facts: SetupFacts,
): readonly FenceDevice[] | string {
  const { nodes } = facts;
  if (fence === undefined) return [];
  const agent = fence === 'ganeti-oob' ? 'fence_ganeti' : fence.replace(/^(?!fence_)/, 'fence_');
  if (!/^fence_\w+$/.test(agent)) return `"${fence}" is no name of a fence agent`;
  const pairs = fenceOption.map((pair) => /^(\w+)=(.*)$/.exec(pair));
  if (pairs.includes(null)) return 'Each --fence-option needs the form NAME=VALUE';
  const common = Object.fromEntries(pairs.flatMap((pair) => (pair === null ? [] : [[pair[1], pair[2]]])));
  const password = passwordFile === undefined ? undefined : files.read(passwordFile);
  if (password !== undefined && password.kind !== 'text') return `${passwordFile} cannot be read`;
  const shared = {
    ...(agent === 'fence_ipmilan' ? { lanplus: '1' } : {}),
    ...(user === undefined ? {} : { username: user }),
    ...(password === undefined ? {} : { password: password.text.trim() }),
    ...common,
  };
  const addresses = new Map(
    (bmc ?? '').split(',').flatMap((pair) => {
      const [name = '', address = ''] = pair.split('=');
      const node = resolveName(
        name,
        nodes.map((entry) => entry.name),
      );
      return node === undefined || address === '' ? [] : [[node, address]];
    }),
  );
  // The name of a node that is offline is not known. If it was set up before, it keeps its device.
  const online = nodes.flatMap(({ name, report }) => (report === undefined ? [] : [{ name, ...report }]));
  const without = online.filter(({ name }) => bmc !== undefined && !addresses.has(name));
  if (without.length > 0) return `--bmc has no address for ${without.map(({ name }) => name).join(', ')}`;
  return online.map(({ name, hostname }) => {
    const address = addresses.get(name);
    const options = {
      ...(address === undefined ? {} : bmcOptions(address)),
      ...headStart(facts, name),
      ...shared,
    };
    return { node: hostname, agent, options };
  });
}

/** If two nodes lose contact, both fence each other at the same moment. The master gets a head start. */
function headStart({ nodes, self }: SetupFacts, name: string): FenceDevice['options'] | undefined {
  return nodes.length === 2 && name === self ? { pcmk_delay_base: '5s' } : undefined;
}

/** For `--nodes-only`: returns the devices that are new or change, or an error message. */
function deriveDevices(facts: SetupFacts, present: XmlElement | undefined): readonly FenceDevice[] | string {
  if (!hasFenceDevices(present)) return [];
  const ownDevices = readOwnDevices(present);
  const isDelayed = ownDevices.some(
    ({ node, options }) =>
      'pcmk_delay_base' in options && facts.nodes.some(({ report }) => report?.hostname === node),
  );
  const devices: FenceDevice[] = [];
  for (const { name, report } of facts.nodes) {
    const device = deviceFor(ownDevices, report?.hostname ?? name);
    if (device === undefined)
      return `The fence device of ${name} is not known. Run your whole gnt-ha setup command`;
    const delay = isDelayed ? undefined : headStart(facts, name);
    if (!ownDevices.includes(device) || delay !== undefined)
      devices.push({ ...device, options: { ...delay, ...device.options } });
  }
  return devices;
}

/** An answer that takes longer delays each failover. */
const SLOW_DEVICE_MS = 5_000;

/** Asks each device for the power status of its node. Returns whether all answer. */
async function tryDevices(
  env: Env,
  devices: readonly FenceDevice[],
  { print, warn }: CommandIo,
): Promise<boolean> {
  let isFine = true;
  for (const device of devices) {
    const outcome = await tryFenceDevice(env, device);
    // 2: the node is off.
    if (outcome.kind !== 'exited' || (outcome.code !== 0 && outcome.code !== 2)) {
      warn(
        `The fence device of ${device.node} does not answer: ${device.agent}: ${describeOutcome(outcome)}\n`,
      );
      isFine = false;
      continue;
    }
    const seconds = (outcome.durationMs / 1_000).toFixed(1);
    print(`The fence device of ${device.node} answers after ${seconds} s.\n`);
    if (outcome.durationMs > SLOW_DEVICE_MS)
      warn(`That is slow, and delays each failover. With fence_ipmilan try: --fence-option cipher=3\n`);
  }
  return isFine;
}
