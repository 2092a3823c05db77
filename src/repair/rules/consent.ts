// Decides which DRBD copy a consent would choose, and describes what that costs.

import { failure, type Result } from '../../env/attempt.ts';
import { shell } from '../../env/quote.ts';
import type { UnusableDrbdCopy } from '../../instances/facts.ts';
import {
  describeUnusableDrbdCopy,
  findUnusableDrbdCopy,
  isUsableIfDataLossAccepted,
} from '../../instances/rules/mirror.ts';
import { advise, formatWithRemedy } from '../../problems/remedy.ts';
import type { RepairInstance, RepairNode } from '../facts.ts';

/** The copy on which an instance would start, and the node whose writes that gives up. */
export interface Consent {
  readonly instance: string;
  readonly copy: UnusableDrbdCopy;
  readonly otherNode: string;
}

type NodeStates = ReadonlyMap<string, Pick<RepairNode, 'state' | 'isExpectedBack'>>;

/** Returns the consent that an instance needs, undefined if it needs none, or why none can be given. */
export function planConsent(
  { name, primary, secondary, observed }: Pick<RepairInstance, 'name' | 'primary' | 'secondary' | 'observed'>,
  nodes: NodeStates,
): Result<Consent | undefined> {
  if (secondary === undefined) return { kind: 'ok', value: undefined };

  const refuse = (because: string): Result<never> =>
    failure(
      formatWithRemedy(
        `No copy of ${name} was accepted: ${because}`,
        advise('See', shell`gnt-ha why ${name}`),
      ),
    );

  // Scenario: `a-consent-before-the-fencing-must-be-repeated`.
  if (observed.state.kind === 'unknown') return refuse(observed.state.because);

  const isDead = (node: string): boolean => nodes.get(node)?.state === 'dead';
  const [chosen, otherNode] = isDead(primary) ? [secondary, primary] : [primary, secondary];
  const copy = findUnusableDrbdCopy(observed, chosen);
  if (copy === undefined) return { kind: 'ok', value: undefined };

  // Scenario: `no-consent-fails-over-to-an-incomplete-copy`.
  if (!isUsableIfDataLossAccepted(copy)) return refuse(describeUnusableDrbdCopy(copy));

  // Scenario: `a-stopped-guest-keeps-its-newer-copy-while-the-mirror-can-reconnect`.
  const isOtherCopyAtHand = !isDead(otherNode) && findUnusableDrbdCopy(observed, otherNode) === undefined;
  if (isOtherCopyAtHand) {
    return refuse(`${otherNode} is not proven to be off, and its copy may have all writes`);
  }

  return { kind: 'ok', value: { instance: name, copy, otherNode } };
}

/** Says what a consent may lose, and whether waiting for the missing node would lose nothing. */
export function describeConsent({ instance, copy, otherNode }: Consent, nodes: NodeStates): string {
  const loss = `${instance}: ${describeUnusableDrbdCopy(copy)}. The guest will lose them.`;
  const other = nodes.get(otherNode);
  if (other?.state !== 'dead') return loss;

  const outlook = other.isExpectedBack
    ? `${otherNode} IS BEING SWITCHED ON. If it boots, the guest starts without you and loses nothing.`
    : `${otherNode} is not being switched on. If you can bring it back, the guest loses nothing.`;
  return `${loss}\n${outlook}`;
}
