// Changes the cluster properties of ganeti-ha, and the CIB's admin_epoch.

import { type Attempt, DONE, discardResultValue, failure } from '../../env/attempt.ts';
import type { Env } from '../../env/env.ts';
import { runTool } from '../../env/tools.ts';
import { CIB_FILE, PROPERTY_PREFIX, PROPERTY_SET_ID } from '../cib.ts';

/** Sets several properties in one change. Names and values must have no character that XML escapes. */
export async function setProperties(
  env: Env,
  properties: readonly (readonly [name: string, value: string])[],
  timeoutMs: number,
): Promise<Attempt> {
  const wrong = properties.find(([name, value]) => !isOwnName(name) || !/^[\w .:+/-]*$/.test(value));
  if (wrong !== undefined) return failure(`the cluster property "${wrong[0]}" cannot be stored`);

  const args = ['--modify', '--scope', 'crm_config', '--xml-pipe'];
  return await changeCib(env, args, timeoutMs, formatCrmConfig(properties));
}

function formatCrmConfig(properties: readonly (readonly [name: string, value: string])[]): string {
  // The IDs match those that crm_attribute generates.
  const pairs = properties.map(
    ([name, value]) => `<nvpair id="${PROPERTY_SET_ID}-${name}" name="${name}" value="${value}"/>`,
  );
  return `<crm_config><cluster_property_set id="${PROPERTY_SET_ID}">${pairs.join('')}</cluster_property_set></crm_config>`;
}

/** Deletes several of our cluster properties in one change. An unset property is no error. */
export async function deleteProperties(
  env: Env,
  names: readonly string[],
  timeoutMs: number,
): Promise<Attempt> {
  const tests = names.filter(isOwnName).map((name) => `@name='${name}'`);
  if (tests.length === 0) return DONE;

  const xpath = `//cluster_property_set[@id='${PROPERTY_SET_ID}']/nvpair[${tests.join(' or ')}]`;
  const args = ['--delete-all', '--force', '--xpath', xpath];
  return await changeCib(env, args, timeoutMs);
}

/**
 * A property that changes together with `admin_epoch`, and that nothing reads. Pacemaker saves the CIB only
 * when its configuration section changes, so a power cut would otherwise undo the new epoch.
 */
export const EPOCH_PROPERTY = `${PROPERTY_PREFIX}epoch`;

/** How long to wait for Pacemaker to save the CIB. It never does while the disk is full. */
const SAVE_WAIT_MS = { limit: 2_000, interval: 20 } as const;

/**
 * Raises `admin_epoch`, so that this partition's CIB replaces the CIB of any node that rejoins. Pacemaker
 * compares `admin_epoch` first, and never changes it by itself.
 *
 * The new epoch is at least `ring`, Corosync's ring sequence number. A later partition with quorum has a
 * higher ring number. When it raises the epoch too, its CIB wins, even if it never saw this change.
 */
export async function raiseAdminEpoch(
  env: Env,
  ring: number | undefined,
  timeoutMs: number,
): Promise<Attempt> {
  const read = await runTool(env, ['cibadmin', '--query', '--no-children'], timeoutMs);
  if (read.kind === 'failed') return read;

  const found = parseAdminEpoch(read.value);
  if (found === undefined) return failure('cibadmin printed no admin_epoch');
  if (found === ring) return DONE;

  const epoch = Math.max(found + 1, ring ?? 0);
  const configuration = formatCrmConfig([[EPOCH_PROPERTY, String(epoch)]]);
  const xml = `<cib admin_epoch="${epoch}"><configuration>${configuration}</configuration></cib>`;
  const changed = await changeCib(env, ['--modify', '--xml-text', xml], timeoutMs);

  if (changed.kind === 'done') await waitForSavedEpoch(env, epoch);
  return changed;
}

/** Waits until the CIB on this node's disk has `epoch`. A remote node has no such file, and does not wait. */
async function waitForSavedEpoch(env: Env, epoch: number): Promise<void> {
  const deadlineMs = env.clock.monotonic() + SAVE_WAIT_MS.limit;

  while (env.clock.monotonic() < deadlineMs) {
    const file = env.files.read(CIB_FILE);
    const saved = file.kind === 'ok' ? parseAdminEpoch(file.value) : undefined;
    if (saved === undefined || saved >= epoch) return;

    await env.clock.sleep(SAVE_WAIT_MS.interval);
  }
  env.log('warning', `Pacemaker has not saved ${CIB_FILE}. Check that its file system has free space.`);
}

function parseAdminEpoch(xml: string): number | undefined {
  const digits = / admin_epoch="(\d+)"/.exec(xml)?.[1];
  return digits === undefined ? undefined : Number(digits);
}

function isOwnName(name: string): boolean {
  return name.startsWith(PROPERTY_PREFIX) && /^[\w.-]+$/.test(name);
}

async function changeCib(env: Env, args: string[], timeoutMs: number, input?: string): Promise<Attempt> {
  return discardResultValue(
    await runTool(env, ['cibadmin', ...args], timeoutMs, { input }),
    'the CIB was not changed',
  );
}

/**
 * Sets one of our cluster properties. `value` must be printable ASCII, because Pacemaker's tools reject other
 * characters in the C locale.
 */
export function setProperty(env: Env, name: string, value: string, timeoutMs: number): Promise<Attempt> {
  return changeProperty(env, name, ['--update', value], timeoutMs);
}

/** Deletes one of our cluster properties. An unset property is no error. */
export function deleteProperty(env: Env, name: string, timeoutMs: number): Promise<Attempt> {
  return changeProperty(env, name, ['--delete'], timeoutMs);
}

async function changeProperty(env: Env, name: string, change: string[], timeoutMs: number): Promise<Attempt> {
  if (!name.startsWith(PROPERTY_PREFIX)) {
    return failure(`the cluster property "${name}" does not belong to ganeti-ha and was not changed`);
  }

  const args = ['--type', 'crm_config', '--set-name', PROPERTY_SET_ID, '--name', name, ...change];
  const changed = await runTool(env, ['crm_attribute', ...args], timeoutMs);
  return discardResultValue(changed, `the cluster property ${name} was not changed`);
}
