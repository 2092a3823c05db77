// Asks luxid what is on the nodes, and `hail` where instances should go.

import type { Env, Outcome } from '../env/env.ts';
import { describeOutcome } from '../env/tools.ts';
import {
  type NodeResources,
  queryInstancePolicies,
  queryInstanceSpecs,
  queryNodeReports,
} from '../ganeti/capacity.ts';
import type { LuxiCall } from '../ganeti/luxi.ts';
import { Reason } from '../problems/codes.ts';
import type { Problem } from '../problems/problem.ts';
import type { Advice, Layout, PlacementFacts, PlacementRequest } from './facts.ts';
import { formatQuestion, parseAdvice } from './rules/hail.ts';
import { buildLayout, type LayoutSources } from './rules/layout.ts';

/**
 * `nodes`: those that are asked for their free resources. They must run. `moving`: the instances that are compared with
 * the instance policy. Throws LuxiError.
 */
export async function observeLayout(
  call: LuxiCall,
  { cluster, jobs }: Pick<LayoutSources, 'cluster' | 'jobs'>,
  { nodes, moving }: { readonly nodes: readonly string[]; readonly moving: readonly string[] },
): Promise<{ readonly reports: ReadonlyMap<string, NodeResources>; readonly layout: Layout }> {
  const [reports, policies, specs] = await Promise.all([
    queryNodeReports(call, nodes),
    queryInstancePolicies(call),
    queryInstanceSpecs(call, moving),
  ]);
  return { reports, layout: buildLayout({ cluster, jobs, reports, policies, specs }) };
}

/** Where Debian and the rpm of Ganeti have it. Only root can write there. */
const HAIL_DIRS = ['/usr/lib/ganeti/iallocators', '/usr/lib64/ganeti/iallocators'] as const;

/**
 * `hail` normally answers within some hundredths of a second. The timeout is short, because instances are down
 * meanwhile.
 */
const HAIL_TIMEOUT_MS = 1_000;

export interface HailAnswer {
  readonly advice?: Advice | undefined;
  /** A line for the log, if `hail` was needed and gave no answer. */
  readonly problem?: Problem | undefined;
}

/**
 * Asks `hail` once for all instances. It gets its input from us, and so works before a dead node is marked offline.
 * Without its answer the rules still hold, and only the balance may be worse.
 * Scenario: `instances-stay-apart-although-hail-hangs`.
 */
export async function askHail(
  env: Env,
  facts: PlacementFacts,
  requests: readonly PlacementRequest[],
): Promise<HailAnswer> {
  const input = formatQuestion(facts, requests);
  if (input === undefined) return {};
  let outcome: Outcome = { kind: 'not-found', program: 'hail' };
  for (const directory of HAIL_DIRS) {
    if (outcome.kind === 'not-found') {
      outcome = await env.run({ program: 'hail', directory, args: ['-'], input, timeoutMs: HAIL_TIMEOUT_MS });
    }
  }
  const advice = outcome.kind === 'exited' && outcome.code === 0 ? parseAdvice(outcome.stdout) : undefined;
  if (advice !== undefined) return { advice };
  const refusal = outcome.kind === 'exited' && outcome.stdout.trim().replaceAll(/\s+/g, ' ').slice(-200);
  const rest = 'The nodes are chosen by the same rules without it.';
  return {
    problem: {
      code: Reason.hailFailed,
      text: `hail gave no advice: ${refusal || describeOutcome(outcome)}. ${rest}`,
    },
  };
}
