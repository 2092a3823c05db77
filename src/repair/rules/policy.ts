// Reads from the tags which repairs are allowed for an instance and what priority it has, and finds tags that
// have no effect.

import { resemblesOwnTag } from '../../cluster/rules/near-miss-tags.ts';
import { shell } from '../../env/quote.ts';
import { Reason } from '../../problems/codes.ts';
import type { Problem } from '../../problems/problem.ts';
import { advise, type Remedy } from '../../problems/remedy.ts';
import { findEvacuationMode } from '../../state/incident-tags.ts';
import {
  type InstanceDiagnosis,
  REPAIR_TYPES,
  type RepairableDiagnosis,
  type RepairFacts,
  type RepairInstance,
  type RepairPlan,
  type RepairPolicy,
  type RepairPolicyTagOwner,
  type RepairType,
} from '../facts.ts';
import {
  CLUSTER_POLICY_SOURCE,
  listTaggedObjects,
  PRIORITY_TAG_PREFIX,
  parseRepairPriorityTag,
  parseRepairTag,
  readRepairTagState,
  type TaggedClusterObjects,
} from '../tags.ts';
import { explainMeaninglessTag, isBlockingTag } from './meaningless-tags.ts';

/** Whether the `allowed` repair type covers the `needed` one. Each type also covers the less risky types. */
export function permitsRepairType(allowed: RepairType, needed: RepairType): boolean {
  return REPAIR_TYPES.indexOf(needed) <= REPAIR_TYPES.indexOf(allowed);
}

/**
 * Returns the repair type that the policy must allow for the next repair step. Later steps are not
 * considered, because even a partial repair, such as a new mirror, may save the data.
 */
export function getRepairTypeOfStep({ step, type }: RepairableDiagnosis): RepairType {
  return step === 'replace-secondary' || step === 'start' ? 'fix-storage' : type;
}

/**
 * Whether no repair policy is set, or the policy does not go as far as `failover`. The result is false for a
 * suspension or an unreadable policy tag.
 */
export function lacksFailoverPolicy(policy: RepairPolicy): boolean {
  return isTooWeak(policy, 'failover');
}

function isTooWeak(policy: RepairPolicy, needed: RepairType): boolean {
  return policy.kind === 'none' || (policy.kind === 'allowed' && !permitsRepairType(policy.type, needed));
}

/**
 * Whether the policy allows the first step of the repair. If the diagnosis names no step, any policy that
 * allows repairs is enough.
 */
export function mayStartRepair(policy: RepairPolicy, diagnosis: InstanceDiagnosis): boolean {
  if (policy.kind !== 'allowed') return false;
  return diagnosis.kind !== 'broken' || permitsRepairType(policy.type, getRepairTypeOfStep(diagnosis));
}

/**
 * Finds all autorepair `suspend` tags that have expired.
 *
 * Ganeti's doc/design-autorepair.rst says that such tags are to be removed, although harep never did that.
 */
export function findExpiredSuspensions(
  facts: TaggedClusterObjects & Pick<RepairFacts, 'nowMs'>,
): RepairPlan['expired'] {
  const isExpired = (tag: string): boolean => {
    const parsed = parseRepairTag(tag);
    return parsed?.kind === 'suspend' && parsed.untilMs !== undefined && parsed.untilMs <= facts.nowMs;
  };

  return listTaggedObjects(facts).flatMap(({ on, tags }) =>
    tags.filter(isExpired).map((tag) => ({ on, tag })),
  );
}

/**
 * The most warnings about the tags of one Ganeti object. Without a limit, each of up to 4,096 tags could
 * cause one.
 */
const MAX_WARNINGS = 20;

/** Returns a problem for each tag that cannot be read or has no effect. */
export function listTagWarnings(
  facts: TaggedClusterObjects & Pick<RepairFacts, 'nodes'>,
): readonly Problem[] {
  const clusterPriority = findHighestPriority(facts.clusterTags);

  // Skip the cluster's `ocf:` tags, because `listIgnoredTags` checks those.
  const clusterTags = facts.clusterTags.filter((tag) => !resemblesOwnTag(tag));
  const objects = [
    ...listTaggedObjects({ ...facts, clusterTags }),
    ...[...facts.nodes].map(([name, { tags = [] }]) => ({ on: { object: 'node', name }, tags }) as const),
  ];
  return objects.flatMap(({ on, tags }) => checkTags(on, tags, clusterPriority).slice(0, MAX_WARNINGS));
}

/** Returns the warnings about the tags of one object. */
function checkTags(
  on: RepairPolicyTagOwner,
  tags: readonly string[],
  clusterPriority: number | undefined,
): readonly Problem[] {
  const isInstance = on.object === 'instance';
  const priority = findHighestPriority(tags, isInstance ? clusterPriority : undefined);
  const warnings: Problem[] = [];

  for (const tag of tags) {
    const whyBlocking = explainBlockingTag(on, tag);
    if (whyBlocking !== undefined) {
      // Advise adding the correct tag first. Merely removing the malformed one would allow repairs that
      // somebody wanted to forbid.
      const remedy = advise('Add the correct tag, then run', formatTagCommand('remove-tags', on, tag));
      warnings.push(describeBadTag(on, tag, `blocks repairs${whyBlocking}`, remedy));
      continue;
    }

    const isPriority = tag.startsWith(PRIORITY_TAG_PREFIX) && on.object !== 'node';
    const why = isPriority ? checkPriority(tag, priority, clusterPriority) : explainMeaninglessTag(on, tag);
    if (why !== undefined) {
      const remedy = advise('Remove it', formatTagCommand('remove-tags', on, tag));
      warnings.push(describeBadTag(on, tag, `has no effect${why}`, remedy));
    }
  }

  const unclearRecords = isInstance ? readRepairTagState(tags).unclear : [];
  for (const { tag, because } of unclearRecords) {
    const remedy = advise(
      'When the nodes with its data are online, run',
      shell`gnt-ha repair --retry ${on.name}`,
    );
    warnings.push(describeBadTag(on, tag, `blocks repairs: ${because}`, remedy));
  }
  return warnings;
}

/** Returns why a tag blocks repairs until it is corrected, as the end of a sentence, or undefined. */
function explainBlockingTag(on: RepairPolicyTagOwner, tag: string): string | undefined {
  const parsed = parseRepairTag(tag);
  if (parsed?.kind === 'unreadable-suspend' || (parsed?.kind === 'unclear' && parsed.about === 'policy')) {
    return `: ${parsed.because}`;
  }

  if (!isBlockingTag(on, tag)) return undefined;
  return `, because it seems meant to restrict them, but has no effect${explainMeaninglessTag(on, tag)}`;
}

function describeBadTag(on: RepairPolicyTagOwner, tag: string, effect: string, remedy: Remedy): Problem {
  const subject = on.object === 'cluster' ? `cluster tag ${tag}` : `tag ${tag} of ${on.object} ${on.name}`;
  return { code: Reason.invalidRepairTag, text: `The ${subject} ${effect}`, remedy };
}

/**
 * Returns why a priority tag has no effect, as the end of a sentence, or undefined if the tag is in effect.
 *
 * @param effective The priority that is in effect for the object with the tag.
 * @param limit The cluster's priority, which is the highest that an instance's tag may set.
 */
function checkPriority(tag: string, effective = -1, limit?: number): string | undefined {
  const priority = parseRepairPriorityTag(tag);
  if (priority === undefined) return ': it needs a whole number from 0 to 100';
  if (priority > effective) return `, because the cluster tag ${PRIORITY_TAG_PREFIX}${limit} is the limit`;
  return priority === effective ? undefined : `, because ${PRIORITY_TAG_PREFIX}${effective} is higher`;
}

/** The properties of an instance that decide which tags apply to it. */
export type TaggedInstance = Pick<RepairInstance, 'name' | 'primary' | 'tags'>;

/** The objects from which an instance inherits tags: the cluster, and the group of its primary node. */
export interface InheritedTags extends Pick<RepairFacts, 'clusterTags' | 'groups'> {
  readonly nodes: ReadonlyMap<string, { readonly group: string }>;
}

/**
 * Returns a function that reads a value from the tags of an instance, or else of its group, or else of the
 * cluster. The tags of the groups and the cluster are read only once.
 */
function createTagLookup<Value>(
  { clusterTags, groups, nodes }: InheritedTags,
  read: (tags: readonly string[], from: RepairPolicyTagOwner) => Value | undefined,
): (instance: TaggedInstance) => Value | undefined {
  const ofCluster = read(clusterTags, CLUSTER_POLICY_SOURCE);
  const ofGroups = new Map(
    [...groups.values()].map(({ uuid, name, tags }) => [uuid, read(tags, { object: 'group', name })]),
  );

  return ({ name, primary, tags }) =>
    read(tags, { object: 'instance', name }) ?? ofGroups.get(nodes.get(primary)?.group ?? '') ?? ofCluster;
}

/** Returns a function that finds the policy which the autorepair tags alone give an instance, as harep does. */
export function createTagPolicyLookup(
  inherited: InheritedTags,
  nowMs: number,
): (instance: TaggedInstance) => RepairPolicy {
  const findNearest = createTagLookup(inherited, (tags, from) => {
    const policy = readRepairPolicyFromTags(tags, from, nowMs);
    return policy.kind === 'none' ? undefined : policy;
  });

  return (instance) => findNearest(instance) ?? { kind: 'none' };
}

/** Returns a function that finds the policy of an instance. */
export function createPolicyLookup(
  facts: Pick<RepairFacts, 'nowMs' | 'clusterTags' | 'groups' | 'nodes'>,
): (instance: TaggedInstance & { readonly secondary?: string | undefined }) => RepairPolicy {
  const byTags = createTagPolicyLookup(facts, facts.nowMs);
  const findBlock = createBlockingTagLookup(facts);

  return (instance) => {
    // A tag that looks protective outranks even a nearer policy, because its intended scope is not known.
    const block = findBlock(instance);
    if (block !== undefined) return block;

    const policy = byTags(instance);

    // If one of the instance's nodes reports a fault that requires evacuation, allow the move even if the
    // autorepair tags do not. A `suspend` tag still applies.
    for (const name of [instance.primary, instance.secondary ?? '']) {
      const evacuation = findEvacuationMode(facts.nodes.get(name)?.tags);
      if (evacuation === undefined) continue;

      const type = evacuation === 'evacuate' ? 'migrate' : 'failover';
      return isTooWeak(policy, type) ? { kind: 'allowed', type, from: { object: 'node', name } } : policy;
    }
    return policy;
  };
}

/** Returns a function that finds a tag which blocks the repairs of an instance, also on its primary node. */
function createBlockingTagLookup(
  facts: Pick<RepairFacts, 'clusterTags' | 'groups' | 'nodes'>,
): (instance: TaggedInstance) => RepairPolicy | undefined {
  const findNearest = createTagLookup(facts, findBlockingTag);
  const ofNodes = new Map(
    [...facts.nodes].map(([name, { tags = [] }]) => [name, findBlockingTag(tags, { object: 'node', name })]),
  );

  return (instance) => findNearest(instance) ?? ofNodes.get(instance.primary);
}

function findBlockingTag(tags: readonly string[], from: RepairPolicyTagOwner): RepairPolicy | undefined {
  const [tag] = tags.filter((candidate) => isBlockingTag(from, candidate)).sort();
  return tag === undefined ? undefined : { kind: 'unclear', tag, from };
}

/** Returns the policy that the tags of one object set, or `none`. The most restrictive tag wins. */
export function readRepairPolicyFromTags(
  tags: readonly string[],
  from: RepairPolicyTagOwner,
  nowMs: number,
): RepairPolicy {
  // Sort the tags, which Ganeti returns in no fixed order, so that every repair pass reports the same one of
  // several equivalent tags.
  const parsed = tags
    .toSorted()
    .map(parseRepairTag)
    .filter((tag) => tag !== undefined);

  const getEndMs = ({ untilMs }: { untilMs: number | undefined }): number => untilMs ?? Number.MAX_VALUE;
  const [longest] = parsed
    .filter((tag) => tag.kind === 'suspend' || tag.kind === 'unreadable-suspend')
    .map((suspension) => ({
      tag: suspension.tag,
      untilMs: suspension.kind === 'suspend' ? suspension.untilMs : undefined,
    }))
    .sort((left, right) => getEndMs(right) - getEndMs(left));
  if (longest !== undefined && getEndMs(longest) > nowMs) return { kind: 'suspended', ...longest, from };

  const unclear = parsed.filter((tag) => tag.kind === 'unclear').find(({ about }) => about === 'policy');
  if (unclear !== undefined) return { kind: 'unclear', tag: unclear.tag, from };

  const types = parsed.filter((tag) => tag.kind === 'policy').map(({ type }) => type);
  const weakest = REPAIR_TYPES.find((type) => types.includes(type));
  return weakest === undefined ? { kind: 'none' } : { kind: 'allowed', type: weakest, from };
}

/** The sort key that decides which instance comes first if not all can be repaired at once. */
export interface RepairPrioritySortKey {
  /** The priority from 0 to 100. A higher one comes first. */
  readonly priority: number;
  /** Whether the administrator wants the instance to run. */
  readonly isUp: boolean;
  /** When the pending repair began, in seconds since the epoch, or `MAX_SAFE_INTEGER` if there is none. */
  readonly sinceSeconds: number;
  readonly name: string;
}

/** The priority of an instance to which no priority tag applies. */
export const DEFAULT_REPAIR_PRIORITY = 50;

/**
 * Returns a function that computes the key by which instances are sorted for repair.
 *
 * The priority comes from the instance's tag, or else its group's, or else the cluster's. An instance's tag
 * above the cluster's priority is ignored, so that users who can tag their own instances cannot jump the
 * queue.
 */
export function createRepairPriorityLookup(
  facts: Pick<RepairFacts, 'clusterTags' | 'groups' | 'nodes'>,
): (
  instance: TaggedInstance & Pick<RepairInstance, 'adminState'>,
  sinceSeconds: number | undefined,
) => RepairPrioritySortKey {
  const limit = findHighestPriority(facts.clusterTags);
  const priorityOf = createTagLookup(facts, (tags, on) =>
    findHighestPriority(tags, on.object === 'instance' ? limit : undefined),
  );

  return (instance, sinceSeconds = Number.MAX_SAFE_INTEGER) => ({
    priority: priorityOf(instance) ?? DEFAULT_REPAIR_PRIORITY,
    isUp: instance.adminState === 'up',
    sinceSeconds,
    name: instance.name,
  });
}

/**
 * Compares two instances for the order of their repairs. The criteria are, in this order:
 * - the higher priority
 * - the admin state `up`
 * - the older repair
 * - the name
 */
export function compareByRepairPriority(left: RepairPrioritySortKey, right: RepairPrioritySortKey): number {
  const order =
    right.priority - left.priority ||
    Number(right.isUp) - Number(left.isUp) ||
    left.sinceSeconds - right.sinceSeconds;
  if (order !== 0 || left.name === right.name) return order;

  return left.name < right.name ? -1 : 1;
}

function findHighestPriority(tags: readonly string[], limit = Number.POSITIVE_INFINITY): number | undefined {
  const found = tags
    .map(parseRepairPriorityTag)
    .filter((priority) => priority !== undefined)
    .filter((priority) => priority <= limit);
  return found.length === 0 ? undefined : Math.max(...found);
}

/** Returns the command that adds the tag to this object, or removes it. */
export function formatTagCommand(
  verb: 'add-tags' | 'remove-tags',
  { object, name }: RepairPolicyTagOwner,
  tag: string,
): string {
  return object === 'cluster'
    ? shell`gnt-cluster ${verb} ${tag}`
    : shell`gnt-${object} ${verb} ${name} ${tag}`;
}
