// What a node does between `reboot` or `poweroff` and the stop of Ganeti and Pacemaker:
// `ganeti-shutdown.service`.

import { observeClusterForCli } from '../cluster/observe.ts';
import { isBootAwaited } from '../cluster/rules/booting.ts';
import { isMemberAndNotShuttingDown, isRebootingOrPoweringOff } from '../cluster/rules/members.ts';
import { findNode } from '../cluster/rules/node.ts';
import { readShutdownMigrationTimeoutMs } from '../cluster/rules/pass-settings.ts';
import { keepsQuorumWithout } from '../cluster/rules/quorum.ts';
import type { ClusterSnapshot } from '../cluster/rules/snapshot.ts';
import { findMasterSuccessors } from '../cluster/rules/successors.ts';
import { findOwnName } from '../cluster/self.ts';
import { readDevicesFromProcDrbd } from '../drbd/devices.ts';
import type { Attempt } from '../env/attempt.ts';
import { mapWithConcurrencyLimit } from '../env/concurrency.ts';
import type { Env } from '../env/env.ts';
import { HOST_SHUTTING_DOWN_FILE } from '../env/paths.ts';
import { runTool } from '../env/tools.ts';
import { readMasterNode, readSsconf, type Ssconf } from '../ganeti/ssconf.ts';
import type { OwnNodeIdentity } from '../master/rules/role.ts';
import {
  GUESTS_ENDED_ATTRIBUTE,
  SHUTDOWN_ALLOWED_ATTRIBUTE,
  SHUTTING_DOWN_ATTRIBUTE,
} from '../pacemaker/attributes.ts';
import { findPacemakerMasters, queryResourcePlacement, type ResourcePlacement } from '../pacemaker/cib.ts';
import type { ClusterState } from '../pacemaker/crm-mon.ts';
import { isFencingDelayActive, readFencingDelayRecords } from '../pacemaker/fencing-delays.ts';
import { queryVotes } from '../pacemaker/quorum.ts';
import { takeDeviceDown } from '../permissions/drbd.ts';
import { readPermissionContextFromTags } from '../permissions/guard.ts';
import { standByForShutdown } from '../permissions/nodes.ts';
import { powerOffThisHost } from '../permissions/power.ts';
import { setMemberOrRemoteAttribute } from '../permissions/records.ts';
import { findPermissionRefusal } from '../permissions/rules/table.ts';
import {
  decideWhetherShutdownMustWait,
  decideWhetherToAwaitMigrations,
  isImmediatePowerOffDue,
  listDrbdMinorsSafeToDisconnect,
  type ShutdownDecision,
  type ShutdownFacts,
} from './rules/shutdown.ts';
import { shutDownLocalGuests } from './shutdown-guests.ts';

/**
 * How long the guests get to shut down, which is also libvirt's default. The master role gets at least as long
 * to move, because the promotable agent may wait minutes for running jobs before it demotes.
 */
const MAX_GUESTS_MS = 5 * 60_000;

/** The limit of all waits together. ganeti-shutdown.service is killed a minute later. */
const MAX_TOTAL_MS = 28 * 60_000;

const POLL_MS = 1_000;

const TIMEOUT_MS = 10_000;

/**
 * How long Pacemaker must be unresponsive or without quorum before the shutdown stops waiting for it. A
 * shorter outage may be just a DC election.
 */
const STANDSTILL_MS = 10_000;

const MAX_MIRRORS_MS = 30_000;

const MIRRORS_AT_ONCE = 8;

interface Shutdown extends OwnNodeIdentity {
  readonly env: Env;
  /**
   * The ID of this shutdown. The master echoes it when the node may go down, so that a late answer to an
   * earlier shutdown is ignored.
   */
  readonly id: string;
  /** The name of this node in Pacemaker. */
  readonly pacemakerName: string;
  /** Since when Pacemaker has been unable to move anything (monotonic clock). */
  standstillSinceMs?: number | undefined;
}

/**
 * Takes this node out of service, and returns when it may go down. Never fails, and never waits beyond its
 * timeouts, because it must not prevent a shutdown that the administrator has ordered.
 */
export async function prepareHostForShutdown(env: Env): Promise<void> {
  const ssconf = readSsconf(env.files).value;
  if (ssconf === undefined) return;

  const refusal = findPermissionRefusal(readPermissionContextFromTags(env), 'go-down');
  if (refusal !== undefined) {
    return env.log('info', `this node goes down without migrating its instances: ${refusal.text}`);
  }

  const me = await findOwnName(env, { onNode: undefined }, ssconf.nodeList);
  if (me.kind !== 'ok') {
    env.log('warning', me.text);
    return await shutDownLocalGuests(env, env.clock.monotonic() + MAX_GUESTS_MS);
  }

  env.files.write(HOST_SHUTTING_DOWN_FILE, `${me.value}\n`);
  await handOver(env, ssconf, me.value);
  await completeOwnFencing(env, ssconf, me.value);
  await leaveMirrors(env);
}

/** Lets the instances migrate, shuts down those that remain, and waits until the cluster can spare the node. */
async function handOver(env: Env, ssconf: Ssconf, me: string): Promise<void> {
  const beganMs = env.clock.monotonic();
  const migrationMs = readShutdownMigrationTimeoutMs(ssconf.clusterTags);
  const endMs = beganMs + Math.min(MAX_TOTAL_MS, (migrationMs ?? 0) + MAX_GUESTS_MS);

  const shutdown = await beginShutdown(env, ssconf, me);
  if (shutdown !== undefined && migrationMs !== undefined) {
    const { kind, text } = await waitForCluster(
      shutdown,
      decideWhetherToAwaitMigrations,
      beganMs + migrationMs,
    );
    if (kind === 'go') {
      env.log('info', `no more instances migrate: ${text}`);
    } else {
      env.log('warning', 'no more instances migrate: the timeout for migrations has expired');
    }
  }

  await completeOwnFencing(env, ssconf, me);
  await shutDownLocalGuests(env, Math.min(endMs, env.clock.monotonic() + MAX_GUESTS_MS));
  if (shutdown !== undefined) await awaitDeparture(shutdown, endMs);
}

/** Announces the shutdown to the cluster. Returns undefined if the cluster takes no part in it. */
async function beginShutdown(env: Env, ssconf: Ssconf, me: string): Promise<Shutdown | undefined> {
  const placement = await queryResourcePlacement(env, TIMEOUT_MS);
  if (placement === undefined || placement.instances.length === 0) {
    env.log('info', 'this node goes down: Pacemaker reports no agent of ganeti-ha');
    return undefined;
  }

  // Standby would make Pacemaker move this node's fence device, whose start then waits for the fencing.
  const cluster = await observeClusterForCli(env, ssconf.nodeList);
  if (isBeingFenced(cluster, me)) {
    env.log('info', 'this node goes down: it is being fenced');
    return undefined;
  }

  const id = String(env.clock.now());
  const pacemakerName = findNode(cluster, me).pacemaker?.name ?? '';
  const announced = await announce(env, pacemakerName, id);
  if (announced.kind === 'done') return { env, ssconf, me, id, pacemakerName };

  env.log('warning', `this node goes down: ${announced.message}`);
  return undefined;
}

/**
 * Switches this host off at once if its fence device is trying to. An orderly shutdown would outlast the
 * fencing, because Pacemaker's own stop waits for it. Only the device's answer proves that the host is off.
 * Scenario: `a-shutdown-does-not-wait-while-its-node-is-being-fenced`.
 */
async function completeOwnFencing(env: Env, ssconf: Ssconf, me: string): Promise<void> {
  const [cluster, jobs] = await Promise.all([
    observeClusterForCli(env, ssconf.nodeList),
    runTool(env, ['systemctl', 'list-jobs', '--no-legend', 'poweroff.target'], TIMEOUT_MS),
  ]);
  const delay = readFencingDelayRecords(env).get(findNode(cluster, me).pacemaker?.name ?? '');
  const isDue = isImmediatePowerOffDue({
    isBeingFenced: isBeingFenced(cluster, me),
    isFencingDelayed: isFencingDelayActive(delay, env.clock.now()),
    isPoweringOff: jobs.kind === 'ok' && jobs.value.includes('poweroff.target'),
  });
  if (!isDue) return;

  env.log('warning', 'this node switches itself off, so that its fencing succeeds');
  const off = await powerOffThisHost(env, readPermissionContextFromTags(env));
  if (off.kind === 'failed') env.log('warning', `this shutdown may outlast the fencing: ${off.message}`);
}

/**
 * Disconnects the DRBD devices that only mirror other nodes' guests. Nothing else stops Ganeti's devices at
 * a shutdown, and a guest whose secondary node just vanishes cannot write until DRBD's timeout.
 */
async function leaveMirrors(env: Env): Promise<void> {
  const minors = listDrbdMinorsSafeToDisconnect(readDevicesFromProcDrbd(env) ?? []);
  const endMs = env.clock.monotonic() + MAX_MIRRORS_MS;

  await mapWithConcurrencyLimit(minors, MIRRORS_AT_ONCE, async (minor) => {
    const timeoutMs = Math.min(TIMEOUT_MS, endMs - env.clock.monotonic());
    const left =
      timeoutMs > 0
        ? await takeDeviceDown(env, readPermissionContextFromTags(env), minor, timeoutMs)
        : undefined;
    if (left?.kind === 'done') return;

    const why = left?.message ?? 'the timeout has expired';
    env.log('warning', `drbd${minor} was not disconnected, so its guest may stall for some seconds: ${why}`);
  });
}

/**
 * Puts the node in standby, and marks it as going down. Pacemaker drops both attributes when the node leaves.
 */
async function announce(env: Env, node: string, id: string): Promise<Attempt> {
  // The transient standby comes first, so that the master's maintenance does not set a permanent one.
  const standby = await standByForShutdown(env, readPermissionContextFromTags(env), node);
  return standby.kind === 'failed'
    ? standby
    : await setMemberOrRemoteAttribute(env, node, SHUTTING_DOWN_ATTRIBUTE, id);
}

/** Tells the other nodes that the guests here have ended, and waits until this node may go down. */
async function awaitDeparture(shutdown: Shutdown, endMs: number): Promise<void> {
  const { env, pacemakerName, id } = shutdown;
  const told = await setMemberOrRemoteAttribute(env, pacemakerName, GUESTS_ENDED_ATTRIBUTE, id);
  if (told.kind === 'failed') env.log('warning', `other nodes may wait for this one: ${told.message}`);

  const { kind, text } = await waitForCluster(shutdown, decideWhetherShutdownMustWait, endMs);
  if (kind === 'go') {
    env.log('info', `this node goes down: ${text}`);
  } else {
    env.log('warning', `this node goes down, and no longer waits until ${text}`);
  }
}

/** Observes the cluster until `decide` says `go`, or until `endMs`. Returns the last decision. */
async function waitForCluster(
  shutdown: Shutdown,
  decide: (facts: ShutdownFacts) => ShutdownDecision,
  endMs: number,
): Promise<ShutdownDecision> {
  const { clock, log } = shutdown.env;
  let lastText = '';

  for (;;) {
    const facts = await observeDeparture(shutdown);
    const decision = decide(facts);
    const nowMs = clock.monotonic();

    const sinceMs = facts.standstill === undefined ? undefined : (shutdown.standstillSinceMs ?? nowMs);
    shutdown.standstillSinceMs = sinceMs;
    const isBriefStandstill = sinceMs !== undefined && nowMs - sinceMs < STANDSTILL_MS;
    if ((decision.kind === 'go' && !isBriefStandstill) || nowMs >= endMs) return decision;

    const { kind, text } = decision;
    if (kind === 'wait' && text !== lastText) log('info', `the shutdown waits until ${text}`);
    lastText = text;
    await clock.sleep(POLL_MS);
  }
}

const PACEMAKER_IS_SILENT: ShutdownFacts = {
  standstill: 'Pacemaker does not answer',
  hasAgents: false,
  master: 'none',
  hasMigrationEnded: false,
  isAnyNodeStaying: false,
  unfinishedNodes: [],
  keepsQuorum: false,
};

async function observeDeparture(shutdown: Shutdown): Promise<ShutdownFacts> {
  const { env, ssconf, me, id, pacemakerName } = shutdown;
  const cluster = await observeClusterForCli(env, ssconf.nodeList);
  const placement = await queryResourcePlacement(env, TIMEOUT_MS);
  if (cluster.answer.kind !== 'ok' || placement === undefined) return PACEMAKER_IS_SILENT;

  return {
    isBeingFenced: isBeingFenced(cluster, me),
    standstill: explainStandstill(cluster.answer.value),
    hasAgents: placement.instances.some(
      ({ nodes, unmanaged, blocked }) => nodes.includes(pacemakerName) && !unmanaged && !blocked,
    ),
    master: locateMasterRole(shutdown, cluster, placement),
    hasMigrationEnded: findNode(cluster, me).pacemaker?.attributes[SHUTDOWN_ALLOWED_ATTRIBUTE] === id,
    ...(await observeOtherNodes(shutdown, cluster)),
  };
}

/** Finds out which other nodes stay up, and which go down together with this one. */
async function observeOtherNodes(
  { env, me }: Shutdown,
  cluster: ClusterSnapshot,
): Promise<Pick<ShutdownFacts, 'isAnyNodeStaying' | 'unfinishedNodes' | 'keepsQuorum'>> {
  const others = cluster.states.filter(({ node, state }) => node !== me && state === 'member');
  const leaving = others.filter(isRebootingOrPoweringOff);
  const unfinished = leaving.filter(
    ({ pacemaker }) => pacemaker?.attributes[GUESTS_ENDED_ATTRIBUTE] === undefined,
  );

  const votes = await queryVotes(env);
  const off = [me, ...leaving.map(({ node }) => node)];
  return {
    isAnyNodeStaying: others.some(isMemberAndNotShuttingDown),
    unfinishedNodes: unfinished.map(({ node }) => node),
    keepsQuorum: votes.kind !== 'unknown' && keepsQuorumWithout(votes.value, cluster, off),
  };
}

function isBeingFenced(cluster: ClusterSnapshot, node: string): boolean {
  return findNode(cluster, node).fencings.some(({ status }) => status === 'pending');
}

/** Returns why Pacemaker cannot move any resource, or undefined if it can. */
function explainStandstill({ quorum, fenceEvents }: ClusterState): string | undefined {
  if (!quorum) return 'this partition has no quorum';

  // Scenario: `a-second-ups-shutdown-does-not-wait-for-a-booting-node`.
  return isBootAwaited(fenceEvents) ? 'Pacemaker waits for a node to boot' : undefined;
}

/** Determines whether the master role runs on another node, is still moving, or has nowhere to go. */
function locateMasterRole(
  { env, ssconf, me, pacemakerName }: Shutdown,
  cluster: ClusterSnapshot,
  placement: ResourcePlacement,
): ShutdownFacts['master'] {
  // The role has moved only if both Ganeti and Pacemaker show it on another node. ssconf alone may name a
  // master that is shutting down too, or has not finished its failover.
  const master = readMasterNode(env.files).value;
  const isElsewhereInGaneti = master !== undefined && master !== me;
  const isElsewhereInPacemaker = findPacemakerMasters(placement).some((node) => node !== pacemakerName);
  if (isElsewhereInGaneti && isElsewhereInPacemaker) return 'elsewhere';

  // A failover in progress needs this node's vote to finish, even if the new master is shutting down too.
  const isStarting = placement.instances.some(
    ({ type, role }) => role === 'Promoting' || (type === 'ganeti-master' && role === 'Starting'),
  );
  const successors = findMasterSuccessors({ ...ssconf, masterNode: me }, cluster, placement);
  const hasSuccessor = successors !== undefined && successors.able.length > 0;
  return isStarting || hasSuccessor ? 'moving' : 'none';
}
