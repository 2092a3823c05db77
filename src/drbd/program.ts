// The program `ganeti-drbd`, which is called by DRBD's handler, Pacemaker's systemd unit and `gnt-ha setup`.

import { type Attempt, failure } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { PACEMAKER_STOPPING_FILE } from '../env/paths.ts';
import { isSameNode } from '../ganeti/names.ts';
import { listFencePeerCalls } from './fence-peer-calls.ts';
import { hasMajority } from './rules/write-quorum.ts';
import { checkWriteQuorum, releaseWriteGuards } from './store.ts';
import { switchFencePeerHandlerOff, syncAheadRecords } from './sync.ts';

/** Runs the subcommand of `ganeti-drbd` that `task` names. */
export async function runDrbdTask(env: Env, task: string): Promise<Attempt> {
  switch (task) {
    case 'answer':
      return await answerCalls(env);
    case 'sync':
      return await syncAheadRecords(env, 'all');
    case 'off':
      return await switchFencePeerHandlerOff(env);
    case 'pacemaker-stops':
      return await prepareStop(env);
    default:
      return failure('usage: ganeti-ha ganeti-drbd {answer|sync|off|pacemaker-stops}; nothing was done');
  }
}

/** The delay between two attempts to answer the pending calls of DRBD's fence-peer handler. */
export const FENCE_PEER_RETRY_MS = 1_000;

/**
 * Repeats `syncAheadRecords` until at least one pending fence-peer call is answered. The function does not wait for
 * all calls: the handler script that started this process cannot return its own answer to DRBD until this
 * process exits.
 *
 * There is no timeout, because giving up would leave the I/O suspended too. Each attempt reports the
 * suspended I/O as a problem.
 */
async function answerCalls(env: Env): Promise<Attempt> {
  for (;;) {
    const before = listFencePeerCalls(env);
    const attempt = await syncAheadRecords(env, 'handler');

    const pendingPaths = listFencePeerCalls(env).map(({ path }) => path);
    const isAnyAnswered = before.some(({ path }) => !pendingPaths.includes(path));
    if (before.length === 0 || isAnyAnswered) return attempt;

    await env.clock.sleep(FENCE_PEER_RETRY_MS);
  }
}

/**
 * Prepares DRBD for a planned stop of Pacemaker, so that guests can keep writing if a DRBD peer is lost.
 *
 * Releases this node's write guard, its promise to store a record in the CIB before it writes without a peer.
 * If no majority of nodes will remain, the other nodes' guards are released too, because those nodes could
 * not commit that change later.
 * Scenario: `guests-write-on-while-pacemaker-is-stopped`.
 */
async function prepareStop(env: Env): Promise<Attempt> {
  env.files.write(PACEMAKER_STOPPING_FILE, '');
  const synced = await syncAheadRecords(env, 'all');

  // Release the write guards of the other nodes as late as possible. Until Pacemaker shows this node as
  // shutting down, the monitors on those nodes would set their guards again.
  const writeQuorum = await checkWriteQuorum(env);
  if (writeQuorum.kind !== 'ok') return synced;

  const isMajorityLeft = hasMajority(
    writeQuorum.value,
    ({ name, shutdown }) => !shutdown && !isSameNode(name, env.host.nodename),
  );
  if (isMajorityLeft) return synced;

  const released = await releaseWriteGuards(env);
  return released.kind === 'failed' ? released : synced;
}
