// Which placement rules an instance would break on a node. `test/contract/hail.test.ts` compares them with `hail`.

import { type BrokenRule, type NodeLoad, type Resident, SOFT_RULES, type SoftRule } from '../facts.ts';

/** Where an instance comes from, and where it could go. The sums of the nodes are without this instance. */
export interface Surroundings {
  readonly source: NodeLoad | undefined;
  /** The nodes of its group that stay in service. */
  readonly group: readonly NodeLoad[];
}

/**
 * Returns a function that lists the rules that the instance breaks on a node, the most important first. `hail` cannot
 * be asked for that. It names only one rule for each node, and weighs location tags against the balance.
 */
export function createAssessor(
  resident: Resident,
  { source, group }: Surroundings,
): (node: NodeLoad) => readonly BrokenRule[] {
  const rivals = group.filter((node) => findSharedTags(resident, node).length > 0);
  return (node) => {
    const broken = [
      ...checkCapacity(resident, node),
      ...checkTags(resident, node, rivals),
      ...checkPolicy(resident),
    ];
    const refused = source?.migrationTags.find((tag) => !node.acceptedMigrationTags.includes(tag));
    if (refused) {
      broken.push(breaks('migration-tag', `${node.name} does not accept the migration tag ${refused}`));
    }
    return broken.sort((left, right) => SOFT_RULES.indexOf(left.rule) - SOFT_RULES.indexOf(right.rule));
  };
}

function breaks(rule: SoftRule, text: string, weight = 1): BrokenRule {
  return { rule, weight, text };
}

function* checkCapacity({ adminState, memory, vcpus }: Resident, node: NodeLoad): Generator<BrokenRule> {
  const { name, capacity } = node;
  if (capacity === undefined) return;
  const spare = capacity.memory - node.upMemory;
  const left = spare - (adminState === 'up' ? memory : 0);
  const forPeers = Math.max(0, ...node.peers.values());
  const { cpus, ownCpus, vcpuRatio } = capacity;
  const ratio = (ownCpus + node.vcpus + (adminState === 'offline' ? 0 : vcpus)) / cpus;
  if (left <= 0) yield breaks('memory', `${name} keeps too little memory for itself`);
  if (forPeers > 0 && left <= forPeers) {
    yield breaks('n+1', `${name} lacks memory for the DRBD instances of another node (N+1)`);
  }
  if (left > 0 && spare - node.stoppedMemory - memory <= 0) {
    yield breaks('stopped-instances', `${name} lacks memory for its stopped instances`);
  }
  if (vcpuRatio >= 0 && ratio > vcpuRatio) {
    yield breaks('vcpu-ratio', `${name} exceeds the vcpu ratio of its group`);
  }
}

function findSharedTags({ exclusionTags }: Resident, node: NodeLoad): readonly string[] {
  return exclusionTags.filter((tag) => (node.exclusionTags.get(tag) ?? 0) > 0);
}

/** `rivals`: the nodes that have an instance with one of its exclusion tags. */
function* checkTags(resident: Resident, node: NodeLoad, rivals: readonly NodeLoad[]): Generator<BrokenRule> {
  const { name, locations } = node;
  const share = (rule: SoftRule, rival: NodeLoad, place: string): BrokenRule => {
    const tags = findSharedTags(resident, rival);
    const weight = tags.reduce((sum, tag) => sum + (rival.exclusionTags.get(tag) ?? 0), 0);
    return breaks(rule, `${place} has another instance with the exclusion tag ${tags[0]}`, weight);
  };
  if (findSharedTags(resident, node).length > 0) yield share('exclusion-tag', node, name);
  for (const location of locations) {
    for (const rival of rivals.filter((other) => other !== node && other.locations.includes(location))) {
      yield share('location-tag', rival, `the location ${location}`);
    }
  }
  const missing = resident.desiredLocations.filter((location) => !locations.includes(location));
  if (missing.length > 0) {
    yield breaks('desired-location', `${name} is not in its desired location ${missing[0]}`, missing.length);
  }
}

/** Checks the instance policy. The result is the same for each node of the group. */
export function checkPolicy({ policyViolation }: Resident): readonly BrokenRule[] {
  if (policyViolation === undefined) return [];
  return [
    breaks('instance-policy', `the instance policy of its group does not allow its ${policyViolation}`),
  ];
}

/** Below 0 if `left` is the smaller evil. One rule weighs more than all rules after it. */
export function compareBroken(left: readonly BrokenRule[], right: readonly BrokenRule[]): number {
  if (left.length + right.length === 0) return 0;
  const weigh = (broken: readonly BrokenRule[], wanted: SoftRule): number =>
    broken.reduce((sum, { rule, weight }) => sum + (rule === wanted ? weight : 0), 0);
  return SOFT_RULES.map((rule) => weigh(left, rule) - weigh(right, rule)).find((more) => more !== 0) ?? 0;
}

/** Returns a clause that names each broken rule once. Empty if there is none. */
export function describeBroken(broken: readonly BrokenRule[]): string {
  const first = broken.filter(({ rule }, index) => broken[index - 1]?.rule !== rule);
  return first.map(({ text }) => text).join(', and ');
}

/** Ganeti then moves the instance only with `ignore_ipolicy`. */
export function breaksPolicy(broken: readonly BrokenRule[] = []): boolean {
  return broken.some(({ rule }) => rule === 'instance-policy');
}
