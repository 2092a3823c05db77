// Decides the next action for each instance by itself, before the plan weighs the instances against each other.

import { attributeActionToFailedNodes, findPermissionRefusal } from '../../permissions/rules/table.ts';
import type { RepairFacts, RepairInstance } from '../facts.ts';
import { applyTagChange, readRepairTagState } from '../tags.ts';
import { createWaitDecision, decideInstanceRepair, type InstanceRepairFacts } from './decide.ts';
import { diagnoseInstance, hasOtherOnlineNode, indexOnlineNodesByNodeGroup } from './diagnose.ts';
import { indexJobs } from './jobs.ts';
import { findWhyRepairStepIsForbidden } from './permission.ts';
import { listNodesOfInstance } from './placement-requests.ts';
import {
  compareByRepairPriority,
  createPolicyLookup,
  createRepairPriorityLookup,
  mayStartRepair,
} from './policy.ts';
import { findOtherRepairer } from './repairs-off.ts';
import type { DecidedCase, RankedCase } from './reservations.ts';

/** Returns the decision for each instance that is unhealthy or has repair tags, the most important first. */
export function decideCases(facts: RepairFacts, newId: () => string): readonly DecidedCase[] {
  const buildCase = createCaseBuilder(facts);
  const cases = facts.instances.flatMap((instance) => buildCase(instance) ?? []);

  // If a reinstallation is due, replace offline DRBD secondaries without waiting for their return. Ganeti's
  // allocator finds no node for a reinstallation while any mirror has an offline node (GlobalN1.hs).
  // Scenario: `no-new-mirror-waits-while-an-instance-needs-a-reinstallation`.
  const mirrorWaitMs = cases.some(isReinstallDue) ? 0 : facts.mirrorWaitMs;
  const decide = (instanceCase: RankedCase): DecidedCase => ({
    ...instanceCase,
    decided: decideInstanceRepair({ ...instanceCase, mirrorWaitMs }, newId),
  });

  const decideAgain = (instance: RepairInstance): DecidedCase | undefined => {
    const instanceCase = buildCase(instance);
    return instanceCase && decide(instanceCase);
  };

  return cases
    .map((instanceCase) => joinTagsAndStep(decide(instanceCase), decideAgain))
    .sort((left, right) => compareByRepairPriority(left.importance, right.importance));
}

function isReinstallDue({ diagnosis, policy }: InstanceRepairFacts): boolean {
  return diagnosis.kind === 'broken' && diagnosis.step === 'reinstall' && mayStartRepair(policy, diagnosis);
}

/** How many successive tag changes may precede a step, such as removing old tags and adding a `pending` tag. */
const MAX_TAG_CHANGES = 4;

/**
 * Returns the step that follows an instance's tag changes, so that one job can do both. Two things get a job of
 * their own:
 * - A change that ends a repair, because its `result` tag must be written before anything else is planned.
 * - A reinstallation, which erases the data. By the next repair pass, the node with the data may be back.
 */
function joinTagsAndStep(
  before: DecidedCase,
  decideAgain: (instance: RepairInstance) => DecidedCase | undefined,
): DecidedCase {
  let current: DecidedCase | undefined = before;

  for (let changes = 0; current !== undefined && changes <= MAX_TAG_CHANGES; changes++) {
    const { instance, decided }: DecidedCase = current;
    const { action } = decided;
    if (action.kind === 'repair' && action.step !== 'reinstall') {
      return changes === 0 ? before : { ...current, before };
    }
    if (action.kind !== 'tag' || decided.ended !== undefined) break;

    current = decideAgain({ ...instance, tags: applyTagChange(instance.tags, action) });
  }
  return deferReinstallation(before);
}

/** Postpones a planned reinstallation while a job is still marking one of the instance's nodes offline. */
function deferReinstallation(instanceCase: DecidedCase): DecidedCase {
  const { instance, nodes, diagnosis, decided } = instanceCase;
  const hasOfflineJob = listNodesOfInstance(instance).some(
    (name) => nodes.get(name)?.offlineBy !== undefined,
  );
  if (decided.action.kind !== 'repair' || !hasOfflineJob) return instanceCase;

  const because = `${diagnosis.because}; first its node must be marked offline`;
  return { ...instanceCase, decided: createWaitDecision(decided.state, { wait: 'jobs-running', because }) };
}

/** Returns a function that collects the input of the decision. It skips a healthy instance without repair tags. */
function createCaseBuilder(facts: RepairFacts): (instance: RepairInstance) => RankedCase | undefined {
  const { nowMs, reinstallDelayMs, nodes, survey } = facts;
  const policyOf = createPolicyLookup(facts);
  const importanceOf = createRepairPriorityLookup(facts);
  const onlineNodes = indexOnlineNodesByNodeGroup(nodes);
  const shared = {
    jobs: indexJobs(facts.jobs),
    leftTo: findOtherRepairer(facts),
    nowMs,
    reinstallDelayMs,
    nodes,
    survey,
  };

  return (instance) => {
    const primary = nodes.get(instance.primary);
    const secondary = instance.secondary === undefined ? undefined : nodes.get(instance.secondary);
    const hasOtherNode = primary !== undefined && hasOtherOnlineNode(onlineNodes, primary);
    const diagnosis = diagnoseInstance(instance, { primary, secondary, hasOtherNode });
    const records = readRepairTagState(instance.tags);
    if (diagnosis.kind === 'healthy' && !records.hasRepairTags) return undefined;

    const importance = importanceOf(instance, records.active?.since);
    const stopped = findWhyRepairStepIsForbidden(instance, diagnosis, records.active, facts)?.text;
    const noMove = findPermissionRefusal(
      attributeActionToFailedNodes(facts.permissionContext, instance.primary),
      'move-instance',
    )?.text;
    return {
      ...shared,
      instance,
      diagnosis,
      records,
      stopped,
      noMove,
      policy: policyOf(instance),
      importance,
    };
  };
}
