// Combines each instance's state, as the maintenance daemon last saw it, with the prediction of `gnt-ha
// check` on whether it would be restarted after a failure of its node.

import type { InstanceState } from '../../instances/facts.ts';
import { isGuestAbsent, toInstanceStateForDisplay } from '../../instances/rules/health.ts';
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
 * Whether an instance would come back after a failure of its node, and if not, why.
 * - `after-recover`: it would come back after `gnt-ha recover`, because ganeti-ha is in observe mode.
 * - `not-needed`: it is not running.
 * - `accepted`: it would stay down, and one of its tags accepts that.
 */
export type FailoverProtectionStatus =
  | 'protected'
  | 'after-recover'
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
  readonly state: InstanceState['kind'];
  /** Whether the instance should run, but no node reports it as running. */
  readonly isAbsent: boolean;
  readonly protection: FailoverProtectionStatus;
  readonly repair: RepairHealthState;
}

/** The instances that the last repair pass of the maintenance daemon has seen. */
export interface InstanceList {
  /**
   * A hash of the facts on which the failover predictions depend (`fingerprintInstances`), used to detect
   * outdated predictions.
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
   * The fingerprints of the cluster and of its instances at the time of the check. The failover predictions
   * apply only while both still match.
   */
  readonly basis: { readonly cluster: string; readonly instances: string };
  /** When the check queried the nodes and the fence devices, as this host's uptime in milliseconds. */
  readonly askedMs: number;
  /** The failed checks, as problems. Failures whose cause the cluster status already reports are left out. */
  readonly problems: readonly Problem[];
  /**
   * Whether no check has failed and every instance has a definite failover prediction. If not, repeating the
   * check may give a different result even though the cluster's fingerprints are unchanged.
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
 * Whether an instance is down, paused or in an unknown state. Returns false while a Ganeti job is working on
 * it.
 */
export function isInstanceUnavailable({ state }: Pick<InstanceHealth, 'state'>): boolean {
  return state === 'down' || state === 'paused' || state === 'unknown';
}

/**
 * Whether an instance is down, or a repair is still starting it. Returns false while an administrator reboots
 * it.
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
 * Adds to each instance whether it would be restarted after a failure of its node. An instance is `protected`
 * only if `gnt-ha check` has said so, and the cluster has not changed since.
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

    // A running Ganeti job blocks the failover of its instance only temporarily, so such an instance is shown
    // as `not-checked` rather than as unprotected.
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
  const { nodes, groups, clusterTags, situation, hasLastingExport } = facts;

  const instances = facts.instances.map(({ name, primary, secondary, tags, memory, observed }) => {
    const configuration = [name, primary, secondary, tags, memory];
    const state = [
      observed.state.kind,
      observed.mirror,
      observed.isAsynchronous,
      observed.mayRunOnSilentNode,
    ];
    return [...configuration, ...state].join();
  });

  return JSON.stringify([
    instances,
    [...nodes.values()].map(({ name, state }) => name + state),
    [...groups.values()].map(({ tags }) => tags),
    clusterTags,
    findPermissionRefusal(situation, 'move-instance'),
    hasLastingExport,
  ]);
}
