// Asks for the handover of a master that reports a fault. The role has to move, as Ganeti cannot drain a master.

import { decideHandover, type HandoverFacts } from '../../handover/rules/decide.ts';
import { Reason } from '../../problems/codes.ts';
import type { RepairSnapshot } from '../../repair/load.ts';
import { readIncidentTags } from '../../state/incident-tags.ts';
import type { FaultHandlingBlocker, FaultyNode } from './evacuation.ts';
import type { NodeDiagnoses } from './faults.ts';

/** The decision to move the master role to another node. */
export interface SwitchoverStep {
  readonly kind: 'switchover';
  readonly to: string;
  readonly text: string;
}

/**
 * Decides whether the faulty master hands over its role now, and to which node.
 *
 * @param isUrgent Whether to move without waiting for running jobs, which may never end on this node.
 */
export function decideSwitchover(
  { node: { name }, snapshot, answers }: FaultyNode,
  facts: HandoverFacts,
  isUrgent: boolean,
): SwitchoverStep | FaultHandlingBlocker {
  const doubtful = facts.ssconf.nodeList.filter((node) => !isHealthy(node, snapshot, answers));
  const decision = decideHandover(facts, {
    reason: 'fault',
    awaits: isUrgent ? 'no-job' : 'all-jobs',
    doubtful,
  });

  switch (decision.kind) {
    case 'move':
      return {
        ...decision,
        kind: 'switchover',
        text: `${name} reports a fault, so the master role moves to ${decision.to}`,
      };
    case 'wait':
      return { kind: 'wait', text: `${name} is still the master: ${decision.text}` };
    case 'refuse': {
      const text = `${name} reports a fault, but stays the master: ${decision.text}. Nothing was moved`;
      return { kind: 'blocked', code: Reason.masterFault, text, remedy: decision.remedy };
    }
  }
}

/**
 * Whether a possible next master is known to have no fault. Ignores faults whose incident an administrator
 * has cancelled.
 */
function isHealthy(name: string, { facts }: RepairSnapshot, { reports, problems }: NodeDiagnoses): boolean {
  const node = facts.nodes.get(name);
  // A node that cannot run instances is never polled for faults, and counts as healthy.
  if (node?.state !== 'online') return node?.state === 'not-vm-capable';

  const tags = readIncidentTags(node.tags);
  const isCanceled = (id: string): boolean =>
    tags.some(({ uuid, status }) => uuid === id && status === 'canceled');

  const hasWorkingScripts = problems.get(name)?.length === 0;
  const hasPendingIncident = tags.some(({ status }) => status === 'pending');
  const isFaultFree = reports.get(name)?.every(({ uuid }) => isCanceled(uuid)) === true;
  return hasWorkingScripts && !hasPendingIncident && isFaultFree;
}
