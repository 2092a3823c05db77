// The settings as the agents apply them: in milliseconds, and without what the mode observe forbids.

import { isObserveOnly } from '../../permissions/rules/observe-only.ts';
import { isForbiddenByMode } from '../../permissions/rules/table.ts';
import { listIgnoredTags, readSetting, tagsOfSetting } from './setting-tags.ts';

/**
 * A sliding window. Failures further apart are separate events, because an administrator had time to look at the
 * first one.
 */
export const OFFLINE_LIMIT_WINDOW_MS = 600_000;

/** How many nodes may be marked offline within `OFFLINE_LIMIT_WINDOW_MS`: a number, or a fraction of all nodes. */
export type OfflineLimit =
  | { readonly kind: 'count'; readonly count: number }
  | { readonly kind: 'fraction'; readonly numerator: number; readonly denominator: number };

function parseLimit(text: string | undefined): OfflineLimit | undefined {
  const [count, denominator] = text?.split('/').map(Number) ?? [];
  if (count === undefined) return undefined;
  return denominator ? { kind: 'fraction', numerator: count, denominator } : { kind: 'count', count };
}

export type Settings = Readonly<ReturnType<typeof resolveSettings>>;

/** Returns the settings of a pass over all nodes. */
export function resolveSettings(tags: readonly string[], nodeCount: number) {
  return {
    evidence: requiredEvidence(tags),
    limit: parseLimit(readSetting(tags, 'nodes.max-offline', nodeCount)),
    cooldownMs: 1000 * readSetting(tags, 'nodes.cooldown'),
    usePoweroff: !isForbiddenByMode(tags, 'power-job') && readSetting(tags, 'nodes.use-poweroff'),
    onReturn: isForbiddenByMode(tags, 'readmit') ? 'offline' : readSetting(tags, 'nodes.on-return'),
    readmitAfterMs: 1000 * readSetting(tags, 'nodes.readmit-after'),
  };
}

/** Returns what must be known before a node is marked offline. */
export function requiredEvidence(tags: readonly string[]): 'fenced' | 'lost' {
  return isObserveOnly(tags) ? 'fenced' : readSetting(tags, 'evidence');
}

/** Full mode restarts Ganeti's daemons, so it is never used while ganeti-ha only observes. */
export function isFullMode(tags: readonly string[], role: 'master' | 'node'): boolean {
  return !isForbiddenByMode(tags, 'restart-daemon') && readSetting(tags, `agents.${role}-mode`) === 'full';
}

/** How long the fencing of a node that may return is held back. */
export function returnWaitMs(tags: readonly string[]): number {
  return 1000 * readSetting(tags, 'nodes.return-wait');
}

/** systemd cuts a shutdown short after 30 minutes (`JobTimeoutSec` of reboot.target). */
const MAX_MIGRATION_SECONDS = 1_500;

/** How long a node that goes down waits for its instances to migrate. Undefined if they stay on it. */
export function shutdownMigrationMs(tags: readonly string[]): number | undefined {
  if (readSetting(tags, 'nodes.on-shutdown') !== 'migrate') return undefined;
  return 1000 * Math.min(MAX_MIGRATION_SECONDS, readSetting(tags, 'nodes.shutdown-timeout'));
}

/** How long a node that was shut down may stay silent before it is fenced. Undefined if it is never fenced. */
export function shutdownFencingMs(tags: readonly string[]): number | undefined {
  if (readSetting(tags, 'nodes.on-shutdown') !== 'failover') return undefined;
  // The invalid tag may have meant a longer time, and the node may be in a firmware update.
  const isValid = (tag: string): boolean => listIgnoredTags([tag]).length === 0;
  if (!tagsOfSetting(tags, 'nodes.shutdown-timeout').every(isValid)) return undefined;
  return 1000 * readSetting(tags, 'nodes.shutdown-timeout');
}
