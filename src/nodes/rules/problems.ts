// The problems that follow from a snapshot. The monitor on the master and the health both get them from here.

import { findNode } from '../../cluster/rules/node.ts';
import { hasReason } from '../../cluster/rules/node-state.ts';
import {
  type ClusterSnapshot,
  hasQuorum,
  isFencingOn,
  type NodesSnapshot,
} from '../../cluster/rules/snapshot.ts';
import { obstaclesText, type Successors } from '../../cluster/rules/successors.ts';
import { canWinVote } from '../../cluster/rules/votes.ts';
import { inBrackets } from '../../env/format.ts';
import { adviseFencingByHand } from '../../pacemaker/fencing.ts';
import { adviseRecovery, isObserveOnly, ONLY_OBSERVES } from '../../permissions/rules/observe-only.ts';
import { activePauses, type Overrides, pauseText } from '../../permissions/rules/overrides.ts';
import type { ReasonCode } from '../../problems/codes.ts';
import { Reason } from '../../problems/codes.ts';
import type { Problem } from '../../problems/problem.ts';
import { advise, type Remedy, THE_MASTER } from '../../problems/remedy.ts';
import { findUnfixedFaults } from '../../state/incident-tags.ts';
import { isInMaintenance, rehearsalTag } from '../../state/maintenance-tags.ts';
import type { OfflineBlocker, OfflineDecision } from './offline.ts';
import type { NodeDecision, Plan } from './plan.ts';

export function describeSilentPacemaker(message: string): Problem {
  const text = `Pacemaker does not answer on this node ${inBrackets(message)}; nothing was decided.`;
  return { code: Reason.clusterStateUnknown, text };
}

export function listPauses(overrides: Overrides, nowMs: number): readonly Problem[] {
  const nothing = 'failures are not handled';
  if (overrides.kind === 'unknown') {
    const text = `It is not known whether a pause is active (${overrides.message}); ${nothing}.`;
    return [{ code: Reason.pausesUnreadable, text }];
  }
  const active = activePauses(overrides.pauses, nowMs);
  return active.length === 0
    ? []
    : [{ code: Reason.paused, text: `Paused (${pauseText(active)}); ${nothing}.` }];
}

export function describeNoSuccessor(successors: Successors): Problem {
  const text = `No other node can take the master role: ${obstaclesText(successors)}.`;
  return { code: Reason.noSuccessor, text, remedy: successors.remedy ?? undefined };
}

/** One problem for each node that is not a member, or is offline in Ganeti. */
export function listNodeProblems(snapshot: NodesSnapshot, plan: Plan): readonly Problem[] {
  const isObserving = isObserveOnly(snapshot.ssconf.clusterTags);
  const couldElectOldMaster = canWinVote(plan.states.length, snapshot.ssconf.offlineNodes.length);
  return plan.states.flatMap((observed): Problem | [] => {
    const { node, state } = observed;
    const decision = plan.nodes.find((entry) => entry.node === node);
    const isOffline = plan.input.offlineInGaneti.includes(node);
    // The rehearsal brings its node back, and GNH335 tells of it. A person who followed this advice would disturb it.
    if (isOffline && tagsOf(node, snapshot).includes(rehearsalTag)) return [];
    if (state === 'member') return isOffline ? describeRejoined(node, decision, snapshot) : [];
    const down = { code: Reason.nodeDown, node, cause: state, isPublic: true } as const;
    if (isOffline) {
      const found = hasReason(observed, 'gone-but-answers', 'power-cycled')
        ? {
            cause: 'offline-answering',
            text: `${node} has answered over the network, but is not in the cluster, and is offline in Ganeti.`,
            remedy: advise(
              'Start Pacemaker there, then run',
              `gnt-ha readmit --bring-back ${node}`,
              THE_MASTER,
            ),
          }
        : {
            cause: state === 'fenced' ? 'offline-fenced' : 'offline-absent',
            text: `${node} is ${state === 'fenced' ? 'down' : 'not in the cluster'}, and offline in Ganeti.`,
            ...(couldElectOldMaster && {
              remedy: advise(
                'Boot one node at a time, and readmit it before the next',
                `gnt-ha readmit ${node}`,
              ),
            }),
          };
      return findReportedFault(node, snapshot) ?? { ...down, ...found };
    }
    if (state === 'left') {
      const text = `${node} was shut down, or its Pacemaker was stopped.`;
      const remedy = [
        ...advise(`Boot ${node}, or start Pacemaker there.`),
        ...(isObserving ? adviseRecovery(node) : []),
      ];
      return isInMaintenance(tagsOf(node, snapshot)) ? [] : { ...down, text, remedy };
    }
    if (isObserving && state === 'lost') {
      const text = `${node} is gone, and nothing is done, because ${ONLY_OBSERVES}.`;
      return { ...down, code: Reason.nodeNotFenced, text };
    }
    if (decision?.about === 'offline' && decision.kind === 'blocked') {
      return describeBlocked(decision, snapshot.cluster);
    }
    const remedy = advise('Wait until ganeti-ha has marked it offline, then boot it.');
    const text = `${node} is ${state}, and not marked offline yet.`;
    return { code: Reason.nodeDown, node, cause: state, text, remedy };
  });
}

function tagsOf(node: string, { ganeti }: NodesSnapshot): readonly string[] {
  return ganeti?.nodes.find(({ name }) => name === node)?.tags ?? [];
}

/** A node that was emptied because of its fault has not failed, and must not be set online before it is fixed. */
function findReportedFault(node: string, snapshot: NodesSnapshot): Problem | undefined {
  if (findUnfixedFaults(tagsOf(node, snapshot)).length === 0) return undefined;
  const text = `${node} has reported a fault, and is offline in Ganeti.`;
  return { code: Reason.nodeFault, node, cause: 'offline', text, isPublic: true };
}

/** For a member that is offline in Ganeti. */
export function describeRejoined(
  node: string,
  decision: NodeDecision | undefined,
  snapshot: NodesSnapshot,
): Problem {
  const fault = findReportedFault(node, snapshot);
  if (fault !== undefined) return fault;
  const own = decision?.about === 'readmit' ? decision : undefined;
  if (own?.rule === 'objection') {
    return { code: Reason.readmissionBlocked, node, text: own.text, remedy: own.remedy };
  }
  if (own?.kind === 'wait') {
    return {
      code: Reason.nodeBackButOffline,
      node,
      text: own.text,
      remedy: advise('Wait until then.'),
      isPublic: true,
    };
  }
  // The default needs no explanation. Other reasons may quote a person.
  const isExplained = own?.kind === 'blocked' && own.rule !== 'on-return';
  const text = isExplained ? own.text : `${node} is back, but still offline in Ganeti`;
  return {
    code: Reason.nodeBackButOffline,
    node,
    text,
    ...(!isExplained && { cause: 'on-return', isPublic: true }),
  };
}

export type BlockedOffline = Pick<Extract<OfflineDecision, { kind: 'blocked' }>, 'node' | 'rule' | 'text'>;

type BlockedCluster = Pick<ClusterSnapshot, 'states' | 'evidence' | 'answer'>;

/** For a node that has failed, and is not marked offline. */
export function describeBlocked({ node, rule, text }: BlockedOffline, cluster: BlockedCluster): Problem {
  const remedy =
    rule === 'name' ? findNode(cluster, node).unmapped?.remedy : adviseOnFencing(rule, node, cluster);
  const isSimulated = cluster.evidence.get(node)?.some(({ source }) => source === 'simulation') === true;
  const state = cluster.states.find((entry) => entry.node === node)?.state;
  const cause = rule === 'name' ? undefined : [rule, state, remedy?.[0]?.text].join(' ');
  return { code: BLOCKER_CODES[rule], node, cause, text, remedy, ...(isSimulated && { isSimulated }) };
}

/** Undefined if the default remedy of the code fits. */
function adviseOnFencing(rule: OfflineBlocker, node: string, cluster: BlockedCluster): Remedy | undefined {
  const { fencings } = findNode(cluster, node);
  if (rule === 'master') return advise('Another node must become the master first. Fix what prevents that.');
  if (BLOCKER_CODES[rule] === Reason.nodeStateUnknown && !hasQuorum(cluster)) {
    return advise(`Boot ${node}, or fix the network between the nodes.`);
  }
  if (rule === 'fencing') {
    return fencings.some(({ status, heldFor }) => status === 'pending' && heldFor === 'pause')
      ? advise('Wait for it to return. To have it fenced, end the pause', 'gnt-ha resume')
      : advise('Wait for the fencing. If it does not end, test the device', 'gnt-ha check');
  }
  const hasFailed = isFencingOn(cluster) && fencings.some(({ status }) => status === 'failed');
  return rule === 'evidence' && hasFailed ? adviseFencingByHand(node) : undefined;
}

const BLOCKER_CODES: Readonly<Record<OfflineBlocker, ReasonCode>> = {
  evidence: Reason.nodeNotFenced,
  fencing: Reason.nodeNotFenced,
  limit: Reason.offlineLimitReached,
  cooldown: Reason.offlineLimitReached,
  pause: Reason.paused,
  'pause-unknown': Reason.pausesUnreadable,
  candidates: Reason.oneCandidateAtATime,
  'no-quorum': Reason.noQuorum,
  name: Reason.nodeNotInPacemaker,
  answers: Reason.failedNodeAnswers,
  'not-allowed': Reason.nodeStateUnknown,
  master: Reason.nodeStateUnknown,
  unknown: Reason.nodeStateUnknown,
};
