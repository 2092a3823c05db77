// The one function that turns the answers of the nodes into the state of an instance.

import type { ConfiguredInstance } from '../../ganeti/instances.ts';
import type { QemuState } from '../../ganeti/qmp.ts';
import type { Activity, CleanupPlan, Guest, InstanceState, NodeAnswer } from '../facts.ts';

/** Everything that is known about one instance. */
export interface Sighting {
  readonly instance: Pick<ConfiguredInstance, 'name' | 'template' | 'adminState' | 'primary' | 'secondaries'>;
  /** Its processes, on all nodes that answered. */
  readonly guests: readonly Guest[];
  /** Key: name of the node. */
  readonly answers: ReadonlyMap<string, NodeAnswer>;
  /** The nodes with `no-reply` in `answers`. */
  readonly unanswered: readonly string[];
  /** Nodes that are offline in Ganeti. No job reaches them. */
  readonly offline: ReadonlySet<string>;
  /** Nodes without an answer that are still online in Ganeti. Its cleanup of a migration fails because of them. */
  readonly missing: readonly string[];
  /** An unfinished job that works on it, and changes more than tags. */
  readonly job: number | undefined;
  /** It should run, and a job has stopped it or deactivated its disks. `stop`: see `findForgottenStop`. */
  readonly endedByJob?: { readonly stop: number | undefined };
  /** The migrations that have failed since its last move. Without a target, any node may have been one. */
  readonly failedMigration: { readonly job: number; readonly target: string | undefined } | undefined;
  /** See `findUnfinishedWork`. */
  readonly unfinished?: UnfinishedWork | undefined;
}

/** A job of ganeti-ha after which the guest should run, but has not been seen running. */
export interface UnfinishedWork {
  readonly kind: 'migration' | 'failed-start';
  readonly job: number;
}

const TRANSFER_STATUSES = ['setup', 'active', 'pre-switchover', 'device', 'cancelling', 'wait-unplug'];

/** Reads QEMU's `RunState` and `MigrationStatus` (qapi/run-state.json, qapi/migration.json). */
export function toActivity({ status, migration = '' }: QemuState): Activity {
  if (migration.startsWith('postcopy')) return 'postcopy';
  if (status === 'inmigrate') return 'receiving';
  if (status === 'finish-migrate' || TRANSFER_STATUSES.includes(migration)) return 'sending';
  // A paused guest also has this status after a migration that failed. Then it has run on no other node.
  if (status === 'postmigrate' && migration === 'completed') return 'sent';
  return status === 'running' ? 'running' : 'paused';
}

/** Such a process does not run the guest. No other kind is ever killed without a person. */
export function isLeftover({ activity }: Guest): boolean {
  return activity === 'receiving' || activity === 'sent';
}

/**
 * Decides the state of an instance. Ganeti's configuration only says where it should run. A migration goes on without
 * its job, and then the guest runs where Ganeti does not expect it.
 */
export function decideInstanceState(sighting: Sighting): InstanceState {
  const { instance, guests, job } = sighting;
  const owners = guests.filter((guest) => !isLeftover(guest));
  if (isRunningTwice(owners, sighting)) {
    const nodes = owners.map(({ node }) => node);
    return { kind: 'twice', nodes, because: `it runs on ${nodes.join(' and on ')} at the same time` };
  }
  const [only] = guests;
  const isAtHome = guests.length === 1 && only?.node === instance.primary;
  if (isAtHome && (only.activity === 'running' || only.activity === 'listed')) {
    return findOpenMirror(only, sighting) ?? { kind: 'running', hasRuntime: only.hasRuntime !== false };
  }
  // A later job, such as a backup or a new mirror, could keep a frozen guest waiting for hours.
  if (job !== undefined && !(isAtHome && isFrozen(only, sighting))) {
    return { kind: 'busy', because: `job ${job} works on it`, job, isAbsent: isMissed(sighting) };
  }
  const stop = sighting.endedByJob?.stop;
  if (stop !== undefined) return { kind: 'user-down', job: stop };
  if (isAtHome && only.activity === 'paused') return decidePaused(only, sighting);
  return findMissingAnswer(sighting, owners) ?? decideByAnswers(sighting, owners);
}

/** QEMU's status does not say who has stopped the guest. Only what ganeti-ha has caused itself is undone. */
function decidePaused(guest: Guest, sighting: Sighting): InstanceState {
  const { node, detail } = guest;
  const { kind, job } = sighting.unfinished ?? {};
  // Scenario: `a-guest-that-our-migration-has-frozen-is-woken`.
  if (isFrozen(guest, sighting)) {
    return {
      kind: 'paused',
      because: `the migration of job ${job} has left it paused on ${node}`,
      frozenOn: node,
    };
  }
  // Ganeti starts each QEMU paused, and then sets up its network, passwords and memory. Those steps may be missing, so
  // this process is not woken. Scenario: `a-process-that-our-failed-start-has-left-is-ended`.
  if (detail === 'prelaunch' && kind === 'failed-start') {
    const because = `the failed start of job ${job} has left a process on ${node} that has never run the guest`;
    return { kind: 'interrupted', because, remedy: { adopt: undefined, kill: [node] } };
  }
  return { kind: 'paused', because: `${describePause(guest)} (status ${detail})` };
}

function describePause({ node, detail }: Guest): string {
  switch (detail) {
    case 'io-error':
      return `QEMU on ${node} has stopped it after an error of its disk`;
    case 'paused':
      return `somebody has paused it on ${node}; QEMU reports no disk error`;
    case 'prelaunch':
      return `it was started on ${node} with --paused, or its start was not completed`;
    default:
      return `QEMU on ${node} has stopped it`;
  }
}

/**
 * The target of a migration gets the command line of the source. So it stays paused if the guest was once started with
 * `--paused` (Ganeti issue 1234). With `migration_mode=non-live` Ganeti pauses the source, and never wakes the target.
 */
function isFrozen({ detail }: Guest, { unfinished }: Sighting): boolean {
  return detail === 'paused' && unfinished?.kind === 'migration';
}

/** Whether it should run, and no process runs the guest. A guest that migrates goes on running. */
function isMissed({ instance: { name, adminState, primary }, guests, answers }: Sighting): boolean {
  const answer = answers.get(primary);
  const isUserDown = answer?.kind === 'answered' && answer.userDown?.has(name) === true;
  const runs = guests.some(({ activity }) => ['running', 'listed', 'sending', 'postcopy'].includes(activity));
  return adminState === 'up' && !isUserDown && !runs;
}

/**
 * A migration makes both ends of a mirror primary, and ends that as its last step. If its job dies, they stay so. At
 * the next short loss of the link DRBD finds a split brain, and the mirror never connects again.
 * Scenario: `a-mirror-with-two-primary-ends-is-cleaned-up`.
 */
function findOpenMirror(
  { hasTwoPrimaries }: Guest,
  { instance, job, offline, missing }: Sighting,
): InstanceState | undefined {
  // Ganeti's cleanup needs both nodes. The repair of an offline node must not wait for it.
  const isOffline = [instance.primary, ...instance.secondaries].some((node) => offline.has(node));
  if (hasTwoPrimaries !== true || job !== undefined || isOffline) return undefined;
  const because = 'a migration has lost its job: both ends of its mirror are primary';
  return planCleanup(because, { adopt: undefined, kill: [] }, missing);
}

/** Ganeti's cleanup asks all online nodes, and fails if one does not answer. */
function planCleanup(because: string, remedy: CleanupPlan, [node]: Sighting['missing']): InstanceState {
  const wait = node === undefined ? '' : `; first ${node} must answer, or be offline`;
  return { kind: 'interrupted', because: because + wait, remedy: node === undefined ? remedy : undefined };
}

/**
 * The nodes answer at different moments, and some hypervisors list both ends of a migration. So two processes prove
 * nothing while a transfer or a job goes on. The exception is a node that no job reaches.
 */
function isRunningTwice(owners: readonly Guest[], { job, offline }: Sighting): boolean {
  if (owners.length < 2) return false;
  if (owners.some(({ node }) => offline.has(node))) return true;
  const writers = owners.filter(({ activity }) => activity === 'running' || activity === 'listed');
  return job === undefined && writers.length > 1;
}

/** Returns `unknown` if the guest may run on a node, or in a QEMU, that did not answer. */
function findMissingAnswer(sighting: Sighting, owners: readonly Guest[]): InstanceState | undefined {
  const { answers, guests, failedMigration } = sighting;
  const unasked = guests.find(({ activity }) => activity === 'unknown');
  if (unasked !== undefined) {
    return { kind: 'unknown', because: `its state on ${unasked.node} is not known: ${unasked.detail}` };
  }
  for (const node of listPossibleNodes(sighting, owners)) {
    const answer = answers.get(node);
    if (answer?.kind !== 'no-reply') continue;
    if (answer.servesOtherMaster === true) {
      return {
        kind: 'unknown',
        because: `it may run on ${node}, which rejects this master`,
        rejectedBy: node,
      };
    }
    if (answer.isOff === true && guests.length === 0 && failedMigration === undefined) {
      return { kind: 'unknown', because: `its node ${node} is powered off`, isNodeOff: true };
    }
    const migration =
      failedMigration === undefined ? '' : ` after the migration of job ${failedMigration.job}`;
    const because = `it may run on ${node}${migration}, and that node does not answer: ${answer.message}`;
    return { kind: 'unknown', because };
  }
  return undefined;
}

/** The primary node counts also for an instance that is marked as down: `shutdown --ignore-offline` stops nothing. */
export function listUnseenNodes(sighting: Sighting): readonly string[] {
  const { instance, guests, unanswered } = sighting;
  const possible = listPossibleNodes(
    sighting,
    guests.filter((guest) => !isLeftover(guest)),
  );
  return unanswered.filter((node) => node === instance.primary || possible.includes(node));
}

/**
 * Whether the death of its primary node would leave the guest unknown, because another node that may run it is silent.
 * Scenario: `a-silent-target-of-a-migration-ends-the-protection`.
 * Scenario: `a-node-that-may-serve-another-master-ends-the-protection`.
 */
export function mayRunOnSilentNode(sighting: Sighting): boolean {
  return listUnseenNodes({ ...sighting, guests: [] }).some((node) => node !== sighting.instance.primary);
}

/** Returns the nodes whose answers are needed. The other side of a fork may run any guest that was not found. */
function listPossibleNodes(sighting: Sighting, owners: readonly Guest[]): readonly string[] {
  const { instance, answers, unanswered } = sighting;
  if (owners.length > 0) {
    return [instance.primary];
  }

  const forked = unanswered.filter((node) => {
    const answer = answers.get(node);
    return answer?.kind === 'no-reply' && answer.servesOtherMaster === true;
  });
  return [...listKnownPlaces(sighting), ...forked];
}

/**
 * Returns the nodes to which this master may have sent the guest. Only a migration takes a guest to another node behind
 * Ganeti's back. Without a trace of one, a node that is switched off must not hold up all failovers.
 */
function listKnownPlaces({ instance, guests, unanswered, failedMigration }: Sighting): readonly string[] {
  const { primary, secondaries, adminState, template } = instance;
  const hasTrace = guests.length > 0 || failedMigration !== undefined;
  if (!hasTrace) return adminState === 'up' ? [primary] : [];
  if (template === 'drbd') return [primary, ...secondaries];
  return failedMigration?.target === undefined ? unanswered : [primary, failedMigration.target];
}

function decideByAnswers(sighting: Sighting, owners: readonly Guest[]): InstanceState {
  const { guests } = sighting;
  if (guests.length === 0) return decideWithoutGuest(sighting);
  const found = guests.map(({ node, detail }) => `${detail} on ${node}`).join(', ');
  const interrupted = { kind: 'interrupted', because: `a migration has lost its job: ${found}` } as const;
  // The target first. If it were still to start, the guest would run with nobody expecting it.
  const kill = ['receiving', 'sent'].flatMap((activity) =>
    guests.flatMap((guest) => (guest.activity === activity ? [guest.node] : [])),
  );
  if (guests.some(({ activity }) => activity === 'sending' || activity === 'postcopy')) {
    const isEndless = guests.some((guest) => guest.activity === 'sending' && isOverdue(guest));
    return { ...interrupted, remedy: isEndless && kill.length > 0 ? { adopt: undefined, kill } : undefined };
  }
  const [owner, ...others] = owners;
  if (owner === undefined) return { ...interrupted, remedy: { adopt: undefined, kill } };
  const isAtHome = owner.node === sighting.instance.primary;
  // Scenario: `a-frozen-guest-whose-migration-lost-its-master-is-adopted-and-woken`.
  const hasGuest = owner.activity === 'running' || isFrozen(owner, sighting);
  if (others.length > 0 || !hasGuest || !(isAtHome || canAdopt(owner.node, sighting))) {
    return { kind: 'unknown', because: `its processes are in an unexpected state: ${found}` };
  }
  if (isAtHome) return { ...interrupted, remedy: { adopt: undefined, kill } };
  // Until Ganeti knows the new primary node, only the process on the source keeps ganeti-watcher from a second start.
  return planCleanup(interrupted.because, { adopt: owner.node, kill }, sighting.missing);
}

/** The guest runs during a transfer, so waiting costs nothing. But a guest that writes fast may never arrive. */
const MAX_TRANSFER_MS = 600_000;

function isOverdue({ transferMs = 0 }: Guest): boolean {
  return transferMs > MAX_TRANSFER_MS;
}

/** Whether Ganeti can make this node the primary node. */
function canAdopt(node: string, { instance: { template, secondaries }, offline }: Sighting): boolean {
  if (offline.has(node) || template === 'plain' || template === 'file') return false;
  return template !== 'drbd' || secondaries.includes(node);
}

function decideWithoutGuest({ instance, answers, missing, endedByJob }: Sighting): InstanceState {
  const { name, primary, secondaries, adminState } = instance;
  if (adminState !== 'up') return { kind: 'stopped' };
  const answer = answers.get(primary);
  if (answer === undefined) return { kind: 'unknown', because: `its primary node ${primary} was not asked` };
  if (answer.kind !== 'answered') return { kind: 'down' };
  if (answer.userDown === undefined) {
    return {
      kind: 'unknown',
      because: `it does not run, and ${primary} cannot tell whether its user shut it down`,
    };
  }
  if (answer.userDown.has(name)) return { kind: 'user-down' };
  const isOrderly = answer.poweredOff?.includes(name) === true && endedByJob === undefined;
  // Scenario: `a-guest-whose-reboot-ends-its-qemu-is-started-at-once`.
  const orderlyEnd = answer.exitsAtReboot?.includes(name) ? 'reboot' : 'power-off';
  const waitsFor = secondaries.find((node) => missing.includes(node));
  return { kind: 'down', ...(isOrderly && { orderlyEnd }), ...(waitsFor !== undefined && { waitsFor }) };
}
