// Observes the cluster from this host for the metrics, and shares the result between requests.

import { openLocalLuxid, takeLocalSnapshot } from '../cluster/local.ts';
import type { Snapshot } from '../cluster/rules/snapshot.ts';
import type { Env } from '../env/env.ts';
import { readClusterName, readSsconf, type SsconfResult } from '../ganeti/ssconf.ts';
import { decide, type Plan } from '../nodes/rules/plan.ts';
import { readParameters } from '../ocf/call.ts';
import { type Placement, queryPlacement, roleConfiguration } from '../pacemaker/cib.ts';
import { countTolerableFailures } from '../pacemaker/membership.ts';
import { type LogEntry, readEntriesSince } from '../state/event-log.ts';

/** What this host knows of the cluster at one moment. No other node was asked. */
export interface ClusterView {
  readonly kind: 'seen';
  /** Name of the Ganeti cluster. */
  readonly cluster: string;
  readonly snapshot: Snapshot;
  readonly plan: Plan;
  /** Undefined if Pacemaker did not answer. */
  readonly placement: Placement | undefined;
  /** Null if unknown. */
  readonly mayFail: number | null;
  /** The last day of this host's event log. */
  readonly events: readonly LogEntry[];
}

const TIMEOUT_MS = 5_000;

const DAY_MS = 24 * 60 * 60 * 1000;

/** Observes and decides like a pass, but changes and stores nothing. Returns why if this host has no cluster. */
export async function viewCluster(env: Env): Promise<ClusterView | Exclude<SsconfResult, { kind: 'ok' }>> {
  const { parameters } = readParameters((await roleConfiguration(env))?.nodeParameters ?? {});
  const read = readSsconf(env.files, parameters.dataDir);
  if (read.kind !== 'ok') return read;
  const luxid = openLocalLuxid(env, parameters);
  try {
    const [{ snapshot }, placement] = await Promise.all([
      takeLocalSnapshot(env, parameters, read.ssconf, luxid),
      queryPlacement(env, TIMEOUT_MS),
    ]);
    return {
      kind: 'seen',
      snapshot,
      placement,
      plan: decide(snapshot),
      cluster: readClusterName(env.files, parameters.dataDir) ?? 'unknown',
      mayFail: countTolerableFailures(env, snapshot.cluster.answer),
      events: readEntriesSince(env, snapshot.nowMs - DAY_MS),
    };
  } finally {
    luxid.close();
  }
}

/** Anybody can ask the daemon for metrics, and each snapshot starts some processes. So they are shared for this time. */
const SHARED_MS = 10_000;

/** Returns a function that gives the current view, however often it is called. Undefined if there is none. */
export function shareClusterView(env: Env): () => Promise<ClusterView | undefined> {
  let last: Promise<ClusterView | undefined> = Promise.resolve(undefined);
  let beganMs = Number.NEGATIVE_INFINITY;
  return () => {
    if (env.clock.monotonic() - beganMs < SHARED_MS) return last;
    beganMs = env.clock.monotonic();
    last = viewCluster(env).then(
      (view) => (view.kind === 'seen' ? view : undefined),
      (error: unknown) => {
        env.log('error', `GNH011 the cluster could not be observed for the metrics: ${String(error)}`);
        return undefined;
      },
    );
    return last;
  };
}
