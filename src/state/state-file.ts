// Reads our own JSON files, and replaces them without destroying what another version has written.

import { type Attempt, DONE } from '../env/attempt.ts';
import type { Files } from '../env/env.ts';
import { readText } from '../env/process.ts';
import { asRecord, parseJson } from '../ganeti/json.ts';

/** For each field, whether a value is valid. */
type Fields<T> = { readonly [K in keyof T]-?: (value: unknown) => boolean };

/**
 * Reads one of our own JSON files. Undefined if it is missing, damaged, or written by another version. Only root can
 * write these files, so only the fields themselves are checked. No schema library: `monitor` loads this.
 */
export function readStateFile<T extends object>(
  { files }: { readonly files: Files },
  path: string,
  fields: Fields<T>,
): T | undefined {
  const value = parseJson(readText({ files }, path));
  return hasFields(value, fields) ? value : undefined;
}

/**
 * A JSON file below /var/lib, which a newer version may have written before a downgrade. Files below /run need no such
 * care: each version makes them again from what it observes.
 */
export interface LastingFile {
  readonly path: string;
  /** Returns what this version would write after reading `content`. Must not throw, whatever that is. */
  readonly rewrite: (content: unknown) => unknown;
}

/**
 * Replaces or removes a lasting file. If the file has anything that this version would drop, a copy
 * stays as `FILE.kept-NUMBER`. Fails, and changes nothing, if that copy cannot be written. `text`: undefined removes it.
 */
export function replaceLastingFile(
  { files }: { readonly files: Files },
  file: LastingFile,
  text: string | undefined,
): Attempt {
  const kept = keepUnknown({ files }, file);
  if (kept.kind === 'failed') return kept;
  return text === undefined ? files.remove(file.path) : files.write(file.path, text);
}

/** Makes that copy, if one is needed. By itself it is only for a file that another node replaces. */
export function keepUnknown({ files }: { readonly files: Files }, { path, rewrite }: LastingFile): Attempt {
  const read = files.read(path);
  if (read.kind !== 'text' || read.text === '') return DONE;
  const content = parseJson(read.text);
  if (content !== undefined && isPartOf(content, rewrite(content))) return DONE;
  for (let number = 1; ; number++) {
    const copy = files.read(`${path}.kept-${number}`);
    if (copy.kind === 'text' && copy.text === read.text) return DONE;
    if (copy.kind !== 'text') return files.write(`${path}.kept-${number}`, read.text);
  }
}

function isPartOf(part: unknown, whole: unknown): boolean {
  if (typeof part !== 'object' || part === null) return part === whole;
  if (typeof whole !== 'object' || whole === null) return false;
  const fields = new Map(Object.entries(whole));
  return Object.entries(part).every(([name, value]) => isPartOf(value, fields.get(name)));
}

/** Whether the value is an object in which all these fields are valid. */
export function hasFields<T extends object>(value: unknown, fields: Fields<T>): value is T {
  if (!isObject(value)) return false;
  const given = asRecord(value);
  return Object.entries<(field: unknown) => boolean>(fields).every(([name, isValid]) => isValid(given[name]));
}

export const isText = (value: unknown): boolean => typeof value === 'string';

export const isNumber = (value: unknown): boolean => Number.isFinite(value);

export const isFlag = (value: unknown): boolean => typeof value === 'boolean';

export const isObject = (value: unknown): boolean => typeof value === 'object' && value !== null;

export const isOptional =
  (isValid: (value: unknown) => boolean) =>
  (value: unknown): boolean =>
    value === undefined || value === null || isValid(value);
