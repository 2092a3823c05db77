// The rules for a cluster whose repairs are switched off, and are left to Ganeti's harep or to an administrator.

import { areRepairsLeftToHarep } from '../../cluster/rules/protection.ts';
import { shell } from '../../env/quote.ts';
import { predictPermissionRefusal } from '../../permissions/rules/table.ts';
import { advise, type Remedy } from '../../problems/remedy.ts';
import type { InstanceRepairPlan, RepairFacts } from '../facts.ts';
import { AUTOREPAIR_PREFIX } from '../tags.ts';
import type { StorageKind } from './decision-table.ts';
import { adviseWaitForOfflineJob } from './diagnose.ts';
import {
  createTagPolicyLookup,
  formatTagCommand,
  type InheritedTags,
  mayStartRepair,
  permitsRepairType,
  type TaggedInstance,
} from './policy.ts';

/** Returns who repairs the instances in place of this repair pass, or undefined if the pass does so itself. */
export function findOtherRepairer({
  permissionContext,
  clusterTags,
}: RepairFacts): InstanceRepairPlan['leftTo'] {
  if (predictPermissionRefusal(permissionContext, 'record-repair')?.kind !== 'repairs-off') return undefined;
  return areRepairsLeftToHarep(clusterTags) ? 'harep' : 'administrator';
}

/**
 * Whether harep would fail the instance over after the death of its primary node, and the failover could
 * succeed. It could not, for example, if the surviving DRBD copy is outdated.
 */
export function isFailoverLeftToHarep(plan: InstanceRepairPlan): boolean {
  const { leftTo, state, subject, diagnosis, policy } = plan;
  const isPermitted = policy.kind === 'allowed' && permitsRepairType(policy.type, 'failover');
  const isPossible = subject.template === 'drbd' && state !== 'failed' && diagnosis.kind !== 'blocked';

  return leftTo === 'harep' && isPermitted && isPossible;
}

/** Whether the next run of harep should repair the instance. harep ignores shared storage and crashed guests. */
export function isWaitingForHarep({
  leftTo,
  state,
  subject,
  diagnosis,
  policy,
}: InstanceRepairPlan): boolean {
  if (leftTo !== 'harep' || state !== 'not-allowed' || diagnosis.kind !== 'broken') return false;
  return subject.template === 'drbd' && diagnosis.step !== 'start' && mayStartRepair(policy, diagnosis);
}

/**
 * Returns the advice for an instance that is not repaired because repairs are off, or undefined if the usual
 * advice applies. Beside harep, it names no command that would begin a repair of our own.
 */
export function adviseWhileRepairsAreOff(
  plan: InstanceRepairPlan,
  nodes: RepairFacts['nodes'],
): Remedy | undefined {
  const { leftTo, state, diagnosis, policy, subject } = plan;
  const { name } = subject;
  if (leftTo === undefined) return undefined;

  if (leftTo === 'harep' && state === 'failed') {
    return advise(
      'Fix the cause, which gnt-job list --error shows. harep skips the instance until you run',
      shell`gnt-ha repair --retry ${name}`,
    );
  }

  const isDue = state === 'not-allowed' && diagnosis.kind === 'broken' && mayStartRepair(policy, diagnosis);
  if (!isDue) return undefined;

  // Without `--watch`, nobody would remove the `pending` tag.
  if (leftTo === 'administrator') return advise('Run', shell`gnt-ha repair --watch ${name}`);
  if (isWaitingForHarep(plan)) {
    const primary = nodes.get(subject.primary);
    if (primary?.offlineBy !== undefined) return adviseWaitForOfflineJob(primary);

    return advise(
      'Wait for harep. If it does nothing, check its cron job on the master, and run there',
      'harep --dry-run',
    );
  }

  const command = diagnosis.step === 'start' ? 'startup' : diagnosis.step;
  return advise('harep does not repair this. Run', shell`gnt-instance ${command} ${name}`);
}

/**
 * Returns the commands that keep harep from repairing these instances on a drained node, or none if it would
 * not repair them at the time `atMs`.
 *
 * The nearest tag applies, so suspending the cluster does not stop a policy on a group or an instance. harep
 * ignores instances on shared storage.
 */
export function listHarepSuspensionCommands(
  inherited: InheritedTags,
  instances: readonly (TaggedInstance & { readonly storage: StorageKind | undefined })[],
  atMs: number,
): readonly string[] {
  if (!areRepairsLeftToHarep(inherited.clusterTags)) return [];

  const commands = instances
    .filter(({ storage }) => storage !== 'shared')
    .map(createTagPolicyLookup(inherited, atMs))
    .filter((policy) => policy.kind === 'allowed' || policy.kind === 'unclear')
    .map(({ from }) => formatTagCommand('add-tags', from, `${AUTOREPAIR_PREFIX}suspend`));
  return [...new Set(commands)];
}
