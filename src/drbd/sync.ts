// Brings the records in line with this node's DRBD devices, and answers the fence-peer handler's calls.
// Both the handler and the node agent run this code. See docs/internals/drbd-records.md.

import { findOwnName } from '../cluster/self.ts';
import { type Attempt, DONE, failure, type Result } from '../env/attempt.ts';
import { mapLimited } from '../env/concurrency.ts';
import type { Env } from '../env/env.ts';
import { DRBD_LOCK_FILE, PACEMAKER_STOPPING_FILE } from '../env/paths.ts';
import { readSsconf } from '../ganeti/ssconf.ts';
import { readProperties } from '../pacemaker/cib.ts';
import { adjustDevice } from '../permissions/drbd.ts';
import { deleteProperties } from '../permissions/records.ts';
import { listActivePauses, parsePause } from '../permissions/rules/overrides.ts';
import { isForbiddenByMode } from '../permissions/rules/table.ts';
import { withLock } from '../state/lock.ts';
import { answerHandlerCall, type HandlerCall, listHandlerCalls, publishSuspendedDevices } from './calls.ts';
import {
  type ConfiguredDrbdDevice,
  MAX_PARALLEL_DEVICES,
  queryDevices,
  readDevices,
  saveConnectionHistories,
} from './devices.ts';
import { disableHandler, enableHandler, readSiteHelper } from './helper.ts';
import { readLocalDrbdState, recallUnrecordedWrites, updateLocalDrbdState } from './local-state.ts';
import { abortMigrationOfDevice, mustYieldToMigrationPeer } from './migration.ts';
import {
  type AheadSinceByVolume,
  type DrbdNodeFacts,
  decideFencePeerVerdict,
  type FencePeerVerdict,
  findGuardScope,
  type GuardScope,
  isAwaitingVerdict,
  type LocalDevice,
  listBlockingPeerRecords,
  listDueRecords,
  listObsoleteRecords,
  listOwnRecords,
  listUnrecordedWrites,
} from './rules/node.ts';
import {
  type DrbdRecords,
  findPeerRecord,
  findRecord,
  formatAheadRecord,
  NO_RECORDS,
  parseRecords,
  toAheadPropertyName,
  toGuardPropertyName,
} from './rules/records.ts';
import { hasMajority } from './rules/write-quorum.ts';
import {
  CIB_TIMEOUT_MS,
  checkWriteQuorum,
  commitProperties,
  queryRecords,
  releaseGuards,
  type WriteQuorum,
} from './store.ts';

/** What one round has read from DRBD, the CIB and the local state file. */
interface DrbdSnapshot extends DrbdNodeFacts {
  readonly calls: readonly HandlerCall[];
  /** All of Ganeti's devices on this node, including the diskless ones that `devices` leaves out. */
  readonly configured: readonly ConfiguredDrbdDevice[];
  readonly writeQuorum: WriteQuorum;
  readonly guardScope: GuardScope;
  /** This node's own valid records, as last read from the CIB. */
  readonly recorded: AheadSinceByVolume;
  /** Whether an administrator has chosen availability: by a pause, observe mode, or stopping Pacemaker. */
  readonly isReleased: boolean;
}

/**
 * How much a round does. `handler` only maintains records and answers calls, because guests are waiting.
 * `all` also installs or removes the handler, and sets or releases this node's guard.
 */
type SyncScope = 'handler' | 'all';

/** How long a process waits for the lock: enough for another's round, which may wait for the CIB twice. */
const LOCK_WAIT_MS = 15_000;

/**
 * Runs one round that stores the due records, answers the waiting devices and removes obsolete records.
 *
 * @returns A failure if any work is left for the next round.
 */
export async function syncDrbd(env: Env, scope: SyncScope): Promise<Attempt> {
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
    rivals: listBlockingPeerRecords(me, devices, records.ahead),
  });

  // Only the agent resumes devices without a call, because one that was just answered may still be suspended.
  // If our handler is not enabled, the site's own handler may be holding the I/O on purpose.
  const mayResume = scope === 'all' && (records.siteHelper ?? readSiteHelper(env)) !== undefined;
  const waiting = devices.filter(
    (device) => isAwaitingVerdict(device) && (device.hasPendingCall || mayResume),
  );
  const answered = await answerDevices(env, snapshot, waiting);
  if (writeQuorum.kind === 'failed') return writeQuorum;

  const obsolete = listObsoleteRecords(snapshot).map(toAheadPropertyName);
  const cleaned = await deleteProperties(env, obsolete, CIB_TIMEOUT_MS);
  const guarded = scope === 'all' ? await syncGuard(env, snapshot) : DONE;

  return [answered, cleaned, guarded].find(({ kind }) => kind === 'failed') ?? DONE;
}

async function observeDrbd(env: Env): Promise<Result<DrbdSnapshot>> {
  const ganeti = readSsconf(env.files);
  if (ganeti.kind !== 'ok') return failure(`${ganeti.file} is ${ganeti.kind}`);

  // List the calls first, so that the device states are at least as recent as the events behind the calls.
  const calls = listHandlerCalls(env);
  const [ownName, queried, cib, writeQuorum] = await Promise.all([
    findOwnName(env, { onNode: undefined }, ganeti.value.nodeList),
    queryDevices(env),
    readProperties(env, CIB_TIMEOUT_MS),
    checkWriteQuorum(env),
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
    ? parseRecords(cib.value)
    : { ...NO_RECORDS, ahead: listBlockingPeerRecords(me, devices, local.rivals) };
  const guardScope = hasCib ? findGuardScope(records, me) : local.duty;
  const facts = {
    me,
    nowMs,
    devices,
    records,
    unrecorded: recallUnrecordedWrites(local, records, guardScope, me),
  };

  return {
    kind: 'ok',
    value: {
      ...facts,
      unrecorded: listUnrecordedWrites(facts),
      recorded: hasCib ? listOwnRecords(facts) : local.recorded,
      calls,
      configured: queried.value,
      writeQuorum: hasCib ? writeQuorum : failure('Pacemaker does not answer on this node'),
      guardScope,
      isReleased:
        (hasCib && hasActivePause(cib.value, nowMs)) ||
        isForbiddenByMode(ganeti.value.clusterTags, 'control-drbd') ||
        env.files.stat(PACEMAKER_STOPPING_FILE).kind === 'file',
    },
  };
}

function listDevicesWithDisk(
  configured: readonly ConfiguredDrbdDevice[],
  calls: readonly HandlerCall[],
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
 * Keeps all devices from continuing alone when this node's state cannot be read.
 * Promotions are refused, because they cannot wait, and suspended I/O is reported as a problem.
 */
function holdDevices(env: Env, because: string): Attempt {
  const calls = listHandlerCalls(env);
  const suspended = readDevices(env)?.filter(({ isSuspended }) => isSuspended) ?? [];

  refuseCallsExcept(env, calls, suspended);
  publishSuspendedDevices(env, new Map(suspended.map((device) => [device, { kind: 'wait', because }])));
  return failure(because);
}

function refuseCallsExcept(
  env: Env,
  calls: readonly HandlerCall[],
  devices: readonly { minor: number }[],
): void {
  for (const call of calls) {
    const isExcepted = devices.some(({ minor }) => minor === call.minor);
    if (!isExcepted) answerHandlerCall(env, call, 'refuse');
  }
}

/**
 * Stores the due records, and then tells each waiting device whether it may continue without its peer.
 *
 * @returns A failure unless all records are stored and all waiting devices may continue.
 */
async function answerDevices(
  env: Env,
  snapshot: DrbdSnapshot,
  waiting: readonly LocalDevice[],
): Promise<Attempt> {
  const { me, calls } = snapshot;

  // An outdated copy gets no record. A device that yields to its migration peer gets no verdict either.
  const current = waiting.filter(({ volume }) => findPeerRecord(snapshot.records, volume, me) === undefined);
  const yielding = await listYieldingDevices(env, current, calls);
  const toRecord = current.filter((device) => !yielding.includes(device));
  const toAnswer = waiting.filter((device) => !yielding.includes(device));

  // Write the records before deciding, so that the decision sees a record that the peer wrote meanwhile.
  const stored = await storeRecords(env, snapshot, toRecord);
  const facts = { me, records: stored.records, guardScope: snapshot.guardScope, failure: stored.failure };
  const verdicts = new Map(toAnswer.map((device) => [device, decideFencePeerVerdict(device, facts)]));
  const allowed = toRecord.filter((device) => verdicts.get(device)?.kind === 'allow');
  saveOutcomeLocally(env, snapshot, stored, allowed);

  // A call for a device that is not waiting is stale: the device has reconnected or is gone.
  refuseCallsExcept(env, calls, waiting);
  await mapLimited([...verdicts], MAX_PARALLEL_DEVICES, ([device, verdict]) =>
    applyVerdict(env, device, verdict, calls),
  );
  publishSuspendedDevices(env, verdicts);

  const denied = toRecord.filter((device) => !allowed.includes(device));
  await rollBackRecords(env, snapshot, denied);

  if (stored.failure !== undefined) return failure(stored.failure);
  return allowed.length < waiting.length ? failure('a device still waits for its peer') : DONE;
}

async function listYieldingDevices(
  env: Env,
  devices: readonly LocalDevice[],
  calls: readonly HandlerCall[],
): Promise<readonly LocalDevice[]> {
  const findCall = ({ minor }: LocalDevice): HandlerCall | undefined =>
    calls.find((call) => call.minor === minor);

  const yields = await Promise.all(
    devices.map((device) => mustYieldToMigrationPeer(env, device, findCall(device))),
  );
  return devices.filter((_, index) => yields[index]);
}

interface StoredDrbdRecords {
  /** The records after the commit, or those of the snapshot if nothing was committed. */
  readonly records: DrbdRecords;
  /** Why the due records were not stored. */
  readonly failure?: string;
}

/** Commits a record for each of `devices`, and for each volume with earlier unrecorded writes. */
async function storeRecords(
  env: Env,
  snapshot: DrbdSnapshot,
  devices: readonly LocalDevice[],
): Promise<StoredDrbdRecords> {
  const { records, writeQuorum } = snapshot;
  const due = listDueRecords(snapshot, devices);
  if (due.length === 0) return { records };
  if (writeQuorum.kind === 'failed') return { records, failure: writeQuorum.message };

  const committed = await commitProperties(env, due.map(formatAheadRecord));
  return committed.kind === 'failed' ? { records, failure: committed.message } : { records: committed.value };
}

/**
 * Saves in the local state file which records are stored and which are still due.
 * A later round stores the due records once this node has write quorum, even if their devices are gone.
 */
function saveOutcomeLocally(
  env: Env,
  snapshot: DrbdSnapshot,
  stored: StoredDrbdRecords,
  allowed: readonly LocalDevice[],
): void {
  const isStored = stored.failure === undefined;
  const stillDue = isStored ? [] : listDueRecords(snapshot, allowed);
  const unrecorded = Object.fromEntries(stillDue.map(({ volume, sinceMs }) => [volume, sinceMs]));

  if (isStored && snapshot.writeQuorum.kind === 'ok') {
    updateLocalDrbdState(env, {
      unrecorded,
      recorded: listOwnRecords({ ...snapshot, records: stored.records }),
    });
  } else {
    updateLocalDrbdState(env, { unrecorded });
  }
}

/**
 * Deletes the records that this round has written for devices that were then not allowed to write.
 * A minority's CIB can win when partitions join, so it must not keep a record of writes that never happened.
 */
async function rollBackRecords(
  env: Env,
  snapshot: DrbdSnapshot,
  denied: readonly LocalDevice[],
): Promise<void> {
  const { me, records, unrecorded, writeQuorum } = snapshot;
  if (writeQuorum.kind !== 'ok') return;

  const hasEarlierWrites = (volume: string): boolean =>
    volume in unrecorded || findRecord(records, volume, me) !== undefined;
  const names = denied
    .filter(({ volume }) => !hasEarlierWrites(volume))
    .map(({ volume }) => toAheadPropertyName({ volume, node: me }));

  await deleteProperties(env, names, CIB_TIMEOUT_MS);
}

async function applyVerdict(
  env: Env,
  device: LocalDevice,
  verdict: FencePeerVerdict,
  calls: readonly HandlerCall[],
): Promise<void> {
  // The source of a migration aborts it before writing alone. The outdated target aborts it too, in case the
  // transfer had not begun when the source tried.
  if (verdict.kind === 'allow' || verdict.isOutdated) await abortMigrationOfDevice(env, device);
  if (verdict.kind === 'wait') return;

  const label = `drbd${device.minor} (${device.volume})`;
  if (verdict.kind === 'allow') {
    env.log('info', `${label} goes on without its peer`);
  } else {
    env.log('warning', `${label} is not promoted: ${verdict.because}`);
  }

  for (const call of calls) {
    if (call.minor === device.minor) answerHandlerCall(env, call, verdict.kind);
  }

  // A suspended device has no call if its handler was killed, or if the kernel called another helper.
  if (!device.hasPendingCall) await adjustDevice(env, 'resume-io', String(device.minor));
}

/** Installs or removes the handler as the CIB requires, and then sets or releases this node's guard. */
async function syncGuard(env: Env, snapshot: DrbdSnapshot): Promise<Attempt> {
  const { me, records, writeQuorum, configured } = snapshot;
  if (writeQuorum.kind === 'failed') return writeQuorum;

  const { siteHelper } = records;
  const isHandlerWanted = siteHelper !== undefined;
  const switched = isHandlerWanted
    ? await enableHandler(env, siteHelper, configured)
    : await disableHandler(env, configured);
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

  const released = await releaseGuards(env, me);
  const recordsAfter = await queryRecords(env);
  if (recordsAfter !== undefined) updateLocalDrbdState(env, { duty: findGuardScope(recordsAfter, me) });

  return released;
}

/**
 * Sets this node's guard, unless it has unrecorded writes. Each device must have the fencing policy already.
 */
async function setOwnGuard(env: Env, { me, records }: DrbdSnapshot): Promise<Attempt> {
  // Observe again, because a device may have lost its peer just before it got the policy.
  const latest = await observeDrbd(env);
  if (latest.kind === 'failed' || Object.keys(latest.value.unrecorded).length > 0) {
    return failure('the writes of this node are not all recorded yet');
  }
  if (!canReleaseLater(latest.value.writeQuorum)) return failure('the majority has just ended');

  // Save the guard locally first, so that this node obeys it before any other node relies on it.
  const saved = updateLocalDrbdState(env, { duty: { kind: 'all', except: records.exempt } });
  if (saved.kind === 'failed') return saved;

  const committed = await commitProperties(env, [[toGuardPropertyName(me), 'guarded']]);
  return committed.kind === 'failed' ? committed : DONE;
}

/** Whether a majority stays up, which this node needs to release its guard when its own Pacemaker stops. */
function canReleaseLater(writeQuorum: WriteQuorum): boolean {
  return writeQuorum.kind === 'ok' && hasMajority(writeQuorum.value, ({ shutdown }) => !shutdown);
}

/**
 * Removes the handler from this node and forgets its guard, even while Pacemaker is stopped.
 * `gnt-ha setup` requests this once the other nodes no longer rely on any guard.
 */
export async function switchHandlerOff(env: Env): Promise<Attempt> {
  const attempt = await withLock(env, DRBD_LOCK_FILE, LOCK_WAIT_MS, async () => {
    updateLocalDrbdState(env, { duty: { kind: 'none' } });

    const queried = await queryDevices(env);
    return queried.kind === 'failed' ? queried : await disableHandler(env, queried.value);
  });
  return attempt ?? failure('another process still works on the DRBD devices');
}
