// Incidents, which are faults that nodes report, and the node tags that record their progress.

/** The statuses with which a script reports a fault, least severe first (Ganeti's doc/design-repaird.rst). */
export const FAULT_STATUSES = ['live-repair', 'evacuate', 'evacuate-failover'] as const;

/**
 * The reactions that a faulty node can request. `fence` stands for `evacuate-failover` with `"fence": true`,
 * and is meant for guests that hang in writes to lost storage. Such guests cannot migrate. Killing them is
 * not enough either, because the kernel would still send their writes when the storage is back.
 */
export const INCIDENT_ACTIONS = [...FAULT_STATUSES, 'fence'] as const;

export type IncidentAction = (typeof INCIDENT_ACTIONS)[number];

/** A fault that a diagnose script of a node reported. */
export interface FaultReport {
  /** The fault's ID, which is always the same for the same fault, so that a new master recognizes it. */
  readonly uuid: string;
  /** The name of the diagnose script. */
  readonly script: string;
  readonly action: IncidentAction;
  /** The name of the command in `/etc/ganeti/node-repair-commands` that a `live-repair` runs. */
  readonly command: string | undefined;
  /** The JSON object that the script printed. */
  readonly original: Readonly<Record<string, unknown>>;
  /**
   * Whether the node has reported the same fault twice. For an evacuation, the reports are a minute apart.
   *
   * A single report may be a mistake, or may date from just before an administrator fixed the fault.
   */
  readonly isConfirmed: boolean;
}

/** The statuses of an incident, named as in ganeti-maintd(8). */
export const INCIDENT_STATUSES = ['noted', 'pending', 'canceled', 'failed', 'completed'] as const;

export type IncidentStatus = (typeof INCIDENT_STATUSES)[number];

/** A fault that a node reported, and the progress of the reaction to it. */
export interface Incident {
  readonly uuid: string;
  readonly node: string;
  /** Ganeti's UUID of the node, which is absent until luxid has been queried. */
  readonly nodeUuid?: string | undefined;
  /** The diagnose script that reported the fault, or undefined if the report (`original`) was not kept. */
  readonly script?: string | undefined;
  /** The reaction that the node requested. Undefined if only a node tag remains of a finished incident. */
  readonly action: IncidentAction | undefined;
  readonly status: IncidentStatus;
  /** The last JSON object that the node reported, or undefined if no master candidate has kept it. */
  readonly original: Readonly<Record<string, unknown>> | undefined;
  /** The ids of the jobs that were submitted for this incident. */
  readonly jobs: readonly number[];
  /** The node tag that records this incident, or the tag that the node will get if the reaction succeeds. */
  readonly tag: string;
  /** One sentence that tells the administrator what the incident waits for, or what to do. */
  readonly text: string;
}

/**
 * Describes the progress of an incident. The text contains no output of a diagnose script, which only root
 * may see, so it is safe for the status page.
 */
export function describeIncidentProgress({ uuid, status }: Pick<Incident, 'uuid' | 'status'>): string {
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

/** The length at which a fault's details are truncated in text output. The JSON output has them in full. */
const MAX_DETAILS_LENGTH = 300;

/** Describes in one line what is broken. The text quotes a script's output, so only root may see it. */
export function describeFault(incident: Pick<Incident, 'script' | 'original'>): string | undefined {
  const { script, original } = incident;
  if (script === undefined || original === undefined) return undefined;

  const { details = 'no details' } = original;
  const detailsText = typeof details === 'string' ? details : JSON.stringify(details);
  const line = `${script}: ${detailsText}`.replace(/[\p{C}\s]+/gu, ' ');
  return line.length > MAX_DETAILS_LENGTH ? `${line.slice(0, MAX_DETAILS_LENGTH)} …` : line;
}

/** The prefix of all incident tags, which are set on the node that reported the fault. */
const PREFIX = 'maintd:';

/**
 * Maps the keyword in the node tag of an ended incident to the incident's status. The keywords come from
 * Ganeti's doc/design-repaird.rst.
 */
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

/** The tag of an incident whose reaction is still in progress. */
export type OpenIncident = Extract<IncidentTag, { status: 'pending' }>;

/** Returns the node tag for an incident that is in progress. */
export function formatOpenIncidentTag(incident: Pick<OpenIncident, 'uuid' | 'action' | 'since'>): string {
  return `${PREFIX}event:${incident.uuid}:${incident.action}:${incident.since}`;
}

/** Returns the node tag for an incident that has ended. */
export function formatEndedIncidentTag(word: FinalWord, uuid: string): string {
  return `${PREFIX}${word}:${uuid}`;
}

/**
 * Returns one parsed tag for each incident of a node, in a stable order. Tags in an unknown format are
 * ignored, and so are those that `findObsoleteIncidentTags` returns.
 */
export function readIncidentTags(tags: readonly string[] = []): readonly IncidentTag[] {
  const obsolete = findObsoleteIncidentTags(tags).map(({ tag }) => tag);
  return parseIncidentTags(tags).filter(({ tag }) => !obsolete.includes(tag));
}

/**
 * Returns the "in progress" tags of incidents that another tag already marks as ended. A node gets both tags
 * if an incident is cancelled before its "in progress" tag has been written.
 */
export function findObsoleteIncidentTags(tags: readonly string[] = []): readonly IncidentTag[] {
  const all = parseIncidentTags(tags);
  const endedIds = all.filter(({ status }) => status !== 'pending').map(({ uuid }) => uuid);
  return all.filter(({ status, uuid }) => status === 'pending' && endedIds.includes(uuid));
}

function parseIncidentTags(tags: readonly string[]): readonly IncidentTag[] {
  return tags
    .toSorted()
    .map(parseIncidentTag)
    .filter((tag) => tag !== undefined);
}

function parseIncidentTag(tag: string): IncidentTag | undefined {
  if (!tag.startsWith(PREFIX)) return undefined;

  const [word = '', uuid = '', actionName, since = ''] = tag.slice(PREFIX.length).split(':');
  if (!/^[0-9a-f-]{36}$/.test(uuid)) return undefined;
  if (isFinalWord(word)) return { status: FINAL_WORDS[word], uuid, tag };

  const action = INCIDENT_ACTIONS.find((known) => known === actionName);
  if (word !== 'event' || action === undefined || !/^\d{1,11}$/.test(since)) return undefined;

  return { status: 'pending', uuid, action, since: Number(since), tag };
}

function isFinalWord(word: string): word is FinalWord {
  return Object.hasOwn(FINAL_WORDS, word);
}

/** Returns the open incidents that require all instances to leave the node. */
export function listOpenEvacuations(tags?: readonly string[]): readonly OpenIncident[] {
  return readIncidentTags(tags)
    .filter((tag) => tag.status === 'pending')
    .filter(({ action }) => action !== 'live-repair');
}

/**
 * Formats a hash as an incident ID, a version 8 UUID (RFC 9562, section 5.8).
 *
 * For a live repair, the UUID's fourth group begins with `b`. Once an incident has ended, nothing else in its
 * node tag tells a live repair from an evacuation.
 */
export function formatIncidentId(hex: string, action: IncidentAction): string {
  const variant = action === 'live-repair' ? 'b' : '8';
  const middle = [hex.slice(8, 12), `8${hex.slice(13, 16)}`, `${variant}${hex.slice(17, 20)}`];
  return [hex.slice(0, 8), ...middle, hex.slice(20, 32)].join('-');
}

/** Whether an incident ID belongs to a live repair rather than an evacuation. See `formatIncidentId`. */
export function isLiveRepairId(uuid: string): boolean {
  return uuid.split('-')[3]?.startsWith('b') === true;
}

/** Whether the node is being evacuated because of an incident, or has been. */
export function hasEvacuationIncident(tags?: readonly string[]): boolean {
  return readIncidentTags(tags).some(
    ({ status, uuid }) => (status === 'pending' || status === 'completed') && !isLiveRepairId(uuid),
  );
}

/**
 * Returns the incidents that forbid setting an offline node online again.
 *
 * Only two kinds of incident do not: successful live repairs, and those that an administrator has cancelled.
 */
export function findUnfixedFaults(tags?: readonly string[]): readonly IncidentTag[] {
  return readIncidentTags(tags).filter(
    ({ status, uuid }) => status !== 'canceled' && !(status === 'completed' && isLiveRepairId(uuid)),
  );
}

/** Returns the open incident that requires the node to be fenced before any instance leaves it. */
export function findIncidentRequiringFencing(tags?: readonly string[]): OpenIncident | undefined {
  return listOpenEvacuations(tags).find(({ action }) => action === 'fence');
}

/** Whether a live repair of the node is in progress. */
export function hasLiveRepair(tags?: readonly string[]): boolean {
  return readIncidentTags(tags).some((tag) => tag.status === 'pending' && tag.action === 'live-repair');
}

/** Returns how the instances have to leave a node, according to its most severe open incident. */
export function findEvacuationMode(tags?: readonly string[]): 'evacuate' | 'evacuate-failover' | undefined {
  const actions = listOpenEvacuations(tags).map(({ action }) => action);
  if (actions.includes('evacuate-failover') || actions.includes('fence')) return 'evacuate-failover';
  return actions.includes('evacuate') ? 'evacuate' : undefined;
}
