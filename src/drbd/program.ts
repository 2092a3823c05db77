// The program `ganeti-drbd`, which is called by DRBD's handler, Pacemaker's systemd unit and `gnt-ha setup`.

import { type Attempt, failure } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { PACEMAKER_STOPPING_FILE } from '../env/paths.ts';
import { isSameNode } from '../ganeti/names.ts';
import { listHandlerCalls } from './calls.ts';
import { hasMajority } from './rules/write-quorum.ts';
import { checkWriteQuorum, releaseGuards } from './store.ts';
import { switchHandlerOff, syncDrbd } from './sync.ts';

/** Runs the subcommand of `ganeti-drbd` that `task` names. */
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

/** The delay between two attempts to answer the handler's calls. */
export const ANSWER_RETRY_MS = 1_000;

/**
 * Repeats `syncDrbd` until at least one handler call is answered. Waiting for all calls could block the
 * answered one, because its script may be the one that started this process.
 *
 * There is no timeout, since giving up would leave the I/O suspended too. Each round reports the suspension.
 */
async function answerCalls(env: Env): Promise<Attempt> {
  for (;;) {
    const before = listHandlerCalls(env);
    const attempt = await syncDrbd(env, 'handler');

    const pendingPaths = listHandlerCalls(env).map(({ path }) => path);
    const isAnyAnswered = before.some(({ path }) => !pendingPaths.includes(path));
    if (before.length === 0 || isAnyAnswered) return attempt;

    await env.clock.sleep(ANSWER_RETRY_MS);
  }
}

/**
 * Releases this node's guard before a planned stop of Pacemaker, so that its guests can keep writing.
 * If the remaining nodes are no majority, their guards are released too, since they could not do so later.
 * Scenario: `guests-write-on-while-pacemaker-is-stopped`.
 */
async function prepareStop(env: Env): Promise<Attempt> {
  env.files.write(PACEMAKER_STOPPING_FILE, '');
  const synced = await syncDrbd(env, 'all');

  // The other nodes come last: until Pacemaker has announced this stop, their monitors would renew the
  // guards.
  const writeQuorum = await checkWriteQuorum(env);
  if (writeQuorum.kind !== 'ok') return synced;

  const isMajorityLeft = hasMajority(
    writeQuorum.value,
    ({ name, shutdown }) => !shutdown && !isSameNode(name, env.host.nodename),
  );
  if (isMajorityLeft) return synced;

  const released = await releaseGuards(env);
  return released.kind === 'failed' ? released : synced;
}
