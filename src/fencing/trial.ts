// Asks a fence device for its power status, and a node for the address of its own BMC.

import type { Env, Outcome } from '../env/env.ts';
import { describeOutcome, runTool } from '../env/tools.ts';
import { readStoredConfiguration } from '../pacemaker/cib.ts';
import { listUsableDevices } from '../pacemaker/fencing.ts';
import { type ConfiguredDevice, type FencingSetup, readFencingSetup } from './devices.ts';
import {
  aimAt,
  cutsPower,
  type FenceDevice,
  findBmcAddress,
  formatTrial,
  hideValues,
  IN_CIBSECRET,
  readTrial,
} from './rules.ts';

export type Trial =
  /** `ignored`: the names of options that the agent does not know. */
  | { readonly kind: 'on'; readonly durationMs: number; readonly ignored?: readonly string[] }
  | { readonly kind: 'off' }
  /** `message` has no secret. */
  | { readonly kind: 'no-answer'; readonly message: string };

/** Runs the agent as Pacemaker does. `password`: one that is not in the file of this node yet. */
export async function tryFenceDevice(
  env: Env,
  device: FenceDevice,
  timeoutMs: number,
  password?: string,
): Promise<Trial> {
  const { agent } = device;
  const vars = password === undefined ? {} : { GANETI_HA_BMC_PASSWORD: password };
  const outcome = await env.run({
    program: agent,
    args: [],
    input: formatTrial(device),
    env: vars,
    timeoutMs,
  });
  const kind = readTrial(outcome);
  if (kind === 'off') return { kind };
  if (kind === 'on' && outcome.kind === 'exited') {
    // The warning is that of fencing.py (fence-agents 4.12 and 4.16).
    const ignored = outcome.stderr.match(/(?<=Ignoring unknown option ')\w+/g);
    return { kind, durationMs: outcome.durationMs, ...(ignored && { ignored }) };
  }
  const why =
    outcome.kind === 'not-found'
      ? 'it is not installed (package fence-agents)'
      : describeOutcome(keepErrors(outcome));
  return { kind: 'no-answer', message: `${agent}: ${hideValues(why, device, password)}` };
}

/** Before its error, an agent prints warnings. Before the last line of an exception, it prints a traceback. */
function keepErrors(outcome: Outcome): Outcome {
  if (outcome.kind !== 'exited') return outcome;
  const errors = outcome.stderr.match(/(?<=\bERROR: ).+|^[\w.]*(?:Error|Exception)\w*: .+/gm);
  return errors !== null ? { ...outcome, stderr: [...new Set(errors)].join('; ') } : outcome;
}

/**
 * The plugins of cluster-glue, such as `external/ipmi`, are no programs of their own. The status of the three agents
 * named below says nothing about the power of a node.
 */
export function canBeTried({ agent }: ConfiguredDevice): boolean {
  return /^fence_\w+$/.test(agent) && !/^fence_(?:kdump|watchdog|heuristics_\w+)$/.test(agent);
}

type StoredDevice = Pick<ConfiguredDevice, 'id' | 'agent' | 'options'>;

/** cibsecret(8) keeps the value in a file on each node. */
function addSecrets({ files }: Env, device: StoredDevice): StoredDevice {
  const options = Object.entries(device.options).map(([name, value]) => {
    const read =
      value === IN_CIBSECRET ? files.read(`/var/lib/pacemaker/lrm/secrets/${device.id}/${name}`) : undefined;
    return [name, read?.kind === 'text' ? read.text.trimEnd() : value];
  });
  return { ...device, options: Object.fromEntries(options) };
}

/** Tries a device of Pacemaker's configuration. `node`: Pacemaker's name. */
export function tryConfiguredDevice(
  env: Env,
  device: StoredDevice,
  node: string,
  timeoutMs: number,
  password?: string,
): Promise<Trial> {
  return tryFenceDevice(env, aimAt(addSecrets(env, device), node), timeoutMs, password);
}

/** Reads this member's copy of Pacemaker's configuration. Without one, there are no devices. */
export async function readLocalFencingSetup(env: Env): Promise<FencingSetup> {
  return readFencingSetup(await readStoredConfiguration(env));
}

export interface PowerStatus {
  /** `off` only if a device says so, and none says `on`. */
  readonly kind: Trial['kind'];
  /** With a watchdog, Pacemaker may take the node for dead even if all its fence devices fail. */
  readonly hasWatchdog: boolean;
}

/** A BMC that works answers within seconds. */
export const STATUS_TIMEOUT_MS = 10_000;

/** Asks all devices with which this member would cut the power of a node. `node`: Pacemaker's name. */
export async function askPowerStatus(env: Env, node: string): Promise<PowerStatus> {
  const usable = (await listUsableDevices(env, node, LOCAL_TIMEOUT_MS)) ?? [];
  const { devices, hasWatchdog } = await readLocalFencingSetup(env);
  const trials = await Promise.all(
    devices
      .filter((device) => usable.includes(device.id) && canBeTried(device) && cutsPower(device))
      .map((device) => tryConfiguredDevice(env, device, node, STATUS_TIMEOUT_MS)),
  );
  const kind = (['on', 'off'] as const).find((power) => trials.some((trial) => trial.kind === power));
  return { kind: kind ?? 'no-answer', hasWatchdog };
}

const LOCAL_TIMEOUT_MS = 5_000;

/** Vendors put their network ports on these channels. */
const LAN_CHANNELS = ['1', '2', '3', '8'];

/** The IPv4 addresses of the BMC in this machine. Empty if it has no driver for IPMI, or no ipmitool. */
export async function readOwnBmcAddresses(env: Env): Promise<readonly string[]> {
  if (env.files.stat('/dev/ipmi0').kind === 'missing') return [];
  const outcomes = await Promise.all(
    LAN_CHANNELS.map((channel) =>
      env.run({ program: 'ipmitool', args: ['lan', 'print', channel], timeoutMs: LOCAL_TIMEOUT_MS }),
    ),
  );
  // If one channel gave no answer, the BMC's address may be on that channel. An incomplete list would mislead.
  if (outcomes.some(({ kind }) => kind !== 'exited')) return [];
  const addresses = outcomes.flatMap((outcome) =>
    'stdout' in outcome ? (/^IP Address +: ([\d.]+)/m.exec(outcome.stdout)?.[1] ?? []) : [],
  );
  return [...new Set(addresses)].filter((address) => address !== '0.0.0.0');
}

/** The IPv4 addresses with which a device reaches its BMC. Empty if they are not known. */
export async function resolveBmc(env: Env, device: FenceDevice): Promise<readonly string[]> {
  const address = findBmcAddress(device);
  return address === undefined ? [] : await resolveHost(env, address);
}

/** The IPv4 addresses of a name. Empty if they are not known. */
export async function resolveHost(env: Env, address: string): Promise<readonly string[]> {
  if (address.includes(':')) return [];
  if (/^[\d.]+$/.test(address)) return [address];
  const { value } = await runTool(env, ['getent', 'ahostsv4', '--', address], LOCAL_TIMEOUT_MS);
  return [...new Set(value?.match(/^[\d.]+/gm))];
}
