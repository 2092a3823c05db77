// Corrects the diagnosis by node states with what the nodes say about the instance itself.

import { adviseProof } from '../../cluster/rules/dead.ts';
import { DOCS_DIR } from '../../env/paths.ts';
import type { BadCopy, InstanceState } from '../../instances/facts.ts';
import { describeState, formatStopCopy, isObservedHealthy } from '../../instances/rules/health.ts';
import { describeBadCopy, describeGivenUp, findBadCopy, isOnlyOld } from '../../instances/rules/mirror.ts';
import { advise, type Remedy } from '../../problems/remedy.ts';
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

/** `because` says what is wrong, and `remedy` what to do about it. */
export function block(rule: BlockReason, because: string, remedy: Remedy): Diagnosis {
  return { kind: 'blocked', rule, because, remedy };
}

export function adviseReturn(node: string): Remedy {
  return advise(`Boot ${node}, then run`, `gnt-ha readmit --bring-back ${node}`);
}

function adviseOldCopy(instance: string): Remedy {
  return advise(
    'If that node is lost for good, this gives up the newer writes',
    `gnt-ha repair --accept-old-copy ${instance}`,
  );
}

const AWAIT_RESYNC = advise('Wait for the resync to finish.');

const CHECK_NODED = advise('Check that its nodes are up, and that ganeti-noded runs there.');

const WAITS_FOR_MIRROR = block('resync', 'it moves when its mirror is in sync', AWAIT_RESYNC);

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
    const remedy = advise(
      `Ganeti expects it on ${instance.primary}. Kill the other copy at once, and then check its data`,
      formatStopCopy(instance.name, copy),
    );
    return block('runs-twice', state.because, remedy);
  }
  if (state.kind === 'interrupted') {
    return block(
      'migration',
      state.because,
      advise('Do not migrate or start it by hand: ganeti-ha cleans this up.'),
    );
  }
  if (expected.kind === 'blocked') return expected;
  // Ganeti stops nothing on an offline node. So a step would start the instance a second time.
  if ((state.kind === 'running' || state.kind === 'paused') && primary.state === 'dead') {
    const remedy = advise('If that node is healthy, run', `gnt-ha readmit --bring-back ${primary.name}`);
    return block('node-running', `it still runs on ${primary.name}, which is marked offline`, remedy);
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
      return state.isNodeOff
        ? block('node-off', state.because, [...advise(`Boot ${primary.name}.`), ...adviseProof(primary.name)])
        : block(
            'not-observed',
            state.because,
            state.rejectedBy ? advise('Run', `gnt-ha readmit ${state.rejectedBy}`) : CHECK_NODED,
          );
    case 'busy':
      // A broken instance waits for the job anyway, and keeps its free resources meanwhile.
      return expected.kind === 'broken'
        ? expected
        : block(
            'busy',
            state.because,
            advise('Wait for that job. To follow it, run', `gnt-job watch ${state.job}`),
          );
    case 'paused':
      return expected.kind === 'broken'
        ? checkCopy(expected, instance, primary)
        : block(
            'not-running',
            state.because,
            advise('Check its storage, then resume it. See', 'gnt-ha why GNH433'),
          );
    case 'user-down':
      return diagnoseUserDown(expected, instance, state);
    case 'down': {
      // A move from a drained node would start it, too. The pause does not hold up the failovers of a dead node.
      // During a resync it could move only in some hours, so it is started where it is. But the other end reports a
      // resync also for some seconds after the death of this node.
      const isHeld = primary.noStart?.kind === 'watcher-paused' || instance.observed.mirror === 'syncing';
      return isMove(expected) && (primary.state === 'dead' || !isHeld)
        ? checkCopy(expected, instance, primary)
        : diagnoseDown(expected, instance, primary, state);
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
  if (mayUseOldCopy === true && diagnosis.kind === 'broken' && (isSplit || observed.apart === undefined)) {
    return diagnosis;
  }
  // Scenario: `a-person-chooses-between-two-copies-with-writes-of-their-own`.
  if (isSplit) {
    const remedy = advise(
      `Save both copies, then choose one: see "A split brain" in ${DOCS_DIR}/how-to/drbd.md`,
    );
    return block('old-copy', 'each of its copies has writes that the other lacks', remedy);
  }
  const remedy = [
    ...advise(`When ${secondary} is online, run`, `gnt-instance failover ${name}`),
    ...adviseOldCopy(name),
  ];
  return block('old-copy', describeBadCopy(bad), remedy);
}

/** The guest can run as long as DRBD reaches the other copy. But Ganeti makes a new mirror only from the primary node. */
function checkBadPrimaryCopy(
  diagnosis: Diagnosis,
  { name, secondary, observed }: RepairInstance,
  bad: BadCopy,
): Diagnosis {
  if (diagnosis.kind !== 'broken') return diagnosis;
  if (observed.mirror === 'syncing') {
    return diagnosis.step === 'start'
      ? diagnosis
      : block('resync', `${describeBadCopy(bad)}, and is catching up`, AWAIT_RESYNC);
  }
  const remedy = advise(`When ${secondary} is online, run`, `gnt-instance failover ${name}`);
  return block('bad-copy', describeBadCopy(bad), remedy);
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
  const remedy = advise(
    'To have it moved while it stays stopped, run',
    `gnt-instance shutdown --ignore-offline ${name}`,
  );
  return isMove(expected)
    ? block('user-down', `${expected.because}; ${describeState(state)}`, remedy)
    : expected;
}

/** It is started before it gets a new secondary, because copying its disks may take hours. */
function diagnoseDown(
  expected: Diagnosis,
  instance: RepairInstance,
  { name, noStart }: RepairNode,
  { waitsFor, orderlyEnd }: Extract<InstanceState, { kind: 'down' }>,
): Diagnosis {
  const found = `it has stopped running on ${name}`;
  const start = advise('To start it now, run', `gnt-instance startup ${instance.name}`);
  if (noStart !== undefined) {
    const remedy =
      noStart.kind === 'watcher-paused'
        ? start
        : advise(`When ${name} is up and ready, run`, `gnt-ha readmit ${name}`);
    return block('not-running', `it is not started, because ${noStart.because}`, remedy);
  }
  // Scenario: `a-guest-that-got-the-power-button-waits-for-the-reboot-of-its-node`.
  if (orderlyEnd === 'power-off') {
    return block('not-running', 'it was powered off, and has not crashed', start);
  }
  // Three starts would fail, and end the repair. Scenario: `a-killed-guest-waits-for-its-secondary-node`.
  if (waitsFor !== undefined) {
    return block(
      'not-running',
      `it cannot start while its secondary node ${waitsFor} does not answer`,
      CHECK_NODED,
    );
  }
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
    // The good copy is at hand, so nobody is asked.
    return isOnlyOld(bad) && observed.state.kind === 'running'
      ? WAITS_FOR_MIRROR
      : blockByMirror(instance, bad);
  }
  const offline = `its primary node ${primary.name} is offline`;
  if (bad === undefined) {
    return observed.mirror === 'unknown'
      ? block(
          'not-observed',
          `${offline}, and the state of its copy on ${secondary} is not known`,
          CHECK_NODED,
        )
      : expected;
  }
  const found = `${offline}, and ${describeBadCopy(bad)}`;
  // Ganeti would make that copy the primary one, and then fail to start the guest.
  if (!isOnlyOld(bad)) return block('bad-copy', found, adviseReturn(primary.name));
  if (mayUseOldCopy === true) {
    return { ...expected, because: `${found}; a failover to that copy is accepted` };
  }
  return block('old-copy', found, [...adviseReturn(primary.name), ...adviseOldCopy(name)]);
}

function checkMirror(instance: RepairInstance): Diagnosis {
  const { primary, secondary, observed } = instance;
  const { state, mirror, badCopies = [], givenUp } = observed;
  if (isObservedHealthy(state.kind, mirror)) {
    const runs = `it runs on ${primary}${mirror === 'in-sync' ? ', and its mirror is in sync' : ''}`;
    return { kind: 'healthy', because: state.kind === 'stopped' ? 'it is stopped, as it should be' : runs };
  }
  if (givenUp?.node === secondary && givenUp !== undefined && mirror !== 'syncing') {
    const remedy = advise(
      `Save what you need from that copy, then overwrite it: see "A split brain" in ${DOCS_DIR}/how-to/drbd.md`,
    );
    return block('mirror-behind', describeGivenUp(givenUp), remedy);
  }
  const bad = badCopies.find(({ kind }) => kind === 'failed') ?? badCopies[0];
  if (bad !== undefined) return blockByMirror(instance, bad);
  return mirror === 'syncing'
    ? block('mirror-behind', 'its mirror is catching up', AWAIT_RESYNC)
    : block('not-observed', `${primary} and ${secondary} do not both report a working mirror`, CHECK_NODED);
}

function blockByMirror(
  { name, observed: { state, mirror, apart } }: RepairInstance,
  bad: BadCopy,
): Diagnosis {
  const blockWith = (remedy: Remedy) =>
    block('mirror-behind', `${describeBadCopy(bad)}, so it has only one good copy`, remedy);
  if (bad.kind === 'failed') {
    return blockWith(advise('When that disk works again, run', `gnt-instance replace-disks --auto ${name}`));
  }
  if (mirror === 'syncing') return blockWith(AWAIT_RESYNC);
  if (state.kind !== 'running') {
    return blockWith(advise('To update that copy, run', `gnt-instance activate-disks ${name}`));
  }
  return apart === 'stand-alone'
    ? blockWith(advise('DRBD has stopped connecting. For the reason, run', 'dmesg | grep drbd', 'both nodes'))
    : blockWith(advise(`Check that ${bad.node} is up, and that the replication network works.`));
}
