// Finds the receivers: the executables that deliver notifications on this host.

import { type Attempt, failure } from '../env/attempt.ts';
import type { Env } from '../env/env.ts';
import { NOTIFICATION_SCRIPTS_DIR } from '../env/paths.ts';
import { checkSafeToRunAsRoot, readFileOrEmpty } from '../env/process.ts';

/**
 * The valid file names of notification scripts. As in run-parts(8), backups of editors and dpkg are excluded.
 */
const VALID_NAME = /^[\w-]+$/;

/** The names of hidden files and backups, which are skipped silently because nobody expects them to run. */
const IGNORED_NAME = /^\.|(?:~|\.(?:bak|orig|old|disabled|dpkg-\w+|rpm\w+))$/;

/**
 * Returns the names of the notification scripts that root may safely run, and the reason for each rejected
 * file.
 */
export function listReceivers(env: Env): { receivers: string[]; refusals: string[] } {
  const receivers: string[] = [];
  const refusals: string[] = [];

  for (const name of env.files.list(NOTIFICATION_SCRIPTS_DIR)) {
    if (IGNORED_NAME.test(name)) continue;

    const checked = checkReceiver(env, name);
    if (checked.kind === 'done') {
      receivers.push(name);
    } else {
      refusals.push(checked.message);
    }
  }

  return { receivers, refusals };
}

function checkReceiver(env: Env, name: string): Attempt {
  const path = `${NOTIFICATION_SCRIPTS_DIR}/${name}`;
  if (!VALID_NAME.test(name)) return failure(`${path} needs a name of only letters, digits, - and _`);

  return checkSafeToRunAsRoot(env, path, 'file');
}

/**
 * Returns the display name of a notification script. That is its mail address or webhook host if
 * `gnt-ha setup` wrote the script, and otherwise its path.
 */
export function describeReceiver(env: Pick<Env, 'files'>, name: string): string {
  const path = `${NOTIFICATION_SCRIPTS_DIR}/${name}`;
  const [, variable, value = ''] = /^(TO|URL)='([^']*)' exec /m.exec(readFileOrEmpty(env, path)) ?? [];
  if (variable === 'TO') return `the mail server for ${value}`;

  // Show only the host, because the rest of a URL may contain a secret.
  const host = URL.parse(value)?.host;
  return variable === 'URL' && host !== undefined ? `the webhook at ${host}` : path;
}
