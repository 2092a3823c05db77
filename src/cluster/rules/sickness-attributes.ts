// Reads the node attributes that say which node is sick, and which has taken part in a handover of the master
// role.

import { HANDOVER_ATTRIBUTE, SICK_ATTRIBUTE } from '../../pacemaker/attributes.ts';
import type { PacemakerNode } from '../../pacemaker/crm-mon.ts';
import { HOST_FAULT_PARTS, type HostFaultPart } from '../../state/host-faults.ts';

/** A node attribute of the form `SECONDS:WORD`. */
interface NodeMark<Word> {
  /** When the attribute was set, in milliseconds since the epoch. */
  readonly atMs: number;
  readonly word: Word;
}

function readMark<Word>(value: string | undefined, words: readonly Word[]): NodeMark<Word> | undefined {
  const [, seconds, text] = /^(\d+):(.+)$/.exec(value ?? '') ?? [];
  const word = words.find((known) => known === text);
  return word === undefined ? undefined : { atMs: 1_000 * Number(seconds), word };
}

/** Returns which part a node has reported as broken and since when, or undefined if it has reported none. */
export function readSickMark(node: PacemakerNode | undefined): NodeMark<HostFaultPart> | undefined {
  return readMark(node?.attributes[SICK_ATTRIBUTE], HOST_FAULT_PARTS);
}

/** Returns the directory that a node has reported as unwritable, if any. */
export function findUnwritableDirectory(node: PacemakerNode | undefined): string | undefined {
  const part = readSickMark(node)?.word;
  // A crashing maintenance daemon matters only while its node is master.
  return part === 'ganeti-maintd' ? undefined : part;
}

/**
 * Returns when a node last gave up the master role or was offered it. The mark is `open` while Pacemaker
 * still has time to move the role to that node.
 */
export function readHandoverMark(node: PacemakerNode | undefined): NodeMark<'open' | 'over'> | undefined {
  return readMark(node?.attributes[HANDOVER_ATTRIBUTE], ['open', 'over'] as const);
}
