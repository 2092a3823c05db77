// Names, files and helper functions that the tests of ganeti-master-promotable share.

import type { RunOptions, World } from './world.ts';

export const AGENT = 'ganeti-master-promotable';
export const INSTANCE = { OCF_RESOURCE_INSTANCE: 'ganeti-master' };
export const RECURRING: RunOptions = { vars: INSTANCE };
export const ONCE: RunOptions = { vars: INSTANCE, meta: { interval: '0' } };
export const PROMOTE: RunOptions = { vars: INSTANCE, meta: { timeout: '300000', interval: '0' } };
/** Ganeti's drain flag. Every candidate has a copy. It is empty if an administrator drained the queue. */
export const FLAG = '/var/lib/ganeti/queue/drain';
export const ATTRIBUTE = 'ganeti-queue-drained';
export const DRAIN_RECORD = '/var/lib/ganeti-ha/queue-drained.json';
export const STARTED = '/run/ganeti-ha/promotable.started';
export const PROMOTED = '/run/ganeti-ha/master.started';
export const STEPPED_DOWN = '/run/ganeti-ha/master.stepped-down';

/** Returns the promotion scores that `crm_attribute` set, oldest first: `h1=100`, or `h1 deleted`. */
export function scores(world: World): readonly string[] {
  return world.calls('crm_attribute').map(({ args }) => {
    const value = (option: string): string | undefined =>
      args.find((arg) => arg.startsWith(`--${option}=`))?.slice(option.length + 3);
    const change = args.includes('--delete') ? ' deleted' : `=${value('update')}`;
    return `${value('promotion') === 'ganeti-master' ? '' : 'NOT OURS '}${value('node')}${change}`;
  });
}

/** Marks this node as promoted, as a probe or a promote does. */
export function promotedHere(world: World): void {
  world.put(STARTED, '1\n');
  world.put(PROMOTED, '1\n');
  world.remove(STEPPED_DOWN);
}

/** Returns the names of all events in the event log, oldest first. */
export function events(world: World): readonly string[] {
  const lines = (world.read('/var/lib/ganeti-ha/events.jsonl') ?? '').trim().split('\n').filter(Boolean);
  return lines.map((line) => JSON.parse(line).event);
}
