// Chooses the successor of a master that reports a fault. The role has to move, as Ganeti cannot drain a
// master.

import { Reason } from '../../problems/codes.ts';
import type { RepairSnapshot } from '../../repair/load.ts';
import { readIncidentTags } from '../../state/incident-tags.ts';
import type { FaultHandlingBlocker, FaultyNode } from './evacuation.ts';
import type { NodeDiagnoses } from './faults.ts';

/**
 * The nodes that could take over the master role, and the attempts to move it so far. Nodes have their Ganeti
 * names.
 */
export interface SwitchoverFacts {
  /** The nodes on which Pacemaker could start the role with the newest configuration. */
  readonly able: readonly string[];
  /** Why the other nodes cannot take the master role. */
  readonly obstacles: string;
  /** The nodes to which this master has already tried to hand its role. */
  readonly tried: readonly string[];
  /** Whether the last attempt to move the role is still under way. */
  readonly isOpen: boolean;
}

/** The decision to move the master role to another node. */
export interface SwitchoverStep {
  readonly kind: 'switchover';
  readonly to: string;
  readonly text: string;
}

/**
 * The maximum number of switchover attempts, each of which leaves the cluster without a master for a while.
 * Scenario: `a-master-role-that-comes-back-stays`.
 */
const MAX_ATTEMPTS = 2;

/**
 * Decides whether the faulty master hands over its role now, and to which node.
 *
 * @param pacemaker The possible successors, or undefined if Pacemaker does not manage the role.
 * @param isUrgent Whether to move without waiting for running jobs, which may never end on this node.
 */
export function decideSwitchover(
  faulty: FaultyNode,
  pacemaker: SwitchoverFacts | undefined,
  isUrgent: boolean,
): SwitchoverStep | FaultHandlingBlocker {
  const { snapshot, answers } = faulty;
  const master = faulty.node.name;
  const blocked = (why: string): FaultHandlingBlocker => ({
    kind: 'blocked',
    code: Reason.masterFault,
    text: `${master} reports a fault, but stays the master: ${why}. Nothing was moved`,
  });
  if (pacemaker === undefined) return blocked('Pacemaker does not manage the role');

  const { able, obstacles, tried, isOpen } = pacemaker;
  if (isOpen) return { kind: 'wait', text: `the master role moves to ${tried.at(-1)}` };

  const to = able.find((node) => !tried.includes(node) && isHealthy(node, snapshot, answers));
  const hasRunOutOfSuccessors = to === undefined && tried.length > 0;
  if (hasRunOutOfSuccessors || tried.length >= MAX_ATTEMPTS) {
    return blocked(`the role did not move to ${tried.join(' or ')}, or came back`);
  }
  if (to === undefined) {
    return blocked(
      able.length === 0
        ? `no node can take the role (${obstacles})`
        : `no successor is known to be healthy (${able.join(', ')})`,
    );
  }

  // Moving the master role makes running Ganeti jobs fail. The `ganeti-master` agent does not wait for them,
  // so wait here.
  const job = snapshot.facts.jobs.find(({ status }) => status === 'unfinished');
  if (job !== undefined && !isUrgent) {
    return { kind: 'wait', text: `the master role moves when job ${job.id} has ended` };
  }

  return { kind: 'switchover', to, text: `${master} reports a fault, so the master role moves to ${to}` };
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
