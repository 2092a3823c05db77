// Where `gnt-ha setup` gets its fence devices from, and how it tries them.

import { failure } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { describeOutcome, type XmlElement } from '../pacemaker/tools.ts';
import { tryFenceDevice } from '../setup/apply.ts';
import { type FenceDevice, hasFenceDevices } from '../setup/cib.ts';
import { findUnsafeDevice, readTrial } from '../setup/rules/device-safety.ts';
import { type DeviceOptions, deriveDevices, type Password, planDevices } from '../setup/rules/devices.ts';
import type { MembershipStep, SetupFacts } from '../setup/rules/facts.ts';
import { type CommandIo, USAGE_ERROR } from './shared.ts';

export interface FencingOptions extends DeviceOptions {
  readonly nodesOnly?: boolean;
  /** False: the administrator agreed to work without fencing. */
  readonly fencing: boolean;
  readonly passwordFile?: string;
}

interface ClusterToFence {
  readonly facts: SetupFacts;
  /** Pacemaker's configuration. Undefined if the cluster does not exist yet. */
  readonly present: XmlElement | undefined;
  readonly steps: readonly MembershipStep[];
}

type WorkingDevices =
  | { readonly kind: 'working'; readonly devices: readonly FenceDevice[] }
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
  const plan = isKept
    ? deriveDevices(facts, present)
    : planDevices(options, readPassword(env, options), facts);
  if (plan.kind === 'failed') {
    warn(`${plan.message}. Nothing was changed. See: gnt-ha setup --help\n`);
    return { kind: 'failed', exitCode: USAGE_ERROR };
  }
  const { devices } = plan;
  const unsafe = findUnsafeDevice(devices);
  if (unsafe !== undefined) {
    warn(`${unsafe}. Nothing was changed, and no device was asked.\n`);
    return { kind: 'failed', exitCode: USAGE_ERROR };
  }
  const hasFencing = hasFenceDevices(present);
  if (!isKept && devices.length === 0 && options.fencing && (!hasFencing || steps.length > 0)) {
    warn(`${hasFencing ? NODES_CHANGED : WITHOUT_FENCING}\nNothing was changed.\n`);
    return { kind: 'failed', exitCode: USAGE_ERROR };
  }
  if (!(await tryDevices(env, devices, io))) {
    warn('Nothing was changed. Correct the options of the fence devices.\n');
    return { kind: 'failed', exitCode: 1 };
  }
  return { kind: 'working', devices };
}

function readPassword({ files }: Pick<Env, 'files'>, { passwordFile }: FencingOptions): Password {
  if (passwordFile === undefined) return { kind: 'none' };
  const read = files.read(passwordFile);
  return read.kind === 'text' ? read : failure(`${passwordFile} cannot be read`);
}

const NODES_CHANGED =
  'The nodes have changed, and each needs a fence device. Give the same options for fencing as the first time.';

const WITHOUT_FENCING = `Pacemaker has no fence devices. Without them no dead node is marked offline, and no instance fails over.
Give a fence agent: --fence ipmilan --bmc NODE=ADDRESS,... --user NAME --password-file FILE
Or agree to work without: --no-fencing`;

/** An answer that takes longer delays each failover. */
const SLOW_DEVICE_MS = 5_000;

/** Asks each device for the power status of its node. Returns whether all say that it is on. */
async function tryDevices(
  env: Env,
  devices: readonly FenceDevice[],
  { print, warn }: CommandIo,
): Promise<boolean> {
  let isFine = true;
  for (const device of devices) {
    const outcome = await tryFenceDevice(env, device);
    const answer = readTrial(outcome);
    if (answer !== 'on' || outcome.kind !== 'exited') {
      const problem =
        answer === 'off'
          ? 'says "off", but that node runs. It belongs to another machine'
          : `does not answer: ${device.agent}: ${describeOutcome(outcome)}`;
      warn(`The fence device of ${device.node} ${problem}\n`);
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
