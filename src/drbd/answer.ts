// Answers DRBD's question whether a device may write without its peer.
// See docs/internals/drbd-records.md.

import { type Attempt, DONE, type Failure, failure } from '../env/attempt.ts';
import { mapWithConcurrencyLimit } from '../env/concurrency.ts';
import type { Env } from '../env/env.ts';
import { resumeIoOrSetFencingPolicy } from '../permissions/drbd.ts';
import { deleteProperties } from '../permissions/records.ts';
import { MAX_PARALLEL_DEVICES, readDevicesFromProcDrbd } from './devices.ts';
import {
  answerFencePeerCall,
  type FencePeerCall,
  listFencePeerCalls,
  reportSuspendedIoAsHealthProblem,
} from './fence-peer-calls.ts';
import { saveMemory } from './memory.ts';
import { abortMigrationOfDevice, mustDelayFencePeerForMigration } from './migration.ts';
import type { DrbdSnapshot } from './observe.ts';
import { findEntries } from './rules/list.ts';
import {
  decideFencePeerVerdict,
  type FencePeerVerdict,
  isAwaitingFencePeerVerdict,
  type LocalDevice,
  listClaims,
} from './rules/node.ts';
import { toAheadPropertyName } from './rules/properties.ts';
import { CIB_TIMEOUT_MS, commitListChange } from './store.ts';
import { readOriginalUsermodeHelper } from './usermode-helper.ts';

/**
 * Commits this node's `ahead` entries, and then tells each waiting device whether it may continue without its
 * peer.
 *
 * @returns A failure unless all entries are committed and all waiting devices may continue.
 */
export async function answerDevices(env: Env, snapshot: DrbdSnapshot): Promise<Attempt> {
  const { nowMs, calls, list, memory, writeQuorum } = snapshot;
  const waiting = listWaitingDevices(env, snapshot);

  // A device in a live migration gets a later answer if its guest may run on the other node.
  const eligible = waiting.filter(
    (device) => decideFencePeerVerdict(snapshot, device, undefined).kind === 'allow',
  );
  const delays = await Promise.all(
    eligible.map((device) =>
      mustDelayFencePeerForMigration(
        env,
        device,
        calls.find(({ minor }) => minor === device.minor),
      ),
    ),
  );
  const yielding = eligible.filter((_, index) => delays[index]);
  const claiming = eligible.filter((device) => !yielding.includes(device));

  // The commit reads the list back, which reveals any entry that a peer has stored meanwhile.
  const set = listClaims(snapshot, claiming);
  const mayCommit = set.length > 0 && writeQuorum.kind === 'ok';
  const committed = mayCommit ? await commitListChange(env, list, { set, remove: [] }) : undefined;
  const failed = [writeQuorum, committed].find((step) => step?.kind === 'failed');

  const after = { ...snapshot, list: committed?.value ?? list };
  const verdicts = new Map(
    waiting
      .filter((device) => !yielding.includes(device))
      .map((device) => {
        const facts = claiming.includes(device) ? after : snapshot;
        return [device, decideFencePeerVerdict(facts, device, failed?.message)];
      }),
  );
  const allowed = claiming.filter((device) => verdicts.get(device)?.kind === 'allow');
  saveMemory(env, { ...Object.fromEntries(allowed.map(({ volume }) => [volume, nowMs])), ...memory });

  // A call for a device that is not waiting is stale: the device has reconnected or is gone.
  refuseCallsExcept(env, calls, waiting);
  await mapWithConcurrencyLimit([...verdicts], MAX_PARALLEL_DEVICES, ([device, verdict]) =>
    applyVerdict(env, device, verdict, calls),
  );
  reportSuspendedIoAsHealthProblem(env, verdicts, failed?.remedy);

  const denied = claiming.filter((device) => !allowed.includes(device));
  if (mayCommit) await withdrawClaims(env, snapshot, denied);

  return failed ?? (allowed.length < waiting.length ? failure('a device still waits for its peer') : DONE);
}

/**
 * Returns the devices that wait for an answer. A device can also be suspended without a pending call. Such a
 * device is left alone in three cases:
 * - `drbdsetup` has not shown its policy. That program then hangs, or we run as the fence-peer handler, to
 *   which a device that was just answered may still look suspended.
 * - Our handler is not enabled. The site's own handler may keep the I/O suspended on purpose.
 * - DRBD is about to resume it.
 */
function listWaitingDevices(env: Env, { devices, list, resuming }: DrbdSnapshot): readonly LocalDevice[] {
  const mayResume = (list.siteHelper ?? readOriginalUsermodeHelper(env)) !== undefined;
  return devices
    .filter(isAwaitingFencePeerVerdict)
    .filter(({ hasPendingCall, minor }) => hasPendingCall || (mayResume && !resuming.includes(minor)));
}

/**
 * Deletes the entries that were just written for the `denied` devices, which may not write after all.
 *
 * This matters even in a minority partition. Its CIB may win when the partitions join, and would then report
 * writes that never happened.
 */
async function withdrawClaims(
  env: Env,
  { me, list, memory }: DrbdSnapshot,
  denied: readonly LocalDevice[],
): Promise<void> {
  const names = denied
    .filter(({ volume }) => !(volume in memory) && findEntries(list, volume, me).own?.state !== 'ahead')
    .map(({ volume }) => toAheadPropertyName({ volume, node: me }));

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
 * Keeps all DRBD devices from writing without their peers, for use when this node's state cannot be read.
 * Pending promotions are refused. Suspended I/O stays suspended, and is reported as a problem.
 */
export function holdDevices(env: Env, because: string): Failure {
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
    if (!devices.some(({ minor }) => minor === call.minor)) answerFencePeerCall(env, call, 'refuse');
  }
}
