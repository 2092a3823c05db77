// Decides whether an offline node that has rejoined the cluster is set online again, and lists the reasons
// against that.

import {
  findNodeHealthySinceMs,
  isFullyJoinedMember,
  isNodeHealthyMember,
} from '../../cluster/rules/members.ts';
import { type ClusterNode, findNode } from '../../cluster/rules/node.ts';
import { explainNodeState } from '../../cluster/rules/node-state.ts';
import {
  findNodeState,
  type NodesSnapshot,
  permissionContextFromSnapshot,
  type RejoinedNodeHealthReport,
} from '../../cluster/rules/snapshot.ts';
import { formatTime } from '../../env/format.ts';
import { isSkewTooLargeForConfd } from '../../ganeti/confd.ts';
import type { GanetiNode } from '../../ganeti/queries.ts';
import { adviseOnPermissionRefusal } from '../../permissions/rules/context.ts';
import { narrowRefusalKind, predictPermissionRefusal } from '../../permissions/rules/table.ts';
import { advise, type Remedy } from '../../problems/remedy.ts';
import { findUnfixedFaults } from '../../state/incident-tags.ts';
import { hasUnfinishedJob, listEndedJobs, listNodesBeingMarkedOffline } from './jobs.ts';

/** The rule that decides whether a node that has rejoined stays offline in Ganeti. */
type ReadmitRule =
  | 'on-return'
  | 'no-quorum'
  | 'maintenance-mode'
  | 'pause'
  | 'not-allowed'
  | 'ganeti-not-known'
  | 'not-ours'
  | 'changed-since'
  | 'readmitted-before'
  | 'not-healthy'
  | 'job-failed'
  | 'joining'
  | 'objection'
  | 'decided-on-master'
  | 'job-pending'
  | 'delay'
  | 'healthy-long-enough';

/** The decision whether a member that is offline in Ganeti is set online again. */
export type ReadmitDecision = {
  readonly about: 'readmit';
  readonly node: string;
  readonly rule: ReadmitRule;
  readonly text: string;
  readonly remedy?: Remedy;
} & (
  | { readonly kind: 'blocked' | 'nothing' | 'readmit' }
  | { readonly kind: 'wait'; readonly untilMs: number }
);

/**
 * The minimum time between two automatic readmissions. A node that fails twice a day needs an administrator.
 */
export const MIN_READMIT_INTERVAL_MS = 24 * 60 * 60 * 1000;

/** Decides whether a node that has rejoined is set online. If any fact is missing, it stays offline. */
export function decideReadmit(state: ClusterNode, snapshot: NodesSnapshot): ReadmitDecision {
  const { node } = state;
  const skip = (rule: ReadmitRule, text: string): ReadmitDecision => ({
    about: 'readmit',
    node,
    kind: 'nothing',
    rule,
    text,
  });

  if (!isFullyJoinedMember(state)) {
    return skip('joining', `${node} is offline in Ganeti, and has not finished joining`);
  }
  if (hasUnfinishedJob(node, snapshot)) {
    return skip('job-pending', `${node} is back, and an unfinished job changes it`);
  }

  const blocker = findBlocker(state, snapshot);
  if (blocker?.rule === 'ganeti-not-known' && !snapshot.onMaster) {
    return skip('decided-on-master', `${node} is back; the master decides whether it is set online`);
  }
  if (blocker !== undefined) return keepOffline(node, blocker.rule, blocker.why);

  const { settings, conditions, nowMs } = snapshot;
  const sinceMs = findNodeHealthySinceMs(conditions, node) ?? nowMs;
  const untilMs = sinceMs + settings.readmitAfterMs;
  if (nowMs < untilMs) {
    const text = `${node} is back, but offline in Ganeti; it is set online at ${formatTime(untilMs)} if it stays healthy`;
    return { about: 'readmit', node, kind: 'wait', rule: 'delay', text, untilMs };
  }

  const [objection] = findReadmitObjections(node, snapshot);
  if (objection !== undefined) {
    return { ...keepOffline(node, 'objection', objection.text), remedy: objection.remedy };
  }

  const text = `${node} is set online: in Pacemaker it has been healthy since ${formatTime(sinceMs)}`;
  return { about: 'readmit', node, kind: 'readmit', rule: 'healthy-long-enough', text };
}

function keepOffline(node: string, rule: ReadmitRule, why: string): ReadmitDecision {
  const text = `${node} is back, but stays offline in Ganeti: ${why}`;
  return { about: 'readmit', node, kind: 'blocked', rule, text };
}

type ReadmitBlock = { readonly rule: ReadmitRule; readonly why: string } | undefined;

/** Returns the first rule that forbids the automatic readmission of the node. */
function findBlocker(state: ClusterNode, snapshot: NodesSnapshot): ReadmitBlock {
  const { settings, ganeti, nowMs } = snapshot;
  const jobs = listEndedJobs(snapshot.entries, state.node, 'readmit');
  if (snapshot.onMaster && jobs.some(({ outcome }) => outcome === 'failed')) {
    return { rule: 'job-failed', why: 'the job to set it online has failed' };
  }

  if (settings.onReturn === 'offline') {
    return { rule: 'on-return', why: 'the setting nodes.on-return is offline' };
  }

  const refusal = predictPermissionRefusal(permissionContextFromSnapshot(snapshot), 'readmit');
  if (refusal !== undefined) {
    return { rule: narrowRefusalKind(refusal, 'no-quorum', 'maintenance-mode', 'pause'), why: refusal.text };
  }

  const node = ganeti?.nodes.find(({ name }) => name === state.node);
  if (node === undefined) return { rule: 'ganeti-not-known', why: 'luxid did not report its state' };

  const tagBlocker = checkOwnershipTags(node, nowMs);
  if (tagBlocker !== undefined) return tagBlocker;

  return isNodeHealthyMember(state) ? undefined : { rule: 'not-healthy', why: explainNodeState(state) };
}

/**
 * Returns why the node must not be set online automatically: ganeti-ha did not mark it offline, somebody has
 * modified it since, or it was already readmitted within the last day.
 */
function checkOwnershipTags({ serial, ownershipTags }: GanetiNode, nowMs: number): ReadmitBlock {
  const { offlinedSerial, readmittedMs } = ownershipTags;
  if (offlinedSerial === undefined) {
    return { rule: 'not-ours', why: 'no tag says that ganeti-ha marked it offline' };
  }
  if (offlinedSerial !== serial) {
    return { rule: 'changed-since', why: 'it was changed in Ganeti since it was marked offline' };
  }

  if (readmittedMs === undefined || nowMs - readmittedMs >= MIN_READMIT_INTERVAL_MS) return undefined;
  return { rule: 'readmitted-before', why: `it was set online before, at ${formatTime(readmittedMs)}` };
}

/** Why the node cannot be set online now, and what to do about it. */
export interface ReadmitObjection {
  readonly text: string;
  readonly remedy: Remedy;
}

/** The largest clock difference that Ganeti accepts (constants.NODE_MAX_CLOCK_SKEW). */
const MAX_CLOCK_SKEW_MS = 150_000;

/** Returns all known reasons against setting the node online, the most serious first. */
export function findReadmitObjections(node: string, snapshot: NodesSnapshot): readonly ReadmitObjection[] {
  const found = [...listPacemakerObjections(node, snapshot), ...listGanetiObjections(node, snapshot)];

  const refusal = predictPermissionRefusal(permissionContextFromSnapshot(snapshot, 'person'), 'readmit');
  if (refusal !== undefined) found.push({ text: refusal.text, remedy: adviseOnPermissionRefusal(refusal) });

  // If the node is down, which is already listed above, do not also list that its noded does not answer.
  const check = snapshot.checks.find((nodeCheck) => nodeCheck.node === node);
  const isDown = check?.daemons.kind === 'failed' && findNodeState(snapshot.cluster, node) !== 'member';
  if (check !== undefined && !isDown) found.push(...listNodeObjections(check));

  return found;
}

function listPacemakerObjections(node: string, { cluster }: NodesSnapshot): readonly ReadmitObjection[] {
  const found: ReadmitObjection[] = [];
  const state = findNode(cluster, node);
  if (!isFullyJoinedMember(state)) {
    found.push({
      text: `${node} is not a member of the cluster: ${explainNodeState(state)}`,
      remedy: advise('If it is off, switch it on. See', `gnt-ha why ${node}`),
    });
  }

  const isBeingFenced = state.fencings.some(({ status }) => status === 'pending');
  const isUnclean = state.pacemaker?.online === true && state.pacemaker.unclean;
  if (isBeingFenced || isUnclean) {
    found.push({ text: `${node} is about to be fenced`, remedy: advise('See', `gnt-ha why ${node}`) });
  }
  return found;
}

function listGanetiObjections(node: string, { ganeti }: NodesSnapshot): readonly ReadmitObjection[] {
  const found: ReadmitObjection[] = [];
  const entry = ganeti?.nodes.find(({ name }) => name === node);

  if (entry?.offline !== true) {
    found.push({ text: `${node} is not offline in Ganeti`, remedy: advise('Nothing to do') });
  }
  if (findUnfixedFaults(entry?.tags).length > 0) {
    found.push({
      text: `${node} has reported a fault`,
      remedy: advise('When it is repaired', `gnt-ha readmit ${node}`),
    });
  }

  if (listNodesBeingMarkedOffline(ganeti).includes(node)) {
    found.push({ text: `a job is about to mark ${node} offline`, remedy: advise('See', 'gnt-job list') });
  }
  if (ganeti?.queueDrained === true) {
    found.push({ text: 'the job queue is drained', remedy: advise('Run', 'gnt-cluster queue undrain') });
  }
  return found;
}

function listNodeObjections({
  node,
  daemons,
  confd,
  primaries,
}: RejoinedNodeHealthReport): readonly ReadmitObjection[] {
  if (daemons.kind === 'failed') return [describeSilentNoded(node, daemons.message)];

  const found: ReadmitObjection[] = [];
  const twice = daemons.running.filter((name) => primaries.has(name) && primaries.get(name) !== node);
  if (twice.length > 0) {
    const where = twice.map((name) => `${name} (its primary is ${primaries.get(name)})`).join(', ');
    found.push({
      text: `${node} runs instances that belong to other nodes: ${where}`,
      remedy: advise(
        `Reboot ${node}, or end each second copy`,
        `gnt-ha repair --stop-copy ${node} ${twice[0]}`,
      ),
    });
  }

  const isClockAcceptable = Math.abs(daemons.clockMs) <= MAX_CLOCK_SKEW_MS;
  if (!isClockAcceptable) {
    const seconds = Math.round(daemons.clockMs / 1000);
    found.push({ text: `the clock of ${node} is ${seconds} s off`, remedy: advise('Set the clock') });
  }

  // confd also ignores requests if the clocks differ too much, so report an unresponsive confd only if the
  // node's clock does not explain it.
  if (!confd && !isSkewTooLargeForConfd(daemons.clockMs)) {
    found.push({
      text: `ConfD on ${node} does not answer`,
      remedy: advise('Run there', '/usr/lib/ganeti/daemon-util start ganeti-confd'),
    });
  }
  return found;
}

function describeSilentNoded(node: string, message: string): ReadmitObjection {
  const remedy = [
    ...advise(
      'Restart ganeti-noded there. If it runs but rejects this master, run',
      `gnt-ha readmit ${node}`,
      node,
    ),
    ...advise('If it has missed a renewal of the certificates, run here', `gnt-node add --readd ${node}`),
  ];
  return { text: `noded on ${node} did not answer this master: ${message}`, remedy };
}
