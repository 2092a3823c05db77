// The record of a power cycle that ganeti-ha has requested. It is a cluster property, so the next master has it, too.

import type { Env } from '../env/env.ts';
import { readText } from '../env/process.ts';
import { CIB_FILE } from './cib.ts';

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
