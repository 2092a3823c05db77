// The settings as the agents apply them: in milliseconds, and restricted to what the current mode allows.

import { isObserveOnly } from '../../permissions/rules/observe-only.ts';
import { isForbiddenByMode } from '../../permissions/rules/table.ts';
import { filterTagsOfSetting, listIgnoredTags, readSetting } from './setting-tags.ts';

/**
 * The length of the sliding window to which the offline limit applies. Failures further apart are separate
 * events, because an administrator had time to look at the first one.
 */
export const OFFLINE_LIMIT_WINDOW_MS = 600_000;

/**
 * How many nodes may be marked offline within `OFFLINE_LIMIT_WINDOW_MS`: a number, or a fraction of all
 * nodes.
 */
export type OfflineLimit =
  | { readonly kind: 'count'; readonly count: number }
  | { readonly kind: 'fraction'; readonly numerator: number; readonly denominator: number };

function parseLimit(text: string | undefined): OfflineLimit | undefined {
  const [count, denominator] = text?.split('/').map(Number) ?? [];
  if (count === undefined) return undefined;
  return denominator ? { kind: 'fraction', numerator: count, denominator } : { kind: 'count', count };
}

/** The settings that govern a pass over all nodes. */
export interface NodePassSettings {
  /** The state that a node must have reached before it is marked offline. */
  readonly evidence: 'fenced' | 'lost';
  /** The configured offline limit, or undefined for the default. */
  readonly limit: OfflineLimit | undefined;
  /** How long after a mass failure no more nodes are marked offline. */
  readonly cooldownMs: number;
  /** Whether a node that is marked offline is also powered off by Ganeti's out-of-band program. */
  readonly usePoweroff: boolean;
  /** Whether a failed node that has returned stays offline or is readmitted automatically. */
  readonly onReturn: 'offline' | 'readmit';
  /** How long a node must be healthy before it is readmitted automatically. */
  readonly readmitAfterMs: number;
}

/** Returns the settings of a pass over all nodes, from the cluster tags. */
export function resolveSettings(tags: readonly string[], nodeCount: number): NodePassSettings {
  return {
    evidence: readRequiredEvidence(tags),
    limit: parseLimit(readSetting(tags, 'nodes.max-offline', nodeCount)),
    cooldownMs: 1000 * readSetting(tags, 'nodes.cooldown'),
    usePoweroff: !isForbiddenByMode(tags, 'power-job') && readSetting(tags, 'nodes.use-poweroff'),
    onReturn: isForbiddenByMode(tags, 'readmit') ? 'offline' : readSetting(tags, 'nodes.on-return'),
    readmitAfterMs: 1000 * readSetting(tags, 'nodes.readmit-after'),
  };
}

/** Returns what must be known before a node is marked offline. */
export function readRequiredEvidence(tags: readonly string[]): 'fenced' | 'lost' {
  return isObserveOnly(tags) ? 'fenced' : readSetting(tags, 'evidence');
}

/** Whether an agent runs in full mode, in which it restarts Ganeti's daemons. Observe mode forbids that. */
export function isFullMode(tags: readonly string[], role: 'master' | 'node'): boolean {
  return !isForbiddenByMode(tags, 'restart-daemon') && readSetting(tags, `agents.${role}-mode`) === 'full';
}

/** How long the fencing of a node that may return is held back. */
export function readReturnWaitMs(tags: readonly string[]): number {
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
