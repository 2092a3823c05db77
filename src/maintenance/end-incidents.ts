// `gnt-ha incidents done` and `retry`: removes the tags of the incidents of a node, and uses the node again.

import { type Attempt, DONE, type Failure, failure } from '../env/attempt.ts';
import type { CommandIo, Env } from '../env/env.ts';
import type { LuxiCall } from '../ganeti/luxi.ts';
import { removeTags } from '../ganeti/opcodes.ts';
import { type GanetiNode, queryNodes } from '../ganeti/queries.ts';
import type { Ssconf } from '../ganeti/ssconf.ts';
import { askFaults } from '../incidents/ask-nodes.ts';
import { type IncidentEnding, planDone, planRetry } from '../incidents/rules/ending.ts';
import { undrainOps } from '../nodes/members.ts';
import { logEvents } from '../repair/pass.ts';
import { awaitNode } from './booting.ts';
import { locateNode } from './maintain.ts';
import { checkReadmitAhead, readmit } from './readmit.ts';
import { attemptOnMaster, type MaintenanceCall, runJob, withMaster } from './steps.ts';

interface EndSession extends MaintenanceCall {
  readonly io: CommandIo;
  readonly verb: 'done' | 'retry';
}

/** Returns whether all is done. If not, it has printed why. `typed`: the name of the node, perhaps the short one. */
export async function endIncidents(session: EndSession, typed: string): Promise<boolean> {
  const { env, io, verb } = session;
  const planned = await plan(session, typed);
  if (planned.kind === 'failed') {
    io.warn(`Nothing was done. ${planned.message}\n`);
    return false;
  }
  const { node, ending } = planned;
  const { name } = node;
  const ended = await attemptOnMaster(session, (call) => submit(call, session, node, ending));
  if (ended.kind === 'failed') {
    io.warn(`${name}: ${ended.message}. To try again, run the same command.\n`);
    return false;
  }
  logEvents(env, 'incidents', [
    { event: 'request', node: name, did: `incidents ${verb}`, by: session.operator },
  ]);
  if (verb === 'retry') {
    io.print(`The incidents of ${name} are forgotten. A fault that it still reports is handled again.\n`);
    return true;
  }
  io.print(
    `The incidents of ${name} have ended.${ending.next === 'undrain' ? ' It is no longer drained.' : ''}\n`,
  );
  if (ending.next === 'readmit' && !(await readmit(env, { node: name, dryRun: false }, io))) return false;
  if (ending.wasEvacuated) io.print(`To return its instances: gnt-ha readmit --bring-back ${name}\n`);
  return true;
}

interface Planned {
  readonly kind: 'planned';
  readonly node: GanetiNode;
  readonly ending: IncidentEnding;
}

/** Asks everything that could stop the command. Changes nothing. */
async function plan(session: EndSession, typed: string): Promise<Planned | Failure> {
  const { env, verb } = session;
  const place = await locateNode(env, typed);
  if (place.kind === 'failed') return place;
  const { ssconf, node: name } = place;
  const nodes = await withMaster(session, queryNodes);
  if (nodes.kind === 'failed') return nodes;
  const node = nodes.value.find((entry) => entry.name === name);
  if (node === undefined) return failure(`luxid does not know ${name}. Run: gnt-cluster redist-conf`);
  const retry = planRetry(node);
  if (retry.kind === 'failed') return retry;
  if (verb === 'retry') return { kind: 'planned', node, ending: retry };
  if (node.offline) await awaitNode(session, ssconf, name);
  const ending = planDone(node, await askFaultsInTurn(env, ssconf, name));
  if (ending.kind === 'failed') return ending;
  const allowed = ending.next === 'readmit' ? await checkReadmitAhead(session, name, { tags: [] }) : DONE;
  return allowed.kind === 'failed' ? allowed : { kind: 'planned', node, ending };
}

/** The longest time that the scripts of a node take. */
const DIAGNOSIS_MS = 20_000;

/** A node runs one diagnosis at a time, and the maintenance daemon may have just asked. So a problem must repeat. */
async function askFaultsInTurn(env: Env, { primaryIps }: Ssconf, node: string): ReturnType<typeof askFaults> {
  const ask = () => askFaults(env, node, primaryIps.get(node) ?? '');
  const first = await ask();
  if (first.kind === 'failed' || first.problems.length === 0) return first;
  await env.clock.sleep(DIAGNOSIS_MS);
  return await ask();
}

/** Throws LuxiError. */
async function submit(
  call: LuxiCall,
  { env, operator, verb }: EndSession,
  node: GanetiNode,
  { next, remove }: IncidentEnding,
): Promise<Attempt> {
  const why = { source: 'gnt-ha', text: `incidents ${verb} by ${operator}`, nowMs: env.clock.now() };
  // The tags go last, so that the same command goes on after an interruption.
  const ops = [
    ...(next === 'undrain' ? undrainOps(node, why) : []),
    ...(remove.length === 0 ? [] : [removeTags({ kind: 'node', name: node.name }, remove, why)]),
  ];
  return ops.length === 0 ? DONE : await runJob(call, { env, operator }, ops);
}
