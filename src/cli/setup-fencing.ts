// Where `gnt-ha setup` gets its fence devices from, and how it tries them.

import { type Failure, failure } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import {
  type FenceDevice,
  findForeignBmc,
  findSharedTarget,
  findUnsafeDevice,
  isHarmless,
  withAddress,
} from '../fencing/rules.ts';
import { hashPassword, readPasswordHash, resolveBmc, tryFenceDevice } from '../fencing/trial.ts';
import type { XmlElement } from '../pacemaker/tools.ts';
import { hasFenceDevices } from '../setup/cib.ts';
import { type DeviceOptions, deriveDevices, planDevices, planPasswordFile } from '../setup/rules/devices.ts';
import type { MembershipStep, SetupFacts } from '../setup/rules/facts.ts';
import { type CommandIo, USAGE_ERROR } from './shared.ts';

export interface FencingOptions extends DeviceOptions {
  readonly nodesOnly?: boolean;
  /** False: the administrator agreed to work without fencing. */
  readonly fencing: boolean;
  readonly passwordFile?: string;
  readonly fenceOptionsFile?: string;
}

interface ClusterToFence {
  readonly facts: SetupFacts;
  /** Pacemaker's configuration. Undefined if the cluster does not exist yet. */
  readonly present: XmlElement | undefined;
  readonly steps: readonly MembershipStep[];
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
  { facts, present, steps }: ClusterToFence,
  io: CommandIo,
): Promise<WorkingDevices> {
  const { warn } = io;
  const isKept = options.nodesOnly === true;
  const plan = isKept ? deriveDevices(facts, present) : planFromOptions(env, options, facts, io);
  if (plan.kind === 'failed') {
    warn(`${plan.message}. Nothing was changed. See: gnt-ha setup --help\n`);
    return { kind: 'failed', exitCode: USAGE_ERROR };
  }
  const { devices, password } = plan;
  const unsafe = findUnsafeDevice(devices) ?? (await findSharedBmc(env, devices));
  if (unsafe !== undefined) {
    warn(`${unsafe}. Nothing was changed, and no device was asked.\n`);
    return { kind: 'failed', exitCode: USAGE_ERROR };
  }
  const hasFencing = hasFenceDevices(present);
  if (!isKept && devices.length === 0 && options.fencing && (!hasFencing || steps.length > 0)) {
    warn(`${hasFencing ? NODES_CHANGED : WITHOUT_FENCING}\nNothing was changed.\n`);
    return { kind: 'failed', exitCode: USAGE_ERROR };
  }
  if (!(await tryDevices(env, plan, facts, io))) {
    warn('Nothing was changed. Correct the options of the fence devices.\n');
    return { kind: 'failed', exitCode: 1 };
  }
  const hash = password === undefined ? readPasswordHash(env) : hashPassword(env, password);
  return { kind: 'working', devices, steps: planPasswordFile(facts, password, hash) };
}

async function findSharedBmc(env: Env, devices: readonly FenceDevice[]): Promise<string | undefined> {
  const resolved = devices.map(async (device) => withAddress(device, await resolveBmc(env, device)));
  return findSharedTarget(await Promise.all(resolved));
}

function planFromOptions(env: Env, options: FencingOptions, facts: SetupFacts, { warn }: CommandIo) {
  const [password, more] = [readFile(env, options.passwordFile), readFile(env, options.fenceOptionsFile)];
  if (password?.kind === 'failed') return password;
  if (more?.kind === 'failed') return more;
  const names = options.fenceOption.map((pair) => pair.split('=')[0] ?? '');
  const secrets = names.filter((name) => !isHarmless(name));
  if (secrets.length > 0)
    warn(
      `Other users may have seen the value of ${secrets.join(', ')}. For a secret use: --fence-options-file\n`,
    );
  const lines = (more?.text ?? '').split('\n').filter((line) => !/^\s*(?:#|$)/.test(line));
  return planDevices({ ...options, fenceOption: [...lines, ...options.fenceOption] }, password?.text, facts);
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
Or agree to work without: --no-fencing`;

/** An answer that takes longer delays each failover. */
const SLOW_DEVICE_MS = 5_000;

const DEVICE_TIMEOUT_MS = 60_000;

/** Asks each device for the power status of its node. Returns whether all belong to their nodes, and say "on". */
async function tryDevices(
  env: Env,
  { devices, password }: { readonly devices: readonly FenceDevice[]; readonly password?: string | undefined },
  { nodes }: SetupFacts,
  { print, warn }: CommandIo,
): Promise<boolean> {
  let isFine = true;
  for (const device of devices) {
    const { node } = device;
    const own = nodes.find(({ report }) => report?.hostname === node)?.report?.bmcAddresses ?? [];
    const foreign = own.length === 0 ? undefined : findForeignBmc(node, await resolveBmc(env, device), own);
    const trial = await tryFenceDevice(env, device, DEVICE_TIMEOUT_MS, password);
    isFine &&= foreign === undefined && trial.kind === 'on';
    if (foreign !== undefined) warn(`${foreign}\n`);
    else if (trial.kind === 'off')
      warn(`The fence device of ${node} says "off", but that node runs. It belongs to another machine\n`);
    else if (trial.kind === 'no-answer')
      warn(`The fence device of ${node} does not answer: ${trial.message}\n`);
    else {
      print(`The fence device of ${node} answers after ${(trial.durationMs / 1_000).toFixed(1)} s.\n`);
      if (trial.durationMs > SLOW_DEVICE_MS)
        warn(`That is slow, and delays each failover. With fence_ipmilan try: --fence-option cipher=3\n`);
    }
  }
  return isFine;
}
