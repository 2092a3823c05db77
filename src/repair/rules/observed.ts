// Corrects the diagnosis by node states with what the nodes say about the instance itself.

import { DOCS_DIR } from '../../env/paths.ts';
import type { BadCopy, InstanceState } from '../../instances/facts.ts';
import { describeState, formatStopCopy, isObservedHealthy } from '../../instances/rules/health.ts';
import { describeBadCopy, describeGivenUp, findBadCopy, isOnlyOld } from '../../instances/rules/mirror.ts';
import {
  type BlockReason,
  type Diagnosis,
  OBSERVED_BLOCK_REASONS,
  type RepairInstance,
  type RepairNode,
} from '../facts.ts';

export function isBlockedByObservation(diagnosis: Diagnosis): boolean {
  return diagnosis.kind === 'blocked' && OBSERVED_BLOCK_REASONS.some((rule) => rule === diagnosis.rule);
}

function block(rule: BlockReason, because: string): Diagnosis {
  return { kind: 'blocked', rule, because };
}

const WAITS_FOR_MIRROR = block('resync', 'it moves when its mirror is in sync');

/**
 * `expected`: the diagnosis if the instance ran where Ganeti expects it. Nothing is healthy, and no step is planned,
 * before the nodes have said where it runs.
 */
export function applyObservation(
  expected: Diagnosis,
  instance: RepairInstance,
  primary: RepairNode,
): Diagnosis {
  const { state } = instance.observed;
  if (state.kind === 'twice') {
    const copy = state.nodes.find((node) => node !== instance.primary) ?? instance.primary;
    const remedy = `Ganeti expects it on ${instance.primary}. To end the other copy: ${formatStopCopy(instance.name, copy)}`;
    return block('runs-twice', `${state.because}. ${remedy}`);
  }
  if (state.kind === 'interrupted') return block('migration', state.because);
  if (expected.kind === 'blocked') return expected;
  // Ganeti stops nothing on an offline node. So a step would start the instance a second time.
  if ((state.kind === 'running' || state.kind === 'paused') && primary.state === 'dead') {
    const remedy = `If that node is well, run: gnt-ha readmit ${primary.name}`;
    return block('node-running', `it still runs on ${primary.name}, which is marked offline. ${remedy}`);
  }
  const diagnosis = diagnoseByState(expected, instance, primary, state);
  return state.kind === 'unknown' ? diagnosis : checkPrimaryCopy(diagnosis, instance);
}

function diagnoseByState(
  expected: Diagnosis,
  instance: RepairInstance,
  primary: RepairNode,
  state: Exclude<InstanceState, { kind: 'twice' | 'interrupted' }>,
): Diagnosis {
  switch (state.kind) {
    case 'unknown':
      return block(state.isNodeOff === true ? 'node-off' : 'not-observed', state.because);
    case 'busy':
      // A broken instance waits for the job anyway, and keeps its free resources meanwhile.
      return expected.kind === 'broken' ? expected : block('busy', state.because);
    case 'paused':
      return expected.kind === 'broken'
        ? checkCopy(expected, instance, primary)
        : block('not-running', state.because);
    case 'user-down':
      return diagnoseUserDown(expected, instance, state);
    case 'down': {
      // A move from a drained node would start it, too. The pause does not hold up the failovers of a dead node.
      // During a resync it could move only in some hours, so it is started where it is. But the other end reports a
      // resync also for some seconds after the death of this node.
      const isHeld = primary.noStart?.kind === 'watcher-paused' || instance.observed.mirror === 'syncing';
      return isMove(expected) && (primary.state === 'dead' || !isHeld)
        ? checkCopy(expected, instance, primary)
        : diagnoseDown(expected, primary, state);
    }
    case 'stopped':
    case 'running':
      return expected.kind === 'broken' ? checkCopy(expected, instance, primary) : checkMirror(instance);
  }
}

/**
 * A failover by hand, or a migration without its job, can leave the old copy on the primary node. A start would run on
 * it, and a new mirror would be made from it.
 * Scenario: `an-old-copy-stays-old-after-a-failover-by-hand`.
 */
function checkPrimaryCopy(diagnosis: Diagnosis, instance: RepairInstance): Diagnosis {
  const { name, primary, secondary, observed, mayUseOldCopy } = instance;
  const bad = isToSecondary(diagnosis) ? undefined : findBadCopy(observed, primary);
  if (bad === undefined) return diagnosis;
  // During a resync DRBD reads from the newer copy.
  if (!isOnlyOld(bad) || observed.mirror === 'syncing') return checkBadPrimaryCopy(diagnosis, instance, bad);
  const isSplit = bad.kind === 'outdated' && findBadCopy(observed, secondary)?.kind === 'outdated';
  // No writes are given up as long as the mirror may still be connected: see `decideMirrorJob`.
  if (mayUseOldCopy === true && diagnosis.kind === 'broken' && (isSplit || observed.apart === undefined))
    return diagnosis;
  // Scenario: `a-person-chooses-between-two-copies-with-writes-of-their-own`.
  if (isSplit)
    return block(
      'old-copy',
      `each of its copies has writes that the other lacks, so it is not started or moved. Save both, and then choose one: see "A split brain" in ${DOCS_DIR}/resyncs.md`,
    );
  const remedy = `When ${secondary} is online, run: gnt-instance failover ${name}. Or give up these writes: gnt-ha repair --accept-old-copy ${name}`;
  return block('old-copy', `${describeBadCopy(bad)}: it is not started, and gets no new mirror. ${remedy}`);
}

/** The guest can run as long as DRBD reaches the other copy. But Ganeti makes a new mirror only from the primary node. */
function checkBadPrimaryCopy(
  diagnosis: Diagnosis,
  { name, secondary, observed }: RepairInstance,
  bad: BadCopy,
): Diagnosis {
  if (diagnosis.kind !== 'broken') return diagnosis;
  if (observed.mirror === 'syncing')
    return diagnosis.step === 'start'
      ? diagnosis
      : block('resync', `${describeBadCopy(bad)}; it gets a new mirror when that copy has caught up`);
  const remedy = `When ${secondary} is online, run: gnt-instance failover ${name}`;
  return block('bad-copy', `${describeBadCopy(bad)}: it is not started, and gets no new mirror. ${remedy}`);
}

function isToSecondary(diagnosis: Diagnosis): boolean {
  return diagnosis.kind === 'broken' && (diagnosis.step === 'failover' || diagnosis.step === 'migrate');
}

function isMove(diagnosis: Diagnosis): boolean {
  return diagnosis.kind === 'broken' && diagnosis.step !== 'replace-secondary';
}

/** Ganeti would start it on the other node, because its admin state is `up`. */
function diagnoseUserDown(
  expected: Diagnosis,
  { name }: RepairInstance,
  state: Extract<InstanceState, { kind: 'user-down' }>,
): Diagnosis {
  if (expected.kind === 'healthy') return { kind: 'healthy', because: describeState(state) };
  const why =
    state.job === undefined
      ? 'first ganeti-watcher must record that its user shut it down'
      : `it is not moved, because ${describeState(state)}. To have it moved: gnt-instance shutdown --ignore-offline ${name}`;
  return isMove(expected) ? block('user-down', `${expected.because}; ${why}`) : expected;
}

/** It is started before it gets a new secondary, because copying its disks may take hours. */
function diagnoseDown(
  expected: Diagnosis,
  { name, noStart }: RepairNode,
  { waitsFor, orderlyEnd }: Extract<InstanceState, { kind: 'down' }>,
): Diagnosis {
  const found = `it should run on ${name}, but runs on no node`;
  if (noStart !== undefined)
    return block('not-running', `${found}; it is not started, because ${noStart.because}`);
  // Scenario: `a-guest-that-got-the-power-button-waits-for-the-reboot-of-its-node`.
  if (orderlyEnd === 'power-off')
    return block(
      'not-running',
      `${found}; it was powered off, and has not crashed. So it starts only after a reboot of ${name}, by ganeti-watcher, or by gnt-instance startup`,
    );
  // Three starts would fail, and end the repair. Scenario: `a-killed-guest-waits-for-its-secondary-node`.
  if (waitsFor !== undefined)
    return block('not-running', `${found}; first its secondary node ${waitsFor} must answer, or be offline`);
  const type = expected.kind === 'broken' ? expected.type : 'fix-storage';
  return { kind: 'broken', step: 'start', type, because: found };
}

/**
 * Once the primary node is offline, Ganeti ignores the state of the mirror (instance_migration.py, _ExecFailover). The
 * instance would start on old data, and the new mirror would be made from them.
 * Scenario: `an-instance-does-not-fail-over-to-an-old-copy`.
 */
function checkCopy(expected: Diagnosis, instance: RepairInstance, primary: RepairNode): Diagnosis {
  const { name, template, secondary, mayUseOldCopy, observed } = instance;
  if (template !== 'drbd' || !isToSecondary(expected)) return expected;
  const bad = findBadCopy(observed, secondary);
  if (primary.state !== 'dead') {
    // Ganeti would refuse three times, and that would end the repair. Scenario: `a-drained-node-waits-for-a-long-resync`.
    if (observed.mirror === 'syncing') return WAITS_FOR_MIRROR;
    if (bad === undefined) return expected;
    if (!isOnlyOld(bad)) return block('mirror-behind', `${describeBadCopy(bad)}, so it is not moved`);
    // The good copy is at hand, so nobody is asked.
    const remedy = `To update that copy, run: gnt-instance activate-disks ${name}`;
    return observed.state.kind === 'running'
      ? WAITS_FOR_MIRROR
      : block('mirror-behind', `it does not run, and ${describeBadCopy(bad)}: it is not moved. ${remedy}`);
  }
  const offline = `its primary node ${primary.name} is offline`;
  if (bad === undefined)
    return observed.mirror === 'unknown'
      ? block('not-observed', `${offline}, and the state of its copy on ${secondary} is not known`)
      : expected;
  const found = `${offline}, and ${describeBadCopy(bad)}`;
  // Ganeti would make that copy the primary one, and then fail to start the guest.
  if (!isOnlyOld(bad))
    return block(
      'bad-copy',
      `${found}: no guest can run on that copy. Bring ${primary.name} back, or restore a backup`,
    );
  if (mayUseOldCopy === true)
    return { ...expected, because: `${found}; it fails over all the same, as allowed` };
  const remedy = `Bring ${primary.name} back, or give up these writes: gnt-ha repair --accept-old-copy ${name}`;
  return block('old-copy', `${found}: it does not fail over. ${remedy}`);
}

function checkMirror({ name, primary, secondary, observed }: RepairInstance): Diagnosis {
  const { state, mirror, badCopies = [], givenUp, apart } = observed;
  if (isObservedHealthy(state.kind, mirror)) {
    const runs = `it runs on ${primary}${mirror === 'in-sync' ? ', and its mirror is in sync' : ''}`;
    return { kind: 'healthy', because: state.kind === 'stopped' ? 'it is stopped, as it should be' : runs };
  }
  if (givenUp?.node === secondary && givenUp !== undefined && mirror !== 'syncing') {
    const remedy = `Save what you need from that copy. This then overwrites it: gnt-instance replace-disks -s ${name}`;
    return block('mirror-behind', `${describeGivenUp(givenUp)}. ${remedy}`);
  }
  const bad = badCopies.find(({ kind }) => kind === 'failed') ?? badCopies[0];
  if (bad === undefined)
    return mirror === 'syncing'
      ? block('mirror-behind', 'its mirror is catching up')
      : block('not-observed', `it runs, but ${primary} and ${secondary} do not both report a working mirror`);
  const found = describeBadCopy(bad);
  if (bad.kind === 'failed') {
    const remedy = `When that disk works again, run: gnt-instance replace-disks --auto ${name}`;
    return block('mirror-behind', `${found}, so it has only one copy. ${remedy}`);
  }
  if (bad.node === primary)
    return block('mirror-behind', `${found}, so it depends on the copy on ${secondary}`);
  if (mirror === 'syncing')
    return block('mirror-behind', `its copy on ${secondary} is catching up; it could not fail over now`);
  if (state.kind === 'stopped')
    return block(
      'mirror-behind',
      `it is stopped, and ${found}. To update that copy, run: gnt-instance activate-disks ${name}`,
    );
  const refusal = `. DRBD has stopped connecting. For the reason, run on both nodes: dmesg | grep drbd`;
  return block(
    'mirror-behind',
    `${found}; it could not fail over now${apart === 'stand-alone' ? refusal : ''}`,
  );
}
