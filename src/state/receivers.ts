// Finds the executables that get the notifications on this host.

import { type Attempt, failure } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { NOTIFY_DIR } from '../env/paths.ts';
import { checkSafeToRun, readText } from '../env/process.ts';

/** As run-parts(8). So the backup of an editor, or of dpkg, gets nothing. */
const NAME = /^[\w-]+$/;

/** Nobody expects these to run. */
const BACKUP = /^\.|(?:~|\.(?:bak|orig|old|disabled|dpkg-\w+|rpm\w+))$/;

/** `receivers`: the names of those that root may run. `refusals`: one sentence for each other file. */
export function listReceivers(env: Env): { receivers: string[]; refusals: string[] } {
  const check = (name: string): Attempt =>
    NAME.test(name)
      ? checkSafeToRun(env, `${NOTIFY_DIR}/${name}`, 'file')
      : failure(`${NOTIFY_DIR}/${name} needs a name of only letters, digits, - and _`);
  const checked = env.files
    .list(NOTIFY_DIR)
    .filter((name) => !BACKUP.test(name))
    .map((name) => ({ name, safety: check(name) }));
  return {
    receivers: checked.flatMap(({ name, safety }) => (safety.kind === 'done' ? [name] : [])),
    refusals: checked.flatMap(({ safety }) => (safety.kind === 'failed' ? [safety.message] : [])),
  };
}

/** Names a receiver of `gnt-ha setup` by its address, and another one by its file. A URL may have a secret after its host. */
export function describeReceiver(env: Pick<Env, 'files'>, name: string): string {
  const [, variable, value = ''] =
    /^(TO|URL)='([^']*)' exec /m.exec(readText(env, `${NOTIFY_DIR}/${name}`)) ?? [];
  const host = URL.parse(value)?.host;
  if (variable === 'TO') return `the mail server for ${value}`;
  return variable === 'URL' && host !== undefined ? `the webhook at ${host}` : `${NOTIFY_DIR}/${name}`;
}
