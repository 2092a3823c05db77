// Asks Pacemaker's own scheduler what it would do after a failure, and whether it has work now.

import type { Unknown } from '../env/attempt.ts';
import { mapLimited } from '../env/concurrency.ts';
import type { Env } from '../env/env.ts';
import { runTool } from '../env/tools.ts';
import { type AgentInstance, findPacemakerMasters } from './cib.ts';
import type { PacemakerNode } from './crm-mon.ts';

/** The cluster after all actions of the scheduler have succeeded. Names are Pacemaker's. */
export interface Schedule {
  readonly kind: 'known';
  readonly fenced: readonly string[];
  /** Where the master role runs. A failed node is still among them if nothing stops the role there. */
  readonly masters: readonly string[];
  /** Where `ganeti-node` runs. */
  readonly withNodeRole: readonly string[];
}

export type ScheduleAnswer = Schedule | Unknown;

const TIMEOUT_MS = 10_000;

/** Each remote node that fails needs a program that reads the whole configuration. */
const LOCATE_AT_ONCE = 4;

/**
 * Runs crm_simulate(8) on a copy of the live configuration, which it never changes. It does not count votes, so the
 * caller says whether there is quorum.
 */
export async function querySchedule(
  env: Env,
  failed: readonly Pick<PacemakerNode, 'name' | 'type'>[],
  hasQuorum: boolean,
  agents: readonly AgentInstance[],
): Promise<ScheduleAnswer> {
  const failures = await mapLimited(failed, LOCATE_AT_ONCE, (node) => formatFailure(env, node));
  const args = ['--live-check', '--simulate', `--quorum=${hasQuorum}`, ...failures];
  const ran = await runTool(env, ['crm_simulate', ...args], TIMEOUT_MS);
  if (ran.kind === 'failed') return { kind: 'unknown', message: ran.message };
  return parseSchedule(ran.value, agents) ?? { kind: 'unknown', message: 'crm_simulate printed no result' };
}

/** Reads the text, because the XML of Pacemaker 3.0.0 ends after the first failure. Undefined for another form. */
export function parseSchedule(text: string, agents: readonly AgentInstance[]): Schedule | undefined {
  const [plan = '', revised] = text.split(/^Revised Cluster Status:$/im);
  if (revised === undefined) return undefined;
  const instances: AgentInstance[] = [];
  let inClone: readonly AgentInstance[] = [];
  for (const line of revised.split('\n')) {
    const [, clone] = /\* Clone Set: (\S+) /.exec(line) ?? [];
    if (clone !== undefined) inClone = agents.filter(({ containers }) => containers.includes(clone));
    // A clone lists its nodes for each role. All other resources have a line for each instance.
    const [, listed = '', list] = /\* (Started|Promoted|Master)s?: \[ (.*) \]/.exec(line) ?? [];
    const [, type, role = listed, node] = /\(ocf:+ganeti:([\w-]+)\):\s+(\w+) (\S+)/.exec(line) ?? [];
    const nodes = (list ?? node)?.split(' ') ?? [];
    for (const agent of list === undefined ? agents.filter((known) => known.type === type) : inClone) {
      instances.push({ ...agent, role, nodes });
    }
  }
  const started = instances.filter(({ type, role }) => type === 'ganeti-node' && role === 'Started');
  return {
    kind: 'known',
    fenced: [...plan.matchAll(/\* Fence \((?:off|reboot|poweroff)\) (\S+)/g)].map(([, node = '']) => node),
    masters: findPacemakerMasters({ instances }),
    withNodeRole: [...new Set(started.flatMap(({ nodes }) => nodes))],
  };
}

/** A remote node has no membership. Its failure is a failed monitor of its connection, on the member that has it. */
async function formatFailure(
  env: Env,
  { name, type }: Pick<PacemakerNode, 'name' | 'type'>,
): Promise<string> {
  if (type !== 'remote') return `--node-fail=${name}`;
  const args = ['--locate', '--quiet', '--resource', name];
  const outcome = await env.run({ program: 'crm_resource', args, timeoutMs: TIMEOUT_MS });
  return `--op-inject=${name}_monitor_10000@${outcome.kind === 'exited' ? outcome.stdout.trim() : ''}=1`;
}

const CONTROLLER_TIMEOUT_MS = 30_000;

/** Whether Pacemaker starts, stops and fences nothing now. False also if it does not answer. */
export async function isPacemakerIdle(env: Env): Promise<boolean> {
  const lookup = await runTool(env, ['crmadmin', '--quiet', '--dc_lookup'], CONTROLLER_TIMEOUT_MS);
  const dc = lookup.value?.trim();
  if (!dc) return false;

  const status = await runTool(env, ['crmadmin', '--status', dc], CONTROLLER_TIMEOUT_MS);
  return status.value?.includes('S_IDLE') === true;
}
