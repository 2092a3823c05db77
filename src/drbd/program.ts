// The program `ganeti-drbd`, which is called by DRBD's handler, Pacemaker's systemd unit and `gnt-ha setup`.

import { type Attempt, failure } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { PACEMAKER_STOPPING_FILE } from '../env/paths.ts';
import { isSameNode } from '../ganeti/names.ts';
import { readOwnPacemakerName } from '../pacemaker/corosync-conf.ts';
import { listFencePeerCalls } from './fence-peer-calls.ts';
import { hasMajorityOfNodes } from './rules/write-quorum.ts';
import { checkQuorumForCibWrite, releaseWriteGuards } from './store.ts';
import { syncNewerDataRecordsToCib } from './sync.ts';
import { switchFencePeerHandlerOff } from './write-guard.ts';

/** Runs the subcommand of `ganeti-drbd` that `task` names. */
export async function runGanetiDrbdSubcommand(env: Env, task: string): Promise<Attempt> {
  switch (task) {
    case 'answer':
      return await answerCalls(env);
    case 'sync':
      return await syncNewerDataRecordsToCib(env, 'all');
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
 * Repeats `syncNewerDataRecordsToCib` until at least one pending fence-peer call is answered.
 *
 * Waiting for all calls would block the handler script that started this process. That script can reply to
 * DRBD only after this process exits.
 *
 * There is no timeout, because giving up would leave the I/O suspended too.
 */
async function answerCalls(env: Env): Promise<Attempt> {
  for (;;) {
    const before = listFencePeerCalls(env);
    const attempt = await syncNewerDataRecordsToCib(env, 'handler');

    const pendingPaths = listFencePeerCalls(env).map(({ path }) => path);
    const isAnyAnswered = before.some(({ path }) => !pendingPaths.includes(path));
    if (before.length === 0 || isAnyAnswered) return attempt;

    await env.clock.sleep(FENCE_PEER_RETRY_MS);
  }
}

/**
 * Prepares DRBD for a planned stop of Pacemaker on this node.
 *
 * Normally a node must record the loss of a DRBD peer in the CIB before its guests may write again. That is
 * impossible without Pacemaker, so this function lifts the requirement (the "write guard").
 *
 * If this stop leaves the other nodes without a majority, their write guards are lifted too. They could not
 * change the CIB themselves afterwards.
 * Scenario: `guests-write-on-while-pacemaker-is-stopped`.
 */
async function prepareStop(env: Env): Promise<Attempt> {
  env.files.write(PACEMAKER_STOPPING_FILE, '');
  const synced = await syncNewerDataRecordsToCib(env, 'all');

  // Release the write guards of the other nodes as late as possible. Until Pacemaker shows this node as
  // shutting down, the monitors on those nodes would set their guards again.
  const writeQuorum = await checkQuorumForCibWrite(env);
  if (writeQuorum.kind !== 'ok') return synced;

  const ownName = readOwnPacemakerName(env);
  const isMajorityLeft = hasMajorityOfNodes(
    writeQuorum.value,
    ({ name, shutdown }) => !shutdown && !isSameNode(name, ownName),
  );
  if (isMajorityLeft) return synced;

  const released = await releaseWriteGuards(env);
  return released.kind === 'failed' ? released : synced;
}
