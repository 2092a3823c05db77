// The state of each instance, from a pass of the maintenance daemon, and its protection, from the last check.

import type { InstanceState } from '../../instances/facts.ts';
import { isGuestAbsent, toShownState } from '../../instances/rules/health.ts';
import { findRefusal } from '../../permissions/rules/table.ts';
import type { Severity } from '../../problems/meanings/meaning.ts';
import type { Problem } from '../../problems/problem.ts';
import type { RepairFacts, RepairHealthState } from '../../repair/facts.ts';
import type { RepairSnapshot } from '../../repair/load.ts';
import { createRiskLookup, RISKS } from '../../repair/rules/prediction.ts';

/** Why an instance would not come back after a failure of its node. The names are labels of a metric. */
export const ALL_RISKS = {
  ...RISKS,
  'no-quorum': 'the next failure would cost the quorum',
  'no-fencing': 'its node could not be fenced',
  'no-master': 'no other node would become the master',
  'not-offline': 'its node would not be marked offline at once',
  'check-fails': 'gnt-ha check fails',
} as const;

/** A reason why an instance would stay down after a failure of its node. */
export type ProtectionRisk = keyof typeof ALL_RISKS;

/**
 * Whether an instance would come back after a failure of its node, and if not, why.
 * - `after-recover`: it would come back after `gnt-ha recover`, because ganeti-ha is in observe mode.
 * - `not-needed`: it is not running.
 * - `accepted`: it would stay down, and one of its tags accepts that.
 */
export type Protection =
  | 'protected'
  | 'after-recover'
  | 'not-needed'
  | 'accepted'
  | 'not-checked'
  | ProtectionRisk;

/** The state, the protection and the repair status of one instance. */
export interface InstanceHealth {
  readonly instance: string;
  /** The primary node of the instance. */
  readonly node: string;
  readonly state: InstanceState['kind'];
  /** Whether the instance should run, but no node reports it as running. */
  readonly isAbsent: boolean;
  readonly protection: Protection;
  readonly repair: RepairHealthState;
}

/** The instances that the last pass of the maintenance daemon has seen. */
export interface InstanceList {
  /** A hash of `fingerprintInstances`. */
  readonly basis: string;
  /** The instances, sorted by name. */
  readonly instances: readonly ListedInstance[];
}

interface ListedInstance extends Omit<InstanceHealth, 'protection'> {
  /** Why the instance is not protected, as far as a pass can tell. This is shown while no check is current. */
  readonly risk?: ProtectionRisk | 'accepted' | undefined;
}

/** What a run of all checks on the master has found. */
export interface CheckVerdict {
  /** The fingerprints of the state that was checked: see `fingerprintCluster` and `InstanceList`. */
  readonly basis: { readonly cluster: string; readonly instances: string };
  /** The uptime, in milliseconds, at which the nodes and the fence devices were asked. */
  readonly askedMs: number;
  /** The failed checks that no other problem explains. */
  readonly problems: readonly Problem[];
  /** Whether no check has failed and all protections are known. Other verdicts may change while `basis` does not. */
  readonly isSettled: boolean;
  /** The name and the protection of each instance that should run. */
  readonly protections: readonly (readonly [string, Protection])[];
  /** The result of each check, for the status page. */
  readonly results: readonly { readonly id: string; readonly status: Severity | 'ok' | 'unknown' }[];
}

/** Whether an instance is down, paused or in an unknown state. One that a job is working on does not count. */
export function isInstanceUnavailable({ state }: Pick<InstanceHealth, 'state'>): boolean {
  return state === 'down' || state === 'paused' || state === 'unknown';
}

/** Whether an instance is down, or a repair is still starting it. An administrator's reboot does not count. */
export function isInstanceDown({ state, isAbsent, repair }: InstanceHealth): boolean {
  return state === 'down' || (isAbsent && repair === 'pending');
}

/** Whether the protection names a risk that no administrator has accepted. */
export function isAtRisk(protection: Protection): protection is ProtectionRisk {
  return Object.hasOwn(ALL_RISKS, protection);
}

/** Returns the state of every instance that a repair pass has seen, sorted by name. */
export function listInstances({
  facts,
  plan,
}: Pick<RepairSnapshot, 'facts' | 'plan'>): InstanceList['instances'] {
  const repairs = new Map(plan.instances.map(({ instance, state }) => [instance, state]));
  const riskOf = createRiskLookup(facts);

  const instances = facts.instances.map((instance) => {
    const { name, primary, adminState, observed } = instance;
    return {
      instance: name,
      node: primary,
      state: toShownState(observed.state),
      isAbsent: adminState === 'up' && isGuestAbsent(observed.state),
      repair: repairs.get(name) ?? 'healthy',
      risk: riskOf(instance),
    };
  });

  return instances.sort((left, right) => (left.instance < right.instance ? -1 : 1));
}

/** Adds the protection to each instance. Only a check of the cluster's current state can yield `protected`. */
export function addProtections(
  { basis, instances }: InstanceList,
  checked: CheckVerdict | null,
  clusterBasis: string,
): readonly InstanceHealth[] {
  const isCurrent = checked?.basis.cluster === clusterBasis && checked.basis.instances === basis;
  const protections = new Map(isCurrent ? checked.protections : []);

  return instances.map(({ risk, ...health }) => {
    const { instance, state } = health;
    const isStopped =
      ['stopped', 'user-down', 'down'].includes(state) || (state === 'busy' && health.isAbsent);
    if (isStopped) return { ...health, protection: 'not-needed' };

    // The repair of a busy instance is blocked only until its job has ended.
    const predicted = protections.get(instance) ?? risk ?? 'not-checked';
    const isBlockedByJob = state === 'busy' && predicted === 'blocked';

    return { ...health, protection: isBlockedByJob ? 'not-checked' : predicted };
  });
}

/** Returns a fingerprint of the facts on which a failover prediction depends, except free resources and files. */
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
    findRefusal(situation, 'move-instance'),
    hasLastingExport,
  ]);
}
