// Whether a person may end the copy of an instance on one node.

import { type Attempt, DONE, failure } from '../../env/attempt.ts';
import type { InstanceState } from '../facts.ts';
import { describeState, formatStopCopy } from './health.ts';

export interface CopyFacts {
  readonly instance: string;
  readonly primary: string;
  readonly state: InstanceState;
  /** Nodes that are offline in Ganeti. */
  readonly offline: ReadonlySet<string>;
}

/** Fails unless another copy stays, and Ganeti can go on with that one. */
export function checkStopCopy({ instance, primary, state, offline }: CopyFacts, node: string): Attempt {
  if (state.kind !== 'twice') return failure(`${instance} does not run twice: ${describeState(state)}`);
  if (!state.nodes.includes(node)) return failure(`${instance} has no copy on ${node}: ${state.because}`);
  const others = state.nodes.filter((other) => other !== node);
  // Ganeti cannot make an offline node the primary node. So ganeti-watcher would start the second copy again.
  if (node === primary && others.every((other) => offline.has(other))) {
    return failure(
      `Ganeti would start ${instance} on its primary node ${node} again. To end the other copy: ${formatStopCopy(instance, others[0] ?? '')}`,
    );
  }
  return DONE;
}
