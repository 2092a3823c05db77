// Decides the order of a rolling maintenance, and when its command has ended.

import { shell } from '../../env/quote.ts';
import { advise, formatWithRemedy } from '../../problems/remedy.ts';
import { isInMaintenance, ROLLING_DONE_TAG_PREFIX } from '../../state/maintenance-tags.ts';
import type { NodeUnderMaintenance } from './facts.ts';
import { formatRollingMaintenanceTag } from './tags.ts';

/** Returns the tag which records that the rolling maintenance `run` has finished a node at this time. */
export function formatRollingMaintenanceDoneTag(run: string, nowMs: number): string {
  return `${ROLLING_DONE_TAG_PREFIX}${run}:${Math.floor(nowMs / 1_000)}`;
}

/** Returns the node's tags which say that the rolling maintenance `run` has finished it. */
export function findRollingMaintenanceDoneTags(tags: readonly string[], run: string): readonly string[] {
  return tags.filter((tag) => tag.startsWith(`${ROLLING_DONE_TAG_PREFIX}${run}:`));
}

const ABANDONED_AFTER_MS = 7 * 86_400_000;

/**
 * Whether an interrupted rolling maintenance has made no progress for over a week. Running the same command
 * again then starts with the first node, because it is probably meant as a new upgrade of all nodes.
 */
export function isRollingMaintenanceAbandoned(
  nodes: readonly RollingMaintenanceNode[],
  run: string,
  nowMs: number,
): boolean {
  const finishedSeconds = nodes
    .flatMap(({ tags }) => findRollingMaintenanceDoneTags(tags, run))
    .map((tag) => Number(tag.split(':').at(-1)));
  if (finishedSeconds.length === 0) return false;

  const lastFinishedMs = Math.max(...finishedSeconds) * 1_000;
  return nowMs - lastFinishedMs > ABANDONED_AFTER_MS;
}

/** Whether the command is known to reboot its node, even though it may exit before the reboot. */
export function isRebootCommand([program = '', ...args]: readonly string[]): boolean {
  const name = program.split('/').at(-1);
  if (name === 'shutdown') return args.includes('-r') || args.includes('--reboot');
  if (name === 'systemctl') return args.includes('reboot') || args.includes('kexec');
  return name === 'reboot';
}

/** The fields of a node that determine its turn in a rolling maintenance. */
export type RollingMaintenanceNode = Pick<NodeUnderMaintenance, 'name' | 'tags' | 'isMaster'>;

type RollingChoice =
  | { readonly kind: 'next'; readonly node: RollingMaintenanceNode }
  | { readonly kind: 'all-done' }
  | { readonly kind: 'refused'; readonly text: string };

/**
 * Chooses the next node of a rolling maintenance. The master is the last one, so its role moves only once.
 */
export function chooseNextNode(nodes: readonly RollingMaintenanceNode[], run: string): RollingChoice {
  const [begun, second] = nodes.filter(({ tags }) => isInMaintenance(tags));
  if (begun !== undefined && second !== undefined) {
    return {
      kind: 'refused',
      text: formatWithRemedy(
        `${begun.name} and ${second.name} are both in maintenance`,
        advise('Return one to service', shell`gnt-ha readmit ${second.name}`),
      ),
    };
  }

  if (begun !== undefined) {
    const isPartOfThisRun = begun.tags.includes(formatRollingMaintenanceTag('rolling', run));
    if (isPartOfThisRun) return { kind: 'next', node: begun };

    return {
      kind: 'refused',
      text: formatWithRemedy(
        `${begun.name} is in maintenance`,
        advise('Return it to service first', shell`gnt-ha readmit ${begun.name}`),
      ),
    };
  }

  const remaining = nodes.filter(({ tags }) => findRollingMaintenanceDoneTags(tags, run).length === 0);
  const node = remaining.find(({ isMaster }) => !isMaster) ?? remaining[0];
  return node === undefined ? { kind: 'all-done' } : { kind: 'next', node };
}
