// Runs one action of an agent: checks the call, loads the handler, and catches internal errors.

import type { Attempt } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { errorMessageOf, errorStackOf } from '../env/format.ts';
import { Reason } from '../problems/codes.ts';
import { formatProblem } from '../problems/problem.ts';
import { advise } from '../problems/remedy.ts';
import { type OcfCall, readOcfCall } from './call.ts';
import {
  type ActionResult,
  actionFailure,
  ExitCode,
  formatExitReason,
  isExitReasonTooLong,
  isFailure,
  SUCCESS,
} from './result.ts';
import { NO_SIMULATED_FAULTS, readSimulatedFaults, type SimulatedFaults } from './simulation.ts';

/** The input of every action. */
export interface ActionContext {
  readonly env: Env;
  readonly call: OcfCall;
  readonly simulations: SimulatedFaults;
}

/** The function that carries out one OCF action, such as `start` or `monitor`. */
export type ActionHandler = (context: ActionContext) => Promise<ActionResult>;

/** An OCF agent. The code of an action is loaded only when the action is called. */
export interface Agent {
  readonly name: string;
  metadata(): Promise<string>;
  readonly actions: Readonly<Record<string, () => Promise<ActionHandler>>>;
  /** Loads a function that merely records the resource as stopped. It is the last resort if `stop` throws. */
  readonly giveUp: () => Promise<(env: Env) => Attempt>;
  /**
   * Stores all problems that an action has found, for the cluster status. Pacemaker itself keeps only a
   * one-line exit reason.
   */
  readonly publish?: (env: Env, call: OcfCall, result: ActionResult) => void;
}

/** The output and the exit code of the agent's process. Only `meta-data` and `usage` write to standard output. */
export interface AgentOutput {
  readonly code: ExitCode;
  readonly stdout: string;
  readonly stderr: string;
}

/**
 * Runs one action of an agent. An unexpected exception becomes a failure with the exit reason GNH011
 * (internal error). In `stop` the exception is only logged, because a failed `stop` gets the node fenced.
 */
export async function runAgent(agent: Agent, env: Env, args: readonly string[]): Promise<AgentOutput> {
  const call = readOcfCall(agent.name, args, env.vars);

  if (call.action === 'meta-data') {
    return { code: ExitCode.success, stdout: await agent.metadata(), stderr: '' };
  }
  if (['usage', 'help', '--help', '-h'].includes(call.action)) {
    return { code: ExitCode.success, stdout: formatUsage(agent), stderr: '' };
  }

  const result = await runAction(agent, env, call);
  agent.publish?.(env, call, result);

  return toOutput(env, result);
}

async function runAction(agent: Agent, env: Env, call: OcfCall): Promise<ActionResult> {
  const load = Object.hasOwn(agent.actions, call.action) ? agent.actions[call.action] : undefined;
  if (load === undefined) return refuseUnknownAction(agent, call);

  // `stop` ignores an invalid parameter, because Pacemaker fences a node on which `stop` fails.
  const isStop = call.action === 'stop';
  const isParameterValid = ['stopped', 'error'].includes(call.nonCandidate);
  if (!isStop && !isParameterValid) {
    const text = `non_candidate=${call.nonCandidate} is neither stopped nor error; nothing was done`;
    return actionFailure(Reason.invalidParameter, text, ExitCode.configured);
  }

  const needsRoot = env.vars.GANETI_HA_ROOT === undefined && call.action !== 'validate-all';
  if (needsRoot && env.host.uid !== 0) {
    return actionFailure(Reason.notRoot, `${call.action} needs root; nothing was done.`, ExitCode.permission);
  }

  const simulations = readSimulatedFaults(env, agent.name);
  for (const file of simulations.refused) {
    env.log('warning', `${Reason.simulationFileRefused} simulation file refused: ${file}`);
  }

  const context = { env, call, simulations };
  try {
    return await runWithSimulations(await load(), context);
  } catch (error) {
    const result = reportInternalError(env, call, error);
    return isStop ? await stopAfterError(agent, load, context) : result;
  }
}

function refuseUnknownAction(agent: Agent, { action }: OcfCall): ActionResult {
  const what = action === '' ? 'No action was given' : `The action ${action} is not implemented`;
  const text = `${what}; nothing was done.`;
  const remedy = advise(formatUsage(agent).trimEnd());

  return { code: ExitCode.unimplemented, reason: { code: Reason.unknownAction, text, remedy } };
}

/** Runs an action's handler. Marks a failure as simulated if the handler hit a fault from simulate.d. */
async function runWithSimulations(handler: ActionHandler, context: ActionContext): Promise<ActionResult> {
  let isMet = false;
  const active: SimulatedFaults['active'] = (condition) => {
    const text = context.simulations.active(condition);
    isMet ||= text !== undefined;
    return text;
  };

  const result = await handler({ ...context, simulations: { ...context.simulations, active } });
  if (!isMet || !isFailure(result)) return result;

  return { ...result, reason: { ...result.reason, isSimulated: true } };
}

/** Completes a `stop` whose handler has thrown. Errors are only logged, because a failed `stop` means fencing. */
async function stopAfterError(
  agent: Agent,
  load: () => Promise<ActionHandler>,
  context: ActionContext,
): Promise<ActionResult> {
  const { env, call } = context;

  try {
    // Run the `stop` handler once more before giving up, because a node without quorum may still have to stop
    // its master daemons.
    const stop = await load();
    return await stop({ ...context, simulations: NO_SIMULATED_FAULTS });
  } catch (error) {
    reportInternalError(env, call, error);
  }

  try {
    const recordStop = await agent.giveUp();
    const recorded = recordStop(env);
    if (recorded.kind === 'failed') {
      env.log('warning', `${Reason.runStateUnwritable} stopped, but not recorded: ${recorded.message}`);
    }
  } catch (error) {
    reportInternalError(env, call, error);
  }

  return SUCCESS;
}

function reportInternalError(env: Env, call: OcfCall, error: unknown): ActionResult {
  env.log('error', `${Reason.internalError} internal error in ${call.action}: ${errorStackOf(error)}`);

  return actionFailure(
    Reason.internalError,
    `Internal error in ${call.action} (${errorMessageOf(error)}); it was not completed.`,
  );
}

function toOutput(env: Env, { code, reason }: ActionResult): AgentOutput {
  if (reason === undefined) return { code, stdout: '', stderr: '' };

  if (isExitReasonTooLong(reason)) env.log('warning', formatProblem(reason));

  // Pacemaker keeps showing the first of several warnings in a row, so its remedy may be obsolete.
  const isWarning = code === ExitCode.degraded || code === ExitCode.degradedPromoted;
  const shown = isWarning ? { ...reason, remedy: advise('See', 'gnt-ha status') } : reason;
  return { code, stdout: '', stderr: `${formatExitReason(shown)}\n` };
}

function formatUsage(agent: Agent): string {
  const actions = [...Object.keys(agent.actions), 'meta-data', 'usage'];
  return `usage: ${agent.name} {${actions.join('|')}}\n`;
}
