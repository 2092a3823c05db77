// What a node does between `reboot` or `poweroff` and the stop of Ganeti and Pacemaker: `ganeti-shutdown.service`.

import { observeForCommand } from '../cluster/observe.ts';
import { findNode } from '../cluster/rules/node.ts';
import { shutdownMigrationMs } from '../cluster/rules/pass-settings.ts';
import { successorsOf } from '../cluster/rules/successors.ts';
import { findOwnName } from '../cluster/self.ts';
import { readDevices } from '../drbd/devices.ts';
import type { Attempt } from '../env/attempt.ts';
import { mapLimited } from '../env/concurrency.ts';
import type { Env } from '../env/env.ts';
import { GOING_DOWN_FILE } from '../env/paths.ts';
import { readMasterNode, readSsconf, type Ssconf } from '../ganeti/ssconf.ts';
import type { Self } from '../master/rules/role.ts';
import { GOING_DOWN_ATTRIBUTE, MAY_GO_ATTRIBUTE } from '../pacemaker/attributes.ts';
import { findPacemakerMasters, queryPlacement } from '../pacemaker/cib.ts';
import { leaveMirror } from '../permissions/drbd.ts';
import { assessMode } from '../permissions/guard.ts';
import { standByForShutdown } from '../permissions/nodes.ts';
import { setAttributeOfAny } from '../permissions/records.ts';
import { findRefusal } from '../permissions/rules/table.ts';
import { type DepartureFacts, decideDeparture, listSpareMirrors } from './rules/shutdown.ts';

/** The promotable form waits some minutes for running jobs. */
const MAX_ROLE_WAIT_MS = 5 * 60_000;

const POLL_MS = 1_000;

const TIMEOUT_MS = 10_000;

/** One answer of Pacemaker may be missing, for example while it elects a coordinator. */
const STANDSTILL_MS = 10_000;

const MAX_MIRRORS_MS = 30_000;

const MIRRORS_AT_ONCE = 8;

interface Shutdown extends Self {
  readonly env: Env;
  /** Tells this shutdown from an earlier one, whose answer may have come too late. */
  readonly id: string;
  readonly migrationMs: number | undefined;
}

/**
 * Takes this node out of service, and returns when it may go down. Never fails, and never waits beyond its limits:
 * the administrator wants the node down.
 */
export async function prepareShutdown(env: Env): Promise<void> {
  const { ssconf } = readSsconf(env.files);
  if (ssconf === undefined) return;
  const refusal = findRefusal(assessMode(env), 'go-down');
  if (refusal !== undefined) {
    return env.log('info', `this node goes down without migrating its instances: ${refusal.text}`);
  }
  const me = await findOwnName(env, { onNode: undefined }, ssconf.nodeList);
  if (me.kind !== 'known') return env.log('warning', me.text);
  env.files.write(GOING_DOWN_FILE, `${me.name}\n`);
  await handOver(env, ssconf, me.name);
  await leaveMirrors(env);
}

async function handOver(env: Env, ssconf: Ssconf, me: string): Promise<void> {
  if ((await queryPlacement(env, TIMEOUT_MS))?.instances[0] === undefined) {
    return env.log('info', 'this node goes down: Pacemaker reports no agent of ganeti-ha');
  }
  const id = String(env.clock.now());
  const cluster = await observeForCommand(env, ssconf.nodeList);
  const announced = await announce(env, findNode(cluster, me).pacemaker?.name ?? '', id);
  if (announced.kind === 'failed') return env.log('warning', `this node goes down: ${announced.message}`);
  await awaitDeparture({ env, ssconf, me, id, migrationMs: shutdownMigrationMs(ssconf.clusterTags) });
}

/**
 * Nothing else stops Ganeti's DRBD devices at a shutdown. A guest whose secondary node just vanishes cannot write until
 * DRBD's timeout.
 */
async function leaveMirrors(env: Env): Promise<void> {
  const minors = listSpareMirrors(readDevices(env) ?? []);
  const endMs = env.clock.monotonic() + MAX_MIRRORS_MS;
  await mapLimited(minors, MIRRORS_AT_ONCE, async (minor) => {
    const timeoutMs = Math.min(TIMEOUT_MS, endMs - env.clock.monotonic());
    const left = timeoutMs > 0 ? await leaveMirror(env, assessMode(env), minor, timeoutMs) : undefined;
    if (left?.kind === 'done') return;
    const why = left?.message ?? 'the timeout has expired';
    env.log('warning', `drbd${minor} was not disconnected, so its guest may stall for some seconds: ${why}`);
  });
}

/** Pacemaker forgets both attributes when the node leaves. Standby comes first, so that no maintenance sets a lasting one. */
async function announce(env: Env, node: string, id: string): Promise<Attempt> {
  const standby = await standByForShutdown(env, assessMode(env), node);
  return standby.kind === 'failed' ? standby : await setAttributeOfAny(env, node, GOING_DOWN_ATTRIBUTE, id);
}

async function awaitDeparture(departure: Shutdown): Promise<void> {
  const { clock, log } = departure.env;
  const beganMs = clock.monotonic();
  let movingMs = beganMs;
  let told = '';
  for (;;) {
    const facts = await observeDeparture(departure);
    const isOverdue = clock.monotonic() - beganMs >= (departure.migrationMs ?? 0);
    const isGivenUp = facts.migration === 'open' && isOverdue;
    const { kind, text } = decideDeparture(isGivenUp ? { ...facts, migration: 'ended' } : facts);
    if (facts.standstill === undefined) movingMs = clock.monotonic();
    const isSure = facts.standstill === undefined || clock.monotonic() - movingMs >= STANDSTILL_MS;
    if (kind === 'go' && isSure) {
      return isGivenUp
        ? log(
            'warning',
            'this node goes down with the instances that it still has: the timeout for migrations has expired',
          )
        : log('info', `this node goes down: ${text}`);
    }
    if (isOverdue && clock.monotonic() - beganMs >= MAX_ROLE_WAIT_MS) {
      return log('warning', `this node goes down, and no longer waits until ${text}`);
    }
    if (kind === 'wait' && text !== told) log('info', `the shutdown waits until ${text}`);
    told = text;
    await clock.sleep(POLL_MS);
  }
}

async function observeDeparture({ env, ssconf, me, id, migrationMs }: Shutdown): Promise<DepartureFacts> {
  const cluster = await observeForCommand(env, ssconf.nodeList);
  const placement = await queryPlacement(env, TIMEOUT_MS);
  const { name = '', attributes } = findNode(cluster, me).pacemaker ?? {};
  const state = cluster.answer.kind === 'ok' ? cluster.answer.state : undefined;
  const migration =
    migrationMs === undefined ? 'not-wanted' : attributes?.[MAY_GO_ATTRIBUTE] === id ? 'ended' : 'open';
  if (state === undefined || placement === undefined) {
    return { standstill: 'Pacemaker does not answer', hasAgents: false, master: 'none', migration };
  }
  // Ganeti's master may be another node that goes down, or one whose failover has not ended.
  const successors = successorsOf({ ...ssconf, masterNode: me }, cluster, placement);
  const master = readMasterNode(env.files).name;
  const isElsewhere =
    master !== undefined && master !== me && findPacemakerMasters(placement).some((node) => node !== name);
  // That node may go down too, but its failover must not lose the votes and leave half a move behind.
  const isTaken = placement.instances.some(
    ({ type, role }) => role === 'Promoting' || (type === 'ganeti-master' && role === 'Starting'),
  );
  const canMove = isTaken || successors?.able[0] !== undefined;
  return {
    standstill: state.quorum ? undefined : 'this partition has no quorum',
    hasAgents: placement.instances.some(
      ({ nodes, unmanaged, blocked }) => nodes.includes(name) && !unmanaged && !blocked,
    ),
    master: isElsewhere ? 'elsewhere' : canMove ? 'moving' : 'none',
    migration,
  };
}
