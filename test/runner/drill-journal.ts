// Saves the results of each drill file as soon as it has finished, so that an interrupted run can continue.

import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import type { TestResult } from './results.ts';

/** One run of a drill file, from its first drill to its last. */
export interface DrillAttempt {
  readonly seconds: number;
  readonly results: readonly TestResult[];
}

/** What the results of a journal are valid for. */
export interface DrillConditions {
  /** The path of the package that the hosts install. Only its contents matter. */
  readonly deb: string;
  /** Identifies the kind of lab and its Debian release. */
  readonly platform: string;
  /** The pattern that selects drills within each file. */
  readonly only: string | undefined;
}

/** The saved attempts for one set of conditions. Editing a drill file discards its attempts. */
export interface DrillJournal {
  /** Returns the attempts at a drill file, the oldest first. */
  readonly read: (file: string) => readonly DrillAttempt[];
  readonly append: (file: string, attempt: DrillAttempt) => void;
}

/** Returns the SHA-256 checksum in hexadecimal. */
export function checksumOf(data: string | Buffer): string {
  return createHash('sha256').update(data).digest('hex');
}

/** Opens the journal for `conditions` in a subfolder of `parent`, and creates it if necessary. */
export function openJournal(parent: string, conditions: DrillConditions): DrillJournal {
  const { deb, platform, only } = conditions;
  const key = checksumOf(JSON.stringify([checksumOf(readFileSync(deb)), platform, only]));
  const folder = join(parent, key.slice(0, 16));
  mkdirSync(folder, { recursive: true });

  // Each file is hashed only once, so that an edit during the run does not inherit the result.
  const paths = new Map<string, string>();
  const pathOf = (file: string): string => {
    const path =
      paths.get(file) ??
      join(folder, `${basename(file)}-${checksumOf(readFileSync(file)).slice(0, 16)}.json`);
    paths.set(file, path);
    return path;
  };

  const read = (file: string): readonly DrillAttempt[] =>
    existsSync(pathOf(file)) ? JSON.parse(readFileSync(pathOf(file), 'utf8')) : [];

  const append = (file: string, attempt: DrillAttempt): void => {
    const temporary = `${pathOf(file)}.${process.pid}`;
    writeFileSync(temporary, JSON.stringify([...read(file), attempt]));
    renameSync(temporary, pathOf(file));
  };

  return { read, append };
}
