// The loop of `gnt-ha maintenance` for one node: observes, takes the next step, and prints it.

import { locateMaster } from '../cluster/self.ts';
import { type Attempt, type Failure, failure } from '../env/attempt.ts';
import type { CommandIo, Env } from '../env/env.ts';
import type { LuxiCall } from '../ganeti/luxi.ts';
import { resolveName } from '../ganeti/names.ts';
import type { Ssconf } from '../ganeti/ssconf.ts';
import { formatProblem } from '../ocf/result.ts';
import { askHail } from '../placement/observe.ts';
import { logEvents } from '../repair/pass.ts';
import { isInMaintenance } from '../state/maintenance-tags.ts';
import { isUnsynced, moveInstances } from './moves.ts';
import { predictEmptying, predictStep } from './rules/predict.ts';
import {
  decideOff,
  decideOn,
  listRequests,
  type MaintenanceFacts,
  type MaintenanceStep,
} from './rules/steps.ts';
import { changeNode, observeNode, type StepSession, withMaster } from './steps.ts';

/** One call of the command. */
export interface Session extends StepSession {
  readonly io: CommandIo;
  /** The arguments as typed. */
  readonly words: readonly string[];
}

/** How a maintenance ended here. `not-master`: this host is not the master, or not any more. */
export type Ending = 'done' | 'failed' | 'not-master';

/** A server can need this long to boot, and the master role to move while jobs run. */
const MAX_WAIT_MS = 30 * 60_000;

const POLL_MS = 2_000;

/** `wait` says what has to happen first. An empty text: go on at once. */
export type Progress<T> = { readonly wait: string } | { readonly end: T };

/** Repeats until there is a result. Prints what it waits for. Undefined if the same wait lasts for half an hour. */
export async function repeat<T>(
  { env, io }: Pick<Session, 'env' | 'io'>,
  next: () => Promise<Progress<T>>,
): Promise<T | undefined> {
  let printed = '';
  let sinceMs = env.clock.monotonic();
  for (;;) {
    const progress = await next();
    if ('end' in progress) return progress.end;
    const { wait } = progress;
    if (wait !== '' && wait !== printed) io.print(`waiting: ${wait}\n`);
    // A step may take hours, so the time limit applies only while the same wait goes on.
    if (wait === '' || wait !== printed) sinceMs = env.clock.monotonic();
    printed = wait;
    if (env.clock.monotonic() - sinceMs > MAX_WAIT_MS) {
      io.warn(`Given up after ${MAX_WAIT_MS / 60_000} minutes: ${wait}. The same command goes on.\n`);
      return undefined;
    }
    if (wait !== '') await env.clock.sleep(POLL_MS);
  }
}

/**
 * Does one step after the other. All lasting state is in Ganeti and Pacemaker, so the same command goes on after an
 * interruption. `run`: the rolling maintenance that this belongs to.
 */
export async function maintain(
  session: Session,
  typed: string,
  wanted: 'on' | 'off',
  run: string | undefined,
): Promise<Ending> {
  const order = { typed, wanted, run, settled: new Map<string, Attempt>() };
  return (await repeat(session, () => maintainOnce(session, order))) ?? 'failed';
}

/** Observes the node, and takes the next step of its maintenance. */
export async function maintainOnce(session: StepSession, order: Order): Promise<Progress<Ending>> {
  const { io, options } = session;
  const { typed, wanted, settled } = order;
  const place = await locateMaster(session.env);
  if (place.kind === 'unknown') return { wait: place.text };
  if (place.kind === 'other') return { end: 'not-master' };
  const { ssconf } = place;
  const node = resolveName(typed, ssconf.nodeList);
  if (node === undefined) {
    io.warn(`The node name "${typed}" is unknown or ambiguous. Nothing was done. See: gnt-node list\n`);
    return { end: 'failed' };
  }
  const result = await withMaster(session, async (call): Promise<Progress<Ending>> => {
    const observed = { ...(await observeNode(call, session, ssconf, node)), settled };
    const isMoving =
      wanted === 'on' && (options.dryRun === true || (observed.node.drained && observed.busy === undefined));
    const hail = await askHail(session.env, observed.places, isMoving ? listRequests(observed) : []);
    if (hail.problem !== undefined) io.warn(`${formatProblem(hail.problem)}\n`);
    const facts = { ...observed, places: { ...observed.places, advice: hail.advice } };
    const step = wanted === 'on' ? decideOn(facts) : decideOff(facts);
    if (isRefusedAhead(session, facts, step)) return { end: 'failed' };
    if (options.dryRun === true) return { end: showSteps(session, facts, wanted) };
    return await takeStep(call, session, { ...order, ssconf, node, flags: facts.node }, step);
  });
  return result.kind === 'failed' ? { wait: result.message } : result.value;
}

/** Before the first change. Prints why. A node that goes down anyway gets rid of as many instances as it can. */
function isRefusedAhead({ io }: StepSession, facts: MaintenanceFacts, step: MaintenanceStep): boolean {
  if (step.kind !== 'mark' || isInMaintenance(facts.node.tags) || facts.isShutdown === true) return false;
  const predicted = predictEmptying(facts);
  if (predicted.kind === 'failed') io.warn(`Nothing was done. ${predicted.message}\n`);
  return predicted.kind === 'failed';
}

/** For a command that will empty this node later: see `predictEmptying`. Also fails if luxid does not answer. */
export async function checkEmptyingAhead(
  session: StepSession,
  ssconf: Ssconf,
  node: string,
): Promise<ReturnType<typeof predictEmptying>> {
  const observed = await withMaster(session, (call) => observeNode(call, session, ssconf, node));
  if (observed.kind === 'failed') return observed;
  return predictEmptying(observed.value);
}

/** For a command that works only on the master. Returns Ganeti's name of the typed node. */
export async function locateNode(
  env: Env,
  typed: string,
): Promise<{ readonly kind: 'found'; readonly ssconf: Ssconf; readonly node: string } | Failure> {
  const place = await locateMaster(env);
  if (place.kind === 'unknown') return failure(`The master is not known: ${place.text}.`);
  const { ssconf } = place;
  if (place.kind === 'other') return failure(`Run this on the Ganeti master, ${ssconf.masterNode}.`);
  const node = resolveName(typed, ssconf.nodeList);
  return node === undefined
    ? failure(`The node name "${typed}" is unknown or ambiguous. See: gnt-node list`)
    : { kind: 'found', ssconf, node };
}

interface Order {
  /** The name of the node, perhaps the short one. */
  readonly typed: string;
  readonly wanted: 'on' | 'off';
  readonly run: string | undefined;
  readonly settled: Map<string, Attempt>;
}

interface NodeOrder extends Order {
  readonly ssconf: Ssconf;
  readonly node: string;
  readonly flags: MaintenanceFacts['node'];
}

const GO_ON = { wait: '' } as const;

async function takeStep(
  call: LuxiCall,
  session: StepSession,
  task: NodeOrder,
  step: MaintenanceStep,
): Promise<Progress<Ending>> {
  const { node, run, settled } = task;
  const { io } = session;
  switch (step.kind) {
    case 'wait':
      return { wait: step.text };
    case 'refuse':
      io.warn(`Not done: ${step.text}.\n`);
      return { end: 'failed' };
    case 'done':
      return { end: reportEnd(session, task, step.left) };
    case 'move': {
      const attempts = await moveInstances(call, session, task, step.moves);
      for (const [instance, attempt] of attempts) if (!isUnsynced(attempt)) settled.set(instance, attempt);
      const unsynced = [...attempts].flatMap(([name, attempt]) => (isUnsynced(attempt) ? [name] : []));
      if (unsynced.length === 0) return GO_ON;
      await session.env.clock.sleep(SYNC_MS);
      return { wait: `the mirrors of ${unsynced.join(', ')} are updated first` };
    }
    default: {
      io.print(`${node}: ${step.text}\n`);
      const changed = await changeNode(call, session, node, step, run);
      if (changed.kind === 'failed') {
        io.warn(`${node}: ${changed.message}. To try again, run the same command.\n`);
        return { end: 'failed' };
      }
      logRequest(session, task, step);
      return GO_ON;
    }
  }
}

/** So `gnt-ha report --log` says who has begun a maintenance, and who has ended it. */
function logRequest(
  { env, operator, isRehearsal }: StepSession,
  { node, wanted, flags }: NodeOrder,
  { kind }: MaintenanceStep,
): void {
  const isFirst = kind === 'mark' && !isInMaintenance(flags.tags);
  if (!isFirst && kind !== 'unmark') return;
  const did = isFirst && isRehearsal === true ? 'rehearse' : `maintenance ${wanted}`;
  logEvents(env, 'maintenance', [{ event: 'request', node, did, by: operator }]);
}

/** How long a mirror gets before its instance is tried again. */
const SYNC_MS = 15_000;

function reportEnd(
  { io, isRehearsal, isShutdown }: StepSession,
  { node, wanted, run, flags }: NodeOrder,
  left: readonly string[],
): Ending {
  const names = left.join('; ');
  if (wanted === 'off') {
    const kept = [...(flags.drained ? ['drained'] : []), ...(flags.standby ? ['in standby'] : [])].join(
      ' and ',
    );
    const state =
      kept === ''
        ? 'is in service again'
        : `is not in maintenance. It stays ${kept}: no maintenance did that`;
    if (left.length === 0) io.print(`${node} ${state}.\n`);
    else io.warn(`${node} is in service again, but not with ${names}. To try again, run the same command.\n`);
  } else if (isShutdown === true && left.length > 0) {
    io.warn(`${node} is not empty. These instances stop with it: ${names}.\n`);
  } else if (left.length === 0) {
    const next = `You may switch it off: run "poweroff" or "reboot" there. Afterwards: gnt-ha maintenance ${node} off`;
    io.print(`${node} is empty.${isRehearsal || isShutdown || run !== undefined ? '' : ` ${next}`}\n`);
  } else {
    io.warn(
      `${node} is not empty. These instances stop if you switch it off: ${names}. To move or stop them: gnt-ha maintenance --failover ${node} on\n`,
    );
  }
  return left.length === 0 ? 'done' : 'failed';
}

/** Prints all steps, as if each of them succeeded. */
function showSteps({ io }: StepSession, first: MaintenanceFacts, wanted: 'on' | 'off'): Ending {
  let facts = first;
  const { name } = facts.node;
  io.print('Nothing is done. These would be the steps:\n');
  for (;;) {
    const step = wanted === 'on' ? decideOn(facts) : decideOff(facts);
    switch (step.kind) {
      case 'done':
        for (const text of step.left) io.print(`stays: ${text}\n`);
        return step.left.length === 0 ? 'done' : 'failed';
      case 'refuse':
      case 'wait':
        io.print(`${step.kind === 'wait' ? 'waiting' : 'impossible'}: ${step.text}\n`);
        return step.kind === 'wait' ? 'done' : 'failed';
      case 'move':
        for (const { instance, text } of step.moves) io.print(`${instance} ${text}\n`);
        break;
      default:
        io.print(`${name}: ${step.text}\n`);
    }
    facts = predictStep(facts, step);
  }
}

/** An upgrade of a whole system, or the migration of many large instances. */
export const MAX_COMMAND_MS = 12 * 60 * 60_000;
