// Changes the CIB with cibadmin: several of our properties at once, and its admin_epoch.

import { type Attempt, DONE, failure } from '../env/attempt.ts';
import type { Env, Outcome } from '../env/env.ts';
import { PROPERTY_PREFIX, PROPERTY_SET_ID } from './cib.ts';
import { describeOutcome } from './tools.ts';

/** Sets several properties in one change. Names and values must have no character that XML escapes. */
export async function setProperties(
  env: Env,
  properties: readonly (readonly [name: string, value: string])[],
  timeoutMs: number,
): Promise<Attempt> {
  const wrong = properties.find(([name, value]) => !isOwnName(name) || !/^[\w .:+/-]*$/.test(value));
  if (wrong !== undefined) return failure(`the cluster property "${wrong[0]}" cannot be stored`);
  // crm_attribute makes the same ids.
  const pairs = properties.map(
    ([name, value]) => `<nvpair id="${PROPERTY_SET_ID}-${name}" name="${name}" value="${value}"/>`,
  );
  const input = `<crm_config><cluster_property_set id="${PROPERTY_SET_ID}">${pairs.join('')}</cluster_property_set></crm_config>`;
  const args = ['--modify', '--scope', 'crm_config', '--xml-pipe'];
  return toChange(await env.run({ program: 'cibadmin', args, input, timeoutMs }));
}

/** Deletes several properties in one change. Succeeds also if they are not set. */
export async function deleteProperties(
  env: Env,
  names: readonly string[],
  timeoutMs: number,
): Promise<Attempt> {
  const tests = names.filter(isOwnName).map((name) => `@name='${name}'`);
  if (tests.length === 0) return DONE;
  const xpath = `//cluster_property_set[@id='${PROPERTY_SET_ID}']/nvpair[${tests.join(' or ')}]`;
  const args = ['--delete-all', '--force', '--xpath', xpath];
  return toChange(await env.run({ program: 'cibadmin', args, timeoutMs }));
}

/**
 * Makes this copy of the CIB win over those of all nodes that are not in this partition: Pacemaker compares
 * `admin_epoch` first, and never changes it by itself. `ring`: Corosync's ring sequence number. Each later partition
 * with quorum has a higher one, so it wins even if this change ends up in a minority.
 */
export async function raiseAdminEpoch(
  env: Env,
  ring: number | undefined,
  timeoutMs: number,
): Promise<Attempt> {
  const read = await env.run({ program: 'cibadmin', args: ['--query', '--no-children'], timeoutMs });
  const found = read.kind === 'exited' ? / admin_epoch="(\d+)"/.exec(read.stdout)?.[1] : undefined;
  if (found === undefined) return failure(`cibadmin: ${describeOutcome(read)}`);
  if (Number(found) === ring) return DONE;
  const args = ['--modify', '--xml-text', `<cib admin_epoch="${Math.max(Number(found) + 1, ring ?? 0)}"/>`];
  return toChange(await env.run({ program: 'cibadmin', args, timeoutMs }));
}

function isOwnName(name: string): boolean {
  return name.startsWith(PROPERTY_PREFIX) && /^[\w.-]+$/.test(name);
}

function toChange(outcome: Outcome): Attempt {
  return outcome.kind === 'exited' && outcome.code === 0
    ? DONE
    : failure(`the CIB was not changed (cibadmin: ${describeOutcome(outcome)})`);
}
