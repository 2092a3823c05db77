// Derives the state of an instance from the nodes' answers and from its jobs.

import type { ConfiguredInstance } from '../../ganeti/instances.ts';
import type { QemuState } from '../../ganeti/qmp.ts';
import type {
  Guest,
  GuestProcessState,
  InstanceState,
  MigrationCleanupPlan,
  NodeGuestsReport,
} from '../facts.ts';

/** Everything that is known about one instance. */
export interface InstanceStateFacts {
  readonly instance: Pick<ConfiguredInstance, 'name' | 'template' | 'adminState' | 'primary' | 'secondaries'>;
  /** The instance's processes on all nodes that answered. */
  readonly guests: readonly Guest[];
  /** The answer of each node, by node name. */
  readonly answers: ReadonlyMap<string, NodeGuestsReport>;
  /** The nodes with `no-reply` in `answers`. */
  readonly unanswered: readonly string[];
  /** The nodes that are offline in Ganeti, which no job reaches. */
  readonly offline: ReadonlySet<string>;
  /**
   * The nodes that are online in Ganeti but do not answer. Any such node makes Ganeti's migration cleanup
   * fail.
   */
  readonly missing: readonly string[];
  /** The id of an unfinished job that works on the instance and changes more than tags. */
  readonly job: number | undefined;
  /**
   * Set if the instance's admin state is `up`, but a job has stopped the guest or deactivated its disks. If
   * that job was a `shutdown --no-remember`, `stop` is its id.
   */
  readonly endedByJob?: { readonly stop: number | undefined };
  /**
   * The first migration that has failed since the instance last moved. If `target` is undefined, the guest
   * may have been sent to any node.
   */
  readonly failedMigration: { readonly job: number; readonly target: string | undefined } | undefined;
  /** The ganeti-ha job that may have left the guest paused. See `findJobThatLeftGuestPaused`. */
  readonly unfinished?: JobThatLeftGuestPaused | undefined;
}

/** A migration or failed start by ganeti-ha that may have left the guest paused. */
export interface JobThatLeftGuestPaused {
  readonly kind: 'migration' | 'failed-start';
  readonly job: number;
}

const TRANSFER_STATUSES = ['setup', 'active', 'pre-switchover', 'device', 'cancelling', 'wait-unplug'];

/** Maps QEMU's run state and migration status to an activity (qapi/run-state.json, qapi/migration.json). */
export function toGuestProcessState({ status, migration = '' }: QemuState): GuestProcessState {
  if (migration.startsWith('postcopy')) return 'postcopy';
  if (status === 'inmigrate') return 'receiving';
  if (status === 'finish-migrate' || TRANSFER_STATUSES.includes(migration)) return 'sending';

  // Require a completed migration, because QEMU also shows `postmigrate` after the failed migration of a
  // paused guest, which has run on no other node.
  if (status === 'postmigrate' && migration === 'completed') return 'sent';

  return status === 'running' ? 'running' : 'paused';
}

/**
 * Whether a QEMU process belongs to a migration, but does not run the guest:
 * - a target that has not received the guest yet
 * - a source that has already sent the guest
 *
 * Such a process may be killed without an administrator's consent.
 */
export function isMigrationLeftover({ activity }: Guest): boolean {
  return activity === 'receiving' || activity === 'sent';
}

/**
 * Returns the processes that may have the guest's current memory: all except a migration's unfinished target
 * and its finished source.
 */
function listOwners({ guests }: InstanceStateFacts): readonly Guest[] {
  return guests.filter((guest) => !isMigrationLeftover(guest));
}

function isExecuting({ activity }: Guest): boolean {
  return activity === 'running' || activity === 'listed';
}

/**
 * Decides the state of an instance. Ganeti's configuration only says where it should run: a migration
 * continues if its job dies, and the guest then runs where Ganeti does not expect it.
 */
export function decideInstanceState(facts: InstanceStateFacts): InstanceState {
  const { instance, guests, job } = facts;

  const owners = listOwners(facts);
  if (isRunningTwice(owners, facts)) {
    const nodes = owners.map(({ node }) => node);
    return { kind: 'twice', nodes, because: `it runs on ${nodes.join(' and on ')} at the same time` };
  }

  const [guest] = guests;
  const isOnlyOnPrimary = guests.length === 1 && guest?.node === instance.primary;
  if (isOnlyOnPrimary && isExecuting(guest)) {
    return findOpenMirror(guest, facts) ?? toRunningState(guest);
  }

  // If our migration has left the guest paused, `paused` takes precedence over `busy`. A `busy` guest is not
  // resumed until its current job ends, which can take hours for a backup or a resync.
  const isFrozenOnPrimary = isOnlyOnPrimary && isFrozen(guest, facts);
  if (job !== undefined && !isFrozenOnPrimary) {
    return { kind: 'busy', because: `job ${job} works on it`, job, isAbsent: isUnexpectedlyDown(facts) };
  }

  const stopJob = facts.endedByJob?.stop;
  if (stopJob !== undefined) return { kind: 'user-down', job: stopJob };
  if (isOnlyOnPrimary && guest.activity === 'paused') return decidePaused(guest, facts);

  const unknown = findMissingAnswer(facts, owners);
  if (unknown !== undefined) return unknown;

  return guests.length === 0 ? decideWithoutGuest(facts) : decideInterruptedMigration(facts, owners);
}

function toRunningState({ hasRuntime, diskFailures }: Guest): InstanceState {
  const running = { kind: 'running', hasRuntime: hasRuntime !== false } as const;
  return diskFailures?.length ? { ...running, diskFailures } : running;
}

/**
 * Decides the state of a guest that is paused on its primary node. QEMU does not say who has paused it, so
 * only a pause that one of our own jobs explains is undone.
 */
function decidePaused(guest: Guest, facts: InstanceStateFacts): InstanceState {
  const { node, detail } = guest;
  const job = facts.unfinished?.job;

  // Scenario: `a-guest-that-our-migration-has-frozen-is-woken`.
  if (isFrozen(guest, facts)) {
    const because = `the migration of job ${job} has left it paused on ${node}`;
    return { kind: 'paused', because, frozenOn: node };
  }

  // Ganeti starts QEMU paused, and then sets up its network, passwords and memory. A failed start may have
  // skipped those steps, so its process is killed instead of resumed.
  // Scenario: `a-process-that-our-failed-start-has-left-is-ended`.
  if (detail === 'prelaunch' && facts.unfinished?.kind === 'failed-start') {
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
 * Whether one of our migrations has left the guest paused.
 *
 * The target inherits the source's command line, so it stays paused if the guest was once started with
 * `--paused` (Ganeti issue 1234). With `migration_mode=non-live`, Ganeti never resumes the target either.
 */
function isFrozen({ detail }: Guest, { unfinished }: InstanceStateFacts): boolean {
  return detail === 'paused' && unfinished?.kind === 'migration';
}

/** Whether the guest should run, but no process runs it. A guest that is being migrated counts as running. */
function isUnexpectedlyDown({ instance, guests, answers }: InstanceStateFacts): boolean {
  const answer = answers.get(instance.primary);
  const isUserDown = answer?.kind === 'answered' && answer.userDown?.has(instance.name) === true;
  const isRunning = guests.some((guest) => isExecuting(guest) || isTransferring(guest));
  return instance.adminState === 'up' && !isUserDown && !isRunning;
}

function isTransferring({ activity }: Guest): boolean {
  return activity === 'sending' || activity === 'postcopy';
}

/**
 * Returns `interrupted` if a migration's job has died and left both ends of the mirror primary. At the next
 * short loss of the link DRBD would detect a split brain, and the mirror would never connect again.
 * Scenario: `a-mirror-with-two-primary-ends-is-cleaned-up`.
 */
function findOpenMirror(
  { hasTwoPrimaries }: Guest,
  { instance, job, offline, missing }: InstanceStateFacts,
): InstanceState | undefined {
  // Plan no `migrate --cleanup` if the primary or secondary node is offline. The cleanup needs both nodes, so
  // waiting for it would block the instance's repair.
  const hasOfflineNode = [instance.primary, ...instance.secondaries].some((node) => offline.has(node));
  if (hasTwoPrimaries !== true || job !== undefined || hasOfflineNode) return undefined;

  const because = 'a migration has lost its job: both ends of its mirror are primary';
  return planCleanup(because, { adopt: undefined, kill: [] }, missing);
}

/**
 * Returns the state `interrupted` with the cleanup `plan`. The plan is left out while an online node does not
 * answer, because Ganeti's migration cleanup would then fail.
 */
function planCleanup(
  because: string,
  plan: MigrationCleanupPlan,
  silentNodes: readonly string[],
): InstanceState {
  const [node] = silentNodes;
  if (node === undefined) return { kind: 'interrupted', because, remedy: plan };

  return {
    kind: 'interrupted',
    because: `${because}; first ${node} must answer, or be offline`,
    remedy: undefined,
  };
}

/**
 * Whether the guest runs on two nodes at once.
 *
 * During a migration or another job, two reported processes are not proof. The nodes answer at different
 * moments, and some hypervisors list both ends of a migration.
 */
function isRunningTwice(owners: readonly Guest[], { job, offline }: InstanceStateFacts): boolean {
  if (owners.length < 2) return false;

  // A second process on an offline node cannot be part of a running job, because jobs skip offline nodes.
  if (owners.some(({ node }) => offline.has(node))) return true;

  return job === undefined && owners.filter(isExecuting).length > 1;
}

/** Returns `unknown` if the guest may run on a node, or in a QEMU, that did not answer. */
function findMissingAnswer(facts: InstanceStateFacts, owners: readonly Guest[]): InstanceState | undefined {
  const silentQemu = facts.guests.find(({ activity }) => activity === 'unknown');
  if (silentQemu !== undefined) {
    return { kind: 'unknown', because: `its state on ${silentQemu.node} is not known: ${silentQemu.detail}` };
  }

  for (const node of listPossibleNodes(facts, owners)) {
    const answer = facts.answers.get(node);
    if (answer?.kind === 'no-reply') return explainSilentNode(facts, node, answer);
  }
  return undefined;
}

function explainSilentNode(
  { failedMigration }: InstanceStateFacts,
  node: string,
  answer: Extract<NodeGuestsReport, { kind: 'no-reply' }>,
): InstanceState {
  if (answer.servesOtherMaster === true) {
    return { kind: 'unknown', because: `it may run on ${node}, which rejects this master`, rejectedBy: node };
  }

  const migration = failedMigration === undefined ? '' : ` after the migration of job ${failedMigration.job}`;
  const because = `it may run on ${node}${migration}, and that node does not answer: ${answer.message}`;
  return { kind: 'unknown', because };
}

/**
 * Returns the unreachable nodes that may be running the guest.
 *
 * An unreachable primary node counts even if the instance is marked as down. `shutdown --ignore-offline` sets
 * that mark without stopping the guest.
 */
export function listUnreachablePossibleHosts(facts: InstanceStateFacts): readonly string[] {
  const possible = listPossibleNodes(facts, listOwners(facts));
  return facts.unanswered.filter((node) => node === facts.instance.primary || possible.includes(node));
}

/**
 * Whether an unreachable node would block the failover if the guest's primary node died now.
 *
 * Example: the target of a failed migration does not answer, so the guest might be running there.
 * Scenario: `a-silent-target-of-a-migration-ends-the-protection`.
 * Scenario: `a-node-that-may-serve-another-master-ends-the-protection`.
 */
export function mayRunOnUnresponsiveNode(facts: InstanceStateFacts): boolean {
  return listUnreachablePossibleHosts({ ...facts, guests: [] }).some(
    (node) => node !== facts.instance.primary,
  );
}

/** Returns the nodes that must answer before the state of the instance is known. */
function listPossibleNodes(facts: InstanceStateFacts, owners: readonly Guest[]): readonly string[] {
  const { instance, answers, unanswered } = facts;
  if (owners.length > 0) return [instance.primary];

  // After a cluster split, a node may obey another master. That master may have started the guest there.
  const forked = unanswered.filter((node) => {
    const answer = answers.get(node);
    return answer?.kind === 'no-reply' && answer.servesOtherMaster === true;
  });
  return [...listKnownPlaces(facts), ...forked];
}

/** Returns the nodes to which this master may have sent the guest. */
function listKnownPlaces({
  instance,
  guests,
  unanswered,
  failedMigration,
}: InstanceStateFacts): readonly string[] {
  const { primary, secondaries, adminState, template } = instance;

  // Only a migration can move a guest without Ganeti's knowledge. If nothing points to a migration, only the
  // primary node matters, so that an unrelated node which is switched off does not block the failover.
  const mayHaveMigrated = guests.length > 0 || failedMigration !== undefined;
  if (!mayHaveMigrated) return adminState === 'up' ? [primary] : [];

  if (template === 'drbd') return [primary, ...secondaries];
  return failedMigration?.target === undefined ? unanswered : [primary, failedMigration.target];
}

/** Decides how to clean up the processes of a migration that has lost its job. */
function decideInterruptedMigration(facts: InstanceStateFacts, owners: readonly Guest[]): InstanceState {
  const { guests } = facts;
  const processes = guests.map(({ node, detail }) => `${detail} on ${node}`).join(', ');
  const because = `a migration has lost its job: ${processes}`;

  // Kill the migration's target before its source. A surviving target could still start the guest, on a node
  // where Ganeti does not expect it.
  const targets = guests.filter(({ activity }) => activity === 'receiving');
  const sources = guests.filter(({ activity }) => activity === 'sent');
  const kill = [...targets, ...sources].map(({ node }) => node);
  const killOnly = { adopt: undefined, kill };

  if (guests.some(isTransferring)) {
    const mustAbort = guests.some(isTransferOverdue) && kill.length > 0;
    return { kind: 'interrupted', because, remedy: mustAbort ? killOnly : undefined };
  }

  const [owner] = owners;
  if (owner === undefined) return { kind: 'interrupted', because, remedy: killOnly };

  // Scenario: `a-frozen-guest-whose-migration-lost-its-master-is-adopted-and-woken`.
  const hasGuest = owner.activity === 'running' || isFrozen(owner, facts);
  const isOnPrimary = owner.node === facts.instance.primary;
  const canStay = isOnPrimary || canAdopt(owner.node, facts);
  if (owners.length > 1 || !hasGuest || !canStay) {
    return { kind: 'unknown', because: `its processes are in an unexpected state: ${processes}` };
  }
  if (isOnPrimary) return { kind: 'interrupted', because, remedy: killOnly };

  // The guest has arrived on the migration's target. Kill the source QEMU only if `migrate --cleanup` can
  // record the new primary node right away. Otherwise ganeti-watcher would find no process on the old primary
  // node, and start the guest a second time.
  return planCleanup(because, { adopt: owner.node, kill }, facts.missing);
}

/**
 * The time after which a migration that continues without its Ganeti job is aborted. The limit is generous,
 * because the guest keeps running meanwhile. It is needed because the migration of a guest that changes its
 * memory quickly may never finish.
 */
const MAX_TRANSFER_MS = 600_000;

function isTransferOverdue({ activity, transferMs = 0 }: Guest): boolean {
  return activity === 'sending' && transferMs > MAX_TRANSFER_MS;
}

/** Whether Ganeti can make `node` the instance's primary node. */
function canAdopt(node: string, { instance, offline }: InstanceStateFacts): boolean {
  const hasLocalDisks = instance.template === 'plain' || instance.template === 'file';
  if (offline.has(node) || hasLocalDisks) return false;

  return instance.template !== 'drbd' || instance.secondaries.includes(node);
}

/** Decides the state of an instance that is known to run on no node. */
function decideWithoutGuest({ instance, answers, missing, endedByJob }: InstanceStateFacts): InstanceState {
  const { name, primary, secondaries, adminState } = instance;
  if (adminState !== 'up') return { kind: 'stopped' };

  const answer = answers.get(primary);
  if (answer === undefined) return { kind: 'unknown', because: `its primary node ${primary} was not asked` };
  if (answer.kind !== 'answered') return { kind: 'down' };

  if (answer.userDown === undefined) {
    const because = `it does not run, and ${primary} cannot tell whether its user shut it down`;
    return { kind: 'unknown', because };
  }
  if (answer.userDown.has(name)) return { kind: 'user-down' };

  // Scenario: `a-guest-whose-reboot-ends-its-qemu-is-started-at-once`.
  const isOrderly = answer.poweredOff?.includes(name) === true && endedByJob === undefined;
  const orderlyEnd = answer.exitsAtReboot?.includes(name) ? 'reboot' : 'power-off';
  const waitsFor = secondaries.find((node) => missing.includes(node));
  return { kind: 'down', ...(isOrderly && { orderlyEnd }), ...(waitsFor !== undefined && { waitsFor }) };
}
