// The loop of `gnt-ha readmit --bring-back` and `--remove-old-volumes`: observes, takes the next step, and prints it.

import { locateMaster } from '../cluster/self.ts';
import type { CommandIo } from '../env/env.ts';
import type { LuxiCall } from '../ganeti/luxi.ts';
import type { Ssconf } from '../ganeti/ssconf.ts';
import { type Progress, repeat } from './maintain.ts';
import { observeReturn, takeReturnStep } from './return.ts';
import { describeReturnStep, planReturns, type ReturnFacts, type ReturnPlan } from './rules/return.ts';
import { type MaintenanceCall, withMaster } from './steps.ts';

export interface ReturnSession
  extends MaintenanceCall,
    Pick<ReturnFacts, 'node' | 'bringsBack' | 'removesVolumes'> {
  readonly io: CommandIo;
  readonly dryRun: boolean;
}

/** What this call has done. No step is taken twice, and none after a failure of the same instance. */
interface TakenSteps {
  /** Key: name of the instance, and the step. Value: when it began, by the monotonic clock. */
  readonly taken: Map<string, number>;
  /** Key: name of the instance. */
  readonly failures: Map<string, string>;
}

/**
 * Takes one step after the other. All lasting state is in Ganeti, so the same command goes on after an interruption.
 * Returns whether everything is done.
 */
export async function bringBack(session: ReturnSession): Promise<boolean> {
  const attempts: TakenSteps = { taken: new Map(), failures: new Map() };
  const isDone = await repeat<boolean>(session, async () => {
    const place = await locateMaster(session.env);
    if (place.kind === 'unknown') return { wait: place.text };
    if (place.kind === 'other')
      return refuse(
        session,
        `${place.ssconf.masterNode} is the Ganeti master now. Run the same command there`,
      );
    const result = await withMaster(session, (call) => takeNextStep(call, session, place.ssconf, attempts));
    return result.kind === 'failed' ? { wait: result.message } : result.value;
  });
  return isDone === true;
}

function refuse({ io }: ReturnSession, why: string): Progress<boolean> {
  io.warn(`Nothing more is done: ${why}.\n`);
  return { end: false };
}

/** DRBD connects some seconds after the job. A job that waited for the resync would lock both nodes for hours. */
const CONNECT_MS = 120_000;

async function takeNextStep(
  call: LuxiCall,
  session: ReturnSession,
  ssconf: Ssconf,
  { taken, failures }: TakenSteps,
): Promise<Progress<boolean>> {
  const { env, io, node, bringsBack, removesVolumes, dryRun } = session;
  const facts = await observeReturn(call, session, ssconf, node);
  if (facts.refusal !== undefined) return refuse(session, facts.refusal);
  const instances = facts.instances.filter(({ name }) => !failures.has(name));
  const plans = planReturns({ ...facts, instances, bringsBack, removesVolumes });
  if (dryRun) return { end: showSteps(session, plans) };
  // luxid may not show yet that the node is online.
  if (facts.isOffline) return { wait: `${node} is offline in Ganeti` };
  const { instance = '', steps: [step] = [] } = plans.find(({ steps }) => steps.length > 0) ?? {};
  if (step === undefined) {
    const waiting = plans.find(({ wait }) => wait !== undefined);
    return waiting
      ? { wait: `${waiting.instance}: ${waiting.wait}` }
      : { end: reportEnd(session, plans, failures) };
  }
  const [key, text] = [JSON.stringify([instance, step]), describeReturnStep(step, node)];
  const agoMs = env.clock.monotonic() - (taken.get(key) ?? Number.NEGATIVE_INFINITY);
  if (step.kind === 'connect' && agoMs < CONNECT_MS) return { wait: `${instance}: its mirror connects` };
  if (taken.has(key)) failures.set(instance, `the step "${step.kind}" has had no effect`);
  else {
    if (text !== '') io.print(`${instance} ${text}\n`);
    taken.set(key, env.clock.monotonic());
    const attempt = await takeReturnStep(call, session, facts, instance, step);
    if (attempt.kind === 'failed') failures.set(instance, attempt.message);
  }
  return { wait: '' };
}

function listLeft(plans: readonly ReturnPlan[]): readonly string[] {
  return plans.flatMap(({ instance, left }) => left.map((text) => `${instance} ${text}`));
}

function reportEnd(
  { io, node, bringsBack, removesVolumes }: ReturnSession,
  plans: readonly ReturnPlan[],
  failures: TakenSteps['failures'],
): boolean {
  const left = [...listLeft(plans), ...[...failures].map(([instance, message]) => `${instance}: ${message}`)];
  if (left.length > 0) {
    io.warn(`${left.join('\n')}\n${node} is online, but this is left. To try again, run the same command.\n`);
    return false;
  }
  if (removesVolumes) io.print(`${node} has no old volumes of Ganeti's instances.\n`);
  if (bringsBack) io.print(`${node} has all instances that a failure took from it.\n`);
  return true;
}

function showSteps({ io, node }: ReturnSession, plans: readonly ReturnPlan[]): boolean {
  const lines = plans.flatMap(({ instance, steps, wait }) =>
    [
      ...(wait === undefined ? [] : [`waits: ${wait}`]),
      ...steps.map((step) => describeReturnStep(step, node)),
    ]
      .filter((text) => text !== '')
      .map((text) => `${instance} ${text}`),
  );
  const left = listLeft(plans);
  const all = [...lines, ...left];
  io.print(
    all.length === 0
      ? 'No instance would be changed.\n'
      : `Nothing is done. These would be the steps:\n${all.join('\n')}\n`,
  );
  return left.length === 0;
}
