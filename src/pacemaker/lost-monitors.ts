// Finds the monitors that Pacemaker believes to run, but has cancelled.

import type { Env } from '../env/env.ts';
import type { XmlElement } from './tools.ts';
import { childrenOf, parseXml } from './tools.ts';

const HISTORY_ARGS = ['--query', '--xpath', '/cib/status//lrm_resource[@provider="ganeti"]'] as const;

/** cibadmin found nothing. */
const NO_SUCH_OBJECT = 105;

/**
 * When a node joins, Pacemaker writes the records of the DC again. It then leaves out the record of a degraded monitor,
 * although that monitor still runs (run, 3.0.0). Such a record says nothing about a lost monitor, so ganeti-maintd
 * also restarts all monitors after each maintenance mode (maintd/cleanup-watch.ts).
 */
const REBUILT = 'build_active_RAs';

/**
 * Returns monitors that may no longer run, as "RESOURCE on NODE". Undefined if Pacemaker does not answer. Maintenance
 * mode cancels a monitor and deletes its record, but keeps the record of a degraded result. The scheduler takes that
 * for a running monitor, and never starts a new one.
 */
export async function queryLostMonitors(env: Env, timeoutMs: number): Promise<readonly string[] | undefined> {
  const outcome = await env.run({ program: 'cibadmin', args: HISTORY_ARGS, timeoutMs });
  if (outcome.kind === 'exited' && outcome.code === NO_SUCH_OBJECT) return [];
  const root = outcome.kind === 'exited' && outcome.code === 0 ? await parseXml(outcome.stdout) : undefined;
  return root && [root, ...root.children].flatMap(findLostMonitor).toSorted();
}

function findLostMonitor(resource: XmlElement): readonly string[] {
  const records = childrenOf(resource, 'lrm_rsc_op').map(({ attributes }) => attributes);
  const degraded = records.find(
    (record) => record.interval !== '0' && /^19[01]$/.test(record['rc-code'] ?? ''),
  );
  if (degraded === undefined || degraded['crm-debug-origin'] === REBUILT) return [];
  const isReplaced = records.some(
    (record) =>
      record.id === degraded.operation_key || Number(record['call-id']) > Number(degraded['call-id']),
  );
  return isReplaced ? [] : [`${resource.attributes.id} on ${degraded.on_node}`];
}
