// The first half of `gnt-ha recover`: checks that a node is silent, and tells Pacemaker that it is off. The agents do the rest.

import { observeForCommand } from '../cluster/observe.ts';
import { isOff } from '../cluster/rules/dead.ts';
import { isStaying } from '../cluster/rules/members.ts';
import { findNode } from '../cluster/rules/node.ts';
import { explainNodeState } from '../cluster/rules/node-state.ts';
import { findNodeState, hasQuorum, nodesWithState, situationOf } from '../cluster/rules/snapshot.ts';
import { without } from '../cluster/rules/votes.ts';
import { hasMajority } from '../drbd/rules/authority.ts';
import { queryRecords } from '../drbd/store.ts';
import { type Attempt, DONE, failure } from '../env/attempt.ts';
import type { CommandIo, Env } from '../env/env.ts';
import { DOCS_DIR } from '../env/paths.ts';
import { operatorName } from '../env/process.ts';
import { readGuestConfig } from '../ganeti/guest-config.ts';
import { DRAIN_FLAG } from '../ganeti/jobs.ts';
import { runOnNode } from '../ganeti/ssh.ts';
import { type ClusterStatus, observeStatus } from '../health/observe.ts';
import { askNode, inspectIdleCopies } from '../instances/ask-nodes.ts';
import { describeDisks } from '../instances/mirrors.ts';
import { describeBadCopy, findBadCopy, isOnlyOld, observeMirror } from '../instances/rules/mirror.ts';
import type { ResourcePlacement } from '../pacemaker/cib.ts';
import { hasTwoNode } from '../pacemaker/corosync-conf.ts';
import { formatHold, holdProperty } from '../pacemaker/holds.ts';
import { assessMode } from '../permissions/guard.ts';
import { clearFailedStarts } from '../permissions/pacemaker.ts';
import { confirmOff, continueAlone } from '../permissions/power.ts';
import { setProperty } from '../permissions/records.ts';
import { LIFTED_LIMIT_MS } from '../permissions/rules/overrides.ts';
import { WRITE_TIMEOUT_MS, writeLiftedLimit } from '../permissions/stored-overrides.ts';
import {
  areAgentsWaiting,
  countRunningAgents,
  listPauseObstacles,
  listRecoveryObstacles,
} from './rules/recover.ts';
import { listPeers, listSignsOfLife, type Sign } from './signs-of-life.ts';

/** `nodes`, `ignored`: Ganeti's names. An answer at the address of an ignored instance is no sign of life. */
export interface RecoverContext {
  readonly env: Env;
  readonly io: CommandIo;
  readonly nodes: readonly string[];
  readonly ignored: readonly string[];
}

/** The nodes that an administrator still has to confirm as off. After an interruption there may be none. */
export function listUnconfirmed(nodes: readonly string[], { snapshot }: ClusterStatus): readonly string[] {
  return nodes.filter((node) => !isOff(findNode(snapshot.cluster, node)));
}

/** Changes nothing. Prints each objection, and returns whether there is none. */
export async function checkRecovery(recovery: RecoverContext, view: ClusterStatus): Promise<boolean> {
  const { env, io, nodes } = recovery;
  const isQueueDrained = env.files.stat(DRAIN_FLAG).kind === 'file';
  const isTwoNode = hasTwoNode(env);
  const obstacles = listRecoveryObstacles(nodes, { ...view, isQueueDrained, isTwoNode });
  for (const text of obstacles) io.warn(`${text}\n`);
  if (obstacles.length > 0) return false;
  for (const other of view.snapshot.cluster.states) {
    if (other.state === 'member' && !isStaying(other)) {
      io.warn(`${other.node} is shutting down. If that costs the quorum, the recovery waits for it.\n`);
    }
  }
  // After the confirmation this host may refuse its own connections to the node. The agents ask it again.
  const unconfirmed = listUnconfirmed(nodes, view);
  if (unconfirmed.length === 0) return true;
  io.print(`Looking for signs of life of ${unconfirmed.join(', ')}...\n`);
  // The master may need minutes. So the last thing before the confirmation is the look at the nodes.
  return (await askMaster(recovery, view)) && (await areSilent({ ...recovery, nodes: unconfirmed }, view));
}

/** One line for each instance that has a copy on the node, and will wait for a person. The daemon decides by the same rule. */
export async function describeBadCopies(
  env: Env,
  node: string,
  { snapshot: { cluster } }: ClusterStatus,
): Promise<string[]> {
  const config = readGuestConfig(env);
  if (config.kind !== 'known' || cluster.answer.kind !== 'ok') return [];
  const access = { env, config };
  const peers = listPeers(config, node, [...nodesWithState(cluster, 'member')]);
  const asked = await Promise.all(
    peers.map(async (peer) => [peer.name, await askNode(access, peer, 'list')] as const),
  );
  const [answers, records] = await Promise.all([
    inspectIdleCopies(access, new Map(asked)),
    queryRecords(env),
  ]);
  const known = { answers, records, hasMajority: hasMajority(cluster.answer.state) };
  const survivors = new Map(
    peers.flatMap((peer) => peer.drbdDisks.map(({ instance }) => [instance, peer.name] as const)),
  );
  return [...survivors].flatMap(([name, survivor]) => {
    const isMoved = config.nodes.get(node)?.primaries?.includes(name) === true;
    const [primary, secondary] = isMoved ? [node, survivor] : [survivor, node];
    const facts = { ...known, ...describeDisks(config, name, primary), secondary };
    const bad = findBadCopy(observeMirror(facts, false), survivor);
    if (bad === undefined) return [];
    // Without a time, or with an outdated copy, the node may have written alone before it went off.
    // Scenario: `one-of-two-nodes-that-boots-alone-does-not-trust-its-old-records`.
    const risk =
      bad.sinceMs === undefined || bad.kind === 'outdated'
        ? `Boot ${node} if you can: a start without it loses whatever it wrote alone`
        : `If ${node} has been off since then, nothing is missing`;
    const consent = `${risk}. To start it afterwards, run on the master: gnt-ha repair --accept-old-copy ${name}`;
    return [
      `${name} needs your decision: ${describeBadCopy(bad)}. ${isOnlyOld(bad) ? consent : `It needs ${node}.`}\n`,
    ];
  });
}

/** DRBD needs up to 21 s to notice that its peer is dead. */
const MIRROR_MS = 30_000;

const POLL_MS = 2_000;

async function areSilent(
  { env, io, nodes, ignored }: RecoverContext,
  { snapshot, me }: ClusterStatus,
): Promise<boolean> {
  const others = without([...nodesWithState(snapshot.cluster, 'member')], me);
  const look = async (node: string) => {
    const signs = await listSignsOfLife(env, node, { ssconf: snapshot.ssconf, me, others, ignored });
    return signs.map((sign) => ({ ...sign, node }));
  };
  const endMs = env.clock.monotonic() + MIRROR_MS;
  for (;;) {
    const signs = (await Promise.all(nodes.map(look))).flat();
    const found = signs.filter(({ kind }) => kind !== 'unasked');
    if (found.length > 0 && found.every(({ kind }) => kind === 'mirror') && env.clock.monotonic() < endMs) {
      await env.clock.sleep(POLL_MS);
      continue;
    }
    for (const [node, own] of Map.groupBy(found, (sign) => sign.node)) io.warn(describeSigns(node, own));
    if (found.length === 0) for (const { text } of signs) io.warn(`Not checked: ${text}\n`);
    return found.length === 0;
  }
}

function describeSigns(node: string, signs: readonly Sign[]): string {
  const lines = signs.map(({ text }) => `  ${text}\n`).join('');
  const stranger = signs.every(({ kind }) => kind === 'guest')
    ? 'If it is off, and another machine answers for an instance, add: --ignore-instance INSTANCE'
    : `If it is off, and another machine gives these answers, see ${DOCS_DIR}/tutorials/getting-started.md`;
  return `${node} seems to be on:\n${lines}Cut its power, and run this command again. ${stranger}\n`;
}

const MASTER_MS = 120_000;

/** Only the master knows luxid and the offline limit. One that cannot be asked objects later. */
async function askMaster(
  { env, io, nodes, ignored }: RecoverContext,
  { snapshot }: ClusterStatus,
): Promise<boolean> {
  const { ssconf, cluster, onMaster } = snapshot;
  if (onMaster || findNodeState(cluster, ssconf.masterNode) !== 'member') return true;
  const options = ignored.map((name) => `--ignore-instance=${name}`);
  const words = ['gnt-ha', 'recover', '--dry-run', ...options, '--', ...nodes];
  const outcome = await runOnNode(env, ssconf, { node: ssconf.masterNode, words, timeoutMs: MASTER_MS });
  if (outcome.kind !== 'exited' || outcome.code !== 1) return true;
  io.warn(`The master ${ssconf.masterNode} objects:\n${outcome.stderr.replace(`${NOTHING_DONE}\n`, '')}`);
  return false;
}

export const NOTHING_DONE = 'Nothing was changed.';

/**
 * Exempts failed nodes from the offline limit, its cooldown and the protection of master candidates. They still need
 * the usual proof that they are off. Scenario: `lifting-the-offline-limit-does-not-confirm-that-a-node-is-off`.
 */
export async function liftOfflineLimit(
  { env, io, nodes }: RecoverContext,
  { snapshot, plan }: ClusterStatus,
  isDryRun: boolean,
): Promise<Attempt> {
  const states = without(nodes, ...snapshot.ssconf.offlineNodes).map((node) => findNode(plan, node));
  if (states.length === 0) return failure(`Already offline in Ganeti: ${nodes.join(', ')}. ${NOTHING_DONE}`);
  // Each node that can be confirmed as off must qualify, because the limit also stops that confirmation.
  const up = states.find(({ state }) => state === 'member');
  if (up !== undefined) {
    return failure(`${up.node} is not known to have failed: ${explainNodeState(up)}. ${NOTHING_DONE}`);
  }
  if (plan.situation.conditions.some(({ kind }) => kind === 'pause')) {
    io.warn('No node is marked offline during a pause. To end it: gnt-ha resume\n');
  }
  for (const { node, state } of states) {
    const written = isDryRun ? DONE : await writeLiftedLimit(env, node, operatorName(env));
    if (written.kind === 'failed') {
      return failure(
        `The limit still applies to ${node}: ${written.message}. See: systemctl status pacemaker`,
      );
    }
    const next =
      state === 'fenced' ? 'See: gnt-ha status' : `It is not fenced. If it is off: gnt-ha recover ${node}`;
    const exempt = `${isDryRun ? 'would be' : 'is'} exempt from the offline limit`;
    io.print(`${node} ${exempt} for ${LIFTED_LIMIT_MS / 60_000} minutes. ${next}\n`);
  }
  return DONE;
}

const AGENT_MS = 90_000;

/**
 * For one of two nodes that has booted alone. Waits for the agent, which trusts no confirmation from before its start.
 * Scenario: `recover-lets-one-of-two-nodes-go-on-that-has-booted-alone`.
 */
export async function gainQuorum({ env, io, nodes }: RecoverContext): Promise<Attempt> {
  const alone = await continueAlone(env, assessMode(env, 'person'));
  if (alone.kind === 'failed') return alone;
  io.print('Corosync continues with this node alone.\n');
  return await waitForAgents(env, nodes);
}

/**
 * Returns the view in which all members run ganeti-node. At the timeout it is enough if some do, as others may be in
 * standby, or if Pacemaker has failed to fence the `unconfirmed` nodes.
 */
async function waitForAgents(env: Env, unconfirmed: readonly string[]) {
  const endMs = env.clock.monotonic() + AGENT_MS;
  for (;;) {
    await env.clock.sleep(POLL_MS);
    const view = await observeStatus(env);
    const isLate = env.clock.monotonic() >= endMs;
    if (view.kind === 'seen' && hasQuorum(view.snapshot.cluster)) {
      const running = countRunningAgents(view);
      const isEnough = running === 'some' || areAgentsWaiting(unconfirmed, view);
      if (running === 'all' || (isLate && isEnough)) return { ...DONE, view };
    }
    if (isLate) return failure('Pacemaker has not started ganeti-node. See: gnt-ha status');
  }
}

/**
 * Each step may be repeated. Afterwards the recovery goes on without this command. Agents that start only because of
 * the confirmation need a second one. Scenario: `recover-handles-a-node-that-stays-dead-after-a-cold-start`.
 */
export async function beginRecovery(recovery: RecoverContext, view: ClusterStatus): Promise<Attempt> {
  const { env, io, nodes } = recovery;
  const confirmed = await confirmNodes(recovery, view, listUnconfirmed(nodes, view));
  if (confirmed.kind === 'failed' || !areAgentsWaiting(nodes, view)) return confirmed;
  io.print('Waiting for the agents to start. If you interrupt this command now, run it again.\n');
  const started = await waitForAgents(env, []);
  if (started.kind === 'failed') return started;
  // Scenario: `recover-does-not-confirm-again-if-the-node-has-booted-meanwhile`.
  const back = nodes.find((node) => findNodeState(started.view.snapshot.cluster, node) === 'member');
  if (back !== undefined) {
    return failure(`The recovery has stopped, because ${back} has rejoined the cluster`);
  }
  // Scenario: `recover-does-not-confirm-again-if-a-pause-has-begun-meanwhile`.
  const [paused] = listPauseObstacles(situationOf(started.view.snapshot, 'person'));
  if (paused !== undefined) return failure(paused);
  const isStillOff = await areSilent(
    { ...recovery, nodes: listUnconfirmed(nodes, started.view) },
    started.view,
  );
  return isStillOff ? await confirmNodes(recovery, started.view, nodes) : failure('The recovery has stopped');
}

async function confirmNodes(
  { env, io, nodes }: RecoverContext,
  view: ClusterStatus,
  due: readonly string[],
): Promise<Attempt> {
  const { ssconf, cluster } = view.snapshot;
  if (nodes.includes(ssconf.masterNode)) {
    for (const { resource, node } of listFailedStarts(view.placement)) {
      await clearFailedStarts(env, resource, [node]);
    }
  }

  // The search for signs of life may have taken minutes, so the quorum is observed again.
  const current = await observeForCommand(env, ssconf.nodeList);
  const situation = situationOf({ ...view.snapshot, cluster: current }, 'person');

  for (const node of due) {
    const name = findNode(cluster, node).pacemaker?.name ?? node;
    const confirmed = await confirmOff(env, situation, name);
    if (confirmed.kind === 'failed') return confirmed;
    io.print(`${node} now counts as fenced.\n`);
    // Without fencing Pacemaker notifies no agent. With this record the master acts at once, not at its next monitor.
    const over = {
      state: 'over',
      reason: 'answers',
      writtenMs: env.clock.now(),
      waitedMs: 0,
      ring: 0,
      failedMs: 0,
    } as const;
    await setProperty(env, holdProperty(name), formatHold(over), WRITE_TIMEOUT_MS);
  }
  return DONE;
}

/** The nodes that Pacemaker bans from the master role because it has failed there. */
function listFailedStarts(placement: ResourcePlacement | undefined): ResourcePlacement['bans'] {
  if (placement === undefined) return [];
  const roles = placement.instances.filter(({ type }) => type.startsWith('ganeti-master'));
  return placement.bans.filter(
    ({ kind, resource }) => kind === 'failed' && roles.some(({ id }) => id === resource),
  );
}

/** One line for each failed start of the master role. Scenario: `recover-says-why-no-new-master-starts`. */
export function describeFailedStarts({ placement }: ClusterStatus): readonly string[] {
  return listFailedStarts(placement).map(
    ({ node, why }) => `${node} has not become the master (${why}). See: gnt-ha status`,
  );
}
