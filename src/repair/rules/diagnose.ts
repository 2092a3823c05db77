// What is wrong with an instance, and which step repairs it.

import { adviseFenceOrRecover } from '../../cluster/rules/dead.ts';
import { shell } from '../../env/quote.ts';
import { adviseReturnOfNode } from '../../problems/remedies.ts';
import { advise, type Remedy } from '../../problems/remedy.ts';
import { isInstanceDisplacedByFailure } from '../../state/former-node-tags.ts';
import { findEvacuationMode, findIncidentRequiringFencing } from '../../state/incident-tags.ts';
import { FENCING_REHEARSAL_TAG, isInMaintenance } from '../../state/maintenance-tags.ts';
import type {
  InstanceDiagnosis,
  MoveAfterFailedStart,
  RepairableDiagnosis,
  RepairBlockReason,
  RepairFacts,
  RepairInstance,
  RepairNode,
  RepairNodeState,
  RepairStepKind,
} from '../facts.ts';
import { STORAGE_KIND_BY_DISK_TEMPLATE } from '../facts.ts';
import {
  COPY_LOCAL_DISKS,
  type DecisionTableNodeState,
  type DecisionTableOutcome,
  DRBD_REPAIR_DECISIONS,
  NON_DRBD_REPAIR_DECISIONS,
  type StorageKind,
  toDecisionTableNodeState,
} from './decision-table.ts';
import { refineDiagnosisByGuestState, toBlockedDiagnosis } from './guest-diagnosis.ts';

/** The sorted names of the nodes that can take instances, by the UUID of their node group. */
export type OnlineNodesByGroup = ReadonlyMap<string, readonly string[]>;

/** Groups the nodes that are online and not shutting down by their node group. */
export function indexOnlineNodesByNodeGroup(nodes: RepairFacts['nodes']): OnlineNodesByGroup {
  const online = [...nodes.values()].filter(({ state, isGoingDown }) => state === 'online' && !isGoingDown);
  const groups = Map.groupBy(online, ({ group }) => group);
  return new Map([...groups].map(([group, members]) => [group, members.map(({ name }) => name).sort()]));
}

/** Whether the node's group has another online node. */
export function hasOtherOnlineNode(onlineNodes: OnlineNodesByGroup, { name, group }: RepairNode): boolean {
  return onlineNodes.get(group)?.some((onlineNode) => onlineNode !== name) ?? false;
}

/** Returns where the data of an instance is, or undefined if this version does not know its disk template. */
export function getStorageKind(
  instance: Pick<RepairInstance, 'template' | 'isDeclaredLocal'>,
): StorageKind | undefined {
  if (instance.isDeclaredLocal) return 'local';
  return instance.template === 'unknown' ? undefined : STORAGE_KIND_BY_DISK_TEMPLATE[instance.template];
}

/** The nodes of an instance. A node is undefined if Ganeti names none, or names one that it does not list. */
interface InstanceNodes {
  readonly primary: RepairNode | undefined;
  readonly secondary: RepairNode | undefined;
  /** Whether the instance's group has an online node other than the primary. */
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
export function diagnoseInstance(instance: RepairInstance, given: InstanceNodes): InstanceDiagnosis {
  const nodes = giveUpRetiredSecondary(given);
  const { primary, secondary } = nodes;
  if (primary === undefined) return blockUnlistedNode('primary', instance.primary);

  const needsSecondary =
    instance.template === 'drbd' || (instance.template === 'unknown' && instance.secondary);
  if (secondary === undefined && needsSecondary) {
    return blockUnlistedNode('secondary', instance.secondary ?? '');
  }

  const expected = diagnoseByNodes(instance, primary, nodes);
  const diagnosis =
    findStartWithoutSecondary(instance, primary, secondary) ??
    refineDiagnosisByGuestState(expected, instance, primary);

  const isStart = diagnosis.kind === 'broken' && diagnosis.step === 'start';
  if (isStart) return { ...diagnosis, escape: findEscape(instance, nodes) };
  return findAbsentNode(diagnosis, nodes) ?? diagnosis;
}

/**
 * Returns the start of a guest whose secondary node is still booting after a cold start, if nothing else
 * speaks against it. The copy on the primary node is checked as for any other start.
 * Scenario: `after-a-ups-shutdown-a-slow-node-keeps-its-power`.
 */
function findStartWithoutSecondary(
  instance: RepairInstance,
  primary: RepairNode,
  secondary: RepairNode | undefined,
): InstanceDiagnosis | undefined {
  const { observed } = instance;
  const isPrimaryUp = primary.state === 'online' || primary.state === 'drained';
  if (secondary?.isBooting !== true || !isPrimaryUp || observed.state.kind !== 'down') return undefined;

  // An outdated copy is never accepted here, because the newer one is about to return.
  // Scenario: `a-guest-waits-for-a-slow-node-that-has-its-newer-copy`.
  const { waitsFor: _secondary, ...state } = observed.state;
  const alone = { ...instance, mayUseOldCopy: false, observed: { ...observed, state } };
  const diagnosis = refineDiagnosisByGuestState(
    { kind: 'healthy', because: 'its primary node is up' },
    alone,
    primary,
  );
  return diagnosis.kind === 'broken' ? diagnosis : undefined;
}

/**
 * Treats a DRBD secondary node that seems gone for good (`isRetired`) as dead, so that it can be replaced.
 * This is done only while the primary node is up.
 *
 * No fencing is needed, because the guest does not run on its secondary node.
 */
function giveUpRetiredSecondary(nodes: InstanceNodes): InstanceNodes {
  const { primary, secondary } = nodes;
  const isPrimaryUp = primary?.state === 'online' || primary?.state === 'drained';
  if (secondary?.isRetired !== true || !isPrimaryUp) return nodes;

  return { ...nodes, secondary: { ...secondary, state: 'dead' } };
}

const NOT_COPYABLE = 'its disks are only on that node, and Ganeti cannot copy them';

/**
 * Returns the text which explains that the administrator has not declared this storage provider as shared.
 */
export function describeStorageNotDeclaredShared(provider: string): string {
  return `the setting repairs.storage does not declare ${provider} as shared`;
}

/**
 * Returns how the instance can move to another node if it fails to start on its primary, or why it cannot.
 */
function findEscape(
  instance: RepairInstance,
  { secondary, hasOtherNode }: InstanceNodes,
): MoveAfterFailedStart {
  const { primary, tags, undeclared, observed } = instance;
  const impossible = (because: string): MoveAfterFailedStart => ({ kind: 'impossible', because });

  const storage = getStorageKind(instance);
  if (storage === undefined) return impossible('its disk template is not known');
  if (instance.isDeclaredLocal) return impossible(NOT_COPYABLE);

  // Do not move an instance whose storage is not declared as shared: its disks may exist only on this node.
  // The exception is an instance that came here after a node failure, since its disks may be on its old node.
  // Scenario: `a-guest-returns-to-the-only-node-that-has-its-disk`.
  if (undeclared !== undefined && !isInstanceDisplacedByFailure(tags, primary)) {
    return impossible(describeStorageNotDeclaredShared(undeclared));
  }

  if (storage !== 'mirrored') {
    const step = storage === 'shared' ? 'failover' : 'move';
    return hasOtherNode ? { kind: 'possible', step } : impossible('its group has no other online node');
  }

  const isSecondaryReady = secondary?.state === 'online' && !secondary.isSilent && !secondary.isGoingDown;
  if (!isSecondaryReady) return impossible('its secondary node is not online');

  // Allow the failover only if nothing suggests that the mirror is behind. Ganeti cannot check that itself
  // once a failed start has deactivated the disks, and would silently use an outdated copy.
  const isCurrent = observed.mirror === 'none' || observed.mirror === 'in-sync';
  return isCurrent ? { kind: 'possible', step: 'failover' } : impossible('its mirror may be behind');
}

/**
 * Blocks a repair step that needs a node which is silent or shutting down.
 *
 * The step would otherwise fail three times, and the repair would be given up. The instance would then stay
 * down even after that node was fenced.
 * Scenario: `no-instance-is-moved-from-a-drained-node-that-is-off`.
 */
function findAbsentNode(
  diagnosis: InstanceDiagnosis,
  { primary, secondary }: InstanceNodes,
): InstanceDiagnosis | undefined {
  if (diagnosis.kind !== 'broken') return undefined;

  const target = diagnosis.step === 'migrate' || diagnosis.step === 'failover' ? secondary : undefined;
  if (target?.isGoingDown) {
    const remedy = advise(`Wait until ${target.name} is back.`);
    return toBlockedDiagnosis(
      'node-absent',
      `it is not moved, because ${target.name} is shutting down`,
      remedy,
    );
  }

  const silent = [primary, target].find((node) => node?.isSilent === true);
  if (silent === undefined) return undefined;

  const remedy = advise(`Bring ${silent.name} back.`);
  return toBlockedDiagnosis('node-absent', `it is not moved, because ${silent.name} does not answer`, remedy);
}

/** Diagnoses an instance by the states of its nodes, assuming that it runs where Ganeti expects it. */
function diagnoseByNodes(
  instance: RepairInstance,
  primary: RepairNode,
  nodes: InstanceNodes,
): InstanceDiagnosis {
  const { secondary } = nodes;
  const outcome = findOutcome(instance, primary, secondary);
  if (outcome.kind === 'healthy') return { kind: 'healthy', because: 'all its nodes are online' };

  const rehearsal = findRehearsal(instance, nodes);
  if (rehearsal !== undefined) return rehearsal;

  const fault = describeNodes(instance, nodes);
  const isRepairable = outcome.kind === 'broken' || outcome.rule === 'last-copy';
  if (getStorageKind(instance) === undefined && isRepairable) {
    const remedy = advise('Move it by hand.');
    return toBlockedDiagnosis('unknown-template', `${fault}, and its disk template is not supported`, remedy);
  }
  if (outcome.kind === 'blocked') return blockByNodes(outcome.rule, fault, primary, secondary ?? primary);

  if (instance.adminState === 'offline') {
    const remedy = advise('To allow its repair, run', shell`gnt-instance modify --online ${instance.name}`);
    return toBlockedDiagnosis('admin-offline', `${fault}, and its admin state is offline`, remedy);
  }

  const obstacle = findMoveObstacle(instance, outcome.step, nodes);
  if (obstacle !== undefined) {
    const remedy = advise('When it is ready, run', shell`gnt-ha readmit ${primary.name}`);
    return toBlockedDiagnosis('no-target', `${fault}; ${obstacle}`, remedy);
  }

  // Scenario: `a-drained-node-that-has-lost-its-storage-is-fenced-before-a-failover`.
  const isFencingDue =
    primary.state === 'drained' && findIncidentRequiringFencing(primary.tags) !== undefined;
  if (isFencingDue) {
    return toBlockedDiagnosis(
      'node-unknown',
      `${fault}, and has to be fenced first`,
      advise('See', 'gnt-ha incidents'),
    );
  }

  return adjustStep({ ...outcome, because: fault }, instance, primary);
}

/**
 * Applies two exceptions to the repair decision table:
 * - Copying the disks of a stopped instance needs only the repair policy `migrate`.
 * - If the primary node reports a fault that makes live migration unsafe, a failover is used instead.
 */
function adjustStep(
  diagnosis: RepairableDiagnosis,
  instance: RepairInstance,
  primary: RepairNode,
): RepairableDiagnosis {
  const { step, type, because } = diagnosis;

  // Copying the disks interrupts only a running instance, so for a stopped one the policy `migrate` is
  // enough.
  if (step === 'move' && instance.adminState === 'down') return { ...diagnosis, type: 'migrate' };

  const isMigrationUnsafe = findEvacuationMode(primary.tags) === 'evacuate-failover';
  if (!isMigrationUnsafe) return diagnosis;

  if (step === 'migrate') {
    return { kind: 'broken', step: 'failover', type: 'failover', because: `${because}, and reports a fault` };
  }
  return type === 'migrate' ? { ...diagnosis, type: 'failover' } : diagnosis;
}

/** Returns why the storage of an instance keeps it on its node, or undefined if it does not. */
function findMoveObstacle(
  instance: RepairInstance,
  step: RepairStepKind,
  { hasOtherNode }: InstanceNodes,
): string | undefined {
  const { adminState, undeclared, isDeclaredLocal } = instance;

  // Do not move a stopped instance whose storage is not declared as shared. It would not be started on the
  // new node, so nobody would notice if its disks were missing there.
  // Scenario: `a-stopped-guest-stays-with-undeclared-storage`.
  if (undeclared !== undefined && adminState !== 'up') {
    return `it is stopped, and ${describeStorageNotDeclaredShared(undeclared)}`;
  }

  if (step !== 'move') return undefined;
  if (isDeclaredLocal) return NOT_COPYABLE;
  return hasOtherNode ? undefined : 'its only copy is on that node, and its group has no other online node';
}

/**
 * Blocks the needless repairs that the test fencing of `gnt-ha rehearse` would cause: new DRBD mirrors, and
 * reinstallations of stopped instances.
 */
function findRehearsal(
  { adminState }: RepairInstance,
  { primary, secondary }: InstanceNodes,
): InstanceDiagnosis | undefined {
  // Ignore a rehearsal on the primary node if the instance should be running. `gnt-ha rehearse` moves running
  // instances away before it fences a node, so an instance that is still there has a real outage.
  const candidates = adminState === 'up' ? [secondary] : [secondary, primary];
  const node = candidates.find(
    (candidate) =>
      candidate?.tags?.includes(FENCING_REHEARSAL_TAG) === true && findTableState(candidate) !== 'online',
  );
  if (node === undefined) return undefined;

  const remedy = advise(
    `Wait for ${node.name}. If it does not come back, run`,
    shell`gnt-node remove-tags ${node.name} ${FENCING_REHEARSAL_TAG}`,
  );
  return toBlockedDiagnosis('rehearsal', `${node.name} was fenced for a rehearsal`, remedy);
}

/** Looks the instance up in the decision table. */
function findOutcome(
  instance: RepairInstance,
  primary: RepairNode,
  secondary?: RepairNode,
): DecisionTableOutcome {
  const storage = getStorageKind(instance);
  const primaryState = findTableState(primary);

  const isEvacuated = primaryState === 'drained' && findEvacuationMode(primary.tags) !== undefined;
  if (storage === 'local' && isEvacuated) return COPY_LOCAL_DISKS;
  if (storage === 'shared' || storage === 'local') return NON_DRBD_REPAIR_DECISIONS[storage][primaryState];

  const secondaryState = secondary === undefined ? 'online' : findTableState(secondary);
  return DRBD_REPAIR_DECISIONS[primaryState][secondaryState];
}

/**
 * Returns the state under which a node is looked up in the repair decision table.
 *
 * A node that `gnt-ha maintenance` has drained counts as online. That command moves the instances itself, and
 * the node returns soon, so replacing its DRBD mirrors would be wasted work.
 */
function findTableState({ state, tags }: RepairNode): DecisionTableNodeState {
  const isDrainedForMaintenance =
    state === 'drained' && isInMaintenance(tags) && findEvacuationMode(tags) === undefined;
  return isDrainedForMaintenance ? 'online' : toDecisionTableNodeState(state);
}

/** Describes, for a message, the state of each of the instance's nodes that is not online. */
function describeNodes(instance: RepairInstance, { primary, secondary }: InstanceNodes): string {
  const clauses: string[] = [];

  for (const [role, node] of Object.entries({ primary, secondary })) {
    if (node === undefined || node.state === 'online') continue;

    const state = describeRepairNodeState(node);
    if (getStorageKind(instance) === 'local') {
      clauses.push(`its only disks are on ${node.name}, which is ${state}`);
    } else {
      clauses.push(`its ${role} node ${node.name} is ${state}`);
    }
  }
  return clauses.join(', and ');
}

function describeRepairNodeState({ state, isFenced, offlineBy }: RepairNode): string {
  if (isFenced) return 'known to be off, but not marked offline yet';

  const isUpDuringOfflineJob = state === 'offline-running' && offlineBy !== undefined;
  return isUpDuringOfflineJob ? `up, but job ${offlineBy} is marking it offline` : STATE_TEXTS[state];
}

/** Advises waiting for the node's offline job, if it has one. Until that job ends, there is nothing to readmit. */
export function adviseWaitForOfflineJob({ offlineBy }: RepairNode): Remedy {
  if (offlineBy === undefined) return [];
  return advise(`Wait for job ${offlineBy} to end. To see it, run`, shell`gnt-job info ${offlineBy}`);
}

function blockUnlistedNode(role: 'primary' | 'secondary', name: string): InstanceDiagnosis {
  const detail = name === '' ? 'Ganeti names none' : `Ganeti does not list ${name}`;
  const remedy = advise('Run', 'gnt-cluster verify');
  return toBlockedDiagnosis('node-unknown', `its ${role} node is unknown (${detail})`, remedy);
}

/**
 * Returns the diagnosis, with advice for the administrator, for an instance whose node states allow no safe
 * repair.
 */
function blockByNodes(
  rule: RepairBlockReason,
  fault: string,
  primary: RepairNode,
  secondary: RepairNode,
): InstanceDiagnosis {
  if (rule === 'last-copy') {
    const flag = secondary.state === 'drained' ? 'drained=no' : 'vm-capable=yes';
    const remedy = advise(
      `To start it on ${secondary.name} instead, run`,
      shell`gnt-node modify --${flag} ${secondary.name}`,
    );
    return toBlockedDiagnosis(rule, fault, [...adviseReturnOfNode(primary), ...remedy]);
  }

  const blockingState = rule === 'node-running' ? 'offline-running' : 'unknown';
  const node = primary.state === blockingState ? primary : secondary;
  const { name, isFenced } = node;
  if (isFenced) {
    return toBlockedDiagnosis(rule, fault, advise('If this lasts, run', shell`gnt-ha why ${name}`));
  }

  if (rule === 'node-running') {
    return toBlockedDiagnosis(rule, fault, [
      ...adviseWaitForOfflineJob(node),
      ...advise(`If ${name} is healthy, run`, shell`gnt-ha readmit --bring-back ${name}`),
      ...advise('Otherwise, once the other nodes have quorum without it, run', shell`gnt-ha fence ${name}`),
    ]);
  }
  return toBlockedDiagnosis(rule, fault, [
    ...advise(`Bring ${name} back if you can.`),
    ...adviseFenceOrRecover(name),
  ]);
}
