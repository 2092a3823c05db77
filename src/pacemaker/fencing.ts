// Asks Pacemaker about its fence devices, and reads its fencing history.

import type { Unknown } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { runTool } from '../env/tools.ts';
import { advise, type Remedy } from '../problems/remedy.ts';
import { CRM_MON, type DeviceState, devicesIn } from './cib.ts';
import type { FenceEvent } from './crm-mon.ts';
import { childOf, childrenOf, queryXml } from './tools.ts';

/** What Pacemaker reports about fencing and about versions now. Names are Pacemaker's. */
interface FencingReport {
  /** The fence devices, and whether they run. Pacemaker stops a device that does not answer. */
  readonly devices: ReadonlyMap<string, DeviceState>;
  /** Differs between nodes while Pacemaker is being upgraded. Missing before 2.1.5. */
  readonly featureSets: ReadonlyMap<string, string>;
}

export type FencingAnswer = { readonly kind: 'known'; readonly report: FencingReport } | Unknown;

/**
 * Asks Pacemaker for its fence devices. `stonith_admin --query DEVICE` is not used: if the device runs on another
 * node, it always reports success (2.1.5, execute_agent_action).
 */
export async function queryFencing(env: Env, timeoutMs: number): Promise<FencingAnswer> {
  const read = await queryXml(env, [...CRM_MON, '--include=nodes,resources'], timeoutMs);
  if (read.kind === 'failed') return { kind: 'unknown', message: read.message };
  const resources = childOf(read.value, 'resources');
  if (resources === undefined) return { kind: 'unknown', message: 'crm_mon printed no resources' };
  const featureSets = childrenOf(childOf(read.value, 'nodes'), 'node').flatMap(
    ({ attributes: { name = '', online, feature_set: set } }) =>
      online === 'true' && set !== undefined && /^\d/.test(set) ? [[name, set] as const] : [],
  );
  return {
    kind: 'known',
    report: { devices: new Map(devicesIn(resources)), featureSets: new Map(featureSets) },
  };
}

/** Asks the fencer of this host which devices it would use against a node. Undefined if it does not answer. */
export async function listUsableDevices(
  env: Env,
  node: string,
  timeoutMs: number,
): Promise<string[] | undefined> {
  const { value } = await runTool(env, ['stonith_admin', '--list', node, '--output-as=xml'], timeoutMs);
  return value === undefined ? undefined : (value.match(/(?<=<item name="device">)[^<]*/g) ?? []);
}

/**
 * Why ganeti-ha asks for a fencing or confirms one: a rehearsal, a node that stays away or reports a fault,
 * `gnt-ha fence`, `gnt-ha recover`, or a power cycle through noded.
 */
const REQUESTERS = ['rehearsal', 'missing', 'fault', 'person', 'recover', 'powercycle'] as const;

export type Requester = (typeof REQUESTERS)[number];

/** Pacemaker adds the tag of a request to the name of its client. So the fencing history of each node has it. */
export const TAG_PREFIX = 'ganeti-ha-';

/** Says who has asked for a fencing. `client` is from the fencing history, such as `pacemaker-controld.108`. */
export function findRequesterOf(client: string): Requester | 'pacemaker' | 'other' {
  const parts = client.split('.');
  if (parts[0] === 'pacemaker-controld') return 'pacemaker';
  return REQUESTERS.find((requester) => parts.includes(TAG_PREFIX + requester)) ?? 'other';
}

/** Returns the last of these fencings that has ended. */
export function findLastFencing(fencings: readonly FenceEvent[]): FenceEvent | undefined {
  const ended = fencings.filter(({ status }) => status !== 'pending');
  return ended.toSorted((a, b) => (b.completedMs ?? 0) - (a.completedMs ?? 0))[0];
}

/** For a node whose fencing has failed. A false confirmation lets instances run twice. */
export function adviseFencingByHand(name: string): Remedy {
  return advise('Fix its fence device. Or cut its power, and only then run', `gnt-ha recover ${name}`);
}
