// The format versions of all that ganeti-ha stores beyond an upgrade, and the migrations between them.

import { migrateDrbdProperties, migrateDrbdState } from './migrations.ts';

type Migration = (older: unknown) => object;

/**
 * The migrations of each kind of stored data. The first converts format 1 to format 2, and so on, so adding
 * one raises the format. Migrations run whenever data are read, and none leads back.
 *
 * Add a migration if an older version would misread the new content, and keep a sample of each released
 * format in test/fixtures/stored/. An optional field needs no migration.
 */
const MIGRATIONS = {
  setup: [],
  logbook: [],
  event: [],
  drbd: [migrateDrbdState],
  shunned: [],
  'queue-drain': [],
  'repair-command': [],
  'fault-reports': [(reports) => ({ reports })],
  'known-offline': [(serial) => ({ serial })],
  /** Our set of cluster properties in Pacemaker, as one object. */
  properties: [migrateDrbdProperties],
} satisfies Record<string, readonly Migration[]>;

export type StoredKind = keyof typeof MIGRATIONS;

/** Returns the format that this version writes. */
export function getCurrentFormat(kind: StoredKind): number {
  return MIGRATIONS[kind].length + 1;
}

/** Returns the JSON text that stores `content`, with its format in the field `format`. */
export function formatStored(kind: StoredKind, content: object): string {
  return JSON.stringify({ format: getCurrentFormat(kind), ...content });
}

/**
 * Converts stored content to the current format, and removes the field `format`. Content without that field
 * has format 1.
 *
 * @returns Undefined for an unknown format, because a newer version may have changed what a field means.
 */
export function migrateStored(kind: StoredKind, stored: unknown): unknown {
  const isMarked = typeof stored === 'object' && stored !== null && 'format' in stored;
  const { format, ...fields } = isMarked ? stored : { format: 1 };
  const isKnown = Number.isInteger(format) && Number(format) >= 1 && Number(format) <= getCurrentFormat(kind);
  if (stored === undefined || !isKnown) return undefined;

  const migrations: readonly Migration[] = MIGRATIONS[kind];
  return migrations
    .slice(Number(format) - 1)
    .reduce<unknown>((content, migrate) => migrate(content), isMarked ? fields : stored);
}
