// The maintenance daemon sends the list of shunned nodes again to nodes that were off or have lost their
// rules.

import { isDeepStrictEqual } from 'node:util';
import type { Env } from '../env/env.ts';
import { SHUN_PROGRAM_PATH } from '../env/paths.ts';
import { listOobPrograms, readConfig } from '../ganeti/config.ts';
import { readSsconf } from '../ganeti/ssconf.ts';
import { readCorosyncRingFingerprint } from '../pacemaker/membership.ts';
import { Reason } from '../problems/codes.ts';
import type { Problem } from '../problems/problem.ts';
import { readShunEntries } from '../state/shunned-nodes.ts';
import type { LastRunTiming, PeriodicTask } from '../state/task.ts';
import { describeFailedShunListExchanges, exchangeShunLists, type FailedShunListExchange } from './lists.ts';
import { filterActiveShunEntries } from './rules.ts';

const INTERVAL_MS = 30_000;

/** The daemon task that keeps the list of shunned nodes the same on all nodes. */
export class ShunListSyncTask implements PeriodicTask {
  readonly name = 'shunning';
  readonly waitsFirst = true;
  problems: readonly Problem[] = [];
  readonly #env: Env;
  /**
   * The cluster state at the last time when all nodes agreed that no node is shunned. The shun list is not
   * sent again until that state changes.
   */
  #settled: unknown;

  constructor(env: Env) {
    this.#env = env;
  }

  isDue({ sinceEndMs }: LastRunTiming): boolean {
    return sinceEndMs >= INTERVAL_MS;
  }

  /** Exchanges the list with all nodes. No node is contacted in a cluster that does not use shunning. */
  async run(): Promise<boolean> {
    const env = this.#env;
    const ssconf = readSsconf(env.files).value;
    if (ssconf === undefined) return false;

    const entries = readShunEntries(env);
    const fingerprint = [ssconf.nodeList, ssconf.offlineNodes, readCorosyncRingFingerprint(env), entries];
    if (isDeepStrictEqual(fingerprint, this.#settled)) return true;

    const isUsed = entries.length > 0 || isConfigured(env);
    const unconfirmed = isUsed ? await exchangeShunLists(env, ssconf) : [];
    this.problems = listProblems(env, unconfirmed);

    const isSettled = unconfirmed.length === 0 && this.problems.length === 0;
    this.#settled = isSettled ? fingerprint : undefined;
    return unconfirmed.length === 0;
  }
}

/**
 * Whether any node has `ganeti-shun` as its out-of-band program.
 *
 * An empty shun list on this host does not prove that shunning is unused. A new master may have missed the
 * first entry.
 */
function isConfigured(env: Env): boolean {
  const config = readConfig(env);
  return config.kind === 'ok' && [...listOobPrograms(config.value).values()].includes(SHUN_PROGRAM_PATH);
}

function listProblems(env: Env, unconfirmed: readonly FailedShunListExchange[]): readonly Problem[] {
  const nodes = filterActiveShunEntries(readShunEntries(env)).map(({ node }) => node);
  if (nodes.length === 0) return [];

  const problems: Problem[] = [];
  if (unconfirmed.length > 0) {
    const text = `The shunning may not hold on ${describeFailedShunListExchanges(unconfirmed)}; it is sent again`;
    problems.push({ code: Reason.shunningIncomplete, text });
  }

  const text = `Shunned, but maybe still running: ${nodes.join(', ')}.`;
  problems.push({ code: Reason.nodeShunned, node: nodes[0], text });
  return problems;
}
