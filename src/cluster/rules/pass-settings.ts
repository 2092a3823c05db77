// The settings of a pass, from resource parameters, cluster tags and defaults.

import type { Parameters } from '../../ocf/call.ts';
import { isObserveOnly } from '../../permissions/rules/observe-only.ts';
import { type GuardedAction, isForbiddenByMode } from '../../permissions/rules/table.ts';

/** As long as the window of the offline limit, so that an administrator can look at the mass failure first. */
const DEFAULT_COOLDOWN_MS = 600_000;

/**
 * Reads `2` or `1/3`. Returns undefined for anything else, also for fractions above 1 and numbers with more than four
 * digits.
 */
function parseLimit(text: string): OfflineLimit | undefined {
  const match = /^(\d{1,4})(?:\/(\d{1,4}))?$/.exec(text);
  if (match === null) return undefined;
  const first = Number(match[1]);
  if (match[2] === undefined) return { kind: 'count', count: first };
  const denominator = Number(match[2]);
  if (denominator === 0 || first > denominator) return undefined;
  return { kind: 'fraction', numerator: first, denominator };
}

function allowedNodes(limit: OfflineLimit, nodeCount: number): number {
  switch (limit.kind) {
    case 'count':
      return limit.count;
    case 'fraction':
      return (nodeCount * limit.numerator) / limit.denominator;
  }
}

/** What the cluster tags set. Undefined: no valid tag sets it, so the parameter or the default counts. */
interface TagSettings {
  readonly masterMode: 'partial' | 'full' | undefined;
  readonly nodeMode: 'partial' | 'full' | undefined;
  readonly usePowercycle: boolean;
  readonly usePoweroff: boolean;
  readonly evidence: 'fenced' | 'lost' | undefined;
  readonly maxOffline: OfflineLimit | undefined;
  /** Seconds. */
  readonly cooldown: number | undefined;
  readonly drainOnLeave: boolean;
  readonly onReturn: 'offline' | 'readmit' | undefined;
  /** Seconds. */
  readonly readmitAfter: number | undefined;
  /** After this time without an answer, a node that was shut down cleanly is fenced. */
  readonly fenceAfterMinutes: number | undefined;
  /** One sentence for each tag that is ignored. */
  readonly warnings: readonly string[];
}

const MASTER_MODE = 'ocf:ganeti-master:mode:';

const NODE_MODE = 'ocf:ganeti-node:mode:';

const EVIDENCE = 'ocf:node-offline:evidence:';

const MAX_OFFLINE = 'ocf:node-offline:max:';

const COOLDOWN = 'ocf:node-offline:cooldown:';

const ON_RETURN = 'ocf:node-offline:on-return:';

const READMIT_AFTER = 'ocf:node-offline:readmit-after:';

const FENCE_AFTER = 'ocf:node-offline:fence-after-minutes:';

const RETURN_WAIT = 'ocf:node-offline:return-wait:';

const MIGRATE_ON_SHUTDOWN = 'ocf:node-offline:migrate-on-shutdown-minutes:';

const DRAIN_ON_LEAVE = 'ocf:node-offline:drain-on-leave';

const POWERCYCLE = 'ocf:node-offline:use-powercycle';

const POWEROFF = 'ocf:node-offline:use-poweroff';

const OWN_PREFIXES = ['ocf:ganeti-master:', 'ocf:ganeti-node:', 'ocf:node-offline:'];

/** One minute to one day. A shorter time does not show that the node is healthy. For a longer one, use `offline`. */
const READMIT_AFTER_SECONDS = durationSetting(READMIT_AFTER, 60, 86_400, 'seconds');

/** Up to six hours. A pass does not read older entries of the event log, so it would not find the mass failure. */
const COOLDOWN_SECONDS = durationSetting(COOLDOWN, 0, 21_600, 'seconds');

const FENCE_AFTER_MINUTES = durationSetting(FENCE_AFTER, 1, 1_440, 'minutes');

const RETURN_WAIT_SECONDS = durationSetting(RETURN_WAIT, 0, 900, 'seconds');

const DEFAULT_RETURN_WAIT_SECONDS = 60;

/** How long the fencing of a node that may return is held back. */
export function returnWaitMs(tags: readonly string[]): number {
  return 1000 * (readNumberTags(tags, RETURN_WAIT_SECONDS).value ?? DEFAULT_RETURN_WAIT_SECONDS);
}

/** systemd cuts a shutdown short after 30 minutes (`JobTimeoutSec` of reboot.target). */
const SHUTDOWN_MINUTES = durationSetting(MIGRATE_ON_SHUTDOWN, 1, 25, 'minutes');

/** How long a node that goes down waits for its instances to migrate. Undefined if they stay on it. */
export function shutdownMigrationMs(tags: readonly string[]): number | undefined {
  const { value } = readNumberTags(tags, SHUTDOWN_MINUTES);
  return value === undefined ? undefined : value * 60_000;
}

function durationSetting(prefix: string, min: number, max: number, unit: string): NumberSetting {
  const whyInvalid = () => `; it needs ${min} to ${max} ${unit}`;
  return { prefix, form: /^\d{1,5}$/, min, max, safer: 'longer', whyInvalid };
}

/**
 * Reads the settings from the cluster tags; never throws. Ganeti accepts tags that contradict each other. Then the
 * safer value counts (`partial`, `fenced`, the smaller limit), and there is a warning. `nodeCount` is only used to
 * compare a count with a fraction.
 */
export function settingsFromTags(tags: readonly string[], nodeCount: number): TagSettings {
  const warnings: string[] = [];
  const choose = <T extends string>(prefix: string, safer: T, riskier: T): T | undefined =>
    chooseSafer(tags, prefix, safer, riskier, warnings);
  const masterMode = choose(MASTER_MODE, 'partial', 'full');
  const nodeMode = choose(NODE_MODE, 'partial', 'full');
  const evidence = choose(EVIDENCE, 'fenced', 'lost');
  const maxOffline = limitFromTags(tags, nodeCount, warnings);
  const onReturn = choose(ON_RETURN, 'offline', 'readmit');
  const readmitAfter = readNumberTags(tags.toSorted(), READMIT_AFTER_SECONDS);
  const cooldown = readNumberTags(tags.toSorted(), COOLDOWN_SECONDS);
  const fenceAfter = readNumberTags(tags.toSorted(), FENCE_AFTER_MINUTES);
  warnings.push(
    ...readNumberTags(tags.toSorted(), RETURN_WAIT_SECONDS).warnings,
    ...readNumberTags(tags.toSorted(), SHUTDOWN_MINUTES).warnings,
    ...fenceAfter.warnings,
    ...readmitAfter.warnings,
    ...cooldown.warnings,
    ...tags
      .filter(isUnknownTag)
      .map((tag) => `The cluster tag ${tag} is not known and has no effect. ${removalAdvice(tag)}`),
  );
  return {
    masterMode,
    nodeMode,
    usePowercycle: tags.includes(POWERCYCLE),
    usePoweroff: tags.includes(POWEROFF),
    evidence,
    maxOffline,
    cooldown: cooldown.value,
    drainOnLeave: tags.includes(DRAIN_ON_LEAVE),
    onReturn,
    readmitAfter: readmitAfter.value,
    fenceAfterMinutes: fenceAfter.value,
    warnings,
  };
}

/** A setting whose cluster tags end in a number. */
export interface NumberSetting {
  readonly prefix: string;
  /** How the number must be written. */
  readonly form: RegExp;
  readonly min: number;
  readonly max: number;
  /** Which of two numbers counts. The warning about the other one uses this word. */
  readonly safer: 'smaller' | 'larger' | 'longer';
  /** Continues the sentence of `describeUnusedTag`. `value`: the number that counts instead, if a tag has one. */
  readonly whyInvalid: (value: number | undefined) => string;
}

/**
 * Returns the safest number of these tags, or undefined if none is valid. There is one warning for each tag without
 * effect, in the order of `tags`.
 */
export function readNumberTags(
  tags: readonly string[],
  { prefix, form, min, max, safer, whyInvalid }: NumberSetting,
): { readonly value: number | undefined; readonly warnings: readonly string[] } {
  const parse = (tag: string): number | undefined => {
    const text = tag.slice(prefix.length);
    return form.test(text) && Number(text) >= min && Number(text) <= max ? Number(text) : undefined;
  };
  const ownTags = [...new Set(tags.filter((tag) => tag.startsWith(prefix)))];
  const ascending = ownTags.flatMap((tag) => parse(tag) ?? []).sort((left, right) => left - right);
  const value = ascending.at(safer === 'smaller' ? 0 : -1);
  const warnings = ownTags.flatMap((tag) => {
    const number = parse(tag);
    if (number === undefined) return [describeUnusedTag(tag, whyInvalid(value))];
    return number === value ? [] : [describeUnusedTag(tag, `, because ${prefix}${value} is ${safer}`)];
  });
  return { value, warnings };
}

function chooseSafer<T extends string>(
  tags: readonly string[],
  prefix: string,
  safer: T,
  riskier: T,
  warnings: string[],
): T | undefined {
  const values = valuesOf(tags, prefix);
  for (const value of values) {
    if (value === safer || value === riskier) continue;
    warnings.push(describeUnusedTag(prefix + value, `; only ${safer} and ${riskier} are valid`));
  }
  const hasSafer = values.includes(safer);
  const hasRiskier = values.includes(riskier);
  if (hasSafer && hasRiskier) {
    warnings.push(describeUnusedTag(prefix + riskier, `, because ${prefix}${safer} is set`));
  }
  return hasSafer ? safer : hasRiskier ? riskier : undefined;
}

function limitFromTags(
  tags: readonly string[],
  nodeCount: number,
  warnings: string[],
): OfflineLimit | undefined {
  const found: { readonly value: string; readonly limit: OfflineLimit }[] = [];
  for (const value of valuesOf(tags, MAX_OFFLINE)) {
    const limit = parseLimit(value);
    if (limit === undefined) {
      const why = '; it needs a count such as 2 or a fraction such as 1/3';
      warnings.push(describeUnusedTag(MAX_OFFLINE + value, why));
    } else {
      found.push({ value, limit });
    }
  }
  // Of two limits that allow the same number of nodes, the first one counts.
  const [best] = found.toSorted(
    (left, right) => allowedNodes(left.limit, nodeCount) - allowedNodes(right.limit, nodeCount),
  );
  if (best === undefined) return undefined;
  for (const { value } of found.filter((candidate) => candidate !== best)) {
    warnings.push(describeUnusedTag(MAX_OFFLINE + value, `, because ${MAX_OFFLINE}${best.value} is smaller`));
  }
  return best.limit;
}

function valuesOf(tags: readonly string[], prefix: string): readonly string[] {
  const values = tags.filter((tag) => tag.startsWith(prefix)).map((tag) => tag.slice(prefix.length));
  return [...new Set(values)].sort();
}

/** An unknown tag with one of our prefixes is probably misspelled, and the administrator relies on it. */
function isUnknownTag(tag: string): boolean {
  const isKnown =
    [
      MASTER_MODE,
      NODE_MODE,
      EVIDENCE,
      MAX_OFFLINE,
      COOLDOWN,
      ON_RETURN,
      READMIT_AFTER,
      FENCE_AFTER,
      RETURN_WAIT,
      MIGRATE_ON_SHUTDOWN,
    ].some((prefix) => tag.startsWith(prefix)) || [POWERCYCLE, POWEROFF, DRAIN_ON_LEAVE].includes(tag);
  return OWN_PREFIXES.some((prefix) => tag.startsWith(prefix)) && !isKnown;
}

/** `why` continues the sentence, so it starts with its punctuation. */
export function describeUnusedTag(tag: string, why: string): string {
  return `The cluster tag ${tag} has no effect${why}. ${removalAdvice(tag)}`;
}

function removalAdvice(tag: string): string {
  return `Remove it: gnt-cluster remove-tags ${tag}`;
}

/** How many nodes may be marked offline within `OFFLINE_LIMIT_WINDOW_MS`: a number, or a fraction of all nodes. */
export type OfflineLimit =
  | { readonly kind: 'count'; readonly count: number }
  | { readonly kind: 'fraction'; readonly numerator: number; readonly denominator: number };

/** The settings of a pass. Parameters override tags, and tags override defaults. */
export interface Settings {
  readonly evidence: 'fenced' | 'lost';
  readonly limit: OfflineLimit | undefined;
  /** How long no further node is marked offline after a mass failure, in milliseconds. */
  readonly cooldownMs: number;
  readonly usePoweroff: boolean;
  readonly drainOnLeave: boolean;
  readonly onReturn: 'offline' | 'readmit';
  /** How long a node that has rejoined must be healthy before it is set online, in milliseconds. */
  readonly readmitAfterMs: number;
  /** One sentence for each tag that is ignored. */
  readonly warnings: readonly string[];
}

/** A machine that fails because of its load or temperature will do so again within this time. */
const DEFAULT_READMIT_AFTER_SECONDS = 600;

/**
 * Returns what must be known before a node is marked offline: the parameter, otherwise the tag, otherwise `fenced`.
 */
export function requiredEvidence(
  parameter: Settings['evidence'] | undefined,
  tags: readonly string[],
): Settings['evidence'] {
  if (isObserveOnly(tags)) return 'fenced';
  return parameter ?? settingsFromTags(tags, 1).evidence ?? 'fenced';
}

export function resolveSettings(
  parameters: Parameters,
  tags: readonly string[],
  nodeCount: number,
): Settings {
  const tagged = settingsFromTags(tags, nodeCount);
  const allows = (action: GuardedAction): boolean => !isForbiddenByMode(tags, action);
  const limit = parameters.maxOffline === undefined ? tagged.maxOffline : parseLimit(parameters.maxOffline);
  return {
    evidence: requiredEvidence(parameters.evidence, tags),
    limit,
    cooldownMs: tagged.cooldown === undefined ? DEFAULT_COOLDOWN_MS : 1000 * tagged.cooldown,
    usePoweroff: allows('power-job') && tagged.usePoweroff,
    drainOnLeave: allows('drain') && tagged.drainOnLeave,
    onReturn: allows('readmit') ? (parameters.onReturn ?? tagged.onReturn ?? 'offline') : 'offline',
    readmitAfterMs: 1000 * (parameters.readmitAfter ?? tagged.readmitAfter ?? DEFAULT_READMIT_AFTER_SECONDS),
    warnings: tagged.warnings,
  };
}

type Mode = 'partial' | 'full';

/**
 * Returns full mode at level 10 of `OCF_CHECK_LEVEL`, otherwise the parameter, the tag, or `partial`. Full mode
 * restarts Ganeti's daemons, so it is never used while ganeti-ha only observes.
 */
export function resolveMode(
  role: 'masterMode' | 'nodeMode',
  parameters: Parameters,
  checkLevel: number,
  tags: readonly string[],
): Mode {
  if (isForbiddenByMode(tags, 'restart-daemon')) return 'partial';
  if (checkLevel >= 10) return 'full';
  return parameters.mode ?? settingsFromTags(tags, 1)[role] ?? 'partial';
}

/**
 * A sliding window. Failures further apart are separate events, because an administrator had time to look at the
 * first one.
 */
export const OFFLINE_LIMIT_WINDOW_MS = 600_000;
