// Prepares the stop of `pacemaker_remote` on this node, so that Pacemaker does not take it for a failure.
//
// The daemon of Pacemaker 2.1.5 exits without waiting for the cluster (fixed by upstream commit d8e08729a), and
// the broken connection gets the node fenced. A node in maintenance mode may disconnect at any time, however
// (controld_remote_ra.c, remote_lrm_op_callback).

import { type Attempt, DONE, failure, type Result } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { CRM_MON_COMMAND } from '../pacemaker/cib.ts';
import { queryOwnNodeName } from '../pacemaker/membership.ts';
import { childOf, childrenOf, queryXml } from '../pacemaker/xml.ts';
import { readPermissionContextFromTags } from '../permissions/guard.ts';
import { standByForShutdown } from '../permissions/nodes.ts';
import { unmanageForShutdown } from '../permissions/pacemaker.ts';
import { isAllowed } from '../permissions/rules/table.ts';

const TIMEOUT_MS = 5_000;

/** The limit of each wait. Pacemaker acts within seconds, unless it waits for a fencing. */
const WAIT_MS = 25_000;

const POLL_MS = 500;

/**
 * Stops this node's resources, and puts it into maintenance mode. Pacemaker drops both attributes together
 * with the connection, so it connects again by itself when the daemon is back.
 */
export async function prepareRemoteDaemonStop(env: Env): Promise<Attempt> {
  const permissionContext = readPermissionContextFromTags(env);
  if (!isAllowed(permissionContext, 'go-down')) return DONE;

  // Pacemaker's tools answer only while a member is connected. Without a connection, nothing can break.
  const name = await queryOwnNodeName(env, TIMEOUT_MS);
  if (name === undefined) return DONE;

  const isUnmanaged = await queryIsUnmanaged(env, name);
  if (isUnmanaged.value !== false) return DONE;

  const standby = await standByForShutdown(env, permissionContext, name);
  if (standby.kind === 'failed') return standby;

  const emptied = await waitUntil(env, 'its resources have not stopped', () => queryIsEmpty(env, name));
  if (emptied.kind === 'failed') return emptied;

  const unmanaged = await unmanageForShutdown(env, permissionContext, name);
  if (unmanaged.kind === 'failed') return unmanaged;

  return await waitUntil(env, 'its maintenance mode has not begun', () => queryIsUnmanaged(env, name));
}

async function waitUntil(
  env: Env,
  timeoutText: string,
  ask: () => Promise<Result<boolean>>,
): Promise<Attempt> {
  const endMs = env.clock.monotonic() + WAIT_MS;
  while (env.clock.monotonic() < endMs) {
    const answer = await ask();
    if (answer.kind === 'failed') return answer;
    if (answer.value) return DONE;

    await env.clock.sleep(POLL_MS);
  }
  return failure(timeoutText);
}

/** Whether no resource runs on the node. That includes the site's own, which would get it fenced, too. */
async function queryIsEmpty(env: Env, name: string): Promise<Result<boolean>> {
  const read = await queryXml(env, [...CRM_MON_COMMAND, '--include=nodes'], TIMEOUT_MS);
  if (read.kind === 'failed') return read;

  const node = childrenOf(childOf(read.value, 'nodes'), 'node').find(
    ({ attributes }) => attributes.name === name,
  );
  return { kind: 'ok', value: node?.attributes.resources_running === '0' };
}

/** Whether the member that holds the connection knows that the node is in maintenance mode. */
async function queryIsUnmanaged(env: Env, name: string): Promise<Result<boolean>> {
  const xpath = `/cib/status/node_state[@uname='${name}']`;
  const read = await queryXml(env, ['cibadmin', '--query', '--xpath', xpath, '--no-children'], TIMEOUT_MS);
  return read.kind === 'failed'
    ? read
    : { kind: 'ok', value: read.value.attributes.node_in_maintenance === '1' };
}
