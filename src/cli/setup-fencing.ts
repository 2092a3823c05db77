// Which fence devices `gnt-ha setup` configures, and how it tries them.

import type { CommandIo, Env } from '../env/env.ts';
import { formatCount } from '../env/format.ts';
import { type FenceDevice, findForeignBmc, findUnsafeDevice, type ResolvedDevice } from '../fencing/rules.ts';
import { resolveBmc, type Trial, tryConfiguredDevice } from '../fencing/trial.ts';
import { isOwnConf } from '../pacemaker/corosync-conf.ts';
import type { XmlElement } from '../pacemaker/tools.ts';
import { deviceId, hasFenceDevices, readOwnDevices } from '../setup/cib.ts';
import {
  compareDevice,
  type DevicePlan,
  deriveDevices,
  findPlace,
  listFilesOf,
  NO_DEVICES,
  planDevices,
  planSecondDevices,
} from '../setup/rules/devices.ts';
import type { Mistake } from '../setup/rules/entries.ts';
import type { MembershipStep, SetupFacts } from '../setup/rules/facts.ts';
import { isRemoteNow } from '../setup/rules/remote.ts';
import type { SetupSettings } from '../setup/settings.ts';
import { failWith, USAGE_ERROR } from './shared.ts';

export interface FencingOptions {
  readonly nodesOnly?: boolean;
  /** False: the administrator agreed to work without fencing. Then the entries about devices rest. */
  readonly fencing: boolean;
  readonly settings: SetupSettings;
}

interface ClusterToFence extends FencingOptions {
  readonly facts: SetupFacts;
  /** Pacemaker's configuration. Undefined if the cluster does not exist yet. */
  readonly present: XmlElement | undefined;
  readonly steps: readonly MembershipStep[];
  readonly hasWatchdog: boolean;
}

type WorkingDevices =
  /** `removals`: they take options out of the devices. */
  | {
      readonly kind: 'working';
      readonly devices: readonly FenceDevice[];
      readonly removals: readonly MembershipStep[];
    }
  | { readonly kind: 'failed'; readonly exitCode: number };

/**
 * Plans the fence devices, and tries those that are new or change. A BMC that is broken must not hold up another
 * change, and the check at the end asks all. After a failure, prints why and returns the exit code.
 */
export async function findWorkingDevices(
  env: Env,
  cluster: ClusterToFence,
  io: CommandIo,
): Promise<WorkingDevices> {
  const { present, settings, nodesOnly } = cluster;
  const refuse = (text: string, code = USAGE_ERROR) =>
    ({ kind: 'failed', exitCode: failWith(io, text, code) }) as const;
  const [first, second] = [planFirst(cluster), planSecond(cluster)];
  if (first.kind === 'failed') return refuse(`${settings.explain(first)}. ${SEE_HELP}`);
  if (second.kind === 'failed') return refuse(`${settings.explain(second)}. ${SEE_HELP}`);
  const devices = [...first.devices, ...second.devices];
  const resolved = await Promise.all(
    devices.map(async (device) => ({ ...device, addresses: await resolveBmc(env, device) })),
  );
  const unsafe = findUnsafe(resolved, cluster);
  if (unsafe !== undefined) return refuse(`${unsafe}. Nothing was changed, and no device was asked.`);
  const missing = first.devices.length === 0 ? findMissingFencing(cluster) : undefined;
  if (missing !== undefined) return refuse(`${missing}\nNothing was changed.`);
  const changes = resolved.map((device) =>
    compareDevice(device, present, settings.record?.optionNames ?? []),
  );
  const untried = changes.flatMap(({ device, isChanged }) =>
    isChanged || listFilesOf(device).some((path) => settings.changed.includes(path)) ? [device] : [],
  );
  const isWorking = await tryDevices(env, untried, cluster, io);
  if (!isWorking) return refuse('Nothing was changed. Correct the options of the fence devices.', 1);
  const removals = nodesOnly === true ? [] : changes.flatMap((change) => change.removals);
  return { kind: 'working', devices, removals };
}

/** The message points to the first device with which the list becomes unsafe. */
function findUnsafe(
  devices: readonly ResolvedDevice[],
  { settings, facts }: ClusterToFence,
): string | undefined {
  const message = findUnsafeDevice(devices);
  if (message === undefined) return undefined;
  const device = devices.find((_, index) => findUnsafeDevice(devices.slice(0, index + 1)) !== undefined);
  return settings.explain({ message, place: device && findPlace(settings.entries, facts, device) });
}

const SEE_HELP = 'Nothing was changed. See: gnt-ha setup --help';

function findMissingFencing(cluster: ClusterToFence): string | undefined {
  const { nodesOnly, fencing, facts, present, steps, hasWatchdog } = cluster;
  if (nodesOnly === true || !fencing) return undefined;
  if (!hasFenceDevices(present)) return hasWatchdog ? undefined : WITHOUT_FENCING;
  const hasNewNode = facts.nodes.some(
    (node) => node.report !== undefined && !isOwnConf(node.report.corosyncConf) && !isRemoteNow(facts, node),
  );
  return steps.length > 0 && hasNewNode && readOwnDevices(present).length === 0 ? NODES_CHANGED : undefined;
}

/** For a hook, and without the entry `fence`, the devices stay. A new node gets a copy if that is safe. */
function planFirst({ nodesOnly, fencing, settings, facts, present, steps }: ClusterToFence): DevicePlan {
  if (!fencing) return NO_DEVICES;
  const described = planDevices(settings, facts, present);
  const hasOwn = readOwnDevices(present).length > 0;
  if (nodesOnly === true)
    return deriveDevices(facts, present, described.kind === 'planned' && hasOwn ? described.devices : []);
  return settings.entries.fence === undefined && steps.length > 0 && hasOwn
    ? deriveDevices(facts, present)
    : described;
}

/** A hook only adds the devices of a new node, if the file has its plugs. */
function planSecond({ nodesOnly, fencing, settings, facts, present }: ClusterToFence): DevicePlan {
  const described = fencing ? planSecondDevices(settings, facts) : NO_DEVICES;
  if (nodesOnly !== true) return described;
  const known = readOwnDevices(present, 'second').map(({ node }) => node);
  if (described.kind === 'failed' || known.length === 0) return NO_DEVICES;
  return { kind: 'planned', devices: described.devices.filter(({ node }) => !known.includes(node)) };
}

const NODES_CHANGED =
  'The nodes have changed, and each needs a fence device. Name the devices of all nodes: --fence AGENT --bmc NODE=ADDRESS,...';

const WITHOUT_FENCING = `Pacemaker has no fence devices. Without them no dead node is marked offline, and no instance fails over.
Give a fence agent: --fence ipmilan --bmc NODE=ADDRESS,... --user NAME --password-file FILE
Or let each node reset itself: --watchdog
Or let ganeti-ha only observe at first: --observe-only
Or agree to work without: --no-fencing`;

/** An answer that takes longer delays each failover. */
const SLOW_DEVICE_MS = 5_000;

const DEVICE_TIMEOUT_MS = 60_000;

/** Asks each device for the power status of its node. Returns whether all belong to their nodes, and say "on". */
async function tryDevices(
  env: Env,
  devices: readonly ResolvedDevice[],
  cluster: ClusterToFence,
  { print, warn }: CommandIo,
): Promise<boolean> {
  const { settings } = cluster;
  const problems = new Set<string>();
  let slowestMs = 0;
  if (devices.length > 0) print(`Trying ${formatCount(devices.length, 'fence device')} ...\n`);
  for (const device of devices) {
    const path = listFilesOf(device).find((file) => settings.copies.has(file)) ?? '';
    const { content, source } = settings.copies.get(path) ?? {};
    const configured = { ...device, id: deviceId(device) };
    const trial = await tryConfiguredDevice(env, configured, device.node, DEVICE_TIMEOUT_MS, content?.trim());
    const problem = findProblem(device, trial, cluster);
    if (problem !== undefined) problems.add(settings.explain(problem));
    if (trial.kind === 'on') slowestMs = Math.max(slowestMs, trial.durationMs);
    if (trial.kind === 'no-answer' && settings.changed.includes(path) && settings.isCopied(source))
      problems.add(`${source} has another password than the last setup. If that file is outdated, delete it`);
  }
  for (const problem of problems) warn(`${problem}\n`);
  if (problems.size === 0 && devices.length > 0)
    print(`All answer, the slowest after ${(slowestMs / 1_000).toFixed(1)} s.\n`);
  if (slowestMs > SLOW_DEVICE_MS)
    warn(`That is slow, and delays each failover. With fence_ipmilan try: --fence-option cipher=3\n`);
  return problems.size === 0;
}

function findProblem(
  device: ResolvedDevice,
  trial: Trial,
  { settings: { entries, record }, facts }: ClusterToFence,
): Pick<Mistake, 'message' | 'place'> | undefined {
  const { node, agent, cord, options, addresses = [] } = device;
  const name =
    cord === undefined ? `The fence device of ${node}` : `Plug ${options.plug} of ${options.ip} for ${node}`;
  const own = facts.nodes.find(({ report }) => report?.hostname === node)?.report?.bmcAddresses ?? [];
  const [foreign, place] = [findForeignBmc(node, addresses, own), findPlace(entries, facts, device)];
  if (foreign !== undefined) return { message: foreign, place };
  switch (trial.kind) {
    case 'off':
      return { message: `${name} says "off", but that node runs. It belongs to another machine`, place };
    case 'no-answer':
      return { message: `${name} does not answer: ${trial.message}`, place };
    case 'on': {
      const unknown = trial.ignored?.find(
        (option) => record?.optionNames.includes(option) && option in options && !option.startsWith('pcmk_'),
      );
      if (unknown === undefined) return undefined;
      const message = `${agent} does not know the option ${unknown}. Remove it`;
      return { message, place: findPlace(entries, facts, device, unknown) };
    }
  }
}
