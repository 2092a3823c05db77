// Decides how healthy the cluster is. `gnt-ha status` shows this, and a rolling maintenance waits for it.

import { activePauses, pauseText } from '../cluster/rules/overrides.ts';
import { obstaclesText, type Successors } from '../cluster/rules/successors.ts';
import { isAgentSource } from '../ganeti/jobs.ts';
import type { NodeDecision } from '../nodes/rules/plan.ts';
import type { Reason } from '../ocf/result.ts';
import { type ObservedSummary, type RepairState, stopsRepairs } from '../state/repair-state.ts';
import type { Inspection } from './inspection.ts';

/** `acting`: a job is unfinished, or these agents are about to act. */
export type Health = 'healthy' | 'degraded' | 'acting' | 'unknown';

/** Whether the cluster can survive another failure. */
interface Redundancy {
  readonly mastersAgree: boolean | null;
  readonly successors: Successors | null;
  readonly mayFail: number | null;
  /** Whether this host is a remote node of Pacemaker. */
  readonly isRemote: boolean;
}

/** Returns the health of the whole cluster, and the problems that reduce it. */
export function assessHealth(
  inspection: Inspection,
  { mastersAgree, successors, mayFail, isRemote }: Redundancy,
  repairs: Pick<RepairState, 'open' | 'reasons' | 'observed'> | undefined,
  ofMaster: readonly Reason[],
): { readonly health: Health; readonly problems: readonly string[] } {
  const { cluster } = inspection.snapshot;
  const { input } = inspection.plan;
  const reasons = [...ofMaster, ...(repairs?.reasons ?? [])];
  // Each second of it may damage data.
  const secondCopies = reasons.filter(({ code }) => code === 'GNH430').map(formatReason);
  if (cluster.answer.kind === 'unavailable')
    return { health: 'unknown', problems: [...secondCopies, cluster.answer.message] };
  const named = [
    ...secondCopies,
    ...(input.quorum ? [] : ['This partition has no quorum, so no node is marked offline.']),
    ...(mastersAgree === false ? ['Pacemaker and Ganeti name different masters.'] : []),
    ...(successors === null || successors.able.length > 0
      ? []
      : [`No other node could take the master role: ${obstaclesText(successors)}. ${successors.remedy}`]),
    ...(input.quorum && mayFail === 0
      ? ['If one more node fails, quorum is lost, and no failover is possible.']
      : []),
    ...overrideProblems(inspection),
    ...nodeProblems(inspection),
    ...findBlockedOfflineJobs(inspection.snapshot).map(formatReason),
    ...reasons.filter(({ code }) => code !== 'GNH430').map(formatReason),
  ];
  const problems = named.length > 0 ? named : describeUnwell(repairs?.observed);
  // Repairs that cannot go on are not under way.
  const isRepairing = repairs?.open === true && !reasons.some(stopsRepairs);
  if (isActing(inspection) || isRepairing) return { health: 'acting', problems };
  if (problems.length > 0) return { health: 'degraded', problems };
  // A remote node has no Corosync to ask.
  return mayFail === null && !isRemote
    ? { health: 'unknown', problems: ['Corosync does not name its votes. See: corosync-quorumtool -s'] }
    : { health: 'healthy', problems };
}

function formatReason({ code, text }: { readonly code: string; readonly text: string }): string {
  return `${code} ${text}`;
}

/** An instance on a drained node has no reason code, if no tag allows its repair. It may still be down. */
function describeUnwell(observed: ObservedSummary | undefined): readonly string[] {
  return (['unknown', 'down', 'paused'] as const).flatMap((state) => {
    const count = observed?.counts[state] ?? 0;
    return count === 0 ? [] : [`Instances that are ${state}: ${count}. See: gnt-ha repair status`];
  });
}

/** Only a pass of the agents finds out which job has the locks. Its last report counts while the offline job waits. */
function findBlockedOfflineJobs({ ganeti, entries }: Inspection['snapshot']) {
  const reports = entries.flatMap((entry) =>
    entry.event === 'problem' && entry.code === 'GNH346' ? [entry] : [],
  );
  return (ganeti?.jobs ?? []).flatMap(({ id, status }) =>
    status === 'running' ? [] : (reports.findLast(({ text }) => text.startsWith(`Job ${id} `)) ?? []),
  );
}

function overrideProblems({ snapshot }: Inspection): readonly string[] {
  const { overrides, nowMs } = snapshot;
  if (overrides.kind === 'unknown')
    return [`It is not known whether a pause is active: ${overrides.message}`];
  const pauses = activePauses(overrides.pauses, nowMs);
  return pauses.length === 0 ? [] : [`Paused, so nothing new is started: ${pauseText(pauses)}`];
}

function nodeProblems({ plan }: Inspection): readonly string[] {
  return plan.states.flatMap(({ node, state, reasons }) => {
    const isOffline = plan.input.offlineInGaneti.includes(node);
    if (state === 'member')
      return isOffline
        ? [`${node} is back, but still offline in Ganeti. When it is healthy: gnt-ha readmit ${node}`]
        : [];
    if (isOffline)
      return [
        `${node} is down, and offline in Ganeti. Repair it, then: gnt-ha readmit ${node}. Or remove it: gnt-node remove ${node}`,
      ];
    const decision = plan.offline.find((entry) => entry.node === node);
    const blockedText = decision?.kind === 'blocked' ? `, and blocked (${decision.rule})` : '';
    const why = decision?.kind === 'blocked' ? decision.text : (reasons[0]?.text ?? '');
    return [`${node} is ${state}${blockedText}: ${why}. See: gnt-ha why ${node}`];
  });
}

function isActing({ plan, snapshot }: Inspection): boolean {
  return (
    plan.nodes.some(isUnderWay) || snapshot.ganeti?.jobs.some(({ source }) => isAgentSource(source)) === true
  );
}

function isUnderWay({ kind, ...decision }: NodeDecision): boolean {
  switch (kind) {
    case 'offline':
    case 'readmit':
    case 'drain':
    case 'undrain':
      return true;
    case 'nothing':
      return 'rule' in decision && decision.rule === 'job-pending';
    case 'blocked':
      return 'rule' in decision && decision.rule === 'fencing';
    case 'wait':
      return false;
    default:
      return kind satisfies never;
  }
}
