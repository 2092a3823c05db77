// When a node that leaves the cluster is drained, and when it is undrained again.

import {
  conditionSinceMs,
  findDeparture,
  isHealthy,
  type NodeCondition,
} from '../../cluster/rules/members.ts';
import type { ClusterNode } from '../../cluster/rules/node.ts';
import { explainNodeState } from '../../cluster/rules/node-state.ts';
import { isInMaintenanceMode, type Snapshot, situationOf } from '../../cluster/rules/snapshot.ts';
import type { GanetiNode } from '../../ganeti/queries.ts';
import { findRefusal, kindAmong } from '../../permissions/rules/table.ts';
import { hasDrainJustFailed, hasUnfinishedJob } from './jobs.ts';

/** The rule that decides about a node that left cleanly, is in standby, or is drained. */
export type DrainRule =
  | 'no-quorum'
  | 'maintenance-mode'
  | 'pause'
  | 'not-allowed'
  | 'master'
  | 'drained-by-others'
  | 'not-back'
  | 'joining'
  | 'settling'
  | 'changed-since'
  | 'tag-gone'
  | 'queue-drained'
  | 'ganeti-not-known'
  | 'decided-on-master'
  | 'job-pending'
  | 'job-failed'
  | 'left-cleanly'
  | 'back';

/** Whether a node is drained because it left, or undrained because it is back. */
export interface DrainDecision {
  readonly about: 'drain';
  readonly node: string;
  readonly kind: 'drain' | 'undrain' | 'wait' | 'blocked' | 'nothing';
  readonly rule: DrainRule;
  readonly text: string;
}

/** Pacemaker is stopped while Corosync runs. A node that joins looks the same, but only for a shorter time. */
const STOPPED_AFTER_MS = 60_000;

/**
 * Long enough to avoid two useless jobs for a node that stops again at once. Short enough to use a working node soon.
 */
const UNDRAIN_AFTER_MS = 30_000;

/**
 * Whether this host drains and undrains nodes. Without the tag `drain-on-leave`, it does so only after it has drained
 * a node itself, to undrain it again.
 */
export function isDrainManaged({ settings, entries }: Pick<Snapshot, 'settings' | 'entries'>): boolean {
  return settings.drainOnLeave || entries.some(({ event }) => event === 'drain-submitted');
}

/**
 * Decides whether a node is drained or undrained. The master is never changed, and a drain by an administrator stays.
 * Undefined if there is nothing to say: the node works, or it is dead or offline.
 */
export function decideDrain(state: ClusterNode, snapshot: Snapshot): DrainDecision | undefined {
  const { ganeti } = snapshot;
  if (ganeti === undefined) return decideWithoutLuxid(state, snapshot);
  const node = ganeti.nodes.find(({ name }) => name === state.node);
  if (node === undefined || node.offline) return undefined;
  const wanted = node.drained ? undrain(node, state, snapshot) : drain(state, snapshot);
  // A drain by an administrator is the reason to show, whatever else would forbid a change.
  if (wanted === undefined || wanted.rule === 'drained-by-others') return wanted;
  const decision = findBlocker(node, snapshot) ?? wanted;
  if (decision.rule === 'job-pending' || decision.rule === 'job-failed') return decision;
  if (!isDrainManaged(snapshot)) {
    const text = 'it was drained when it left; without the tag drain-on-leave it stays drained';
    return makeDecision(state, 'nothing', 'tag-gone', text);
  }
  const { kind, text } = decision;
  if ((kind !== 'drain' && kind !== 'undrain') || !ganeti.queueDrained) return decision;
  const blockedText = `${text}, but ${state.node} is not ${kind}ed yet: the job queue accepts no new jobs`;
  return makeDecision(state, 'blocked', 'queue-drained', blockedText);
}

function makeDecision(
  { node }: Pick<ClusterNode, 'node'>,
  kind: DrainDecision['kind'],
  rule: DrainRule,
  text: string,
): DrainDecision {
  return { about: 'drain', node, kind, rule, text };
}

/** Without luxid it is unknown whether a node is drained: ssconf does not contain this flag. */
function decideWithoutLuxid(state: ClusterNode, snapshot: Snapshot): DrainDecision | undefined {
  const departure = findDeparture(state, isInMaintenanceMode(snapshot.cluster));
  if (!snapshot.settings.drainOnLeave || departure.kind === 'none') return undefined;
  const whether = (clause: string): string => `${departure.text}; ${clause} whether it is drained`;
  return snapshot.onMaster
    ? makeDecision(state, 'blocked', 'ganeti-not-known', whether('luxid does not report'))
    : makeDecision(state, 'nothing', 'decided-on-master', whether('the master decides'));
}

function findBlocker({ name: node, role }: GanetiNode, snapshot: Snapshot): DrainDecision | undefined {
  if (role === 'master')
    return makeDecision({ node }, 'blocked', 'master', 'not drained: it is the Ganeti master');
  if (hasUnfinishedJob(node, snapshot))
    return makeDecision({ node }, 'nothing', 'job-pending', 'an unfinished job changes it');
  if (hasDrainJustFailed(snapshot.entries, node, snapshot.nowMs)) {
    const text = 'the job to drain or undrain it has failed; it is tried again';
    return makeDecision({ node }, 'wait', 'job-failed', text);
  }
  return undefined;
}

function drain(state: ClusterNode, snapshot: Snapshot): DrainDecision | undefined {
  const departure = findDeparture(state, isInMaintenanceMode(snapshot.cluster));
  if (!snapshot.settings.drainOnLeave || departure.kind === 'none') return undefined;
  const refused = refuse(state, 'drained', snapshot);
  if (refused !== undefined) return refused;
  if (departure.kind !== 'stopped') return makeDecision(state, 'drain', 'left-cleanly', departure.text);
  return hasLasted(state.node, 'stopped', STOPPED_AFTER_MS, snapshot)
    ? makeDecision(state, 'drain', 'left-cleanly', `Pacemaker has been stopped on ${state.node} for a minute`)
    : makeDecision(state, 'wait', 'joining', 'it may be joining');
}

function undrain(node: GanetiNode, state: ClusterNode, snapshot: Snapshot): DrainDecision {
  const { drainedSerial } = node.ownershipTags;
  if (drainedSerial === undefined)
    return makeDecision(
      state,
      'nothing',
      'drained-by-others',
      'an administrator drained it and has to undrain it',
    );
  if (!isHealthy(state)) {
    const seen = explainNodeState(state);
    const text = `it was drained when it left, and is not a healthy member yet: ${seen}`;
    return makeDecision(state, 'nothing', 'not-back', text);
  }
  if (drainedSerial !== node.serial) {
    const text = `${node.name} was drained when it left, and was changed in Ganeti since; it stays drained`;
    return makeDecision(state, 'blocked', 'changed-since', text);
  }
  const refused = refuse(state, 'undrained', snapshot);
  if (refused !== undefined) return refused;
  return hasLasted(node.name, 'healthy', UNDRAIN_AFTER_MS, snapshot)
    ? makeDecision(state, 'undrain', 'back', `${node.name} is back, and was drained only because it had left`)
    : makeDecision(state, 'wait', 'settling', 'it is undrained once it has been back for half a minute');
}

function refuse(
  state: ClusterNode,
  change: 'drained' | 'undrained',
  snapshot: Snapshot,
): DrainDecision | undefined {
  const refusal = findRefusal(situationOf(snapshot), 'drain');
  if (refusal === undefined) return undefined;
  const rule = kindAmong(refusal, 'no-quorum', 'maintenance-mode', 'pause');
  return makeDecision(state, rule === 'pause' ? 'wait' : 'blocked', rule, `not ${change}: ${refusal.text}`);
}

function hasLasted(
  node: string,
  condition: NodeCondition,
  durationMs: number,
  { conditions, nowMs }: Snapshot,
): boolean {
  const sinceMs = conditionSinceMs(conditions, node, condition);
  return sinceMs !== undefined && nowMs - sinceMs >= durationMs;
}
