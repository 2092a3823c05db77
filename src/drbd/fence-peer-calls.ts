// The pending calls of DRBD's fence-peer handler. agents/drbd/drbd-handler creates a file for each call, so
// that one process can answer many.

import type { Env } from '../env/env.ts';
import { formatTruncatedList } from '../env/format.ts';
import { DRBD_FENCE_PEER_CALLS_DIR } from '../env/paths.ts';
import { shell } from '../env/quote.ts';
import { Reason } from '../problems/codes.ts';
import type { Problem } from '../problems/problem.ts';
import { advise, type Remedy } from '../problems/remedy.ts';
import { deleteProblemFile, writeProblemFile } from '../state/problems.ts';
import type { FencePeerVerdict, LocalDevice } from './rules/node.ts';

/** A call of the fence-peer handler that waits for its answer, represented by the file `MINOR.PID.call`. */
export interface FencePeerCall {
  readonly minor: number;
  readonly path: string;
  readonly ageMs: number;
}

/**
 * Returns the calls that are pending or have the given answer, and removes the files of handlers that were killed.
 * The device of a killed handler has to be resumed with `drbdsetup resume-io`.
 */
export function listFencePeerCalls(
  { files, host, clock }: Env,
  wanted: 'call' | 'allow' = 'call',
): readonly FencePeerCall[] {
  const calls: FencePeerCall[] = [];

  for (const name of files.list(DRBD_FENCE_PEER_CALLS_DIR)) {
    const [, minor, pid, state] = /^(\d+)\.(\d+)\.(\w+)$/.exec(name) ?? [];
    const path = `${DRBD_FENCE_PEER_CALLS_DIR}/${name}`;
    const stat = files.stat(path);
    if (pid === undefined || stat.kind !== 'file') continue;

    const isAbandoned = host.processStart(Number(pid)) === undefined;
    if (isAbandoned) {
      files.remove(path);
    } else if (state === wanted) {
      calls.push({ minor: Number(minor), path, ageMs: Math.abs(clock.now() - stat.mtimeMs) });
    }
  }

  return calls;
}

/**
 * Returns the devices that DRBD is about to resume, because their handlers are passing on the answer `allow`.
 * If `resume-io` coincides with that, DRBD makes two new UUIDs, and reports a split brain when the peer returns.
 */
export function listResumingMinors(env: Env): readonly number[] {
  return listFencePeerCalls(env, 'allow').map(({ minor }) => minor);
}

/** Answers a call by renaming its file to `MINOR.PID.allow` or `MINOR.PID.refuse`, which ends the handler. */
export function answerFencePeerCall(
  { files }: Env,
  { path }: FencePeerCall,
  answer: 'allow' | 'refuse',
): void {
  files.rename(path, path.replace(/call$/, answer));
}

const LINKS_DIR = '/var/run/ganeti/instance-disks';

/**
 * Returns the instance that uses a DRBD device, from the link `INSTANCE:INDEX` that Ganeti creates for each
 * disk of a guest (lib/backend.py, _SymlinkBlockDev).
 */
export function findInstanceOfDevice({ files }: Env, minor: number): string | undefined {
  const link = files
    .list(LINKS_DIR)
    .find((name) => files.readLink(`${LINKS_DIR}/${name}`) === `/dev/drbd${minor}`);
  return link?.replace(/:\d+$/, '');
}

/**
 * How long a warning about suspended I/O stays in the health report. While the I/O is suspended, the
 * fence-peer handler and the node agent keep renewing the warning.
 */
const VALID_MS = 90_000;

interface SuspendedDevice {
  readonly minor: number;
  readonly because: string;
  readonly isOutdated?: true;
}

/**
 * Reports the devices whose I/O stays suspended. `gnt-ha status` on this node shows them even without quorum.
 *
 * @param remedy What lets this node commit its entries again.
 */
export function reportSuspendedIoAsHealthProblem(
  env: Env,
  verdicts: ReadonlyMap<Pick<LocalDevice, 'minor'>, FencePeerVerdict>,
  remedy: Remedy = advise('Correct that fault, or repair the mirror'),
): void {
  const suspended: SuspendedDevice[] = [];
  for (const [{ minor }, verdict] of verdicts) {
    if (verdict.kind === 'wait') suspended.push({ minor, ...verdict });
  }

  if (suspended.length === 0) {
    deleteProblemFile(env, 'own-drbd');
    return;
  }

  const byReason = Map.groupBy(suspended, ({ because }) => because);
  const problems = [...byReason].map(([because, devices]) =>
    describeSuspension(env, because, devices, remedy),
  );
  writeProblemFile(env, 'own-drbd', problems, VALID_MS);
}

function describeSuspension(
  env: Env,
  because: string,
  devices: readonly SuspendedDevice[],
  remedy: Remedy,
): Problem {
  const instances = [
    ...new Set(devices.map(({ minor }) => findInstanceOfDevice(env, minor) ?? `drbd${minor}`)),
  ];

  return {
    code: Reason.ioSuspended,
    topic: because,
    instances,
    text: `DRBD has suspended the I/O of ${formatTruncatedList(instances)}: the mirror is broken, and ${because}`,
    remedy: adviseOnSuspension(env, devices, remedy),
  };
}

function adviseOnSuspension(env: Env, devices: readonly SuspendedDevice[], remedy: Remedy): Remedy {
  if (devices.some(({ isOutdated }) => isOutdated)) {
    return advise(
      'Do not resume it on this old copy. To fail it over, move the other guests away, and run',
      shell`gnt-ha fence ${env.host.nodename}`,
      'another node',
    );
  }

  return [
    ...remedy,
    ...advise(
      'As a last resort, with writes that a failover may lose',
      devices.map(({ minor }) => shell`drbdsetup resume-io ${minor}`).join('; '),
    ),
  ];
}
