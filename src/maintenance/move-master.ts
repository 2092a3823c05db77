// Moves the master role because an administrator wants that, in the same way as after a fault of the master.

import { readSetup } from '../check/read-cib.ts';
import { pollPeers } from '../cluster/peers.ts';
import { findNode } from '../cluster/rules/node.ts';
import { nodesWithState } from '../cluster/rules/snapshot.ts';
import { otherOnlineCandidates } from '../cluster/rules/votes.ts';
import { type Attempt, DONE, failure } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { SWITCHOVERS } from '../env/paths.ts';
import { queryUnfinishedJobs } from '../ganeti/jobs.ts';
import { withLuxi } from '../ganeti/luxi.ts';
import { readMasterNode } from '../ganeti/ssconf.ts';
import { type ClusterStatus, observeStatus } from '../health/observe.ts';
import { observeSwitchover, requestSwitchover, withdrawOverduePreference } from '../incidents/pacemaker.ts';
import { findPacemakerMasters, queryPlacement } from '../pacemaker/cib.ts';
import { isPacemakerIdle } from '../pacemaker/scheduler.ts';
import { ROLE_STAYS } from '../permissions/rules/observe-only.ts';
import { adviseOn } from '../permissions/rules/situation.ts';
import { findRefusal } from '../permissions/rules/table.ts';
import { formatWithRemedy } from '../problems/remedy.ts';
import { decideMove, type MoveFacts } from './rules/switchover-obstacles.ts';
import { type Progress, repeat, type Session, waitingFor } from './session.ts';

const TIMEOUT_MS = 10_000;

/** Run it on the master. `wanted`: Ganeti's name, or undefined for any node. Changes nothing until all checks have passed. */
export async function moveMasterRole(session: Session, wanted: string | undefined): Promise<Attempt> {
  return await repeat(session, () => tryMove(session, wanted));
}

async function tryMove(session: Session, wanted: string | undefined): Promise<Progress> {
  const { env, io, operator, options } = session;
  const refuse = (why: string) => failure(`The role was not moved. ${why}`);
  const view = await observeStatus(env);
  if (view.kind !== 'seen' || !view.snapshot.onMaster) return refuse('This node is no longer the master');
  const { ssconf } = view.snapshot;
  const situation = { ...view.plan.situation, purpose: 'person' } as const;
  const refusal = findRefusal(situation, 'move-master-role');
  if (refusal?.kind === 'observe-only') return refuse(ROLE_STAYS);
  if (refusal !== undefined) {
    return refuse(formatWithRemedy(`It is not allowed now: ${refusal.text}`, adviseOn(refusal)));
  }
  const switchover = await observeSwitchover(env, ssconf);
  const { successors } = view;
  if (switchover === undefined || successors === null) {
    return refuse(
      'Pacemaker does not manage it, or does not answer. Without Pacemaker, run on the next master: gnt-cluster master-failover',
    );
  }
  const facts = await observeMove(env, view, successors);
  const decision = decideMove({ ...facts, wanted, preferable: switchover.able });
  if (decision.kind !== 'move') {
    const isWaiting = decision.kind === 'wait' && options.dryRun !== true;
    return isWaiting ? waitingFor(decision.text) : refuse(decision.text);
  }
  const { to } = decision;
  if (options.dryRun === true) {
    io.print(`The master role would move to ${to}. Nothing was done.\n`);
    return DONE;
  }
  const text = `${operator} moves the master role to ${to}`;
  const requested = await requestSwitchover(
    env,
    situation,
    { kind: 'switchover', to, text },
    switchover,
    'switchover',
  );
  if (requested.kind === 'failed') return refuse(requested.message);
  io.print(`waiting: the master role moves to ${to}\n`);
  return await awaitMove(session, view, to);
}

/** Asks Pacemaker, luxid and the candidates for all that `decideMove` needs. */
export async function observeMove(
  env: Env,
  { snapshot: { ssconf, cluster }, mastersAgree }: ClusterStatus,
  successors: MoveFacts['successors'],
): Promise<Omit<MoveFacts, 'wanted' | 'preferable'>> {
  const setup = await readSetup(env, TIMEOUT_MS);
  const isPromotable = setup?.agents.some(({ type }) => type === 'ganeti-master-promotable') === true;
  const members = nodesWithState(cluster, 'member');
  const candidates = otherOnlineCandidates(ssconf).filter((node) => members.has(node));
  const poll = await pollPeers(env, ssconf, [
    { ask: 'confd', nodes: candidates, explainsSilence: true },
    { ask: 'noded', nodes: successors.able },
  ]);
  const jobs = await withLuxi(env, TIMEOUT_MS, (call) => queryUnfinishedJobs(call, []));
  return {
    master: ssconf.masterNode,
    isAtRest: mastersAgree === true && (await isPacemakerIdle(env)),
    successors,
    hasRule: setup?.constraints.manualFailover === true || isPromotable,
    poll,
    // A luxid that does not answer is a reason to move the role, and no job ends without it.
    jobs: jobs.kind === 'ok' ? jobs.value : [],
  };
}

/** `begin`: until `withdrawOverduePreference` takes the request back. `end`: with the timeout of the role's start. */
const MOVE_MS = { begin: 125_000, end: 330_000 } as const;

const POLL_MS = 1_000;

/** Judges by where the role is in the end. */
async function awaitMove({ env, io }: Session, { snapshot }: ClusterStatus, to: string): Promise<Attempt> {
  const [here, there] = [snapshot.ssconf.masterNode, to].map(
    (node) => findNode(snapshot.cluster, node).pacemaker?.name,
  );
  const beganMs = env.clock.monotonic();
  for (;;) {
    await env.clock.sleep(POLL_MS);
    const placement = await queryPlacement(env, TIMEOUT_MS);
    const holders = placement === undefined ? '' : findPacemakerMasters(placement).join();
    if (holders === there && readMasterNode(env.files).name === to) {
      env.files.remove(SWITCHOVERS);
      io.print(`${to} is the master now. Run Ganeti commands there.\n`);
      return DONE;
    }
    const role = placement?.instances.find(({ type }) => type.startsWith('ganeti-master'));
    const ban = placement?.bans.find(({ node, resource }) => node === there && resource === role?.id);
    if (ban !== undefined) return failure(`The role has not moved to ${to} (${ban.why}). See: gnt-ha status`);
    if (env.clock.monotonic() - beganMs < MOVE_MS[holders === here ? 'begin' : 'end']) continue;
    await withdrawOverduePreference(env);
    return failure(
      `The role has not moved to ${to} in time. A constraint may tie it to its node. See: gnt-ha resume --dry-run`,
    );
  }
}
