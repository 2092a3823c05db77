// The monitors that the benchmark measures: ours, upstream's and Pacemaker's Dummy.

import { LAST_IDLE_NODE_PASS_FILE } from '../../src/env/paths.ts';
import { type CallEnv, cloneCall, monitorCall, PROBE } from './pacemaker-call.ts';

/** A command that is measured on one host of the lab. */
export interface Case {
  readonly title: string;
  readonly host: string;
  readonly argv: readonly string[];
  readonly env: CallEnv;
  /** Files that are removed before each run. */
  readonly forget: readonly string[];
  /** The expected exit code of every run. Another code means that something else was measured. */
  readonly code: number;
  readonly budget: Budget;
}

/**
 * `none`: the case is only printed, for comparison.
 * `compared`: its CPU time is compared with that of the case with the title `upstream`.
 * `kept`: the same, and it must also stay within the budget.
 */
type Budget =
  | { readonly kind: 'none' }
  | { readonly kind: 'compared'; readonly upstream: string }
  | { readonly kind: 'kept'; readonly upstream: string };

const AGENTS = '/usr/lib/ocf/resource.d';
const UPSTREAM_AGENT = '/lab/upstream-role';
const UPSTREAM_MASTER = 'upstream master role';
const UPSTREAM_NODE = 'upstream, asks who is master';

/**
 * A monitor makes a full pass only once in 60 s, or when something has changed. All other monitors must be cheap, so
 * these have a budget.
 */
export function casesOf(master: string, otherHost: string, hosts: number): readonly Case[] {
  return [
    ...nodeCases(master, hosts, 'on the master'),
    ...nodeCases(otherHost, hosts, 'elsewhere'),
    {
      ...agentCase(master, 'ganeti-master'),
      title: 'ganeti-master on the master',
      budget: { kind: 'kept', upstream: UPSTREAM_MASTER },
    },
    {
      ...agentCase(otherHost, 'ganeti-master', PROBE),
      title: 'ganeti-master elsewhere (probe)',
      code: 7,
      budget: { kind: 'kept', upstream: UPSTREAM_MASTER },
    },
    ...[master, otherHost].flatMap((host) => comparisons(host, host === master)),
  ];
}

function nodeCases(host: string, hosts: number, place: string): readonly Case[] {
  const agent = agentCase(host, 'ganeti-node', cloneCall(hosts));
  // The full pass comes first in each round. It leaves the record that lets the next monitor skip the pass.
  return [
    {
      ...agent,
      title: `ganeti-node ${place}, looking around`,
      forget: [LAST_IDLE_NODE_PASS_FILE],
      budget: { kind: 'compared', upstream: UPSTREAM_NODE },
    },
    { ...agent, title: `ganeti-node ${place}`, budget: { kind: 'kept', upstream: UPSTREAM_NODE } },
  ];
}

function agentCase(host: string, agent: string, extraVars: CallEnv = {}): Omit<Case, 'title' | 'budget'> {
  return {
    host,
    argv: [`${AGENTS}/ganeti/${agent}`, 'monitor'],
    env: { ...monitorCall(host, agent, 'ganeti'), ...extraVars },
    forget: [],
    code: 0,
  };
}

function comparisons(host: string, isMaster: boolean): readonly Case[] {
  const upstream = (role: string): Omit<Case, 'title'> => ({
    host,
    argv: [UPSTREAM_AGENT, role],
    env: monitorCall(host, `ganeti-${role}-role`, 'ganeti'),
    forget: [],
    code: 0,
    budget: { kind: 'none' },
  });
  return [
    { ...upstream('master'), title: UPSTREAM_MASTER, code: isMaster ? 0 : 7 },
    { ...upstream('node'), title: UPSTREAM_NODE },
    { ...upstream('alive'), title: 'upstream node role, answers blindly' },
    { ...dummy(host, 'monitor'), title: 'ocf:pacemaker:Dummy' },
  ];
}

/** Pacemaker's own agent that does nothing. Its monitor succeeds only after a start. */
export function dummy(host: string, action: string): Omit<Case, 'title'> {
  return {
    host,
    argv: [`${AGENTS}/pacemaker/Dummy`, action],
    env: monitorCall(host, 'bench-dummy', 'pacemaker', 'Dummy'),
    forget: [],
    code: 0,
    budget: { kind: 'none' },
  };
}
