// The Pacemaker part of `gnt-ha resume`: removes manual settings that block ganeti-ha, and clears failures.

import { observeClusterForCli } from '../cluster/observe.ts';
import { type Attempt, DONE, type Failure, failure, type Result } from '../env/attempt.ts';
import type { CommandIo, Env } from '../env/env.ts';
import { endFenceQueryBackoff } from '../fencing/backoff.ts';
import { readNodeTagsAndInstanceUsage } from '../ganeti/guest-config.ts';
import { describeSsconfFailure, readSsconf } from '../ganeti/ssconf.ts';
import { queryResourcePlacement, type ResourcePlacement } from '../pacemaker/cib.ts';
import { readCorosyncNodes } from '../pacemaker/corosync-conf.ts';
import { queryClusterState } from '../pacemaker/crm-mon.ts';
import { isPacemakerIdle } from '../pacemaker/scheduler.ts';
import { readPermissionContextFromTags } from '../permissions/guard.ts';
import { clearFailCounts, clearFailedResources, configurePacemaker } from '../permissions/pacemaker.ts';
import { advise, formatWithRemedy } from '../problems/remedy.ts';
import { queryCibConfiguration } from '../setup/observe.ts';
import { isInMaintenance } from '../state/maintenance-tags.ts';
import { type CibSettingBlockingHa, listCibSettingsBlockingHa } from './rules/cleanup.ts';

const TIMEOUT_MS = 10_000;

type Search = Result<readonly CibSettingBlockingHa[]>;

/**
 * Lists the Pacemaker settings that keep ganeti-ha from working. Needs no master. Fails if this host is in
 * no cluster, or if Pacemaker does not answer.
 */
export async function queryCibSettingsBlockingHa(env: Env): Promise<Search> {
  const read = readSsconf(env.files);
  if (read.kind !== 'ok') return failure(describeSsconfFailure(read));

  const ssconf = read.value;
  const cluster = await observeClusterForCli(env, ssconf.nodeList);
  const configuration = await queryCibConfiguration(env);
  if (cluster.answer.kind !== 'ok' || configuration === undefined) {
    return failure(
      formatWithRemedy('Pacemaker does not answer here', advise('See', 'systemctl status pacemaker')),
    );
  }

  const inService = [...readNodeTagsAndInstanceUsage(env)]
    .filter(([, { tags }]) => !isInMaintenance(tags))
    .map(([node]) => node);
  const ids = readCorosyncNodes(env).map(({ id }) => id);
  const found = listCibSettingsBlockingHa({
    configuration,
    cluster,
    master: ssconf.masterNode,
    inService,
    memberIds: ids.every((id) => id > 0) ? ids.map(String) : [],
  });
  return { kind: 'ok', value: found };
}

/**
 * Removes a Pacemaker setting that keeps ganeti-ha from working. First checks that the setting still exists
 * and is safe to remove, because the administrator may have taken minutes to answer the prompt.
 */
export async function removeCibSettingBlockingHa(
  env: Env,
  { change }: CibSettingBlockingHa,
): Promise<Attempt> {
  const search = await queryCibSettingsBlockingHa(env);
  if (search.kind === 'failed') return search;

  const current = search.value.find((hindrance) => hindrance.change.join() === change.join());
  if (current === undefined) {
    return failure('The setting has changed in the meantime. Run this command again.');
  }
  if (current.obstacle !== undefined) return failure(current.obstacle);

  return await configurePacemaker(env, readPermissionContextFromTags(env, 'person'), change);
}

/**
 * Clears Pacemaker's failure records for our agents, for broken fence devices, and for disconnected remote
 * nodes. The cleanup also restarts the monitors that maintenance mode has stopped.
 */
export async function clearPacemakerFailures(env: Env, io: CommandIo): Promise<Attempt> {
  const fail = (why: string): Failure =>
    failure(formatWithRemedy(`No failure was cleared: Pacemaker ${why}`, advise('See', 'gnt-ha status')));

  const placement = await queryResourcePlacement(env, TIMEOUT_MS);
  const answer = await queryClusterState(env, TIMEOUT_MS);
  if (placement === undefined || answer.kind !== 'ok') return fail('does not answer');

  const agents = placement.instances.map(({ id }) => id);
  const disconnected = answer.value.nodes
    .filter(({ type, online }) => type === 'remote' && !online)
    .map(({ name }) => name);
  const ids = [...new Set([...agents, ...placement.brokenDevices, ...disconnected])];

  // Reset the fail counts first, and wait for the resource starts that this triggers, so that no start
  // overlaps with the resource cleanup. See `cleanUpFailedStarts` for that race.
  await liftFailureBans(env, placement, ids);
  const isIdle = await awaitIdle(env, io);
  if (!isIdle) return fail(`is still busy after ${IDLE_TIMEOUT_MS / 60_000} minutes`);

  endFenceQueryBackoff(env);
  const isCleared = await clearFailedResources(env, ids);
  if (!isCleared) return fail('refused, or is busy again');

  const remedy = advise('See', 'gnt-ha status');
  io.print(`${formatWithRemedy('Pacemaker has cleared its failures and tries again', remedy)}\n`);
  return DONE;
}

/** Resets the fail counts that ban these resources from a node. */
async function liftFailureBans(env: Env, { bans }: ResourcePlacement, ids: readonly string[]): Promise<void> {
  for (const { kind, resource, node } of bans) {
    if (kind === 'failed' && ids.includes(resource)) await clearFailCounts(env, resource, node);
  }
}

/** How long to wait for Pacemaker to become idle. The value equals the start timeout of the master role. */
const IDLE_TIMEOUT_MS = 300_000;

const POLL_MS = 2_000;

async function awaitIdle(env: Env, { print }: CommandIo): Promise<boolean> {
  const endMs = env.clock.monotonic() + IDLE_TIMEOUT_MS;
  for (let poll = 0; env.clock.monotonic() < endMs; poll++) {
    // Sleep first, because Pacemaker needs a moment before it acts on a change.
    await env.clock.sleep(POLL_MS);

    const isIdle = await isPacemakerIdle(env);
    if (isIdle) return true;
    if (poll === 0) print('waiting: Pacemaker is busy\n');
  }
  return false;
}
