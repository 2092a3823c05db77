// The calls of DRBD that wait for an answer. agents/drbd/drbd-handler files them, so that one process answers many.

import type { Env } from '../env/env.ts';
import { listSome } from '../env/format.ts';
import { DRBD_CALLS_DIR } from '../env/paths.ts';
import { Reason } from '../problems/codes.ts';
import type { Problem } from '../problems/problem.ts';
import { advise } from '../problems/remedy.ts';
import { publishProblems, withdrawProblems } from '../state/problems.ts';
import type { OwnDevice, Verdict } from './rules/node.ts';

/** The file `MINOR.PID.call`. The script waits until it is renamed to `MINOR.PID.allow` or `MINOR.PID.refuse`. */
export interface Call {
  readonly minor: number;
  readonly path: string;
  readonly ageMs: number;
}

/** Removes the calls of scripts that were killed. `resume-io` has to answer for their devices. */
export function listCalls({ files, host, clock }: Env): readonly Call[] {
  return files.list(DRBD_CALLS_DIR).flatMap((name) => {
    const [, minor, pid, state] = /^(\d+)\.(\d+)\.(\w+)$/.exec(name) ?? [];
    const path = `${DRBD_CALLS_DIR}/${name}`;
    const stat = files.stat(path);
    if (pid === undefined || stat.kind !== 'file') return [];
    const isAbandoned = host.processStart(Number(pid)) === undefined;
    if (isAbandoned) files.remove(path);
    const ageMs = Math.abs(clock.now() - stat.mtimeMs);
    return state === 'call' && !isAbandoned ? [{ minor: Number(minor), path, ageMs }] : [];
  });
}

export function answerCall({ files }: Env, { path }: Call, answer: 'allow' | 'refuse'): void {
  files.rename(path, path.replace(/call$/, answer));
}

const LINKS_DIR = '/var/run/ganeti/instance-disks';

/** Ganeti links `INSTANCE:INDEX` to each device of a guest (lib/backend.py, _SymlinkBlockDev). */
export function findInstance({ files }: Env, minor: number): string | undefined {
  const link = files
    .list(LINKS_DIR)
    .find((name) => files.readLink(`${LINKS_DIR}/${name}`) === `/dev/drbd${minor}`);
  return link?.replace(/:\d+$/, '');
}

/** The handler and the monitor repeat a problem long before this time is over. */
const VALID_MS = 90_000;

/** Publishes the devices whose I/O stays suspended. `gnt-ha status` on this node shows them, also without quorum. */
export function publishSuspended(env: Env, verdicts: ReadonlyMap<Pick<OwnDevice, 'minor'>, Verdict>): void {
  const waits = [...verdicts].flatMap(([{ minor }, verdict]) =>
    verdict.kind === 'wait' ? [{ minor, ...verdict }] : [],
  );
  const problems = [...Map.groupBy(waits, ({ because }) => because)].map(([because, group]): Problem => {
    const instances = new Set(group.map(({ minor }) => findInstance(env, minor) ?? `drbd${minor}`));
    const commands = group.map(({ minor }) => `drbdsetup resume-io ${minor}`).join('; ');
    const remedy = group.some(({ isOutdated }) => isOutdated)
      ? advise(
          'Do not resume it on this old copy. To fail it over, move the other guests away, and run',
          `gnt-ha fence ${env.host.nodename}`,
        )
      : advise(
          'Fix the network, or start Pacemaker: the I/O then resumes. To resume it now, with writes that a failover may lose',
          commands,
        );
    return {
      code: Reason.ioSuspended,
      topic: because,
      instances: [...instances],
      text: `DRBD has suspended the I/O of ${listSome([...instances])}: the mirror is broken, and ${because}`,
      remedy,
    };
  });
  if (problems.length === 0) {
    withdrawProblems(env, 'own-drbd');
  } else {
    publishProblems(env, 'own-drbd', problems, VALID_MS);
  }
}
