// The tag that records when ganeti-ha set a node online, and Ganeti's candidate pool rule.

const READMITTED_TAG_PREFIX = 'ocf:node-offline:readmitted:';

/** Returns the tag that records when a node was set online again. */
export function formatReadmittedTag(nowMs: number): string {
  return READMITTED_TAG_PREFIX + Math.floor(nowMs / 1000);
}

/** Returns those of a node's tags that record a readmission. */
export function listReadmittedTags(tags: readonly string[]): readonly string[] {
  return tags.filter(
    (tag) =>
      tag.startsWith(READMITTED_TAG_PREFIX) && /^\d{1,12}$/.test(tag.slice(READMITTED_TAG_PREFIX.length)),
  );
}

/** Returns when the node with these tags was last set online again, in milliseconds since the epoch. */
export function findLastReadmissionMs(tags: readonly string[]): number | undefined {
  const seconds = listReadmittedTags(tags).map((tag) => Number(tag.slice(READMITTED_TAG_PREFIX.length)));
  return seconds.length === 0 ? undefined : 1000 * Math.max(...seconds);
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
