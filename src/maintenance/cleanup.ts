// Lets Pacemaker work again: ends what a person has set there, and makes it forget failures.

import { observeForCommand } from '../cluster/observe.ts';
import { type Attempt, DONE, type Failure, failure } from '../env/attempt.ts';
import type { CommandIo, Env } from '../env/env.ts';
import { readNodeUse } from '../ganeti/guest-config.ts';
import { noClusterText, readSsconf } from '../ganeti/ssconf.ts';
import { queryPlacement, type ResourcePlacement } from '../pacemaker/cib.ts';
import { readCorosyncNodes } from '../pacemaker/corosync-conf.ts';
import { queryClusterState } from '../pacemaker/crm-mon.ts';
import { isPacemakerIdle } from '../pacemaker/scheduler.ts';
import { assessMode } from '../permissions/guard.ts';
import { clearFailCounts, clearResources, configurePacemaker } from '../permissions/pacemaker.ts';
import { queryConfiguration } from '../setup/observe.ts';
import { isInMaintenance } from '../state/maintenance-tags.ts';
import { type Hindrance, listHindrances } from './rules/cleanup.ts';

const TIMEOUT_MS = 10_000;

type Search = { readonly kind: 'done'; readonly found: readonly Hindrance[] } | Failure;

/** Needs no master. Fails if this host is in no cluster, or if Pacemaker does not answer. */
export async function findHindrances(env: Env): Promise<Search> {
  const read = readSsconf(env.files);
  if (read.kind !== 'ok') return failure(noClusterText(read));
  const { ssconf } = read;
  const cluster = await observeForCommand(env, ssconf.nodeList);
  const configuration = await queryConfiguration(env);
  if (cluster.answer.kind !== 'ok' || configuration === undefined) {
    return failure('Pacemaker does not answer here. See: systemctl status pacemaker');
  }
  const ids = readCorosyncNodes(env).map(({ id }) => id);
  const found = listHindrances({
    configuration,
    cluster,
    master: ssconf.masterNode,
    inService: [...readNodeUse(env)].flatMap(([node, { tags }]) => (isInMaintenance(tags) ? [] : node)),
    memberIds: ids.every((id) => id > 0) ? ids.map(String) : [],
  });
  return { kind: 'done', found };
}

/** Checks the setting again first, because the confirmation may have taken minutes. */
export async function endHindrance(env: Env, { change }: Hindrance): Promise<Attempt> {
  const search = await findHindrances(env);
  if (search.kind === 'failed') return search;
  const now = search.found.find((hindrance) => hindrance.change.join() === change.join());
  if (now === undefined) return failure('The setting has changed in the meantime. Run this command again.');
  return now.obstacle === undefined
    ? await configurePacemaker(env, assessMode(env, 'person'), change)
    : failure(now.obstacle);
}

/**
 * Covers our agents, the fence devices that Pacemaker has given up, and the remote nodes that are not connected. This also
 * starts the monitors that a maintenance mode has stopped.
 */
export async function forgetFailures(env: Env, io: CommandIo): Promise<Attempt> {
  const fail = (why: string) => failure(`No failure was cleared: Pacemaker ${why}. See: gnt-ha status`);
  const placement = await queryPlacement(env, TIMEOUT_MS);
  const answer = await queryClusterState(env, TIMEOUT_MS);
  if (placement === undefined || answer.kind !== 'ok') return fail('does not answer');
  const remote = answer.state.nodes.flatMap(({ name, type, online }) =>
    type === 'remote' && !online ? name : [],
  );
  const ids = [
    ...new Set([...placement.instances.map(({ id }) => id), ...placement.brokenDevices, ...remote]),
  ];
  await liftFailureBans(env, placement, ids);
  if (!(await awaitIdle(env, io))) return fail(`is still busy after ${IDLE_TIMEOUT_MS / 60_000} minutes`);
  if (!(await clearResources(env, ids))) return fail('refused, or is busy again');
  io.print('Pacemaker has cleared its failures and tries again. See: gnt-ha status\n');
  return DONE;
}

/** These come first, so that no start meets the cleanup: see `forgetFailedStarts`. */
async function liftFailureBans(env: Env, { bans }: ResourcePlacement, ids: readonly string[]): Promise<void> {
  for (const { kind, resource, node } of bans) {
    if (kind === 'failed' && ids.includes(resource)) await clearFailCounts(env, resource, node);
  }
}

/** The timeout of the master role's start. */
const IDLE_TIMEOUT_MS = 300_000;

/** Pacemaker needs a moment until it acts on a change. */
const POLL_MS = 2_000;

async function awaitIdle(env: Env, { print }: CommandIo): Promise<boolean> {
  const endMs = env.clock.monotonic() + IDLE_TIMEOUT_MS;
  for (let isFirst = true; env.clock.monotonic() < endMs; isFirst = false) {
    await env.clock.sleep(POLL_MS);
    if (await isPacemakerIdle(env)) return true;
    if (isFirst) print('waiting: Pacemaker is busy\n');
  }
  return false;
}
