// Where `gnt-ha setup` gets its fence devices from, and how it tries them.

import { type Failure, failure } from '../env/attempt.ts';
import type { CommandIo, Env } from '../env/env.ts';
import { formatCount } from '../env/format.ts';
import {
  type FenceDevice,
  findForeignBmc,
  findUnsafeDevice,
  isHarmless,
  type ResolvedDevice,
} from '../fencing/rules.ts';
import { hashPassword, readPasswordHash, resolveBmc, tryFenceDevice } from '../fencing/trial.ts';
import type { XmlElement } from '../pacemaker/tools.ts';
import { hasFenceDevices, readOwnDevices } from '../setup/cib.ts';
import { isOwnConf } from '../setup/rules/corosync.ts';
import {
  type DeviceOptions,
  type DevicePlan,
  deriveDevices,
  PASSWORDS,
  planDevices,
  planPasswordFile,
  planSecondDevices,
} from '../setup/rules/devices.ts';
import type { MembershipStep, SetupFacts } from '../setup/rules/facts.ts';
import { isRemoteNow } from '../setup/rules/remote.ts';
import { USAGE_ERROR } from './shared.ts';

export interface FencingOptions extends DeviceOptions {
  readonly nodesOnly?: boolean;
  /** False: the administrator agreed to work without fencing. */
  readonly fencing: boolean;
  readonly passwordFile?: string;
  readonly fenceOptionsFile?: string;
  readonly secondFence?: string;
  readonly secondPlugs?: string;
  readonly secondUser?: string;
  readonly secondPasswordFile?: string;
  readonly secondOption: readonly string[];
  readonly secondOptionsFile?: string;
}

interface ClusterToFence {
  readonly facts: SetupFacts;
  /** Pacemaker's configuration. Undefined if the cluster does not exist yet. */
  readonly present: XmlElement | undefined;
  readonly steps: readonly MembershipStep[];
  readonly hasWatchdog: boolean;
}

type WorkingDevices =
  /** `steps`: they give each node the password. */
  | {
      readonly kind: 'working';
      readonly devices: readonly FenceDevice[];
      readonly steps: readonly MembershipStep[];
    }
  | { readonly kind: 'failed'; readonly exitCode: number };

/** Reads the fence devices from the options, and tries each. If that fails, prints why and returns the exit code. */
export async function findWorkingDevices(
  env: Env,
  options: FencingOptions,
  cluster: ClusterToFence,
  io: CommandIo,
): Promise<WorkingDevices> {
  const { facts } = cluster;
  const refuse = (text: string, exitCode = USAGE_ERROR): WorkingDevices => {
    io.warn(`${text}\n`);
    return { kind: 'failed', exitCode };
  };
  const first = planFirst(env, options, cluster, io);
  if (first.kind === 'failed') return refuse(`${first.message}. ${SEE_HELP}`);
  const second = planSecond(env, options, facts, io);
  if (second.kind === 'failed') return refuse(`${second.message}. ${SEE_HELP}`);
  const resolving = [first, second].flatMap(({ devices, password }) =>
    devices.map(async (device) => ({ ...device, password, addresses: await resolveBmc(env, device) })),
  );
  const resolved = await Promise.all(resolving);
  const unsafe = findUnsafeDevice(resolved);
  if (unsafe !== undefined) return refuse(`${unsafe}. Nothing was changed, and no device was asked.`);
  const missing = first.devices.length === 0 ? findMissingFencing(options, cluster) : undefined;
  if (missing !== undefined) return refuse(`${missing}\nNothing was changed.`);
  if (!(await tryDevices(env, resolved, facts, io)))
    return refuse('Nothing was changed. Correct the options of the fence devices.', 1);
  const steps = (
    [
      [PASSWORDS.first, first],
      [PASSWORDS.second, second],
    ] as const
  ).flatMap(([place, { password }]) => {
    const hash = password === undefined ? readPasswordHash(env, place.file) : hashPassword(env, password);
    return planPasswordFile(facts, place, password, hash);
  });
  return { kind: 'working', devices: [...first.devices, ...second.devices], steps };
}

const SEE_HELP = 'Nothing was changed. See: gnt-ha setup --help';

function findMissingFencing(
  { nodesOnly, fencing }: FencingOptions,
  { facts, present, steps, hasWatchdog }: ClusterToFence,
): string | undefined {
  if (nodesOnly === true || !fencing) return undefined;
  if (!hasFenceDevices(present)) return hasWatchdog ? undefined : WITHOUT_FENCING;
  const hasNewNode = facts.nodes.some(
    (node) => node.report !== undefined && !isOwnConf(node.report.corosyncConf) && !isRemoteNow(facts, node),
  );
  return steps.length > 0 && hasNewNode && readOwnDevices(present).length === 0 ? NODES_CHANGED : undefined;
}

/** Without `--fence` the devices stay, and a new node gets a copy if that is safe. */
function planFirst(env: Env, options: FencingOptions, cluster: ClusterToFence, io: CommandIo): DevicePlan {
  const { facts, present, steps } = cluster;
  const isKept = options.fence === undefined && options.fencing && steps.length > 0;
  if (options.nodesOnly === true || (isKept && readOwnDevices(present).length > 0))
    return deriveDevices(facts, present);
  const read = readSecrets(env, options, '--fence-options-file', io);
  return read.kind === 'failed' ? read : planDevices({ ...options, ...read }, read.password, facts);
}

function planSecond(env: Env, options: FencingOptions, facts: SetupFacts, io: CommandIo): DevicePlan {
  const given = {
    fence: options.secondFence,
    bmc: options.secondPlugs,
    user: options.secondUser,
    fenceOption: options.secondOption,
    passwordFile: options.secondPasswordFile,
    fenceOptionsFile: options.secondOptionsFile,
  };
  const read = readSecrets(env, given, '--second-options-file', io);
  return read.kind === 'failed' ? read : planSecondDevices({ ...given, ...read }, read.password, facts);
}

interface Secrets {
  readonly fenceOption: readonly string[];
  readonly passwordFile?: string | undefined;
  readonly fenceOptionsFile?: string | undefined;
}

/** Returns the password, and the options from the file and from the command line. */
function readSecrets(env: Env, options: Secrets, fileOption: string, { warn }: CommandIo) {
  const [password, more] = [readFile(env, options.passwordFile), readFile(env, options.fenceOptionsFile)];
  if (password?.kind === 'failed') return password;
  if (more?.kind === 'failed') return more;
  const names = options.fenceOption.map((pair) => pair.split('=')[0] ?? '');
  const secrets = names.filter((name) => !isHarmless(name));
  if (secrets.length > 0)
    warn(`Other users may have seen the value of ${secrets.join(', ')}. For a secret use: ${fileOption}\n`);
  const lines = (more?.text ?? '').split('\n').filter((line) => !/^\s*(?:#|$)/.test(line));
  return { kind: 'read', password: password?.text, fenceOption: [...lines, ...options.fenceOption] } as const;
}

function readFile(
  { files }: Env,
  path: string | undefined,
): { kind: 'text'; text: string } | Failure | undefined {
  if (path === undefined) return undefined;
  const read = files.read(path);
  return read.kind === 'text' ? read : failure(`${path} cannot be read`);
}

const NODES_CHANGED =
  'The nodes have changed, and each needs a fence device. Give the same options for fencing as the first time.';

const WITHOUT_FENCING = `Pacemaker has no fence devices. Without them no dead node is marked offline, and no instance fails over.
Give a fence agent: --fence ipmilan --bmc NODE=ADDRESS,... --user NAME --password-file FILE
Or let each node reset itself: --watchdog
Or agree to work without: --no-fencing`;

/** An answer that takes longer delays each failover. */
const SLOW_DEVICE_MS = 5_000;

const DEVICE_TIMEOUT_MS = 60_000;

/** Asks each device for the power status of its node. Returns whether all belong to their nodes, and say "on". */
async function tryDevices(
  env: Env,
  devices: readonly (ResolvedDevice & { readonly password: string | undefined })[],
  { nodes }: SetupFacts,
  { print, warn }: CommandIo,
): Promise<boolean> {
  let isFine = true;
  let slowestMs = 0;
  if (devices.length > 0) print(`Trying ${formatCount(devices.length, 'fence device')} ...\n`);
  for (const device of devices) {
    const { node, cord, addresses = [], password } = device;
    const name =
      cord === undefined
        ? `The fence device of ${node}`
        : `Plug ${device.options.plug} of ${device.options.ip} for ${node}`;
    const own = nodes.find(({ report }) => report?.hostname === node)?.report?.bmcAddresses ?? [];
    const foreign = findForeignBmc(node, addresses, own);
    const trial = await tryFenceDevice(env, device, DEVICE_TIMEOUT_MS, password);
    isFine &&= foreign === undefined && trial.kind === 'on';
    if (foreign !== undefined) warn(`${foreign}\n`);
    else if (trial.kind === 'off')
      warn(`${name} says "off", but that node runs. It belongs to another machine\n`);
    else if (trial.kind === 'no-answer') warn(`${name} does not answer: ${trial.message}\n`);
    else slowestMs = Math.max(slowestMs, trial.durationMs);
  }
  if (isFine && devices.length > 0)
    print(`All answer, the slowest after ${(slowestMs / 1_000).toFixed(1)} s.\n`);
  if (slowestMs > SLOW_DEVICE_MS)
    warn(`That is slow, and delays each failover. With fence_ipmilan try: --fence-option cipher=3\n`);
  return isFine;
}
