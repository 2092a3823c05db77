// What the tags allow for an instance, how important it is, and which tags have no effect.

import { findSettingOfTag } from '../../cluster/rules/setting-tags.ts';
import { Reason } from '../../problems/codes.ts';
import type { Problem } from '../../problems/problem.ts';
import { advise, type Remedy } from '../../problems/remedy.ts';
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
  readPriority,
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

/** Returns a problem for each tag that cannot be read or has no effect. */
export function tagWarnings(facts: TagFacts): readonly Problem[] {
  const limit = findHighestPriority(facts.clusterTags);
  // `listIgnoredTags` reports our own tags on the cluster.
  const clusterTags = facts.clusterTags.filter((tag) => !tag.startsWith(OWN_PREFIX));
  return listTaggedObjects({ ...facts, clusterTags }).flatMap(({ on, tags }) => {
    const warn = (tag: string, effect: string, remedy: Remedy): Problem => {
      const subject =
        on.object === 'cluster' ? `cluster tag ${tag}` : `tag ${tag} of ${on.object} ${on.name}`;
      return { code: Reason.invalidRepairTag, text: `The ${subject} ${effect}`, remedy };
    };
    const best = findHighestPriority(tags, on.object === 'instance' ? limit : undefined);
    const ofTags = tags.flatMap((tag) => {
      const read = readTag(tag);
      const removal = formatTagRemoval(on, tag);
      // Its removal alone would allow the repairs that somebody wanted to forbid.
      if (read?.kind === 'unreadable-suspend' || (read?.kind === 'unclear' && read.about === 'policy')) {
        return warn(tag, `blocks repairs: ${read.because}`, advise('Add the correct tag, then run', removal));
      }
      const why = tag.startsWith(PRIORITY) ? checkPriority(tag, best, limit) : checkPlace(on, tag);
      return why === undefined ? [] : warn(tag, `has no effect${why}`, advise('Remove it', removal));
    });
    const retry = advise('When the nodes with its data are online, run', `gnt-ha repair --retry ${on.name}`);
    const records = on.object === 'instance' ? readRepairTagState(tags).unclear : [];
    const ofRecords = records.map(({ tag, because }) => warn(tag, `blocks repairs: ${because}`, retry));
    return [...ofTags, ...ofRecords].slice(0, MAX_WARNINGS);
  });
}

/** `best`: the priority that counts on this object. `limit`: that of the cluster. */
function checkPriority(tag: string, best = -1, limit?: number): string | undefined {
  const priority = readPriority(tag);
  if (priority === undefined) return ': it needs a whole number from 0 to 100';
  if (priority > best) return `, because the cluster tag ${PRIORITY}${limit} is the limit`;
  return priority === best ? undefined : `, because ${PRIORITY}${best} is higher`;
}

/** An unknown tag with our prefix is probably misspelled, and somebody relies on it. */
function checkPlace({ object }: PolicySource, tag: string): string | undefined {
  const misplaced = ` on ${object === 'instance' ? 'an' : 'a'} ${object}`;
  const isRecord = ['unclear', 'pending', 'result'].includes(readTag(tag)?.kind ?? '');
  if (!isRecord && (!tag.startsWith(OWN_PREFIX) || tag === PREFER_AVAILABILITY)) return undefined;
  if (isRecord || tag === UNPROTECTED || isDepartureTag(tag) || readStartTag(tag) !== undefined) {
    return object === 'instance' ? undefined : misplaced;
  }
  return findSettingOfTag(tag) === undefined ? ': it is unknown' : misplaced;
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
  const byTags = createTagLookup(facts, (tags, from) => {
    const policy = readPolicy(tags, from, facts.nowMs);
    return policy.kind === 'none' ? undefined : policy;
  });
  return (instance) => {
    const policy = byTags(instance) ?? { kind: 'none' };
    const evacuationOf = (node = '') => findEvacuation(facts.nodes.get(node)?.tags);
    const name = [instance.primary, instance.secondary].find(evacuationOf);
    if (name === undefined) return policy;
    // A node that reports a fault must become empty, whatever the policies allow. A suspension still counts.
    const type = evacuationOf(name) === 'evacuate' ? 'migrate' : 'failover';
    const isTooWeak = policy.kind === 'none' || (policy.kind === 'allowed' && !permits(policy.type, type));
    return isTooWeak ? { kind: 'allowed', type, from: { object: 'node', name } } : policy;
  };
}

/** The policy that the tags of one object set. `none`: the next object decides. The most restrictive tag wins. */
export function readPolicy(tags: readonly string[], from: PolicySource, nowMs: number): Policy {
  // Ganeti does not order tags. Sorting makes every pass name the same tag.
  const all = tags.toSorted().flatMap((tag) => readTag(tag) ?? []);
  const endOf = ({ untilMs = Number.MAX_VALUE }: { untilMs: number | undefined }): number => untilMs;
  const [longest] = all
    .filter((read) => read.kind === 'suspend' || read.kind === 'unreadable-suspend')
    .map((read) => ({ tag: read.tag, untilMs: read.kind === 'suspend' ? read.untilMs : undefined }))
    .sort((left, right) => endOf(right) - endOf(left));
  if (longest !== undefined && endOf(longest) > nowMs) return { kind: 'suspended', ...longest, from };
  const unclear = all.filter((read) => read.kind === 'unclear').find(({ about }) => about === 'policy');
  if (unclear !== undefined) return { kind: 'unclear', tag: unclear.tag, from };
  const type = REPAIR_TYPES.find((known) =>
    all.some((read) => read.kind === 'policy' && read.type === known),
  );
  return type === undefined ? { kind: 'none' } : { kind: 'allowed', type, from };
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
  const found = tags.flatMap((tag) => readPriority(tag) ?? []).filter((priority) => priority <= limit);
  return found.length === 0 ? undefined : Math.max(...found);
}

/** Returns the command that removes the tag from this object. */
export function formatTagRemoval({ object, name }: PolicySource, tag: string): string {
  return `gnt-${object} remove-tags ${object === 'cluster' ? '' : `${name} `}${tag}`;
}
