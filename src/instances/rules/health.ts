// Whether an observed instance is healthy, and how its state is told.

import type { InstanceState, ObservedInstance } from '../facts.ts';

/** In the order of the output: the worst first. */
export const INSTANCE_STATES = [
  'twice',
  'interrupted',
  'unknown',
  'down',
  'paused',
  'busy',
  'user-down',
  'stopped',
  'running',
] as const satisfies readonly InstanceState['kind'][];

/** The state that people and metrics get. Only a fencing lets anything act on a node that seems to be off. */
export function toShownState(state: InstanceState): InstanceState['kind'] {
  return state.kind === 'unknown' && state.isNodeOff === true ? 'down' : state.kind;
}

/** It should run, and no node has said that it does. An interrupted migration is a problem of its own. */
export function isAbsent(state: InstanceState): boolean {
  if (state.kind === 'busy') return state.isAbsent === true;
  return state.kind === 'down' || state.kind === 'paused' || state.kind === 'unknown';
}

/** It runs on no node, for whatever reason. */
export function isStopped({ kind }: InstanceState): boolean {
  return kind === 'stopped' || kind === 'user-down' || kind === 'down';
}

/** Returns a clause for the administrator, without the name of the instance. */
export function describeState(state: InstanceState): string {
  switch (state.kind) {
    case 'running':
      return 'it runs';
    case 'stopped':
      return 'it is stopped';
    case 'user-down':
      return state.job === undefined
        ? 'its user has shut it down'
        : `job ${state.job} has stopped it with --no-remember`;
    case 'down':
      return 'it should run, but runs on no node';
    default:
      return state.because;
  }
}

/** It runs with its mirror in sync, or somebody has stopped it on purpose. */
export function isObservedHealthy(state: InstanceState['kind'], mirror: ObservedInstance['mirror']): boolean {
  if (state === 'running') return mirror === 'none' || mirror === 'in-sync';
  return (state === 'stopped' || state === 'user-down') && mirror !== 'syncing' && mirror !== 'behind';
}

/** Returns the command that ends the copy on this node. */
export function formatStopCopy(instance: string, node: string): string {
  return `gnt-ha repair --stop-copy ${node} ${instance}`;
}
