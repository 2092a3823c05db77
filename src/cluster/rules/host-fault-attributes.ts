// Reads the node attributes that report a local fault (of a disk, a daemon or the primary network),
// and those that track the handover of the master role away from a faulty master.

import { MASTER_HANDOVER_ATTRIBUTE, UNHEALTHY_NODE_ATTRIBUTE } from '../../pacemaker/attributes.ts';
import type { PacemakerNode } from '../../pacemaker/crm-mon.ts';
import { HOST_FAULT_LOCATIONS, type HostFaultLocation } from '../../state/host-faults.ts';

/** A node attribute of the form `SECONDS:WORD` or `SECONDS:WORD:SERIAL`. */
interface NodeMark<Word> {
  /** When the attribute was set, in milliseconds since the epoch. */
  readonly atMs: number;
  readonly word: Word;
  /** The serial of the node's configuration. */
  readonly serial?: number;
}

function readMark<Word>(value: string | undefined, words: readonly Word[]): NodeMark<Word> | undefined {
  const [, seconds, text, serial] = /^(\d+):([^:]+)(?::(\d+))?$/.exec(value ?? '') ?? [];
  const word = words.find((known) => known === text);
  if (word === undefined) return undefined;

  return { atMs: 1_000 * Number(seconds), word, ...(serial !== undefined && { serial: Number(serial) }) };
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
 * Reads the node attribute that tracks a handover of the master role away from a faulty master. Its time is
 * when the node gave up the role or was offered it.
 * - `open`: the node has been offered the role, and Pacemaker may still move it there.
 * - `fence`: the node is a master without its primary network, and asks its successor to fence it.
 * - `move`: such a master must keep its power, and asks a successor that has its serial to take the role.
 * - `over`: no offer to the node is pending.
 */
export function readMasterHandoverAttribute(
  node: PacemakerNode | undefined,
): NodeMark<'open' | 'fence' | 'move' | 'over'> | undefined {
  return readMark(node?.attributes[MASTER_HANDOVER_ATTRIBUTE], ['open', 'fence', 'move', 'over'] as const);
}

/** Returns the request of a master without its primary network to be replaced, if it has made one. */
export function readReplacementRequest(
  node: PacemakerNode | undefined,
): NodeMark<'fence' | 'move'> | undefined {
  return readMark(node?.attributes[MASTER_HANDOVER_ATTRIBUTE], ['fence', 'move'] as const);
}
