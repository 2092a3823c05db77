// What is wrong with an instance, and which step repairs it.

import { inBrackets } from '../../env/format.ts';
import { isDisplaced } from '../../state/departure-tags.ts';
import { findEvacuation, findFencing } from '../../state/incident-tags.ts';
import { isInMaintenance, rehearsalTag } from '../../state/maintenance-tags.ts';
import type {
  BlockReason,
  Diagnosis,
  Escape,
  RepairFacts,
  RepairInstance,
  RepairNode,
  RepairNodeState,
  StepKind,
  Template,
} from '../facts.ts';
import { STORAGE_TAG } from '../tags.ts';
import { applyObservation } from './observed.ts';
import {
  MIRRORED,
  ON_ONE_NODE,
  type Storage,
  type TableOutcome,
  type TableState,
  toTableState,
  UNKNOWN_TEMPLATE,
} from './table.ts';

/** Nodes that can take instances: the sorted names of the online nodes. Key: UUID of the node group. */
export type OnlineNodes = ReadonlyMap<string, readonly string[]>;

export function groupOnlineNodes(nodes: RepairFacts['nodes']): OnlineNodes {
  const online = [...nodes.values()].filter(({ state, isGoingDown }) => state === 'online' && !isGoingDown);
  const groups = Map.groupBy(online, ({ group }) => group);
  return new Map([...groups].map(([group, members]) => [group, members.map(({ name }) => name).sort()]));
}

/** Whether the node's group has another online node. */
export function hasOtherOnlineNode(onlineNodes: OnlineNodes, { name, group }: RepairNode): boolean {
  return onlineNodes.get(group)?.some((onlineNode) => onlineNode !== name) ?? false;
}

const STORAGE = {
  drbd: 'mirrored',
  plain: 'local',
  file: 'local',
  sharedfile: 'shared',
  gluster: 'shared',
  rbd: 'shared',
  ext: 'shared',
  blockdev: 'shared',
  diskless: 'shared',
  unknown: undefined,
} as const satisfies Readonly<Record<Template | 'unknown', Storage | undefined>>;

/** Where the data of an instance is. Undefined if this version does not know its disk template. */
export function storageOf({
  template,
  isDeclaredLocal,
}: Pick<RepairInstance, 'template' | 'isDeclaredLocal'>) {
  return isDeclaredLocal ? 'local' : STORAGE[template];
}

/** The nodes of an instance. Undefined if Ganeti names none, or names a node that it does not list. */
interface InstanceNodes {
  readonly primary: RepairNode | undefined;
  readonly secondary: RepairNode | undefined;
  /** Whether its group has another online node. */
  readonly hasOtherNode: boolean;
}

const STATE_TEXTS: Readonly<Record<RepairNodeState, string>> = {
  online: 'online',
  drained: 'drained',
  dead: 'offline',
  'not-vm-capable': 'not vm_capable',
  'offline-running': 'marked offline, but still up',
  unknown: 'in an unknown state',
};

/** Finds out what is wrong with an instance and how to repair it. Policy is not considered here. */
export function diagnose(instance: RepairInstance, given: InstanceNodes): Diagnosis {
  const nodes = giveUpRetiredSecondary(given);
  const { primary, secondary } = nodes;
  if (primary === undefined) return blockUnlistedNode('primary', instance.primary);
  const isMirrored = instance.template === 'drbd';
  if (secondary === undefined && (isMirrored || (instance.template === 'unknown' && instance.secondary))) {
    return blockUnlistedNode('secondary', instance.secondary ?? '');
  }
  const diagnosis = applyObservation(diagnoseByNodes(instance, primary, nodes), instance, primary);
  const isStart = diagnosis.kind === 'broken' && diagnosis.step === 'start';
  if (isStart) return { ...diagnosis, escape: findEscape(instance, nodes) };
  return findNodeOff(diagnosis, nodes) ?? diagnosis;
}

function block(rule: BlockReason, because: string): Diagnosis {
  return { kind: 'blocked', rule, because };
}

/** No guest runs on a secondary node. So while the primary node is up, a start or a new mirror needs no proof of a death. */
function giveUpRetiredSecondary(nodes: InstanceNodes): InstanceNodes {
  const { primary, secondary } = nodes;
  if (secondary?.isRetired !== true || (primary?.state !== 'online' && primary?.state !== 'drained'))
    return nodes;
  return { ...nodes, secondary: { ...secondary, state: 'dead', because: 'it does not answer' } };
}

const NOT_COPYABLE = 'its disks are only on that node, and Ganeti cannot copy them';

export function describeUndeclared(provider: string): string {
  return `no tag ${STORAGE_TAG}${provider}:shared says that other nodes reach its disks`;
}

/** How an instance that is down can leave a primary node that runs. */
function findEscape(instance: RepairInstance, { secondary, hasOtherNode }: InstanceNodes): Escape {
  const { primary, tags, undeclared, observed } = instance;
  const { mirror } = observed;
  const impossible = (because: string): Escape => ({ kind: 'impossible', because });
  const storage = storageOf(instance);
  if (storage === undefined) return impossible('its disk template is not known');
  if (instance.isDeclaredLocal) return impossible(NOT_COPYABLE);
  // Only a failure of its node is worth the risk. Scenario: `a-guest-returns-to-the-only-node-that-has-its-disk`.
  if (undeclared !== undefined && !isDisplaced(tags, primary))
    return impossible(describeUndeclared(undeclared));
  if (storage !== 'mirrored') {
    const step = storage === 'shared' ? 'failover' : 'move';
    return hasOtherNode ? { kind: 'possible', step } : impossible('its group has no other online node');
  }
  if (secondary?.state !== 'online' || secondary.isOff === true || secondary.isGoingDown)
    return impossible('its secondary node is not online');
  // A failed start deactivates the disks. Then Ganeti fails over to an old copy without a word.
  const isCurrent = mirror === 'none' || mirror === 'in-sync';
  return isCurrent ? { kind: 'possible', step: 'failover' } : impossible('its mirror may be behind');
}

/**
 * Three jobs would fail, and end the repair. The instance would then stay down after the fencing of that node, too.
 * Scenario: `no-instance-is-moved-from-a-drained-node-that-is-off`.
 */
function findNodeOff(diagnosis: Diagnosis, { primary, secondary }: InstanceNodes): Diagnosis | undefined {
  if (diagnosis.kind !== 'broken') return undefined;
  const isToSecondary = diagnosis.step === 'migrate' || diagnosis.step === 'failover';
  if (isToSecondary && secondary?.isGoingDown)
    return block('node-off', `it is not moved, because ${secondary.name} goes down`);
  const off = [primary, isToSecondary ? secondary : undefined].find((node) => node?.isOff === true);
  return off && block('node-off', `it is not moved, because ${off.name} is switched off`);
}

/** The diagnosis if the instance runs where Ganeti expects it. */
function diagnoseByNodes(instance: RepairInstance, primary: RepairNode, nodes: InstanceNodes): Diagnosis {
  const { secondary } = nodes;
  const outcome = findOutcome(instance, primary, secondary);
  if (outcome.kind === 'healthy') return { kind: 'healthy', because: 'all its nodes are online' };
  const rehearsed = findRehearsal(instance, nodes);
  if (rehearsed !== undefined) return rehearsed;
  const parts = [describeNode('primary', primary)];
  // Other disk templates do not use a secondary.
  if (instance.template === 'drbd' || instance.template === 'unknown')
    parts.push(describeNode('secondary', secondary));
  const found = parts.filter((part) => part !== '').join(', ');
  if (outcome.kind === 'blocked') {
    const unknown = [primary, secondary].filter((node) => node?.state === 'unknown');
    const isFenced = outcome.rule === 'node-unknown' && unknown.every((node) => node?.isFenced === true);
    const sentence = isFenced ? 'its repair begins when that node is marked offline' : outcome.sentence;
    const because = `${found}: ${sentence}${describeRemedy(outcome.rule, primary, secondary)}`;
    return block(outcome.rule, because);
  }
  if (instance.adminState === 'offline') {
    const why =
      'its admin state is offline, so it is not repaired. To allow repairs: gnt-instance modify --online INSTANCE';
    return block('admin-offline', `${found}: ${why}`);
  }
  const obstacle = findMoveObstacle(instance, outcome.step, nodes);
  if (obstacle !== undefined) return block('no-target', `${found}: ${obstacle}`);
  // Scenario: `a-drained-node-that-has-lost-its-storage-is-fenced-before-a-failover`.
  if (primary.state === 'drained' && findFencing(primary.tags) !== undefined)
    return block('node-unknown', `${found}: it waits until that node is fenced`);
  const { step, type, sentence } = outcome;
  const isMigrationUnsafe = findEvacuation(primary.tags) === 'evacuate-failover';
  if (isMigrationUnsafe && step === 'migrate') {
    const why = 'that node reports a fault, so it is shut down and started on another node';
    return { kind: 'broken', step: 'failover', type: 'failover', because: `${found}: ${why}` };
  }
  // Moving the disks stops an instance that runs. One that is down is not affected, so `migrate` is enough.
  const isMovedWhileDown = step === 'move' && instance.adminState === 'down';
  const needed = isMovedWhileDown ? 'migrate' : isMigrationUnsafe && type === 'migrate' ? 'failover' : type;
  return { kind: 'broken', step, type: needed, because: `${found}: ${sentence}` };
}

function findMoveObstacle(instance: RepairInstance, step: StepKind, { hasOtherNode }: InstanceNodes) {
  const { adminState, undeclared, isDeclaredLocal } = instance;
  // No start would show that the new node lacks its disks. Scenario: `a-stopped-guest-stays-with-undeclared-storage`.
  if (undeclared !== undefined && adminState !== 'up')
    return `it is stopped, and ${describeUndeclared(undeclared)}`;
  if (step !== 'move') return undefined;
  if (isDeclaredLocal) return NOT_COPYABLE;
  return hasOtherNode ? undefined : 'its only copy is on that node, and its group has no other online node';
}

/**
 * A rehearsal must not replace mirrors, or reinstall a stopped instance. It leaves no running instance on its node. So
 * such an instance has a real failure.
 */
function findRehearsal(
  { adminState }: RepairInstance,
  { primary, secondary }: InstanceNodes,
): Diagnosis | undefined {
  const node = [secondary, adminState === 'up' ? undefined : primary].find(
    (host) => host?.tags?.includes(rehearsalTag) === true && findTableState(host) !== 'online',
  );
  if (node === undefined) return undefined;
  const because = `${node.name} was fenced for a rehearsal. If it does not come back: gnt-node remove-tags ${node.name} ${rehearsalTag}`;
  return block('rehearsal', because);
}

function findOutcome(
  instance: RepairInstance,
  primary: RepairNode,
  secondary: RepairNode | undefined,
): TableOutcome {
  const first = findTableState(primary);
  const second = secondary === undefined ? 'online' : findTableState(secondary);
  const storage = storageOf(instance);
  if (storage === 'shared' || storage === 'local') return ON_ONE_NODE[storage][first];
  const outcome = MIRRORED[first][second];
  const isRepairable =
    outcome.kind === 'broken' || (outcome.kind === 'blocked' && outcome.rule === 'last-copy');
  return storage === undefined && isRepairable ? UNKNOWN_TEMPLATE : outcome;
}

/**
 * `gnt-ha maintenance` drains a node only for a short time, and moves its instances itself. New mirrors would be copied
 * for nothing.
 */
function findTableState({ state, tags }: RepairNode): TableState {
  const isKept = state === 'drained' && isInMaintenance(tags) && findEvacuation(tags) === undefined;
  return isKept ? 'online' : toTableState(state);
}

function describeNode(role: 'primary' | 'secondary', node: RepairNode | undefined): string {
  if (node === undefined || node.state === 'online') return '';
  const state = node.isFenced === true ? 'fenced' : STATE_TEXTS[node.state];
  return `its ${role} node ${node.name} is ${state} ${inBrackets(node.because)}`;
}

function blockUnlistedNode(role: 'primary' | 'secondary', name: string): Diagnosis {
  const detail = name === '' ? 'Ganeti names none' : `Ganeti does not list ${name}`;
  const because = `its ${role} node is unknown (${detail}): it is not repaired`;
  return block('node-unknown', because);
}

/** What an administrator can do about a blocked repair. Empty if only waiting helps. */
function describeRemedy(rule: BlockReason, primary: RepairNode, secondary: RepairNode | undefined): string {
  if (rule === 'node-running') {
    const name = primary.state === 'offline-running' ? primary.name : (secondary?.name ?? primary.name);
    return `. Fence ${name}, or set it online: gnt-ha readmit ${name}`;
  }
  if (rule === 'last-copy' && secondary !== undefined) {
    const flag = secondary.state === 'drained' ? '--drained=no' : '--vm-capable=yes';
    return `. To start it there: gnt-node modify ${flag} ${secondary.name}`;
  }
  return '';
}
