// The text of `gnt-ha status`. A line that would say nothing is left out.

import { formatAge, formatCount, formatTable, listSome } from '../env/format.ts';
import { describeProtection, sortByUrgency, summarizeInstances } from '../health/texts.ts';
import { MODE_TEXTS } from '../permissions/rules/observe-only.ts';
import { pauseText } from '../permissions/rules/overrides.ts';
import { formatSection } from './shared.ts';
import type { Status } from './status-json.ts';
import { outlineDecision } from './why.ts';

/** One screen: the cluster, its problems, one line for each node, and the instances that matter most. */
export function statusText(status: Status, nowMs: number): string {
  const { problems, repairs, gaps } = status;
  return [
    ...formatTable(listClusterLines(status, nowMs).filter(([, text]) => text !== '')),
    ...formatSection('problems', problems),
    ...formatSection(
      'faults that nodes reported',
      (repairs?.incidents ?? []).map(({ node, status: stage, text }) => `${node}, ${stage}: ${text}`),
    ),
    '',
    ...listNodes(status),
    ...listInstances(status.instances ?? []),
    ...formatSection('not known here', gaps),
    '',
  ].join('\n');
}

function listClusterLines(status: Status, nowMs: number): readonly (readonly [string, string])[] {
  const { health, quorum, mayFail, instances, limit, pauses, jobs, repairs, failure } = status;
  const counts = Object.entries(repairs?.counts ?? {}).filter(([, count]) => count > 0);
  const failed = failure && `${failure.what} ${formatAge(nowMs - failure.atMs)} ago. ${failure.result}`;
  return [
    ['cluster', `${health}, quorum: ${quorumText(quorum, mayFail)}`],
    ['mode', status.mode === null ? '' : MODE_TEXTS[status.mode]],
    ['master', masterText(status)],
    ['instances', summarizeInstances(instances)],
    ['repairs', counts.map(([name, count]) => `${count} ${name}`).join(', ')],
    ['jobs', (jobs ?? []).map(({ id, status: stage, summary }) => `${id} ${stage} ${summary}`).join('; ')],
    ['balancing', status.balancing ?? ''],
    ['pause', pauseText(pauses ?? [])],
    ['limit', limit === null ? '' : limitText(limit, mayFail)],
    [failure?.kind ?? '', failed === null ? '' : `${failed} See: gnt-ha report`],
  ];
}

function quorumText(quorum: boolean | null, mayFail: number | null): string {
  if (quorum !== true) return quorum === null ? 'unknown' : 'NO';
  if (mayFail === null) return 'yes';
  return mayFail === 0
    ? 'yes, but not after the next failure'
    : `yes, also after the loss of ${formatCount(mayFail, 'node')}`;
}

function masterText({ master: { ganeti, pacemaker, agree }, successors }: Status): string {
  if (agree === false)
    return `Ganeti ${ganeti}, Pacemaker ${pacemaker?.join(', ') || 'none'}: THEY DO NOT AGREE`;
  if (successors === null) return `${ganeti}`;
  return `${ganeti}; the role could move to ${listSome(successors.able) || 'no node'}`;
}

/** The offline limit matters only while it would hold up the next failure. One that costs the quorum waits anyway. */
function limitText(
  { slots, taken, windowMs, massFailure }: NonNullable<Status['limit']>,
  mayFail: number | null,
): string {
  if (massFailure !== 'none') return `more nodes failed than the ${slots} that may be marked offline at once`;
  if (taken.length === 0 || taken.length < slots || mayFail === 0) return '';
  return `after ${listSome(taken)}, one more failed node would wait up to ${windowMs / 60_000} minutes to be marked offline`;
}

function listNodes({ nodes, instances }: Status): readonly string[] {
  const byNode = Map.groupBy(instances ?? [], ({ node }) => node);
  const rows = nodes.map(({ node, pacemaker, ganeti, state, pending }) => {
    const see = pending.kind === 'blocked' || pending.kind === 'wait' ? `; see: gnt-ha why ${node}` : '';
    const notes = [
      state === 'member' ? [] : state,
      pending.kind === 'nothing' ? [] : outlineDecision(pending) + see,
    ];
    const count = instances === null ? '?' : String(byNode.get(node)?.length ?? 0);
    return [node, pacemaker, ganeti, count, notes.flat().join(', ')];
  });
  const hasNotes = rows.some((row) => row.at(-1) !== '');
  return formatTable([['node', 'Pacemaker', 'Ganeti', 'instances', hasNotes ? 'note' : ''], ...rows]);
}

const MAX_INSTANCES = 20;

function listInstances(instances: NonNullable<Status['instances']>): readonly string[] {
  if (instances.length === 0) return [];
  const rows = sortByUrgency(instances)
    .slice(0, MAX_INSTANCES)
    .map(({ instance, node, state, protection }) => [instance, node, state, describeProtection(protection)]);
  const more = instances.length - rows.length;
  return [
    '',
    ...formatTable([['instance', 'node', 'state', 'if its node fails'], ...rows]),
    ...(more === 0 ? [] : [`and ${more} more. All are in: gnt-ha status -o json`]),
  ];
}
