// Formats the text output of `gnt-ha status`. Lines without a value are left out.

import { OFFLINE_LIMIT_WINDOW_MS } from '../cluster/rules/pass-settings.ts';
import { formatAge, formatCount, formatTable, formatTruncatedList } from '../env/format.ts';
import {
  describeFailoverProtection,
  formatProblemLines,
  mergeSameProblemAcrossNodes,
  sortInstancesByUrgency,
  summarizeInstances,
} from '../health/texts.ts';
import { OPERATING_MODE_TEXTS } from '../permissions/rules/observe-only.ts';
import { describePauses } from '../permissions/rules/overrides.ts';
import { Reason } from '../problems/codes.ts';
import { formatRepairCounts, formatRepairStatus } from './repair-view.ts';
import { formatSection } from './shared.ts';
import type { ProblemJson } from './show.ts';
import type { StatusView } from './status-json.ts';

/** The number of instances above which they are shown in groups. */
const MAX_INSTANCES = 12;

/**
 * The most nodes that are listed by name as possible next masters. If there are more, only their number is
 * shown.
 */
const MAX_NAMES = 3;

/**
 * Formats the status for one screen: a summary, the problems, the cluster, its nodes and its instances.
 *
 * @param isAll Whether to list every instance and every problem, without grouping.
 */
export function formatStatus(status: StatusView, nowMs: number, isAll: boolean): string {
  const { health, summary, problems, incidents, repairPlan, gaps } = status;
  const shown = isAll ? problems : mergeSameProblemAcrossNodes(problems);
  const faults = (incidents ?? []).map(({ node, status: stage, text }) => `${node}, ${stage}: ${text}`);

  return [
    `${health.toUpperCase()}: ${summary}`,
    ...formatSection('problems', shown.flatMap(formatWithSeverity)),
    ...formatSection('incidents', faults),
    '',
    ...formatTable(listClusterLines(status, nowMs).filter(([, text]) => text !== '')),
    '',
    ...listNodes(status),
    ...listInstances(sortInstancesByUrgency(status.instances ?? []), isAll),
    ...(repairPlan === undefined ? [] : ['', formatRepairStatus(repairPlan).trimEnd()]),
    ...formatSection('not known on this node', gaps),
    '',
  ].join('\n');
}

function formatWithSeverity(problem: ProblemJson): readonly string[] {
  const severity = problem.severity.toUpperCase();
  return formatProblemLines(problem).map((line, index) => (index === 0 ? severity : '').padEnd(9) + line);
}

function listClusterLines(status: StatusView, nowMs: number): readonly (readonly [string, string])[] {
  const { quorum, mayFail, instances, limit, pauses, jobs, repairs, failure } = status;
  const failed = failure && `${failure.what} ${formatAge(nowMs - failure.atMs)} ago. ${failure.result}`;

  return [
    ['mode', OPERATING_MODE_TEXTS[status.mode]],
    ['quorum', formatQuorum(quorum, mayFail)],
    ['master', formatMaster(status)],
    ['instances', summarizeInstances(instances)],
    ['repairs', formatRepairCounts(repairs ?? {})],
    [
      'jobs',
      formatTruncatedList((jobs ?? []).map(({ id, status: stage, summary }) => `${id} ${stage} ${summary}`)),
    ],
    ['balancing', status.balancing ?? ''],
    ['pause', describePauses(pauses ?? [])],
    ['limit', formatLimit(limit, mayFail)],
    [failure?.kind ?? '', failed === null ? '' : `${failed} See: gnt-ha report`],
  ];
}

function formatQuorum(quorum: boolean | null, mayFail: number | null): string {
  if (quorum !== true) return quorum === null ? 'unknown' : 'NO';
  if (mayFail === null) return 'yes';
  return mayFail === 0
    ? 'yes, but not after the next failure'
    : `yes, also after the loss of ${formatCount(mayFail, 'node')}`;
}

function formatMaster(status: StatusView): string {
  const { successors, nodes, problems, quorum, mayFail, mode } = status;
  const { ganeti, pacemaker, agree } = status.master;
  if (nodes.some(({ node, state }) => node === ganeti && state === 'lost')) return `${ganeti}, which is lost`;

  const covered = problems.flatMap(({ covers = [] }) => covers);
  const isMoving = covered.includes(Reason.noMaster) || covered.includes(Reason.masterDisputed);
  if (isMoving) return 'the role is moving';
  if (pacemaker?.length === 0) return `none; the last one was ${ganeti}`;
  if (agree === false) return `Ganeti ${ganeti}, Pacemaker ${pacemaker?.join(', ')}: THEY DO NOT AGREE`;
  if (successors === null || quorum !== true) return ganeti;

  const { able } = successors;
  const targets = able.length > MAX_NAMES ? `${able.length} nodes` : able.join(', ');
  const isCutOff = problems.some(
    ({ code, node }) => code === Reason.primaryNetworkLost && (node ?? ganeti) === ganeti,
  );
  if (isCutOff) return `${ganeti}, which is cut off from other nodes`;

  if (able.length === 0) return `${ganeti}; the role could move to no node`;

  // The role follows a failure only if the others keep their quorum, and learn that the master is off.
  const isUnreachable = problems.some(({ code }) => code === Reason.masterUnreachable);
  if (mayFail === 0 || isUnreachable) return ganeti;
  return `${ganeti}; ${mode === 'armed' ? '' : 'after gnt-ha recover, '}the role could move to ${targets}`;
}

/**
 * Warns that ganeti-ha has reached its rate limit for marking nodes offline. The limit would delay the
 * recovery from the next node failure.
 *
 * No warning is needed if the next failure would cost the quorum, because no recovery could start anyway.
 */
function formatLimit({ slots, taken, massFailure }: StatusView['limit'], mayFail: number | null): string {
  if (massFailure !== 'none') return `more nodes failed than the ${slots} that may be marked offline at once`;
  if (taken.length === 0 || taken.length < slots || mayFail === 0) return '';
  return `after ${formatTruncatedList(taken)}, one more failed node would wait up to ${OFFLINE_LIMIT_WINDOW_MS / 60_000} minutes to be marked offline`;
}

function listNodes({ nodes, instances }: StatusView): readonly string[] {
  const byNode = Map.groupBy(instances ?? [], ({ node }) => node);
  const rows = nodes.map(({ node, state, pacemaker, ganeti }) => {
    const count = instances === null ? '?' : String(byNode.get(node)?.length ?? 0);
    return [node, state, pacemaker, ganeti, count];
  });
  return formatTable([['node', 'state', 'Pacemaker', 'Ganeti', 'instances'], ...rows]);
}

/**
 * Formats the table of instances. In a large cluster, instances with the same state and failover prediction
 * share a row.
 * Scenario: `the-output-fits-twelve-nodes-and-a-hundred-instances`.
 */
function listInstances(
  instances: Readonly<NonNullable<StatusView['instances']>>,
  isAll: boolean,
): readonly string[] {
  if (instances.length === 0) return [];

  const isGrouped = !isAll && instances.length > MAX_INSTANCES;
  const groups = Map.groupBy(instances, (line) => (isGrouped ? line.state + line.protection : line.instance));

  const rows: string[][] = [];
  for (const [first, ...others] of groups.values()) {
    if (first === undefined) continue;

    const nodeCount = new Set([first, ...others].map(({ node }) => node)).size;
    const name = others.length === 0 ? first.instance : `${first.instance} and ${others.length} more`;
    const place = nodeCount === 1 ? first.node : `${nodeCount} nodes`;
    rows.push([name, place, first.state, describeFailoverProtection(first.protection)]);
  }

  return [
    '',
    ...formatTable([['instance', 'node', 'state', 'if its node fails'], ...rows]),
    ...(isGrouped ? ['To list every instance, run: gnt-ha status --all'] : []),
  ];
}
