// What a step of a maintenance will have changed. So all steps can be shown, and checked before the first.

import { DONE, type Failure, failure } from '../../env/attempt.ts';
import { placeAll } from '../../placement/rules/place.ts';
import { maintenanceTag, rehearsalTag } from '../../state/maintenance-tags.ts';
import {
  decideOn,
  explainNoMigration,
  listRequests,
  type MaintainedNode,
  type MaintenanceFacts,
  type MaintenanceStep,
  type Move,
} from './steps.ts';

/**
 * Takes all steps of `decideOn` in thought. Returns the facts at their end, or why the node would not be empty then.
 * Scenario: `a-maintenance-leaves-guests-that-do-not-run-and-fails-at-a-paused-one`.
 */
export function predictEmptying(
  first: MaintenanceFacts,
): { readonly kind: 'emptied'; readonly facts: MaintenanceFacts } | Failure {
  const { facts, last } = predictSteps(predictWaits(first), decideOn);
  if (last.kind === 'refuse') return failure(`${first.node.name} could not be emptied: ${last.text}`);
  if (last.kind !== 'done' || last.left.length === 0) return { kind: 'emptied', facts };
  return failure(
    `These instances cannot migrate from ${first.node.name}: ${last.left.join('; ')}. If they may stop for a while, add --failover.`,
  );
}

/** Assumes that each step succeeds. Returns a line for each, the step that ends them, and the facts at that point. */
export function predictSteps(first: MaintenanceFacts, decide: typeof decideOn) {
  const lines: string[] = [];
  for (let facts = first; ; ) {
    const step = decide(facts);
    if (step.kind === 'done' || step.kind === 'wait' || step.kind === 'refuse') {
      return { lines, last: step, facts };
    }
    if (step.kind === 'move') {
      lines.push(...step.moves.map(({ instance, text }) => `${instance} ${text}`));
    } else {
      lines.push(`${facts.node.name}: ${step.text}`);
    }
    facts = predictStep(facts, step);
  }
}

/** Jobs and resyncs end by themselves, and must not hide what comes after them. Nobody knows where a job leaves its instance. */
function predictWaits(facts: MaintenanceFacts): MaintenanceFacts {
  const { node, instances } = facts;
  const open = new Set(
    instances.flatMap(({ name, state: { kind } }) =>
      kind === 'busy' || kind === 'interrupted' ? [name] : [],
    ),
  );
  const inSync = { resyncPercent: undefined, badCopies: undefined };
  return {
    ...facts,
    busy: undefined,
    node: { ...node, guests: node.guests.filter((name) => !open.has(name)) },
    instances: instances
      .filter(({ name }) => !open.has(name))
      .map((instance) => (instance.resyncPercent === undefined ? instance : { ...instance, ...inSync })),
  };
}

/** The facts after a successful step. So all steps can be shown before the first one is done. */
export function predictStep(facts: MaintenanceFacts, step: MaintenanceStep): MaintenanceFacts {
  const { node } = facts;
  const after = (change: Partial<MaintainedNode>): MaintenanceFacts => ({
    ...facts,
    node: { ...node, ...change },
  });
  switch (step.kind) {
    case 'mark':
      return after({
        tags: [...node.tags, ...step.before, maintenanceTag],
        drained: node.drained || step.drain,
      });
    case 'unmark':
      return after({ tags: [] });
    case 'end-rehearsal':
      return after({ tags: node.tags.filter((tag) => tag !== rehearsalTag) });
    case 'undrain':
      return after({ drained: false });
    case 'standby':
      return after({ standby: true, isMaster: false });
    case 'unstandby':
      return after({ standby: false });
    case 'disconnect':
    case 'connect':
      return after({ connection: step.kind === 'connect' ? 'open' : 'closed' });
    case 'move':
      return predictMoves(facts, step.moves);
    case 'wait':
    case 'refuse':
    case 'done':
      return facts;
  }
}

function predictMoves(facts: MaintenanceFacts, moves: readonly Move[]): MaintenanceFacts {
  const { node, places, instances } = facts;
  const moved = new Set(moves.map(({ instance }) => instance));
  const placements = placeAll(places, node.drained ? listRequests(facts) : []);
  const settled = new Map(facts.settled);
  for (const instance of instances) {
    const placement = placements.get(instance.name);
    if (moved.has(instance.name)) {
      settled.set(instance.name, DONE);
    }
    // An instance without a place is settled as failed. Otherwise it could get a place that the moved instances have
    // just taken.
    else if (placement?.kind === 'no-place') {
      settled.set(instance.name, failure(explainNoMigration(instance, placement, places)));
    }
  }
  return {
    ...facts,
    node: { ...node, guests: node.guests.filter((name) => !moved.has(name)) },
    instances: instances.filter(({ name }) => !moved.has(name)),
    settled,
  };
}
