// What a node can tell about failed starts: the end of QEMU's log, who uses a disk, and when its lock ends.

import type { Env } from '../env/env.ts';
import { readFileOrEmpty } from '../env/process.ts';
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
    const path = `/var/log/ganeti/kvm/${instance}.log`;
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
  env: Pick<Env, 'files'>,
  disks: Readonly<Record<string, readonly string[]>>,
): GuestsHookAnswer<'find-used-disks'> {
  const { files } = env;

  // Compare only INSTANCE/FILE, because the storage folder may be reached through a link.
  const toKey = (path = ''): string => path.split('/').slice(-2).join('/');
  const owners = new Map(
    Object.entries(disks).flatMap(([name, paths]) => paths.map((path) => [toKey(path), name])),
  );

  const used = new Set<string>();
  for (const pid of files.list('/proc').filter((name) => /^\d+$/.test(name))) {
    for (const descriptor of files.list(`/proc/${pid}/fd`)) {
      const instance = owners.get(toKey(files.readLink(`/proc/${pid}/fd/${descriptor}`)));
      if (instance !== undefined && isLockedOrWritable(env, pid, descriptor)) used.add(instance);
    }
  }
  return { used: [...used] };
}

function isLockedOrWritable(env: Pick<Env, 'files'>, pid: string, descriptor: string): boolean {
  // A file server holds files for its clients, including the dead ones.
  const isFileServer = /^(?:ganesha\.nfsd|glusterfsd|smbd)/.test(readFileOrEmpty(env, `/proc/${pid}/comm`));
  return (
    !isFileServer &&
    /^lock:|^flags:\s+\d*[12]$/m.test(readFileOrEmpty(env, `/proc/${pid}/fdinfo/${descriptor}`))
  );
}

/**
 * The program that waits for the end of locks, which Node.js cannot query. It only tests the bytes that QEMU
 * locks (block/file-posix.c, RAW_LOCK_PERM_BASE), and takes no lock. Each instance has a thread of its own,
 * so that hanging storage delays no other.
 */
const AWAIT_UNLOCK_PROGRAM = `
import fcntl, json, os, struct, sys, threading, time

def is_free(path):
    try:
        with open(path, "rb", buffering=0) as file:
            query = struct.pack("hhqqq", fcntl.F_WRLCK, os.SEEK_SET, 100, 200, 0)
            return struct.unpack_from("h", fcntl.fcntl(file, fcntl.F_GETLK, query))[0] == fcntl.F_UNLCK
    except OSError:
        return False

def watch(instance, paths):
    while not all(map(is_free, paths)):
        changed.wait(0.45)
        time.sleep(0.05)
    os.write(1, (instance + "\\n").encode())
    changed.set()

changed = threading.Event()
for entry in json.load(sys.stdin).items():
    threading.Thread(target=watch, args=entry, daemon=True).start()

# The locks of one node end together, so the other threads get a moment to report too.
changed.wait(float(sys.argv[1]))
time.sleep(0.15)
os._exit(0)
`;

/** The time that Python gets to start and to exit. */
const PROGRAM_OVERHEAD_MS = 3_000;

/**
 * Waits at most `waitMs` until all disk files of some instance are free of locks, and returns such instances.
 *
 * @param disks The paths of the disk files, by instance name.
 */
export async function awaitUnlockedDisks(
  env: Pick<Env, 'run'>,
  disks: Readonly<Record<string, readonly string[]>>,
  waitMs: number,
): Promise<GuestsHookAnswer<'await-unlock'>> {
  const outcome = await env.run({
    program: 'python3',
    args: ['-I', '-S', '-c', AWAIT_UNLOCK_PROGRAM, String(waitMs / 1_000)],
    input: JSON.stringify(disks),
    timeoutMs: waitMs + PROGRAM_OVERHEAD_MS,
  });

  const lines = 'stdout' in outcome ? outcome.stdout.split('\n') : [];
  return { unlocked: Object.keys(disks).filter((instance) => lines.includes(instance)) };
}
