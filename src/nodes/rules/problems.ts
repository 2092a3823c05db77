// The problems that follow from a snapshot. The monitor on the master and the health both get them from here.

import { type ClusterNode, findNode } from '../../cluster/rules/node.ts';
import { hasReason } from '../../cluster/rules/node-state.ts';
import { type ClusterSnapshot, isFencingOn, type Snapshot } from '../../cluster/rules/snapshot.ts';
import { obstaclesText, type Successors } from '../../cluster/rules/successors.ts';
import { inBrackets } from '../../env/format.ts';
import type { ReasonCode } from '../../ocf/reasons.ts';
import type { Problem } from '../../ocf/result.ts';
import { adviseFencingByHand } from '../../pacemaker/fencing.ts';
import { adviseRecovery, isObserveOnly, ONLY_OBSERVES } from '../../permissions/rules/observe-only.ts';
import { activePauses, type Overrides, pauseText } from '../../permissions/rules/overrides.ts';
import { UPSTREAM_PAUSE_FILE } from '../../permissions/stored-overrides.ts';
import { findUnmendedFaults } from '../../state/incident-tags.ts';
import { isInMaintenance, rehearsalTag } from '../../state/maintenance-tags.ts';
import type { OfflineBlocker, OfflineDecision } from './offline.ts';
import type { NodeDecision, Plan } from './plan.ts';

export function describeSilentPacemaker(message: string): Problem {
  const text = `Pacemaker does not answer on this node ${inBrackets(message)}; nothing was decided. See: systemctl status pacemaker`;
  return { code: 'GNH301', text };
}

export function listWrongTags({ warnings }: Snapshot['settings']): readonly Problem[] {
  return warnings.map((text) => ({ code: 'GNH311', text, topic: text }));
}

export function listPauses(overrides: Overrides, nowMs: number): readonly Problem[] {
  const nothing = 'nothing new is done to any node';
  if (overrides.kind === 'unknown') {
    const text = `It is not known whether a pause is active (${overrides.message}); ${nothing}. Check: gnt-ha pause --list`;
    return [{ code: 'GNH321', text }];
  }
  const active = activePauses(overrides.pauses, nowMs);
  const own = active.filter(({ id }) => id !== UPSTREAM_PAUSE_FILE);
  const paused = `Paused (${pauseText(own)}); ${nothing}. To end it: gnt-ha resume --all`;
  const ofFiles = active
    .filter(({ id }) => id === UPSTREAM_PAUSE_FILE)
    .map(
      ({ who }): Problem => ({
        code: 'GNH320',
        text: `Paused by upstream's file, without an end time; ${nothing}. Use gnt-ha pause instead, and: rm ${who}`,
      }),
    );
  return own.length === 0 ? ofFiles : [{ code: 'GNH320', text: paused }, ...ofFiles];
}

export function describeNoSuccessor(successors: Successors): Problem {
  const text = `No other node can take the master role: ${obstaclesText(successors)}. ${successors.remedy}`;
  return { code: 'GNH347', text };
}

/** One problem for each node that is not a member, or is offline in Ganeti. */
export function listNodeProblems(snapshot: Snapshot, plan: Plan): readonly Problem[] {
  const isObserving = isObserveOnly(snapshot.ssconf.clusterTags);
  return plan.states.flatMap((observed): Problem | [] => {
    const { node, state, reasons } = observed;
    const decision = plan.nodes.find((entry) => entry.node === node);
    const isOffline = plan.input.offlineInGaneti.includes(node);
    // The rehearsal brings its node back, and GNH335 tells of it. A person who followed this advice would disturb it.
    if (isOffline && tagsOf(node, snapshot).includes(rehearsalTag)) return [];
    if (state === 'member') return isOffline ? describeRejoined(node, decision, snapshot) : [];
    if (isOffline) {
      const found = state === 'fenced' ? 'is down' : 'is not in the cluster';
      const problem = hasReason(observed, 'gone-but-answers', 'power-cycled')
        ? `${node} has answered over the network, but is not in the cluster, and is offline in Ganeti. Let it join`
        : `${node} ${found}, and offline in Ganeti. Repair it, switch it on`;
      const text = `${problem}, and run on the master: gnt-ha readmit --bring-back ${node}`;
      return findReportedFault(node, snapshot) ?? { code: 'GNH376', node, text, isPublic: true };
    }
    if (state === 'left') {
      const remedy = isObserving ? adviseRecovery(node) : `See: gnt-ha why ${node}`;
      const text = `${node} was shut down, or its Pacemaker was stopped. Start it again. ${remedy}`;
      return isInMaintenance(tagsOf(node, snapshot)) ? [] : { code: 'GNH376', node, text, isPublic: true };
    }
    if (isObserving && state === 'lost') return describeUnhandled(node);
    if (decision?.about === 'offline' && decision.kind === 'blocked')
      return describeBlocked(decision, snapshot.cluster);
    return {
      code: 'GNH376',
      node,
      text: `${node} is ${state}: ${reasons[0]?.text ?? ''}. See: gnt-ha why ${node}`,
    };
  });
}

function describeUnhandled(node: string): Problem {
  const text = `${node} is gone, and nothing is done, because ${ONLY_OBSERVES}. ${adviseRecovery(node)}`;
  return { code: 'GNH303', node, text, isPublic: true };
}

function tagsOf(node: string, { ganeti }: Snapshot): readonly string[] {
  return ganeti?.nodes.find(({ name }) => name === node)?.tags ?? [];
}

/** A node that was emptied because of its fault has not failed, and must not be set online before it is mended. */
function findReportedFault(node: string, snapshot: Snapshot): Problem | undefined {
  if (findUnmendedFaults(tagsOf(node, snapshot)).length === 0) return undefined;
  const text = `${node} has reported a fault, and is offline in Ganeti. See: gnt-ha incidents`;
  return { code: 'GNH420', node, text, isPublic: true };
}

/** For a member that is offline in Ganeti. */
export function describeRejoined(
  node: string,
  decision: NodeDecision | undefined,
  snapshot: Snapshot,
): Problem {
  const fault = findReportedFault(node, snapshot);
  if (fault !== undefined) return fault;
  const own = decision?.about === 'readmit' ? decision : undefined;
  if (own?.rule === 'objection') return { code: 'GNH333', node, text: own.text };
  const readmit = `run on the master: gnt-ha readmit --bring-back ${node}`;
  if (own?.kind === 'wait')
    return { code: 'GNH330', node, text: `${own.text}. To do it now, ${readmit}`, isPublic: true };
  // The default needs no explanation. Other reasons may quote a person.
  const isExplained = own?.kind === 'blocked' && own.rule !== 'on-return';
  const why = isExplained ? own.text : `${node} is back, but still offline in Ganeti`;
  const text = `${why}. When it is healthy, ${readmit}`;
  return { code: 'GNH330', node, text, ...(!isExplained && { isPublic: true }) };
}

export type BlockedOffline = Pick<Extract<OfflineDecision, { kind: 'blocked' }>, 'node' | 'rule' | 'text'>;

/** For a node that has failed, and is not marked offline. */
export function describeBlocked(
  { node, rule, text }: BlockedOffline,
  cluster: Pick<ClusterSnapshot, 'states' | 'evidence' | 'answer'>,
): Problem {
  const observed = findNode(cluster, node);
  const hasFailed = isFencingOn(cluster) && observed.fencings.some(({ status }) => status === 'failed');
  const byHand = rule === 'evidence' && hasFailed ? `${adviseFencingByHand(node)}. ` : '';
  const isPaused = observed.fencings.some(
    ({ status, heldFor }) => status === 'pending' && heldFor === 'pause',
  );
  const isSimulated = cluster.evidence.get(node)?.some(({ source }) => source === 'simulation') === true;
  const remedy = rule === 'fencing' && isPaused ? 'pause' : rule;
  return {
    code: codeOfBlocker(rule),
    node,
    text: `${text}. ${byHand}${remedyOf(remedy, observed)}`,
    ...(isSimulated && { isSimulated }),
  };
}

/** The code of the page that explains this reason. */
export function codeOfBlocker(rule: OfflineBlocker): ReasonCode {
  switch (rule) {
    case 'evidence':
    case 'fencing':
      return 'GNH303';
    case 'limit':
      return 'GNH304';
    case 'pause':
      return 'GNH320';
    case 'pause-unknown':
      return 'GNH321';
    case 'cooldown':
      return 'GNH304';
    case 'candidates':
      return 'GNH324';
    case 'no-quorum':
      return 'GNH102';
    case 'name':
      return 'GNH306';
    case 'answers':
      return 'GNH345';
    case 'not-allowed':
    case 'master':
    case 'unknown':
      return 'GNH309';
    default:
      return rule satisfies never;
  }
}

/** What the administrator should do. One short sentence, because Pacemaker cuts off longer texts. */
function remedyOf(rule: OfflineBlocker, { node, unmapped }: ClusterNode): string {
  switch (rule) {
    case 'evidence':
    case 'fencing':
      return `Check its fencing: gnt-ha why ${node}`;
    case 'limit':
    case 'cooldown':
    case 'candidates':
      return `If it is really down: gnt-ha release ${node}`;
    case 'pause':
      return 'To end the pause: gnt-ha resume --all';
    case 'pause-unknown':
      return 'Check: gnt-ha status';
    case 'no-quorum':
      return 'Bring nodes back; see: gnt-ha status';
    case 'name':
      return unmapped?.remedy ?? '';
    case 'answers':
    case 'not-allowed':
    case 'master':
    case 'unknown':
      return `See: gnt-ha why ${node}`;
    default:
      return rule satisfies never;
  }
}
