// Records in the CIB which DRBD copies on this node have newer data than their peers, and answers the calls
// of DRBD's fence-peer handler. Both the handler and the node agent run this code.
// See docs/internals/drbd-records.md.

import { findOwnName } from '../cluster/self.ts';
import { type Attempt, DONE, failure, type Result } from '../env/attempt.ts';
import { mapWithConcurrencyLimit } from '../env/concurrency.ts';
import type { Env } from '../env/env.ts';
import { DRBD_LOCK_FILE, PACEMAKER_STOPPING_FILE } from '../env/paths.ts';
import { readSsconf } from '../ganeti/ssconf.ts';
import { queryGanetiHaProperties } from '../pacemaker/cib.ts';
import { resumeIoOrSetFencingPolicy } from '../permissions/drbd.ts';
import { deleteProperties } from '../permissions/records.ts';
import { listActivePauses, parsePause } from '../permissions/rules/overrides.ts';
import { isForbiddenByObserveMode } from '../permissions/rules/table.ts';
import { withLock } from '../state/lock.ts';
import {
  type ConfiguredDrbdDevice,
  MAX_PARALLEL_DEVICES,
  queryConfiguredDrbdDevices,
  readDevicesFromProcDrbd,
  saveConnectionHistories,
} from './devices.ts';
import {
  answerFencePeerCall,
  type FencePeerCall,
  listFencePeerCalls,
  reportSuspendedIoAsHealthProblem,
} from './fence-peer-calls.ts';
import { readLocalDrbdState, restorePendingNewerDataRecords, updateLocalDrbdState } from './local-state.ts';
import { abortMigrationOfDevice, mustDelayFencePeerForMigration } from './migration.ts';
import {
  type DrbdCibState,
  EMPTY_DRBD_CIB_STATE,
  findNewerDataRecord,
  findPeerNewerDataRecord,
  formatNewerDataRecord,
  parseDrbdCibState,
  toNewerDataPropertyName,
  toWriteGuardPropertyName,
} from './rules/newer-data-records.ts';
import {
  computePendingNewerDataRecords,
  type DrbdNodeFacts,
  decideFencePeerVerdict,
  type FencePeerVerdict,
  findWriteGuardedVolumes,
  isAwaitingFencePeerVerdict,
  type LocalDevice,
  listNewerDataRecordsToStore,
  listObsoleteNewerDataRecords,
  listOwnNewerDataRecords,
  listRecordsBlockingPromotion,
  type NewerDataSinceMsByVolume,
  type WriteGuardedVolumes,
} from './rules/node.ts';
import { hasMajorityOfNodes } from './rules/write-quorum.ts';
import {
  CIB_TIMEOUT_MS,
  type CibWriteQuorumResult,
  checkQuorumForCibWrite,
  commitCibProperties,
  queryNewerDataRecords,
  releaseWriteGuards,
} from './store.ts';
import {
  disableFencePeerHandler,
  enableFencePeerHandler,
  readOriginalUsermodeHelper,
} from './usermode-helper.ts';

/** What one run of `syncNewerDataRecordsToCib` has read from DRBD, the CIB and the local state file. */
interface DrbdSnapshot extends DrbdNodeFacts {
  readonly calls: readonly FencePeerCall[];
  /** All of Ganeti's devices on this node, including the diskless ones that `devices` leaves out. */
  readonly configured: readonly ConfiguredDrbdDevice[];
  readonly writeQuorum: CibWriteQuorumResult;
  readonly guardScope: WriteGuardedVolumes;
  /** The volumes for which the CIB, when last read, said that this node's DRBD copy is ahead of its peer. */
  readonly recorded: NewerDataSinceMsByVolume;
  /**
   * Whether guests should keep writing even if the loss of a DRBD peer cannot be recorded in the CIB. True
   * during a `gnt-ha pause`, in observe mode, and while Pacemaker is being stopped.
   */
  readonly isReleased: boolean;
}

/**
 * How much work `syncNewerDataRecordsToCib` does.
 * - `handler`: only update the newer-data records and answer fence-peer calls, because guests are waiting.
 * - `all`: also run `syncGuard`, which installs or removes the fence-peer handler.
 */
type SyncScope = 'handler' | 'all';

/** How long to wait for the DRBD lock file. Its holder can finish in this time despite two CIB timeouts. */
const LOCK_WAIT_MS = 15_000;

/**
 * Records in the CIB which DRBD copies on this node are ahead of their peers, answers the pending fence-peer
 * calls, and removes the records of copies that are in sync again.
 *
 * @returns A failure if any work is left, so that the function must be called again.
 */
export async function syncNewerDataRecordsToCib(env: Env, scope: SyncScope): Promise<Attempt> {
  const attempt = await withLock(env, DRBD_LOCK_FILE, LOCK_WAIT_MS, () => runRound(env, scope));
  return attempt ?? failure('another process still works on the DRBD devices');
}

async function runRound(env: Env, scope: SyncScope): Promise<Attempt> {
  const result = await observeDrbd(env);
  if (result.kind === 'failed') return holdDevices(env, result.message);
  const snapshot = result.value;
  const { me, devices, records, writeQuorum } = snapshot;

  saveConnectionHistories(env, snapshot.configured);
  updateLocalDrbdState(env, {
    duty: snapshot.guardScope,
    unrecorded: snapshot.unrecorded,
    recorded: snapshot.recorded,
    rivals: listRecordsBlockingPromotion(me, devices, records.ahead),
  });

  // A device can be suspended without a pending fence-peer call. Leave such a device alone in two cases:
  // - We run as the fence-peer handler. A device that was just answered may still look suspended.
  // - Our handler is not enabled. The site's own handler may keep the I/O suspended on purpose.
  const mayResume = scope === 'all' && (records.siteHelper ?? readOriginalUsermodeHelper(env)) !== undefined;
  const waiting = devices.filter(
    (device) => isAwaitingFencePeerVerdict(device) && (device.hasPendingCall || mayResume),
  );
  const answered = await answerDevices(env, snapshot, waiting);
  if (writeQuorum.kind === 'failed') return writeQuorum;

  const obsolete = listObsoleteNewerDataRecords(snapshot).map(toNewerDataPropertyName);
  const cleaned = await deleteProperties(env, obsolete, CIB_TIMEOUT_MS);
  const guarded = scope === 'all' ? await syncGuard(env, snapshot) : DONE;

  return [answered, cleaned, guarded].find(({ kind }) => kind === 'failed') ?? DONE;
}

async function observeDrbd(env: Env): Promise<Result<DrbdSnapshot>> {
  const ganeti = readSsconf(env.files);
  if (ganeti.kind !== 'ok') return failure(`${ganeti.file} is ${ganeti.kind}`);

  // List the fence-peer calls before reading the devices, so that each device's state already shows the event
  // for which DRBD called the handler.
  const calls = listFencePeerCalls(env);
  const [ownName, queried, cib, writeQuorum] = await Promise.all([
    findOwnName(env, { onNode: undefined }, ganeti.value.nodeList),
    queryConfiguredDrbdDevices(env),
    queryGanetiHaProperties(env, CIB_TIMEOUT_MS),
    checkQuorumForCibWrite(env),
  ]);
  if (ownName.kind !== 'ok') return failure(ownName.text);
  if (queried.kind === 'failed') return queried;

  const me = ownName.value;
  const nowMs = env.clock.now();
  const devices = listDevicesWithDisk(queried.value, calls);

  // While Pacemaker does not answer, the local state file stands in for the CIB.
  const local = readLocalDrbdState(env);
  const hasCib = cib.kind === 'ok';
  const records = hasCib
    ? parseDrbdCibState(cib.value)
    : { ...EMPTY_DRBD_CIB_STATE, ahead: listRecordsBlockingPromotion(me, devices, local.rivals) };
  const guardScope = hasCib ? findWriteGuardedVolumes(records, me) : local.duty;
  const facts = {
    me,
    nowMs,
    devices,
    records,
    unrecorded: restorePendingNewerDataRecords(local, records, guardScope, me),
  };

  return {
    kind: 'ok',
    value: {
      ...facts,
      unrecorded: computePendingNewerDataRecords(facts),
      recorded: hasCib ? listOwnNewerDataRecords(facts) : local.recorded,
      calls,
      configured: queried.value,
      writeQuorum: hasCib ? writeQuorum : failure('Pacemaker does not answer on this node'),
      guardScope,
      isReleased:
        (hasCib && hasActivePause(cib.value, nowMs)) ||
        isForbiddenByObserveMode(ganeti.value.clusterTags, 'control-drbd') ||
        env.files.stat(PACEMAKER_STOPPING_FILE).kind === 'file',
    },
  };
}

function listDevicesWithDisk(
  configured: readonly ConfiguredDrbdDevice[],
  calls: readonly FencePeerCall[],
): LocalDevice[] {
  const devices: LocalDevice[] = [];
  for (const { volume, ...device } of configured) {
    if (volume === undefined) continue;

    const hasPendingCall = calls.some(({ minor }) => minor === device.minor);
    devices.push({ ...device, volume, hasPendingCall });
  }
  return devices;
}

function hasActivePause(properties: Readonly<Record<string, string>>, nowMs: number): boolean {
  const pauses = Object.entries(properties)
    .map(([name, value]) => parsePause(name, value))
    .filter((pause) => pause !== undefined);
  return listActivePauses(pauses, nowMs).length > 0;
}

/**
 * Keeps all DRBD devices from writing without their peers, for use when this node's state cannot be read.
 * Pending promotions are refused. Suspended I/O stays suspended, and is reported as a problem.
 */
function holdDevices(env: Env, because: string): Attempt {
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

  // Two kinds of waiting device get no newer-data record:
  // - Those whose peer already has such a record.
  // - Those in a live migration whose guest may run on the other node. Their answer is delayed too.
  const current = waiting.filter(
    ({ volume }) => findPeerNewerDataRecord(snapshot.records, volume, me) === undefined,
  );
  const yielding = await listYieldingDevices(env, current, calls);
  const toRecord = current.filter((device) => !yielding.includes(device));
  const toAnswer = waiting.filter((device) => !yielding.includes(device));

  // Store this node's newer-data records before deciding which devices may write. `storeRecords` reads the
  // CIB back, which reveals any record that a peer has stored meanwhile.
  const stored = await storeRecords(env, snapshot, toRecord);
  const facts = { me, records: stored.records, guardScope: snapshot.guardScope, failure: stored.failure };
  const verdicts = new Map(toAnswer.map((device) => [device, decideFencePeerVerdict(device, facts)]));
  const allowed = toRecord.filter((device) => verdicts.get(device)?.kind === 'allow');
  saveOutcomeLocally(env, snapshot, stored, allowed);

  // A call for a device that is not waiting is stale: the device has reconnected or is gone.
  refuseCallsExcept(env, calls, waiting);
  await mapWithConcurrencyLimit([...verdicts], MAX_PARALLEL_DEVICES, ([device, verdict]) =>
    applyVerdict(env, device, verdict, calls),
  );
  reportSuspendedIoAsHealthProblem(env, verdicts);

  const denied = toRecord.filter((device) => !allowed.includes(device));
  await rollBackRecords(env, snapshot, denied);

  if (stored.failure !== undefined) return failure(stored.failure);
  return allowed.length < waiting.length ? failure('a device still waits for its peer') : DONE;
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
  readonly failure?: string;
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
  if (writeQuorum.kind === 'failed') return { records, failure: writeQuorum.message };

  const committed = await commitCibProperties(env, due.map(formatNewerDataRecord));
  return committed.kind === 'failed' ? { records, failure: committed.message } : { records: committed.value };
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
): void {
  const isStored = stored.failure === undefined;
  const stillDue = isStored ? [] : listNewerDataRecordsToStore(snapshot, allowed);
  const unrecorded = Object.fromEntries(stillDue.map(({ volume, sinceMs }) => [volume, sinceMs]));

  if (isStored && snapshot.writeQuorum.kind === 'ok') {
    updateLocalDrbdState(env, {
      unrecorded,
      recorded: listOwnNewerDataRecords({ ...snapshot, records: stored.records }),
    });
  } else {
    updateLocalDrbdState(env, { unrecorded });
  }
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

/**
 * Installs or removes the fence-peer handler as the CIB requires. Then sets or releases this node's write
 * guard, its promise to store a record in the CIB before it writes without a DRBD peer.
 */
async function syncGuard(env: Env, snapshot: DrbdSnapshot): Promise<Attempt> {
  const { me, records, writeQuorum, configured } = snapshot;
  if (writeQuorum.kind === 'failed') return writeQuorum;

  const { siteHelper } = records;
  const isHandlerWanted = siteHelper !== undefined;
  const switched = isHandlerWanted
    ? await enableFencePeerHandler(env, siteHelper, configured)
    : await disableFencePeerHandler(env, configured);
  if (switched.kind === 'failed') {
    await releaseOwnGuard(env, snapshot);
    return switched;
  }

  const isGuardWanted = isHandlerWanted && !snapshot.isReleased && writeQuorum.value.stonithEnabled;
  if (!isGuardWanted) return await releaseOwnGuard(env, snapshot);

  if (records.guards.get(me) === 'guarded' || !canReleaseLater(writeQuorum)) return DONE;
  return await setOwnGuard(env, snapshot);
}

async function releaseOwnGuard(env: Env, { me, records }: DrbdSnapshot): Promise<Attempt> {
  if (!records.guards.has(me)) return DONE;

  const released = await releaseWriteGuards(env, me);
  const recordsAfter = await queryNewerDataRecords(env);
  if (recordsAfter !== undefined) {
    updateLocalDrbdState(env, { duty: findWriteGuardedVolumes(recordsAfter, me) });
  }

  return released;
}

/**
 * Sets this node's write guard: its promise to store a newer-data record before it writes without a DRBD
 * peer. Fails if the record for an earlier write is still missing.
 *
 * The caller must have set `fencing resource-and-stonith` on each DRBD device.
 */
async function setOwnGuard(env: Env, { me, records }: DrbdSnapshot): Promise<Attempt> {
  // Read the devices again. One may have lost its peer just before its fencing policy was set, and would then
  // be writing alone without having called the fence-peer handler.
  const latest = await observeDrbd(env);
  if (latest.kind === 'failed' || Object.keys(latest.value.unrecorded).length > 0) {
    return failure('the writes of this node are not all recorded yet');
  }
  if (!canReleaseLater(latest.value.writeQuorum)) return failure('the majority has just ended');

  // Update the local file before the CIB. This node must already obey its write guard when the other nodes
  // see the guard and start to rely on it.
  const saved = updateLocalDrbdState(env, { duty: { kind: 'all', except: records.exempt } });
  if (saved.kind === 'failed') return saved;

  const committed = await commitCibProperties(env, [[toWriteGuardPropertyName(me), 'guarded']]);
  return committed.kind === 'failed' ? committed : DONE;
}

/**
 * Whether a majority of the nodes is online and not shutting down. This node needs such a majority to remove
 * its write guard from the CIB when its own Pacemaker stops.
 */
function canReleaseLater(writeQuorum: CibWriteQuorumResult): boolean {
  return writeQuorum.kind === 'ok' && hasMajorityOfNodes(writeQuorum.value, ({ shutdown }) => !shutdown);
}

/**
 * Removes the fence-peer handler from this node and clears the write guard in its local state file, even
 * while Pacemaker is stopped. `gnt-ha setup` requests this once the nodes no longer rely on each other to
 * record the loss of a DRBD peer.
 */
export async function switchFencePeerHandlerOff(env: Env): Promise<Attempt> {
  const attempt = await withLock(env, DRBD_LOCK_FILE, LOCK_WAIT_MS, async () => {
    updateLocalDrbdState(env, { duty: { kind: 'none' } });

    const queried = await queryConfiguredDrbdDevices(env);
    return queried.kind === 'failed' ? queried : await disableFencePeerHandler(env, queried.value);
  });
  return attempt ?? failure('another process still works on the DRBD devices');
}
