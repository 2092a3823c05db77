// The data that `gnt-ha status` prints as JSON, and from which it makes its text.

import { findNode } from '../cluster/rules/node.ts';
import { OFFLINE_LIMIT_WINDOW_MS } from '../cluster/rules/pass-settings.ts';
import type { GanetiFacts } from '../cluster/rules/snapshot.ts';
import { isAgentSource } from '../ganeti/jobs.ts';
import type { Inspection } from '../health/inspect.ts';
import type { ClusterView } from '../health/observe.ts';
import { slotsOf, takenSlots } from '../nodes/rules/offline.ts';
import { formatProblem } from '../ocf/result.ts';
import type { PacemakerNode } from '../pacemaker/crm-mon.ts';
import { findMode } from '../permissions/rules/observe-only.ts';
import { activePauses } from '../permissions/rules/overrides.ts';
import type { FailureRecord } from '../report/records.ts';
import { makeReport } from '../report/rules/report.ts';
import type { RepairState } from '../state/repair-state.ts';
import { evidenceAbout, findDecisionJson, findGanetiRole } from './inspection.ts';

/** State of the repairs at the last pass of the maintenance daemon. */
function repairsStatus({ atMs, open, counts, incidents, observed }: RepairState) {
  return { atMs, open, counts, incidents, withoutTag: observed?.withoutTag ?? null };
}

const SHOWN_ENTRIES = 8;

/** Output of `gnt-ha status`. Null means unknown. */
export type Status = ReturnType<typeof toStatus> | ReturnType<typeof toEmptyStatus>;

export function toStatus(view: ClusterView, failure: FailureRecord | undefined) {
  const { snapshot, plan, health, repairs } = view;
  const { cluster, overrides, ssconf, ganeti, nowMs } = snapshot;
  return {
    health: health.state,
    problems: health.problems.map(formatProblem),
    mode: view.isSetUp ? findMode(snapshot) : null,
    quorum: cluster.answer.kind === 'ok' ? cluster.answer.state.quorum : null,
    mayFail: view.mayFail,
    master: { ganeti: ssconf.masterNode, pacemaker: view.roleHolders, agree: view.mastersAgree },
    successors: view.successors,
    nodes: plan.states.map(({ node }) => nodeStatus(node, view)),
    instances:
      health.instances?.map(({ instance, node, state, protection }) => ({
        instance,
        node,
        state,
        protection,
      })) ?? null,
    limit: limitStatus(view),
    pauses: overrides.kind === 'known' ? activePauses(overrides.pauses, nowMs) : null,
    jobs: ganeti === undefined ? null : ownJobs(ganeti),
    repairs: repairs === undefined || repairs.off === true ? null : repairsStatus(repairs),
    balancing: repairs?.balancing ?? null,
    failure: failure === undefined ? null : outlineFailure(failure),
    gaps: view.gaps,
    last: view.events.slice(-SHOWN_ENTRIES),
  };
}

function outlineFailure(failure: FailureRecord) {
  const { id, atMs, kind, nodes, what, result } = makeReport(failure, undefined);
  return { id, atMs, kind, nodes, what, result };
}

/** For a host without a Ganeti cluster. */
export function toEmptyStatus(problem: string) {
  const unknown = {
    mode: null,
    quorum: null,
    mayFail: null,
    successors: null,
    instances: null,
    limit: null,
    pauses: null,
  };
  const none = { nodes: [], jobs: null, repairs: null, balancing: null, failure: null, gaps: [], last: [] };
  const master = { ganeti: null, pacemaker: null, agree: null };
  return { health: 'unknown' as const, problems: [problem], master, ...unknown, ...none };
}

function ownJobs({ jobs }: GanetiFacts) {
  return jobs
    .filter(({ source }) => isAgentSource(source))
    .map(({ id, status, summary }) => ({ id, status, summary: summary.join(', ') }));
}

function nodeStatus(node: string, { snapshot, plan }: Inspection) {
  const state = findNode(plan, node);
  return {
    node,
    pacemaker: state.pacemaker === undefined ? 'unknown' : flagsOf(state.pacemaker),
    ganeti: findGanetiRole(node, snapshot),
    state: state.state,
    reasons: state.reasons.map(({ text }) => text),
    evidence: evidenceAbout(node, snapshot),
    pending: findDecisionJson(plan, node),
  };
}

function flagsOf({ type, online, pending, unclean, standby, maintenance, shutdown }: PacemakerNode): string {
  const flags = { remote: type === 'remote', pending, unclean, standby, maintenance, shutdown };
  const set = Object.entries(flags).flatMap(([name, isSet]) => (isSet ? [name] : []));
  return [online ? 'online' : 'offline', ...set].join(' ');
}

function limitStatus({ plan: { input } }: Inspection) {
  return {
    slots: slotsOf(input),
    taken: takenSlots(input),
    windowMs: OFFLINE_LIMIT_WINDOW_MS,
    massFailure: input.massFailure.kind,
  };
}
