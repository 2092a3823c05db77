// What a node can tell about failed starts: the end of QEMU's log, and who uses a disk.

import type { Env } from '../env/env.ts';
import { listPids, readFileOrEmpty } from '../env/process.ts';
import { isRootProcess } from '../env/process-identity.ts';
import { joinFileName } from '../env/quote.ts';
import type { GuestsHookAnswer } from '../ganeti/guests-hook.ts';
import { quoteLog } from '../ganeti/start-errors.ts';

/** The largest log that is read. QEMU empties its log at each start, so a failed start leaves a few lines. */
const MAX_LOG_BYTES = 1_048_576;

/** How many lines are quoted. An error of QEMU has one line, and may be followed by a hint. */
const QUOTED_LINES = 2;

/** Returns the end of each instance's QEMU log. Its age is given, because the master's clock may differ. */
export function readQemuLogs(
  { files, clock }: Pick<Env, 'files' | 'clock'>,
  instances: readonly string[],
): GuestsHookAnswer<'read-qemu-logs'> {
  const logs = instances.flatMap((instance) => {
    const path = joinFileName('/var/log/ganeti/kvm', `${instance}.log`);
    const stat = files.lstat(path);
    if (stat.kind !== 'file') return [];

    const lines = (files.read(path, MAX_LOG_BYTES).value ?? '').split('\n');
    const errors = lines.filter((line) => line.trim() !== '' && !line.includes(': warning: '));

    const text = quoteLog(errors.slice(-QUOTED_LINES).join('; '));
    return [{ instance, text, ageMs: clock.now() - stat.mtimeMs }];
  });
  return { logs };
}

/**
 * Returns the instances with a disk file that a process on this node has locked or may write to. It reads
 * only /proc, so hanging storage cannot block it.
 */
export function findUsedDisks(
  env: Pick<Env, 'files' | 'host'>,
  disks: Readonly<Record<string, readonly string[]>>,
): GuestsHookAnswer<'find-used-disks'> {
  const { files } = env;

  // Compare only INSTANCE/FILE, because the storage folder may be reached through a link.
  const toKey = (path: string): string => path.split('/').slice(-2).join('/');
  const known = new Map(
    Object.entries(disks).flatMap(([instance, paths]) =>
      paths.map((path) => [toKey(path), { instance, path }]),
    ),
  );

  const used = new Set<string>();
  for (const pid of listPids(env)) {
    for (const descriptor of files.list(`/proc/${pid}/fd`)) {
      const opened = files.readLink(`/proc/${pid}/fd/${descriptor}`) ?? '';
      const disk = known.get(toKey(opened));

      // Any user can create INSTANCE/FILE in another folder, so only root's processes may differ in the rest.
      const isDisk = disk !== undefined && (opened === disk.path || isRootProcess(env, pid));
      if (isDisk && isLockedOrWritable(env, pid, descriptor)) used.add(disk.instance);
    }
  }
  return { used: [...used] };
}

/** Matches the executables of file servers, in folders that only root can change. */
const FILE_SERVER = /^\/(?:usr|opt)\/.*\/(?:ganesha\.nfsd|glusterfsd|smbd)\b/;

function isLockedOrWritable(env: Pick<Env, 'files'>, pid: number, descriptor: string): boolean {
  // A file server holds files for its clients, including the dead ones.
  const isFileServer = FILE_SERVER.test(env.files.readLink(`/proc/${pid}/exe`) ?? '');
  return (
    !isFileServer &&
    /^lock:|^flags:\s+\d*[12]$/m.test(readFileOrEmpty(env, `/proc/${pid}/fdinfo/${descriptor}`))
  );
}
