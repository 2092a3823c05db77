// Brings the records in line with the DRBD devices of this node, and answers DRBD's calls. The handler and the agent share it.

import { findOwnName } from '../cluster/self.ts';
import { type Attempt, DONE, failure } from '../env/attempt.ts';
import { mapLimited } from '../env/concurrency.ts';
import type { Env } from '../env/env.ts';
import { DRBD_LOCK, PACEMAKER_STOPPING } from '../env/paths.ts';
import { readSsconf } from '../ganeti/ssconf.ts';
import { readProperties } from '../pacemaker/cib.ts';
import { adjustDevice } from '../permissions/drbd.ts';
import { deleteProperties } from '../permissions/records.ts';
import { activePauses, parsePause } from '../permissions/rules/overrides.ts';
import { isForbiddenByMode } from '../permissions/rules/table.ts';
import { withLock } from '../state/lock.ts';
import { answerCall, type Call, listCalls, publishSuspended } from './calls.ts';
import {
  type ConfiguredDrbdDevice,
  DEVICES_AT_ONCE,
  noteConnections,
  queryDevices,
  readDevices,
} from './devices.ts';
import { disableHandler, enableHandler, readSiteHelper } from './helper.ts';
import { readMemory, recallUnrecorded, remember } from './memory.ts';
import { endTransfer, mustYield } from './migration.ts';
import { hasMajority } from './rules/authority.ts';
import {
  type DrbdNodeFacts,
  type Duty,
  decideVerdict,
  isWaiting,
  listDueRecords,
  listLastingRivals,
  listObsoleteRecords,
  listOwnRecords,
  listUnrecorded,
  type OwnDevice,
  readDuty,
  type Unrecorded,
  type Verdict,
} from './rules/node.ts';
import {
  aheadProperty,
  findRecord,
  findRival,
  formatAhead,
  guardProperty,
  NO_RECORDS,
  parseRecords,
} from './rules/records.ts';
import {
  type Authority,
  CIB_TIMEOUT_MS,
  checkAuthority,
  commit,
  queryRecords,
  releaseGuards,
} from './store.ts';

interface SyncFacts extends DrbdNodeFacts {
  readonly calls: readonly Call[];
  /** Also those without a disk. */
  readonly configured: readonly ConfiguredDrbdDevice[];
  readonly authority: Authority;
  readonly duty: Duty;
  readonly recorded: Unrecorded;
  /** A person has chosen availability: by a pause, by observe-only, or by stopping Pacemaker. */
  readonly isReleased: boolean;
}

async function look(env: Env): Promise<SyncFacts | string> {
  const ganeti = readSsconf(env.files);
  if (ganeti.kind !== 'ok') return `${ganeti.file} is ${ganeti.kind}`;
  // The calls come first: the state that is read after them is at least as new as their cause.
  const calls = listCalls(env);
  const [own, queried, cib, authority] = await Promise.all([
    findOwnName(env, { onNode: undefined }, ganeti.ssconf.nodeList),
    queryDevices(env),
    readProperties(env, CIB_TIMEOUT_MS),
    checkAuthority(env),
  ]);
  if (own.kind !== 'known') return own.text;
  if (queried.kind === 'failed') return queried.message;
  const me = own.name;
  const nowMs = env.clock.now();
  const memory = readMemory(env);
  const devices = queried.devices.flatMap(({ volume, ...device }) =>
    volume === undefined
      ? []
      : { ...device, volume, isAsking: calls.some(({ minor }) => minor === device.minor) },
  );
  const records =
    cib.kind === 'ok'
      ? parseRecords(cib.value)
      : { ...NO_RECORDS, ahead: listLastingRivals(me, devices, memory.rivals) };
  const properties = cib.kind === 'ok' ? Object.entries(cib.value) : [];
  const pauses = properties.flatMap((property) => parsePause(...property) ?? []);
  const duty = cib.kind === 'ok' ? readDuty(records, me) : memory.duty;
  const facts = { me, nowMs, devices, records, unrecorded: recallUnrecorded(memory, records, duty, me) };
  return {
    ...facts,
    unrecorded: listUnrecorded(facts),
    recorded: cib.kind === 'ok' ? listOwnRecords(facts) : memory.recorded,
    calls,
    configured: queried.devices,
    authority: cib.kind === 'ok' ? authority : failure('Pacemaker does not answer on this node'),
    duty,
    isReleased:
      activePauses(pauses, nowMs).length > 0 ||
      isForbiddenByMode(ganeti.ssconf.clusterTags, 'control-drbd') ||
      env.files.stat(PACEMAKER_STOPPING).kind === 'file',
  };
}

/** A second process waits for one round of the first, which may wait for the CIB twice. */
const LOCK_WAIT_MS = 15_000;

/**
 * Does one round. `handler` only stores records and answers, because guests wait for it. `all` also installs or removes
 * the handler, and renews or withdraws the promise of this node. Fails if anything is left for the next round.
 */
export async function syncDrbd(env: Env, scope: 'handler' | 'all'): Promise<Attempt> {
  const attempt = await withLock(env, DRBD_LOCK, LOCK_WAIT_MS, async () => {
    const seen = await look(env);
    if (typeof seen === 'string') return holdDevices(env, seen);
    noteConnections(env, seen.configured);
    const rivals = listLastingRivals(seen.me, seen.devices, seen.records.ahead);
    remember(env, { duty: seen.duty, unrecorded: seen.unrecorded, recorded: seen.recorded, rivals });
    // A device whose call was just answered may still be suspended. Only the agent looks after devices without a call.
    // Without our handler the policy is the site's own, and its handler may hold the I/O on purpose.
    const mayResume = scope === 'all' && (seen.records.siteHelper ?? readSiteHelper(env)) !== undefined;
    const waiting = seen.devices.filter((device) => isWaiting(device) && (device.isAsking || mayResume));
    const answered = await answerDevices(env, seen, waiting);
    if (seen.authority.kind === 'failed') return seen.authority;
    const cleaned = await deleteProperties(env, listObsoleteRecords(seen).map(aheadProperty), CIB_TIMEOUT_MS);
    const guarded = scope === 'all' ? await syncGuard(env, seen) : DONE;
    return [answered, cleaned, guarded].find(({ kind }) => kind === 'failed') ?? DONE;
  });
  return attempt ?? failure('another process still works on the DRBD devices');
}

/** Without a look at this node no device may go on. A promotion cannot wait, and suspended I/O must not go unreported. */
function holdDevices(env: Env, because: string): Attempt {
  const calls = listCalls(env);
  const suspended = readDevices(env)?.filter(({ isSuspended }) => isSuspended) ?? [];
  for (const call of calls) {
    if (!suspended.some(({ minor }) => minor === call.minor)) answerCall(env, call, 'refuse');
  }
  publishSuspended(env, new Map(suspended.map((device) => [device, { kind: 'wait', because }])));
  return failure(because);
}

async function answerDevices(env: Env, seen: SyncFacts, waiting: readonly OwnDevice[]): Promise<Attempt> {
  const { me, calls, duty } = seen;
  const findCall = ({ minor }: OwnDevice): Call | undefined => calls.find((call) => call.minor === minor);
  const current = waiting.filter(({ volume }) => findRival(seen.records, volume, me) === undefined);
  const yields = await Promise.all(current.map((device) => mustYield(env, device, findCall(device))));
  const candidates = current.filter((_, index) => yields[index] !== true);
  const asking = waiting.filter((device) => candidates.includes(device) || !current.includes(device));
  const { records, failure: notStored } = await storeRecords(env, seen, candidates);
  const verdicts = new Map(
    asking.map((device) => [device, decideVerdict(device, { me, records, duty, failure: notStored })]),
  );
  const allowed = candidates.filter((device) => verdicts.get(device)?.kind === 'allow');
  // The record follows when this node has quorum again, even if the device is gone by then.
  const open = notStored === undefined ? [] : listDueRecords(seen, allowed);
  remember(env, {
    unrecorded: Object.fromEntries(open.map(({ volume, sinceMs }) => [volume, sinceMs])),
    ...(notStored === undefined &&
      seen.authority.kind === 'ok' && { recorded: listOwnRecords({ ...seen, records }) }),
  });
  // The other calls are for devices that have connected meanwhile, or are gone.
  for (const call of calls.filter(({ minor }) => !waiting.some((device) => device.minor === minor))) {
    answerCall(env, call, 'refuse');
  }
  await mapLimited([...verdicts], DEVICES_AT_ONCE, ([device, verdict]) =>
    applyVerdict(env, device, verdict, calls),
  );
  publishSuspended(env, verdicts);
  // The CIB of a minority can win when partitions join, so it must not keep a record of writes that never happened.
  const unused = candidates.filter(
    (device) =>
      !allowed.includes(device) &&
      !(device.volume in seen.unrecorded) &&
      !findRecord(seen.records, device.volume, me),
  );
  const names =
    seen.authority.kind === 'ok' ? unused.map(({ volume }) => aheadProperty({ volume, node: me })) : [];
  await deleteProperties(env, names, CIB_TIMEOUT_MS);
  if (notStored !== undefined) return failure(notStored);
  return allowed.length < waiting.length ? failure('a device still waits for its peer') : DONE;
}

/** `failure`: why the records that are due were not stored. */
async function storeRecords(
  env: Env,
  seen: SyncFacts,
  candidates: readonly OwnDevice[],
): Promise<Pick<SyncFacts, 'records'> & { readonly failure?: string }> {
  const due = listDueRecords(seen, candidates);
  if (due.length === 0) return { records: seen.records };
  const stored = seen.authority.kind === 'failed' ? seen.authority : await commit(env, due.map(formatAhead));
  return stored.kind === 'failed' ? { records: seen.records, failure: stored.message } : stored;
}

async function applyVerdict(
  env: Env,
  device: OwnDevice,
  verdict: Verdict,
  calls: readonly Call[],
): Promise<void> {
  // The source does it before its first write. The target repeats it, in case the transfer had not begun then.
  if (verdict.kind === 'allow' || verdict.isOutdated) await endTransfer(env, device);
  if (verdict.kind === 'wait') return;
  const text = verdict.kind === 'allow' ? 'goes on without its peer' : `is not promoted: ${verdict.because}`;
  env.log(verdict.kind === 'allow' ? 'info' : 'warning', `drbd${device.minor} (${device.volume}) ${text}`);
  for (const call of calls.filter(({ minor }) => minor === device.minor)) answerCall(env, call, verdict.kind);
  // No handler waits for it: that was killed, or the kernel has called another helper.
  if (!device.isAsking) await adjustDevice(env, 'resume-io', String(device.minor));
}

/** A node promises only after each device has the policy, and all that it has written alone is recorded. */
async function syncGuard(env: Env, seen: SyncFacts): Promise<Attempt> {
  const { me, records, authority, configured } = seen;
  if (authority.kind === 'failed') return authority;
  const { siteHelper } = records;
  const switched = await (siteHelper === undefined
    ? disableHandler(env, configured)
    : enableHandler(env, siteHelper, configured));
  const isWanted = siteHelper !== undefined && !seen.isReleased && authority.state.stonithEnabled;
  if (!isWanted || switched.kind === 'failed') {
    const released = records.guards.has(me) ? await releaseGuards(env, me) : DONE;
    const after = records.guards.has(me) ? await queryRecords(env) : undefined;
    if (after !== undefined) remember(env, { duty: readDuty(after, me) });
    return switched.kind === 'failed' ? switched : released;
  }
  if (records.guards.get(me) === 'guarded' || !canWithdrawLater(authority)) return DONE;
  // A device may have lost its peer just before it got the policy.
  const again = await look(env);
  if (typeof again === 'string' || Object.keys(again.unrecorded).length > 0) {
    return failure('the writes of this node are not all recorded yet');
  }
  if (!canWithdrawLater(again.authority)) return failure('the majority has just ended');
  const bound = remember(env, { duty: { kind: 'all', except: records.exempt } });
  const promised = bound.kind === 'failed' ? bound : await commit(env, [[guardProperty(me), 'guarded']]);
  return promised.kind === 'failed' ? promised : DONE;
}

/** Without a majority, this node could not withdraw a promise when its own Pacemaker is stopped next. */
function canWithdrawLater(authority: Authority): boolean {
  return authority.kind === 'ok' && hasMajority(authority.state, ({ shutdown }) => !shutdown);
}

/** For `gnt-ha setup`, also while Pacemaker is stopped: the other nodes no longer rely on any promise. */
export async function switchHandlerOff(env: Env): Promise<Attempt> {
  const attempt = await withLock(env, DRBD_LOCK, LOCK_WAIT_MS, async () => {
    remember(env, { duty: { kind: 'none' } });
    const queried = await queryDevices(env);
    return queried.kind === 'failed' ? queried : await disableHandler(env, queried.devices);
  });
  return attempt ?? failure('another process still works on the DRBD devices');
}
