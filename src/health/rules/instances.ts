// Determines the health of each instance: its state, and whether it would be restarted if its node failed.
// The state comes from the maintenance daemon, and the prediction from `gnt-ha check`.

import {
  type DisplayedInstanceState,
  isGuestAbsent,
  toInstanceStateForDisplay,
} from '../../instances/rules/health.ts';
import { findPermissionRefusal } from '../../permissions/rules/table.ts';
import type { Severity } from '../../problems/meanings/meaning.ts';
import type { Problem } from '../../problems/problem.ts';
import type { RepairFacts, RepairHealthState } from '../../repair/facts.ts';
import type { RepairSnapshot } from '../../repair/load.ts';
import { createFailoverRiskLookup, FAILOVER_RISK_TEXTS } from '../../repair/rules/prediction.ts';

/**
 * Why an instance would not come back after a failure of its node. The keys also appear as label values in
 * the Prometheus metrics.
 */
export const ALL_FAILOVER_RISK_TEXTS = {
  ...FAILOVER_RISK_TEXTS,
  'no-quorum': 'the next failure would cost the quorum',
  'no-fencing': 'its node could not be fenced',
  'no-master': 'no other node would become the master',
  'not-offline': 'its node would not be marked offline at once',
  'check-fails': 'gnt-ha check fails',
} as const;

/** A reason why an instance would stay down after a failure of its node. */
export type NoFailoverReason = keyof typeof ALL_FAILOVER_RISK_TEXTS;

/**
 * Whether an instance would be restarted after a failure of its node, and if not, why.
 * - `after-recover`: only once an administrator runs `gnt-ha recover`, because ganeti-ha is in observe mode.
 * - `left-to-harep`: only if harep runs, which ganeti-ha does not verify.
 * - `not-needed`: the instance is not running.
 * - `accepted`: the instance would stay down, and an administrator has accepted this risk with a tag.
 */
export type FailoverProtectionStatus =
  | 'protected'
  | 'after-recover'
  | 'left-to-harep'
  | 'not-needed'
  | 'accepted'
  | 'not-checked'
  | NoFailoverReason;

/**
 * The state of one instance, its repair status, and whether it would be restarted after a failure of its
 * node.
 */
export interface InstanceHealth {
  readonly instance: string;
  /** The primary node of the instance. */
  readonly node: string;
  readonly state: DisplayedInstanceState;
  /** Whether the instance should run, but no node reports it as running. */
  readonly isAbsent: boolean;
  readonly protection: FailoverProtectionStatus;
  readonly repair: RepairHealthState;
}

/** The instances that the last repair pass of the maintenance daemon has seen. */
export interface InstanceList {
  /**
   * A hash of `fingerprintInstances`. When it changes, the failover predictions of the last `gnt-ha check`
   * are outdated.
   */
  readonly basis: string;
  /** The instances, sorted by name. */
  readonly instances: readonly ListedInstance[];
}

interface ListedInstance extends Omit<InstanceHealth, 'protection'> {
  /**
   * Why the instance would stay down after a failure of its node, as estimated by the maintenance daemon. The
   * estimate is shown while there is no up-to-date result of `gnt-ha check`.
   */
  readonly risk?: NoFailoverReason | 'accepted' | undefined;
}

/** The stored result of a complete `gnt-ha check` on the master. */
export interface LastClusterCheckResult {
  /**
   * The fingerprints of the cluster and of its instances when `gnt-ha check` ran. If either has changed
   * since, the predictions in `protections` are outdated.
   */
  readonly basis: { readonly cluster: string; readonly instances: string };
  /** When the check queried the nodes and the fence devices, as this host's uptime in milliseconds. */
  readonly askedMs: number;
  /** The silent disks, and each failed check whose cause `gnt-ha status` does not report already. */
  readonly problems: readonly Problem[];
  /**
   * Whether no check has failed, and the failover of every instance could be predicted.
   *
   * If false, `gnt-ha check` is worth repeating even if the cluster seems unchanged.
   */
  readonly isSettled: boolean;
  /**
   * The name of each instance that should run, and whether it would be restarted after a failure of its node.
   */
  readonly protections: readonly (readonly [string, FailoverProtectionStatus])[];
  /** The result of each check, for the status page. */
  readonly results: readonly { readonly id: string; readonly status: Severity | 'ok' | 'unknown' }[];
}

/**
 * Whether an instance is down, paused, unable to use its disks, or in an unknown state. Returns false for the
 * state `busy`, in which a Ganeti job is working on it.
 */
export function isInstanceUnavailable({ state }: Pick<InstanceHealth, 'state'>): boolean {
  return state === 'down' || state === 'paused' || state === 'io-failing' || state === 'unknown';
}

/**
 * Whether an instance is down. This includes an instance that a repair is still starting, but not one that an
 * administrator is rebooting.
 */
export function isInstanceDown({ state, isAbsent, repair }: InstanceHealth): boolean {
  return state === 'down' || (isAbsent && repair === 'pending');
}

/**
 * Whether an instance would stay down after a failure of its node, and no administrator has accepted that
 * with a tag.
 */
export function hasUnacceptedFailoverRisk(
  protection: FailoverProtectionStatus,
): protection is NoFailoverReason {
  return Object.hasOwn(ALL_FAILOVER_RISK_TEXTS, protection);
}

/** Returns the state of every instance that a repair pass has seen, sorted by name. */
export function listInstanceHealth({
  facts,
  plan,
}: Pick<RepairSnapshot, 'facts' | 'plan'>): InstanceList['instances'] {
  const repairs = new Map(plan.instances.map(({ instance, state }) => [instance, state]));
  const riskOf = createFailoverRiskLookup(facts);

  const instances = facts.instances.map((instance) => {
    const { name, primary, adminState, observed } = instance;
    return {
      instance: name,
      node: primary,
      state: toInstanceStateForDisplay(observed.state),
      isAbsent: adminState === 'up' && isGuestAbsent(observed.state),
      repair: repairs.get(name) ?? 'healthy',
      risk: riskOf(instance),
    };
  });

  return instances.sort((left, right) => (left.instance < right.instance ? -1 : 1));
}

/**
 * Sets each instance's `protection`, which says whether it would be restarted after a failure of its node.
 *
 * The value `protected` can only come from the last `gnt-ha check`. That result is ignored if the cluster has
 * changed since.
 */
export function addFailoverProtectionStatus(
  { basis, instances }: InstanceList,
  checked: LastClusterCheckResult | null,
  clusterBasis: string,
): readonly InstanceHealth[] {
  const isCurrent = checked?.basis.cluster === clusterBasis && checked.basis.instances === basis;
  const protections = new Map(isCurrent ? checked.protections : []);

  return instances.map(({ risk, ...health }) => {
    const { instance, state } = health;
    const isStopped =
      ['stopped', 'user-down', 'down'].includes(state) || (state === 'busy' && health.isAbsent);
    if (isStopped) return { ...health, protection: 'not-needed' };

    // An instance cannot fail over while a Ganeti job works on it. That is temporary, so show `not-checked`
    // instead of `blocked`.
    const predicted = protections.get(instance) ?? risk ?? 'not-checked';
    const isBlockedByJob = state === 'busy' && predicted === 'blocked';

    return { ...health, protection: isBlockedByJob ? 'not-checked' : predicted };
  });
}

/**
 * Returns a fingerprint of the facts that determine whether the instances could fail over. It does not cover
 * the nodes' free resources, or the files that instances need on the nodes.
 */
export function fingerprintInstances(facts: RepairFacts): string {
  const { nodes, groups, clusterTags, permissionContext, hasLastingExport } = facts;

  const instances = facts.instances.map(({ name, primary, secondary, tags, memory, observed }) => {
    const configuration = [name, primary, secondary, tags, memory];
    const state = [
      observed.state.kind,
      observed.mirror,
      observed.isSecondaryUnlisted,
      observed.mayRunOnSilentNode,
    ];
    return [...configuration, ...state].join();
  });

  return JSON.stringify([
    instances,
    [...nodes.values()].map(({ name, state }) => name + state),
    [...groups.values()].map(({ tags }) => tags),
    clusterTags,
    findPermissionRefusal(permissionContext, 'move-instance'),
    hasLastingExport,
  ]);
}

/**
 * Returns the problems that the last check found. After a change in the cluster they are marked as possibly
 * outdated. They are not dropped, because only the next check can show that they have been fixed.
 */
export function listProblemsOfLastCheck(
  checked: LastClusterCheckResult | null,
  clusterBasis: string,
): LastClusterCheckResult['problems'] {
  if (checked === null) return [];
  if (checked.basis.cluster === clusterBasis) return checked.problems;

  const note = 'The cluster has changed since this was checked.';
  return checked.problems.map((problem) => ({ ...problem, text: `${problem.text} ${note}` }));
}
