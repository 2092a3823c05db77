// Asks why Pacemaker fences a node.

import { findNode, ganetiNameOf } from '../cluster/rules/node.ts';
import { type ClusterSnapshot, findNodeState } from '../cluster/rules/snapshot.ts';
import type { Env } from '../env/env.ts';
import { runHookOn } from '../ganeti/hooks.ts';
import type { Ssconf } from '../ganeti/ssconf.ts';
import { parseFencingRequester } from '../pacemaker/fencing.ts';
import { readRingAgeMs } from '../pacemaker/membership.ts';
import type { FailedNode } from './records.ts';

/** The name of the hook that reports why a node was fenced, below `/etc/ganeti/hooks`. */
export const FENCING_REASON_HOOK = 'maintd-fenced';

/**
 * The timeout for asking a node why Pacemaker fenced another. The value is short, because the first
 * notification to the administrator about the failure waits for the answer.
 */
const TIMEOUT_MS = 5_000;

/**
 * The longest time that a fencing is expected to take. The search in Pacemaker's log starts this long before
 * the last membership change.
 */
const FENCING_MS = 600_000;

/**
 * Returns Pacemaker's reason for fencing each node, by Ganeti name.
 *
 * The reason is read from the log of the node whose scheduler decided to fence, because no other source has
 * it. The fencing history stores no reason, and fencing a node erases its failed actions (Pacemaker 2.1.5 and
 * 3.0.0).
 */
export async function queryFencingReasons(
  env: Env,
  failed: readonly FailedNode[],
  cluster: ClusterSnapshot,
  { primaryIps }: Ssconf,
): Promise<ReadonlyMap<string, string>> {
  const reasons = new Map<string, string>();
  const ringAgeMs = readRingAgeMs(env);
  const maxAgeSeconds = Math.round((FENCING_MS + (Number.isFinite(ringAgeMs) ? ringAgeMs : 0)) / 1_000);

  const ask = async ({ node, request }: FailedNode): Promise<void> => {
    if (request === null || parseFencingRequester(request.client) !== 'pacemaker') return;

    const origin = ganetiNameOf(cluster, request.origin);
    if (origin === undefined || findNodeState(cluster, origin) !== 'member') return;

    const address = primaryIps.get(origin);
    const name = findNode(cluster, node).pacemaker?.name;
    if (address === undefined || name === undefined) return;

    const vars = { GANETI_MAINTD_REQUEST: name, GANETI_MAINTD_MAX_AGE: String(maxAgeSeconds) };
    const answer = await runHookOn({ env, address, timeoutMs: TIMEOUT_MS }, FENCING_REASON_HOOK, vars);
    if (answer.kind === 'failed') {
      env.log('warning', `${origin} did not say why ${node} is fenced: ${answer.message}`);
    } else if (answer.value) {
      reasons.set(node, answer.value);
    }
  };

  await Promise.all(failed.map(ask));
  return reasons;
}
