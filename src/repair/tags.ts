// Reads and formats the Ganeti tags for repairs: policies, pending repairs and their results, priorities and
// limits.

import { readSetting } from '../cluster/rules/setting-tags.ts';
import { SETTINGS } from '../cluster/rules/settings.ts';
import { MAX_TAG_LENGTH } from '../ganeti/names.ts';
import {
  type PendingRepair,
  REPAIR_TYPES,
  type RepairConcurrencyLimits,
  type RepairFacts,
  type RepairPolicyTagOwner,
  type RepairType,
  type RepairWaitExplanation,
  type SharedStorageDeclaration,
  type TagChange,
} from './facts.ts';

/**
 * The tag, on an instance, group or cluster, that lets a guest run on an outdated DRBD copy rather than stay
 * down.
 */
export const PREFER_AVAILABILITY_TAG = SETTINGS['repairs.prefer-availability'].tag;

/** Reads how many repairs may run at once. 0 is a valid limit. */
export function readRepairLimits(clusterTags: readonly string[]): RepairConcurrencyLimits {
  return {
    cluster: readSetting(clusterTags, 'repairs.max-parallel'),
    node: readSetting(clusterTags, 'repairs.max-parallel-per-node'),
  };
}

/**
 * The number of Ganeti's job slots that repairs leave free for the jobs that mark nodes offline. A high
 * priority would not be enough, because no job starts while all slots are taken.
 */
const FREE_SLOTS = 2;

/**
 * Lowers the cluster-wide limit on parallel repairs so that some of Ganeti's job slots stay free.
 *
 * The starts and failovers of each disk template are counted separately, and so are all other repairs, which
 * wait for them. The usable slots are therefore divided among the templates in use, and at least halved.
 */
export function capLimitsToJobSlots(
  { cluster, node }: RepairConcurrencyLimits,
  maxRunningJobs: number,
  templates: number,
): RepairConcurrencyLimits {
  const slotsPerGroup = Math.max(1, Math.floor((maxRunningJobs - FREE_SLOTS) / Math.max(2, templates)));
  return { cluster: Math.min(cluster, slotsPerGroup), node };
}

/** The prefix of harep's tags, whose syntax we share (Tags/Constants.hs:86-100, Program/Harep.hs:114-143). */
export const AUTOREPAIR_PREFIX = SETTINGS['repairs.policy'].tag;

/** The outcomes in a `result` tag. `enoperm` means that the policy did not allow the repair. */
export const REPAIR_OUTCOMES = ['success', 'failure', 'enoperm'] as const;

export type RepairOutcome = (typeof REPAIR_OUTCOMES)[number];

/** A parsed `result` tag. */
interface ResultTag extends Omit<PendingRepair, 'since'> {
  /** When the repair ended, in seconds since the epoch. */
  readonly at: number;
  readonly outcome: RepairOutcome;
}

/** What a tag with the autorepair prefix means. */
export type RepairTag =
  | { readonly kind: 'policy'; readonly type: RepairType; readonly tag: string }
  /** A suspension that ends at `untilMs` (milliseconds since the epoch), or never if that is undefined. */
  | { readonly kind: 'suspend'; readonly untilMs: number | undefined; readonly tag: string }
  /**
   * A suspension whose end cannot be read. It counts as forever, because somebody wanted to forbid repairs.
   */
  | ({ readonly kind: 'unreadable-suspend' } & UnclearTag)
  | { readonly kind: 'pending'; readonly pending: PendingRepair }
  | { readonly kind: 'result'; readonly result: ResultTag }
  | ({ readonly kind: 'unclear'; readonly about: 'policy' | 'record' } & UnclearTag);

type UnclearTag = { readonly tag: string; readonly because: string };

/**
 * The maximum length of a repair ID. It is enough for a UUID (36 characters), and leaves room for job IDs
 * within Ganeti's 128 characters for a tag.
 */
export const MAX_REPAIR_ID_LENGTH = 40;

/**
 * The pattern of a valid repair ID. It is stricter than Ganeti's pattern for tags (VALID_TAG_RE), because the
 * ID also appears in reason trails, which must be ASCII.
 */
const ID = /^[\w.+*/@-]+$/;

/**
 * The form of a time in seconds, up to the year 5138. A time in milliseconds is too long, and is rejected.
 */
const SECONDS = /^\d{1,11}$/;

const JOBS = /^(?:\d{1,12}(?:\+\d{1,12})*)?$/;

/** Parses a tag with the autorepair prefix, and returns undefined for any other tag. */
export function parseRepairTag(tag: string): RepairTag | undefined {
  if (!tag.startsWith(AUTOREPAIR_PREFIX)) return undefined;

  const [word = '', ...fields] = tag.slice(AUTOREPAIR_PREFIX.length).split(':');
  switch (word) {
    case 'suspend':
      return readSuspend(tag, fields);
    case 'pending':
    case 'result':
      return readRecord(tag, word, fields);
    default: {
      const type = fields.length === 0 ? REPAIR_TYPES.find((known) => known === word) : undefined;
      if (type !== undefined) return { kind: 'policy', type, tag };

      const because = 'it names no repair policy, such as failover, and is no suspension';
      return { kind: 'unclear', about: 'policy', tag, because };
    }
  }
}

function readSuspend(tag: string, fields: readonly string[]): RepairTag {
  const [endText = '', ...more] = fields;
  if (more.length === 0 && endText === '') return { kind: 'suspend', untilMs: undefined, tag };
  if (more.length === 0 && SECONDS.test(endText)) {
    return { kind: 'suspend', untilMs: Number(endText) * 1_000, tag };
  }

  const because = 'the text after suspend is not a time in seconds since 1970';
  return { kind: 'unreadable-suspend', tag, because };
}

const RECORD_FORMS = { pending: 'TYPE:ID:SECONDS:JOBS', result: 'TYPE:ID:SECONDS:RESULT:JOBS' } as const;

/** Parses the fields of a `pending` or `result` tag. */
function readRecord(tag: string, kind: keyof typeof RECORD_FORMS, fields: readonly string[]): RepairTag {
  const unclear = (because: string): RepairTag => ({ kind: 'unclear', about: 'record', tag, because });
  const form = RECORD_FORMS[kind];
  if (fields.length !== form.split(':').length) return unclear(`it needs ${form}`);

  const [word, id = '', seconds = '', result] = fields;
  const jobs = fields.at(-1) ?? '';
  const type = REPAIR_TYPES.find((known) => known === word);
  if (type === undefined) return unclear(`its type is none of ${REPAIR_TYPES.join(', ')}`);
  if (id === '') return unclear('its id is empty');
  if (!ID.test(id)) return unclear('its id has characters other than letters, digits and .+*/@_-');
  if (id.length > MAX_REPAIR_ID_LENGTH) {
    return unclear(`its id has more than ${MAX_REPAIR_ID_LENGTH} characters`);
  }
  if (!SECONDS.test(seconds)) return unclear('its time is not in seconds since 1970');
  if (!JOBS.test(jobs)) return unclear('its jobs are not job numbers joined by +');

  const record = { type, id, jobs: jobs === '' ? [] : jobs.split('+').map(Number), tag };
  if (kind === 'pending') return { kind, pending: { ...record, since: Number(seconds) } };

  const outcome = REPAIR_OUTCOMES.find((known) => known === result);
  if (outcome === undefined) return unclear(`its result is none of ${REPAIR_OUTCOMES.join(', ')}`);
  return { kind, result: { ...record, at: Number(seconds), outcome } };
}

const START_TAG_PREFIX = 'ocf:repair:start:';

export function formatPendingTag({ type, id, since, jobs }: Omit<PendingRepair, 'tag'>): string {
  return appendJobs(`${AUTOREPAIR_PREFIX}pending:${type}:${id}:${since}:`, jobs);
}

export function formatResultTag({ type, id, at, outcome, jobs }: Omit<ResultTag, 'tag'>): string {
  return appendJobs(`${AUTOREPAIR_PREFIX}result:${type}:${id}:${at}:${outcome}:`, jobs);
}

/**
 * Returns the tag which records that the instance must be started after this repair, even if a reinstallation
 * has set its admin state to down. The tag is our own addition to those of harep.
 */
export function formatStartAfterRepairTag(id: string): string {
  return START_TAG_PREFIX + id;
}

/** Returns the repair ID in a start tag, or undefined for any other tag. */
export function parseStartAfterRepairTag(tag: string): string | undefined {
  return tag.startsWith(START_TAG_PREFIX) ? tag.slice(START_TAG_PREFIX.length) : undefined;
}

/**
 * Appends job IDs, oldest first, to a tag. If the tag would get too long, the oldest IDs are dropped, because
 * the newest jobs show how far the repair is.
 */
function appendJobs(start: string, jobs: readonly number[]): string {
  const kept: number[] = [];
  let freeBytes = MAX_TAG_LENGTH - start.length + '+'.length;

  for (const job of jobs.toReversed()) {
    freeBytes -= String(job).length + '+'.length;
    if (freeBytes < 0) break;
    kept.unshift(job);
  }
  return start + kept.join('+');
}

/**
 * Merges the `pending` tags with the same repair ID into one repair that lists all their jobs. Such
 * duplicates remain if the master fails between adding the updated tag and removing the old one, or if two
 * processes write at once.
 */
function mergeCopies(copies: readonly PendingRepair[]): PendingRepair[] {
  return [...Map.groupBy(copies, ({ id }) => id).values()].map((sameId) => sameId.reduce(mergeTwo));
}

function mergeTwo(left: PendingRepair, right: PendingRepair): PendingRepair {
  const since = Math.min(left.since, right.since);
  const jobs = [...new Set([...left.jobs, ...right.jobs])].sort((first, second) => first - second);

  // If one of the two tags already has all job IDs and the earlier start time, reuse it, so that no new tag
  // has to be written.
  const complete = [left, right].find((copy) => copy.since === since && copy.jobs.length === jobs.length);
  const { type, id } = left;
  return complete ?? { type, id, since, jobs, tag: formatPendingTag({ type, id, since, jobs }) };
}

/** Finds `pending` tags with the same ID but different types, which leave open which type was meant. */
function findContradictions(copies: readonly PendingRepair[]): UnclearTag[] {
  const contradictions: UnclearTag[] = [];

  for (const [first, ...others] of Map.groupBy(copies, ({ id }) => id).values()) {
    const differing = others.find(({ type }) => type !== first?.type);
    if (first === undefined || differing === undefined) continue;
    contradictions.push({ tag: differing.tag, because: `${first.tag} has the same id and another type` });
  }
  return contradictions;
}

/**
 * Returns the tag change that cleans up an instance's repair tags. Each open repair keeps exactly one
 * `pending` tag. All other repairs lose their `pending` and `start` tags.
 *
 * @param copies All `pending` tags.
 * @param open The `pending` tags whose repairs have no result.
 * @param starts The repair IDs in the start tags.
 */
function planTagCleanup(
  copies: readonly PendingRepair[],
  open: readonly PendingRepair[],
  starts: readonly string[],
): TagChange | undefined {
  const kept = new Set(mergeCopies(open).map(({ tag }) => tag));
  const existing = new Set(copies.map(({ tag }) => tag));
  const ids = new Set(open.map(({ id }) => id));

  const set = [...kept].filter((tag) => !existing.has(tag));
  const remove = [
    ...[...existing].filter((tag) => !kept.has(tag)),
    ...starts.filter((id) => !ids.has(id)).map(formatStartAfterRepairTag),
  ];
  return set.length + remove.length === 0 ? undefined : { set, remove };
}

export function applyTagChange(tags: readonly string[], { set, remove }: TagChange): readonly string[] {
  return [...new Set([...tags.filter((tag) => !remove.includes(tag)), ...set])];
}

/** Returns the change that turns the tags `before` into the tags `after`. */
export function diffTags(before: readonly string[], after: readonly string[]): TagChange {
  return {
    set: after.filter((tag) => !before.includes(tag)),
    remove: before.filter((tag) => !after.includes(tag)),
  };
}

/** The repair state of an instance, read from its tags. */
export interface RepairTagState {
  /** The tags that cannot be read or contradict each other, and so leave the state of a repair unknown. */
  readonly unclear: readonly UnclearTag[];
  /** The failed repairs, newest first. While there is one, `decideFailed` skips the instance. */
  readonly failures: readonly ResultTag[];
  /** The oldest pending repair. It is worked on first. */
  readonly active: PendingRepair | undefined;
  /** All other pending repairs, oldest first. */
  readonly later: readonly PendingRepair[];
  /**
   * The results of the repairs that the policy did not allow, newest first. They are used to avoid writing
   * the same `enoperm` result again.
   */
  readonly enoperm: readonly ResultTag[];
  /** The newest repair that has succeeded. */
  readonly success: ResultTag | undefined;
  /**
   * The `result` tags with the outcome `success` or `enoperm`. They are removed when a repair next begins or
   * ends.
   */
  readonly finished: readonly string[];
  /**
   * The change that cleans up duplicate and leftover repair tags before the repair continues, or undefined if
   * the tags are in order.
   */
  readonly tidy: TagChange | undefined;
  /** IDs of the repairs after which the instance must run. */
  readonly starts: ReadonlySet<string>;
  /** Whether the instance has any repair tag. */
  readonly hasRepairTags: boolean;
}

/**
 * The most `pending` tags that an instance may have. A repair needs one, or two while its tag is updated.
 *
 * luxid has to look up every job that these tags list. Without a limit, one instance could delay all repairs.
 */
const MAX_PENDING_TAGS = 8;

/** Reads the repair state from the tags of one instance. */
export function readRepairTagState(tags: readonly string[]): RepairTagState {
  // Ganeti does not order tags. Sorting makes every pass see the same order.
  const parsed = tags.toSorted().map(parseRepairTag);
  const unclear: UnclearTag[] = parsed
    .filter((tag) => tag?.kind === 'unclear')
    .filter(({ about }) => about === 'record');
  const copies = parsed.filter((tag) => tag?.kind === 'pending').map(({ pending }) => pending);
  const results = parsed.filter((tag) => tag?.kind === 'result').map(({ result }) => result);
  const starts = tags.map(parseStartAfterRepairTag).filter((id) => id !== undefined);
  starts.sort();
  const hasRepairTags = unclear.length + copies.length + results.length + starts.length > 0;

  // If there are too many `pending` tags, ignore them all and report the instance's tags as unclear.
  const excess = copies[MAX_PENDING_TAGS];
  if (excess !== undefined) {
    unclear.unshift({
      tag: excess.tag,
      because: `it is one of ${copies.length} pending tags; the limit is ${MAX_PENDING_TAGS}`,
    });
    copies.length = 0;
  }

  // A repair with a `result` tag has ended, even if its `pending` tag is still there.
  const ended = new Set(results.map(({ id }) => id));
  const open = copies.filter(({ id }) => !ended.has(id));
  unclear.push(...findContradictions(open));
  const [active, ...later] = mergeCopies(open).sort(oldestFirst);

  return {
    unclear,
    failures: results.filter(({ outcome }) => outcome === 'failure').sort(newestFirst),
    active,
    later,
    enoperm: results.filter(({ outcome }) => outcome === 'enoperm').sort(newestFirst),
    success: results.filter(({ outcome }) => outcome === 'success').sort(newestFirst)[0],
    finished: results.filter(({ outcome }) => outcome !== 'failure').map(({ tag }) => tag),
    tidy: unclear.length > 0 ? undefined : planTagCleanup(copies, open, starts),
    starts: new Set(starts),
    hasRepairTags,
  };
}

/** Orders repairs by age and then by ID, so that every pass begins with the same one. */
function oldestFirst(left: PendingRepair, right: PendingRepair): number {
  return left.since - right.since || (left.id < right.id ? -1 : 1);
}

function newestFirst(left: ResultTag, right: ResultTag): number {
  return right.at - left.at || (left.tag < right.tag ? -1 : 1);
}

/** Counts the repairs that run at the same time, including those that this pass starts. */
export class RunningRepairCounter {
  readonly #limits: RepairConcurrencyLimits;
  #count = 0;
  /** The nodes that running repairs use. A node is listed once for each repair that uses it. */
  readonly #nodes: string[] = [];

  constructor(limits: RepairConcurrencyLimits) {
    this.#limits = limits;
  }

  /** Counts one more repair, even if it exceeds the limits. */
  add(nodes: readonly string[]): void {
    this.#count += 1;
    this.#nodes.push(...nodes);
  }

  /** Returns the reason to wait if a limit on parallel repairs is set to 0, which forbids even a failover. */
  findZeroLimit(): RepairWaitExplanation | undefined {
    const { cluster, node } = this.#limits;
    if (cluster > 0 && node > 0) return undefined;
    return { wait: cluster > 0 ? 'limit-node' : 'limit-cluster', because: 'a tag sets the limit to 0' };
  }

  /**
   * Returns the reason to wait if one more repair on these nodes would exceed a limit on parallel repairs.
   */
  findExceededLimit(nodes: readonly string[]): RepairWaitExplanation | undefined {
    const { cluster, node } = this.#limits;
    if (this.#count >= cluster) {
      return { wait: 'limit-cluster', because: `repairs.max-parallel allows ${cluster} at a time` };
    }

    const busyNode = nodes.find((name) => this.#nodes.filter((used) => used === name).length >= node);
    if (busyNode === undefined) return undefined;

    const because = `repairs.max-parallel-per-node allows ${node} at a time on ${busyNode}`;
    return { wait: 'limit-node', because };
  }
}

/** The cluster itself, as an object that carries tags. */
export const CLUSTER_POLICY_SOURCE: RepairPolicyTagOwner = { object: 'cluster', name: 'cluster' };

/** The objects whose tags affect repairs. */
export type TaggedClusterObjects = Pick<RepairFacts, 'clusterTags' | 'groups' | 'instances'>;

interface TaggedObject {
  readonly on: RepairPolicyTagOwner;
  readonly tags: readonly string[];
}

/**
 * Returns the Ganeti objects that have at least one tag: first the cluster, then the node groups, then the
 * instances.
 */
export function listTaggedObjects({
  clusterTags,
  groups,
  instances,
}: TaggedClusterObjects): readonly TaggedObject[] {
  const objects: readonly TaggedObject[] = [
    { on: CLUSTER_POLICY_SOURCE, tags: clusterTags },
    ...[...groups.values()].map(({ name, tags }) => ({ on: { object: 'group', name }, tags }) as const),
    ...instances.map(({ name, tags }) => ({ on: { object: 'instance', name }, tags }) as const),
  ];
  return objects.filter(({ tags }) => tags.length > 0);
}

/** The prefix of the tag that sets the priority of an instance's repairs. */
export const PRIORITY_TAG_PREFIX = SETTINGS['repairs.priority'].tag;

/** Returns the number in a priority tag, or undefined unless that is a whole number from 0 to 100. */
export function parseRepairPriorityTag(tag: string): number | undefined {
  return readSetting([tag], 'repairs.priority');
}

/** The tag with which an administrator accepts that an instance would not survive the failure of its node. */
export const UNPROTECTED_INSTANCE_TAG = 'ocf:repair:unprotected';

/** The prefix of the cluster tags that end in `PROVIDER:shared` or `PROVIDER:local`. */
const STORAGE_TAG = SETTINGS['repairs.storage'].tag;

/** Reads whether these storage providers are declared as shared. If two tags contradict, `local` wins. */
export function readSharedStorageDeclaration(
  clusterTags: readonly string[],
  providers: readonly string[],
): SharedStorageDeclaration {
  const isDeclared = (provider: string, scope: string): boolean =>
    clusterTags.includes(`${STORAGE_TAG}${provider}:${scope}`);
  if (providers.some((provider) => isDeclared(provider, 'local'))) return { isDeclaredLocal: true };

  const undeclared = providers.find((provider) => !isDeclared(provider, 'shared'));
  return undeclared === undefined ? {} : { undeclared };
}
