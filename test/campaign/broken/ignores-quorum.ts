import type * as realWork from '../../../src/nodes/luxid-steps.ts';
import type * as real from '../../../src/nodes/rules/offline.ts';
import type { Broken } from '../../broken/replace.ts';

export const decideOffline: Broken<typeof real.decideOffline> = (decideOffline) => (input) =>
  decideOffline({
    ...input,
    quorum: true,
    states: input.states.map((one) =>
      one.reasons.some(({ rule }) => rule === 'gone-without-quorum') ? { ...one, state: 'fenced' } : one,
    ),
  });

export const runLuxidSteps: Broken<typeof realWork.runLuxidSteps> =
  (runLuxidSteps) =>
  (worker, { snapshot, plan }, ...rest) => {
    const { cluster } = snapshot;
    const answer =
      cluster.answer.kind === 'ok'
        ? { ...cluster.answer, state: { ...cluster.answer.state, quorum: true } }
        : cluster.answer;
    const withQuorum = { ...snapshot, cluster: { ...cluster, answer } };
    return runLuxidSteps(worker, { snapshot: withQuorum, plan }, ...rest);
  };
