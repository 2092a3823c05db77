// Finds the placement rules that an instance would break on a node.
// `test/contract/hail.test.ts` compares the results with `hail`.

import {
  type NodeLoad,
  type PlacedInstance,
  SOFT_RULES,
  type SoftPlacementRule,
  type ViolatedPlacementRule,
} from '../facts.ts';

/** The loads of the source node and the possible targets of a move. The moving instance is not counted. */
export interface SourceAndTargetNodeLoads {
  readonly source: NodeLoad | undefined;
  /** The nodes of the instance's group that stay in service. */
  readonly group: readonly NodeLoad[];
}

/**
 * Returns a function that lists the placement rules that the instance would break on a node, the most
 * important first.
 *
 * `hail` cannot provide this list: it names only one broken rule for each node, and treats location tags as
 * just one part of its balance score.
 */
export function createPlacementRuleChecker(
  instance: PlacedInstance,
  { source, group }: SourceAndTargetNodeLoads,
): (node: NodeLoad) => readonly ViolatedPlacementRule[] {
  const conflictingNodes = group.filter((node) => findSharedTags(instance, node).length > 0);

  return (node) => {
    const broken = [
      ...checkCapacity(instance, node),
      ...checkTags(instance, node, conflictingNodes),
      ...checkInstancePolicy(instance),
    ];

    const refusedTag = source?.migrationTags.find((tag) => !node.acceptedMigrationTags.includes(tag));
    if (refusedTag) {
      broken.push(
        toBrokenRule('migration-tag', `${node.name} does not accept the migration tag ${refusedTag}`),
      );
    }

    return broken.sort((left, right) => SOFT_RULES.indexOf(left.rule) - SOFT_RULES.indexOf(right.rule));
  };
}

function toBrokenRule(rule: SoftPlacementRule, text: string, weight = 1): ViolatedPlacementRule {
  return { rule, weight, text };
}

/** Yields the rules about memory and CPUs that the instance breaks on this node. */
function* checkCapacity(
  { adminState, memory, vcpus }: PlacedInstance,
  node: NodeLoad,
): Generator<ViolatedPlacementRule> {
  const { name, capacity } = node;
  if (capacity === undefined) return;

  const freeBefore = capacity.memory - node.upMemory;
  const freeAfter = freeBefore - (adminState === 'up' ? memory : 0);
  if (freeAfter <= 0) yield toBrokenRule('memory', `${name} keeps too little memory for itself`);

  const failoverReserve = Math.max(0, ...node.peers.values());
  if (failoverReserve > 0 && freeAfter <= failoverReserve) {
    yield toBrokenRule('n+1', `${name} lacks memory for the DRBD instances of another node (N+1)`);
  }

  const freeIfAllRun = freeBefore - node.stoppedMemory - memory;
  if (freeAfter > 0 && freeIfAllRun <= 0) {
    yield toBrokenRule('stopped-instances', `${name} lacks memory for its stopped instances`);
  }

  const { cpus, ownCpus, vcpuRatio } = capacity;
  const usedVcpus = ownCpus + node.vcpus + (adminState === 'offline' ? 0 : vcpus);
  if (vcpuRatio >= 0 && usedVcpus / cpus > vcpuRatio) {
    yield toBrokenRule('vcpu-ratio', `${name} exceeds the vcpu ratio of its group`);
  }
}

function findSharedTags({ exclusionTags }: PlacedInstance, node: NodeLoad): readonly string[] {
  return exclusionTags.filter((tag) => (node.exclusionTags.get(tag) ?? 0) > 0);
}

/**
 * Yields the rules about exclusion and location tags that the instance breaks on this node.
 *
 * @param conflictingNodes The nodes that have another instance with one of its exclusion tags.
 */
function* checkTags(
  instance: PlacedInstance,
  node: NodeLoad,
  conflictingNodes: readonly NodeLoad[],
): Generator<ViolatedPlacementRule> {
  const { name, locations } = node;
  const describeConflict = (
    rule: SoftPlacementRule,
    other: NodeLoad,
    place: string,
  ): ViolatedPlacementRule => {
    const tags = findSharedTags(instance, other);
    const weight = tags.reduce((sum, tag) => sum + (other.exclusionTags.get(tag) ?? 0), 0);
    return toBrokenRule(rule, `${place} has another instance with the exclusion tag ${tags[0]}`, weight);
  };

  if (findSharedTags(instance, node).length > 0) yield describeConflict('exclusion-tag', node, name);

  for (const location of locations) {
    const neighbors = conflictingNodes.filter(
      (other) => other !== node && other.locations.includes(location),
    );
    for (const neighbor of neighbors) {
      yield describeConflict('location-tag', neighbor, `the location ${location}`);
    }
  }

  const missing = instance.desiredLocations.filter((location) => !locations.includes(location));
  if (missing.length > 0) {
    const text = `${name} is not in its desired location ${missing[0]}`;
    yield toBrokenRule('desired-location', text, missing.length);
  }
}

/** Checks an instance against the instance policy. The result is the same for each node of its group. */
export function checkInstancePolicy({ policyViolation }: PlacedInstance): readonly ViolatedPlacementRule[] {
  if (policyViolation === undefined) return [];

  const text = `the instance policy of its group does not allow its ${policyViolation}`;
  return [toBrokenRule('instance-policy', text)];
}

/**
 * Compares two lists of broken rules. Each rule outweighs all rules after it in `SOFT_RULES`.
 *
 * @returns A negative number if `left` is less severe, a positive one if `right` is, and otherwise 0.
 */
export function compareBrokenRules(
  left: readonly ViolatedPlacementRule[],
  right: readonly ViolatedPlacementRule[],
): number {
  if (left.length + right.length === 0) return 0;

  for (const rule of SOFT_RULES) {
    const difference = sumWeights(left, rule) - sumWeights(right, rule);
    if (difference !== 0) return difference;
  }
  return 0;
}

function sumWeights(broken: readonly ViolatedPlacementRule[], wanted: SoftPlacementRule): number {
  return broken.reduce((sum, { rule, weight }) => sum + (rule === wanted ? weight : 0), 0);
}

/** Returns a clause that names each broken rule once, or an empty string if there is none. */
export function describeBrokenRules(broken: readonly ViolatedPlacementRule[]): string {
  const firstOfEachRule = broken.filter(({ rule }, index) => broken[index - 1]?.rule !== rule);
  return firstOfEachRule.map(({ text }) => text).join(', and ');
}

/** Whether the instance policy is among the broken rules, so that the job needs `ignore_ipolicy`. */
export function breaksInstancePolicy(broken: readonly ViolatedPlacementRule[] = []): boolean {
  return broken.some(({ rule }) => rule === 'instance-policy');
}
