// What all actions in this folder share: the observation of the situation, and the question to the table.

import { type Failure, failure } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { readClusterTags } from '../ganeti/ssconf.ts';
import { isInPacemaker } from '../pacemaker/cib.ts';
import { queryClusterState } from '../pacemaker/crm-mon.ts';
import { assessSituation } from './rules/situation.ts';
import { findRefusal, type GuardedAction, type Purpose, type Situation } from './rules/table.ts';
import { readOverrides, toOverrides } from './stored-overrides.ts';

/** Calls `perform` only if the table allows the action. Otherwise it fails with the clause of the refusal. */
export async function ifAllowed<Result>(
  situation: Situation,
  action: GuardedAction,
  perform: () => Promise<Result>,
): Promise<Result | Failure> {
  const refusal = findRefusal(situation, action);
  return refusal === undefined ? await perform() : failure(refusal.text);
}

/** The situation of an automatic action, from the cluster tags alone. Each condition that needs Pacemaker holds. */
export function assessMode({ files, clock }: Pick<Env, 'files' | 'clock'>): Situation {
  return assessSituation('automatic', { clusterTags: readClusterTags(files), nowMs: clock.now() });
}

const TIMEOUT_MS = 10_000;

/** For callers without a snapshot of the cluster, or with one that may be old. It starts two processes. */
export async function observeSituation(env: Env, purpose: Purpose): Promise<Situation> {
  const [answer, overrides] = isInPacemaker(env)
    ? await Promise.all([queryClusterState(env, TIMEOUT_MS), readOverrides(env)])
    : [undefined, toOverrides({})];
  const cluster = answer === undefined ? 'no-pacemaker' : { answer };
  return assessSituation(purpose, {
    clusterTags: readClusterTags(env.files),
    nowMs: env.clock.now(),
    cluster,
    overrides,
  });
}
