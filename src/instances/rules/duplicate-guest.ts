// Decides whether an administrator may stop one copy of an instance that runs twice.

import { type Attempt, DONE, failure } from '../../env/attempt.ts';
import type { InstanceState } from '../facts.ts';
import { describeInstanceState, formatStopDuplicateCommand } from './health.ts';

/** The facts about an instance that runs on two nodes, on one of which an administrator wants to stop it. */
export interface DuplicateGuestFacts {
  readonly instance: string;
  readonly primary: string;
  readonly state: InstanceState;
  /** Nodes that are offline in Ganeti. */
  readonly offline: ReadonlySet<string>;
}

/**
 * Checks that an instance which runs twice may be stopped on `node`. It must keep running on another node,
 * which Ganeti must be able to use as its primary node.
 */
export function checkMayStopDuplicateGuest(
  { instance, primary, state, offline }: DuplicateGuestFacts,
  node: string,
): Attempt {
  if (state.kind !== 'twice') {
    return failure(`${instance} does not run twice: ${describeInstanceState(state)}`);
  }
  if (!state.nodes.includes(node)) return failure(`${instance} has no copy on ${node}: ${state.because}`);

  // Keep the guest on its primary node if all its other processes are on offline nodes. An offline node
  // cannot become the primary, so ganeti-watcher would just restart the guest that was stopped.
  const others = state.nodes.filter((other) => other !== node);
  if (node === primary && others.every((other) => offline.has(other))) {
    return failure(
      `Ganeti would start ${instance} on its primary node ${node} again. To end the other copy: ${formatStopDuplicateCommand(instance, others[0] ?? '')}`,
    );
  }
  return DONE;
}
