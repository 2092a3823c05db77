// The record of a power cycle that ganeti-ha has requested. It is a cluster property, so the next master has it, too.

import { type Attempt, DONE, failure } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { readText } from '../env/process.ts';
import { CIB_FILE, setProperty } from './cib.ts';
import { resumeCibWrites } from './cleanup.ts';

const PREFIX = 'ganeti-ha-powercycle-';

/** `node`: Ganeti's name. The value is the boot ID that the node had at the request. */
export function powerCycleProperty(node: string): string {
  return PREFIX + node;
}

/** Returns these boot IDs by Ganeti's name, from the configuration on disk. A record ends when its node rejoins. */
export function readCycledBoots(env: Env): ReadonlyMap<string, string> {
  const pairs = readText(env, CIB_FILE).matchAll(new RegExp(` name="${PREFIX}(.*?)" value="(.*?)"`, 'g'));
  return new Map([...pairs].map(([, node = '', bootId = '']) => [node, bootId]));
}

/** Pacemaker writes its file within milliseconds of a change. */
const STORE = { pollMs: 200, polls: 10 } as const;

/** Records the boot ID. Fails unless `readCycledBoots` finds it, because the node would be power-cycled again and again. */
export async function recordCycledBoot(
  env: Env,
  node: string,
  bootId: string,
  timeoutMs: number,
): Promise<Attempt> {
  const set = await setProperty(env, powerCycleProperty(node), bootId, timeoutMs);
  if (set.kind === 'failed') return set;
  for (let poll = 0; poll < 2 * STORE.polls; poll++) {
    if (readCycledBoots(env).get(node) === bootId) return DONE;
    if (poll === STORE.polls) await resumeCibWrites(env);
    await env.clock.sleep(STORE.pollMs);
  }
  return failure(
    `Pacemaker does not write ${CIB_FILE}, so ${node} was not power-cycled. See: df -h ${CIB_FILE}`,
  );
}
