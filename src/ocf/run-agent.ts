// Runs one action of an agent: checks the call, loads the handler, and catches internal errors.

import type { Attempt } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { messageOf, stackOf } from '../env/format.ts';
import { Reason } from '../problems/codes.ts';
import { formatProblem } from '../problems/problem.ts';
import { advise } from '../problems/remedy.ts';
import { type OcfCall, readCall } from './call.ts';
import {
  type ActionResult,
  actionFailure,
  ExitCode,
  exitReasonLine,
  isFailure,
  isReasonTooLong,
  SUCCESS,
} from './result.ts';
import { NO_SIMULATIONS, readSimulations, type Simulations } from './simulation.ts';

/** The input of every action. */
export interface ActionContext {
  readonly env: Env;
  readonly call: OcfCall;
  readonly simulations: Simulations;
}

export type ActionHandler = (context: ActionContext) => Promise<ActionResult>;

/** An OCF agent. The code of an action is loaded only when the action is called. */
export interface Agent {
  readonly name: string;
  metadata(): Promise<string>;
  readonly actions: Readonly<Record<string, () => Promise<ActionHandler>>>;
  /** The minimum that `stop` must do: record that the role does not run here. Used if the handler of `stop` fails. */
  readonly giveUp: () => Promise<(env: Env) => Attempt>;
  /** Makes known what an action has found, beside the one line that Pacemaker keeps. */
  readonly publish?: (env: Env, call: OcfCall, result: ActionResult) => void;
}

/** Output and exit code of the process. Standard output is only for `meta-data` and usage. */
export interface AgentOutput {
  readonly code: ExitCode;
  readonly stdout: string;
  readonly stderr: string;
}

/**
 * Runs one action of an agent. An internal error becomes GNH011, so that Pacemaker can show a reason. In `stop` an
 * internal error is only logged.
 */
export async function runAgent(agent: Agent, env: Env, args: readonly string[]): Promise<AgentOutput> {
  const call = readCall(agent.name, args, env.vars);
  if (call.action === 'meta-data') {
    return { code: ExitCode.success, stdout: await agent.metadata(), stderr: '' };
  }
  if (['usage', 'help', '--help', '-h'].includes(call.action)) {
    return { code: ExitCode.success, stdout: usage(agent), stderr: '' };
  }
  const result = await runAction(agent, env, call);
  agent.publish?.(env, call, result);
  return toOutput(env, result);
}

async function runAction(agent: Agent, env: Env, call: OcfCall): Promise<ActionResult> {
  const load = Object.hasOwn(agent.actions, call.action) ? agent.actions[call.action] : undefined;
  if (load === undefined) {
    const named = call.action === '' ? 'No action was given' : `The action ${call.action} is not implemented`;
    return {
      code: ExitCode.unimplemented,
      reason: {
        code: Reason.unknownAction,
        text: `${named}; nothing was done.`,
        remedy: advise(usage(agent).trimEnd()),
      },
    };
  }
  const isStop = call.action === 'stop';
  // Pacemaker fences a node if `stop` fails.
  if (!isStop && !['stopped', 'error'].includes(call.nonCandidate)) {
    const text = `non_candidate=${call.nonCandidate} is neither stopped nor error; nothing was done`;
    return { code: ExitCode.configured, reason: { code: Reason.invalidParameter, text } };
  }
  if (env.host.uid !== 0 && env.vars.GANETI_HA_ROOT === undefined && call.action !== 'validate-all') {
    return actionFailure(Reason.notRoot, `${call.action} needs root; nothing was done.`, ExitCode.permission);
  }
  const simulations = readSimulations(env, agent.name);
  for (const file of simulations.refused) env.log('warning', `GNH010 simulation file refused: ${file}`);
  const context = { env, call, simulations };
  try {
    return await runWithSimulations(await load(), context);
  } catch (error) {
    const result = internalError(env, call, error);
    return isStop ? await stopAfterError(agent, load, context) : result;
  }
}

/** An action that has met a simulated condition, and then fails, has failed because of that condition. */
async function runWithSimulations(handler: ActionHandler, context: ActionContext): Promise<ActionResult> {
  let isMet = false;
  const active: Simulations['active'] = (condition) => {
    const text = context.simulations.active(condition);
    isMet ||= text !== undefined;
    return text;
  };
  const result = await handler({ ...context, simulations: { ...context.simulations, active } });
  return isMet && isFailure(result) ? { ...result, reason: { ...result.reason, isSimulated: true } } : result;
}

/** Pacemaker fences a node if `stop` fails. So an internal error is only logged, and `stop` succeeds. */
async function stopAfterError(
  agent: Agent,
  load: () => Promise<ActionHandler>,
  context: ActionContext,
): Promise<ActionResult> {
  const { env, call } = context;
  try {
    // Try again, because without quorum the master daemons may still have to be stopped.
    return await (await load())({ ...context, simulations: NO_SIMULATIONS });
  } catch (error) {
    internalError(env, call, error);
  }
  try {
    const given = (await agent.giveUp())(env);
    if (given.kind === 'failed') env.log('warning', `GNH008 stopped, but not recorded: ${given.message}`);
  } catch (error) {
    internalError(env, call, error);
  }
  return SUCCESS;
}

function internalError(env: Env, call: OcfCall, error: unknown): ActionResult {
  env.log('error', `GNH011 internal error in ${call.action}: ${stackOf(error)}`);
  return actionFailure(
    Reason.internalError,
    `Internal error in ${call.action} (${messageOf(error)}); it was not completed.`,
  );
}

function toOutput(env: Env, { code, reason }: ActionResult): AgentOutput {
  if (reason === undefined) return { code, stdout: '', stderr: '' };
  if (isReasonTooLong(reason)) env.log('warning', formatProblem(reason));
  return { code, stdout: '', stderr: `${exitReasonLine(reason)}\n` };
}

function usage(agent: Agent): string {
  return `usage: ${agent.name} {${[...Object.keys(agent.actions), 'meta-data', 'usage'].join('|')}}\n`;
}
