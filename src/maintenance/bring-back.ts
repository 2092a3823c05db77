// The loop of `gnt-ha readmit --bring-back` and `--remove-old-volumes`: observes, takes the next step, and prints it.

import { type Attempt, DONE, failure } from '../env/attempt.ts';
import type { LuxiCall } from '../ganeti/luxi.ts';
import { observeReturn, takeReturnStep } from './return.ts';
import { describeReturnStep, planReturns, type ReturnPlan } from './rules/return.ts';
import { GO_ON, type NodeSession, type Progress, repeat, stepOnMaster, waitingFor } from './session.ts';

/** What this call has done. No step is taken twice, and none after a failure of the same instance. */
interface TakenSteps {
  /** Key: name of the instance, and the step. Value: when it began, by the monotonic clock. */
  readonly taken: Map<string, number>;
  /** Key: name of the instance. */
  readonly failures: Map<string, string>;
}

/** Takes one step after the other. All lasting state is in Ganeti, so the same command continues after an interruption. */
export function bringBack(session: NodeSession): Promise<Attempt> {
  const attempts: TakenSteps = { taken: new Map(), failures: new Map() };
  return repeat(session, () =>
    stepOnMaster(session, (call, ssconf) => takeNextStep(call, { ...session, ssconf }, attempts)),
  );
}

/** DRBD connects some seconds after the job. A job that waited for the resync would lock both nodes for hours. */
const CONNECT_MS = 120_000;

async function takeNextStep(
  call: LuxiCall,
  session: NodeSession,
  { taken, failures }: TakenSteps,
): Promise<Progress> {
  const { env, io, node, options } = session;
  const { bringBack: bringsBack = false, removeOldVolumes: removesVolumes = false, dryRun } = options;
  const facts = await observeReturn(call, session);
  if (facts.refusal !== undefined) return failure(`No further instance was moved: ${facts.refusal}.`);
  const instances = facts.instances.filter(({ name }) => !failures.has(name));
  const plans = planReturns({ ...facts, instances, bringsBack, removesVolumes });
  if (dryRun) return showSteps(session, plans);
  // luxid may not show yet that the node is online.
  if (facts.isOffline) return waitingFor(`${node} is offline in Ganeti`);
  const { instance = '', steps: [step] = [] } = plans.find(({ steps }) => steps.length > 0) ?? {};
  if (step === undefined) {
    const waiting = plans.find(({ wait }) => wait !== undefined);
    return waiting ? waitingFor(`${waiting.instance}: ${waiting.wait}`) : reportEnd(session, plans, failures);
  }
  const [key, text] = [JSON.stringify([instance, step]), describeReturnStep(step, node)];
  const agoMs = env.clock.monotonic() - (taken.get(key) ?? Number.NEGATIVE_INFINITY);
  if (step.kind === 'connect' && agoMs < CONNECT_MS) return waitingFor(`${instance}: its mirror connects`);
  if (taken.has(key)) failures.set(instance, `the step "${step.kind}" has had no effect`);
  else {
    if (step.kind === 'remove-volumes') io.print(`${instance} ${text}\n`);
    taken.set(key, env.clock.monotonic());
    const attempt = await takeReturnStep(call, session, facts, instance, step);
    if (attempt.kind === 'failed') failures.set(instance, attempt.message);
  }
  return GO_ON;
}

function listLeft(plans: readonly ReturnPlan[]): readonly string[] {
  return plans.flatMap(({ instance, left }) => left.map((text) => `${instance} ${text}`));
}

function reportEnd(
  { io, node, options }: NodeSession,
  plans: readonly ReturnPlan[],
  failures: TakenSteps['failures'],
): Attempt {
  const left = [...listLeft(plans), ...[...failures].map(([instance, message]) => `${instance}: ${message}`)];
  if (left.length > 0)
    return failure(`${left.join('\n')}\n${node} is online. To retry the above, run the same command.`);
  if (options.removeOldVolumes) io.print(`${node} has no old volumes of Ganeti's instances.\n`);
  if (options.bringBack) io.print(`${node} has all instances that a failure took from it.\n`);
  return DONE;
}

function showSteps({ io, node }: NodeSession, plans: readonly ReturnPlan[]): Attempt {
  const lines = plans.flatMap(({ instance, steps, wait }) =>
    [
      ...(wait === undefined ? [] : [`waits: ${wait}`]),
      ...steps.map((step) => describeReturnStep(step, node)),
    ]
      .filter((text) => text !== '')
      .map((text) => `${instance} ${text}`),
  );
  const left = listLeft(plans);
  io.print(
    lines.length === 0
      ? 'No instance would be changed.\n'
      : `Dry run: nothing was changed. The steps would be:\n${lines.join('\n')}\n`,
  );
  return left.length === 0 ? DONE : failure(left.join('\n'));
}
