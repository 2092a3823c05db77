// Reads and formats the tags for repairs: policies, records of repairs, priorities and limits.

import { readSetting } from '../cluster/rules/setting-tags.ts';
import { SETTINGS } from '../cluster/rules/settings.ts';
import { MAX_TAG_LENGTH } from '../ganeti/names.ts';
import {
  type PendingRepair,
  type PolicySource,
  REPAIR_TYPES,
  type RepairFacts,
  type RepairLimits,
  type RepairType,
  type Sharing,
  type TagChange,
  type Wait,
} from './facts.ts';

/** On an instance, its group or the cluster: better run on a copy that is behind than stay down. */
export const PREFER_AVAILABILITY = SETTINGS['repairs.prefer-availability'].tag;

/** Reads how many repairs may run at once. 0 is a valid limit. */
export function limitsFromTags(clusterTags: readonly string[]): RepairLimits {
  return {
    cluster: readSetting(clusterTags, 'repairs.max-parallel'),
    node: readSetting(clusterTags, 'repairs.max-parallel-per-node'),
  };
}

/**
 * Ganeti limits the number of running jobs, whatever their priority. These slots stay free for jobs that mark nodes
 * offline.
 */
const FREE_SLOTS = 2;

/**
 * Reduces the limit so that some job slots stay free. Failovers and all other steps are counted separately, so each
 * group gets half of the slots.
 */
export function keepFreeSlots({ cluster, node }: RepairLimits, maxRunningJobs: number): RepairLimits {
  return { cluster: Math.min(cluster, Math.max(1, Math.floor((maxRunningJobs - FREE_SLOTS) / 2))), node };
}

/** The tag prefix and syntax of harep (Ganeti's Tags/Constants.hs:86-100, Program/Harep.hs:114-143). */
export const AUTOREPAIR_PREFIX = SETTINGS['repairs.policy'].tag;

export const OUTCOMES = ['success', 'failure', 'enoperm'] as const;

export type RepairOutcome = (typeof OUTCOMES)[number];

/** A parsed `result` tag. */
interface ResultTag extends Omit<PendingRepair, 'since'> {
  /** When the repair ended, in seconds since the epoch. */
  readonly at: number;
  readonly outcome: RepairOutcome;
}

/** What a tag with the autorepair prefix means. */
export type RepairTag =
  | { readonly kind: 'policy'; readonly type: RepairType; readonly tag: string }
  /** `untilMs`: milliseconds since the epoch. Undefined: forever. */
  | { readonly kind: 'suspend'; readonly untilMs: number | undefined; readonly tag: string }
  /** A suspension whose end cannot be read. It counts as forever, because somebody wanted to forbid repairs. */
  | ({ readonly kind: 'unreadable-suspend' } & UnclearTag)
  | { readonly kind: 'pending'; readonly pending: PendingRepair }
  | { readonly kind: 'result'; readonly result: ResultTag }
  | ({ readonly kind: 'unclear'; readonly about: 'policy' | 'record' } & UnclearTag);

type UnclearTag = { readonly tag: string; readonly because: string };

/** A longer ID would leave too little space for the jobs, because a tag has at most 128 characters. A UUID has 36. */
export const MAX_ID_LENGTH = 40;

/**
 * Ganeti allows more characters in a tag (VALID_TAG_RE). But the ID is also part of job reasons, which must be ASCII.
 */
const ID = /^[\w.+*/@-]+$/;

/** Enough until the year 5138. A time in milliseconds has more digits, so it is rejected. */
const SECONDS = /^\d{1,11}$/;

const JOBS = /^(?:\d{1,12}(?:\+\d{1,12})*)?$/;

/** Returns undefined if the tag does not belong to autorepair. */
export function readTag(tag: string): RepairTag | undefined {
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
  if (id.length > MAX_ID_LENGTH) return unclear(`its id has more than ${MAX_ID_LENGTH} characters`);
  if (!SECONDS.test(seconds)) return unclear('its time is not in seconds since 1970');
  if (!JOBS.test(jobs)) return unclear('its jobs are not job numbers joined by +');
  const record = { type, id, jobs: jobs === '' ? [] : jobs.split('+').map(Number), tag };
  if (kind === 'pending') return { kind, pending: { ...record, since: Number(seconds) } };
  const outcome = OUTCOMES.find((known) => known === result);
  if (outcome === undefined) return unclear(`its result is none of ${OUTCOMES.join(', ')}`);
  return { kind, result: { ...record, at: Number(seconds), outcome } };
}

const START_TAG_PREFIX = 'ocf:repair:start:';

export function formatPending({ type, id, since, jobs }: Omit<PendingRepair, 'tag'>): string {
  return appendJobs(`${AUTOREPAIR_PREFIX}pending:${type}:${id}:${since}:`, jobs);
}

export function formatResult({ type, id, at, outcome, jobs }: Omit<ResultTag, 'tag'>): string {
  return appendJobs(`${AUTOREPAIR_PREFIX}result:${type}:${id}:${at}:${outcome}:`, jobs);
}

/** A tag of ganeti-ha, not of harep. The instance must run after this repair, whatever its admin state is then. */
export function formatStartTag(id: string): string {
  return START_TAG_PREFIX + id;
}

/** Returns the ID of the repair, or undefined for any other tag. */
export function readStartTag(tag: string): string | undefined {
  return tag.startsWith(START_TAG_PREFIX) ? tag.slice(START_TAG_PREFIX.length) : undefined;
}

/** `jobs`: oldest first. If not all of them fit, the newest are kept, because they show how far the repair is. */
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
 * Returns one pending repair for each ID. An update sets the new tag before it removes the old one. If the master
 * fails in between, or two processes write at once, both tags remain. Together they list all jobs.
 */
function mergeCopies(copies: readonly PendingRepair[]): PendingRepair[] {
  return [...Map.groupBy(copies, ({ id }) => id).values()].map((sameId) => sameId.reduce(mergeTwo));
}

function mergeTwo(left: PendingRepair, right: PendingRepair): PendingRepair {
  const since = Math.min(left.since, right.since);
  const jobs = [...new Set([...left.jobs, ...right.jobs])].sort((first, second) => first - second);
  // If one of the tags is complete, it stays as it is.
  const complete = [left, right].find((copy) => copy.since === since && copy.jobs.length === jobs.length);
  const { type, id } = left;
  return complete ?? { type, id, since, jobs, tag: formatPending({ type, id, since, jobs }) };
}

/** Finds tags with the same ID but different types. It is not known which type was meant. */
function findContradictions(copies: readonly PendingRepair[]): UnclearTag[] {
  return [...Map.groupBy(copies, ({ id }) => id).values()].flatMap(([first, ...others]) => {
    const differing = others.find(({ type }) => type !== first?.type);
    if (first === undefined || differing === undefined) return [];
    return [{ tag: differing.tag, because: `${first.tag} has the same id and another type` }];
  });
}

/** `open`: the pending repairs without a result. A result makes the `pending` tag of its repair obsolete. */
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
    ...starts.filter((id) => !ids.has(id)).map(formatStartTag),
  ];
  return set.length + remove.length === 0 ? undefined : { set, remove };
}

export function applyTagChange(tags: readonly string[], { set, remove }: TagChange): readonly string[] {
  return [...new Set([...tags.filter((tag) => !remove.includes(tag)), ...set])];
}

export function compareTags(before: readonly string[], after: readonly string[]): TagChange {
  return {
    set: after.filter((tag) => !before.includes(tag)),
    remove: before.filter((tag) => !after.includes(tag)),
  };
}

/** The repair state of an instance, read from its tags. */
export interface RepairTagState {
  /** Tags that cannot be read, or that contradict each other. So the state of a repair is not known. */
  readonly unclear: readonly UnclearTag[];
  /** Failed repairs, newest first. The instance is skipped while it has one of these tags: see `decideFailed`. */
  readonly failures: readonly ResultTag[];
  /** The oldest pending repair. It is worked on first. */
  readonly active: PendingRepair | undefined;
  /** All other pending repairs, oldest first. */
  readonly later: readonly PendingRepair[];
  /** Repairs that policy did not allow, newest first. A refusal is recorded only once. */
  readonly enoperm: readonly ResultTag[];
  /** The newest repair that has succeeded. */
  readonly success: ResultTag | undefined;
  /** Result tags that need no attention. The next tag change removes them. */
  readonly finished: readonly string[];
  /** Tag changes that are needed before anything else. Undefined if the tags are in order. */
  readonly tidy: TagChange | undefined;
  /** IDs of the repairs after which the instance must run. */
  readonly starts: ReadonlySet<string>;
  /** Whether the instance has any repair tag. */
  readonly hasRepairTags: boolean;
}

/**
 * Whoever may tag one instance must not hold up the repairs of the others. luxid has to search for each job that a
 * `pending` tag names. One repair needs one tag, and a second one while that is replaced.
 */
const MAX_PENDING_TAGS = 8;

/** Reads the repair state from the tags of one instance. */
export function readRepairTagState(tags: readonly string[]): RepairTagState {
  // Ganeti does not order tags. Sorting makes every pass see the same order.
  const all = tags.toSorted().map(readTag);
  const unclear: UnclearTag[] = all.flatMap((read) =>
    read?.kind === 'unclear' && read.about === 'record' ? read : [],
  );
  const copies = all.flatMap((read) => (read?.kind === 'pending' ? read.pending : []));
  const results = all.flatMap((read) => (read?.kind === 'result' ? read.result : []));
  const starts = tags.flatMap((tag) => readStartTag(tag) ?? []).sort();
  const hasRepairTags = unclear.length + copies.length + results.length + starts.length > 0;
  const [excess] = copies.slice(MAX_PENDING_TAGS);
  if (excess !== undefined) {
    unclear.unshift({
      tag: excess.tag,
      because: `it is one of ${copies.length} pending tags; the limit is ${MAX_PENDING_TAGS}`,
    });
    copies.length = 0;
  }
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

/** Repairs of the same time are ordered by ID, so that every pass starts with the same one. */
function oldestFirst(left: PendingRepair, right: PendingRepair): number {
  return left.since - right.since || (left.id < right.id ? -1 : 1);
}

function newestFirst(left: ResultTag, right: ResultTag): number {
  return right.at - left.at || (left.tag < right.tag ? -1 : 1);
}

/** Counts the repairs that run at the same time, including those that this pass starts. */
export class RunningRepairs {
  readonly #limits: RepairLimits;
  #all = 0;
  /** Has a node once for each repair that uses it. */
  readonly #nodes: string[] = [];

  constructor(limits: RepairLimits) {
    this.#limits = limits;
  }

  /** Counts one more repair, even if it exceeds the limits. */
  add(nodes: readonly string[]): void {
    this.#all += 1;
    this.#nodes.push(...nodes);
  }

  /** With a limit of 0, nothing may start, not even a failover. Returns undefined for other limits. */
  forbidden(): Wait | undefined {
    const { cluster, node } = this.#limits;
    if (cluster > 0 && node > 0) return undefined;
    return { wait: cluster > 0 ? 'limit-node' : 'limit-cluster', because: 'a tag sets the limit to 0' };
  }

  /** Returns why one more repair would exceed a limit. Undefined if it may start. */
  full(nodes: readonly string[]): Wait | undefined {
    const { cluster, node } = this.#limits;
    if (this.#all >= cluster) {
      return { wait: 'limit-cluster', because: `repairs.max-parallel allows ${cluster} at a time` };
    }
    const busy = nodes.find((name) => this.#nodes.filter((used) => used === name).length >= node);
    const because = `repairs.max-parallel-per-node allows ${node} at a time on ${busy}`;
    return busy === undefined ? undefined : { wait: 'limit-node', because };
  }
}

export const CLUSTER: PolicySource = { object: 'cluster', name: 'cluster' };

export type TagFacts = Pick<RepairFacts, 'clusterTags' | 'groups' | 'instances'>;

interface TaggedObject {
  readonly on: PolicySource;
  readonly tags: readonly string[];
}

/** All objects whose tags affect repairs, the cluster first. Objects without tags are left out. */
export function listTaggedObjects({ clusterTags, groups, instances }: TagFacts): readonly TaggedObject[] {
  const objects: readonly TaggedObject[] = [
    { on: CLUSTER, tags: clusterTags },
    ...[...groups.values()].map(({ name, tags }) => ({ on: { object: 'group', name }, tags }) as const),
    ...instances.map(({ name, tags }) => ({ on: { object: 'instance', name }, tags }) as const),
  ];
  return objects.filter(({ tags }) => tags.length > 0);
}

export const PRIORITY = SETTINGS['repairs.priority'].tag;

/** Undefined unless this is a priority tag with a whole number from 0 to 100. */
export function readPriority(tag: string): number | undefined {
  return readSetting([tag], 'repairs.priority');
}

/** The administrator knows that this instance would not come back after a failure of its node. */
export const UNPROTECTED = 'ocf:repair:unprotected';

/** A cluster tag. Then come the name of a storage provider, a colon, and `shared` or `local`. */
const STORAGE_TAG = SETTINGS['repairs.storage'].tag;

/** Reads what the site has declared about these providers. If two tags contradict each other, `local` counts. */
export function readSharing(clusterTags: readonly string[], providers: readonly string[]): Sharing {
  const isDeclared = (provider: string, scope: string) =>
    clusterTags.includes(`${STORAGE_TAG}${provider}:${scope}`);
  if (providers.some((provider) => isDeclared(provider, 'local'))) return { isDeclaredLocal: true };
  const undeclared = providers.find((provider) => !isDeclared(provider, 'shared'));
  return undeclared === undefined ? {} : { undeclared };
}
