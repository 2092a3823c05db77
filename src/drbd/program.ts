// The program `ganeti-drbd`. DRBD's handler, the unit of Pacemaker and `gnt-ha setup` call it.

import { type Attempt, DONE, failure } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { PACEMAKER_STOPPING } from '../env/paths.ts';
import { isSameNode } from '../ganeti/names.ts';
import { listCalls } from './calls.ts';
import { hasMajority } from './rules/authority.ts';
import { checkAuthority, releaseGuards } from './store.ts';
import { switchHandlerOff, syncDrbd } from './sync.ts';

/** Runs one task of the program. */
export async function runDrbdTask(env: Env, task: string): Promise<Attempt> {
  switch (task) {
    case 'answer':
      return await answerCalls(env);
    case 'sync':
      return await syncDrbd(env, 'all');
    case 'off':
      return await switchHandlerOff(env);
    case 'pacemaker-stops':
      return await prepareStop(env);
    default:
      return failure('usage: ganeti-ha ganeti-drbd {answer|sync|off|pacemaker-stops}; nothing was done');
  }
}

export const ANSWER_RETRY_MS = 1_000;

/**
 * Returns as soon as a call has its answer, because the script of that call may be the one that waits for this process.
 * The wait has no limit: to give up would leave the I/O suspended all the same. Each round publishes it as a problem.
 */
async function answerCalls(env: Env): Promise<Attempt> {
  for (;;) {
    const before = listCalls(env);
    const attempt = await syncDrbd(env, 'handler');
    const open = listCalls(env).map(({ path }) => path);
    if (before.length === 0 || before.some(({ path }) => !open.includes(path))) return attempt;
    await env.clock.sleep(ANSWER_RETRY_MS);
  }
}

/**
 * Somebody stops Pacemaker on purpose, so guests must go on without it. If the other nodes are no majority, they could
 * not withdraw their own promises later. Scenario: `guests-write-on-while-pacemaker-is-stopped`.
 */
async function prepareStop(env: Env): Promise<Attempt> {
  env.files.write(PACEMAKER_STOPPING, '');
  // The other nodes come last: until Pacemaker has announced this stop, their monitors would promise again.
  const synced = await syncDrbd(env, 'all');
  const authority = await checkAuthority(env);
  const isLast =
    authority.kind === 'ok' &&
    !hasMajority(authority.state, ({ name, shutdown }) => !shutdown && !isSameNode(name, env.host.nodename));
  const released = isLast ? await releaseGuards(env) : DONE;
  return released.kind === 'failed' ? released : synced;
}
