// Finds the monitors that Pacemaker believes to run, but has cancelled.

import type { Env } from '../env/env.ts';
import { childrenOf, parseXml, type XmlElement } from './xml.ts';

const HISTORY_ARGS = ['--query', '--xpath', '/cib/status//lrm_resource[@provider="ganeti"]'] as const;

/** The exit code of cibadmin when a query matches nothing. */
const NO_SUCH_OBJECT = 105;

/**
 * The `crm-debug-origin` of the operation records that Pacemaker rewrites for the DC when a node joins.
 *
 * The rewrite leaves out the record of a degraded monitor, although that monitor still runs (observed with
 * Pacemaker 3.0.0). Rebuilt records therefore say nothing about lost monitors, and ganeti-maintd also
 * restarts all monitors after each maintenance mode (daemon/cleanup-task.ts).
 */
const REBUILT = 'build_active_RAs';

/** Pacemaker's records of the monitors of our agents. */
export interface MonitorHistory {
  /** Monitors that may no longer run, as "RESOURCE on NODE". */
  readonly lost: readonly string[];
  /** Whether a rebuilt record may hide another lost monitor. */
  readonly isDoubtful: boolean;
  /**
   * The transition keys of each running monitor and of the start or probe before it, by "RESOURCE on NODE".
   */
  readonly running: ReadonlyMap<string, { readonly start: string; readonly monitor: string }>;
}

/**
 * Returns which monitors of our agents are running or lost, or undefined if Pacemaker does not answer.
 *
 * Maintenance mode cancels a monitor and deletes its record, but keeps the record of a degraded result. The
 * scheduler takes that for a running monitor, and never starts a new one.
 */
export async function queryMonitorHistory(env: Env, timeoutMs: number): Promise<MonitorHistory | undefined> {
  const outcome = await env.run({ program: 'cibadmin', args: HISTORY_ARGS, timeoutMs });
  if (outcome.kind !== 'exited') return undefined;
  if (outcome.code === NO_SUCH_OBJECT) return readHistory([]);
  if (outcome.code !== 0) return undefined;

  const root = await parseXml(outcome.stdout);
  return root && readHistory([root, ...root.children]);
}

/**
 * Whether a monitor has begun again although its resource has not. The end of a maintenance mode does that.
 */
export function hasRestartedMonitor(before: MonitorHistory['running'], { running }: MonitorHistory): boolean {
  return [...running].some(([name, { start, monitor }]) => {
    const old = before.get(name);
    return old?.start === start && old.monitor !== monitor;
  });
}

type OperationRecord = XmlElement['attributes'];

function readHistory(elements: readonly XmlElement[]): MonitorHistory {
  const lost: string[] = [];
  const running = new Map<string, { start: string; monitor: string }>();
  let isDoubtful = false;

  for (const resource of elements) {
    const records = childrenOf(resource, 'lrm_rsc_op').map(({ attributes }) => attributes);
    const name = `${resource.attributes.id} on ${records[0]?.on_node}`;

    const degraded = findLastDegraded(records);
    if (degraded?.['crm-debug-origin'] === REBUILT) {
      isDoubtful = true;
    } else if (degraded !== undefined) {
      lost.push(name);
    }

    const findKey = (pattern: RegExp): string | undefined =>
      records.find(({ id = '' }) => pattern.test(id))?.['transition-key'];
    const start = findKey(/_last_0$/);
    const monitor = findKey(/_monitor_[1-9]\d*$/);
    if (start !== undefined && monitor !== undefined) running.set(name, { start, monitor });
  }

  return { lost: lost.sort(), isDoubtful, running };
}

/**
 * Returns the record of a degraded monitor, unless another record shows that the monitor runs or is outdated.
 */
function findLastDegraded(records: readonly OperationRecord[]): OperationRecord | undefined {
  // The exit codes 190 and 191 are OCF_DEGRADED and OCF_DEGRADED_PROMOTED.
  const degraded = records.find(
    (record) => record.interval !== '0' && /^19[01]$/.test(record['rc-code'] ?? ''),
  );
  if (degraded === undefined) return undefined;

  const isReplaced = records.some(
    (record) =>
      record.id === degraded.operation_key || Number(record['call-id']) > Number(degraded['call-id']),
  );
  return isReplaced ? undefined : degraded;
}
