// When the tag `use-powercycle` reboots a node that has left Corosync, and when that reboot counts as its fencing.

import { hasRebootedEmpty } from '../../cluster/rules/dead.ts';
import { findNode } from '../../cluster/rules/node.ts';
import { hasReason } from '../../cluster/rules/node-state.ts';
import { hasMajority } from '../../drbd/rules/authority.ts';
import type { BootAnswer } from '../../ganeti/noded.ts';
import {
  findPowerObstacle,
  MAX_REQUESTS,
  type MissingDecision,
  type MissingFacts,
  type MissingNode,
  RETRY_MS,
} from './missing.ts';

export interface PowerCycleFacts extends Omit<MissingFacts, 'signOfLife' | 'power'> {
  readonly boot: BootAnswer;
  /** Its boot ID when a power cycle was requested, by whichever host. Undefined if none was. */
  readonly cycledBootId: string | undefined;
  /** Ganeti's flag. */
  readonly isOffline: boolean;
}

/** Pacemaker starts some seconds after noded. On a node that has just joined, it stops when it hears of its own fencing. */
const JOIN_MS = 30_000;

/** Decides the next step for a node that is `lost`. Whatever forbids its power cycle also starts its time again. */
export function decidePowerCycle(missing: MissingNode, facts: PowerCycleFacts): MissingDecision {
  const { boot, cycledBootId, isOffline, upMs } = facts;
  const record = { requestsMs: facts.record.requestsMs };
  const hasRebooted = boot.kind === 'ok' && cycledBootId !== undefined && boot.bootId !== cycledBootId;
  // Somebody may work on a node that is offline, and a person chooses between two copies of a guest.
  if (isOffline && !hasRebooted) return { kind: 'nothing', record };
  if (boot.kind === 'failed') {
    // Only `evidence:lost` acts on silence, as it does without this tag.
    // Scenario: `silence-after-a-power-cycle-is-no-proof`.
    const text = `does not answer after its power cycle, which proves nothing`;
    return cycledBootId === undefined ? { kind: 'nothing', record } : { kind: 'wait', text, record };
  }
  // Scenarios: `a-pause-holds-back-the-power-cycle`, `observe-only-power-cycles-no-node`.
  const obstacle = findPowerObstacle(missing, facts, 'power-cycle') ?? findTie(missing, facts);
  const undone = hasRebooted ? 'has rebooted, but does not count as fenced' : 'is not power-cycled';
  if (obstacle !== undefined) return { kind: 'wait', text: `${undone}: ${obstacle}`, record };
  if (!hasRebooted) return decideRequest(missing, facts, boot.bootId);
  // Scenario: `a-node-that-runs-its-guests-again-after-its-power-cycle-keeps-them`.
  if (!hasRebootedEmpty(cycledBootId, boot)) {
    return { kind: 'blocked', text: `${undone}: it runs guests again`, record };
  }
  const { poweredMs = upMs } = facts.record;
  return upMs - poweredMs < JOIN_MS
    ? {
        kind: 'wait',
        text: 'has rebooted, and counts as fenced unless it rejoins',
        record: { ...record, poweredMs },
      }
    : {
        kind: 'confirm',
        text: `has the new boot ID ${boot.bootId}, and runs no guest`,
        record: { ...record, poweredMs },
      };
}

/**
 * Both halves of two nodes have quorum, and each would reboot the other. Only the master does.
 * Scenario: `of-two-nodes-only-the-master-power-cycles-the-other`.
 */
function findTie(
  { node }: MissingNode,
  { master, cluster: { answer } }: PowerCycleFacts,
): string | undefined {
  const isTie = node === master && !(answer.kind === 'ok' && hasMajority(answer.state));
  return isTie ? 'it is the master, and this partition has no majority of the nodes' : undefined;
}

function decideRequest(missing: MissingNode, facts: PowerCycleFacts, bootId: string): MissingDecision {
  const { upMs } = facts;
  const { requestsMs, quietMs = upMs } = facts.record;
  const record = { requestsMs, quietMs };
  if (requestsMs.some((atMs) => upMs - atMs < RETRY_MS)) {
    return { kind: 'wait', text: 'was asked for a power cycle, and has not rebooted yet', record };
  }
  // Scenario: `a-node-that-ignores-its-power-cycle-keeps-its-guests`.
  if (requestsMs.length >= MAX_REQUESTS) {
    return {
      kind: 'blocked',
      text: `has not rebooted after ${MAX_REQUESTS} power cycles`,
      record,
    };
  }
  // Scenario: `a-slow-fence-device-comes-before-the-power-cycle`.
  const isFencing = hasReason(findNode(facts.cluster, missing.node), 'fencing-under-way');
  if (upMs - quietMs < missing.delayMs || isFencing) {
    return { kind: 'wait', text: 'is power-cycled unless it returns or is fenced', record };
  }
  const text = 'has not returned to Corosync, and no fence device has fenced it';
  return { kind: 'power-cycle', text, bootId, record: { ...record, requestsMs: [...requestsMs, upMs] } };
}
