// What the steps of repairs ask of `src/placement`.

import type { Need, PlacementFacts, PlacementRequest } from '../../placement/facts.ts';
import type { RepairFacts, RepairInstance, Retry, StepKind } from '../facts.ts';
import { groupOnlineNodes } from './diagnose.ts';

export function toPlacementFacts(facts: RepairFacts): PlacementFacts {
  const { nodes, freeResources, layout, advice, survey } = facts;
  const targets = [...groupOnlineNodes(nodes)].flatMap(([group, names]) =>
    names.map((name) => ({ name, group, instances: 0, ...nodes.get(name), free: freeResources?.get(name) })),
  );
  return { targets, layout, advice, survey };
}

/** `willRun`: whether the instance runs after the step. */
export function requestPlace(
  { nodes }: RepairFacts,
  instance: RepairInstance,
  step: StepKind,
  willRun: boolean,
  { tried, resting = [], givesWay }: Partial<Retry> = {},
): PlacementRequest {
  const isLive =
    step === 'migrate' && instance.adminState === 'up' && instance.observed.state.kind !== 'down';
  const isMove = step === 'migrate' || step === 'failover' || step === 'move';
  return {
    instance: instance.name,
    group: nodes.get(instance.primary)?.group ?? '',
    needs: listNeeds(step, instance, willRun).map((need) =>
      givesWay ? { ...need, not: [...need.not, ...resting] } : need,
    ),
    tried,
    move: isLive ? 'live' : isMove ? 'cold' : 'none',
    isCopied: step === 'move',
  };
}

/** If a job already takes the instance to a node, it needs its place there. */
export function keepPlace({ layout }: RepairFacts, request: PlacementRequest): PlacementRequest {
  const [need] = request.needs;
  const on = layout?.residents.get(request.instance)?.primary;
  if (request.move === 'none' || need === undefined || on === undefined || need.not.includes(on)) {
    return request;
  }
  return { ...request, needs: [{ ...need, on }] };
}

function listNeeds(step: StepKind, instance: RepairInstance, willRun: boolean): readonly Need[] {
  const { template, primary } = instance;
  const memory = willRun ? instance.memory : 0;
  // Nodes report only the free space of their volume group. For files, Ganeti checks the space itself.
  const disk = template === 'drbd' || template === 'plain' ? instance.disk : 0;
  const own = listOwnNodes(instance);
  switch (step) {
    case 'start':
      // It has run there before. Ganeti checks the memory itself.
      return [];
    case 'replace-secondary':
      return [{ memory: 0, disk, on: undefined, not: own }];
    case 'migrate':
    case 'failover':
      return [{ memory, disk: 0, on: own[1], not: [primary] }];
    case 'move':
      return [{ memory, disk, on: undefined, not: [primary] }];
    case 'reinstall': {
      const first: Need = { memory, disk, on: undefined, not: own };
      return template === 'drbd' ? [first, { ...first, memory: 0 }] : [first];
    }
  }
}

/** The primary node, and for DRBD the secondary node. */
export function listOwnNodes({ template, primary, secondary }: RepairInstance): readonly string[] {
  return template === 'drbd' && secondary !== undefined ? [primary, secondary] : [primary];
}
