// Records in the CIB which DRBD copies on this node have newer data than their peers, and answers the calls
// of DRBD's fence-peer handler. Both the handler and the node agent run this code.
// See docs/internals/drbd-records.md.

import { type Attempt, DONE, type Failure, failure, type Result } from '../env/attempt.ts';
import { mapWithConcurrencyLimit } from '../env/concurrency.ts';
import type { Env } from '../env/env.ts';
import { DRBD_LOCK_FILE, DRBD_POLICY_LOCK_FILE } from '../env/paths.ts';
import { resumeIoOrSetFencingPolicy } from '../permissions/drbd.ts';
import { deleteProperties } from '../permissions/records.ts';
import { advise, type Remedy } from '../problems/remedy.ts';
import { retireNewerDataRecords, storeAbsenceRecords } from './absence-records.ts';
import {
  type ConfiguredDrbdDevice,
  MAX_PARALLEL_DEVICES,
  queryConfiguredDrbdDevices,
  readDevicesFromProcDrbd,
  saveConnectionHistories,
} from './devices.ts';
import { listDoubtfulDevices } from './doubtful-copies.ts';
import {
  answerFencePeerCall,
  type FencePeerCall,
  listFencePeerCalls,
  reportSuspendedIoAsHealthProblem,
} from './fence-peer-calls.ts';
import { listNodesWithIncompleteRecords, readLocalDrbdState, updateLocalDrbdState } from './local-state.ts';
import { runLocked } from './lock.ts';
import { abortMigrationOfDevice, mustDelayFencePeerForMigration } from './migration.ts';
import { type DrbdSnapshot, observeDrbd, type QuorateSnapshot } from './observe.ts';
import { hasOutlastedPeer, NO_LEASE, SOLE_VOTE_MS } from './rules/lease.ts';
import {
  type DrbdCibState,
  findNewerDataRecord,
  findPeerNewerDataRecord,
  formatNewerDataRecord,
  toComparisonPropertyName,
  toNewerDataPropertyName,
} from './rules/newer-data-records.ts';
import {
  decideFencePeerVerdict,
  type FencePeerVerdict,
  isAwaitingFencePeerVerdict,
  keepBindingSeals,
  type LocalDevice,
  listNewerDataRecordsToStore,
  listObsoleteNewerDataRecords,
  listOwnNewerDataRecords,
  listRecordsBlockingPromotion,
} from './rules/node.ts';
import { CIB_TIMEOUT_MS, type CibFailure, commitCibProperties } from './store.ts';
import { readOriginalUsermodeHelper } from './usermode-helper.ts';
import { syncGuard } from './write-guard.ts';

/**
 * How much work `syncNewerDataRecordsToCib` does.
 * - `handler`: only update the newer-data records and answer fence-peer calls, because guests are waiting.
 * - `all`: also run `syncGuard`, which installs or removes the fence-peer handler.
 */
type SyncScope = 'handler' | 'all';

/**
 * Records in the CIB which DRBD copies on this node are ahead of their peers, answers the pending fence-peer
 * calls, and removes the records of copies that are in sync again.
 *
 * @returns A failure if any work is left, so that the function must be called again.
 */
export async function syncNewerDataRecordsToCib(env: Env, scope: SyncScope): Promise<Attempt> {
  if (scope === 'all') return await runLocked(env, DRBD_POLICY_LOCK_FILE, () => syncAll(env));

  const round = await runLocked(env, DRBD_LOCK_FILE, () => runRound(env, []));
  return round.kind === 'ok' ? round.value.outcome : round;
}

/**
 * Runs a round, and then updates the fence-peer handler and the write guard. The devices' settings are read
 * and changed outside the handler's lock, because `drbdsetup` can hang until a handler has answered.
 */
async function syncAll(env: Env): Promise<Attempt> {
  const configured = await queryConfiguredDrbdDevices(env);
  const round = await runLocked(env, DRBD_LOCK_FILE, () => runRound(env, configured.value ?? []));
  if (round.kind === 'failed') return round;

  const { snapshot, outcome } = round.value;
  const guarded = await syncGuard(env, snapshot, configured);
  return outcome.kind === 'failed' ? outcome : guarded;
}

/** A round that had write quorum. */
interface QuorateRound {
  readonly snapshot: QuorateSnapshot;
  readonly outcome: Attempt;
}

async function runRound(
  env: Env,
  configured: readonly ConfiguredDrbdDevice[],
): Promise<Result<QuorateRound>> {
  const result = await observeDrbd(env, configured);
  if (result.kind === 'failed') return holdDevices(env, result.message);
  const snapshot = result.value;
  const { me, devices, records, writeQuorum } = snapshot;

  saveConnectionHistories(env, readDevicesFromProcDrbd(env) ?? []);
  updateLocalDrbdState(env, {
    duty: snapshot.guardScope,
    unrecorded: snapshot.unrecorded,
    recorded: snapshot.recorded,
    incomplete: snapshot.incomplete,
    absences: snapshot.absences,
    lostAbsences: snapshot.lostAbsences,
    sealed: keepBindingSeals(readLocalDrbdState(env).sealed, snapshot),
    rivals: listRecordsBlockingPromotion(me, devices, records.ahead),
  });

  // A device can be suspended without a pending fence-peer call. Leave such a device alone in two cases:
  // - `drbdsetup` has not shown its policy. That program then hangs, or we run as the fence-peer handler, to
  //   which a device that was just answered may still look suspended.
  // - Our handler is not enabled. The site's own handler may keep the I/O suspended on purpose.
  const mayResume = (records.siteHelper ?? readOriginalUsermodeHelper(env)) !== undefined;
  const waiting = devices.filter(
    (device) => isAwaitingFencePeerVerdict(device) && (device.hasPendingCall || mayResume),
  );
  const answered = await answerDevices(env, snapshot, waiting);
  if (writeQuorum.kind === 'failed') return writeQuorum;

  // A failure ends the round here, because a new write guard would declare this node's records complete.
  const restored = await storeAbsenceRecords(env, snapshot.lostAbsences);
  if (restored.kind === 'failed') return restored;

  const retired = await retireNewerDataRecords(env, records, listObsoleteNewerDataRecords(snapshot));
  const absences = [...snapshot.absences, ...snapshot.lostAbsences, ...(retired.value ?? [])];
  updateLocalDrbdState(env, { absences, lostAbsences: [] });

  // Without the handler a node can write alone unnoticed, so no seal may count when it is enabled again.
  const voidSeals = records.siteHelper === undefined ? records.comparisons.map(toComparisonPropertyName) : [];
  const cleaned = await deleteProperties(env, voidSeals, CIB_TIMEOUT_MS);

  const outcome = [answered, retired, cleaned].find((step) => step.kind === 'failed') ?? DONE;
  return { kind: 'ok', value: { snapshot: { ...snapshot, cluster: writeQuorum.value }, outcome } };
}

/**
 * Keeps all DRBD devices from writing without their peers, for use when this node's state cannot be read.
 * Pending promotions are refused. Suspended I/O stays suspended, and is reported as a problem.
 */
function holdDevices(env: Env, because: string): Failure {
  const calls = listFencePeerCalls(env);
  const suspended = readDevicesFromProcDrbd(env)?.filter(({ isSuspended }) => isSuspended) ?? [];

  refuseCallsExcept(env, calls, suspended);
  reportSuspendedIoAsHealthProblem(
    env,
    new Map(suspended.map((device) => [device, { kind: 'wait', because }])),
  );
  return failure(because);
}

function refuseCallsExcept(
  env: Env,
  calls: readonly FencePeerCall[],
  devices: readonly { minor: number }[],
): void {
  for (const call of calls) {
    const isExcepted = devices.some(({ minor }) => minor === call.minor);
    if (!isExcepted) answerFencePeerCall(env, call, 'refuse');
  }
}

/**
 * Records in the CIB that this node's DRBD copies are ahead, and then tells each waiting device whether it
 * may continue without its peer.
 *
 * @returns A failure unless all records are stored and all waiting devices may continue.
 */
async function answerDevices(
  env: Env,
  snapshot: DrbdSnapshot,
  waiting: readonly LocalDevice[],
): Promise<Attempt> {
  const { me, calls } = snapshot;

  // Three kinds of waiting device get no newer-data record:
  // - Those whose peer already has such a record.
  // - Those whose peer may have one in another CIB.
  // - Those in a live migration whose guest may run on the other node. Their answer is delayed too.
  const doubtful = await listDoubtfulDevices(env, snapshot, waiting);
  const current = waiting
    .filter(({ volume }) => findPeerNewerDataRecord(snapshot.records, volume, me) === undefined)
    .filter((device) => !doubtful.includes(device));
  const yielding = await listYieldingDevices(env, current, calls);
  const toRecord = current.filter((device) => !yielding.includes(device));
  const toAnswer = waiting.filter((device) => !yielding.includes(device));

  // Store this node's newer-data records before deciding which devices may write. `storeRecords` reads the
  // CIB back, which reveals any record that a peer has stored meanwhile.
  const stored = await storeRecords(env, snapshot, toRecord);
  const verdicts = decideAndSaveVerdicts(env, snapshot, stored, toAnswer, doubtful);
  const allowed = listAllowedDevices(verdicts);

  // A call for a device that is not waiting is stale: the device has reconnected or is gone.
  refuseCallsExcept(env, calls, waiting);
  await mapWithConcurrencyLimit([...verdicts], MAX_PARALLEL_DEVICES, ([device, verdict]) =>
    applyVerdict(env, device, verdict, calls),
  );
  reportSuspendedIoAsHealthProblem(env, verdicts, adviseOnFailure(snapshot, stored));

  const denied = toRecord.filter((device) => !allowed.includes(device));
  await rollBackRecords(env, snapshot, denied);

  if (stored.failure !== undefined) return stored.failure;
  return allowed.length < waiting.length ? failure('a device still waits for its peer') : DONE;
}

type Verdicts = ReadonlyMap<LocalDevice, FencePeerVerdict>;

/** Decides which devices may write, and notes their missing records in the local state file. */
function decideAndSaveVerdicts(
  env: Env,
  snapshot: DrbdSnapshot,
  stored: StoredDrbdRecords,
  devices: readonly LocalDevice[],
  doubtful: readonly LocalDevice[],
): Verdicts {
  const { me, guardScope, lease = NO_LEASE } = snapshot;
  const facts = {
    me,
    guardScope,
    sealed: readLocalDrbdState(env).sealed,
    records: stored.records,
    doubtful,
    failure: stored.failure?.message,
    hasOutlastedPeer: hasOutlastedPeer(lease),
  };
  const decide = (isStateUnwritable: boolean): Verdicts =>
    new Map(
      devices.map((device) => [device, decideFencePeerVerdict(device, { ...facts, isStateUnwritable })]),
    );

  const verdicts = decide(false);
  const saved = saveOutcomeLocally(env, snapshot, stored, listAllowedDevices(verdicts));
  return saved.kind === 'done' ? verdicts : decide(true);
}

function listAllowedDevices(verdicts: Verdicts): readonly LocalDevice[] {
  return [...verdicts].filter(([, { kind }]) => kind === 'allow').map(([device]) => device);
}

function adviseOnFailure({ lease }: DrbdSnapshot, stored: StoredDrbdRecords): Remedy | undefined {
  const remedy = stored.failure?.remedy;
  const isOutlastingPeer = lease?.aloneSinceMs !== undefined && !hasOutlastedPeer(lease);
  if (remedy === undefined || !isOutlastingPeer) return remedy;

  return [
    ...advise(`The I/O resumes once the quorum device has voted for this node for ${SOLE_VOTE_MS / 1_000} s`),
    ...remedy,
  ];
}

async function listYieldingDevices(
  env: Env,
  devices: readonly LocalDevice[],
  calls: readonly FencePeerCall[],
): Promise<readonly LocalDevice[]> {
  const findCall = ({ minor }: LocalDevice): FencePeerCall | undefined =>
    calls.find((call) => call.minor === minor);

  const yields = await Promise.all(
    devices.map((device) => mustDelayFencePeerForMigration(env, device, findCall(device))),
  );
  return devices.filter((_, index) => yields[index]);
}

interface StoredDrbdRecords {
  /** The DRBD state in the CIB after the write, or as read before if nothing was committed. */
  readonly records: DrbdCibState;
  /** Why the newer-data records could not be stored in the CIB. */
  readonly failure?: CibFailure;
}

/**
 * Records in the CIB that this node's copy is ahead of its peer: for each of `devices`, and for each volume
 * to which this node has written alone earlier without recording that.
 */
async function storeRecords(
  env: Env,
  snapshot: DrbdSnapshot,
  devices: readonly LocalDevice[],
): Promise<StoredDrbdRecords> {
  const { records, writeQuorum } = snapshot;
  const due = listNewerDataRecordsToStore(snapshot, devices);
  if (due.length === 0) return { records };
  if (writeQuorum.kind === 'failed') return { records, failure: writeQuorum };

  const committed = await commitCibProperties(env, due.map(formatNewerDataRecord));
  return committed.kind === 'failed' ? { records, failure: committed } : { records: committed.value };
}

/**
 * Saves in the local state file which newer-data records are in the CIB, and which are still missing.
 *
 * A later `syncNewerDataRecordsToCib` can then store the missing records, even if their DRBD devices are gone.
 */
function saveOutcomeLocally(
  env: Env,
  snapshot: DrbdSnapshot,
  stored: StoredDrbdRecords,
  allowed: readonly LocalDevice[],
): Attempt {
  const isStored = stored.failure === undefined;
  const stillDue = isStored ? [] : listNewerDataRecordsToStore(snapshot, allowed);
  const unrecorded = Object.fromEntries(stillDue.map(({ volume, sinceMs }) => [volume, sinceMs]));

  if (!isStored || snapshot.writeQuorum.kind !== 'ok') return updateLocalDrbdState(env, { unrecorded });

  const recorded = listOwnNewerDataRecords({ ...snapshot, records: stored.records });
  const incomplete = listNodesWithIncompleteRecords(stored.records);
  return updateLocalDrbdState(env, { unrecorded, recorded, incomplete });
}

/**
 * Deletes the newer-data records that were just stored for the `denied` devices, which may not write after
 * all.
 *
 * This matters even in a minority partition. Its CIB may win when the partitions join, and would then report
 * writes that never happened.
 */
async function rollBackRecords(
  env: Env,
  snapshot: DrbdSnapshot,
  denied: readonly LocalDevice[],
): Promise<void> {
  const { me, records, unrecorded, writeQuorum } = snapshot;
  if (writeQuorum.kind !== 'ok') return;

  const hasEarlierWrites = (volume: string): boolean =>
    volume in unrecorded || findNewerDataRecord(records, volume, me) !== undefined;
  const names = denied
    .filter(({ volume }) => !hasEarlierWrites(volume))
    .map(({ volume }) => toNewerDataPropertyName({ volume, node: me }));

  await deleteProperties(env, names, CIB_TIMEOUT_MS);
}

async function applyVerdict(
  env: Env,
  device: LocalDevice,
  verdict: FencePeerVerdict,
  calls: readonly FencePeerCall[],
): Promise<void> {
  // Abort any live migration that uses this device, because the target's copy will miss the next writes. Both
  // nodes try: the transfer may not have begun yet when the source makes its attempt.
  if (verdict.kind === 'allow' || verdict.isOutdated) await abortMigrationOfDevice(env, device);
  if (verdict.kind === 'wait') return;

  const label = `drbd${device.minor} (${device.volume})`;
  if (verdict.kind === 'allow') {
    env.log('info', `${label} goes on without its peer`);
  } else {
    env.log('warning', `${label} is not promoted: ${verdict.because}`);
  }

  for (const call of calls) {
    if (call.minor === device.minor) answerFencePeerCall(env, call, verdict.kind);
  }

  // Resume the I/O directly if there is no fence-peer call to answer. That happens if the handler was killed,
  // or if the kernel called another usermode helper.
  if (!device.hasPendingCall) await resumeIoOrSetFencingPolicy(env, 'resume-io', String(device.minor));
}
