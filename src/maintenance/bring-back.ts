// The loop of `gnt-ha readmit --bring-back` and `--remove-old-volumes`: observes, takes the next step, and prints it.

import { observeForCommand } from '../cluster/observe.ts';
import { type Attempt, DONE, failure } from '../env/attempt.ts';
import { listSome } from '../env/format.ts';
import { findLeftoverVolumes } from '../ganeti/leftover-volumes.ts';
import type { LuxiCall } from '../ganeti/luxi.ts';
import { removeVolume } from '../permissions/nodes.ts';
import { findRefusal } from '../permissions/rules/table.ts';
import { loadJobs } from '../repair/load-jobs.ts';
import { logEvents } from '../repair/log.ts';
import { findDeparturesSince } from '../state/departure-tags.ts';
import { isInMaintenance } from '../state/maintenance-tags.ts';
import { moveInstances } from './moves.ts';
import {
  describeReturnStep,
  planReturns,
  type ReturningInstance,
  type ReturnPlan,
  type ReturnStep,
} from './rules/return.ts';
import {
  GO_ON,
  type NodeSession,
  observeSituationOf,
  type Progress,
  repeat,
  stepOnMaster,
  waitingFor,
} from './session.ts';
import { findNodeProblem, observeGuests, observePlaces, toMaintainedInstance } from './steps.ts';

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
  if (facts.refusal !== undefined) return failure(`No further instance was moved: ${facts.refusal}`);
  const instances = facts.instances.filter(({ name }) => !failures.has(name));
  const plans = planReturns({ ...facts, instances, bringsBack, removesVolumes });
  if (dryRun) return showSteps(session, plans);
  // luxid may not show yet that the node is online.
  if (facts.isOffline) return waitingFor(`${node} is offline in Ganeti`);
  const { instance = '', steps: [step] = [] } = plans.find(({ steps }) => steps.length > 0) ?? {};
  if (step === undefined) {
    const waiting = plans.find(({ wait }) => wait !== undefined);
    if (waiting) return waitingFor(`${waiting.instance}: ${waiting.wait}`);
    const running = instances.filter(({ primary, state }) => primary === node && state.kind === 'running');
    if (running.length > 0) io.print(`Running on ${node}: ${listSome(running.map(({ name }) => name))}\n`);
    return reportEnd(session, plans, failures);
  }
  const key = JSON.stringify([instance, step]);
  const text = describeReturnStep(step, node);
  const agoMs = env.clock.monotonic() - (taken.get(key) ?? Number.NEGATIVE_INFINITY);
  if (step.kind === 'connect' && agoMs < CONNECT_MS) {
    return waitingFor(`${instance}: its mirror is connecting`);
  }
  if (taken.has(key)) {
    failures.set(instance, `the step "${step.kind}" has had no effect`);
  } else {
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
  if (left.length > 0) {
    return failure(`${left.join('\n')}\n${node} is online. Fix the above, then run the command again.`);
  }
  if (options.removeOldVolumes) io.print(`${node} has no old volumes of Ganeti's instances.\n`);
  if (options.bringBack) io.print(`No instance is left to move back to ${node}.\n`);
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

/** Observes what a failure has taken from the node. `refusal`: why nothing may be done now. Throws LuxiError. */
async function observeReturn(call: LuxiCall, session: NodeSession) {
  const { env, ssconf, node } = session;
  const cluster = await observeForCommand(env, ssconf.nodeList);
  const observation = await observeGuests(call, env, ssconf, cluster);
  const { nodes, instances: configured } = observation.cluster;
  const { group = '', offline = false, drained, tags } = nodes.find(({ name }) => name === node) ?? {};
  const search = await findLeftoverVolumes(env, node, ssconf.primaryIps.get(node) ?? '');
  const volumes = new Map(
    search.kind === 'known' ? search.leftover.map((left) => [left.instance, left.volumes]) : [],
  );
  const inGroup = new Set(nodes.flatMap((other) => (other.group === group ? [other.name] : [])));
  const instances = configured.map((entry): ReturningInstance => {
    const instance = toMaintainedInstance(entry, observation);
    const isKnown = search.kind === 'known' || instance.storage === 'shared';
    return {
      ...instance,
      mirror: observation.instances.get(entry.name)?.mirror ?? 'unknown',
      givenUp: observation.instances.get(entry.name)?.givenUp,
      isInGroup: inGroup.has(entry.primary),
      oldVolumes: isKnown ? (volumes.get(entry.name) ?? []) : undefined,
    };
  });
  const away = configured.flatMap(({ name, tags }) =>
    findDeparturesSince(tags, node).length > 0 ? [name] : [],
  );
  const { dueTags } = await loadJobs(call, env, observation);
  const isUnrecorded = [...dueTags.values()].some((due) => findDeparturesSince(due, node).length > 0);
  const isKeptEmpty = drained === true || isInMaintenance(tags);
  return {
    node,
    instances,
    places: await observePlaces(call, env, { observation, cluster }, { name: node, group }, away),
    isOffline: offline,
    refusal:
      findRefusal(await observeSituationOf(session), 'move-instance')?.text ??
      (isUnrecorded
        ? `the failovers from ${node} have not finished. Run this command again in a minute`
        : undefined) ??
      (isKeptEmpty ? `${node} is drained, or in maintenance` : await findNodeProblem(session, cluster)),
  };
}

/** Takes one step, and waits for its end. Throws LuxiError. */
async function takeReturnStep(
  call: LuxiCall,
  session: NodeSession,
  { instances, places }: Awaited<ReturnType<typeof observeReturn>>,
  instance: string,
  step: ReturnStep,
): Promise<Attempt> {
  const { env, operator, ssconf, node } = session;
  if (step.kind === 'remove-volumes') {
    const noded = { env, address: ssconf.primaryIps.get(node) ?? '' };
    for (const volume of step.volumes) {
      const removed = await removeVolume(noded, await observeSituationOf(session), volume);
      if (removed.kind === 'failed') return removed;
      const text = `${operator} has removed its old volume ${volume} on ${node}`;
      logEvents(env, 'readmit', [{ event: 'instance', instance, did: 'volume-removed', text }]);
    }
    return DONE;
  }
  const isShared = instances.some(({ name, storage }) => name === instance && storage === 'shared');
  const move = {
    instance,
    kind: step.kind === 'untag' ? 'forget' : step.kind,
    text: describeReturnStep(step, node),
    target: isShared || step.kind === 'mirror' ? node : undefined,
    ignoresPolicy: places.layout?.residents.get(instance)?.policyViolation !== undefined,
    connects: step.kind === 'connect',
    set: [],
    remove: step.kind === 'untag' ? step.tags : [],
  } as const;
  return (await moveInstances(call, session, [move])).get(instance) ?? failure('its job is unknown');
}
