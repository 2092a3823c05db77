// Calls the hooks of ganeti-ha on a node through its noded, and finds those that are missing.

import * as v from 'valibot';
import { failure, type Result } from '../env/attempt.ts';
import type { Env, Files } from '../env/env.ts';
import { HOOKS_DIR, SHIPPED_HOOKS_DIR } from '../env/paths.ts';
import { advise, formatRemedy, THE_MASTER } from '../problems/remedy.ts';
import { asciiJson, parseAs, parseJson } from './json.ts';
import { callFunction, type Noded, type RpcFailure } from './noded.ts';

/** The advice for a hook that is missing or does not answer. Setup also names a node without the right package. */
export const RESTORE_HOOKS = advise(
  `A configuration tool may have purged ${HOOKS_DIR}. To restore the hooks, run`,
  'gnt-ha setup',
  THE_MASTER,
);

/**
 * Returns the hooks of the package that Ganeti would not run on this host, such as `node-add-pre.d/ganeti-ha`. A copy in
 * place of the link counts as present while it is executable and has the same text.
 */
export function listMissingHooks(files: Files): string[] {
  const isPresent = (hook: string): boolean => {
    const stat = files.stat(`${HOOKS_DIR}/${hook}`);
    if (stat.kind !== 'file' || (stat.mode & 0o100) === 0) return false;
    const found = files.read(`${HOOKS_DIR}/${hook}`);
    const shipped = files.read(`${SHIPPED_HOOKS_DIR}/${hook}`);
    return found.kind === 'text' && shipped.kind === 'text' && found.text === shipped.text;
  };
  return files
    .list(SHIPPED_HOOKS_DIR)
    .flatMap((folder) => files.list(`${SHIPPED_HOOKS_DIR}/${folder}`).map((name) => `${folder}/${name}`))
    .filter((hook) => !isPresent(hook));
}

/** A hook that did not run has another status: 0 skipped, 1 failed (Constants.hs, hks_success). */
const HOOK_SUCCEEDED = 2;

const HOOK_RESULTS = v.array(v.tuple([v.string(), v.number(), v.string()]));

/**
 * Runs the hooks of this name on the node, below `/etc/ganeti/hooks/NAME-post.d`, and returns what ganeti-ha's own
 * hook printed. noded has no time limit for a hook. A hook runs to its end even if nobody waits for the answer. `vars`
 * are the only input of a hook. Undefined if the node does not have our hook.
 */
export async function runHookOn(
  noded: Noded,
  name: string,
  vars: Env['vars'] = {},
): Promise<Result<string | undefined, RpcFailure>> {
  const result = await callFunction(noded, 'hooks_runner', [name, 'post', vars], HOOK_RESULTS);
  if (result.kind === 'failed') return result;
  const [path, status, output] = result.value.find(([script]) => script.endsWith('/ganeti-ha')) ?? [];
  if (path !== undefined && status !== HOOK_SUCCEEDED) return failure(`the hook ${path} failed: ${output}`);
  return { kind: 'ok', value: output };
}

/** Sends a request to one of our hooks, and checks its JSON answer. `isHookBroken`: noded itself has answered. */
export async function askHook<S extends v.GenericSchema>(
  noded: Noded,
  name: string,
  request: object,
  schema: S,
): Promise<Result<v.InferOutput<S>, RpcFailure & { readonly isHookBroken?: true }>> {
  const ran = await runHookOn(noded, name, toHookVars(request));
  if (ran.kind === 'failed') return ran;
  const value = parseAs(schema, parseJson(ran.value));
  if (value !== undefined) return { kind: 'ok', value };
  const problem =
    ran.value === undefined ? `is missing. ${formatRemedy(RESTORE_HOOKS)}` : 'gave an unknown answer';
  return { ...failure(`the hook ${name} ${problem}`), isHookBroken: true };
}

/** The variables that carry a request to one of our hooks. */
export function toHookVars(request: object): Readonly<Record<string, string>> {
  return { GANETI_MAINTD_REQUEST: asciiJson(request) };
}

/** Reads what `toHookVars` has sent. Undefined if it has another form, as a request of a newer version may have. */
export function readHookRequest<T>(vars: Env['vars'], schema: v.GenericSchema<unknown, T>): T | undefined {
  return parseAs(schema, parseJson(vars.GANETI_MAINTD_REQUEST));
}
