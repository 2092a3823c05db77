// What all actions in this folder share: the question to the table.

import { type Failure, failure } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { readClusterTags } from '../ganeti/ssconf.ts';
import { assessSituation, type TagCondition } from './rules/situation.ts';
import {
  findRefusalAt,
  type GuardedAction,
  type Purpose,
  type Situation,
  type SituationFor,
  type UnconditionalAction,
} from './rules/table.ts';

/** Calls `perform` only if the table allows the action now. Otherwise it fails with the clause of the refusal. */
export async function ifAllowed<Action extends GuardedAction, Result>(
  { clock }: Pick<Env, 'clock'>,
  situation: NoInfer<SituationFor<Action>>,
  action: Action,
  perform: () => Promise<Result>,
): Promise<Result | Failure> {
  const refusal = findRefusalAt(clock.monotonic(), situation, action);
  return refusal === undefined ? await perform() : failure(refusal.text);
}

/** Assigns a call to a row that nothing forbids. This stops compiling as soon as that row gets a condition. */
export function alwaysAllowed<Call>(_row: UnconditionalAction, call: Call): Call {
  return call;
}

/** Returns the situation as far as the cluster tags show it. It reads one local file, and starts no process. */
export function assessMode(
  { files, clock }: Pick<Env, 'files' | 'clock'>,
  purpose: Purpose = 'automatic',
): Situation<TagCondition> {
  return assessSituation(purpose, {
    clusterTags: readClusterTags(files),
    nowMs: clock.now(),
    observedMs: clock.monotonic(),
  });
}
