// Finds the monitors that Pacemaker believes to run, but has cancelled.

import type { Env } from '../env/env.ts';
import { childrenOf, parseXml, type XmlElement } from './tools.ts';

const HISTORY_ARGS = ['--query', '--xpath', '/cib/status//lrm_resource[@provider="ganeti"]'] as const;

/** cibadmin found nothing. */
const NO_SUCH_OBJECT = 105;

/**
 * When a node joins, Pacemaker writes the records of the DC again. It then leaves out the record of a degraded monitor,
 * although that monitor still runs (run, 3.0.0). Such a record says nothing about a lost monitor, so ganeti-maintd
 * also restarts all monitors after each maintenance mode (daemon/cleanup-task.ts).
 */
const REBUILT = 'build_active_RAs';

/** Pacemaker's records of the monitors of our agents. */
export interface MonitorHistory {
  /** Monitors that may no longer run, as "RESOURCE on NODE". */
  readonly lost: readonly string[];
  /** Whether a rebuilt record may hide another lost monitor. */
  readonly isDoubtful: boolean;
  /** By "RESOURCE on NODE": the transition keys of a running monitor, and of the start or probe before it. */
  readonly running: ReadonlyMap<string, { readonly start: string; readonly monitor: string }>;
}

/**
 * Undefined if Pacemaker does not answer. Maintenance mode cancels a monitor and deletes its record, but keeps the
 * record of a degraded result. The scheduler takes that for a running monitor, and never starts a new one.
 */
export async function queryMonitorHistory(env: Env, timeoutMs: number): Promise<MonitorHistory | undefined> {
  const outcome = await env.run({ program: 'cibadmin', args: HISTORY_ARGS, timeoutMs });
  if (outcome.kind === 'exited' && outcome.code === NO_SUCH_OBJECT) return readHistory([]);
  const root = outcome.kind === 'exited' && outcome.code === 0 ? await parseXml(outcome.stdout) : undefined;
  return root && readHistory([root, ...root.children]);
}

/** Whether a monitor has begun again although its resource has not. The end of a maintenance mode does that. */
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
    const [start, monitor] = [/_last_0$/, /_monitor_[1-9]\d*$/].map(
      (pattern) => records.find(({ id = '' }) => pattern.test(id))?.['transition-key'],
    );
    if (start !== undefined && monitor !== undefined) running.set(name, { start, monitor });
  }
  return { lost: lost.sort(), isDoubtful, running };
}

/** Returns the record of a degraded monitor, unless another record shows that the monitor runs or is outdated. */
function findLastDegraded(records: readonly OperationRecord[]): OperationRecord | undefined {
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
