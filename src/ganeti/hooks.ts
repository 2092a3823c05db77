// Calls the hooks of ganeti-ha on a node through its noded, and finds those that are missing.

import * as v from 'valibot';
import { failure, type Result } from '../env/attempt.ts';
import type { Env, Files } from '../env/env.ts';
import { HOOKS_DIR, SHIPPED_HOOKS_DIR } from '../env/paths.ts';
import { advise, formatRemedy, RUN_ON_MASTER } from '../problems/remedy.ts';
import { parseAs, parseJson, toAsciiJson } from './json.ts';
import { callNodedFunction, type NodedEndpoint, type RpcFailure } from './noded.ts';

/**
 * The advice for a hook that is missing or does not answer. `gnt-ha setup` restores the hooks, and also
 * reports a node that lacks the right ganeti-ha package.
 */
export const RESTORE_HOOKS_REMEDY = advise(
  `A configuration tool may have purged ${HOOKS_DIR}. To restore the hooks, run`,
  'gnt-ha setup',
  RUN_ON_MASTER,
);

/**
 * Returns the ganeti-ha hooks that are not properly installed here, such as `node-add-pre.d/ganeti-ha`.
 *
 * An installed hook is a symbolic link to the packaged script, or an identical executable copy.
 */
export function listMissingHooks(files: Files): string[] {
  const isPresent = (hook: string): boolean => {
    const stat = files.stat(`${HOOKS_DIR}/${hook}`);
    if (stat.kind !== 'file' || (stat.mode & 0o100) === 0) return false;

    const found = files.read(`${HOOKS_DIR}/${hook}`);
    const shipped = files.read(`${SHIPPED_HOOKS_DIR}/${hook}`);
    return found.kind === 'ok' && shipped.kind === 'ok' && found.value === shipped.value;
  };

  return files
    .list(SHIPPED_HOOKS_DIR)
    .flatMap((folder) => files.list(`${SHIPPED_HOOKS_DIR}/${folder}`).map((name) => `${folder}/${name}`))
    .filter((hook) => !isPresent(hook));
}

/**
 * The status of a hook that succeeded. A skipped hook has 0, and a failed one 1 (Constants.hs, hks_success).
 */
const HOOK_SUCCEEDED = 2;

const HOOK_RESULTS = v.array(v.tuple([v.string(), v.number(), v.string()]));

/**
 * Runs the hooks in `/etc/ganeti/hooks/NAME-post.d` on a node. noded sets no time limit, so a hook runs to
 * its end even if nobody waits for the answer.
 *
 * @param vars The environment variables, which are a hook's only input.
 * @returns What ganeti-ha's own hook printed, or undefined if the node does not have that hook.
 */
export async function runHookOn(
  noded: NodedEndpoint,
  name: string,
  vars: Env['vars'] = {},
): Promise<Result<string | undefined, RpcFailure>> {
  const result = await callNodedFunction(noded, 'hooks_runner', [name, 'post', vars], HOOK_RESULTS);
  if (result.kind === 'failed') return result;

  const [path, status, output] = result.value.find(([script]) => script.endsWith('/ganeti-ha')) ?? [];
  if (path !== undefined && status !== HOOK_SUCCEEDED) return failure(`the hook ${path} failed: ${output}`);
  return { kind: 'ok', value: output };
}

/**
 * Sends a request to a ganeti-ha hook on a node, and validates the JSON answer.
 *
 * If the hook is missing or its answer is invalid, the returned failure has `isHookBroken` set.
 */
export async function sendHookRequest<S extends v.GenericSchema>(
  noded: NodedEndpoint,
  name: string,
  request: object,
  schema: S,
): Promise<Result<v.InferOutput<S>, RpcFailure & { readonly isHookBroken?: true }>> {
  const ran = await runHookOn(noded, name, encodeHookRequestAsEnv(request));
  if (ran.kind === 'failed') return ran;

  const value = parseAs(schema, parseJson(ran.value));
  if (value !== undefined) return { kind: 'ok', value };

  const problem =
    ran.value === undefined ? `is missing. ${formatRemedy(RESTORE_HOOKS_REMEDY)}` : 'gave an unknown answer';
  return { ...failure(`the hook ${name} ${problem}`), isHookBroken: true };
}

/** Returns the environment variables that carry a request to one of our hooks. */
export function encodeHookRequestAsEnv(request: object): Readonly<Record<string, string>> {
  return { GANETI_MAINTD_REQUEST: toAsciiJson(request) };
}

/**
 * Reads the master's request from a hook's environment variables.
 *
 * Returns undefined if the request does not match the schema, for example because the master runs a newer
 * ganeti-ha.
 */
export function readHookRequest<T>(vars: Env['vars'], schema: v.GenericSchema<unknown, T>): T | undefined {
  return parseAs(schema, parseJson(vars.GANETI_MAINTD_REQUEST));
}
