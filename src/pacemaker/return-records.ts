// Records why each offline node was marked offline, and which fencing has last cut the power of each node. The
// records are cluster properties, because they must outlast their sources: Ganeti archives a job after six hours,
// and the fencing history does not tell whether a node still had power.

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

const POWER_CUT_PREFIX = 'ganeti-ha-power-cut-';

/** When a fencing has last cut the power of each node, by its name in Pacemaker. */
export type PowerCutRecords = Readonly<Record<string, number>>;

export function formatPowerCutPropertyName(node: string): string {
  return POWER_CUT_PREFIX + node;
}

/** Returns the records of power cuts in the CIB on disk. */
export function readPowerCutRecords(env: Env): PowerCutRecords {
  return Object.fromEntries(
    readPropertiesFromDisk(env, POWER_CUT_PREFIX).map(([node, ms]) => [node, Number(ms)]),
  );
}
