// The list of the DRBD copies that have every acknowledged write, and the rule that reads it. A copy that the
// list does not name is never used without its peer, so a lost entry costs a question and no data.
// See docs/internals/drbd-records.md.

/** What the list says about one node's copy of a volume. */
export interface CopyEntry {
  /** Ganeti's name of the node. */
  readonly node: string;
  /**
   * - `current`: the copy was in sync, and its node asks before it writes alone.
   * - `free`: the copy was in sync, and its running guest may write alone without asking.
   * - `ahead`: the copy has been used alone.
   */
  readonly state: 'current' | 'free' | 'ahead';
  /** When the entry got this state, in milliseconds since the epoch, if that is known. */
  readonly sinceMs: number | undefined;
  /** Whether a consent has chosen this copy. `sinceMs` is then the time from which writes were given up. */
  readonly isAccepted?: boolean;
}

/** The stored form of the two entries of a mirror that was in sync. Only the primary node writes it. */
export interface MirrorRecord {
  readonly volume: string;
  readonly primary: string;
  readonly secondary: string;
  /** The state of the primary copy: `current` or `free`. With any other word, neither copy is listed. */
  readonly state: string;
  /** The time of the listing. It rises with each listing of the volume, and only the newest one counts. */
  readonly seconds: number;
}

/** The stored form of the entry of a copy that has been used alone. */
export interface AheadRecord extends Omit<CopyEntry, 'state'> {
  readonly volume: string;
  /** The word `ahead`. Any other word lists nothing, and hides the volume's mirror record. */
  readonly state: string;
}

/**
 * Which entries of the list count.
 * - `complete`: all of them.
 * - `ahead-only`: only `ahead`, because a node may have written alone without the knowledge of this CIB.
 * - `unenforced`: only `ahead`, because our handler is not enabled, as in observe mode.
 */
export type ListMode = 'complete' | 'ahead-only' | 'unenforced';

/** Everything that ganeti-ha stores about DRBD in the CIB. */
export interface CopyList {
  /**
   * The path of the DRBD usermode helper that was configured before ours. The field is set if, and only if,
   * our fence-peer handler is enabled.
   */
  readonly siteHelper: string | undefined;
  readonly mode: ListMode;
  /** The stored records by volume, including those that do not count. */
  readonly mirrors: ReadonlyMap<string, readonly MirrorRecord[]>;
  readonly ahead: ReadonlyMap<string, readonly AheadRecord[]>;
}

export const EMPTY_LIST: CopyList = {
  siteHelper: undefined,
  mode: 'unenforced',
  mirrors: new Map(),
  ahead: new Map(),
};

/** Returns the mirror record of a volume that counts: the one that is newer than all others. */
export function findMirrorRecord({ mode, mirrors }: CopyList, volume: string): MirrorRecord | undefined {
  const records = mode === 'complete' ? (mirrors.get(volume) ?? []) : [];
  return records.find((record) =>
    records.every((other) => other === record || other.seconds < record.seconds),
  );
}

/** Returns the entries of a volume that count, at most one for each node. */
export function listEntries(list: CopyList, volume: string): readonly CopyEntry[] {
  const records = list.ahead.get(volume) ?? [];
  const ahead = records
    .filter(({ state }) => state === 'ahead')
    .map((record): CopyEntry => ({ ...record, state: 'ahead' }));

  // A consent ends the other entries. The master cannot delete them, because each belongs to its node.
  const mirror = findMirrorRecord(list, volume);
  const isHidden = records.some(({ state, isAccepted }) => isAccepted || state !== 'ahead');
  if (isHidden || (mirror?.state !== 'current' && mirror?.state !== 'free')) return ahead;

  const sinceMs = mirror.seconds * 1_000;
  const inSync: readonly CopyEntry[] = [
    { node: mirror.primary, state: mirror.state, sinceMs },
    { node: mirror.secondary, state: 'current', sinceMs },
  ];
  return [...ahead, ...inSync.filter(({ node }) => !ahead.some((entry) => entry.node === node))];
}

/** The entries of one volume, as seen from one node. */
interface EntriesFromNode {
  readonly own: CopyEntry | undefined;
  /** Another node's entry that is `ahead`. */
  readonly rival: CopyEntry | undefined;
  /** Another node's entry that is `free`. */
  readonly free: CopyEntry | undefined;
}

/** Returns the entries of `volume`, as seen from `node`. */
export function findEntries(list: CopyList, volume: string, node: string): EntriesFromNode {
  const entries = listEntries(list, volume);
  const others = entries.filter((entry) => entry.node !== node);

  return {
    own: entries.find((entry) => entry.node === node),
    rival: others.find(({ state }) => state === 'ahead'),
    free: others.find(({ state }) => state === 'free'),
  };
}

/**
 * Whether the copy on `node` has every acknowledged write, so that it may be used without its peer. The
 * handler, the repair planner, the gate and the prediction all decide by this function.
 *
 * @param isOnPrimaryNode Whether the instance belongs on `node`. Without the handler, that copy is used as with
 * Ganeti alone.
 */
export function isCopyGood(list: CopyList, volume: string, node: string, isOnPrimaryNode: boolean): boolean {
  const { own, rival, free } = findEntries(list, volume, node);
  if (rival !== undefined) return false;
  if (list.mode === 'unenforced') return isOnPrimaryNode || own?.isAccepted === true;

  return own !== undefined && (own.state === 'ahead' || free === undefined);
}

/**
 * Whether the list shows that a volume has moved on from this pair of nodes. A configuration that still names
 * the pair is old, and its two copies lack writes even if they are in sync with each other.
 * Scenario: `a-replaced-mirror-is-not-started-even-if-its-copies-connect`.
 */
export function isMirrorReplaced(list: CopyList, volume: string, pair: readonly string[]): boolean {
  const hasOutsider = listEntries(list, volume).some(({ node }) => !pair.includes(node));
  const isUsable = (node: string): boolean =>
    findEntries(list, volume, node).own?.state === 'ahead' || isCopyGood(list, volume, node, false);

  return hasOutsider && !pair.some(isUsable);
}
