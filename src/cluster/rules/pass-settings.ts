// Reads the agents' settings from the cluster tags. Converts seconds to milliseconds, and switches off the
// features that observe mode forbids.

import { isObserveOnly } from '../../permissions/rules/observe-only.ts';
import { isForbiddenByObserveMode } from '../../permissions/rules/table.ts';
import { filterTagsOfSetting, listIgnoredTags, readSetting } from './setting-tags.ts';

/**
 * The sliding window within which at most `nodes.max-offline` nodes are marked offline. Failures further
 * apart are not added up, because an administrator had time to look at the first one.
 */
export const OFFLINE_LIMIT_WINDOW_MS = 600_000;

/**
 * How many nodes may be marked offline within `OFFLINE_LIMIT_WINDOW_MS`: a number, or a fraction of all
 * nodes.
 */
export type OfflineNodeLimit =
  | { readonly kind: 'count'; readonly count: number }
  | { readonly kind: 'fraction'; readonly numerator: number; readonly denominator: number };

function parseLimit(text: string | undefined): OfflineNodeLimit | undefined {
  const [count, denominator] = text?.split('/').map(Number) ?? [];
  if (count === undefined) return undefined;
  return denominator ? { kind: 'fraction', numerator: count, denominator } : { kind: 'count', count };
}

/** The settings for the node pass, in which the master marks failed nodes offline and readmits them. */
export interface NodePassSettings {
  /** The state that a node must have reached before it is marked offline. */
  readonly evidence: 'fenced' | 'lost';
  /** How many nodes may be marked offline within ten minutes, or undefined for the default. */
  readonly limit: OfflineNodeLimit | undefined;
  /** How long to stop marking nodes offline after too many nodes have failed at once. */
  readonly cooldownMs: number;
  /** Whether a node that is marked offline is also powered off by Ganeti's out-of-band program. */
  readonly usePoweroff: boolean;
  /** Which failed nodes return to service automatically: none, those that a guest needs, or all. */
  readonly onReturn: 'offline' | 'needed' | 'readmit';
  /** How long a node must be healthy before it is readmitted automatically. */
  readonly readmitAfterMs: number;
}

/** Reads the settings for marking nodes offline and readmitting them from the cluster tags. */
export function resolveNodePassSettings(tags: readonly string[], nodeCount: number): NodePassSettings {
  return {
    evidence: readNodeStateNeededToMarkOffline(tags),
    limit: parseLimit(readSetting(tags, 'nodes.max-offline', nodeCount)),
    cooldownMs: 1000 * readSetting(tags, 'nodes.cooldown'),
    usePoweroff: !isForbiddenByObserveMode(tags, 'power-job') && readSetting(tags, 'nodes.use-poweroff'),
    onReturn: isForbiddenByObserveMode(tags, 'readmit') ? 'offline' : readSetting(tags, 'nodes.on-return'),
    readmitAfterMs: 1000 * readSetting(tags, 'nodes.readmit-after'),
  };
}

/** Returns the state that a failed node must have before it is marked offline: `fenced`, or merely `lost`. */
export function readNodeStateNeededToMarkOffline(tags: readonly string[]): 'fenced' | 'lost' {
  return isObserveOnly(tags) ? 'fenced' : readSetting(tags, 'evidence');
}

/** Whether an agent runs in full mode, in which it restarts Ganeti's daemons. Observe mode forbids that. */
export function isDaemonMonitoringEnabled(tags: readonly string[], role: 'master' | 'node'): boolean {
  return (
    !isForbiddenByObserveMode(tags, 'restart-daemon') && readSetting(tags, `agents.${role}-mode`) === 'full'
  );
}

/** Returns how long the fencing of a lost node may be delayed to give it time to rejoin. */
export function readNodeRejoinTimeoutMs(tags: readonly string[]): number {
  return 1000 * readSetting(tags, 'nodes.return-wait');
}

/** The longest wait for migrations in a shutdown. systemd allows 30 min (`JobTimeoutSec`, reboot.target). */
const MAX_MIGRATION_SECONDS = 1_500;

/** How long a node that goes down waits for its instances to migrate, or undefined if they stay on it. */
export function readShutdownMigrationTimeoutMs(tags: readonly string[]): number | undefined {
  if (readSetting(tags, 'nodes.on-shutdown') !== 'migrate') return undefined;
  return 1000 * Math.min(MAX_MIGRATION_SECONDS, readSetting(tags, 'nodes.shutdown-timeout'));
}

/**
 * How long a node that was shut down may stay silent before it is fenced, or undefined if it is never fenced.
 */
export function readShutdownFencingDelayMs(tags: readonly string[]): number | undefined {
  if (readSetting(tags, 'nodes.on-shutdown') !== 'failover') return undefined;

  // Do not replace an invalid timeout with the default: the administrator may have meant a longer one, for
  // example for a firmware update.
  const isValid = (tag: string): boolean => listIgnoredTags([tag]).length === 0;
  if (!filterTagsOfSetting(tags, 'nodes.shutdown-timeout').every(isValid)) return undefined;

  return 1000 * readSetting(tags, 'nodes.shutdown-timeout');
}
