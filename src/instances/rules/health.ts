// Classifies the state of an instance as healthy or not, and describes it for the administrator.

import { shell } from '../../env/quote.ts';
import type { InstanceState, ObservedInstance } from '../facts.ts';
import { describeDiskFailures } from './disk-failures.ts';

/** The state of an instance as it is shown. An `io-failing` guest runs, but its disk requests fail. */
export type DisplayedInstanceState = InstanceState['kind'] | 'io-failing';

/** All instance states in display order, the worst first. */
export const INSTANCE_STATES = [
  'twice',
  'interrupted',
  'unknown',
  'down',
  'paused',
  'io-failing',
  'busy',
  'user-down',
  'stopped',
  'running',
] as const satisfies readonly DisplayedInstanceState[];

/** Returns the instance state to show in the status and the metrics. */
export function toInstanceStateForDisplay(state: InstanceState): DisplayedInstanceState {
  return state.kind === 'running' && state.diskFailures !== undefined ? 'io-failing' : state.kind;
}

/** Whether the instance should run, but no node reports it running. False after an interrupted migration. */
export function isGuestAbsent(state: InstanceState): boolean {
  if (state.kind === 'busy') return state.isAbsent === true;
  return state.kind === 'down' || state.kind === 'paused' || state.kind === 'unknown';
}

/**
 * Whether a guest that should run may have to boot again, and so needs free memory. That includes an
 * `interrupted` guest, because a failed start leaves this state until its process is killed.
 */
export function isAwaitingStart(state: InstanceState): boolean {
  return state.kind === 'interrupted' || (isGuestAbsent(state) && state.kind !== 'paused');
}

/** Whether the instance is known to run on no node, for whatever reason. */
export function isStopped({ kind }: InstanceState): boolean {
  return kind === 'stopped' || kind === 'user-down' || kind === 'down';
}

/** Describes a state as a clause for the administrator, such as "it is stopped". */
export function describeInstanceState(state: InstanceState): string {
  switch (state.kind) {
    case 'running':
      return state.diskFailures ? `it runs, but ${describeDiskFailures(state.diskFailures)}` : 'it runs';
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

/** Whether an instance runs or was stopped on purpose, and its mirror, if any, needs no attention. */
export function isInstanceObservedHealthy(
  state: DisplayedInstanceState,
  mirror: ObservedInstance['mirror'],
): boolean {
  if (state === 'running') return mirror === 'none' || mirror === 'in-sync';

  const isStoppedOnPurpose = state === 'stopped' || state === 'user-down';
  return isStoppedOnPurpose && mirror !== 'syncing' && mirror !== 'behind';
}

/** Returns the command that stops the copy on `node` of an instance that runs twice. */
export function formatStopDuplicateCommand(instance: string, node: string): string {
  return shell`gnt-ha repair --stop-copy ${node} ${instance}`;
}
