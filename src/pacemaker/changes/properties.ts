// Changes the cluster properties of ganeti-ha, and the CIB's admin_epoch.

import { type Attempt, DONE, discardResultValue, failure } from '../../env/attempt.ts';
import type { Env } from '../../env/env.ts';
import { runTool } from '../../env/tools.ts';
import { PROPERTY_PREFIX, PROPERTY_SET_ID } from '../cib.ts';

/** Sets several properties in one change. Names and values must have no character that XML escapes. */
export async function setProperties(
  env: Env,
  properties: readonly (readonly [name: string, value: string])[],
  timeoutMs: number,
): Promise<Attempt> {
  const wrong = properties.find(([name, value]) => !isOwnName(name) || !/^[\w .:+/-]*$/.test(value));
  if (wrong !== undefined) return failure(`the cluster property "${wrong[0]}" cannot be stored`);

  // The IDs match those that crm_attribute generates.
  const pairs = properties.map(
    ([name, value]) => `<nvpair id="${PROPERTY_SET_ID}-${name}" name="${name}" value="${value}"/>`,
  );
  const input = `<crm_config><cluster_property_set id="${PROPERTY_SET_ID}">${pairs.join('')}</cluster_property_set></crm_config>`;

  const args = ['--modify', '--scope', 'crm_config', '--xml-pipe'];
  return await changeCib(env, args, timeoutMs, input);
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

  const found = / admin_epoch="(\d+)"/.exec(read.value)?.[1];
  if (found === undefined) return failure('cibadmin printed no admin_epoch');
  if (Number(found) === ring) return DONE;

  const epoch = Math.max(Number(found) + 1, ring ?? 0);
  const args = ['--modify', '--xml-text', `<cib admin_epoch="${epoch}"/>`];
  return await changeCib(env, args, timeoutMs);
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
