// The files of a simulated host.

import type { Attempt } from '../../../src/env/attempt.ts';
import type { Files, StatResult } from '../../../src/env/env.ts';

/** The files of a host. `/run` and `/var/run` are lost when it reboots. */
export interface Disk extends Files {
  /** The reason why writes fail, or undefined if they work. */
  fault: 'full' | 'read-only' | 'run-full' | undefined;
  /** Called with each text that is appended to a file. */
  appended: ((path: string, text: string) => void) | undefined;
  /** Files whose content is computed at each read, such as /proc/uptime. */
  readonly computed: Map<string, () => string>;
  /** Folders whose files are computed at each read or listing. Each function returns the texts by full path. */
  readonly computedFolders: Map<string, () => ReadonlyMap<string, string>>;
  /** Writes a file for a simulated service, ignoring faults and permissions. */
  put(path: string, text: string, options?: { readonly base64?: boolean; readonly mode?: number }): void;
  /** Creates a symbolic link. `readLink` resolves it, but `read` and `stat` see a plain file. */
  link(path: string, target: string): void;
  clearRun(): void;
}

interface DiskEntry {
  readonly text: string;
  readonly base64: boolean;
  readonly mtimeMs: number;
  readonly mode: number;
}

const DONE: Attempt = { kind: 'done' };

const LINK_MODE = 0o120777;

const FAULTS = {
  full: { kind: 'failed', message: 'ENOSPC: no space left on device, write' },
  'run-full': { kind: 'failed', message: 'ENOSPC: no space left on device, write' },
  'read-only': { kind: 'failed', message: 'EROFS: read-only file system, open' },
} as const;

/**
 * Creates an empty disk. `wallClock` gives the times of its files. `/var/run` is the same as `/run`, as on Debian.
 */
export function makeDisk(wallClock: () => number): Disk {
  const tree = createFileTree(wallClock);
  const { files, put, unset } = tree;
  const findFault = (path: string, isRemoving = false): Attempt | undefined => {
    const { fault } = disk;
    if (fault === undefined) return undefined;
    // A full disk still allows removing files.
    if (isRemoving && fault !== 'read-only') return undefined;

    // /run and /proc are in memory, so faults of the disk do not affect them.
    const [, memory] = /^\/(run|proc)\//.exec(resolvePath(path)) ?? [];
    const isHit = fault === 'run-full' ? memory === 'run' : memory === undefined;
    return isHit ? FAULTS[fault] : undefined;
  };

  const computed = new Map<string, () => string>();
  const computedFolders: Disk['computedFolders'] = new Map();
  const disk: Disk = {
    fault: undefined,
    appended: undefined,
    computed,
    computedFolders,
    ...addComputedFolders(createReadAccess(tree, computed, wallClock), computedFolders),
    ...createWriteAccess(tree, findFault, (path, text) => disk.appended?.(path, text)),
    checkWritable: (folder) => findFault(`${folder}/`) ?? DONE,
    put: (path, text, { base64, mode } = {}) => put(path, text, base64, mode),
    link: (path, target) => put(path, target, false, LINK_MODE),
    clearRun: () => {
      for (const path of [...files.keys()]) if (path.startsWith('/run/')) unset(path);
    },
  };
  return disk;
}

/** The content of a disk. Changes to it never fail. */
interface FileTree {
  readonly files: ReadonlyMap<string, DiskEntry>;
  /** The index for `stat` and `list`: the names in each folder. */
  readonly folders: ReadonlyMap<string, ReadonlySet<string>>;
  set(path: string, entry: DiskEntry): void;
  unset(path: string): void;
  put(path: string, text: string, isBase64?: boolean, mode?: number): void;
}

function createFileTree(wallClock: () => number): FileTree {
  const files = new Map<string, DiskEntry>();
  const folders = new Map<string, Set<string>>();

  const set = (path: string, entry: DiskEntry): void => {
    if (!files.has(path)) addName(folders, path);
    files.set(path, entry);
  };
  const unset = (path: string): void => {
    if (files.delete(path)) removeName(folders, files, path);
  };
  const put = (path: string, text: string, isBase64 = false, mode = 0o644): void =>
    set(resolvePath(path), { text, base64: isBase64, mtimeMs: wallClock(), mode });

  return { files, folders, set, unset, put };
}

function createReadAccess(
  { files, folders }: FileTree,
  computed: Disk['computed'],
  wallClock: () => number,
): Pick<Disk, 'read' | 'readBase64' | 'stat' | 'lstat' | 'readLink' | 'list'> {
  const stat = (given: string): StatResult => {
    const path = resolvePath(given);
    const entry = files.get(path);
    if (entry !== undefined) {
      const { text, base64, mtimeMs, mode } = entry;
      const size = base64 ? Math.floor((text.length * 3) / 4) : text.length;
      return { kind: 'file', size, mtimeMs, uid: 0, gid: 0, mode };
    }

    const names = folders.get(trimSlashes(path));
    if (names === undefined || names.size === 0) return { kind: 'missing' };
    return { kind: 'directory', size: 0, mtimeMs: 0, uid: 0, gid: 0, mode: 0o755 };
  };

  return {
    read: (path) => {
      const entry = files.get(resolvePath(path));
      if (entry === undefined) {
        const text = computed.get(path)?.();
        return text === undefined ? { kind: 'missing' } : { kind: 'ok', value: text, mtimeMs: wallClock() };
      }
      const text = entry.base64 ? Buffer.from(entry.text, 'base64').toString('utf8') : entry.text;
      return { kind: 'ok', value: text, mtimeMs: entry.mtimeMs };
    },
    readBase64: (path) => {
      const entry = files.get(resolvePath(path));
      if (entry === undefined) return { kind: 'missing' };
      const text = entry.base64 ? entry.text : Buffer.from(entry.text).toString('base64');
      return { kind: 'ok', value: text, mtimeMs: entry.mtimeMs };
    },
    stat,
    lstat: stat,
    readLink: (path) => {
      const entry = files.get(resolvePath(path));
      return entry?.mode === LINK_MODE ? entry.text : undefined;
    },
    list: (path) => [...(folders.get(trimSlashes(resolvePath(path)))?.keys() ?? [])].sort(),
  };
}

function addComputedFolders<T extends Pick<Disk, 'read' | 'list'>>(
  stored: T,
  folders: Disk['computedFolders'],
): T {
  const compute = (path: string): ReadonlyMap<string, string> | undefined => {
    for (const [folder, listFiles] of folders) if (path.startsWith(folder)) return listFiles();
    return undefined;
  };

  const read: Disk['read'] = (path) => {
    const value = compute(path)?.get(path);
    return value === undefined ? stored.read(path) : { kind: 'ok', value, mtimeMs: 0 };
  };
  const list: Disk['list'] = (path) => {
    const files = compute(path);
    if (files === undefined) return stored.list(path);

    const below = [...files.keys()].filter((file) => file.startsWith(`${path}/`));
    return [...new Set(below.map((file) => file.slice(path.length + 1).replace(/\/.*/, '')))];
  };
  return { ...stored, read, list };
}

function createWriteAccess(
  { files, set, unset, put }: FileTree,
  findFault: (path: string, isRemoving?: boolean) => Attempt | undefined,
  appended: (path: string, text: string) => void,
): Pick<Disk, 'write' | 'create' | 'append' | 'remove' | 'rename'> {
  return {
    write: (path, text, mode = 0o600) => {
      const failed = findFault(path);
      if (failed === undefined) put(path, text, false, mode);
      return failed ?? DONE;
    },
    create: (path, text) => {
      if (files.has(resolvePath(path))) return { kind: 'exists' };
      const failed = findFault(path);
      if (failed === undefined) put(path, text);
      return failed ?? DONE;
    },
    append: (path, text) => {
      const failed = findFault(path);
      const old = files.get(resolvePath(path));
      if (failed !== undefined) return failed;

      put(path, (old?.text ?? '') + text, false, old?.mode);
      appended(path, text);
      return DONE;
    },
    remove: (path) => {
      const failed = files.has(resolvePath(path)) ? findFault(path, true) : undefined;
      if (failed === undefined) unset(resolvePath(path));
      return failed ?? DONE;
    },
    rename: (from, to) => {
      const entry = files.get(resolvePath(from));
      if (entry === undefined) {
        return { kind: 'failed', message: 'ENOENT: no such file or directory, rename' };
      }
      const failed = findFault(from, true) ?? findFault(to, true);
      if (failed !== undefined) return failed;

      unset(resolvePath(from));
      set(resolvePath(to), entry);
      return DONE;
    },
  };
}

function resolvePath(path: string): string {
  return path.startsWith('/var/run/') ? path.slice('/var'.length) : path;
}

function trimSlashes(path: string): string {
  return path.endsWith('/') ? path.replace(/\/+$/, '') : path;
}

/** Enters a new path in its folder's index, and the folder itself if it was empty. */
function addName(folders: Map<string, Set<string>>, path: string): void {
  const end = path.lastIndexOf('/');
  if (end < 0) return;

  const folder = path.slice(0, end);
  const names = folders.get(folder) ?? new Set();
  if (names.size === 0) {
    folders.set(folder, names);
    addName(folders, folder);
  }
  names.add(path.slice(end + 1));
}

/** Removes a path from its folder's index once nothing is left at or below it, and likewise its folders. */
function removeName(folders: Map<string, Set<string>>, files: FileTree['files'], path: string): void {
  const end = path.lastIndexOf('/');
  const isInUse = files.has(path) || (folders.get(path)?.size ?? 0) > 0;
  if (end < 0 || isInUse) return;

  const folder = path.slice(0, end);
  folders.get(folder)?.delete(path.slice(end + 1));
  removeName(folders, files, folder);
}

/** The stand-in for Pacemaker's log: one file per node, with this host's last reason to fence it. */
export const FENCING_REASONS_DIR = '/var/log/pacemaker/reasons';
