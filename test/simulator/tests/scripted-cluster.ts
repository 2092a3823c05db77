// A simulated Pacemaker with scripted agents and without Ganeti, for the tests of the simulator.

import type { Env } from '../../../src/env/env.ts';
import { ExitCode, NOT_RUNNING, SUCCESS } from '../../../src/ocf/result.ts';
import type { Agent } from '../../../src/ocf/run-agent.ts';
import type { SimPacemaker } from '../pacemaker/administrator.ts';
import type { PacemakerOptions } from '../pacemaker/model.ts';
import { addPacemaker } from '../pacemaker/pacemaker.ts';
import { type Hosts, makeHosts } from './hosts.ts';

/** One call of an agent, with the environment variables that it received. */
interface SeenCall {
  readonly ms: number;
  readonly node: string;
  readonly resource: string;
  readonly action: string;
  readonly vars: Readonly<Record<string, string | undefined>>;
}

/** A simulated Pacemaker with scripted agents. They record each call, and only remember whether the resource runs. */
export interface ScriptedCluster extends Hosts {
  readonly pacemaker: SimPacemaker;
  readonly calls: SeenCall[];
  /** Exit codes of the actions that must fail. A key is, for example, `h3 ganeti-node stop`. */
  readonly fails: Map<string, 1 | 2 | 5 | 6 | 9>;
  /** The duration of actions in milliseconds, with the same keys. Default: 5. */
  readonly takes: Map<string, number>;
  /** The notifications after this time, as `NODE TYPE/OPERATION start=[NODES] stop=[NODES] KEY`. */
  notifies(sinceMs: number): readonly string[];
  /** The other calls after this time, as `NODE RESOURCE ACTION`. Recurring monitors are left out. */
  actions(sinceMs: number): readonly string[];
}

/** Long enough for the election of the first DC, the joins, the probes and the starts. */
const FORMED_MS = 15_000;

export async function scriptedCluster(
  size: number,
  options: PacemakerOptions = {},
): Promise<ScriptedCluster> {
  const hosts = makeHosts(size);
  const { world } = hosts;
  const calls: SeenCall[] = [];
  const fails = new Map<string, 1 | 2 | 5 | 6 | 9>();
  const durationsMs = new Map<string, number>();
  const agents = { 'ganeti-node': agentOf('ganeti-node'), 'ganeti-master': agentOf('ganeti-master') };
  const pacemaker = addPacemaker(world, { agents, ...options });
  for (const host of world.hosts) world.powerOn(host);
  const cluster: ScriptedCluster = {
    ...hosts,
    pacemaker,
    calls,
    fails,
    takes: durationsMs,
    notifies: (sinceMs) =>
      calls.filter(({ ms, action }) => ms >= sinceMs && action === 'notify').map(notifyText),
    actions: (sinceMs) =>
      calls
        .filter(({ ms, action, vars }) => ms >= sinceMs && action !== 'notify' && !isRecurring(vars))
        .map(({ node, resource, action }) => `${node} ${resource} ${action}`),
  };
  await cluster.run(FORMED_MS);
  return cluster;

  function agentOf(resource: string): Pick<Agent, 'actions' | 'giveUp'> {
    const action = (name: string) => async () => async (context: { readonly env: Env }) => {
      const { env } = context;
      const node = env.vars.OCF_RESKEY_CRM_meta_on_node ?? '';
      calls.push({ ms: world.clock.now(), node, resource, action: name, vars: env.vars });
      const key = `${node} ${resource} ${name}`;
      await env.clock.sleep(durationsMs.get(key) ?? 5);
      const code = fails.get(key);
      if (code !== undefined) return { code, reason: { code: 'GNH009', text: 'scripted failure' } } as const;
      const file = `/run/${resource}`;
      const promoted = `${file}.promoted`;
      if (name === 'start') env.files.write(file, '1\n');
      if (name === 'promote') env.files.write(promoted, '1\n');
      if (name === 'stop') env.files.remove(file);
      if (name === 'demote') env.files.remove(promoted);
      if (name !== 'monitor') return SUCCESS;
      if (env.files.read(file).kind !== 'ok') return NOT_RUNNING;
      return env.files.read(promoted).kind === 'ok' ? { code: ExitCode.runningPromoted } : SUCCESS;
    };
    const names = ['start', 'promote', 'demote', 'stop', 'monitor', 'notify'];
    const actions = Object.fromEntries(names.map((name) => [name, action(name)]));
    return { actions, giveUp: async () => () => ({ kind: 'done' }) };
  }
}

function isRecurring(vars: SeenCall['vars']): boolean {
  return Number(vars.OCF_RESKEY_CRM_meta_interval ?? '0') > 0;
}

function notifyText({ node, vars }: SeenCall): string {
  const listOf = (name: string): string => vars[`OCF_RESKEY_CRM_meta_notify_${name}`] ?? '';
  return `${node} ${listOf('type')}/${listOf('operation')} start=[${listOf('start_uname')}] stop=[${listOf('stop_uname')}] ${listOf('key_operation')}`;
}
