// The records that guests write (image/init.c), and the file in which the lab logs them.

import { join } from 'node:path';
import type { LabPaths } from '../paths.ts';

export interface GuestRecord {
  readonly guest: string;
  /** The boot ID, which changes when the guest boots and survives a live migration. */
  readonly boot: string;
  /** The sequence number, which is also the number of the record's sector. */
  readonly number: number;
  /** The text with which the sector must begin. */
  readonly text: string;
}

/** One QEMU process. */
interface Copy {
  readonly id: string;
  readonly host: string;
}

/**
 * A sighting of a record: `acknowledged` to a client on the network, or shown as `written` on the guest's
 * console, which works even on an isolated host.
 */
export type Report = { readonly atSeconds: number; readonly record: GuestRecord } & (
  | { readonly kind: 'acknowledged' }
  | { readonly kind: 'written'; readonly copy: Copy }
);

export const SECTOR_BYTES = 512;

/**
 * Parses a record. Returns undefined for a kernel message, or a line that a power cut or migration has split.
 */
export function parseRecord(line: string): GuestRecord | undefined {
  const [text, guest, boot, number] = /record (\S+) (\w+) \w+ (\d+);/.exec(line) ?? [];
  if (text === undefined || guest === undefined || boot === undefined) return undefined;
  return { guest, boot, number: Number(number), text };
}

/** Returns the path of the report log, which has one JSON `Report` per line, oldest first. */
export function reportsFile(paths: LabPaths): string {
  return join(paths.run, 'guest-reports');
}
