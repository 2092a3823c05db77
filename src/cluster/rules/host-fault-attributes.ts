// Reads the node attributes that report a local fault (of a disk, a daemon or the primary network),
// and those that track the handover of the master role.

import { MASTER_HANDOVER_ATTRIBUTE, UNHEALTHY_NODE_ATTRIBUTE } from '../../pacemaker/attributes.ts';
import type { PacemakerNode } from '../../pacemaker/crm-mon.ts';
import { HOST_FAULT_LOCATIONS, type HostFaultLocation } from '../../state/host-faults.ts';

/** A node attribute of the form `SECONDS:WORD`. */
interface NodeMark<Word> {
  /** When the attribute was set, in milliseconds since the epoch. */
  readonly atMs: number;
  readonly word: Word;
}

function readMark<Word>(value: string | undefined, words: readonly Word[]): NodeMark<Word> | undefined {
  const [, seconds, text] = /^(\d+):(.+)$/.exec(value ?? '') ?? [];
  const word = words.find((known) => known === text);
  if (word === undefined) return undefined;

  return { atMs: 1_000 * Number(seconds), word };
}

/** Returns the fault that a node reports, if any: which part is broken, and since when. */
export function readHostFaultAttribute(
  node: PacemakerNode | undefined,
): NodeMark<HostFaultLocation> | undefined {
  return readMark(node?.attributes[UNHEALTHY_NODE_ATTRIBUTE], HOST_FAULT_LOCATIONS);
}

/** Returns the directory that a node has reported as unwritable, if any. */
export function findUnwritableDirectory(node: PacemakerNode | undefined): string | undefined {
  const part = readHostFaultAttribute(node)?.word;
  return part?.startsWith('/') ? part : undefined;
}

/**
 * Whether a node reports that it is cut off on the primary network. The report of a node in standby is
 * ignored, because no monitor runs there to withdraw it.
 */
export function hasLostPrimaryNetwork(node: PacemakerNode | undefined): boolean {
  return node?.online === true && !node.standby && readHostFaultAttribute(node)?.word === 'network';
}

/**
 * Reads the node attribute that tracks a handover of the master role. Its time is when the node gave up the role
 * or was offered it.
 * - `open`: the node has been offered the role because of a fault, and Pacemaker may still move it there.
 * - `asked`: the same, at the request of an administrator. Such an offer does not count as an attempt.
 * - `fence`: the node is a master without its primary network, and asks its successor to fence it.
 * - `over`: the node has taken part in an attempt that has ended.
 */
export function readMasterHandoverAttribute(
  node: PacemakerNode | undefined,
): NodeMark<'open' | 'asked' | 'fence' | 'over'> | undefined {
  return readMark(node?.attributes[MASTER_HANDOVER_ATTRIBUTE], ['open', 'asked', 'fence', 'over'] as const);
}

/** Whether the node has been offered the master role, and that offer has yet to be closed. */
export function isOfferOpen(node: PacemakerNode | undefined): boolean {
  const word = readMasterHandoverAttribute(node)?.word;
  return word === 'open' || word === 'asked';
}
