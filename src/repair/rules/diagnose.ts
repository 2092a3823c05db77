// What is wrong with an instance, and which step repairs it.

import { adviseProof } from '../../cluster/rules/dead.ts';
import { advise } from '../../problems/remedy.ts';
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
} from '../facts.ts';
import { STORAGE } from '../facts.ts';
import { adviseReturn, applyObservation, block } from './observed.ts';
import { MIRRORED, ON_ONE_NODE, type TableOutcome, type TableState, toTableState } from './table.ts';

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

/** Where the data of an instance is. Undefined if this version does not know its disk template. */
export function storageOf(instance: Pick<RepairInstance, 'template' | 'isDeclaredLocal'>) {
  if (instance.isDeclaredLocal) return 'local';
  return instance.template === 'unknown' ? undefined : STORAGE[instance.template];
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
  unknown: 'in an unknown state and not fenced',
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

/** No guest runs on a secondary node. So while the primary node is up, a start or a new mirror needs no proof of a death. */
function giveUpRetiredSecondary(nodes: InstanceNodes): InstanceNodes {
  const { primary, secondary } = nodes;
  if (secondary?.isRetired !== true || (primary?.state !== 'online' && primary?.state !== 'drained')) {
    return nodes;
  }
  return { ...nodes, secondary: { ...secondary, state: 'dead' } };
}

const NOT_COPYABLE = 'its disks are only on that node, and Ganeti cannot copy them';

export function describeUndeclared(provider: string): string {
  return `the setting repairs.storage does not declare ${provider} as shared`;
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
  if (undeclared !== undefined && !isDisplaced(tags, primary)) {
    return impossible(describeUndeclared(undeclared));
  }
  if (storage !== 'mirrored') {
    const step = storage === 'shared' ? 'failover' : 'move';
    return hasOtherNode ? { kind: 'possible', step } : impossible('its group has no other online node');
  }
  if (secondary?.state !== 'online' || secondary.isOff === true || secondary.isGoingDown) {
    return impossible('its secondary node is not online');
  }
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
  if (isToSecondary && secondary?.isGoingDown) {
    return block(
      'node-off',
      `it is not moved, because ${secondary.name} is shutting down`,
      advise(`Wait until ${secondary.name} is back.`),
    );
  }
  const off = [primary, isToSecondary ? secondary : undefined].find((node) => node?.isOff === true);
  return (
    off &&
    block('node-off', `it is not moved, because ${off.name} is powered off`, advise(`Boot ${off.name}.`))
  );
}

/** The diagnosis if the instance runs where Ganeti expects it. */
function diagnoseByNodes(instance: RepairInstance, primary: RepairNode, nodes: InstanceNodes): Diagnosis {
  const { secondary } = nodes;
  const outcome = findOutcome(instance, primary, secondary);
  if (outcome.kind === 'healthy') return { kind: 'healthy', because: 'all its nodes are online' };
  const rehearsed = findRehearsal(instance, nodes);
  if (rehearsed !== undefined) return rehearsed;
  const found = describeNodes(instance, nodes);
  const isRepairable = outcome.kind === 'broken' || outcome.rule === 'last-copy';
  if (storageOf(instance) === undefined && isRepairable) {
    return block(
      'unknown-template',
      `${found}, and its disk template is not supported`,
      advise('Move it by hand.'),
    );
  }
  if (outcome.kind === 'blocked') return blockByNodes(outcome.rule, found, primary, secondary ?? primary);
  if (instance.adminState === 'offline') {
    const remedy = advise('To allow its repair, run', `gnt-instance modify --online ${instance.name}`);
    return block('admin-offline', `${found}, and its admin state is offline`, remedy);
  }
  const { step, type } = outcome;
  const obstacle = findMoveObstacle(instance, step, nodes);
  if (obstacle !== undefined) {
    return block(
      'no-target',
      `${found}; ${obstacle}`,
      advise('When it is ready, run', `gnt-ha readmit ${primary.name}`),
    );
  }
  // Scenario: `a-drained-node-that-has-lost-its-storage-is-fenced-before-a-failover`.
  if (primary.state === 'drained' && findFencing(primary.tags) !== undefined) {
    return block('node-unknown', `${found}, and has to be fenced first`, advise('See', 'gnt-ha incidents'));
  }
  const isMigrationUnsafe = findEvacuation(primary.tags) === 'evacuate-failover';
  if (isMigrationUnsafe && step === 'migrate') {
    return { kind: 'broken', step: 'failover', type: 'failover', because: `${found}, and reports a fault` };
  }
  // Moving the disks stops an instance that runs. One that is down is not affected, so `migrate` is enough.
  const isMovedWhileDown = step === 'move' && instance.adminState === 'down';
  const needed = isMovedWhileDown ? 'migrate' : isMigrationUnsafe && type === 'migrate' ? 'failover' : type;
  return { kind: 'broken', step, type: needed, because: found };
}

function findMoveObstacle(instance: RepairInstance, step: StepKind, { hasOtherNode }: InstanceNodes) {
  const { adminState, undeclared, isDeclaredLocal } = instance;
  // No start would show that the new node lacks its disks. Scenario: `a-stopped-guest-stays-with-undeclared-storage`.
  if (undeclared !== undefined && adminState !== 'up') {
    return `it is stopped, and ${describeUndeclared(undeclared)}`;
  }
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
  const remedy = advise(
    `Wait for ${node.name}. If it does not come back, run`,
    `gnt-node remove-tags ${node.name} ${rehearsalTag}`,
  );
  return block('rehearsal', `${node.name} was fenced for a rehearsal`, remedy);
}

function findOutcome(instance: RepairInstance, primary: RepairNode, secondary?: RepairNode): TableOutcome {
  const first = findTableState(primary);
  const second = secondary === undefined ? 'online' : findTableState(secondary);
  const storage = storageOf(instance);
  return storage === 'shared' || storage === 'local' ? ON_ONE_NODE[storage][first] : MIRRORED[first][second];
}

/**
 * `gnt-ha maintenance` drains a node only for a short time, and moves its instances itself. New mirrors would be copied
 * for nothing.
 */
function findTableState({ state, tags }: RepairNode): TableState {
  const isKept = state === 'drained' && isInMaintenance(tags) && findEvacuation(tags) === undefined;
  return isKept ? 'online' : toTableState(state);
}

function describeNodes(instance: RepairInstance, { primary, secondary }: InstanceNodes): string {
  const parts = Object.entries({ primary, secondary }).flatMap(([role, node]) => {
    if (node === undefined || node.state === 'online') return [];
    const state = node.isFenced ? 'fenced, but not marked offline yet' : STATE_TEXTS[node.state];
    return storageOf(instance) === 'local'
      ? `its only disks are on ${node.name}, which is ${state}`
      : `its ${role} node ${node.name} is ${state}`;
  });
  return parts.join(', and ');
}

function blockUnlistedNode(role: 'primary' | 'secondary', name: string): Diagnosis {
  const detail = name === '' ? 'Ganeti names none' : `Ganeti does not list ${name}`;
  return block(
    'node-unknown',
    `its ${role} node is unknown (${detail})`,
    advise('Run', 'gnt-cluster verify'),
  );
}

function blockByNodes(rule: BlockReason, found: string, primary: RepairNode, secondary: RepairNode) {
  if (rule === 'last-copy') {
    const flag = secondary.state === 'drained' ? '--drained=no' : '--vm-capable=yes';
    const remedy = advise(
      `To start it on ${secondary.name} instead, run`,
      `gnt-node modify ${flag} ${secondary.name}`,
    );
    return block(rule, found, [...adviseReturn(primary.name), ...remedy]);
  }
  const isRunning = rule === 'node-running';
  const { name, isFenced } =
    primary.state === (isRunning ? 'offline-running' : 'unknown') ? primary : secondary;
  if (isFenced) return block(rule, found, advise('If this lasts, run', `gnt-ha why ${name}`));
  const remedy = isRunning
    ? [
        ...advise(`If ${name} is healthy, run`, `gnt-ha readmit --bring-back ${name}`),
        ...advise('Otherwise run', `gnt-ha fence ${name}`),
      ]
    : [...advise(`Bring ${name} back if you can.`), ...adviseProof(name)];
  return block(rule, found, remedy);
}
