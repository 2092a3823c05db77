// Reads our own JSON files, and replaces them without destroying what another version has written.

import { type Attempt, DONE } from '../env/attempt.ts';
import type { Files } from '../env/env.ts';
import { formatStored, migrateStored, type StoredKind } from '../env/formats.ts';
import { readFileOrEmpty } from '../env/process.ts';
import { asRecord, parseJson } from '../ganeti/json.ts';

/** A validation function for each field of `T`. */
type Fields<T> = { readonly [K in keyof T]-?: (value: unknown) => boolean };

/**
 * Reads one of our own JSON files, or returns undefined if it is missing, damaged or in another format.
 *
 * Only root can write these files, so only the top-level fields are checked. A schema library would slow
 * down the monitors, which load this module.
 */
export function readStateFile<T extends object>(
  { files }: { readonly files: Files },
  path: string,
  fields: Fields<T>,
): T | undefined {
  const value = parseJson(readFileOrEmpty({ files }, path));
  return hasFields(value, fields) ? value : undefined;
}

/**
 * A JSON state file that outlives an upgrade.
 *
 * After a downgrade, the file may have content from a newer version. That content is backed up before the
 * file is replaced.
 */
export interface PersistentFile {
  readonly path: string;
  readonly kind: StoredKind;
  /** Returns what this version would write after reading `content`. Must not throw for any content. */
  readonly rewrite: (content: unknown) => unknown;
}

/**
 * Returns the content of a persistent state file in the current format. The result is undefined if the file
 * is missing, damaged, or in a newer format.
 */
export function readPersistentFile(
  { files }: { readonly files: Files },
  { path, kind }: Pick<PersistentFile, 'path' | 'kind'>,
): unknown {
  return migrateStored(kind, parseJson(readFileOrEmpty({ files }, path)));
}

/**
 * Replaces or removes a persistent state file, after backing up any content that this version would drop.
 *
 * @param content The new content, or undefined to remove the file.
 * @returns A failure, with the file unchanged, if a needed backup cannot be written.
 */
export function replacePersistentFile(
  { files }: { readonly files: Files },
  file: PersistentFile,
  content: object | undefined,
): Attempt {
  const backedUp = backUpIfRewriteWouldLoseData({ files }, file);
  if (backedUp.kind === 'failed') return backedUp;

  if (content === undefined) return files.remove(file.path);
  return files.write(file.path, `${formatStored(file.kind, content)}\n`);
}

/**
 * Copies a state file to `FILE.kept-NUMBER` if rewriting it would lose data, such as fields from a newer
 * version or damaged JSON.
 *
 * `replacePersistentFile` does this itself. Call it directly only before another node overwrites the file.
 *
 * @returns A failure if the copy is needed and cannot be written.
 */
export function backUpIfRewriteWouldLoseData(
  { files }: { readonly files: Files },
  { path, kind, rewrite }: PersistentFile,
): Attempt {
  const read = files.read(path);
  if (read.kind !== 'ok' || read.value === '') return DONE;

  const content = migrateStored(kind, parseJson(read.value));
  const survivesRewrite = content !== undefined && isPartOf(content, rewrite(content));
  if (survivesRewrite) return DONE;

  // Use the first free number, unless an earlier backup already has this content.
  for (let number = 1; ; number++) {
    const backupPath = `${path}.kept-${number}`;
    const backup = files.read(backupPath);
    if (backup.kind !== 'ok') return files.write(backupPath, read.value);
    if (backup.value === read.value) return DONE;
  }
}

/** Whether each value in `part`, at any depth, is at the same place in `whole`. */
function isPartOf(part: unknown, whole: unknown): boolean {
  if (typeof part !== 'object' || part === null) return part === whole;
  if (typeof whole !== 'object' || whole === null) return false;

  const fields = new Map(Object.entries(whole));
  return Object.entries(part).every(([name, value]) => isPartOf(value, fields.get(name)));
}

/** Whether `value` is an object that passes each validation function in `fields`. */
export function hasFields<T extends object>(value: unknown, fields: Fields<T>): value is T {
  if (!isObject(value)) return false;

  const given = asRecord(value);
  return Object.entries<(field: unknown) => boolean>(fields).every(([name, isValid]) => isValid(given[name]));
}

export const isText = (value: unknown): boolean => typeof value === 'string';

export const isNumber = (value: unknown): boolean => Number.isFinite(value);

export const isBooleanValue = (value: unknown): boolean => typeof value === 'boolean';

export const isObject = (value: unknown): boolean => typeof value === 'object' && value !== null;

/** Wraps a validation function so that it also accepts undefined and null. */
export const makeValidatorOptional =
  (isValid: (value: unknown) => boolean) =>
  (value: unknown): boolean =>
    value === undefined || value === null || isValid(value);
