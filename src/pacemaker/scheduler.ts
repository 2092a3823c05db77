// Asks Pacemaker's own scheduler what it would do after a failure, and whether it has work now.

import type { Result, UnknownResult } from '../env/attempt.ts';
import { mapWithConcurrencyLimit } from '../env/concurrency.ts';
import type { Env } from '../env/env.ts';
import { runTool } from '../env/tools.ts';
import { findPacemakerMasters, type ResourceAgentInstance } from './cib.ts';
import type { PacemakerNode } from './crm-mon.ts';

/**
 * The predicted state of the cluster after all of the scheduler's actions. Nodes have their Pacemaker names.
 */
export interface SchedulerPrediction {
  readonly fenced: readonly string[];
  /** The nodes that would have the master role. A failed master is listed if Pacemaker could not stop it. */
  readonly masters: readonly string[];
  /** The nodes that run `ganeti-node`. */
  readonly withNodeRole: readonly string[];
}

export type SchedulerPredictionAnswer = Result<SchedulerPrediction, UnknownResult>;

const TIMEOUT_MS = 10_000;

/**
 * How many `crm_resource --locate` calls run at once. Each failed remote node needs one, which reads the
 * whole CIB.
 */
const LOCATE_AT_ONCE = 4;

/**
 * Predicts what Pacemaker would do if the given nodes failed, by running crm_simulate(8) on a copy of the
 * live CIB. The tool does not count votes, so the caller says whether quorum remains.
 */
export async function simulateNodeFailures(
  env: Env,
  failed: readonly Pick<PacemakerNode, 'name' | 'type'>[],
  hasQuorum: boolean,
  agents: readonly ResourceAgentInstance[],
): Promise<SchedulerPredictionAnswer> {
  const failures = await mapWithConcurrencyLimit(failed, LOCATE_AT_ONCE, (node) => formatFailure(env, node));
  const args = ['--live-check', '--simulate', `--quorum=${hasQuorum}`, ...failures];

  const ran = await runTool(env, ['crm_simulate', ...args], TIMEOUT_MS);
  if (ran.kind === 'failed') return { kind: 'unknown', message: ran.message };

  const schedule = parseSchedulerPrediction(ran.value, agents);
  if (schedule === undefined) return { kind: 'unknown', message: 'crm_simulate printed no result' };
  return { kind: 'ok', value: schedule };
}

/**
 * Parses the text output of crm_simulate, or returns undefined for an unknown format. The XML output is
 * unusable, because in Pacemaker 3.0.0 it ends after the first failure.
 */
export function parseSchedulerPrediction(
  text: string,
  agents: readonly ResourceAgentInstance[],
): SchedulerPrediction | undefined {
  const [plan = '', revised] = text.split(/^Revised Cluster Status:$/im);
  if (revised === undefined) return undefined;

  const instances = parseRevisedStatus(revised, agents);
  const started = instances.filter(({ type, role }) => type === 'ganeti-node' && role === 'Started');
  return {
    fenced: [...plan.matchAll(/\* Fence \((?:off|reboot|poweroff)\) (\S+)/g)].map(([, node = '']) => node),
    masters: findPacemakerMasters({ instances }),
    withNodeRole: [...new Set(started.flatMap(({ nodes }) => nodes))],
  };
}

/** Returns our agents with the roles and nodes that crm_simulate's "Revised Cluster Status" gives them. */
function parseRevisedStatus(
  text: string,
  agents: readonly ResourceAgentInstance[],
): readonly ResourceAgentInstance[] {
  const instances: ResourceAgentInstance[] = [];
  let inClone: readonly ResourceAgentInstance[] = [];

  for (const line of text.split('\n')) {
    const [, clone] = /\* Clone Set: (\S+) /.exec(line) ?? [];
    if (clone !== undefined) inClone = agents.filter(({ containers }) => containers.includes(clone));

    // A clone lists its nodes for each role. All other resources have a line for each instance.
    const [, cloneRole = '', cloneNodes] = /\* (Started|Promoted|Master)s?: \[ (.*) \]/.exec(line) ?? [];
    const [, type, role = cloneRole, node] = /\(ocf:+ganeti:([\w-]+)\):\s+(\w+) (\S+)/.exec(line) ?? [];

    const nodes = (cloneNodes ?? node)?.split(' ') ?? [];
    const described = cloneNodes === undefined ? agents.filter((agent) => agent.type === type) : inClone;
    for (const agent of described) instances.push({ ...agent, role, nodes });
  }

  return instances;
}

/** Returns the argument that makes crm_simulate fail a node. */
async function formatFailure(
  env: Env,
  { name, type }: Pick<PacemakerNode, 'name' | 'type'>,
): Promise<string> {
  if (type !== 'remote') return `--node-fail=${name}`;

  // A remote node is not a Corosync member. Simulate its failure as a failed monitor of its connection
  // resource, on the member that runs that resource.
  const args = ['--locate', '--quiet', '--resource', name];
  const outcome = await env.run({ program: 'crm_resource', args, timeoutMs: TIMEOUT_MS });
  const member = outcome.kind === 'exited' ? outcome.stdout.trim() : '';
  return `--op-inject=${name}_monitor_10000@${member}=1`;
}

const CONTROLLER_TIMEOUT_MS = 30_000;

/** Whether Pacemaker is not starting, stopping or fencing anything. Returns false if it does not answer. */
export async function isPacemakerIdle(env: Env): Promise<boolean> {
  const lookup = await runTool(env, ['crmadmin', '--quiet', '--dc_lookup'], CONTROLLER_TIMEOUT_MS);
  const dc = lookup.value?.trim();
  if (!dc) return false;

  const status = await runTool(env, ['crmadmin', '--status', dc], CONTROLLER_TIMEOUT_MS);
  return status.value?.includes('S_IDLE') === true;
}
