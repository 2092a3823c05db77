// The part of `gnt-ha readmit` that closes the incidents of a node.

import { type Attempt, DONE, failure } from '../env/attempt.ts';
import { removeTags } from '../ganeti/opcodes.ts';
import type { GanetiNode } from '../ganeti/queries.ts';
import { askFaults } from '../incidents/ask-nodes.ts';
import { planDone, planRetry } from '../incidents/rules/ending.ts';
import { undrainOps } from '../nodes/members.ts';
import { logEvents } from '../repair/log.ts';
import { checkReadmitAhead } from './online.ts';
import { type NodeSession, runJobOnMaster } from './session.ts';

/** Removes their tags, and ends the drain of an evacuation. Changes nothing if the node could not be set online afterwards. */
export async function endIncidents(session: NodeSession, entry: GanetiNode): Promise<Attempt> {
  const { env, io, node, operator, options } = session;
  const ending = options.retry ? planRetry(entry) : planDone(entry, await askFaultsInTurn(session));
  if (ending.kind === 'failed') return failure(`Nothing was done. ${ending.message}`);
  const { next, remove } = ending;
  const allowed = next === 'readmit' ? await checkReadmitAhead(session, { tags: [] }) : DONE;
  if (allowed.kind === 'failed') return failure(`Nothing was done. ${allowed.message}`);
  if (options.dryRun) {
    io.print(`The incidents of ${node} would be closed.\n`);
    return DONE;
  }
  const did = options.retry ? 'readmit --retry' : 'readmit';
  const why = { source: 'gnt-ha', text: `${did} by ${operator}`, nowMs: env.clock.now() };
  // The tags go last, so that the same command continues after an interruption.
  const ended = await runJobOnMaster(session, [
    ...(next === 'undrain' ? undrainOps(entry, why) : []),
    ...(remove.length === 0 ? [] : [removeTags({ kind: 'node', name: node }, remove, why)]),
  ]);
  if (ended.kind === 'failed') {
    return failure(`${node}: ${ended.message}. To try again, run the same command.`);
  }
  logEvents(env, 'incidents', [{ event: 'request', node, did, by: operator }]);
  io.print(`The incidents of ${node} are closed.${next === 'undrain' ? ' It is no longer drained.' : ''}\n`);
  if (options.retry) {
    io.print('A fault that it still reports is handled again.\n');
  } else if (ending.wasEvacuated && !options.bringBack) {
    io.print(`To return its instances: gnt-ha readmit --bring-back ${node}\n`);
  }
  return DONE;
}

/** The longest time that the scripts of a node take. */
const DIAGNOSIS_MS = 20_000;

/** A node runs one diagnosis at a time, and the maintenance daemon may have just asked. So a problem must repeat. */
async function askFaultsInTurn({ env, ssconf, node }: NodeSession): ReturnType<typeof askFaults> {
  const ask = () => askFaults(env, node, ssconf.primaryIps.get(node) ?? '');
  const first = await ask();
  if (first.kind === 'failed' || first.problems.length === 0) return first;
  await env.clock.sleep(DIAGNOSIS_MS);
  return await ask();
}
