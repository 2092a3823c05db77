// Records why each offline node was marked offline, and when each node was last switched on automatically.
// The records are cluster properties, because they must outlast their sources: Ganeti archives a job after six
// hours, and a cold start empties the fencing history.

import type { Env } from '../env/env.ts';
import { readPropertiesFromDisk } from './cib.ts';

const PREFIX = 'ganeti-ha-offline-';

const OFFLINE_CAUSES = [
  /** The node was lost, and the cluster has fenced it. */
  'lost',
  /** The node went down in another way. For example, it was shut down, or confirmed to be off. */
  'down',
  /** An administrator has run `gnt-ha fence`. */
  'fenced-by-hand',
  /** No job shows that ganeti-ha has marked the node offline after a failure. */
  'not-ours',
  /** Somebody has changed the node in Ganeti since it was marked offline. */
  'changed-since',
] as const;

export type OfflineCause = (typeof OFFLINE_CAUSES)[number];

/** The record of why a node is offline in Ganeti. */
export interface OfflineCauseRecord {
  readonly node: string;
  readonly cause: OfflineCause;
  /** The node's serial in Ganeti. The record is valid only while the node has this serial. */
  readonly serial: number;
  /** The job that marked the node offline, or 0 if it is not known. */
  readonly job: number;
}

/** Marks the record of a node that is off on purpose, whatever its offline flag. No real node has this serial. */
export const PROVISIONAL_RECORD = { serial: 0, job: 0 } as const;

export function isProvisionalRecord(record: OfflineCauseRecord): boolean {
  return record.serial === PROVISIONAL_RECORD.serial;
}

/** Returns the name of the cluster property with the record of a node, given by its name in Ganeti. */
export function formatOfflineCausePropertyName(node: string): string {
  return PREFIX + node;
}

export function formatOfflineCauseRecord({ cause, serial, job }: OfflineCauseRecord): string {
  return `${cause} ${serial} ${job}`;
}

/** Returns the well-formed records in the CIB on disk. */
export function readOfflineCauseRecords(env: Env): readonly OfflineCauseRecord[] {
  return readPropertiesFromDisk(env, PREFIX).flatMap(([node, value]) => {
    const [, word, serial, job] = /^(\S+) (\d+) (\d+)$/.exec(value) ?? [];
    const cause = OFFLINE_CAUSES.find((known) => known === word);
    return cause === undefined ? [] : [{ node, cause, serial: Number(serial), job: Number(job) }];
  });
}

const POWER_ON_PREFIX = 'ganeti-ha-power-on-';

/** The record of the last automatic attempt to switch a node on. */
export interface PowerOnRecord {
  readonly node: string;
  readonly atMs: number;
}

/** Returns the name of the cluster property with the time of a node's last automatic power-on. */
export function formatPowerOnPropertyName(node: string): string {
  return POWER_ON_PREFIX + node;
}

/** Returns the records of power-ons in the CIB on disk. */
export function readPowerOnRecords(env: Env): readonly PowerOnRecord[] {
  return readPropertiesFromDisk(env, POWER_ON_PREFIX).map(([node, value]) => ({ node, atMs: Number(value) }));
}
