// Incidents, and the tags on a node that record how far each one is.

/** The `status` with which a script reports a fault, least severe first (Ganeti's doc/design-repaird.rst). */
export const FAULT_STATUSES = ['live-repair', 'evacuate', 'evacuate-failover'] as const;

/**
 * What a node can ask for. `fence` is `evacuate-failover` with `"fence": true`: its guests hang in writes to a lost
 * storage. They cannot migrate. Even after a kill the kernel keeps those writes, and sends them when the storage is back.
 */
export const INCIDENT_ACTIONS = [...FAULT_STATUSES, 'fence'] as const;

export type IncidentAction = (typeof INCIDENT_ACTIONS)[number];

/** A fault that a diagnose script of a node reported. */
export interface FaultReport {
  /** The same fault always has the same ID, so a new master recognizes it. */
  readonly uuid: string;
  /** Name of the diagnose script. */
  readonly script: string;
  readonly action: IncidentAction;
  /** Only for `live-repair`: name of the command in `/etc/ganeti/node-repair-commands`. */
  readonly command: string | undefined;
  /** The JSON object that the script printed. */
  readonly original: Readonly<Record<string, unknown>>;
  /**
   * The node was asked again, and reports it still: for an evacuation, a minute later. Before that it may be a
   * mistake, or the node is already repaired and only its tag was removed.
   */
  readonly isConfirmed: boolean;
}

/** The words of the man page ganeti-maintd(8). */
export const INCIDENT_STATUSES = ['noted', 'pending', 'canceled', 'failed', 'completed'] as const;

export type IncidentStatus = (typeof INCIDENT_STATUSES)[number];

/** A fault that a node reported, and how far the reaction to it is. */
export interface Incident {
  readonly uuid: string;
  readonly node: string;
  /** Ganeti's UUID of the node. Missing until luxid has told it. */
  readonly nodeUuid?: string | undefined;
  /** The diagnose script that reported it. Missing together with `original`. */
  readonly script?: string | undefined;
  /** Undefined if only the final tag is left: it does not name the action. */
  readonly action: IncidentAction | undefined;
  readonly status: IncidentStatus;
  /** The last JSON object that the node reported. Undefined if no master candidate has kept it. */
  readonly original: Readonly<Record<string, unknown>> | undefined;
  /** Numbers of the jobs that were submitted because of it. */
  readonly jobs: readonly number[];
  /** The tag that the node has, or will have in case of success. */
  readonly tag: string;
  /** One sentence for the administrator: what is waited for, or what to do. */
  readonly text: string;
}

/** Says how far the reaction to a fault is. It quotes no script, so the page may show it. */
export function describeReaction({ uuid, status }: Pick<Incident, 'uuid' | 'status'>): string {
  const isLive = isLiveRepairId(uuid);
  const texts: Readonly<Record<IncidentStatus, string>> = {
    noted: 'nothing is done about the fault yet',
    pending: isLive ? 'its repair command runs, or waits for its turn' : 'its instances move to other nodes',
    completed: isLive ? 'its repair command has succeeded' : 'its instances have left it',
    failed: isLive ? 'its repair has failed' : 'the node could not be emptied',
    canceled: 'an administrator has cancelled the reaction to the fault',
  };
  return texts[status];
}

/** Longer details would hide the lines around them. The JSON output has all. */
const MAX_DETAILS_LENGTH = 300;

/** Says in one line which part is broken. It has output of a script, so it is for root's terminal only. */
export function describeFault({
  script,
  original,
}: Pick<Incident, 'script' | 'original'>): string | undefined {
  if (script === undefined || original === undefined) return undefined;
  const { details = 'no details' } = original;
  const text = `${script}: ${typeof details === 'string' ? details : JSON.stringify(details)}`;
  const line = text.replace(/[\p{C}\s]+/gu, ' ');
  return line.length > MAX_DETAILS_LENGTH ? `${line.slice(0, MAX_DETAILS_LENGTH)} …` : line;
}

/** Prefix of all tags of incidents. They are on the node that reported the fault. */
const PREFIX = 'maintd:';

/** The words of the final tags are those of Ganeti's design. */
const FINAL_WORDS = {
  repairready: 'completed',
  repairfailed: 'failed',
  repaircanceled: 'canceled',
} as const satisfies Readonly<Record<string, IncidentStatus>>;

type FinalWord = keyof typeof FINAL_WORDS;

/** The state of an incident, as the tags of its node record it. */
export type IncidentTag =
  | {
      readonly status: 'pending';
      readonly uuid: string;
      readonly action: IncidentAction;
      /** When the reaction began, in seconds since the epoch. */
      readonly since: number;
      readonly tag: string;
    }
  | { readonly status: (typeof FINAL_WORDS)[FinalWord]; readonly uuid: string; readonly tag: string };

export type OpenIncident = Extract<IncidentTag, { status: 'pending' }>;

export function formatOpenTag({
  uuid,
  action,
  since,
}: Pick<OpenIncident, 'uuid' | 'action' | 'since'>): string {
  return `${PREFIX}event:${uuid}:${action}:${since}`;
}

export function formatFinalTag(word: FinalWord, uuid: string): string {
  return `${PREFIX}${word}:${uuid}`;
}

/**
 * Returns one tag for each incident. Sorted, so that every pass sees the same order. Tags in an unknown form are
 * ignored, and so are those of `findObsoleteTags`.
 */
export function readIncidentTags(tags: readonly string[] = []): readonly IncidentTag[] {
  const obsolete = findObsoleteTags(tags).map(({ tag }) => tag);
  return readAll(tags).filter(({ tag }) => !obsolete.includes(tag));
}

/** Incidents that were cancelled before their first tag was written. Then the node has both tags. */
export function findObsoleteTags(tags: readonly string[] = []): readonly IncidentTag[] {
  const all = readAll(tags);
  const ended = all.flatMap(({ status, uuid }) => (status === 'pending' ? [] : [uuid]));
  return all.filter(({ status, uuid }) => status === 'pending' && ended.includes(uuid));
}

function readAll(tags: readonly string[]): readonly IncidentTag[] {
  return tags.toSorted().flatMap((tag) => readIncidentTag(tag) ?? []);
}

function readIncidentTag(tag: string): IncidentTag | undefined {
  if (!tag.startsWith(PREFIX)) return undefined;
  const [word = '', uuid = '', named, since = ''] = tag.slice(PREFIX.length).split(':');
  if (!/^[0-9a-f-]{36}$/.test(uuid)) return undefined;
  if (isFinalWord(word)) return { status: FINAL_WORDS[word], uuid, tag };
  const action = INCIDENT_ACTIONS.find((known) => known === named);
  if (word !== 'event' || action === undefined || !/^\d{1,11}$/.test(since)) return undefined;
  return { status: 'pending', uuid, action, since: Number(since), tag };
}

function isFinalWord(word: string): word is FinalWord {
  return Object.hasOwn(FINAL_WORDS, word);
}

/** The open incidents that make all instances leave the node. */
export function openEvacuations(tags?: readonly string[]): readonly OpenIncident[] {
  return readIncidentTags(tags).flatMap((tag) =>
    tag.status === 'pending' && tag.action !== 'live-repair' ? [tag] : [],
  );
}

/**
 * A UUID of version 8, whose content is free (RFC 9562, section 5.8). Its fourth group begins with `b` for a live
 * repair, because a final tag has nothing but the UUID.
 */
export function formatIncidentId(hex: string, action: IncidentAction): string {
  const variant = action === 'live-repair' ? 'b' : '8';
  const middle = [hex.slice(8, 12), `8${hex.slice(13, 16)}`, `${variant}${hex.slice(17, 20)}`];
  return [hex.slice(0, 8), ...middle, hex.slice(20, 32)].join('-');
}

export function isLiveRepairId(uuid: string): boolean {
  return uuid.split('-')[3]?.startsWith('b') === true;
}

/** Whether an incident empties the node, or has emptied it. */
export function isEmptied(tags?: readonly string[]): boolean {
  return readIncidentTags(tags).some(
    ({ status, uuid }) => (status === 'pending' || status === 'completed') && !isLiveRepairId(uuid),
  );
}

/**
 * The incidents that keep an offline node offline. A repair command that has succeeded does not, and neither does a fault
 * that an administrator has chosen to ignore.
 */
export function findUnfixedFaults(tags?: readonly string[]): readonly IncidentTag[] {
  return readIncidentTags(tags).filter(
    ({ status, uuid }) => status !== 'canceled' && !(status === 'completed' && isLiveRepairId(uuid)),
  );
}

/** The open incident for which the node has to be fenced before any instance leaves it. */
export function findFencing(tags?: readonly string[]): OpenIncident | undefined {
  return openEvacuations(tags).find(({ action }) => action === 'fence');
}

export function hasLiveRepair(tags?: readonly string[]): boolean {
  return readIncidentTags(tags).some((tag) => tag.status === 'pending' && tag.action === 'live-repair');
}

/** How the instances of a node have to leave it, by the most severe open incident of the node. */
export function findEvacuation(tags?: readonly string[]): 'evacuate' | 'evacuate-failover' | undefined {
  const actions = openEvacuations(tags).map(({ action }) => action);
  if (actions.includes('evacuate-failover') || actions.includes('fence')) return 'evacuate-failover';
  return actions.includes('evacuate') ? 'evacuate' : undefined;
}
