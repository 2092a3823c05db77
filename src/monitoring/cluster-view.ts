// Observes the cluster from this host for the metrics, and shares the result between requests.

import { openLocalLuxid, takeLocalSnapshot } from '../cluster/local.ts';
import { type LoweredProtection, listLoweredProtection } from '../cluster/rules/protection.ts';
import { countTolerableFailures, listMayBeOff } from '../cluster/rules/quorum.ts';
import type { Snapshot } from '../cluster/rules/snapshot.ts';
import type { Env } from '../env/env.ts';
import { luxiSocket } from '../ganeti/luxi.ts';
import { readClusterName, readSsconf, type SsconfResult } from '../ganeti/ssconf.ts';
import { decide, type Plan } from '../nodes/rules/plan.ts';
import { type Parameters, readParameters } from '../ocf/call.ts';
import type { Reason } from '../ocf/result.ts';
import { type Placement, queryPlacement, roleConfiguration } from '../pacemaker/cib.ts';
import { queryVotes } from '../pacemaker/quorum.ts';
import type { RepairSnapshot } from '../repair/load.ts';
import { loadPlaces } from '../repair/load-places.ts';
import { observeRepairs } from '../repair/pass.ts';
import { isRiskAccepted, predictInstances, type Risk } from '../repair/rules/prediction.ts';
import { type LogEntry, readEntriesSince } from '../state/event-log.ts';
import { findDaemonProblem } from '../state/progress.ts';

/** What this host knows of the cluster at one moment. */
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
  readonly lowered: readonly LoweredProtection[];
  /** Only on the master. */
  readonly daemonProblem: Reason | undefined;
  /** Instances that would not come back after a failure of their node. Undefined if that is not known here. */
  readonly unprotected: readonly { readonly instance: string; readonly risk: Risk }[] | undefined;
  /** The last day of this host's event log. */
  readonly events: readonly LogEntry[];
}

type FindRepairs = () => RepairSnapshot | undefined;

const TIMEOUT_MS = 5_000;

const DAY_MS = 24 * 60 * 60 * 1000;

/** Observes and decides like a pass, but changes and stores nothing. Returns why if this host has no cluster. `findRepairs`: the daemon has its last pass, and need not ask all nodes again. */
export async function viewCluster(
  env: Env,
  findRepairs?: FindRepairs,
): Promise<ClusterView | Exclude<SsconfResult, { kind: 'ok' }>> {
  const configured = await roleConfiguration(env);
  const { parameters } = readParameters(configured?.nodeParameters ?? {});
  const daemon = readParameters(configured?.masterParameters ?? {}).parameters.maintenanceDaemon;
  const read = readSsconf(env.files, parameters.dataDir);
  if (read.kind !== 'ok') return read;
  const luxid = openLocalLuxid(env, parameters);
  try {
    const [{ snapshot }, placement, votes] = await Promise.all([
      takeLocalSnapshot(env, parameters, read.ssconf, luxid),
      queryPlacement(env, TIMEOUT_MS),
      queryVotes(env),
    ]);
    return {
      kind: 'seen',
      snapshot,
      placement,
      plan: decide(snapshot),
      cluster: readClusterName(env.files, parameters.dataDir) ?? 'unknown',
      mayFail: countTolerableFailures(votes, snapshot.cluster, listMayBeOff(snapshot)),
      lowered: listLoweredProtection(snapshot, daemon),
      daemonProblem: snapshot.onMaster && daemon === 'on' ? findDaemonProblem(env) : undefined,
      unprotected: snapshot.ganeti && (await findUnprotected(env, parameters, findRepairs)),
      events: readEntriesSince(env, snapshot.nowMs - DAY_MS),
    };
  } finally {
    luxid.close();
  }
}

async function findUnprotected(
  env: Env,
  { dataDir, runDir, evidence }: Parameters,
  findRepairs: FindRepairs | undefined,
): Promise<ClusterView['unprotected']> {
  const socket = luxiSocket(runDir);
  const repairs = findRepairs
    ? findRepairs()
    : await observeRepairs({ env, dataDir, socket, evidence, trigger: 'metrics', unattended: true });
  if (repairs?.kind !== 'done') return undefined;
  const facts = await loadPlaces(env, socket, repairs);
  const isAccepted = isRiskAccepted(facts);
  return repairs.living
    .flatMap((node) => predictInstances(facts, [node]))
    .filter((prediction) => prediction.kind === 'stays-down')
    .filter((prediction) => !isAccepted(prediction));
}

/** Anybody can ask the daemon for metrics, and each snapshot starts some processes. So they are shared for this time. */
const SHARED_MS = 10_000;

/** Returns a function that gives the current view, however often it is called. Undefined if there is none. */
export function shareClusterView(env: Env, findRepairs: FindRepairs): () => Promise<ClusterView | undefined> {
  let last: Promise<ClusterView | undefined> = Promise.resolve(undefined);
  let beganMs = Number.NEGATIVE_INFINITY;
  return () => {
    if (env.clock.monotonic() - beganMs < SHARED_MS) return last;
    beganMs = env.clock.monotonic();
    last = viewCluster(env, findRepairs).then(
      (view) => (view.kind === 'seen' ? view : undefined),
      (error: unknown) => {
        env.log('error', `GNH011 the cluster could not be observed for the metrics: ${String(error)}`);
        return undefined;
      },
    );
    return last;
  };
}
