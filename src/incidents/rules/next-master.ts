// Decides to which node a master that reports a fault hands its role. Ganeti drains no master.

import { Reason } from '../../problems/codes.ts';
import type { RepairSnapshot } from '../../repair/load.ts';
import { readIncidentTags } from '../../state/incident-tags.ts';
import type { NodeAnswers } from './common.ts';
import type { Block, FaultyNode } from './evacuation.ts';

/** What Pacemaker says about the master role. All names are Ganeti's. */
export interface SwitchoverFacts {
  /** The nodes on which Pacemaker could start the role with the newest configuration. */
  readonly able: readonly string[];
  /** Why the other nodes cannot take it. */
  readonly obstacles: string;
  /** The nodes to which this master has already tried to hand it. */
  readonly tried: readonly string[];
  /** Pacemaker still has time for the last of them. */
  readonly isOpen: boolean;
}

export interface SwitchoverStep {
  readonly kind: 'switchover';
  readonly to: string;
  readonly text: string;
}

/** Each attempt leaves the cluster without a master for a while. Scenario: `a-master-role-that-comes-back-stays`. */
const MAX_ATTEMPTS = 2;

/** `pacemaker`: undefined if it does not manage the role. `isUrgent`: running jobs may never end on this node. */
export function decideSwitchover(
  { node: { name: master }, snapshot, answers }: FaultyNode,
  pacemaker: SwitchoverFacts | undefined,
  isUrgent: boolean,
): SwitchoverStep | Block {
  const blocked = (why: string): Block => ({
    kind: 'blocked',
    code: Reason.masterFault,
    text: `${master} reports a fault, but stays the master: ${why}. Nothing was moved`,
  });
  if (pacemaker === undefined) return blocked('Pacemaker does not manage the role');
  const { able, obstacles, tried, isOpen } = pacemaker;
  if (isOpen) return { kind: 'wait', text: `the master role moves to ${tried.at(-1)}` };
  const to = able.find((node) => !tried.includes(node) && isHealthy(node, snapshot, answers));
  if (tried.length >= (to === undefined ? 1 : MAX_ATTEMPTS)) {
    return blocked(`the role did not move to ${tried.join(' or ')}, or came back`);
  }
  if (to === undefined) {
    return blocked(
      able.length === 0
        ? `no node can take the role (${obstacles})`
        : `no successor is known to be healthy (${able.join(', ')})`,
    );
  }
  const job = snapshot.facts.jobs.find(({ status }) => status === 'unfinished');
  // With `ganeti-master` a running job fails when the role moves.
  if (job !== undefined && !isUrgent) {
    return { kind: 'wait', text: `the master role moves when job ${job.id} has ended` };
  }
  return { kind: 'switchover', to, text: `${master} reports a fault, so the master role moves to ${to}` };
}

/** Otherwise it would hand the role on, or back. A fault that an administrator has cancelled does not count. */
function isHealthy(name: string, { facts }: RepairSnapshot, { reports, problems }: NodeAnswers): boolean {
  const node = facts.nodes.get(name);
  // Nobody asks a node that runs no instances.
  if (node?.state !== 'online') return node?.state === 'not-vm-capable';
  const tags = readIncidentTags(node.tags);
  const isCanceled = (id: string): boolean =>
    tags.some(({ uuid, status }) => uuid === id && status === 'canceled');
  return (
    problems.get(name)?.length === 0 &&
    tags.every(({ status }) => status !== 'pending') &&
    reports.get(name)?.every(({ uuid }) => isCanceled(uuid)) === true
  );
}
