// Asks Pacemaker about its fence devices, and reads its fencing history.

import type { Result, UnknownResult } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { shell } from '../env/quote.ts';
import { runTool } from '../env/tools.ts';
import { advise, type Remedy } from '../problems/remedy.ts';
import { CRM_MON_COMMAND, type FenceDeviceState, listFenceDeviceStates } from './cib.ts';
import type { FenceEvent } from './crm-mon.ts';
import { childOf, childrenOf, queryXml } from './xml.ts';

/** The current state of the fence devices, and the versions of the nodes, as Pacemaker reports them. */
interface FencingReport {
  /** The fence devices, and whether they run. Pacemaker stops a device that does not answer. */
  readonly devices: ReadonlyMap<string, FenceDeviceState>;
  /**
   * The feature set of each online node, by Pacemaker name. The sets differ during an upgrade, and Pacemaker
   * reports none before 2.1.5.
   */
  readonly featureSets: ReadonlyMap<string, string>;
}

export type FenceDeviceStatesResult = Result<FencingReport, UnknownResult>;

/**
 * Asks Pacemaker for its fence devices. `stonith_admin --query DEVICE` is not used: if the device runs on
 * another node, it always reports success (2.1.5, execute_agent_action).
 */
export async function queryFenceDeviceStates(env: Env, timeoutMs: number): Promise<FenceDeviceStatesResult> {
  const read = await queryXml(env, [...CRM_MON_COMMAND, '--include=nodes,resources'], timeoutMs);
  if (read.kind === 'failed') return { kind: 'unknown', message: read.message };

  const resources = childOf(read.value, 'resources');
  if (resources === undefined) return { kind: 'unknown', message: 'crm_mon printed no resources' };

  const featureSets = new Map<string, string>();
  for (const node of childrenOf(childOf(read.value, 'nodes'), 'node')) {
    const { name = '', online, feature_set: featureSet = '' } = node.attributes;
    if (online === 'true' && /^\d/.test(featureSet)) featureSets.set(name, featureSet);
  }

  return { kind: 'ok', value: { devices: new Map(listFenceDeviceStates(resources)), featureSets } };
}

/**
 * Returns the devices that this host's fencer would use against a node, or undefined if it does not answer.
 */
export async function listUsableFenceDevices(
  env: Env,
  node: string,
  timeoutMs: number,
): Promise<string[] | undefined> {
  const { value } = await runTool(env, ['stonith_admin', '--list', node, '--output-as=xml'], timeoutMs);
  return value === undefined ? undefined : (value.match(/(?<=<item name="device">)[^<]*/g) ?? []);
}

/**
 * Why ganeti-ha asks Pacemaker to switch a node off or on, or tells it that a node is off:
 * - `rehearsal`: `gnt-ha rehearse`.
 * - `missing`: the node stays out of the cluster.
 * - `shutdown`: the node was shut down, and its instances are to fail over.
 * - `return`: the node is switched on again automatically.
 * - `fault`: the node reports a fault.
 * - `person`: `gnt-ha fence` or `gnt-ha readmit`.
 * - `recover`: `gnt-ha recover`.
 * - `powercycle`: the node was power-cycled through noded.
 */
const REQUESTERS = [
  'rehearsal',
  'missing',
  'shutdown',
  'return',
  'fault',
  'person',
  'recover',
  'powercycle',
] as const;

export type FencingRequester = (typeof REQUESTERS)[number];

/**
 * The prefix of the tag on our fencing requests. Pacemaker appends the tag to the client's name, so it
 * appears in every node's fencing history.
 */
export const STONITH_ADMIN_TAG_PREFIX = 'ganeti-ha-';

/**
 * Returns who requested a fencing, given its client in the fencing history, such as `pacemaker-controld.108`.
 */
export function parseFencingRequester(client: string): FencingRequester | 'pacemaker' | 'other' {
  const parts = client.split('.');
  if (parts[0] === 'pacemaker-controld') return 'pacemaker';
  return REQUESTERS.find((requester) => parts.includes(STONITH_ADMIN_TAG_PREFIX + requester)) ?? 'other';
}

/** Returns the fencing that ended most recently, ignoring pending ones. */
export function findLastFencing(fencings: readonly FenceEvent[]): FenceEvent | undefined {
  const ended = fencings.filter(({ status }) => status !== 'pending');
  return ended.toSorted((a, b) => (b.completedMs ?? 0) - (a.completedMs ?? 0))[0];
}

/**
 * Returns the advice for the administrator when a node could not be fenced. The advice insists on cutting the
 * power before `gnt-ha recover`, because declaring a running node off lets its instances run twice.
 */
export function adviseFencingByHand(name: string): Remedy {
  return advise('Fix its fence device. Or cut its power, and only then run', shell`gnt-ha recover ${name}`);
}
