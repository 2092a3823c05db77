// Decides the order of a rolling maintenance, and when its command has ended.

import { DONE_PREFIX, isInMaintenance } from '../../state/maintenance-tags.ts';
import type { MaintainedNode } from './steps.ts';
import { rollingTag } from './tags.ts';

/** The rolling maintenance with this ID has finished the node at this time. */
export function doneTag(run: string, nowMs: number): string {
  return `${DONE_PREFIX}${run}:${Math.floor(nowMs / 1_000)}`;
}

export function findDoneTags(tags: readonly string[], run: string): readonly string[] {
  return tags.filter((tag) => tag.startsWith(`${DONE_PREFIX}${run}:`));
}

const ABANDONED_AFTER_MS = 7 * 86_400_000;

/**
 * After a week, the same command starts a new run and does not continue the old one, because the finished nodes need
 * the next upgrade, too.
 */
export function isAbandoned(nodes: readonly RollingNode[], run: string, nowMs: number): boolean {
  const times = nodes
    .flatMap(({ tags }) => findDoneTags(tags, run))
    .map((tag) => Number(tag.split(':').at(-1)));
  return times.length > 0 && nowMs - Math.max(...times) * 1_000 > ABANDONED_AFTER_MS;
}

/** Whether the command is known to reboot its node, also if it ends before that. */
export function isReboot([program = '', ...args]: readonly string[]): boolean {
  const name = program.split('/').at(-1);
  if (name === 'shutdown') return args.includes('-r') || args.includes('--reboot');
  return name === 'reboot' || (name === 'systemctl' && (args.includes('reboot') || args.includes('kexec')));
}

export type RollingNode = Pick<MaintainedNode, 'name' | 'tags' | 'isMaster'>;

type RollingChoice =
  | { readonly kind: 'next'; readonly node: RollingNode }
  | { readonly kind: 'all-done' }
  | { readonly kind: 'refused'; readonly text: string };

/** Chooses the next node of a rolling maintenance. The master is the last one, so its role moves only once. */
export function chooseNext(nodes: readonly RollingNode[], run: string): RollingChoice {
  const [begun, second] = nodes.filter(({ tags }) => isInMaintenance(tags));
  if (begun !== undefined && second !== undefined) {
    return {
      kind: 'refused',
      text: `${begun.name} and ${second.name} are both in maintenance. Return one to service: gnt-ha readmit ${second.name}`,
    };
  }
  if (begun?.tags.includes(rollingTag('rolling', run)) === false) {
    return {
      kind: 'refused',
      text: `${begun.name} is in maintenance. Return it to service first: gnt-ha readmit ${begun.name}`,
    };
  }
  if (begun !== undefined) return { kind: 'next', node: begun };
  const open = nodes.filter(({ tags }) => findDoneTags(tags, run).length === 0);
  const node = open.find(({ isMaster }) => !isMaster) ?? open[0];
  return node === undefined ? { kind: 'all-done' } : { kind: 'next', node };
}
