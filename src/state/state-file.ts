// Reads our own JSON files, and checks their fields.

import type { Files } from '../env/env.ts';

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
  const read = files.read(path);
  if (read.kind !== 'text') return undefined;
  try {
    const value: unknown = JSON.parse(read.text);
    return hasFields(value, fields) ? value : undefined;
  } catch {
    return undefined;
  }
}

/** Whether the value is an object in which all these fields are valid. */
export function hasFields<T extends object>(value: unknown, fields: Fields<T>): value is T {
  if (typeof value !== 'object' || value === null) return false;
  const given: Readonly<Record<string, unknown>> = { ...value };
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
