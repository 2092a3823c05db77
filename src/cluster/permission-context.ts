// Builds the permission context (quorum, pauses and the other facts that determine which actions are allowed)
// for callers that have no recent snapshot of the cluster.

import type { Env } from '../env/env.ts';
import { DRAIN_FLAG_FILE } from '../ganeti/jobs.ts';
import { readClusterTags, readSsconf } from '../ganeti/ssconf.ts';
import { isGanetiManagedByPacemaker } from '../pacemaker/cib.ts';
import { queryClusterState } from '../pacemaker/crm-mon.ts';
import { readPermissionContextFromTags } from '../permissions/guard.ts';
import {
  addForbiddingConditions,
  buildPermissionContext,
  type ForbiddingConditionResults,
  toQueueDrainedCondition,
} from '../permissions/rules/context.ts';
import type { ActionInitiator, PermissionContext } from '../permissions/rules/table.ts';
import { parseOverridesFromProperties, readAdminOverrides } from '../permissions/stored-overrides.ts';
import { askCandidatesWhoIsMaster } from './peers.ts';
import { checkForNewerMaster } from './rules/newer-master.ts';

const TIMEOUT_MS = 10_000;

/**
 * Queries Pacemaker and the master candidates for all facts that determine which actions are allowed now. The
 * call starts two processes, and takes a second if a candidate does not answer.
 */
export async function observePermissionContext(
  env: Env,
  purpose: ActionInitiator,
): Promise<PermissionContext> {
  const observedMs = env.clock.monotonic();
  const hasPacemaker = isGanetiManagedByPacemaker(env);
  const [answer, overrides, master] = await Promise.all([
    hasPacemaker ? queryClusterState(env, TIMEOUT_MS) : undefined,
    hasPacemaker ? readAdminOverrides(env) : parseOverridesFromProperties({}),
    askForNewerMaster(env),
  ]);

  const permissionContext = buildPermissionContext(purpose, {
    clusterTags: readClusterTags(env.files),
    nowMs: env.clock.now(),
    observedMs,
    cluster: answer === undefined ? 'no-pacemaker' : { answer },
    overrides,
  });
  return addForbiddingConditions(permissionContext, { ...master, ...checkIfJobQueueIsDrained(env) });
}

/** Checks whether Ganeti's job queue is drained, by looking for the drain file as luxid does. */
export function checkIfJobQueueIsDrained({ files }: Env): ForbiddingConditionResults<'queue-drained'> {
  const { kind } = files.stat(DRAIN_FLAG_FILE);
  return toQueueDrainedCondition(kind === 'unreadable' ? undefined : kind !== 'missing');
}

/** Examines only whether the master has been replaced, for commands that must work without Pacemaker. */
export async function checkWhetherMasterWasReplaced(env: Env): Promise<PermissionContext<'newer-master'>> {
  return addForbiddingConditions(readPermissionContextFromTags(env, 'person'), await askForNewerMaster(env));
}

/**
 * Asks the online master candidates whether another node has replaced the master that ssconf names.
 * Scenario: `a-replaced-master-refuses-a-maintenance`.
 */
async function askForNewerMaster(env: Env): Promise<ForbiddingConditionResults<'newer-master'>> {
  const ssconf = readSsconf(env.files).value;
  if (ssconf === undefined) return { 'newer-master': undefined };

  const peers = await askCandidatesWhoIsMaster(env, ssconf, new Set(ssconf.nodeList));
  return checkForNewerMaster(ssconf.masterNode, peers);
}
