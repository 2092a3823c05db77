// Tells the cluster that this node is sick, and hands the role of a sick master to a healthy candidate.
// The monitor of `ganeti-node` does this, because the maintenance daemon may be what does not work.

import { readHandoverMark, readSickMark } from '../cluster/rules/marks.ts';
import { findNode } from '../cluster/rules/node.ts';
import type { ClusterSnapshot, NodesSnapshot } from '../cluster/rules/snapshot.ts';
import { examineDrainFlag } from '../cluster/situation.ts';
import type { Env } from '../env/env.ts';
import { withLuxi } from '../ganeti/luxi.ts';
import { type ClusterStatus, observeStatus } from '../health/observe.ts';
import {
  isSwitchoverUnderWay,
  observeSwitchover,
  preferenceFor,
  withdrawPreference,
} from '../incidents/pacemaker.ts';
import { observeInstances, toMembership } from '../instances/observe.ts';
import { decideHandover, describeStay, type HandoverDecision } from '../master/rules/handover.ts';
import { warnIfFailed } from '../ocf/log.ts';
import { HANDOVER_ATTRIBUTE, SICK_ATTRIBUTE } from '../pacemaker/attributes.ts';
import { queryPlacement } from '../pacemaker/cib.ts';
import { preferSuccessor } from '../permissions/master.ts';
import { clearFailedCibWrite } from '../permissions/pacemaker.ts';
import { deleteAttributeOf, setNodeMark } from '../permissions/records.ts';
import { withConditions } from '../permissions/rules/situation.ts';
import { findRefusal } from '../permissions/rules/table.ts';
import type { Problem } from '../problems/problem.ts';
import { appendEvents } from '../state/event-log.ts';
import type { Sickness } from '../state/sickness.ts';
import { observeMove } from './move-master.ts';
import { decideMove, type MoveFacts } from './rules/switchover-obstacles.ts';

const TIMEOUT_MS = 5_000;

interface OwnState {
  /** Ganeti's name of this node. */
  readonly me: string;
  readonly isMaster: boolean;
  readonly sickness: Sickness | undefined;
}

/** Keeps the attributes of this node true, and acts on the master. Returns why a sick master keeps its role. */
export async function followSickness(
  env: Env,
  cluster: ClusterSnapshot,
  { me, isMaster, sickness }: OwnState,
): Promise<Problem | undefined> {
  const own = findNode(cluster, me).pacemaker;
  const [name = '', before] = [own?.name, readSickMark(own)];
  if (sickness?.part !== before?.word) {
    if (before?.word === '/var/lib') await clearFailedCibWrite(env);
    const changed = await (sickness === undefined
      ? deleteAttributeOf(env, name, SICK_ATTRIBUTE)
      : setNodeMark(env, name, SICK_ATTRIBUTE, { word: sickness.part }));
    warnIfFailed(env, changed);
  }
  if (!isMaster) return undefined;
  await closeOffers(env, cluster, me);
  if (sickness === undefined || before === undefined) return undefined;
  const view = await observeStatus(env);
  if (view.kind !== 'seen' || !view.snapshot.onMaster) return undefined;
  const decision = decideHandover(view.snapshot, view.successors);
  if (decision.kind !== 'offer') return decision.kind === 'stay' ? decision.problem : undefined;
  const obstacle = await handOver(env, view, decision, sickness);
  return obstacle === undefined ? undefined : describeStay(me, obstacle);
}

/**
 * Ends each offer that has had its time, or that has brought the role here. A preference that stayed could move the
 * role days later. Scenario: `a-sick-master-that-pacemaker-does-not-move-takes-its-offers-back`.
 */
async function closeOffers(env: Env, cluster: ClusterSnapshot, me: string): Promise<void> {
  for (const { node, pacemaker } of cluster.states) {
    const mark = readHandoverMark(pacemaker);
    if (mark?.word !== 'open' || pacemaker === undefined) continue;
    if (node !== me) {
      if (isSwitchoverUnderWay(env, mark.atMs)) continue;
      const placement = await queryPlacement(env, TIMEOUT_MS);
      const preference = placement && preferenceFor(pacemaker.name, placement);
      if (!preference || (await withdrawPreference(env, preference, pacemaker)).kind === 'failed') continue;
    }
    await setNodeMark(env, pacemaker.name, HANDOVER_ATTRIBUTE, { ...mark, word: 'over' });
  }
}

/** Asks Pacemaker to move the role to a node of the offer, after the checks of `gnt-ha switchover`. Returns why it did not. */
async function handOver(
  env: Env,
  view: ClusterStatus,
  { to: able, waitsForJobs }: Extract<HandoverDecision, { kind: 'offer' }>,
  { problem }: Sickness,
): Promise<string | undefined> {
  const { snapshot, plan, successors } = view;
  const { ssconf, cluster } = snapshot;
  // A sick master may have no luxid that could report the state of the queue.
  const situation = withConditions(plan.situation, examineDrainFlag(env));
  const refusal = findRefusal(situation, 'move-master-role');
  if (refusal !== undefined) return refusal.text;
  const switchover = await observeSwitchover(env, ssconf);
  if (switchover === undefined || successors === null) return 'Pacemaker does not answer';
  const facts = await observeMove(env, view, { ...successors, able });
  const jobs = waitsForJobs ? await listAwaitedJobs(env, snapshot, facts.jobs) : [];
  const move = decideMove({ ...facts, jobs, wanted: undefined, preferable: switchover.able });
  if (move.kind !== 'move') return move.text;
  const preference = switchover.preferences.get(move.to);
  if (preference === undefined) return `Pacemaker cannot start the role on ${move.to}`;
  // The marks come first. Without them the attempts would have no bound.
  for (const [node, word] of [
    [findNode(cluster, ssconf.masterNode).pacemaker?.name ?? '', 'over'],
    [preference.node, 'open'],
  ] as const) {
    const set = await setNodeMark(env, node, HANDOVER_ATTRIBUTE, { word });
    if (set.kind === 'failed') return set.message;
  }
  const text = `${ssconf.masterNode} cannot do the work of the master (${problem.code}), so the role moves to ${move.to}`;
  env.log('warning', text);
  appendEvents(env, 'monitor', [{ event: 'master-handed-over', to: move.to, text }]);
  const preferred = await preferSuccessor(env, situation, preference);
  return preferred.kind === 'failed' ? preferred.message : undefined;
}

/**
 * Leaves out the backups while a guest is down, because only the next master can start that guest.
 * Scenario: `a-sick-master-waits-for-a-backup-only-until-a-guest-is-down`.
 */
async function listAwaitedJobs(
  env: Env,
  { cluster, ssconf }: NodesSnapshot,
  jobs: MoveFacts['jobs'],
): Promise<MoveFacts['jobs']> {
  if (jobs.length === 0) return jobs;
  const membership = toMembership(cluster, ssconf.clusterTags);
  const seen = await withLuxi(env, TIMEOUT_MS, (call) => observeInstances(call, { env, membership }));
  if (
    seen.kind === 'failed' ||
    ![...seen.value.instances.values()].some(({ state }) => state.kind === 'down')
  ) {
    return jobs;
  }
  const backups = seen.value.jobs.filter(({ opcodes }) => opcodes.join() === 'OP_BACKUP_EXPORT');
  return jobs.filter((job) => !backups.some(({ id }) => id === job.id));
}
