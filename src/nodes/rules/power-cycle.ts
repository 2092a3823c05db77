// Decides when to reboot a node that has left Corosync through its noded (cluster tag `use-powercycle`), and
// when to confirm the rebooted node as fenced.

import { hasRebootedWithoutGuests } from '../../cluster/rules/dead.ts';
import { findNode } from '../../cluster/rules/node.ts';
import { hasNodeStateReason } from '../../cluster/rules/node-state.ts';
import { hasMajorityOfNodes } from '../../drbd/rules/write-quorum.ts';
import type { BootIdAndGuestsAnswer } from '../../ganeti/noded.ts';
import {
  FENCING_RETRY_MS,
  findReasonNotToCutPower,
  MAX_FENCING_REQUESTS,
  type MissingNode,
  type MissingNodeDecision,
  type MissingNodeFacts,
} from './missing.ts';

/** The input of `decidePowerCycle` for one node. */
export interface PowerCycleFacts extends Omit<MissingNodeFacts, 'signOfLife' | 'power'> {
  readonly boot: BootIdAndGuestsAnswer;
  /** The node's boot ID at the time when any host requested its power cycle, or undefined if none has. */
  readonly cycledBootId: string | undefined;
  /** Whether the node is marked offline in Ganeti. */
  readonly isOffline: boolean;
}

/**
 * How long a power-cycled node gets to rejoin before Pacemaker is told that it was fenced.
 *
 * Telling Pacemaker earlier would keep the node out. Pacemaker starts there some seconds after noded, and
 * stops if it learns that its own node was fenced.
 */
const JOIN_MS = 30_000;

/**
 * Decides the next step for a node that has left Corosync and is not fenced:
 * - Power-cycle it, after a delay. The delay restarts whenever a power cycle is forbidden.
 * - Once it has rebooted, tell Pacemaker that it was fenced.
 * - Otherwise wait.
 */
export function decidePowerCycle(missing: MissingNode, facts: PowerCycleFacts): MissingNodeDecision {
  const { boot, cycledBootId, isOffline } = facts;
  const record = { requestsMs: facts.record.requestsMs };
  const hasRebooted = boot.kind === 'ok' && cycledBootId !== undefined && boot.value.bootId !== cycledBootId;

  // Do not power-cycle a node that is offline in Ganeti. An administrator may be working on it, and if one of
  // its guests also runs elsewhere, the administrator must choose which copy to stop.
  if (isOffline && !hasRebooted) return { kind: 'nothing', record };

  // A node whose noded does not answer is never confirmed as fenced, because silence does not prove a reboot.
  // Only the setting `evidence:lost` lets such a node be marked offline.
  // Scenario: `silence-after-a-power-cycle-is-no-proof`.
  if (boot.kind === 'failed') {
    const text = 'does not answer after its power cycle, which proves nothing';
    return cycledBootId === undefined ? { kind: 'nothing', record } : { kind: 'wait', text, record };
  }

  // Scenarios: `a-pause-holds-back-the-power-cycle`, `observe-only-power-cycles-no-node`.
  const obstacle = findReasonNotToCutPower(missing, facts, 'power-cycle') ?? findTie(missing, facts);
  const undone = hasRebooted ? 'has rebooted, but does not count as fenced' : 'is not power-cycled';
  if (obstacle !== undefined) return { kind: 'wait', text: `${undone}: ${obstacle}`, record };

  if (!hasRebooted) return decideRequest(missing, facts, boot.value.bootId);

  // Scenario: `a-node-that-runs-its-guests-again-after-its-power-cycle-keeps-them`.
  if (!hasRebootedWithoutGuests(cycledBootId, boot)) {
    return { kind: 'blocked', text: `${undone}: it runs guests again`, record };
  }
  return decideConfirmation(facts, boot.value.bootId);
}

/**
 * Refuses to power-cycle the master from a partition that lacks a majority of the nodes.
 *
 * When a two-node cluster splits, both nodes keep quorum. Without this check, each would reboot the other.
 * Scenario: `of-two-nodes-only-the-master-power-cycles-the-other`.
 */
function findTie({ node }: MissingNode, { master, cluster }: PowerCycleFacts): string | undefined {
  if (node !== master) return undefined;

  const isInMajority = cluster.answer.kind === 'ok' && hasMajorityOfNodes(cluster.answer.value);
  return isInMajority ? undefined : 'it is the master, and this partition has no majority of the nodes';
}

/** Decides whether to request a power cycle of a node that has not rebooted yet. */
function decideRequest(missing: MissingNode, facts: PowerCycleFacts, bootId: string): MissingNodeDecision {
  const { upMs } = facts;
  const { requestsMs, quietMs = upMs } = facts.record;
  const record = { requestsMs, quietMs };

  const hasRecentRequest = requestsMs.some((atMs) => upMs - atMs < FENCING_RETRY_MS);
  if (hasRecentRequest) {
    return { kind: 'wait', text: 'was asked for a power cycle, and has not rebooted yet', record };
  }

  // Scenario: `a-node-that-ignores-its-power-cycle-keeps-its-guests`.
  if (requestsMs.length >= MAX_FENCING_REQUESTS) {
    return { kind: 'blocked', text: `has not rebooted after ${MAX_FENCING_REQUESTS} power cycles`, record };
  }

  // Scenario: `a-slow-fence-device-comes-before-the-power-cycle`.
  const mayStillReturn = upMs - quietMs < missing.delayMs;
  const isBeingFenced = hasNodeStateReason(findNode(facts.cluster, missing.node), 'fencing-under-way');
  if (mayStillReturn || isBeingFenced) {
    return { kind: 'wait', text: 'is power-cycled unless it returns or is fenced', record };
  }

  const text = 'has not returned to Corosync, and no fence device has fenced it';
  return { kind: 'power-cycle', text, bootId, record: { ...record, requestsMs: [...requestsMs, upMs] } };
}

/** Decides whether a node that has rebooted without guests is confirmed as fenced, or may still rejoin. */
function decideConfirmation(facts: PowerCycleFacts, bootId: string): MissingNodeDecision {
  const { upMs } = facts;
  const { requestsMs, poweredMs = upMs } = facts.record;
  const record = { requestsMs, poweredMs };

  if (upMs - poweredMs < JOIN_MS) {
    return { kind: 'wait', text: 'has rebooted, and counts as fenced unless it rejoins', record };
  }
  return { kind: 'confirm', text: `has the new boot ID ${bootId}, and runs no guest`, record };
}
