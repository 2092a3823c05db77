// Reads the node attributes that say which node is sick, and which has taken part in a handover of the master role.

import { HANDOVER_ATTRIBUTE, SICK_ATTRIBUTE } from '../../pacemaker/attributes.ts';
import type { PacemakerNode } from '../../pacemaker/crm-mon.ts';
import { SICK_PARTS, type SickPart } from '../../state/sickness.ts';

/** `atMs`: when it was set, in milliseconds since the epoch. */
interface NodeMark<Word> {
  readonly atMs: number;
  readonly word: Word;
}

function readMark<Word>(value: string | undefined, words: readonly Word[]): NodeMark<Word> | undefined {
  const [, seconds, text] = /^(\d+):(.+)$/.exec(value ?? '') ?? [];
  const word = words.find((known) => known === text);
  return word === undefined ? undefined : { atMs: 1_000 * Number(seconds), word };
}

/** What does not work on this node, and since when. Undefined if the node has not said that it is sick. */
export function readSickMark(node: PacemakerNode | undefined): NodeMark<SickPart> | undefined {
  return readMark(node?.attributes[SICK_ATTRIBUTE], SICK_PARTS);
}

/** The folder below which this node cannot write. A daemon that crashes matters only while its node is master. */
export function findUnwritable(node: PacemakerNode | undefined): string | undefined {
  const part = readSickMark(node)?.word;
  return part === 'ganeti-maintd' ? undefined : part;
}

/** When this node last gave the role up or was offered it. `open`: Pacemaker still has time to move the role here. */
export function readHandoverMark(node: PacemakerNode | undefined): NodeMark<'open' | 'over'> | undefined {
  return readMark(node?.attributes[HANDOVER_ATTRIBUTE], ['open', 'over'] as const);
}
