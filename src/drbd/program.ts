// The program `ganeti-drbd`, which is called by DRBD's handler, Pacemaker's systemd unit and `gnt-ha setup`.

import { type Attempt, failure } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { PACEMAKER_STOPPING_FILE } from '../env/paths.ts';
import { listFencePeerCalls } from './fence-peer-calls.ts';
import { answerFencePeerCalls, switchFencePeerHandlerOff, syncDrbd } from './sync.ts';

/** Runs the subcommand of `ganeti-drbd` that `task` names. */
export async function runGanetiDrbdSubcommand(env: Env, task: string): Promise<Attempt> {
  switch (task) {
    case 'answer':
      return await answerCalls(env);
    case 'sync':
      return await syncDrbd(env);
    case 'off':
      return await switchFencePeerHandlerOff(env);
    case 'pacemaker-stops':
      // The node can commit nothing without Pacemaker, so it lists the copies of its running guests as `free`.
      // Scenario: `guests-write-on-while-pacemaker-is-stopped`.
      env.files.write(PACEMAKER_STOPPING_FILE, '');
      return await syncDrbd(env);
    case 'upgrade':
      return await (await import('../cluster/upgrade.ts')).upgradeProperties(env);
    default:
      return failure(
        'usage: ganeti-ha ganeti-drbd {answer|sync|off|pacemaker-stops|upgrade}; nothing was done',
      );
  }
}

/** The delay between two attempts to answer the pending calls of DRBD's fence-peer handler. */
export const FENCE_PEER_RETRY_MS = 1_000;

/**
 * Repeats `answerFencePeerCalls` until at least one pending fence-peer call is answered.
 *
 * Waiting for all calls would block the handler script that started this process. That script can reply to
 * DRBD only after this process exits.
 *
 * There is no timeout, because giving up would leave the I/O suspended too.
 */
async function answerCalls(env: Env): Promise<Attempt> {
  for (;;) {
    const before = listFencePeerCalls(env);
    const attempt = await answerFencePeerCalls(env);

    const pendingPaths = listFencePeerCalls(env).map(({ path }) => path);
    const isAnyAnswered = before.some(({ path }) => !pendingPaths.includes(path));
    if (before.length === 0 || isAnyAnswered) return attempt;

    await env.clock.sleep(FENCE_PEER_RETRY_MS);
  }
}
