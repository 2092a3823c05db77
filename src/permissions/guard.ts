// The helpers with which each action in this folder consults the permissions table.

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

/** Calls `perform` if the permissions table allows the action now, and otherwise fails with the reason. */
export async function ifAllowed<Action extends GuardedAction, Result>(
  { clock }: Pick<Env, 'clock'>,
  situation: NoInfer<SituationFor<Action>>,
  action: Action,
  perform: () => Promise<Result>,
): Promise<Result | Failure> {
  const refusal = findRefusalAt(clock.monotonic(), situation, action);
  return refusal === undefined ? await perform() : failure(refusal.text);
}

/**
 * Returns `call` unchanged, and declares that the permissions table always allows its action. If somebody
 * adds a forbidding condition to that action's row, the declaration no longer compiles.
 */
export function alwaysAllowed<Call>(_row: UnconditionalAction, call: Call): Call {
  return call;
}

/**
 * Returns a permission context that knows only what the cluster tags show: observe mode, and whether repairs
 * are switched off. Reads one file, and starts no process.
 */
export function assessSituationFromTags(
  { files, clock }: Pick<Env, 'files' | 'clock'>,
  purpose: Purpose = 'automatic',
): Situation<TagCondition> {
  return assessSituation(purpose, {
    clusterTags: readClusterTags(files),
    nowMs: clock.now(),
    observedMs: clock.monotonic(),
  });
}
