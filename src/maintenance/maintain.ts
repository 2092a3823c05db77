// The loop that begins or ends the maintenance of one node: observes, takes the next step, and prints it.

import { type Attempt, DONE, failure } from '../env/attempt.ts';
import type { LuxiCall } from '../ganeti/luxi.ts';
import { askHail } from '../placement/observe.ts';
import { formatProblem } from '../problems/problem.ts';
import { logEvents } from '../repair/log.ts';
import { isInMaintenance } from '../state/maintenance-tags.ts';
import { isUnsynced, moveInstances } from './moves.ts';
import { predictEmptying, predictSteps } from './rules/predict.ts';
import {
  decideOff,
  decideOn,
  listRequests,
  type MaintenanceFacts,
  type MaintenanceStep,
} from './rules/steps.ts';
import {
  GO_ON,
  type NodeSession,
  type Progress,
  repeat,
  stepOnMaster,
  waitingFor,
  withMaster,
} from './session.ts';
import { changeNode, observeNode } from './steps.ts';

/** Whether the maintenance begins or ends. */
type Direction = 'on' | 'off';

const DECIDE = { on: decideOn, off: decideOff };

/**
 * Does one step after the other. All lasting state is in Ganeti and Pacemaker, so the same command continues after an
 * interruption.
 */
export function maintain(session: NodeSession, wanted: Direction): Promise<Attempt> {
  const settled = new Map<string, Attempt>();
  return repeat(session, () => maintainOnce({ ...session, wanted, settled }));
}

/** `settled`: see `MaintenanceFacts`. Each step adds to it. */
interface Order extends NodeSession {
  readonly wanted: Direction;
  readonly settled: Map<string, Attempt>;
}

/** Observes the node, and takes the next step of its maintenance. */
export function maintainOnce(given: Omit<Order, 'ssconf'>): Promise<Progress> {
  const { env, io, options, wanted, settled, isShutdown } = given;
  return stepOnMaster(given, async (call, ssconf) => {
    const order = { ...given, ssconf };
    if (!ssconf.nodeList.includes(order.node)) return failure(`${order.node} was removed from Ganeti.`);
    const observed = { ...(await observeNode(call, order)), settled };
    const isMoving =
      wanted === 'on' && (options.dryRun || (observed.node.drained && observed.busy === undefined));
    const hail = await askHail(env, observed.places, isMoving ? listRequests(observed) : []);
    if (hail.problem !== undefined) io.warn(`${formatProblem(hail.problem)}\n`);
    const facts = { ...observed, places: { ...observed.places, advice: hail.advice } };
    const step = DECIDE[wanted](facts);
    // A node that goes down anyway gets rid of as many instances as it can.
    const predicted = isFirstStep(step, facts) && !isShutdown ? predictEmptying(facts) : DONE;
    if (predicted.kind === 'failed') return failure(`Nothing was done. ${predicted.message}`);
    return options.dryRun ? showSteps(order, facts) : await takeStep(call, order, facts, step);
  });
}

function isFirstStep({ kind }: MaintenanceStep, { node }: MaintenanceFacts): boolean {
  return kind === 'mark' && !isInMaintenance(node.tags);
}

/** For a command that will empty this node later: see `predictEmptying`. Also fails if luxid does not answer. */
export async function checkEmptyingAhead(session: NodeSession): Promise<ReturnType<typeof predictEmptying>> {
  const observed = await withMaster(session, (call) => observeNode(call, session));
  return observed.kind === 'failed' ? observed : predictEmptying(observed.value);
}

/** How long a mirror gets before its instance is tried again. */
const SYNC_MS = 15_000;

async function takeStep(
  call: LuxiCall,
  order: Order,
  facts: MaintenanceFacts,
  step: MaintenanceStep,
): Promise<Progress> {
  const { env, io, node, settled } = order;
  switch (step.kind) {
    case 'wait':
      return waitingFor(step.text);
    case 'refuse':
      return failure(`Not done: ${step.text}`);
    case 'done':
      if (step.left.length > 0) return failure(describeLeft(order, step.left.join('; ')));
      io.print(`${describeSuccess(order, facts)}\n`);
      return DONE;
    case 'move': {
      const attempts = await moveInstances(call, order, step.moves);
      for (const [instance, attempt] of attempts) if (!isUnsynced(attempt)) settled.set(instance, attempt);
      const unsynced = [...attempts].flatMap(([name, attempt]) => (isUnsynced(attempt) ? [name] : []));
      if (unsynced.length === 0) return GO_ON;
      await env.clock.sleep(SYNC_MS);
      return waitingFor(`the mirrors of ${unsynced.join(', ')} are updated first`);
    }
    default: {
      io.print(`${node}: ${step.text}\n`);
      const changed = await changeNode(call, order, step);
      if (changed.kind === 'failed') {
        return failure(`${node}: ${changed.message}. To try again, run the same command.`);
      }
      // The event log says who began a maintenance, and who ended it.
      const did = step.kind === 'unmark' ? 'readmit' : order.isRehearsal ? 'rehearse' : 'maintenance';
      if (isFirstStep(step, facts) || step.kind === 'unmark') {
        logEvents(env, 'maintenance', [{ event: 'request', node, did, by: order.operator }]);
      }
      return GO_ON;
    }
  }
}

function describeLeft({ node, wanted, isShutdown }: Order, names: string): string {
  if (wanted === 'off') {
    return `These instances did not return to ${node}: ${names}. To try again, run the same command.`;
  }
  return isShutdown
    ? `${node} is not empty. These instances stop with it: ${names}.`
    : `${node} is not empty. These instances stop if you switch it off: ${names}. To retry a failed migration, run the same command. To move or stop them with downtime: gnt-ha maintenance --failover ${node}`;
}

function describeSuccess(
  { wanted, run, isRehearsal, isShutdown }: Order,
  { node }: MaintenanceFacts,
): string {
  const { name, drained, standby } = node;
  const next = ` You may switch it off: run "poweroff" or "reboot" there. Afterwards: gnt-ha readmit ${name}`;
  if (wanted === 'on') return `${name} is empty.${isRehearsal || isShutdown || run ? '' : next}`;
  const kept = [...(drained ? ['drained'] : []), ...(standby ? ['in standby'] : [])].join(' and ');
  return kept === ''
    ? `${name} is in service again.`
    : `The maintenance of ${name} has ended. It stays ${kept} for another reason. See: gnt-ha why ${name}`;
}

/** Prints all steps, as if each of them succeeded. */
function showSteps({ io, wanted }: Order, facts: MaintenanceFacts): Attempt {
  const { lines, last } = predictSteps(facts, DECIDE[wanted]);
  if (last.kind === 'wait') lines.push(`waiting: ${last.text}`);
  io.print(['Dry run: nothing was changed. The steps would be:', ...lines, ''].join('\n'));
  if (last.kind === 'refuse') return failure(`impossible: ${last.text}`);
  return last.kind === 'done' && last.left.length > 0
    ? failure(`left behind: ${last.left.join('; ')}`)
    : DONE;
}
