// Turns what is observed about the cluster into the conditions that the table of permissions names.

import type { ClusterAnswer } from '../../pacemaker/crm-mon.ts';
import { isObserveOnly, ONLY_OBSERVES } from './observe-only.ts';
import { activePauses, type Overrides, pauseText } from './overrides.ts';
import type { Condition, Purpose, Refusal, Situation } from './table.ts';

/** What the caller has observed. Without `cluster` or `overrides`, each action that depends on them is refused. */
export interface SituationFacts {
  readonly clusterTags: readonly string[];
  /** Milliseconds since the epoch. */
  readonly nowMs: number;
  /** `no-pacemaker`: this host has none, so Ganeti alone decides. `gnt-ha repair` works there, too. */
  readonly cluster?: PacemakerFacts | 'no-pacemaker' | undefined;
  readonly overrides?: Overrides | undefined;
  /** Corosync has `two_node`. Then a node lacks the quorum only while it waits for the other one after its start. */
  readonly isTwoNode?: boolean;
}

interface PacemakerFacts {
  readonly answer: ClusterAnswer;
  readonly states?: readonly { readonly node: string; readonly state: string }[];
}

const NOT_ASKED = 'it was not asked';

export function assessSituation(purpose: Purpose, facts: SituationFacts): Situation {
  const {
    clusterTags,
    nowMs,
    isTwoNode = false,
    overrides = { kind: 'unknown', message: NOT_ASKED },
  } = facts;
  const { cluster = { answer: { kind: 'unavailable', message: NOT_ASKED } } } = facts;
  const states = cluster === 'no-pacemaker' ? [] : (cluster.states ?? []);
  const situation = {
    purpose,
    conditions: [
      ...(cluster === 'no-pacemaker' ? [] : listPacemakerConditions(cluster.answer, isTwoNode)),
      ...listPauseConditions(overrides, nowMs),
    ],
    fenced: states.flatMap(({ node, state }) => (state === 'fenced' ? [node] : [])),
  };
  return withMode(situation, clusterTags);
}

/** Scenario: `observe-only-fences-no-missing-node-although-fencing-is-on`. */
export function withMode(situation: Situation, clusterTags: readonly string[]): Situation {
  return withConditions(situation, { 'observe-only': isObserveOnly(clusterTags) && ONLY_OBSERVES });
}

/** The clause of each condition that holds. */
type Clauses = Partial<Readonly<Record<Condition, string | false | undefined>>>;

/** Adds the conditions that only some callers can know, such as the answers of other master candidates. */
export function withConditions(situation: Situation, clauses: Clauses): Situation {
  return { ...situation, conditions: [...situation.conditions, ...toConditions(clauses)] };
}

function toConditions(clauses: Clauses): readonly Refusal[] {
  return Object.entries(clauses).flatMap(([kind, text]) => (text ? { kind: kind as Condition, text } : []));
}

function listPacemakerConditions(answer: ClusterAnswer, isTwoNode: boolean): readonly Refusal[] {
  if (answer.kind !== 'ok') {
    const text = `Pacemaker does not answer (${answer.message})`;
    return (['no-quorum', 'minority'] as const).map((kind) => ({ kind, text, isUnknown: true }));
  }
  const { quorum, stonithEnabled, maintenanceMode } = answer.state;
  return toConditions({
    'no-quorum': !quorum && 'this partition has no quorum',
    minority: !quorum && !isTwoNode && 'this partition has no quorum, so the node may be healthy',
    // Scenario: `a-node-with-a-fault-is-not-fenced-while-fencing-is-off`.
    'fencing-off': !stonithEnabled && 'fencing is off',
    'maintenance-mode': maintenanceMode && 'the cluster is in maintenance mode',
  });
}

function listPauseConditions(overrides: Overrides, nowMs: number): readonly Refusal[] {
  if (overrides.kind === 'unknown') {
    const text = `it is not known whether a pause is active: ${overrides.message}`;
    return [{ kind: 'pause', text, isUnknown: true }];
  }
  const pauses = activePauses(overrides.pauses, nowMs);
  const text = pauses.length > 0 && `paused: ${pauseText(pauses)}`;
  return toConditions({
    pause: text,
    'timed-pause': pauses.some(({ untilMs }) => untilMs !== undefined) && text,
  });
}

/** What a person can do about a refusal, as a sentence without its full stop. */
export function adviseOn({ kind }: Refusal): string {
  return kind === 'pause' ? 'Run: gnt-ha resume' : 'See: gnt-ha status';
}

/** What is known about a node whose power is to be cut. */
export interface FencingTarget {
  /** Its name in Pacemaker. */
  readonly name: string;
  /** The clause for a node without such a name. */
  readonly unknown: string | false;
  readonly isInMaintenance: boolean;
  readonly isInStandby: boolean;
  readonly costsQuorum: boolean;
}

export function withTarget(situation: Situation, target: FencingTarget): Situation {
  return withConditions(situation, {
    'node-unknown': target.unknown,
    'node-in-maintenance': target.isInMaintenance && 'it is in maintenance',
    'node-in-standby': target.isInStandby && 'it is in standby',
    'costs-quorum': target.costsQuorum && 'without it the cluster may have no quorum',
  });
}
