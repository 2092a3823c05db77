// Builds the permission context: determines from the cluster's state which of the conditions that forbid
// actions, such as a missing quorum, currently apply.

import type { ClusterStateAnswer } from '../../pacemaker/crm-mon.ts';
import { advise, type Remedy } from '../../problems/remedy.ts';
import { type FencingTargetCondition, type ForbiddingCondition, REPAIRS_OFF_TAG } from './conditions.ts';
import { isObserveOnly, OBSERVE_MODE_REASON } from './observe-only.ts';
import { type AdminOverrides, describePauses, listActivePauses } from './overrides.ts';
import type { ActionInitiator, PermissionContext, PermissionRefusal } from './table.ts';

/**
 * The cluster state from which a permission context is built. If `cluster` or `overrides` is left out, each
 * action whose permission depends on that field is refused.
 */
export interface PermissionContextFacts {
  readonly clusterTags: readonly string[];
  /** The current time in milliseconds since the epoch. */
  readonly nowMs: number;
  /** When the reading of the cluster's state began, by the monotonic clock. */
  readonly observedMs: number;
  /**
   * Pacemaker's answer, or `no-pacemaker` on a host without it, where `gnt-ha repair` relies on Ganeti alone.
   */
  readonly cluster?: PacemakerFacts | 'no-pacemaker' | undefined;
  readonly overrides?: AdminOverrides | undefined;
  /**
   * Whether Corosync has the option `two_node`. A node without quorum is then not in a minority: it is only
   * waiting for its peer after a start.
   */
  readonly isTwoNode?: boolean;
}

interface PacemakerFacts {
  readonly answer: ClusterStateAnswer;
  readonly states?: readonly { readonly node: string; readonly state: string }[];
}

/** The conditions that forbid actions and can be determined from Ganeti's cluster tags alone. */
export type ClusterTagCondition = 'observe-only' | 'repairs-off';

type PacemakerCondition = 'no-quorum' | 'minority' | 'fencing-off' | 'maintenance-mode';

type PauseCondition = 'pause' | 'timed-pause';

/**
 * The type of a permission context that was built from the cluster tags and from those fields of
 * `PermissionContextFacts` that `Fact` names.
 */
export type PermissionContextFrom<Fact extends PropertyKey> = PermissionContext<
  | ClusterTagCondition
  | (Fact extends 'cluster' ? PacemakerCondition : Fact extends 'overrides' ? PauseCondition : never)
>;

const NOT_ASKED = 'it was not asked';

/**
 * Builds a permission context from the cluster's state. The return type lists only the forbidding conditions
 * that can be checked with the fields present in `facts`.
 */
export function buildPermissionContext<Facts extends PermissionContextFacts>(
  purpose: ActionInitiator,
  facts: Facts,
): PermissionContextFrom<keyof Facts>;
export function buildPermissionContext(
  purpose: ActionInitiator,
  facts: PermissionContextFacts,
): PermissionContextFrom<'cluster' | 'overrides'> {
  const { clusterTags, cluster, observedMs } = facts;
  const states = cluster === 'no-pacemaker' ? [] : (cluster?.states ?? []);
  const fenced = states.filter(({ state }) => state === 'fenced').map(({ node }) => node);

  const blank: PermissionContext<never> = { purpose, observedMs, fenced, examined: {}, conditions: [] };
  const findings = { ...examinePacemaker(facts), ...examinePauses(facts) };
  return withTagConditions(withConditions(blank, findings), clusterTags);
}

/**
 * Adds to a permission context whether the cluster tags select observe mode or switch repairs off.
 * Scenario: `observe-only-fences-no-missing-node-although-fencing-is-on`.
 */
export function withTagConditions<Examined extends ForbiddingCondition>(
  situation: PermissionContext<Examined>,
  clusterTags: readonly string[],
): PermissionContext<Examined | ClusterTagCondition> {
  return withConditions(situation, {
    'observe-only': isObserveOnly(clusterTags) && OBSERVE_MODE_REASON,
    'repairs-off': clusterTags.includes(REPAIRS_OFF_TAG) && 'repairs are switched off',
  });
}

/**
 * The result of checking each forbidding condition: a message if the condition applies, false if it does not,
 * and undefined if it was not checked. `{ unknown }` has the message for a condition that is assumed to apply
 * because the check failed.
 */
export type ConditionFindings<Examined extends ForbiddingCondition> = Readonly<
  Record<Examined, string | false | undefined | { readonly unknown: string }>
>;

/**
 * Adds the results of further checks to a permission context. A forbidding condition that already applies is
 * never removed.
 */
export function withConditions<Examined extends ForbiddingCondition, Added extends ForbiddingCondition>(
  situation: PermissionContext<Examined>,
  findings: ConditionFindings<Added>,
): PermissionContext<Examined | Added> {
  const examined = { ...situation.examined } as Record<Examined | Added, boolean>;
  const conditions = [...situation.conditions];

  for (const kind of Object.keys(findings) as Added[]) {
    const finding: ConditionFindings<ForbiddingCondition>[ForbiddingCondition] = findings[kind];
    examined[kind] ||= finding !== undefined;
    if (typeof finding === 'string') conditions.push({ kind, text: finding });
    if (typeof finding === 'object') conditions.push({ kind, text: finding.unknown, isUnknown: true });
  }

  return { ...situation, examined, conditions };
}

function examinePacemaker({
  cluster,
  isTwoNode,
}: PermissionContextFacts): ConditionFindings<PacemakerCondition> {
  if (cluster === 'no-pacemaker') {
    return { 'no-quorum': false, minority: false, 'fencing-off': false, 'maintenance-mode': false };
  }

  const answer = cluster?.answer;
  if (answer?.kind !== 'ok') {
    const silence = { unknown: `Pacemaker does not answer (${answer?.message ?? NOT_ASKED})` };
    return {
      'no-quorum': silence,
      minority: silence,
      'fencing-off': undefined,
      'maintenance-mode': undefined,
    };
  }

  const { quorum, stonithEnabled, maintenanceMode } = answer.value;
  return {
    'no-quorum': !quorum && 'this partition has no quorum',
    minority: !quorum && !isTwoNode && 'this partition has no quorum, so the node may be healthy',
    // Scenario: `a-node-with-a-fault-is-not-fenced-while-fencing-is-off`.
    'fencing-off': !stonithEnabled && 'fencing is off',
    'maintenance-mode': maintenanceMode && 'the cluster is in maintenance mode',
  };
}

function examinePauses({ overrides, nowMs }: PermissionContextFacts): ConditionFindings<PauseCondition> {
  if (overrides === undefined) return { pause: undefined, 'timed-pause': undefined };

  // If the pauses cannot be read, assume that one is active, but do not set `timed-pause`. That condition
  // delays Pacemaker's fencing, and without a known expiry time the delay might never end.
  if (overrides.kind === 'unknown') {
    const unknown = `it is not known whether a pause is active: ${overrides.message}`;
    return { pause: { unknown }, 'timed-pause': false };
  }

  const pauses = listActivePauses(overrides.value.pauses, nowMs);
  const text = pauses.length > 0 && `paused: ${describePauses(pauses)}`;
  return { pause: text, 'timed-pause': pauses.some(({ untilMs }) => untilMs !== undefined) && text };
}

/**
 * Returns the condition `queue-drained` for a permission context. `isDrained` is undefined if the state of
 * Ganeti's job queue is not known.
 */
export function toQueueDrainedCondition(isDrained: boolean | undefined): ConditionFindings<'queue-drained'> {
  return { 'queue-drained': isDrained && 'the job queue is drained (gnt-cluster queue undrain ends that)' };
}

/** Returns what an administrator can do when the permissions table has refused an action. */
export function adviseOnRefusal({ kind }: PermissionRefusal): Remedy {
  if (kind === 'newer-master') return advise('See', 'gnt-ha why GNH109');
  return kind === 'pause' ? advise('Run', 'gnt-ha resume') : advise('See', 'gnt-ha status');
}

/** What is known about a node whose power is to be cut. */
export interface FencingTarget {
  /** The node's name in Pacemaker. */
  readonly name: string;
  /** The clause that says why Pacemaker does not know the node, or false if it does. */
  readonly unknown: string | false;
  readonly isInMaintenance: boolean;
  readonly isInStandby: boolean;
  /** Whether the node is up, and the cluster may lose quorum without it. */
  readonly costsQuorum: boolean;
}

/** Adds to a permission context what may forbid fencing the target node, such as its being in maintenance. */
export function withFencingTarget<Examined extends ForbiddingCondition>(
  situation: PermissionContext<Examined>,
  target: FencingTarget,
): PermissionContext<Examined | FencingTargetCondition> {
  return withConditions(situation, {
    'node-unknown': target.unknown,
    'node-in-maintenance': target.isInMaintenance && 'it is in maintenance',
    'node-in-standby': target.isInStandby && 'it is in standby',
    'costs-quorum': target.costsQuorum && 'without it the cluster may have no quorum',
  });
}
