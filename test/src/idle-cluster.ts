// A simulated cluster in which our agents and our daemon do nothing, for fast tests of a single function that
// observes the cluster or acts on it. It uses no real files, processes, sockets or time.

import assert from 'node:assert/strict';
import type * as v from 'valibot';
import type { Env } from '../../src/env/env.ts';
import { NOT_RUNNING, SUCCESS } from '../../src/ocf/result.ts';
import type { Agent } from '../../src/ocf/run-agent.ts';
import {
  type CLUSTER_SCHEMA,
  parseCluster,
  parseCommands,
  parseHostArgument,
  type SimCluster,
} from '../simulator/scenario/cluster.ts';
import { bootCluster, runCommand } from '../simulator/scenario/scenario.ts';
import type { EffectKind } from '../simulator/world/effects.ts';
import type { Effect, SimHost } from '../simulator/world/world.ts';

/** The time that Pacemaker and Ganeti need to start. */
const START_MS = 15_000;

const DAY_MS = 86_400_000;

export interface IdleCluster extends SimCluster {
  host(name: string): SimHost;
  /** Advances the simulated time. */
  pass(seconds: number): Promise<void>;
  /** Carries out commands of the scenarios, such as `power-off h3`. No simulated time passes. */
  command(...lines: readonly string[]): void;
  /** Runs code as a process on a host. Returns its result, or throws its error. */
  on<T>(name: string, code: (env: Env) => T | Promise<T>): Promise<T>;
  /** Returns what processes have run, sent or written since the last call of `on` began, in order. */
  effects(...kinds: readonly EffectKind[]): readonly string[];
}

/**
 * Starts Pacemaker and Ganeti. Pacemaker still fences lost nodes, and Ganeti's jobs still run our hooks.
 * Pacemaker's master role always starts on the first host, whichever node is Ganeti's master.
 *
 * @param description The section `cluster` of a scenario. The default is h1, h2 and h3, with h1 as the master.
 */
export async function idleCluster(
  description: Partial<v.InferInput<typeof CLUSTER_SCHEMA>> = {},
): Promise<IdleCluster> {
  const parsed = parseCluster(JSON.stringify({ hosts: 3, ...description }), 'the test');
  const agents = { 'ganeti-node': idleAgent('node'), 'ganeti-master': idleAgent('master') };
  const cluster = bootCluster(parsed, { agents, monitorMs: DAY_MS });
  const { world } = cluster;
  await world.runUntil(START_MS);

  let effects: Effect[] = [];
  world.onEffect = (effect) => effects.push(effect);
  return {
    ...cluster,
    host: (name) => parseHostArgument(world, name),
    pass: (seconds) => world.runUntil(world.clock.now() + seconds * 1_000),
    command: (...lines) => {
      const commands = lines.flatMap((line) => parseCommands(`0s ${line}`, 'the test'));
      for (const command of commands) runCommand(cluster, command, 'the test');
    },
    on: (name, code) => {
      effects = [];
      return runProcess(cluster, name, code);
    },
    effects: (...kinds) => effects.filter(({ kind }) => kinds.includes(kind)).map(({ text }) => text),
  };
}

async function runProcess<T>(
  { world }: SimCluster,
  name: string,
  code: (env: Env) => T | Promise<T>,
): Promise<T> {
  let result: PromiseSettledResult<T> | undefined;
  const run = async (env: Env): Promise<void> => {
    [result] = await Promise.allSettled([Promise.resolve(env).then(code)]);
    await env.sendLog();
  };

  // The steps grow, so that a long wait needs few of them and a short call lets little time pass.
  const process = world.start(parseHostArgument(world, name), { vars: {}, timeoutMs: 3_600_000, run });
  for (let stepMs = 0; process.isRunning; stepMs += 10) await world.runUntil(world.clock.now() + stepMs);

  if (result === undefined) assert.fail(`the process on ${name} has ended early: ${await process.ended}`);
  if (result.status === 'rejected') throw result.reason;
  return result.value;
}

/** Returns an agent that only remembers whether its resource runs. */
function idleAgent(resource: string): Pick<Agent, 'actions' | 'giveUp'> {
  const file = `/run/idle-${resource}`;
  const load =
    (action: string) =>
    async () =>
    async ({ env }: { readonly env: Env }) => {
      if (action === 'start') env.files.create(file, '');
      if (action === 'stop') env.files.remove(file);
      return action === 'monitor' && env.files.stat(file).kind === 'missing' ? NOT_RUNNING : SUCCESS;
    };
  const actions = Object.fromEntries(
    ['start', 'stop', 'monitor', 'notify'].map((name) => [name, load(name)]),
  );
  return { actions, giveUp: async () => () => ({ kind: 'done' }) };
}
