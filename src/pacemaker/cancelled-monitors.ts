// Finds the recurring monitor operations that Pacemaker has cancelled, but still believes to be running.

import type { Env } from '../env/env.ts';
import { childrenOf, parseXml, type XmlElement } from './xml.ts';

const HISTORY_ARGS = ['--query', '--xpath', '/cib/status//lrm_resource[@provider="ganeti"]'] as const;

/** The exit code of cibadmin when a query matches nothing. */
const NO_SUCH_OBJECT = 105;

/**
 * The `crm-debug-origin` of operation history entries that Pacemaker has rebuilt when a node joined.
 *
 * A rebuilt history cannot show whether a monitor was cancelled. It omits a monitor that returned
 * OCF_DEGRADED, even though the monitor still runs (observed with Pacemaker 3.0.0).
 *
 * To be safe, ganeti-maintd restarts all monitors after each maintenance mode (daemon/cleanup-task.ts).
 */
const REBUILT = 'build_active_RAs';

/** What the CIB's operation history says about the recurring monitors of our resource agents. */
export interface MonitorOperationHistory {
  /** The recurring monitors that Pacemaker may have cancelled and never restarted, as "RESOURCE on NODE". */
  readonly lost: readonly string[];
  /**
   * Whether the list of cancelled monitors may be incomplete, because Pacemaker rewrote the operation history
   * when a node joined.
   */
  readonly isDoubtful: boolean;
  /**
   * The running monitors, by "RESOURCE on NODE". `monitor` is the transition key of the monitor. `start` is
   * that of the resource's last start or probe.
   */
  readonly running: ReadonlyMap<string, { readonly start: string; readonly monitor: string }>;
}

/**
 * Returns which recurring monitors of our agents are running and which were cancelled, or undefined if
 * Pacemaker does not answer.
 *
 * Maintenance mode cancels a monitor and deletes its entry in the operation history, but keeps the entry for
 * an OCF_DEGRADED result. The scheduler mistakes that entry for a running monitor, and never starts a new
 * one.
 */
export async function queryMonitorOperationHistory(
  env: Env,
  timeoutMs: number,
): Promise<MonitorOperationHistory | undefined> {
  const outcome = await env.run({ program: 'cibadmin', args: HISTORY_ARGS, timeoutMs });
  if (outcome.kind !== 'exited') return undefined;
  if (outcome.code === NO_SUCH_OBJECT) return readHistory([]);
  if (outcome.code !== 0) return undefined;

  const root = await parseXml(outcome.stdout);
  return root && readHistory([root, ...root.children]);
}

/**
 * Whether Pacemaker has restarted a recurring monitor, but not its resource, since `before` was read.
 *
 * This is a sign that maintenance mode has ended in the meantime.
 */
export function wasAnyRecurringMonitorRestarted(
  before: MonitorOperationHistory['running'],
  { running }: MonitorOperationHistory,
): boolean {
  return [...running].some(([name, { start, monitor }]) => {
    const old = before.get(name);
    return old?.start === start && old.monitor !== monitor;
  });
}

type OperationRecord = XmlElement['attributes'];

function readHistory(elements: readonly XmlElement[]): MonitorOperationHistory {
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
 * Returns the history entry of a recurring monitor that reported OCF_DEGRADED and may have been cancelled.
 *
 * Returns undefined if the monitor is still scheduled, or if a later operation has run on the resource.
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
