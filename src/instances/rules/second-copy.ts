// Decides whether an administrator may stop one copy of an instance that runs twice.

import { type Attempt, DONE, failure } from '../../env/attempt.ts';
import type { InstanceState } from '../facts.ts';
import { describeState, formatStopCopyCommand } from './health.ts';

/** The instance of which an administrator wants to stop one copy. */
export interface SecondCopyFacts {
  readonly instance: string;
  readonly primary: string;
  readonly state: InstanceState;
  /** Nodes that are offline in Ganeti. */
  readonly offline: ReadonlySet<string>;
}

/**
 * Checks that the copy on `node` may be stopped: another copy must remain, and Ganeti must be able to use it.
 */
export function checkStopCopy({ instance, primary, state, offline }: SecondCopyFacts, node: string): Attempt {
  if (state.kind !== 'twice') return failure(`${instance} does not run twice: ${describeState(state)}`);
  if (!state.nodes.includes(node)) return failure(`${instance} has no copy on ${node}: ${state.because}`);

  // Ganeti cannot make an offline node the primary node, so ganeti-watcher would restart the stopped copy.
  const others = state.nodes.filter((other) => other !== node);
  if (node === primary && others.every((other) => offline.has(other))) {
    return failure(
      `Ganeti would start ${instance} on its primary node ${node} again. To end the other copy: ${formatStopCopyCommand(instance, others[0] ?? '')}`,
    );
  }
  return DONE;
}
