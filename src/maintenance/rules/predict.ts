// What a step of a maintenance will have changed. So a dry run can show all steps.

import { DONE, failure } from '../../env/attempt.ts';
import { placeAll } from '../../placement/rules/place.ts';
import { maintenanceTag, rehearsalTag } from '../../state/maintenance-tags.ts';
import {
  describeObstacle,
  listRequests,
  type MaintainedNode,
  type MaintenanceFacts,
  type MaintenanceStep,
  type Move,
} from './steps.ts';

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
    default:
      return step satisfies never;
  }
}

function predictMoves(facts: MaintenanceFacts, moves: readonly Move[]): MaintenanceFacts {
  const { node, places, instances } = facts;
  const moved = new Set(moves.map(({ instance }) => instance));
  const placements = placeAll(places, node.drained ? listRequests(facts) : []);
  const settled = new Map(facts.settled);
  for (const instance of instances) {
    const placement = placements.get(instance.name);
    if (moved.has(instance.name)) settled.set(instance.name, DONE);
    // An instance without a place is settled as failed. Otherwise it could get a place that the moved instances have
    // just taken.
    else if (placement?.kind === 'no-place')
      settled.set(instance.name, failure(describeObstacle(instance, placement, places)));
  }
  return {
    ...facts,
    node: { ...node, guests: node.guests.filter((name) => !moved.has(name)) },
    instances: instances.filter(({ name }) => !moved.has(name)),
    settled,
  };
}
