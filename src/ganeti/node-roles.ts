// The tags that record that ganeti-ha set a node offline or online, and Ganeti's candidate pool rule.

type TagKind = 'offlined' | 'readmitted';

const TAG_PREFIX = 'ocf:node-offline:';

/** How much OP_NODE_SET_PARAMS raises a node's serial when its role changes (observed with Ganeti 3.0.2). */
const SERIAL_STEPS_OF_ROLE_CHANGE = 2;

/** How much OP_TAGS_SET raises a node's serial (observed with Ganeti 3.0.2). */
const SERIAL_STEPS_OF_TAG_CHANGE = 1;

/** The node tags that tell a later master that ganeti-ha marked the node offline, or readmitted it. */
export interface OfflineAndReadmitTags {
  /**
   * The node's serial after ganeti-ha marked it offline. A different serial now means that the node was
   * changed again.
   */
  readonly offlinedSerial: number | undefined;
  /** When the node was last set online again, in milliseconds since the epoch. */
  readonly readmittedMs: number | undefined;
  /** The full text of all the node's `offlined` and `readmitted` tags. */
  readonly tags: readonly string[];
}

/**
 * Parses the node tags that record that ganeti-ha marked the node offline or set it online again. If there
 * are several tags of one kind, the newest is used, which is the one with the highest serial or timestamp.
 */
export function readOfflineHistoryTags(tags: readonly string[]): OfflineAndReadmitTags {
  const readNewest = (kind: TagKind): number | undefined => {
    const numbers = tags.map((tag) => readTagNumber(tag, kind)).filter((number) => number !== undefined);
    return numbers.length === 0 ? undefined : Math.max(...numbers);
  };

  const seconds = readNewest('readmitted');
  return {
    offlinedSerial: readNewest('offlined'),
    readmittedMs: seconds === undefined ? undefined : seconds * 1000,
    tags: tags.filter(
      (tag) => (readTagNumber(tag, 'offlined') ?? readTagNumber(tag, 'readmitted')) !== undefined,
    ),
  };
}

/**
 * Returns the node tag which records that ganeti-ha has marked the node offline.
 *
 * The tag holds the serial that the node will have after the offline flag and the tag are set. A different
 * serial later shows that the node was changed again.
 *
 * @param serial The node's current serial.
 */
export function formatOfflinedTag(serial: number): string {
  return `${TAG_PREFIX}offlined:${serial + SERIAL_STEPS_OF_ROLE_CHANGE + SERIAL_STEPS_OF_TAG_CHANGE}`;
}

/** Returns the tag that records when a node was set online again. */
export function formatReadmittedTag(nowMs: number): string {
  return `${TAG_PREFIX}readmitted:${Math.floor(nowMs / 1000)}`;
}

function readTagNumber(tag: string, kind: TagKind): number | undefined {
  const start = `${TAG_PREFIX}${kind}:`;
  const digits = tag.startsWith(start) ? tag.slice(start.length) : '';
  return /^\d{1,12}$/.test(digits) ? Number(digits) : undefined;
}

/** The fields of a node that `needsAutoPromote` reads. A `GanetiNode` has them. */
export interface CandidatePoolNode {
  readonly name: string;
  readonly offline: boolean;
  readonly drained: boolean;
  readonly masterCandidate: boolean;
  readonly masterCapable: boolean;
}

/**
 * Whether marking a node offline needs `auto_promote`, to avoid the error "Not enough master candidates".
 *
 * This follows Ganeti's rule (lib/cmdlib/node.py:641, lib/config GetMasterCandidateStats). The number of
 * remaining candidates must be at least min(pool size, eligible nodes).
 */
export function needsAutoPromote(
  node: string,
  nodes: readonly CandidatePoolNode[],
  poolSize: number,
): boolean {
  const isCandidate = nodes.some(({ name, masterCandidate }) => name === node && masterCandidate);
  if (!isCandidate) return false;

  const others = nodes.filter(({ name }) => name !== node);
  const candidates = others.filter(({ masterCandidate }) => masterCandidate).length;
  const eligible = others.filter(
    (poolNode) => !poolNode.offline && !poolNode.drained && poolNode.masterCapable,
  ).length;
  return candidates < Math.min(poolSize, eligible);
}
