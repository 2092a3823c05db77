// A deliberate mistake: a partition without quorum marks the other nodes offline.

import type * as realWork from '../../../src/nodes/luxid-steps.ts';
import type * as real from '../../../src/nodes/rules/offline.ts';
import type { Broken } from './replace.ts';

export const decideOffline: Broken<typeof real.decideOffline> = (decideOffline) => (input) =>
  decideOffline({
    ...input,
    quorum: true,
    states: input.states.map((observed) =>
      observed.reasons.some(({ rule }) => rule === 'gone-without-quorum')
        ? { ...observed, state: 'fenced' }
        : observed,
    ),
  });

export const runLuxidSteps: Broken<typeof realWork.runLuxidSteps> =
  (runLuxidSteps) =>
  (context, { snapshot, plan }, ...rest) => {
    const { cluster } = snapshot;
    const answer =
      cluster.answer.kind === 'ok'
        ? { ...cluster.answer, state: { ...cluster.answer.state, quorum: true } }
        : cluster.answer;
    const withQuorum = { ...snapshot, cluster: { ...cluster, answer } };
    return runLuxidSteps(context, { snapshot: withQuorum, plan }, ...rest);
  };
