// Finds out what currently forbids actions, such as a missing quorum or a `gnt-ha pause`. The result, a
// `PermissionContext`, is the input of every permission check.

import type { ClusterStateAnswer } from '../../pacemaker/crm-mon.ts';
import { advise, type Remedy } from '../../problems/remedy.ts';
import { type FencingTargetCondition, type ForbiddingCondition, REPAIRS_OFF_TAG } from './conditions.ts';
import { isObserveOnly, OBSERVE_MODE_REASON } from './observe-only.ts';
import { type AdminOverrides, describePauses, listActivePauses } from './overrides.ts';
import type { ActionInitiator, PermissionContext, PermissionRefusal } from './table.ts';

/**
 * The cluster state that permission checks are based on.
 *
 * An omitted field forbids the actions that depend on it. For example, without `cluster`, any action that
 * needs quorum is refused.
 */
export interface PermissionContextFacts {
  readonly clusterTags: readonly string[];
  /** The current time in milliseconds since the epoch. */
  readonly nowMs: number;
  /** When the reading of the cluster's state began, by the monotonic clock. */
  readonly observedMs: number;
  /**
   * The cluster state from Pacemaker. `no-pacemaker` is for `gnt-ha repair` on a host that has only Ganeti.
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

/** The reasons to forbid an action that can be read from Ganeti's cluster tags. */
export type ClusterTagCondition = 'observe-only' | 'repairs-off';

type PacemakerCondition = 'no-quorum' | 'minority' | 'fencing-off' | 'maintenance-mode';

type PauseCondition = 'pause' | 'timed-pause';

/**
 * The result type of `buildPermissionContext`. `Fact` names the input fields that were given. For example,
 * the result covers pauses only if `Fact` includes `overrides`.
 */
export type PermissionContextFromFacts<Fact extends PropertyKey> = PermissionContext<
  | ClusterTagCondition
  | (Fact extends 'cluster' ? PacemakerCondition : Fact extends 'overrides' ? PauseCondition : never)
>;

const NOT_ASKED = 'it was not asked';

/**
 * Finds out what currently forbids actions, such as a missing quorum or a `gnt-ha pause`.
 *
 * The return type records what could be checked with the given `facts`.
 */
export function buildPermissionContext<Facts extends PermissionContextFacts>(
  purpose: ActionInitiator,
  facts: Facts,
): PermissionContextFromFacts<keyof Facts>;
export function buildPermissionContext(
  purpose: ActionInitiator,
  facts: PermissionContextFacts,
): PermissionContextFromFacts<'cluster' | 'overrides'> {
  const { clusterTags, cluster, observedMs } = facts;
  const states = cluster === 'no-pacemaker' ? [] : (cluster?.states ?? []);
  const fenced = states.filter(({ state }) => state === 'fenced').map(({ node }) => node);

  const blank: PermissionContext<never> = { purpose, observedMs, fenced, examined: {}, conditions: [] };
  const findings = { ...examinePacemaker(facts), ...examinePauses(facts) };
  return addForbiddingConditionsFromTags(addForbiddingConditions(blank, findings), clusterTags);
}

/**
 * Returns `permissionContext` plus the restrictions that cluster tags impose: observe mode and "repairs off".
 * Scenario: `observe-only-fences-no-missing-node-although-fencing-is-on`.
 */
export function addForbiddingConditionsFromTags<Examined extends ForbiddingCondition>(
  permissionContext: PermissionContext<Examined>,
  clusterTags: readonly string[],
): PermissionContext<Examined | ClusterTagCondition> {
  return addForbiddingConditions(permissionContext, {
    'observe-only': isObserveOnly(clusterTags) && OBSERVE_MODE_REASON,
    'repairs-off': clusterTags.includes(REPAIRS_OFF_TAG) && 'repairs are switched off',
  });
}

/**
 * The result of checking each reason to forbid an action, such as `no-quorum`:
 * - a string: the reason applies, and this is its message
 * - `false`: the reason does not apply
 * - `undefined`: it was not checked
 * - `{ unknown }`: the check failed, so the reason is assumed to apply
 */
export type ForbiddingConditionResults<Examined extends ForbiddingCondition> = Readonly<
  Record<Examined, string | false | undefined | { readonly unknown: string }>
>;

/** Returns `permissionContext` plus the restrictions in `findings`. Existing restrictions are never removed. */
export function addForbiddingConditions<
  Examined extends ForbiddingCondition,
  Added extends ForbiddingCondition,
>(
  permissionContext: PermissionContext<Examined>,
  findings: ForbiddingConditionResults<Added>,
): PermissionContext<Examined | Added> {
  const examined = { ...permissionContext.examined } as Record<Examined | Added, boolean>;
  const conditions = [...permissionContext.conditions];

  for (const kind of Object.keys(findings) as Added[]) {
    const finding: ForbiddingConditionResults<ForbiddingCondition>[ForbiddingCondition] = findings[kind];
    examined[kind] ||= finding !== undefined;
    if (typeof finding === 'string') conditions.push({ kind, text: finding });
    if (typeof finding === 'object') conditions.push({ kind, text: finding.unknown, isUnknown: true });
  }

  return { ...permissionContext, examined, conditions };
}

function examinePacemaker({
  cluster,
  isTwoNode,
}: PermissionContextFacts): ForbiddingConditionResults<PacemakerCondition> {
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

function examinePauses({
  overrides,
  nowMs,
}: PermissionContextFacts): ForbiddingConditionResults<PauseCondition> {
  if (overrides === undefined) return { pause: undefined, 'timed-pause': undefined };

  // If the `gnt-ha pause` entries cannot be read, assume that ganeti-ha is paused. Leave `timed-pause` false,
  // because it delays Pacemaker's fencing. Without a known expiry time, that delay might never end.
  if (overrides.kind === 'unknown') {
    const unknown = `it is not known whether a pause is active: ${overrides.message}`;
    return { pause: { unknown }, 'timed-pause': false };
  }

  const pauses = listActivePauses(overrides.value.pauses, nowMs);
  const text = pauses.length > 0 && `paused: ${describePauses(pauses)}`;
  return { pause: text, 'timed-pause': pauses.some(({ untilMs }) => untilMs !== undefined) && text };
}

/** Converts the drain flag of Ganeti's job queue for `addForbiddingConditions`. Pass undefined if it is not known. */
export function toQueueDrainedCondition(
  isDrained: boolean | undefined,
): ForbiddingConditionResults<'queue-drained'> {
  return { 'queue-drained': isDrained && 'the job queue is drained (gnt-cluster queue undrain ends that)' };
}

/** Returns what an administrator can do when the permissions table has refused an action. */
export function adviseOnPermissionRefusal({ kind }: PermissionRefusal): Remedy {
  if (kind === 'newer-master') return advise('See', 'gnt-ha why GNH109');
  return kind === 'pause' ? advise('Run', 'gnt-ha resume') : advise('See', 'gnt-ha status');
}

/** What is known about a node whose power is to be cut. */
export interface FencingTarget {
  /** The node's name in Pacemaker. */
  readonly name: string;
  /** A message if Pacemaker does not know the node, and otherwise false. */
  readonly unknown: string | false;
  readonly isInMaintenance: boolean;
  readonly isInStandby: boolean;
  /** Whether the node has left with a clean shutdown, so that it must not be switched on after its fencing. */
  readonly wasShutDown?: true;
  /** Whether the node is up, and the cluster may lose quorum without it. */
  readonly costsQuorum: boolean;
}

/** Returns `permissionContext` plus any reasons not to fence `target`, for example that it is in maintenance. */
export function addFencingTargetConditions<Examined extends ForbiddingCondition>(
  permissionContext: PermissionContext<Examined>,
  target: FencingTarget,
): PermissionContext<Examined | FencingTargetCondition> {
  return addForbiddingConditions(permissionContext, {
    'node-unknown': target.unknown,
    'node-in-maintenance': target.isInMaintenance && 'it is in maintenance',
    'node-in-standby': target.isInStandby && 'it is in standby',
    'costs-quorum': target.costsQuorum && 'without it the cluster may have no quorum',
  });
}
