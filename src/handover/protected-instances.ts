// Remembers which instances are protected, for a master that has to decide whether it may be fenced.

import { isCutOffFromPrimaryNetwork } from '../cluster/primary-network.ts';
import type { NodesSnapshot } from '../cluster/rules/snapshot.ts';
import type { Env } from '../env/env.ts';
import { PROTECTED_INSTANCES_FILE } from '../env/paths.ts';

/** Returns the instances that `gnt-ha check` found protected when this master last had its primary network. */
export function readProtectedInstances({ files }: Env): readonly string[] {
  return files.read(PROTECTED_INSTANCES_FILE).value?.match(/.+/g) ?? [];
}

/**
 * Stores which instances a check has found protected. A master without its primary network can predict
 * nothing, so it keeps the earlier list, by which it decides whether it may be fenced.
 */
export async function writeProtectedInstances(
  env: Env,
  { ssconf, cluster }: NodesSnapshot,
  protections: readonly (readonly [instance: string, status: string, ...unknown[]])[],
): Promise<void> {
  const names = new Set(protections.filter(([, status]) => status === 'protected').map(([name]) => name));
  const hasLostProtection = readProtectedInstances(env).some((name) => !names.has(name));
  const self = { me: ssconf.masterNode, ssconf };
  if (hasLostProtection && (await isCutOffFromPrimaryNetwork(env, self, cluster))) return;

  const written = env.files.write(PROTECTED_INSTANCES_FILE, [...names].join('\n'));
  if (written.kind === 'failed') env.files.remove(PROTECTED_INSTANCES_FILE);
}
