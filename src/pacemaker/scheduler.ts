// Asks Pacemaker's own scheduler what it would do after a failure.

import type { Env } from '../env/env.ts';
import { findPacemakerMasters, readInstances } from './cib.ts';
import type { PacemakerNode } from './crm-mon.ts';
import { childOf, childrenOf, describeOutcome, parseXml } from './tools.ts';

/** The cluster after all actions of the scheduler have succeeded. Names are Pacemaker's. */
export interface Schedule {
  readonly kind: 'known';
  readonly fenced: readonly string[];
  /** Where the master role runs. A failed node is still among them if nothing stops the role there. */
  readonly masters: readonly string[];
  /** Where `ganeti-node` runs. */
  readonly withNodeRole: readonly string[];
}

export type ScheduleAnswer = Schedule | { readonly kind: 'unknown'; readonly message: string };

const TIMEOUT_MS = 10_000;

/**
 * Runs crm_simulate(8) on a copy of the live configuration, which it never changes. It does not count votes, so the
 * caller says whether there is quorum.
 */
export async function querySchedule(
  env: Env,
  failed: readonly Pick<PacemakerNode, 'name' | 'type'>[],
  hasQuorum: boolean,
): Promise<ScheduleAnswer> {
  const failures = await Promise.all(failed.map((node) => formatFailure(env, node)));
  const args = ['--live-check', '--simulate', '--output-as=xml', `--quorum=${hasQuorum}`, ...failures];
  const outcome = await env.run({ program: 'crm_simulate', args, timeoutMs: TIMEOUT_MS });
  const root = outcome.kind === 'exited' && outcome.code === 0 ? await parseXml(outcome.stdout) : undefined;
  const revised = childOf(root, 'revised_cluster_status');
  if (revised === undefined) return { kind: 'unknown', message: `crm_simulate: ${describeOutcome(outcome)}` };
  const instances = childrenOf(revised, 'resources').flatMap((resources) => readInstances(resources));
  return {
    kind: 'known',
    fenced: childrenOf(childOf(root, 'actions'), 'node_action').flatMap(
      ({ attributes: { task = '', node = '' } }) =>
        /^Fence \((?:off|reboot|poweroff)\)/.test(task) ? [node] : [],
    ),
    masters: findPacemakerMasters({ instances }),
    withNodeRole: instances.flatMap(({ type, nodes }) => (type === 'ganeti-node' ? nodes : [])),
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
