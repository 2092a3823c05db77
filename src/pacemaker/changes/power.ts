// Switches a node off or on, and tells Pacemaker or Corosync that a node is off.

import { type Attempt, DONE, discardResultValue, failure } from '../../env/attempt.ts';
import type { Env } from '../../env/env.ts';
import { runTool } from '../../env/tools.ts';
import { hasTwoNode } from '../corosync-conf.ts';
import { type FencingRequester, STONITH_ADMIN_TAG_PREFIX } from '../fencing.ts';
import { COROSYNC_TIMEOUT_MS } from '../quorum.ts';

/** The timeout for switching a node's power. It exceeds the 120 s that stonith_admin gives a device. */
const POWER_TIMEOUT_MS = 300_000;

/** Asks Pacemaker to switch a node, given by its Pacemaker name, on or off with its fence device. */
export async function switchPower(
  env: Env,
  node: string,
  power: 'on' | 'off',
  requester: FencingRequester,
  timeoutMs = POWER_TIMEOUT_MS,
): Promise<Attempt> {
  return await askFencer(env, [power === 'on' ? '--unfence' : '--fence', node], requester, timeoutMs);
}

const OWN_POWER_TIMEOUT_MS = 10_000;

/** Switches this host off like a power cut. The disks are not synced, because lost storage would block that. */
export async function cutOwnPower(env: Env): Promise<Attempt> {
  return discardResultValue(await runTool(env, ['poweroff', '--force', '--no-sync'], OWN_POWER_TIMEOUT_MS));
}

const CONFIRM_TIMEOUT_MS = 30_000;

/**
 * Tells Pacemaker that a node is or has been off. The node then counts as fenced, even if fencing is
 * disabled.
 */
export function confirmPowerOff(env: Env, node: string, by: 'recover' | 'powercycle'): Promise<Attempt> {
  return askFencer(env, ['--confirm', node], by, CONFIRM_TIMEOUT_MS);
}

async function askFencer(
  env: Env,
  order: string[],
  by: FencingRequester,
  timeoutMs: number,
): Promise<Attempt> {
  return discardResultValue(
    await runTool(env, ['stonith_admin', ...order, '--tag', STONITH_ADMIN_TAG_PREFIX + by], timeoutMs),
  );
}

/**
 * Gives this node quorum in a two-node cluster, and does nothing in other clusters. Call it only when the
 * other node is proven to be off.
 *
 * With `two_node`, a node that has booted alone has no quorum until it has seen its peer (votequorum(5),
 * `wait_for_all`).
 */
export async function cancelCorosyncWaitForAll(env: Env): Promise<Attempt> {
  if (!hasTwoNode(env)) return DONE;

  const args = ['-s', 'quorum.cancel_wait_for_all', 'u8', '1'];
  const set = await runTool(env, ['corosync-cmapctl', ...args], COROSYNC_TIMEOUT_MS);
  if (set.kind === 'ok') return DONE;
  return failure(`Corosync may still wait for the other node: ${set.message}. Run the same command again`);
}
