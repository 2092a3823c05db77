// The part of `gnt-ha readmit` that closes the incidents of a node.

import { type Attempt, DONE, failure } from '../env/attempt.ts';
import { shell } from '../env/quote.ts';
import { type Opcode, removeTags } from '../ganeti/opcodes.ts';
import type { GanetiNode } from '../ganeti/queries.ts';
import { queryNodeFaults } from '../incidents/ask-nodes.ts';
import { planIncidentClosure, planIncidentRetry } from '../incidents/rules/ending.ts';
import { buildUndrainOpcodes } from '../nodes/members.ts';
import { advise, formatRemedyForTerminal } from '../problems/remedy.ts';
import { logEvents } from '../repair/log.ts';
import { checkNodeCanBeReadmitted } from './online.ts';
import { type NodeMaintenanceSession, runJobOnMaster } from './session.ts';

/**
 * Closes the node's incidents: removes their tags, and undrains the node after an evacuation. Changes nothing
 * if the node is offline and fails the checks for setting it online.
 */
export async function closeNodeIncidents(
  session: NodeMaintenanceSession,
  entry: GanetiNode,
): Promise<Attempt> {
  const { env, io, node, operator, options } = session;
  const ending = options.retry
    ? planIncidentRetry(entry)
    : planIncidentClosure(entry, await askFaultsWithRetry(session));
  if (ending.kind === 'failed') return failure(`Nothing was done. ${ending.message}`);

  const { next, remove } = ending;
  const allowed = next === 'readmit' ? await checkNodeCanBeReadmitted(session, { tags: [] }) : DONE;
  if (allowed.kind === 'failed') return failure(`Nothing was done. ${allowed.message}`);

  if (options.dryRun) {
    io.print(`The incidents of ${node} would be closed.\n`);
    return DONE;
  }

  const did = options.retry ? 'readmit --retry' : 'readmit';
  const why = { source: 'gnt-ha', text: `${did} by ${operator}`, nowMs: env.clock.now() };

  // The tags are removed last, so that the same command continues after an interruption.
  const ops: Opcode[] = [];
  if (next === 'undrain') ops.push(...buildUndrainOpcodes(entry, why));
  if (remove.length > 0) ops.push(removeTags({ kind: 'node', name: node }, remove, why));

  const ended = await runJobOnMaster(session, ops);
  if (ended.kind === 'failed') {
    return failure(`${node}: ${ended.message}. To try again, run the same command.`);
  }
  logEvents(env, 'incidents', [{ event: 'request', node, did, by: operator }]);

  const drainNote = next === 'undrain' ? ' It is no longer drained.' : '';
  io.print(`The incidents of ${node} are closed.${drainNote}\n`);
  if (options.retry) {
    io.print('A fault that it still reports is handled again.\n');
  } else if (ending.wasEvacuated && !options.bringBack) {
    const remedy = advise('To return its instances', shell`gnt-ha readmit --bring-back ${node}`);
    io.print(`${formatRemedyForTerminal(remedy)}\n`);
  }
  return DONE;
}

/** The maximum duration of a node's diagnosis. */
const DIAGNOSIS_MS = 20_000;

/**
 * Asks the node for its faults, and asks once more if the diagnosis had errors. The error may only mean that
 * the maintenance daemon was polling the node, which refuses a second diagnosis at the same time.
 */
async function askFaultsWithRetry({
  env,
  ssconf,
  node,
}: NodeMaintenanceSession): ReturnType<typeof queryNodeFaults> {
  const address = ssconf.primaryIps.get(node) ?? '';
  const first = await queryNodeFaults(env, node, address);
  if (first.kind === 'failed' || first.problems.length === 0) return first;

  await env.clock.sleep(DIAGNOSIS_MS);
  return await queryNodeFaults(env, node, address);
}
