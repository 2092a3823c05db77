// The records that guests write (image/init.c), and the file in which the lab notes each that it hears of.

import { join } from 'node:path';
import type { LabPaths } from '../paths.ts';

export interface GuestRecord {
  readonly guest: string;
  /** Changes when the guest boots. A live migration keeps it. */
  readonly boot: string;
  /** Also the number of its sector. */
  readonly number: number;
  /** What the sector must begin with. */
  readonly text: string;
}

/** One QEMU process. */
interface Copy {
  readonly id: string;
  readonly host: string;
}

/** `acknowledged`: a client on the network has heard it. `written`: a console has shown it, also on an isolated host. */
export type Report = { readonly atSeconds: number; readonly record: GuestRecord } & (
  | { readonly kind: 'acknowledged' }
  | { readonly kind: 'written'; readonly copy: Copy }
);

export const SECTOR_BYTES = 512;

/** Undefined for a message of the guest's kernel, and for a line that a power cut or a migration has split. */
export function parseRecord(line: string): GuestRecord | undefined {
  const [text, guest, boot, number] = /record (\S+) (\w+) \w+ (\d+);/.exec(line) ?? [];
  if (text === undefined || guest === undefined || boot === undefined) return undefined;
  return { guest, boot, number: Number(number), text };
}

/** One `Report` a line, as JSON, the oldest first. */
export function reportsFile(paths: LabPaths): string {
  return join(paths.run, 'guest-reports');
}
