// Decides when a node's repair command may start: on one node at a time, and only once the previously
// repaired node is healthy.

import { shell } from '../../env/quote.ts';
import { Reason } from '../../problems/codes.ts';
import { advise } from '../../problems/remedy.ts';
import type { RepairNode } from '../../repair/facts.ts';
import {
  type FaultReport,
  hasLiveRepair,
  isLiveRepairId,
  readIncidentTags,
} from '../../state/incident-tags.ts';
import { describeOngoingMaintenance } from '../../state/maintenance-tags.ts';
import type { FaultHandlingBlocker, FaultyNode } from './evacuation.ts';

/**
 * Returns why the node's repair command must not start now. Commands run on one node at a time, because a
 * command may reboot its node or restart its network, and all nodes may report the same fault at once.
 */
export function findLiveRepairBlocker({
  node,
  repaired,
  snapshot,
  answers,
}: FaultyNode): FaultHandlingBlocker | undefined {
  const { facts, living, tagging } = snapshot;
  const planned = describeOngoingMaintenance(facts.nodes.values(), facts.nowMs);
  if (planned !== undefined) return { kind: 'wait', text: `it waits, because ${planned}` };

  for (const other of facts.nodes.values()) {
    if (other.name === node.name) continue;

    const mayBeUnderRepair =
      other.name === repaired || hasLiveRepair(other.tags) || tagging.has(`node ${other.name}`);
    if (mayBeUnderRepair) {
      return { kind: 'wait', text: `it waits until the repair of ${other.name} has ended` };
    }
    if (other.state === 'unknown') {
      return { kind: 'wait', text: `it waits until ${other.name} is in service again` };
    }

    const block = checkEarlierRepair(
      node.name,
      other,
      living.includes(other.name),
      answers.reports.get(other.name),
    );
    if (block !== undefined) return block;
  }
  return undefined;
}

/**
 * Returns why the repair command of node `name` must wait for node `other`, if it must.
 *
 * It waits if `other` has run a repair command and is not known to be healthy again. The incident tag on
 * `other` shows such a repair until an administrator closes the incident.
 */
function checkEarlierRepair(
  name: string,
  other: RepairNode,
  isUp: boolean,
  reports: readonly FaultReport[] | undefined,
): FaultHandlingBlocker | undefined {
  const ended = readIncidentTags(other.tags).filter(
    ({ status, uuid }) => isLiveRepairId(uuid) && (status === 'completed' || status === 'failed'),
  );
  if (ended.length === 0) return undefined;

  const blocked = (why: string): FaultHandlingBlocker => ({
    kind: 'blocked',
    text: `${name} reports a fault, but its repair command waits: ${why}`,
    code: Reason.nodeFault,
    remedy: advise(`Fix ${other.name}, then run`, shell`gnt-ha readmit ${other.name}`),
  });
  if (!isUp) return blocked(`${other.name} is not in service since its own repair`);
  if (reports === undefined) return { kind: 'wait', text: `${other.name} has not answered yet` };

  const lasting = ended.find(({ uuid }) => reports.some((report) => report.uuid === uuid));
  if (lasting === undefined) return undefined;
  return lasting.status === 'failed'
    ? blocked(`the repair of ${other.name} has failed`)
    : { kind: 'wait', text: `it waits until ${other.name} no longer reports its fault` };
}
