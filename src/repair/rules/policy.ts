// What the tags allow for an instance, how important it is, and which tags have no effect.

import { findSettingOfTag } from '../../cluster/rules/setting-tags.ts';
import { isDepartureTag } from '../../state/departure-tags.ts';
import { findEvacuation } from '../../state/incident-tags.ts';
import {
  type BrokenDiagnosis,
  type Diagnosis,
  type Policy,
  type PolicySource,
  REPAIR_TYPES,
  type RepairFacts,
  type RepairInstance,
  type RepairPlan,
  type RepairType,
} from '../facts.ts';
import {
  CLUSTER,
  listTaggedObjects,
  PREFER_AVAILABILITY,
  PRIORITY,
  readPriorities,
  readRepairTagState,
  readStartTag,
  readTag,
  type TagFacts,
  UNPROTECTED,
} from '../tags.ts';

/** Whether a permission covers the needed kind of repair. Each kind also allows those with less risk. */
export function permits(allowed: RepairType, needed: RepairType): boolean {
  return REPAIR_TYPES.indexOf(needed) <= REPAIR_TYPES.indexOf(allowed);
}

/**
 * The permission that the next step alone needs. A repair goes as far as it is allowed, because even half a repair
 * may save the data.
 */
export function stepType({ step, type }: BrokenDiagnosis): RepairType {
  return step === 'replace-secondary' || step === 'start' ? 'fix-storage' : type;
}

/** No tag allows a failover. A suspension, or a tag that cannot be read, is another matter. */
export function lacksTag(policy: Policy): boolean {
  return policy.kind === 'none' || (policy.kind === 'allowed' && !permits(policy.type, 'failover'));
}

/** Whether policy allows at least the first step, as far as that step is known. */
export function mayStart(policy: Policy, diagnosis: Diagnosis): boolean {
  if (policy.kind !== 'allowed') return false;
  return diagnosis.kind !== 'broken' || permits(policy.type, stepType(diagnosis));
}

/**
 * Finds expired suspensions, even if the object has another one that is still valid. Ganeti's
 * doc/design-autorepair.rst wants their tags removed, but harep never did that.
 */
export function findExpiredSuspensions(facts: TagFacts & Pick<RepairFacts, 'nowMs'>): RepairPlan['expired'] {
  const isExpired = (tag: string): boolean => {
    const read = readTag(tag);
    return read?.kind === 'suspend' && read.untilMs !== undefined && read.untilMs <= facts.nowMs;
  };
  return listTaggedObjects(facts).flatMap(({ on, tags }) =>
    tags.filter(isExpired).map((tag) => ({ on, tag })),
  );
}

/** Prefix of ganeti-ha's own tags. harep does not know them. */
const OWN_PREFIX = 'ocf:repair:';

/** For one object. It may have 4,096 tags. */
const MAX_WARNINGS = 20;

/**
 * One sentence for each tag that cannot be read or has no effect. It names the consequence and the command that
 * removes the tag.
 */
export function tagWarnings(facts: TagFacts): readonly string[] {
  const warnings: string[] = [];
  const limit = findHighestPriority(facts.clusterTags);
  // `listIgnoredTags` reports our own tags on the cluster.
  const clusterTags = facts.clusterTags.filter((tag) => !tag.startsWith(OWN_PREFIX));
  for (const { on, tags } of listTaggedObjects({ ...facts, clusterTags })) {
    const found = [
      ...tags.flatMap((tag) => findHarepTagWarning(on, tag) ?? findOwnTagWarning(on, tag) ?? []),
      ...(on.object === 'instance' ? checkRecords(on, tags) : []),
      ...checkPriorities(on, tags, on.object === 'instance' ? limit : undefined),
    ];
    warnings.push(...found.slice(0, MAX_WARNINGS));
  }
  return warnings;
}

function findHarepTagWarning(on: PolicySource, tag: string): string | undefined {
  const read = readTag(tag);
  if (read?.kind === 'unreadable-suspend')
    return formatWarning(on, tag, `suspends repairs forever: ${read.because}`);
  if (read?.kind === 'unclear' && read.about === 'policy')
    return formatWarning(on, tag, `blocks repairs: ${read.because}`);
  const isRecord = read?.kind === 'unclear' || read?.kind === 'pending' || read?.kind === 'result';
  return isRecord && on.object !== 'instance' ? formatMisplaced(on, tag) : undefined;
}

function checkRecords(on: PolicySource, tags: readonly string[]): readonly string[] {
  const remedy = `gnt-ha repair --retry ${on.name}`;
  return readRepairTagState(tags).unclear.map(({ tag, because }) =>
    formatWarning(on, tag, `blocks the repairs of this instance: ${because}`, remedy),
  );
}

/** `limit`: the highest priority that counts on this object. */
function checkPriorities(
  on: PolicySource,
  tags: readonly string[],
  limit = Number.POSITIVE_INFINITY,
): readonly string[] {
  const best = findHighestPriority(tags, limit);
  return readPriorities(tags).flatMap(({ tag, priority }) => {
    if (priority === undefined)
      return formatWarning(on, tag, 'has no effect: it needs a whole number from 0 to 100');
    const other =
      priority > limit ? `the cluster tag ${PRIORITY}${limit} is the limit` : `${PRIORITY}${best} is higher`;
    return priority === best ? [] : formatWarning(on, tag, `has no effect, because ${other}`);
  });
}

/** An unknown tag with our prefix is probably misspelled, and somebody relies on it. */
function findOwnTagWarning(on: PolicySource, tag: string): string | undefined {
  if (!tag.startsWith(OWN_PREFIX) || tag.startsWith(PRIORITY) || tag === PREFER_AVAILABILITY)
    return undefined;
  const isClusterTag = findSettingOfTag(tag) !== undefined;
  const isKnown =
    isClusterTag || tag === UNPROTECTED || isDepartureTag(tag) || readStartTag(tag) !== undefined;
  if (!isKnown) return formatWarning(on, tag, 'is not known and has no effect');
  return on.object === 'instance' && !isClusterTag ? undefined : formatMisplaced(on, tag);
}

function formatMisplaced(on: PolicySource, tag: string): string {
  return formatWarning(on, tag, `has no effect on ${on.object === 'instance' ? 'an' : 'a'} ${on.object}`);
}

function formatWarning(
  { object, name }: PolicySource,
  tag: string,
  consequence: string,
  remedy?: string,
): string {
  const owner = object === 'cluster' ? '' : ` of ${object} ${name}`;
  const arguments_ = object === 'cluster' ? tag : `${name} ${tag}`;
  const subject = object === 'cluster' ? 'The cluster tag' : 'The tag';
  return `${subject} ${tag}${owner} ${consequence}. Remove it: ${remedy ?? `gnt-${object} remove-tags ${arguments_}`}`;
}

type TaggedInstance = Pick<RepairInstance, 'name' | 'primary' | 'tags'>;

/**
 * Returns a function that reads the tags of an instance. If they say nothing, those of its group count, then those of
 * the cluster. The tags of groups and cluster are read only once.
 */
function createTagLookup<Value>(
  { clusterTags, groups, nodes }: Pick<RepairFacts, 'clusterTags' | 'groups' | 'nodes'>,
  read: (tags: readonly string[], from: PolicySource) => Value | undefined,
): (instance: TaggedInstance) => Value | undefined {
  const ofCluster = read(clusterTags, CLUSTER);
  const ofGroups = new Map(
    [...groups.values()].map(({ uuid, name, tags }) => [uuid, read(tags, { object: 'group', name })]),
  );
  return ({ name, primary, tags }) =>
    read(tags, { object: 'instance', name }) ?? ofGroups.get(nodes.get(primary)?.group ?? '') ?? ofCluster;
}

/** Returns a function that finds the policy of an instance. */
export function createPolicyLookup(
  facts: Pick<RepairFacts, 'nowMs' | 'clusterTags' | 'groups' | 'nodes'>,
): (instance: TaggedInstance & { readonly secondary?: string | undefined }) => Policy {
  const evacuations = findEvacuations(facts.nodes);
  const byTags = createTagLookup(facts, (tags, from) => {
    const policy = readPolicy(tags, from, facts.nowMs);
    return policy.kind === 'none' ? undefined : policy;
  });
  return (instance) => {
    const policy = byTags(instance) ?? { kind: 'none' };
    const evacuation = evacuations.get(instance.primary) ?? evacuations.get(instance.secondary ?? '');
    return evacuation === undefined ? policy : allowMore(policy, evacuation);
  };
}

type Allowed = Extract<Policy, { kind: 'allowed' }>;

/** Nodes that reported a fault, and what their instances may do to leave them. */
function findEvacuations(nodes: RepairFacts['nodes']): ReadonlyMap<string, Allowed> {
  return new Map(
    [...nodes.values()].flatMap(({ name, tags }) => {
      const evacuation = findEvacuation(tags);
      if (evacuation === undefined) return [];
      const type = evacuation === 'evacuate' ? 'migrate' : 'failover';
      return [[name, { kind: 'allowed', type, from: { object: 'node', name } }]];
    }),
  );
}

/** Such a node must become empty, whatever the tags of its instances allow. But a suspension still counts. */
function allowMore(policy: Policy, evacuation: Allowed): Policy {
  if (policy.kind === 'none') return evacuation;
  return policy.kind === 'allowed' && !permits(policy.type, evacuation.type) ? evacuation : policy;
}

/** The policy that the tags of one object set. `none`: the next object decides. The most restrictive tag wins. */
export function readPolicy(tags: readonly string[], from: PolicySource, nowMs: number): Policy {
  let suspended: Extract<Policy, { kind: 'suspended' }> | undefined;
  let unclear: Policy | undefined;
  let allowed: RepairType | undefined;
  // Ganeti does not order tags. Sorting makes every pass name the same tag.
  for (const text of tags.toSorted()) {
    const tag = readTag(text);
    switch (tag?.kind) {
      case 'suspend':
      case 'unreadable-suspend': {
        const untilMs = tag.kind === 'suspend' ? tag.untilMs : undefined;
        if (untilMs !== undefined && untilMs <= nowMs) break;
        if (suspended === undefined || isLonger(untilMs, suspended.untilMs)) {
          suspended = { kind: 'suspended', untilMs, from, tag: tag.tag };
        }
        break;
      }
      case 'policy':
        if (allowed === undefined || permits(allowed, tag.type)) allowed = tag.type;
        break;
      case 'unclear':
        if (tag.about === 'policy') unclear ??= { kind: 'unclear', tag: tag.tag, from };
        break;
      default:
    }
  }
  if (suspended !== undefined) return suspended;
  if (unclear !== undefined) return unclear;
  return allowed === undefined ? { kind: 'none' } : { kind: 'allowed', type: allowed, from };
}

/** Undefined means forever. */
function isLonger(untilMs: number | undefined, otherUntilMs: number | undefined): boolean {
  return otherUntilMs !== undefined && (untilMs === undefined || untilMs > otherUntilMs);
}

/** Decides which instance comes first if not all can be repaired at once. */
export interface Importance {
  /** 0 to 100. Higher comes first. */
  readonly priority: number;
  /** Whether the administrator wants the instance to run. */
  readonly isUp: boolean;
  /** When the pending repair was requested, in seconds since the epoch. `MAX_SAFE_INTEGER` if none is pending. */
  readonly sinceSeconds: number;
  readonly name: string;
}

export const DEFAULT_PRIORITY = 50;

/**
 * Returns a function that rates an instance. The priority tag of the nearest object counts: instance, group, cluster.
 * The owner of an instance may be able to tag it. So a tag of an instance has no effect above that of the cluster.
 */
export function createImportanceLookup(
  facts: Pick<RepairFacts, 'clusterTags' | 'groups' | 'nodes'>,
): (
  instance: TaggedInstance & Pick<RepairInstance, 'adminState'>,
  sinceSeconds: number | undefined,
) => Importance {
  const limit = findHighestPriority(facts.clusterTags);
  const priorityOf = createTagLookup(facts, (tags, on) =>
    findHighestPriority(tags, on.object === 'instance' ? limit : undefined),
  );
  return (instance, sinceSeconds = Number.MAX_SAFE_INTEGER) => ({
    priority: priorityOf(instance) ?? DEFAULT_PRIORITY,
    isUp: instance.adminState === 'up',
    sinceSeconds,
    name: instance.name,
  });
}

/** For `sort`. At the same priority, instances that should run come first, then the oldest pending repair. */
export function moreImportantFirst(left: Importance, right: Importance): number {
  return (
    right.priority - left.priority ||
    Number(right.isUp) - Number(left.isUp) ||
    left.sinceSeconds - right.sinceSeconds ||
    (left.name < right.name ? -1 : left.name > right.name ? 1 : 0)
  );
}

function findHighestPriority(tags: readonly string[], limit = Number.POSITIVE_INFINITY): number | undefined {
  const found = readPriorities(tags)
    .flatMap(({ priority }) => priority ?? [])
    .filter((priority) => priority <= limit);
  return found.length === 0 ? undefined : Math.max(...found);
}

/** Returns the command that removes the tag from this object. */
export function formatTagRemoval({ object, name }: PolicySource, tag: string): string {
  return `gnt-${object} remove-tags ${object === 'cluster' ? '' : `${name} `}${tag}`;
}
