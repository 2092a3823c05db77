// The helpers with which each action in this folder consults the permissions table.

import { type Failure, failure } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { readClusterTags } from '../ganeti/ssconf.ts';
import { buildPermissionContext, type ClusterTagCondition } from './rules/context.ts';
import {
  type ActionInitiator,
  findPermissionRefusalAtTime,
  type PermissionContext,
  type PermissionContextFor,
  type PermissionTableAction,
  type UnconditionalAction,
} from './rules/table.ts';

/** Calls `perform` if the permissions table allows the action now, and otherwise fails with the reason. */
export async function runIfAllowed<Action extends PermissionTableAction, Result>(
  { clock }: Pick<Env, 'clock'>,
  permissionContext: NoInfer<PermissionContextFor<Action>>,
  action: Action,
  perform: () => Promise<Result>,
): Promise<Result | Failure> {
  const refusal = findPermissionRefusalAtTime(clock.monotonic(), permissionContext, action);
  return refusal === undefined ? await perform() : failure(refusal.text);
}

/**
 * Marks `call` as an action that needs no permission check, and returns it unchanged.
 *
 * If the permissions table later restricts that action, the caller no longer compiles.
 */
export function declareAlwaysAllowed<Call>(_row: UnconditionalAction, call: Call): Call {
  return call;
}

/**
 * Reads the cluster tags for a permission check. The tags show only whether observe mode is on, and whether
 * repairs are off. Reads one file, and starts no process.
 */
export function readPermissionContextFromTags(
  { files, clock }: Pick<Env, 'files' | 'clock'>,
  purpose: ActionInitiator = 'automatic',
): PermissionContext<ClusterTagCondition> {
  return buildPermissionContext(purpose, {
    clusterTags: readClusterTags(files),
    nowMs: clock.now(),
    observedMs: clock.monotonic(),
  });
}
