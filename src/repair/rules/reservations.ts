// Decides which instances get or keep room on the nodes during a repair pass, and in which order.

import { isAwaitingStart } from '../../instances/rules/health.ts';
import type { PlacementRequest } from '../../placement/facts.ts';
import type { RepairBlockReason, RepairFacts } from '../facts.ts';
import { findRepairJobs, type InstanceRepairDecision, type InstanceRepairFacts } from './decide.ts';
import { pinRequestToJobTargetNode, toPlacementRequest } from './placement-requests.ts';
import type { RepairPrioritySortKey } from './policy.ts';
import { countTrailingMatchingJobs, isGivingWay, listFailedStartAttempts } from './restart.ts';

/** The input of the repair decision for an instance, with its rank among the other instances. */
export interface RankedCase extends InstanceRepairFacts {
  readonly importance: RepairPrioritySortKey;
}

/** An instance whose repair is decided, but has no target node yet. */
export interface DecidedCase extends RankedCase {
  readonly decided: InstanceRepairDecision;
  /** The case with its present tags, if `decided` is a step that assumes tag changes. One job then does both. */
  readonly before?: DecidedCase;
}

/**
 * Returns a placement request for each instance that needs room on a node, in the order in which they get it.
 *
 * This includes repairs that begin soon, are still running, or wait for a retry. Their requests reserve the
 * room, so that less important instances cannot take it.
 *
 * @param cases The decided instances, the most important first.
 */
export function listRequests(cases: readonly DecidedCase[], facts: RepairFacts): readonly PlacementRequest[] {
  const unhealthy = cases.filter(({ diagnosis }) => diagnosis.kind !== 'healthy');
  const claims = unhealthy.map((instanceCase) => ({
    request: toRequest(instanceCase, facts),
    urgency: rateUrgency(instanceCase),
    priority: instanceCase.importance.priority,
    isInPlace: isStartedInPlace(instanceCase),
  }));

  // Among equals, a guest that has crashed keeps its own memory against one that waits for a failover.
  claims.sort(
    (left, right) =>
      right.urgency - left.urgency ||
      right.priority - left.priority ||
      Number(right.isInPlace) - Number(left.isInPlace),
  );
  return claims.map(({ request }) => request).filter((request) => request !== undefined);
}

/**
 * Returns 2 for a guest that is down, 1 if it currently gives way to other such guests, and 0 for any other.
 * Scenario: `no-migration-takes-the-memory-of-a-guest-that-is-retried`.
 */
function rateUrgency(instanceCase: DecidedCase): number {
  const { instance, records, decided, nowMs } = instanceCase;
  if (!isRunningAfter(instanceCase) || instance.observed.state.kind === 'running') return 0;
  if (records.active === undefined || decided.action.kind === 'repair') return 2;

  const { known } = findRepairJobs(records.active, instanceCase);
  if (known.some(({ status }) => status === 'unfinished')) return 2;

  const step = isStartedInPlace(instanceCase) ? 'start' : 'failover';
  return isGivingWay(listFailedStartAttempts(known, step, instanceCase), nowMs) ? 1 : 2;
}

function toRequest(instanceCase: DecidedCase, facts: RepairFacts): PlacementRequest | undefined {
  const { instance, diagnosis, decided, jobs } = instanceCase;
  const { action } = decided;
  if (action.kind === 'repair') {
    return { ...toPlacementRequest(facts, instance, action.step, action.start), tried: action.retry?.tried };
  }
  if (!isReservationNeeded(instanceCase)) return undefined;

  if (diagnosis.kind === 'broken' && diagnosis.step !== 'start') {
    const request = toPlacementRequest(facts, instance, diagnosis.step, isRunningAfter(instanceCase));
    return pinRequestToJobTargetNode(facts, request);
  }

  // Scenario: `a-guest-keeps-its-memory-after-a-failed-start`.
  const failover = jobs.unfinished.get(instance.name)?.find(({ step }) => step === 'failover');
  return toPlacementRequest(
    facts,
    { ...instance, primary: failover?.node ?? instance.primary },
    'start',
    true,
  );
}

/** The obstacles to a start that end without an administrator. */
const PASSING_OBSTACLES: readonly RepairBlockReason[] = ['busy', 'migration', 'not-observed', 'not-running'];

/** Whether the guest is down, and is expected to start on its primary node. */
function isStartedInPlace({ diagnosis, instance }: InstanceRepairFacts): boolean {
  if (diagnosis.kind !== 'blocked') return diagnosis.kind === 'broken' && diagnosis.step === 'start';

  const isDown = instance.adminState === 'up' && isAwaitingStart(instance.observed.state);
  return isDown && PASSING_OBSTACLES.includes(diagnosis.rule);
}

/** Whether memory and disk space stay reserved for an instance that gets no job in this repair pass. */
function isReservationNeeded(instanceCase: DecidedCase): boolean {
  const { diagnosis, records, decided } = instanceCase;
  const { state, action } = decided;
  const isRetried = state === 'failed' && records.failures.length === 0 && decided.ended === undefined;
  const isUnderRepair = state === 'pending' || state === 'needs-repair' || isRetried;

  // A guest also keeps its memory while a job has stopped it, for example for a reboot or a backup.
  if (diagnosis.kind === 'blocked') {
    return isStartedInPlace(instanceCase) && (isUnderRepair || diagnosis.rule === 'busy');
  }

  if (records.active !== undefined && action.kind === 'wait' && action.wait === 'no-resources') {
    const { known } = findRepairJobs(records.active, instanceCase);
    const refusals = countTrailingMatchingJobs(known, ({ noResources }) => noResources);
    if (refusals >= MAX_REFUSALS && !isStartedInPlace(instanceCase)) return false;
  }

  return diagnosis.kind === 'broken' && isUnderRepair && action.kind !== 'none';
}

/**
 * A move stops reserving memory and disk space after Ganeti has refused this many of its jobs in a row for
 * lack of resources. The reservation evidently does not help, so other instances may use the room.
 */
const MAX_REFUSALS = 3;

/**
 * Whether the instance must run after the repair. A tag is checked besides the admin state, because an
 * earlier attempt to reinstall the instance may have set that state to down.
 */
function isRunningAfter({ instance, records: { active, starts } }: InstanceRepairFacts): boolean {
  return instance.adminState === 'up' || (active !== undefined && starts.has(active.id));
}
