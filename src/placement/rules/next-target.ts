// The rule by which every move of an instance chooses its next target after a failure: an untried node at
// once, and otherwise the node with the oldest failure, as soon as its backoff has ended.

import type { FailedTargets, PlacementResult } from '../facts.ts';

/** A failed attempt to put an instance or its disks on a node. */
export interface TargetFailure {
  readonly node: string;
  /** Whether the failure is too recent for another attempt on that node. */
  readonly isResting: boolean;
}

/**
 * Returns the order in which nodes are tried again. Only the latest failure on each node counts.
 *
 * @param failures The failures of one instance, oldest first.
 */
export function orderFailedTargets(failures: readonly TargetFailure[]): FailedTargets {
  const latest = failures.filter(
    ({ node }, index) => failures.findLastIndex((failure) => failure.node === node) === index,
  );

  const due = latest.filter(({ isResting }) => !isResting).map(({ node }) => node);
  const resting = latest.filter(({ isResting }) => isResting).map(({ node }) => node);
  return { tried: [...due, ...resting], resting };
}

/**
 * Whether the next attempt may begin now. A place on a resting node only reserves the room until then.
 *
 * @param placement The result of a request that lists the `tried` nodes.
 */
export function isNextTargetReady(
  placement: PlacementResult | undefined,
  { resting }: FailedTargets,
): boolean {
  return placement?.kind === 'fits' && !resting.includes(placement.node ?? '');
}
